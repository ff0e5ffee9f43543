"""Troubleshooting steps by topic, for `raft-dissect explain` and the manual. Kinds of findings name their topics.

Commands, paths and options are in backticks. Check each one against the product's documentation or source.

A step that restarts, removes or reconfigures anything states its precondition, its backup and its directory. It gives
a command only if the whole procedure has been run on a real cluster, as in `tests/system/test_procedures.py`.
Otherwise it gives the rule and the product's guide.
"""

from __future__ import annotations

from typing import NamedTuple


class Step:
    """One thing to check or to do, with the details for each product."""

    def __init__(self, text: str, products: dict[str, str] | None = None) -> None:
        self.text = text
        self.products = products or {}


class Topic(NamedTuple):
    """The troubleshooting steps for one class of fault."""

    title: str
    background: str
    steps: tuple[Step, ...]


_LXD_GUIDE = "https://canonical.com/lxd/docs/latest/howto"
_INCUS_GUIDE = "https://linuxcontainers.org/incus/docs/main/howto"
_EARLIER_LXD = "LXD before 5.21.3, and 6.1"
_IF_TOLERATED = "only while the cluster can tolerate its failure (`raft-dissect explain maintenance`)"
_DATA_DIRECTORIES = {
    "LXD (snap)": "`/var/snap/lxd/common/lxd/database`",
    "Incus": "`/var/lib/incus/database`",
    "MicroK8s": "`/var/snap/microk8s/current/var/kubernetes/backend`",
    "MicroCeph": "`/var/snap/microceph/common/state/database`",
    "Juju": "`/var/lib/juju/dqlite`",
    "go-dqlite": "the directory that the application passes to `app.New()`",
}

TOPICS: dict[str, Topic] = {
    "logs": Topic(
        "A server is down or keeps restarting",
        "Packets show when a server stopped. Its log shows why.",
        (
            Step(
                "Read the log from just before the time in the finding. Times are UTC unless you pass `--tz`.",
                {
                    "LXD (snap)": "`sudo snap logs -n=all lxd.daemon`",
                    "Incus": "`/var/log/incus/incusd.log`",
                    "MicroK8s": "`sudo journalctl -u snap.microk8s.daemon-k8s-dqlite`",
                    "Canonical Kubernetes": "`sudo snap logs -n=all k8s`",
                    "MicroCeph": "`sudo journalctl -u snap.microceph.daemon`",
                    "Juju": "the files in `/var/log/juju` on the controller",
                    "dqlite": "start the application with `LIBDQLITE_TRACE=1` for a full trace",
                },
            ),
            Step("Look for out-of-memory kills and disk errors with `sudo dmesg -T`."),
            Step("Start the server, and confirm with `sudo ss -tlnp` that it listens on its cluster address."),
            Step("If it does not start, run `sudo raft-dissect disk`, which names the file that prevents the start."),
            Step("If it is listening but its peers' connections are refused, see `raft-dissect explain addresses`."),
        ),
    ),
    "quorum": Topic(
        "The cluster has no leader",
        "A leader needs a majority of the voters: 2 of 3, or 3 of 4 or 5. Stand-bys and spares do not vote.",
        (
            Step("Start the voters that are down, or repair the network to them. The cluster then elects a leader."),
            Step(
                "Continue only if a majority of the voters is permanently lost, and then complete every step. "
                "Unreachable voters may have a leader behind a partition: check on their consoles that they are off. "
                "Writes that only the lost voters stored are gone. Never let a lost member return with its old data."
            ),
            Step(
                "Stop every surviving member, including stand-bys and spares. On each, back up the data directory "
                "`DIR` with `sudo tar -C DIR -czf NAME.tar.gz .`.",
                _DATA_DIRECTORIES,
            ),
            Step(
                "Copy the archives to one host, and run `raft-dissect disk *.tar.gz`. It names the newest log: the "
                "highest last term, then the highest last index. A stand-by can be newer than a voter. Do not "
                "continue if it names none."
            ),
            Step(
                "Replace the configuration on the member with the newest log, exactly once.",
                {
                    "go-dqlite": "in `DIR/cluster.yaml`, keep only the survivors, each with `Role: 0`. Then run "
                    "`dqlite -s ADDRESS db '.reconfigure DIR DIR/cluster.yaml'`, with its own address",
                    _EARLIER_LXD: "if only one voter or stand-by survives, run "
                    "`sudo lxd cluster recover-from-quorum-loss`, and skip the next step. Otherwise run "
                    "`sudo lxd cluster edit`: make the surviving stand-bys voters, and the lost members spares",
                    "later LXD": "follow the guide, and copy the recovery archive to every other member "
                    f"({_LXD_GUIDE}/cluster_recover/)",
                    "Incus": "follow the guide. An edit must be repeated on every member, and is safe only if their "
                    f"logs are equal ({_INCUS_GUIDE}/cluster_recover/)",
                    "MicroK8s": "follow the guide (https://microk8s.io/docs/restore-quorum)",
                    "Canonical Kubernetes": 'follow "How to recover a cluster after quorum loss" '
                    "(https://documentation.ubuntu.com/canonical-kubernetes/)",
                    "dqlite": "follow the six steps at `dqlite_node_recover_ext()` in `dqlite.h`",
                },
            ),
            Step(
                "Before you start any member, give every other survivor a copy of that member's log. Otherwise the "
                "cluster can accept writes while its logs differ.",
                {
                    "go-dqlite": "run `mv DIR DIR.old`, copy the reconfigured directory to `DIR`, and restore the "
                    "member's own identity with `cp DIR.old/info.yaml DIR/`",
                    _EARLIER_LXD: "make the same edit, move `DIR/global` out of `DIR`, and copy the reconfigured "
                    "member's `DIR/global` in its place",
                },
            ),
            Step(
                "Start the survivors, and run `sudo raft-dissect health` on the leader. Remove any lost member that "
                "is still listed (`raft-dissect explain membership`)."
            ),
        ),
    ),
    "elections": Topic(
        "Leadership is unstable",
        "A follower starts an election when it receives nothing from the leader for an election timeout: 3 to 6 s "
        "by default in dqlite, 1 to 2 s in C-Raft.",
        (
            Step("Check the old leader for CPU starvation, swapping and I/O wait with `vmstat 1`."),
            Step("Measure round-trip time and packet loss between the servers with `ping`."),
            Step(
                "If the delay cannot be removed, raise the timeout on every server. dqlite sets it to 15 times the "
                "configured network latency, so the default corresponds to 200 ms. Restart each server "
                f"{_IF_TOLERATED}.",
                {
                    "LXD, Incus, MicroCeph": "no setting",
                    "MicroK8s": "`network-latency: 400ms` in `tuning.yaml` in "
                    "`/var/snap/microk8s/current/var/kubernetes/backend`",
                    "dqlite": "`dqlite_node_set_network_latency_ms()`, or `WithNetworkLatency()` in Go",
                    "C-Raft": "`raft_set_election_timeout()`. Also call `raft_set_pre_vote()`, so that a rejoining "
                    "server cannot disrupt the leader; dqlite has enabled pre-vote since v1.4.2",
                },
            ),
        ),
    ),
    "network": Topic(
        "Servers cannot reach each other",
        "Every server connects to every other, so the port must be open in both directions.",
        (
            Step("Check the route and the link on both hosts: `ip route get PEER`, and `ip -s link` for drops."),
            Step("Check the firewalls on both hosts (`sudo nft list ruleset`, `sudo iptables -S`) and between them."),
            Step("Run `ss -tln` on the peer. If `Recv-Q` exceeds `Send-Q`, its process has stopped accepting."),
            Step(
                "If only large packets are lost, run `ping -M do -s SIZE PEER`, where `SIZE` is the MTU that "
                "`ip link` shows minus 28 (48 for IPv6). If that fails while a plain ping works, lower the "
                "interface's MTU to that of the tunnel, VPN or bridge on the path."
            ),
            Step("Capture on both hosts at once, and pass both files to `report` to see where packets disappear."),
        ),
    ),
    "addresses": Topic(
        "An address leads to the wrong place",
        "Each member needs a fixed address of its own. DHCP, cloned machines, virtual IP addresses and NAT can "
        "violate this requirement.",
        (
            Step("On each member, compare `ip address` and `sudo ss -tlnp` with its address in the member list."),
            Step(
                "From a peer, run `sudo arping -I IFACE ADDRESS`. Replies from two MAC addresses mean that two "
                "hosts share the address, unless `ip link` shows both MAC addresses on the same host."
            ),
            Step("Do not give a member a virtual IP address: on failover, the address moves but the member stays."),
            Step(
                "Check the source address with `ip route get PEER`. Look for NAT rules that rewrite it, or redirect "
                "the port, with `sudo iptables -t nat -S`."
            ),
            Step(
                "If only established connections fail, check the stateful firewalls and NAT gateways on the path for "
                "reloads, failovers and idle timeouts. On Linux, look for `nf_conntrack` in `sudo dmesg -T`."
            ),
        ),
    ),
    "starvation": Topic(
        "A process keeps stalling",
        "The kernel acknowledges packets even when a process gets no CPU time, so a capture shows when the process "
        "stalls, but not why.",
        (
            Step(
                "Run `vmstat 1` on the server's host. The column `r` counts runnable processes, `si` and `so` show "
                "swapping, and `st` shows CPU steal time."
            ),
            Step("Check `nr_throttled` in the `cpu.stat` of its cgroup, and the CPU limits of its container or VM."),
            Step("If the CPU is idle, check the disk with `iostat -x 1`."),
        ),
    ),
    "slow-writes": Topic(
        "Writes are slow",
        "A write commits when a majority of the voters has synced it to disk. Each commit therefore takes one "
        "network round trip and one disk sync.",
        (
            Step("Run `iostat -x 1` on the servers in the finding. A high `w_await` means a slow or busy disk."),
            Step(
                "Move other I/O off that disk. To use a faster disk, stop the server, copy its whole data directory, "
                f"and keep the original. Stop a server {_IF_TOLERATED}."
            ),
            Step("If the round-trip time dominates, faster disks do not help. Place the voters closer together."),
            Step(
                "To find the statements that write the most data, capture client traffic on the leader and run "
                "`raft-dissect sql --top FILE`."
            ),
        ),
    ),
    "catch-up": Topic(
        "A follower does not catch up",
        "A lagging follower does not count towards fault tolerance. When the leader no longer has the entries that "
        "the follower needs, it sends a snapshot of the whole database.",
        (
            Step("If the lag is shrinking, wait. Do not stop another voter meanwhile."),
            Step("If it is growing, check the follower's disk and the bandwidth to it, or reduce the write load."),
            Step(
                "If each snapshot is out of date when it is installed, keep more trailing log entries. This needs a "
                "restart of the leader, which loses quorum if it and the lagging follower are two of three voters. "
                "Reduce the write load until the follower has caught up, and restart afterwards.",
                {
                    "LXD, Incus, MicroCeph": "no setting",
                    "MicroK8s": "`trailing` under `snapshot` in `tuning.yaml` in "
                    "`/var/snap/microk8s/current/var/kubernetes/backend`. Set `threshold` there too, to a lower "
                    "value",
                    "dqlite": "`dqlite_node_set_snapshot_params()`, or `WithSnapshotParams()` in Go",
                    "C-Raft": "`raft_set_snapshot_trailing()`",
                },
            ),
            Step(
                "If the leader resends a snapshot before it is installed, shrink the database or speed up the "
                "follower. dqlite waits 30 s and has no setting for it; C-Raft since v0.10.1 has "
                "`raft_set_install_snapshot_timeout()`."
            ),
        ),
    ),
    "full-disk": Topic(
        "A disk is full or read-only",
        "A server that cannot store entries may keep responding, but it no longer helps to commit writes.",
        (
            Step(
                "Run `df -h DIR`, `df -i DIR` and `findmnt -T DIR` on its data directory. The mount option `ro` "
                "usually follows a disk error, which `sudo dmesg -T` shows.",
                _DATA_DIRECTORIES,
            ),
            Step("Free space elsewhere on that file system. Never delete segments or snapshots in the data directory."),
            Step("If it does not start to catch up, restart it, provided that the other voters have a quorum."),
        ),
    ),
    "locks": Topic(
        'Writes fail with "database is locked"',
        "dqlite allows one write transaction per database at a time. Occasional failures are normal, and clients "
        "retry them. If every write fails, a client has probably left a transaction open.",
        (
            Step("Capture client traffic on the leader: `sudo raft-dissect live --clients --write sql.pcapng`."),
            Step(
                "Run `raft-dissect report sql.pcapng` to identify the lock holder, and `raft-dissect sql` to list "
                "the statements."
            ),
            Step("On the holder's host, find the process that owns the client port with `sudo ss -tnp`."),
            Step(
                "End the transaction in that process. If you cannot, close the connection on the leader with "
                "`sudo ss -K dst CLIENT:PORT`, which rolls the transaction back. Never omit the filter."
            ),
            Step(f"The process may be a member, as in LXD and MicroK8s. Restart it {_IF_TOLERATED}."),
        ),
    ),
    "statements": Topic(
        "A statement is slow or fails",
        "cowsql, and dqlite before v1.18.3, run SQL and send heartbeats on one thread, so a long statement can cost a "
        "server its leadership. Later releases of dqlite run SQL on worker threads.",
        (
            Step("Capture client traffic on the leader: `sudo raft-dissect live --clients --write sql.pcapng`."),
            Step("Run `raft-dissect sql --top sql.pcapng` to see which statements are slow or fail."),
            Step("In your own application, add an index or split the work into smaller transactions."),
            Step(
                "If the statement comes from a product such as LXD, report it to the product's maintainers. Do not "
                "delete rows from the product's database."
            ),
        ),
    ),
    "clients": Topic(
        "Clients wait for a former leader",
        "A host that loses power does not close its connections. LXD since 5.0 and Incus give up on them after 30 s. "
        "Clients with Linux's defaults retransmit for about 15 minutes before they look for the new leader.",
        (
            Step("On each client's host, list the stuck connections with `sudo ss -tnp dst OLD_LEADER:PORT`."),
            Step(
                "Close them with `sudo ss -K dst OLD_LEADER:PORT`. The waiting statements fail, and the clients "
                "reconnect. Never omit the filter: `-K` closes every socket that matches."
            ),
            Step(
                "If the kernel does not support `-K`, restart only clients that are not voters. In LXD, Incus and "
                "MicroK8s the client is a member, and with the former leader missing, its restart can lose quorum. "
                "Bring that server back first."
            ),
        ),
    ),
    "certificates": Topic(
        "TLS handshakes fail",
        "The members of a cluster share a cluster certificate. A peer rejects a certificate that differs from its "
        "own, or that has expired or is not yet valid according to the peer's clock.",
        (
            Step(
                "On every member, run `openssl x509 -noout -fingerprint -dates -in FILE` and compare the results.",
                {
                    "LXD (snap)": "`/var/snap/lxd/common/lxd/cluster.crt`",
                    "Incus": "`/var/lib/incus/cluster.crt`",
                    "MicroK8s": "`/var/snap/microk8s/current/var/kubernetes/backend/cluster.crt`",
                    "MicroCeph": "`/var/snap/microceph/common/state/cluster.crt`",
                    "go-dqlite": "the certificate that the application passes to `WithTLS()`",
                },
            ),
            Step("Compare `date -u` on every member with the validity dates."),
            Step(
                "If one member differs, check that the other voters have a quorum without it, or that there is no "
                "leader anyway. Then stop it, back up that certificate and the `cluster.key` beside it, copy both "
                "from a working member, and start it."
            ),
            Step(
                "If the shared certificate is about to expire, back it up with its key, and replace it while all "
                "members are online.",
                {
                    "LXD": "`lxc cluster update-certificate CERT KEY`",
                    "Incus": f"follow the guide ({_INCUS_GUIDE}/cluster_manage/)",
                    "MicroK8s": "`microk8s refresh-certs` does not renew this certificate",
                },
            ),
        ),
    ),
    "clocks": Topic(
        "Clocks differ",
        "Raft does not depend on the time of day, but certificate checks and the comparison of logs do.",
        (
            Step("Run `timedatectl` on every host, and check that the system clock is synchronized."),
            Step("If it is not, run `sudo timedatectl set-ntp true`, and check that the NTP server is reachable."),
        ),
    ),
    "open-files": Topic(
        "A server accepts no new connections",
        "When a process runs out of file descriptors, its old connections keep working. The kernel still completes "
        "the TCP handshake of new ones, but the process never responds.",
        (
            Step("Compare `sudo ls /proc/PID/fd | wc -l` with `grep 'open files' /proc/PID/limits`."),
            Step("Run `ss -tln`. A `Recv-Q` above 0 on the server's port counts connections that it has not accepted."),
            Step(
                "Find the client with the most connections in `sudo ss -tnp`. A restart releases them, but if the "
                f"client is a member, restart it {_IF_TOLERATED}."
            ),
            Step(
                "If the load is legitimate, raise the limit: `sudo prlimit --pid PID --nofile=N:N` until the next "
                "restart, or `LimitNOFILE=` in the systemd unit."
            ),
        ),
    ),
    "upgrades": Topic(
        "An upgrade is incomplete",
        "After a schema change, upgraded members of LXD, Incus and MicroCeph serve no requests until all members run "
        "the same version. LXD, and Incus before 6.0.2 and 6.4, also wait after an API change.",
        (
            Step(
                "Compare the versions on all members, including those that are offline.",
                {"snaps": "`snap list NAME`", "Incus": "`incus --version`"},
            ),
            Step(
                "Make a backup, because a schema upgrade cannot be undone. Then upgrade the remaining members one at "
                "a time, while the other voters are running. The waiting members continue by themselves.",
                {
                    "LXD": f"follow the guide ({_LXD_GUIDE}/cluster_manage/)",
                    "Incus": f"follow the guide ({_INCUS_GUIDE}/cluster_manage/)",
                },
            ),
            Step("Before the next upgrade, bring back every offline member, or remove it if it is permanently lost."),
        ),
    ),
    "membership": Topic(
        "A member has the wrong address or data",
        "Each server id belongs to one address and one data directory. A cloned machine, a restored backup or a "
        "changed address violates this requirement. Never empty or restore the data of a server that is still a "
        "member: it forgets entries and votes, and the first member starts a new, empty cluster.",
        (
            Step("Stop a copy of a server, or a member that was removed while it was down. Keep its data."),
            Step(
                "If an address changed, restore it. The recovery guides of LXD and Incus can record new addresses, "
                "but only with the precautions of `raft-dissect explain quorum`."
            ),
            Step(
                "In any other case, remove the member and join it again, but only while the other voters have a quorum "
                "without it. If they do not, see `raft-dissect explain quorum`. Save its workloads first."
            ),
            Step("Stop the member, and back up its data directory `DIR`.", _DATA_DIRECTORIES),
            Step(
                "Remove it, from a working member.",
                {
                    "go-dqlite": "`dqlite -s LEADER db '.remove ADDRESS'`; with TLS, add `-c CERT -k KEY`",
                    "LXD": "`lxc cluster remove --force NAME`. The cluster then forgets the member's instances",
                    "Incus": f"follow the guide ({_INCUS_GUIDE}/cluster_manage/)",
                    "MicroK8s": "follow the guide (https://microk8s.io/docs/clustering)",
                    "MicroCeph": 'follow "cluster" in "MicroCeph CLI Commands" '
                    "(https://canonical.com/ceph/docs/latest/snap/reference/commands/cluster/)",
                },
            ),
            Step(
                "Join it as a new member.",
                {
                    "go-dqlite": "run `mv DIR DIR.old`, and start it with an empty `DIR` and the addresses of the "
                    "other members. Without them, it starts a new, empty cluster",
                    "LXD, Incus": "join a new installation. Uninstalling the old one can delete its instances, so "
                    "export or copy them first",
                },
            ),
        ),
    ),
    "maintenance": Topic(
        "Restarting servers safely",
        "A follower exchanges messages only with the leader, so only the leader's traffic shows every voter.",
        (
            Step(
                "Run `sudo raft-dissect health` on the leader. Continue only if the cluster can tolerate a failure. "
                "Otherwise bring back the missing or lagging voter first."
            ),
            Step("Restart one server. Restart the leader last, and stop it cleanly so that it can hand over."),
            Step("Run `sudo raft-dissect health --wait 120` on the leader. Exit code 0 means that you can continue."),
        ),
    ),
    "capture": Topic(
        "The capture is incomplete",
        "A capture on one server shows only that server's connections. A request and its response use different "
        "connections.",
        (
            Step("Capture on the leader. Without a leader, capture on several servers and pass all files at once."),
            Step(
                "Capture whole packets in both directions, with ARP and ICMP: "
                "`sudo tcpdump -i any -s 0 -w raft.pcap 'tcp port PORT or arp or icmp or icmp6'`.",
                {
                    "LXD, Incus": "port 8443",
                    "MicroK8s": "port 19001",
                    "Canonical Kubernetes": "port 6400, and 9000 unless it uses etcd",
                    "MicroCeph": "port 7443",
                    "Juju": "port 17666",
                    "go-dqlite": "port 9000",
                },
            ),
        ),
    ),
    "tls": Topic(
        "The traffic is encrypted",
        "Without the plaintext, the leader is estimated from the sizes and times of TLS records. Missing servers "
        "and network faults are still detected.",
        (
            Step(
                "Read the plaintext inside a server, without keys or a restart: "
                "`sudo raft-dissect live --process auto --write clear.pcapng`. Every command reads that file."
            ),
            Step(
                "Alternatively, pass a key log with `--tls-keys FILE`. This needs tshark, and the TLS handshakes must "
                "be in the capture.",
                {
                    "LXD, Incus, MicroK8s, Juju": "cannot write a key log",
                    "Go": "set `KeyLogWriter` in the `tls.Config`",
                    "GnuTLS": "set the environment variable `SSLKEYLOGFILE`",
                    "OpenSSL": "call `SSL_CTX_set_keylog_callback()`",
                },
            ),
        ),
    ),
}
"""The topics, keyed by the name that `explain` accepts, in the order in which the manual lists them."""
