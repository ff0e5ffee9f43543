"""Troubleshooting steps by topic, for `raft-dissect explain` and the manual. Kinds of findings name their topics.

Commands, paths and options are in backticks. Check each one against the product's documentation or source.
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
            Step("If it is listening but its peers' connections are refused, see `raft-dissect explain addresses`."),
        ),
    ),
    "quorum": Topic(
        "The cluster has no leader",
        "A leader needs a majority of the voters: 2 of 3, or 3 of 4 or 5. Stand-bys and spares do not vote.",
        (
            Step("Start the voters that are down, or repair the network to them. The cluster then elects a leader."),
            Step(
                "Recover from a surviving server only if a majority of the voters is permanently lost. Writes that "
                "were stored only on the lost voters cannot be recovered. Stop all servers and back up their data "
                "first, and never let a lost server return with its old data.",
                {
                    "LXD": "`sudo lxd cluster recover-from-quorum-loss` with one survivor, `sudo lxd cluster edit` "
                    "with several (https://canonical.com/lxd/docs/latest/howto/cluster_recover/)",
                    "Incus": "`sudo incus admin cluster recover-from-quorum-loss` "
                    "(https://linuxcontainers.org/incus/docs/main/howto/cluster_recover/)",
                    "MicroK8s": "remove the lost nodes from `cluster.yaml`, and apply it with "
                    "`.reconfigure DIR DIR/cluster.yaml` in its `dqlite` shell, where `DIR` is the data directory "
                    "(https://microk8s.io/docs/restore-quorum)",
                    "Canonical Kubernetes": 'follow "How to recover a cluster after quorum loss", because the steps '
                    "depend on the release and the datastore (https://documentation.ubuntu.com/canonical-kubernetes/)",
                    "dqlite": "`dqlite_node_recover_ext()`, or `ReconfigureMembershipExt()` in Go",
                },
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
                "configured network latency, so the default corresponds to 200 ms.",
                {
                    "LXD, Incus, MicroCeph": "no setting",
                    "MicroK8s": "`network-latency: 400ms` in `tuning.yaml` in "
                    "`/var/snap/microk8s/current/var/kubernetes/backend`, then restart the node",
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
            Step(
                "If only large packets are lost, run `ping -M do -s 1472 PEER` (1452 for IPv6). If that fails while "
                "a plain ping works, lower the interface's MTU to that of the tunnel, VPN or bridge on the path."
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
                "Check the source address with `ip route get PEER`, and look for NAT rules that rewrite it with "
                "`sudo iptables -t nat -S`."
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
            Step("Move other I/O off that disk, or move the data directory to a faster disk."),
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
                "If each snapshot is out of date when it is installed, keep more trailing log entries.",
                {
                    "LXD, Incus, MicroCeph": "no setting",
                    "MicroK8s": "`trailing` under `snapshot` in `tuning.yaml` in "
                    "`/var/snap/microk8s/current/var/kubernetes/backend`. Set `threshold` there too, because older "
                    "releases otherwise use 0",
                    "dqlite": "`dqlite_node_set_snapshot_params()`, or `WithSnapshotParams()` in Go",
                    "C-Raft": "`raft_set_snapshot_trailing()`",
                },
            ),
            Step(
                "If the leader resends a snapshot before it is installed, shrink the database or speed up the "
                "follower. dqlite waits 30 s and has no setting for it; C-Raft has "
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
                {
                    "LXD (snap)": "`/var/snap/lxd/common/lxd/database/global`",
                    "Incus": "`/var/lib/incus/database/global`",
                    "MicroK8s": "`/var/snap/microk8s/current/var/kubernetes/backend`",
                    "MicroCeph": "`/var/snap/microceph/common/state/database`",
                    "Juju": "`/var/lib/juju/dqlite`",
                },
            ),
            Step("Free space elsewhere on that file system. Never delete segments or snapshots in the data directory."),
            Step("Restart the server if it does not start to catch up."),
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
            Step("Restart that process. Closing its connection rolls back the transaction and releases the lock."),
        ),
    ),
    "statements": Topic(
        "A statement is slow or fails",
        "The leader runs SQL and sends heartbeats on the same thread, so a long statement can cost it the leadership.",
        (
            Step("Capture client traffic on the leader: `sudo raft-dissect live --clients --write sql.pcapng`."),
            Step("Run `raft-dissect sql --top sql.pcapng` to see which statements are slow or fail."),
            Step("In your own application, add an index or split the work into smaller transactions."),
            Step(
                "If the statement comes from a product such as LXD, remove objects that you no longer need, and "
                "report the statement to the product's maintainers."
            ),
        ),
    ),
    "clients": Topic(
        "Clients wait for a former leader",
        "A host that loses power does not close its connections. With Linux's defaults, its clients retransmit for "
        "about 15 minutes before they give up and find the new leader.",
        (
            Step("On each client's host, list the stuck connections with `sudo ss -tnp dst OLD_LEADER`."),
            Step("Restart the processes that own them, one host at a time. They then connect to the new leader."),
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
                "If one member differs, stop it, back up its `cluster.crt` and `cluster.key`, and copy both from a "
                "working member. Alternatively, remove the member and join it again."
            ),
            Step(
                "If the shared certificate is about to expire, replace it on all members.",
                {
                    "LXD": "`lxc cluster update-certificate CERT KEY`, while the cluster still works",
                    "Incus": "`incus cluster update-certificate CERT KEY`, while the cluster still works",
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
            Step("Find the host with the most connections in `sudo ss -tnp`, and restart the client that leaks them."),
            Step(
                "If the load is legitimate, raise the limit: `sudo prlimit --pid PID --nofile=N:N` until the next "
                "restart, or `LimitNOFILE=` in the systemd unit."
            ),
        ),
    ),
    "upgrades": Topic(
        "An upgrade is incomplete",
        "After a schema or API change, upgraded members of LXD, Incus and MicroCeph serve no requests until all "
        "members run the same version.",
        (
            Step(
                "Compare the versions on all members, including those that are offline.",
                {"snaps": "`snap list NAME`", "Incus": "`incus --version`"},
            ),
            Step(
                "Upgrade the remaining members. The waiting members then continue by themselves.",
                {
                    "LXD (snap)": '`sudo snap refresh lxd --cohort="+"`',
                    "Incus": "upgrade the package, and restart the daemon",
                },
            ),
            Step("Before the next upgrade, bring back or remove every offline member."),
        ),
    ),
    "membership": Topic(
        "A member has the wrong address or data",
        "Each server id belongs to one address and one data directory. A cloned machine, a restored backup or a "
        "changed address violates this requirement.",
        (
            Step("If two hosts run as the same server, stop the copy."),
            Step("A member that was removed while it was down is unaware of its removal. Stop it, and clear its data."),
            Step(
                "If an address changed, restore it. If you cannot, stop all members and edit the configuration.",
                {"LXD": "`sudo lxd cluster edit`", "Incus": "`sudo incus admin cluster edit`"},
            ),
            Step(
                "If a member's data is outdated or from another cluster, remove the member while the others have a "
                "quorum, and join it again as a new one. Save its workloads first: after a forced removal, LXD and "
                "Incus must be reinstalled on it.",
                {
                    "LXD": "`lxc cluster remove --force NAME`",
                    "Incus": "`incus cluster remove --force NAME`",
                    "MicroK8s": "`microk8s remove-node IP --force`. If Kubernetes does not list the node, this removes "
                    "it from dqlite but exits with code 1",
                    "MicroCeph": 'force the removal as described under "cluster" in "MicroCeph CLI Commands" '
                    "(https://canonical.com/ceph/docs/latest/snap/reference/commands/cluster/)",
                    "go-dqlite": "`.remove ADDRESS` in the `dqlite` shell",
                },
            ),
        ),
    ),
    "maintenance": Topic(
        "Restarting servers safely",
        "A follower exchanges messages only with the leader, so only the leader's traffic shows every voter.",
        (
            Step("Run `sudo raft-dissect health` on the leader. Continue only if the cluster can tolerate a failure."),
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
