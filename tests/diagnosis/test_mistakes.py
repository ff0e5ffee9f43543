"""Operators' mistakes on real clusters of three members. The captures are from `health --write`."""

import pytest

from raft_dissect.api import analyze
from raft_dissect.results.condition import conditions
from tests.support.build.hosts import host, write_inspected
from tests.support.build.scripts import Script
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA


@pytest.mark.parametrize(
    ("name", "expected", "wrong"),
    [
        # `lxd cluster recover-from-quorum-loss` ran on node3, while the other two have a quorum.
        ("forced-recovery", "split brain", "start it\n"),
        ("forced-recovery", "unknown: server node3 is not running", "no leader"),
        ("forced-recovery.with-spares", "forced recovery", "quorum is probably lost"),
        ("forced-recovery.probed", "unknown: server node1 is not running", "reaches no other member"),
        # Host 3 runs a copy of member 2's directory.
        ("cloned-directory", "server 10.77.0.3 has the id of server 10.77.0.2", "is set to use"),
        # Host 2 has a copy of member 1's directory, with which it cannot start. Member 1 is running.
        ("cloned-directory.stopped", "copied from the other host", "is not running"),
        # node2 has restarted with a new server.crt, which its peers do not trust. Without --probe.
        ("new-server-certificate", "trust store", "its disk"),
        # core.https_address of node2 has moved to another port. Without --probe.
        ("port-changed.passive", "listens on 10.77.0.2:9443, but not on its address", "its clock"),
        # A route of host 3 has the address of a container bridge as its source, which the peers cannot reach.
        ("wrong-source", "server 10.77.0.3 connects from 172.17.0.1", "healthy"),
        # Source NAT does the same on host 2. Without --probe.
        ("wrong-source.passive", "server 10.77.0.2 connects from 172.17.0.1", "no fault"),
        # The other hosts have banned node3, as fail2ban does. At node2.
        ("member-banned", "server node2 rejects the connections from server node3", "open its port"),
        # Every host drops ICMPv6.
        ("no-icmpv6-anywhere", "check that its firewall admits ICMPv6", "MTU"),
        # The interface of host 3 has an MTU of 100, and its healthy peers' handshakes do not arrive.
        ("tiny-mtu", "address of server 10.77.0.3 first", "quorum is probably lost"),
        # The OUTPUT chain of node3 rejects SYNs, so its connections fail with ECONNREFUSED.
        ("outbound-rejected", "its own firewall", "is down"),
        # Member 3 is killed, and a listener at its address closes every connection.
        ("proxy-without-backend", "server 10.77.0.3 closes new connections", "no fault"),
        # The leader's own application cannot connect to it.
        ("loopback-down", "server 10.77.0.1 cannot be reached from its own host", "healthy"),
        # The leader's INPUT chain drops SYNs, and node3 has restarted.
        ("leader-drops-syns", "server node3 cannot reach server node1", "path to it"),
        # The leader's certificate was deleted from the trust store, so its API heartbeats get status 403.
        ("leader-untrusted", "check the leader's log, certificate", "`health` there"),
        # At a stand-by. The leader keeps being paused for 2 s, so its API heartbeats to the sound node3 time out.
        ("leader-stalls.marked-offline", "node3 is marked offline: check the leader first", "its clock"),
        # Member 3's firewall made its join fail. The leader is the only voter, and commits.
        ("firewalled-join", "check the firewall", "no leader:"),
        # At member 2. The path of member 1 loses large packets.
        ("mtu-at-peer", "from server 10.77.0.1 to server 10.77.0.2", "path to it"),
        # Member 3's directory is deleted while it runs, so nothing lists the members.
        ("directory-deleted", "server 10.77.0.3 writes to a Raft log that was deleted", "not a member"),
        # The leader's `database/global` is renamed while it runs.
        ("directory-moved", "put the original directory back", "healthy"),
        # The newest closed segment of member 3 is truncated while it runs.
        ("segment-emptied", "server 10.77.0.3 has missing or damaged Raft files", "no fault"),
        # The leader's open segments are truncated while it runs. They held the joins of the other two members.
        ("open-segments-emptied", "its files list only 1 member, while it has 2 followers", "healthy"),
        # The same, but they are deleted. The files that remain list the leader alone.
        ("open-segments-deleted", "3/3 servers up", "1/1 voters up"),
        # At member 3, whose firewall has forgotten the Raft connections with member 1. A client connection still works.
        ("state-lost.some-connections", "check for a stateful firewall", "partition"),
        # At the spare. The only voter tried to leave the cluster, and both members log "no known leader".
        ("voter-removed", "run `health` on a voter", "is leader"),
        # A query crashes each leader. Member 2 was elected during the check, and crashed 4 s after it.
        ("leaders-crash", "the election was only", "healthy"),
        # The file system of member 1 has no inodes left, but 87 % of its blocks are free.
        ("no-inodes", "no free inode", "healthy"),
        ("no-inodes", "start it once its storage works", "healthy"),
        # A damaged segment held the joins of the other two members, which now get status 403.
        ("log-truncated", "server node1 discarded damaged log segments", "healthy"),
        # Without --probe.
        ("loopback-down.passive", "ip link set lo up", "healthy"),
        # A migration added a column, so every write fails with an SQL error.
        ("failed-migration", "failing with SQL errors", "healthy"),
        # Some inserts fail on a UNIQUE constraint by design, and the other writes succeed.
        ("unique-conflicts", "healthy", "SQL errors"),
        # An SQLite session locks the leader's local.db, and LXD lists all members as offline.
        ("local-db-locked", "has stored no API heartbeat", "healthy"),
        # Member 3 resolves its own name to 127.0.1.1, so no response reaches it. Without --probe.
        ("own-name-on-loopback", "correct node3.lab.test in /etc/hosts", "node2"),
        # Member 3 has restarted without TLS.
        ("without-tls", "check its TLS settings", "firewall"),
        # Host 3 is switched off while its client holds the write lock. Neither fault may hide the other.
        ("holder-switched-off", "no Raft response was seen from server 10.77.0.3", "healthy"),
        ("holder-switched-off.probe", "writes have been failing", "healthy"),
        # A silent client blocks LXD's UNIX socket, so every request times out.
        ("socket-blocked", "connections to its UNIX sockets waiting", "healthy"),
        # The path to the only stand-by has lost large packets for so long that TCP rarely retransmits.
        ("standby-in-backoff", "to server node2 keeps retransmitting", "no leader"),
        # A job holds the write lock for 6 s in every 14 s.
        ("periodic-lock", "writes failed moments ago", "healthy"),
        # The leader is killed every 20 s, and the check falls between two kills.
        ("recent-election", "entered term 3 only", "degraded"),
        # At member 2, whose check ends 4.6 s after its first SYN to member 3. That one drops its Raft port.
        ("syns-just-unanswered", "connection attempts to server 10.77.0.3 get no response", "no fault"),
        # At member 2, which loses a fifth of its packets. That stalls its probe of the healthy member 3.
        ("lossy-follower.probed", "packet loss", "does not respond"),
        # At member 1, whose blackhole route to member 2 is removed just before the check ends.
        ("route-just-restored", "had no route to server fd77::2", "firewall"),
        # At member 2. Member 3 drops ICMPv6.
        ("peer-without-ndp", "server node3 cannot be reached", "server node2 first"),
        # At member 3, which restarts together with the leader, before it has acknowledged that leader's last entry.
        ("restart-with-leader", "restarted or disconnected", "disk"),
        # At member 1, whose process keeps running while `ss -K` aborts its connections every 3 s.
        ("own-connections-reset", "between the leader and server 10.77.0.1 broke", "restarted"),
        # At member 4. Member 1 is off, 2 has a flapping link, and 3 requests votes from a new address.
        ("moved-flapping-and-gone.probed", "but sends from 10.77.0.103", "its own link"),
        # At node2, which was removed. node3, the only voter, is off, and node1 fails to reach it too.
        ("removed-and-voter-gone.probed", "node3 cannot be reached", "seems to have a leader"),
        # At the former leader. Both other members drop packets of 1,300 bytes or more.
        ("mtu-without-leader", "the path's MTU", "healthy"),
        # At the leader of an idle LXD. Member 2 drops such packets, and TCP's backoff outlasts the check.
        ("mtu-in-backoff", "node2 is unresponsive: check its host, the firewalls and the MTU", "its process"),
        # At member 2, which is stopped for 2.5 s every 7.5 s.
        ("paused-follower", "server node2 keeps being paused", "heartbeats"),
        # The only voter may write 4 KiB/s, and the check ends during one of its writes.
        ("slow-sole-voter", "check the disk and the load of server 10.77.0.1", "healthy"),
        # Member 2 leaks connections to the leader.
        ("few-descriptors", "of 536 file descriptors", "degraded"),
        # Member 2 is killed, and member 3 has a wrong id.
        ("wrong-id-and-down", "sees no leader", "is leader"),
        # The only member ends a statement of 7 s that began before the trace, and other writes time out.
        ("busy-sole-voter", "rule out slow statements", "healthy"),
        # The next such statement has just begun.
        ("slow-statement.sole-voter", "statement waited", "healthy"),
        # Member 3 has leaked as many connections to the healthy leader as its host has ephemeral ports.
        ("no-ports", "server 10.77.0.3 has no free ephemeral port", "cannot be reached"),
        # The responses of member 2 came from a virtual address, which has left its host. The leader gets none.
        ("source-removed", "to server 10.77.0.3 from 10.77.0.91, which its host no longer has", "no fault"),
        # The temporary IPv6 addresses of member 2 keep expiring. It listens at fd77::2 all along.
        ("temporary-address", "server fd77::2 follows the leader", "is now at"),
        # The leader's unix.socket is deleted, so every local request fails.
        ("socket-deleted", "UNIX socket whose file was deleted", "healthy"),
    ],
)
def test_health_points_at_the_mistake(name, expected, wrong):
    line = run("health", str(TEST_DATA / f"services/{name}.pcapng.xz")).out
    assert expected in line
    assert wrong not in line


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("directory-deleted", "log that was deleted"),
        ("loopback-down.passive", "lo up"),
        ("local-db-locked", "no API heartbeat"),
        ("socket-blocked", "UNIX sockets"),
        ("standby-in-backoff", "keeps retransmitting"),
        ("recent-election", "entered term"),
        ("failed-migration", "SQL errors"),
        ("no-ports", "ephemeral port"),
        ("source-removed", "its host no longer has"),
        ("socket-deleted", "file was deleted"),
    ],
)
def test_an_anonymized_capture_keeps_what_the_host_showed(tmp_path, name, expected):
    shared = tmp_path / "shared.pcapng"
    run("anonymize", str(TEST_DATA / f"services/{name}.pcapng.xz"), str(shared))
    assert expected in run("health", str(shared)).out
    assert b"10.77.0." not in shared.read_bytes()


def test_a_follower_that_times_out_between_heartbeats_is_not_unresponsive():
    """Server 3 responds to every heartbeat, and requests pre-votes every 100 ms in between."""
    script = Script()
    for time in range(0, 10_000, 100):
        if time % 500 == 0:
            script.at(time).append(1, 2, 2, (1, 1)).append(1, 3, 2, (1, 1)).result(2, 1, 2, 1).result(3, 1, 2, 1)
        script.at(time + 50).request_vote(3, 1, 3, pre=1).vote(1, 3, 2, 0, pre=1)
    report = analyze(script.packets())
    assert [(finding.kind, "network latency setting" in finding.advice) for finding in report.findings] == [
        ("vain_candidate", True)
    ]
    assert conditions(report)[0].state == "healthy"


@pytest.mark.parametrize(("interval", "is_missing"), [(100, False), (1000, True)])
def test_vote_requests_show_a_third_member_missing_heartbeats_only_if_they_are_rarer(tmp_path, interval, is_missing):
    """At server 2, which gets a heartbeat every 500 ms. Server 3 keeps requesting pre-votes."""
    script = Script(handshakes=False)
    for time in range(0, 10_000, 100):
        if time % 500 == 0:
            script.at(time).append(1, 2, 2, (1, 1)).result(2, 1, 2, 1)
        if time % interval == 0:
            script.at(time + 50).request_vote(3, 2, 3, pre=1).vote(2, 3, 2, 0, pre=1)
    report = analyze(write_inspected(tmp_path, host(2), script.packets()))
    assert bool(report.all_clusters[0].absences) == is_missing
    assert any("network latency setting" in finding.advice for finding in report.findings) != is_missing


def test_a_follower_lags_even_if_the_leader_can_send_it_no_more_requests():
    """The first 30 entries fill the socket to server 3, which stores one a second while server 2 gets ten."""
    script, entry = Script(), (2, 1, bytes(8))
    for index in range(1, 131):
        script.wait(100 * (index > 30)).append(1, 2, 2, (2, index), entry).result(2, 1, 2, index + 1)
        if index <= 30:
            script.append(1, 3, 2, (2, index), entry)
        elif index % 10 == 0:
            script.result(3, 1, 2, index // 10 - 2)
    (found,) = conditions(analyze(script.packets()))
    assert (found.state, found.members.behind) == ("degraded", (3,))
