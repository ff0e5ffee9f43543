// A node of a cluster as MicroK8s and Juju run it: the package `app` of go-dqlite, with or without TLS.
//
// Arguments: [OPTIONS] FOLDER CERTIFICATE|- ADDRESS [ADDRESS OF A MEMBER]. The node ends when its standard input does.
// On SIGTERM it hands over its role first. The folder gets `data`, the secrets of the TLS sessions in `keys`, JSON lines
// in `log` (with -lease), and the UNIX socket `control`, which takes one of these lines and answers in JSON.
//
//	members            the members as their leader knows them, and the address of that leader
//	write BYTES        a row with a value of so many bytes
//	pace RATE SECONDS  write one row after the other, so many a second; how many ns each took
//	sql STATEMENT      run a statement once, on a connection of its own
//	hold MS STATEMENT  run a statement in a transaction, and commit it after so many milliseconds
//	demote ADDRESS     make a member a spare
//	leak               connect to the leader, and never close the connection
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"database/sql"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	dqlite "github.com/canonical/go-dqlite"
	"github.com/canonical/go-dqlite/app"
	"github.com/canonical/go-dqlite/client"
)

const rows = 1000 // that `pace` overwrites in turn, so that the database does not grow

var (
	latency   = flag.Duration("latency", 100*time.Millisecond, "1/15 of the election timeout; 0 keeps dqlite's default")
	lease     = flag.Duration("lease", 0, "renew a lease at this interval, and log the writes, the leader and the roles")
	size      = flag.Int("bytes", 0, "with -lease: store a value of between half and all of this size, and read it back")
	polling   = flag.Duration("poll", 500*time.Millisecond, "with -lease: how often the leader and the roles are logged")
	own       = flag.String("certificate", "", "use this certificate and key instead of the argument")
	trust     = flag.String("trust", "", "trust the certificates in this file instead of the node's own")
	version   = flag.String("tls", "1.3", "the highest version of TLS: 1.2 or 1.3")
	timeout   = flag.Duration("timeout", 4*time.Second, "how long a renewal of the lease may take")
	retry     = flag.Bool("retry", false, "retry a renewal while the database is locked")
	snapshots = flag.Uint64("snapshots", 0, "take a snapshot after so many entries, and keep as many")
	trace     = flag.Bool("trace", false, "let libraft log what it does")

	leaked sync.Map // keeps the garbage collector from closing the connections
)

type answer struct {
	Ok      bool              `json:"ok"`
	Error   string            `json:"error,omitempty"`
	Leader  string            `json:"leader,omitempty"`
	Members []client.NodeInfo `json:"members,omitempty"`
	Took    []time.Duration   `json:"took_ns,omitempty"`
}

func main() {
	flag.Parse()
	folder, certificate, address := flag.Arg(0), flag.Arg(1), flag.Arg(2)
	options := []app.Option{app.WithAddress(address), app.WithCluster(flag.Args()[3:])}
	if *own != "" {
		certificate = *own
	}
	if certificate != "-" {
		options = append(options, app.WithTLS(encryption(certificate, filepath.Join(folder, "keys"))))
	}
	if *latency != 0 {
		options = append(options, app.WithNetworkLatency(*latency))
	}
	if *snapshots != 0 {
		options = append(options, app.WithSnapshotParams(dqlite.SnapshotParams{Threshold: *snapshots, Trailing: *snapshots}))
	}
	if *trace {
		os.Setenv("LIBRAFT_TRACE", "1")
	}
	node, err := app.New(filepath.Join(folder, "data"), options...)
	check(err)
	go func() {
		io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	go stopOnSignal(node)
	journal, err := os.OpenFile(filepath.Join(folder, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	check(err)
	if *lease != 0 {
		go poll(node, journal)
	}
	check(node.Ready(context.Background()))
	database, err := node.Open(context.Background(), "test.db")
	check(err)
	if *lease != 0 {
		go renew(database, address, journal)
	} else {
		_, err = database.Exec("CREATE TABLE IF NOT EXISTS test (value BLOB)")
		check(err)
	}
	os.Remove(filepath.Join(folder, "control"))
	listener, err := net.Listen("unix", filepath.Join(folder, "control"))
	check(err)
	for {
		connection, err := listener.Accept()
		check(err)
		go serve(connection, node, database)
	}
}

// Shut down as k8s-dqlite does.
func stopOnSignal(node *app.App) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	<-signals
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	node.Handover(ctx)
	node.Close()
	os.Exit(0)
}

// Log the leader and the roles that this node knows. The connection is local, so it adds no network traffic.
func poll(node *app.App, journal io.Writer) {
	for range time.Tick(*polling) {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		if local, err := node.Client(ctx); err == nil {
			leader, leaderErr := local.Leader(ctx)
			members, membersErr := local.Cluster(ctx)
			if leaderErr == nil && membersErr == nil {
				record(journal, "poll", map[string]any{"leader": leader.Address, "members": members})
			}
			local.Close()
		}
		cancel()
	}
}

// Write through the leader at a fixed interval, as the leases of Kubernetes and Juju do.
func renew(database *sql.DB, holder string, journal io.Writer) {
	const table = "CREATE TABLE IF NOT EXISTS lease (holder TEXT PRIMARY KEY, renewed INT) WITHOUT ROWID"
	const renewal = "REPLACE INTO lease VALUES (?, ?)"
	for tick := time.Tick(*lease); ; <-tick {
		ctx, cancel := context.WithTimeout(context.Background(), *timeout)
		database.ExecContext(ctx, table)
		_, err := database.ExecContext(ctx, renewal, holder, value())
		for *retry && strings.Contains(describe(err), "database is locked") {
			record(journal, "retry", map[string]any{})
			time.Sleep(100 * time.Millisecond)
			_, err = database.ExecContext(ctx, renewal, holder, value())
		}
		if *size != 0 {
			database.QueryRowContext(ctx, "SELECT renewed FROM lease WHERE holder = ?", holder).Scan(new([]byte))
		}
		cancel()
		record(journal, "write", map[string]any{"ok": err == nil, "error": describe(err)})
	}
}

func value() any {
	if *size == 0 {
		return time.Now().UnixNano()
	}
	data := make([]byte, *size-rand.Intn(*size/2))
	rand.Read(data)
	return data
}

func describe(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func record(journal io.Writer, event string, fields map[string]any) {
	fields["event"], fields["t"] = event, float64(time.Now().UnixNano())/1e9
	json.NewEncoder(journal).Encode(fields)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// What both sides need for TLS; whoever accepts a connection keeps its secrets.
func encryption(certificate, keys string) (*tls.Config, *tls.Config) {
	pair, err := tls.LoadX509KeyPair(certificate, certificate)
	check(err)
	if *trust != "" {
		certificate = *trust
	}
	text, err := os.ReadFile(certificate)
	check(err)
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(text)
	listen, dial := app.SimpleTLSConfig(pair, pool)
	dial.CurvePreferences = listen.CurvePreferences // Go 1.19.8 cannot resume a session for which it has to retry
	if *version == "1.2" {
		listen.MaxVersion, dial.MaxVersion = tls.VersionTLS12, tls.VersionTLS12
	}
	listen.KeyLogWriter, err = os.OpenFile(keys, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	check(err)
	return listen, dial
}

func serve(connection net.Conn, node *app.App, database *sql.DB) {
	defer connection.Close()
	line, err := bufio.NewReader(connection).ReadString('\n')
	if err != nil {
		return // somebody has only looked whether the node is ready
	}
	said, err := do(line, node, database)
	said.Ok = err == nil
	if err != nil {
		said.Error = err.Error()
	}
	json.NewEncoder(connection).Encode(said)
}

func do(line string, node *app.App, database *sql.DB) (said answer, err error) {
	var command string
	var number, seconds int
	fmt.Sscan(line, &command, &number, &seconds)
	switch command {
	case "members":
		return members(node)
	case "write":
		_, err = database.Exec("INSERT INTO test VALUES (randomblob(?))", number)
	case "pace":
		said.Took, err = pace(database, number, seconds)
	case "sql":
		err = execute(database, strings.SplitN(line, " ", 2)[1])
	case "hold":
		err = hold(database, time.Duration(number)*time.Millisecond, strings.SplitN(line, " ", 3)[2])
	case "demote":
		err = demote(node, strings.Fields(line)[1])
	case "leak":
		var leader *client.Client
		leader, err = node.Leader(context.Background())
		leaked.Store(leader, true)
	default:
		err = fmt.Errorf("no such command")
	}
	return said, err
}

// Unlike `database.Exec`, this does not repeat the statement at the next leader.
func execute(database *sql.DB, statement string) error {
	connection, err := database.Conn(context.Background())
	if err != nil {
		return err
	}
	defer connection.Close()
	_, err = connection.ExecContext(context.Background(), strings.TrimSpace(statement))
	return err
}

func hold(database *sql.DB, duration time.Duration, statement string) error {
	transaction, err := database.Begin()
	if err != nil {
		return err
	}
	defer transaction.Rollback()
	if _, err := transaction.Exec(strings.TrimSpace(statement)); err != nil {
		return err
	}
	time.Sleep(duration)
	return transaction.Commit()
}

func demote(node *app.App, address string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	leader, err := node.Leader(ctx)
	if err != nil {
		return err
	}
	defer leader.Close()
	members, err := leader.Cluster(ctx)
	for _, member := range members {
		if member.Address == address {
			return leader.Assign(ctx, member.ID, client.Spare)
		}
	}
	return fmt.Errorf("no member at %s: %v", address, err)
}

func members(node *app.App) (said answer, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	leader, err := node.Leader(ctx)
	if err != nil {
		return said, err
	}
	defer leader.Close()
	info, err := leader.Leader(ctx)
	if err != nil {
		return said, err
	}
	said.Leader = info.Address
	said.Members, err = leader.Cluster(ctx)
	return said, err
}

func pace(database *sql.DB, rate, seconds int) ([]time.Duration, error) {
	insert, err := database.Prepare("REPLACE INTO test (rowid, value) VALUES (?, randomblob(100))")
	if err != nil {
		return nil, err
	}
	defer insert.Close()
	took := make([]time.Duration, rate*seconds)
	begin := time.Now()
	for number := range took {
		time.Sleep(time.Until(begin.Add(time.Second * time.Duration(number) / time.Duration(rate))))
		sent := time.Now()
		if _, err := insert.Exec(number % rows); err != nil {
			return nil, err
		}
		took[number] = time.Since(sent)
	}
	return took, nil
}
