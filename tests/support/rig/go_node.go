// A node of a cluster as MicroK8s and Juju run it: the package `app` of go-dqlite, with TLS.
//
// Arguments: FOLDER CERTIFICATE ADDRESS [ADDRESS OF A MEMBER]. The folder gets `data`, the secrets of the TLS sessions in
// `keys`, and the UNIX socket `control`, which takes one of these lines and answers in JSON. The node ends when its
// standard input does.
//
//	members            the members as their leader knows them, and the address of that leader
//	write BYTES        a row with a value of so many bytes
//	pace RATE SECONDS  write one row after the other, so many a second; how many ns each took
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"database/sql"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/canonical/go-dqlite/app"
	"github.com/canonical/go-dqlite/client"
)

const (
	latency = 100 * time.Millisecond // dqlite elects another leader after 15 times that
	rows    = 1000                   // that `pace` writes again and again, so that the database does not grow
)

type answer struct {
	Ok      bool              `json:"ok"`
	Error   string            `json:"error,omitempty"`
	Leader  string            `json:"leader,omitempty"`
	Members []client.NodeInfo `json:"members,omitempty"`
	Took    []time.Duration   `json:"took_ns,omitempty"`
}

func main() {
	folder, address, others := os.Args[1], os.Args[3], os.Args[4:]
	listen, dial := encryption(os.Args[2], filepath.Join(folder, "keys"))
	node, err := app.New(filepath.Join(folder, "data"), app.WithAddress(address), app.WithCluster(others),
		app.WithTLS(listen, dial), app.WithNetworkLatency(latency))
	check(err)
	go func() {
		io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	check(node.Ready(context.Background()))
	database, err := node.Open(context.Background(), "test.db")
	check(err)
	_, err = database.Exec("CREATE TABLE IF NOT EXISTS test (value BLOB)")
	check(err)
	listener, err := net.Listen("unix", filepath.Join(folder, "control"))
	check(err)
	for {
		connection, err := listener.Accept()
		check(err)
		go serve(connection, node, database)
	}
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
	text, err := os.ReadFile(certificate)
	check(err)
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(text)
	listen, dial := app.SimpleTLSConfig(pair, pool)
	dial.CurvePreferences = listen.CurvePreferences // Go 1.19.8 cannot resume a session for which it has to retry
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
	default:
		err = fmt.Errorf("no such command")
	}
	return said, err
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
