"""A peer hung before the check began. go-dqlite never repeats its handshake, so only the kernel knows of it."""

import json
import re

import pytest

from raft_dissect.values.host import StalledHandshake
from tests.support.build.hosts import FOLLOWING, RUNNING, host, write_inspected
from tests.support.build.scripts import address
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA


def at_follower(tmp_path, peers, seconds=60, probes=None):
    """Server 2 follows server 1 for ten seconds, and awaits the handshakes of some peers."""
    stalled = tuple(StalledHandshake(address(peer), 1000 * seconds) for peer in peers)
    facts = host(2, probes=probes, process=RUNNING._replace(stalled_handshakes=stalled))
    return run("health", write_inspected(tmp_path, facts, FOLLOWING)).out


def test_the_last_voter_names_the_one_that_is_hung():
    """Of three go-dqlite voters, the leader was killed and member 2 was stopped by SIGSTOP, 70 s before the check."""
    line = run("health", str(TEST_DATA / "services/hung-before-check.pcapng.xz")).out
    assert "server 10.77.0.2 has not answered a TLS handshake" in line
    assert "server 10.77.0.3 refuses connections" in line
    assert "quorum is probably lost" in line


def test_the_leader_names_a_hung_member_that_it_has_demoted(tmp_path):
    """Of five go-dqlite members, stand-by 3 was stopped by SIGSTOP 70 s before the check."""
    capture, shared = str(TEST_DATA / "services/hung-before-check.spare.pcapng.xz"), tmp_path / "shared.pcapng"
    line = run("health", capture).out
    assert line.startswith("healthy")
    assert "server 10.77.0.3 has not answered a TLS handshake" in line
    run("anonymize", capture, str(shared))
    assert "has not answered a TLS handshake" in run("health", str(shared)).out
    assert b"10.77.0." not in shared.read_bytes()


def test_a_follower_names_the_other_one_without_counting_it_as_missing(tmp_path):
    line = at_follower(tmp_path, [3])
    assert "server node3 has not answered a TLS handshake" in line
    assert "at least 2/3 voters up" in line


@pytest.mark.parametrize(
    "reason",
    [{"peers": [3], "probes": {}}, {"peers": [1]}, {"peers": [3], "seconds": 3}],
    ids=["it responds to a probe", "it sends heartbeats", "the handshake is recent"],
)
def test_a_stalled_handshake_does_not_implicate_a_peer_that_may_work(tmp_path, reason):
    assert "has not answered" not in at_follower(tmp_path, **reason)


def test_voters_that_respond_to_probes_count_towards_the_quorum_despite_old_handshakes(tmp_path):
    stalled = tuple(StalledHandshake(address(peer), 60_000) for peer in (1, 3))
    facts = host(2, probes={}, process=RUNNING._replace(stalled_handshakes=stalled))
    line = run("health", write_inspected(tmp_path, facts)).out
    assert line.startswith("unknown")
    assert "too few" not in line


def test_stalled_handshakes_with_a_working_leader_and_another_peer_implicate_the_own_path(tmp_path):
    line = at_follower(tmp_path, [1, 3])
    assert "check for a proxy or a NAT rule on server node2" in line
    assert "has not answered" not in line


@pytest.mark.parametrize(("name", "hung"), [("full-backlog", "10.77.0.1"), ("full-backlog.probed", "10.77.0.3")])
def test_a_full_listen_backlog_is_not_called_a_firewall(name, hung):
    """The server was stopped by SIGSTOP 150 s before the check, and its kernel has queued 4,096 connections."""
    capture = str(TEST_DATA / f"services/{name}.pcapng.xz")
    kinds = {found["kind"] for found in json.loads(run("report", "--json", capture).out)["findings"]}
    assert kinds & {"server_unresponsive", "firewall"} == {"server_unresponsive"}
    assert re.search(rf"server {hung} [^;]*: run .* to see whether its process is hung", run("health", capture).out)


def test_a_process_that_keeps_dialling_through_a_partition_is_never_suspected_of_a_hang():
    """Both members of LXD run. Their SYNs and keep-alives are dropped, and neither sends data."""
    events = run("events", str(TEST_DATA / "reported/partition-keep-alives.pcap.xz")).out
    assert "Network partition" in events
    assert "Its process sent nothing" not in " ".join(events.split())


def test_keep_alives_that_get_through_after_a_partition_do_not_suggest_a_hang():
    """Member 2 was cut off for 22 s, and its process ran throughout."""
    capture = TEST_DATA / "drills/20415-go-clear-3-partition-leader-ends-ipv4-20ms-late15/at2.probe.late.pcapng.xz"
    kinds = {found["kind"] for found in json.loads(run("report", "--json", str(capture)).out)["findings"]}
    assert kinds & {"server_unresponsive", "firewall"} == {"firewall"}


def test_a_hang_stays_reported_after_the_server_has_sent_a_single_packet():
    """At stand-by 6. Voter 2 is stopped for all but 0.1 s of every 2 s, and answers one old handshake after 8.7 s."""
    line = run("health", str(TEST_DATA / "services/starved-voter.at-standby.pcapng.xz")).out
    assert "server 10.77.0.2 was hung for" in line


def test_a_spare_names_a_hung_peer_after_a_few_handshakes():
    """Captured with tcpdump at LXD's spare 10.77.0.5. The leader, 10.77.0.3, hangs after 13 s."""
    assert "server 10.77.0.3 is hung" in run("health", str(TEST_DATA / "reported/hung-leader-at-spare.pcap.xz")).out


def test_a_voter_is_not_unresponsive_to_a_candidate_that_cannot_accept_its_connection():
    """At voter 3. Member 1 is stopped, and member 2, which is out of file descriptors, keeps requesting votes."""
    line = run("health", str(TEST_DATA / "services/out-of-files-candidate.pcapng.xz")).out
    assert line.startswith("unknown: server 10.77.0.2 has not answered a TLS handshake")
    assert "10.77.0.3" not in line


def test_events_wait_for_the_inspection_that_shows_the_candidate_to_be_out_of_files():
    """The same cluster, at member 2. Its host is inspected after 0.5 s, and then again after 4.7 s."""
    text = run("events", str(TEST_DATA / "services/out-of-files-candidate.own.pcapng.xz")).out
    assert "out of file descriptors" in text
    assert "hung" not in text
