"""Raft is sound, but the service is not. The captures are from `health --write` on real members."""

import lzma
import os
import time

import pytest

from raft_dissect import analyze
from raft_dissect.capture.encoding import pcapng_file
from raft_dissect.capture.processes.conversations import Conversations
from raft_dissect.capture.processes.finding import Ends
from raft_dissect.capture.processes.packets import Packets
from raft_dissect.capture.processes.program import ExistingSocket, Kind, SocketEvent
from raft_dissect.commands.referral import referred_to_leader
from raft_dissect.host.lxd_records import with_lxd_records
from raft_dissect.results.condition import conditions
from raft_dissect.values import Member, Place, ProcessEvent
from raft_dissect.values.host import HostFacts, NodeRecord, ServerProcess
from tests.support.build.heartbeats import beat, heartbeats
from tests.support.build.hosts import host, write_inspected
from tests.support.build.packets import START
from tests.support.build.scripts import Script, address
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA

SERVICES = TEST_DATA / "services"
SECOND = 1_000_000_000
TRAFFIC = {1: beat(Script(), 0, 10_000, 2, 3).packets(), 2: heartbeats(10).packets()}
"""At the leader, and at a follower."""


def health(file):
    (record,) = run("health", "--json", str(file)).records
    return record


@pytest.mark.parametrize(("name", "holder"), [("lock-held", "10.77.0.3"), ("lock-held.sole-voter", "10.77.0.1")])
def test_a_lock_taken_before_the_capture_is_traced_to_the_idle_connection_of_its_holder(name, holder):
    """One member has an open write transaction, and every member logs "database is locked"."""
    record = health(SERVICES / f"{name}.pcapng.xz")
    assert (record["state"], record["findings"]) == ("degraded", ["locked_database"])
    assert f"client {holder}:" in record["next_step"]


def test_a_voter_whose_application_never_connects_is_named():
    """The member 10.77.0.3 has an empty cluster.yaml. The others write every 2 s."""
    record = health(SERVICES / "member-not-ready.pcapng.xz")
    assert record["state"] == "unknown"
    assert "server 10.77.0.3 has no client connection" in record["reason"]


def test_a_few_seconds_on_lossy_links_are_not_healthy():
    """All links lose 5 % of their packets, and have a round-trip time of 100 ms."""
    record = health(SERVICES / "lossy-links.pcapng.xz")
    assert record["state"] == "unknown"
    assert "packet loss" in record["next_step"]


def test_a_leader_whose_commits_wait_half_a_second_for_the_network_is_not_healthy():
    """All links delay packets by 250 ms each way. The followers log "Transaction timed out"."""
    record = health(SERVICES / "slow-links.leader.pcapng.xz")
    assert record["state"] == "unknown"
    assert "round-trip time of 50" in record["reason"]


def test_a_follower_names_its_slow_link_after_a_few_heartbeats():
    line = run("health", str(SERVICES / "slow-links.follower.pcapng.xz")).out
    assert "round-trip time from server node2 to server node1 is high" in line
    assert "no fault found" not in line


def test_the_start_of_the_check_is_not_given_as_the_start_of_the_outage():
    """At a spare. The only voter was killed 26 s earlier."""
    assert run("health", str(SERVICES / "sole-voter-down.pcapng.xz")).out.startswith("no leader: ")


def test_writes_that_stall_now_and_then_are_not_healthy():
    """Every member keeps writing snapshots of 300 MB. The client measured a median of 11 ms, and at most 439 ms."""
    record = health(SERVICES / "large-snapshots.pcapng.xz")
    assert record["state"] == "unknown"
    assert "stalled for up to 43" in record["reason"]


@pytest.mark.parametrize("follower", [2, 3])
def test_a_follower_says_that_the_heartbeats_have_paused(follower):
    """The leader's file system is frozen for 3 s at a time."""
    record = health(SERVICES / f"frozen-leader.at{follower}.pcapng.xz")
    assert record["reason"].startswith("no heartbeat from the last leader (server 10.77.0.1)")


def test_the_report_gives_the_reason_of_health_for_an_unknown_leader():
    report = " ".join(run("report", str(SERVICES / "frozen-leader.at2.pcapng.xz")).out.split())
    assert report.startswith("Leader unknown: no heartbeat from the last leader (server 10.77.0.1)")
    assert report.count("heartbeat from the last leader") == 1


def test_a_follower_says_that_it_saw_no_write(tmp_path):
    assert "no write was seen" in health(write_inspected(tmp_path, host(2), TRAFFIC[2]))["reason"]
    assert "no write was seen" not in health(SERVICES / "slow-links.follower.pcapng.xz")["reason"]


def test_a_voter_that_a_follower_cannot_see_is_not_counted_as_down():
    report = " ".join(run("report", str(SERVICES / "failing-leader.at2.pcapng.xz")).out.split())
    assert "At least 2/3 voters up" in report


def test_a_busy_follower_does_not_take_its_slow_disk_for_the_network():
    """Its disk is throttled. Every request has entries, so no response is fast."""
    assert (
        "check the disk and the load of server 10.77.0.2" in health(SERVICES / "slow-disks.at2.pcapng.xz")["next_step"]
    )


@pytest.mark.parametrize(
    ("name", "clue"),
    [
        ("foreign-certificate.leader", "TLS handshakes from the unlisted host 10.77.0.2 keep failing"),
        ("foreign-certificate.joining", "every TLS handshake between server 10.77.0.2 and server 10.77.0.1 fails"),
        ("flapping-link", "server 10.77.0.3 had no carrier"),
        ("slow-links.leader", "is high (median 50"),
    ],
)
def test_health_mentions_a_fault_that_does_not_decide_the_state(name, clue):
    assert clue in run("health", str(SERVICES / f"{name}.pcapng.xz")).out


def test_a_port_check_from_a_member_is_no_clue():
    assert "TLS" not in run("health", str(SERVICES / "port-checks.pcapng.xz")).out


def test_loss_that_is_proven_on_one_link_blames_neither_end():
    record = health(SERVICES / "lossy-links.proven.pcapng.xz")
    assert record["state"] == "degraded"
    assert "both hosts and the path between them" in record["next_step"]


def test_a_healthy_cluster_mentions_its_slow_network(monkeypatch):
    monkeypatch.setattr("raft_dissect.cluster.state.host_doubts._losses", lambda *_: None)
    line = run("health", str(SERVICES / "lossy-links.pcapng.xz")).out
    assert line.startswith("healthy")
    assert "round-trip time from server 10.77.0.1" in line


def test_a_member_that_was_removed_by_force_is_told_to_check_its_membership():
    """The LXD daemon of node3 keeps running with its old configuration and its old connections."""
    record = health(SERVICES / "removed-member.pcapng.xz")
    assert record["state"] == "unknown"
    assert "is still a member" in record["next_step"]


def test_a_member_is_named_in_the_middle_of_a_snapshot_in_clear_text():
    assert "server 10.77.0.4 is not up to date" in health(SERVICES / "mid-snapshot.clear.pcapng.xz")["next_step"]


@pytest.mark.parametrize(
    ("ports", "is_shown"), [((40000, 9000), True), ((9000, 40000), False)], ids=["snapshot", "rows"]
)
def test_a_process_shows_a_long_raft_message_but_not_a_long_response_to_a_client(ports, is_shown):
    packets = Packets({}, 101)
    conversations = Conversations(packets, lambda _: 0, lambda *_, **__: None, lambda ns: ns, lambda *_: None)
    conversations.register(ExistingSocket(1, 7, None))
    conversations.register(ExistingSocket(2, 7, Ends(("10.0.0.1", ports[0]), ("10.0.0.4", ports[1]))))
    conversations.feed(SocketEvent(SECOND, 1, 0, Kind.READ, 7, 7, 1, 32768, 32768, b"x" * 32768))
    conversations.feed(SocketEvent(SECOND, 2, 0, Kind.WRITTEN, 7, 7, 2, 0, 5000, b""))
    assert bool(packets.count) == is_shown


def test_the_versions_and_the_missed_heartbeats_are_read_from_the_log_of_lxd(tmp_path):
    """Four rounds of LXD 5.0.2, which has 318 API extensions. Member 4 is off, and its count was lowered by 3."""
    segment = tmp_path / "open-1"
    segment.write_bytes(lzma.decompress((SERVICES / "lxd-upgrade.segment.xz").read_bytes()) + bytes(4096))
    (tmp_path / "open-2").write_bytes(bytes(4096))
    os.utime(segment, (time.time() - 3600,) * 2)
    facts = with_lxd_records(HostFacts(), str(tmp_path))
    rows = [(node.address, node.extensions, bool(node.offline_seconds)) for node in facts.records]
    assert rows == [(f"10.77.0.{n}:8443", 315 if n == 4 else 318, n == 4) for n in (1, 2, 3, 4)]
    assert facts.log_idle_seconds >= 3600


def test_the_leader_is_a_suspect_too_if_one_member_is_marked_offline(tmp_path):
    """Its API heartbeats also time out when its own link is saturated."""
    nodes = tuple(NodeRecord(address(n), 60, 318, offline_seconds=40 * (n == 3)) for n in (1, 2, 3))
    line = run("health", write_inspected(tmp_path, host(1, records=nodes, log_idle_seconds=9), TRAFFIC[1])).out
    assert "then the leader's link" in line


def test_members_that_are_marked_offline_share_one_clause(tmp_path):
    nodes = tuple(NodeRecord(address(n), 60, 318, offline_seconds=40 * (n > 1)) for n in (1, 2, 3))
    line = run("health", write_inspected(tmp_path, host(1, records=nodes, log_idle_seconds=9), TRAFFIC[1])).out
    assert "is marked offline (likewise server" in line


@pytest.mark.parametrize("at", [1, 2], ids=["leader", "follower"])
@pytest.mark.parametrize(
    ("third", "idle_seconds", "state", "expected"),
    [
        ({}, 9, None, ""),
        ({"extensions": 315}, 9, "degraded", "an upgrade is incomplete"),
        ({"offline_seconds": 40}, 9, "degraded", "server node3 is marked offline"),
        ({"address": address(9)}, 9, "unknown", "no joined member at the Raft address of server node3"),
        ({"address": address(9), "extensions": 315}, 9, "degraded", "no joined member"),
        ({"extensions": 315}, 90, "unknown", "its log has not been written for"),
    ],
)
def test_the_records_of_lxd_show_a_fault_on_any_member(tmp_path, at, third, idle_seconds, state, expected):
    members = tuple(Member(address(n), "voter", n, f"node{n}") for n in (1, 2, 3))
    nodes = tuple(NodeRecord(address(n), 60, 318)._replace(**third if n == 3 else {}) for n in (1, 2, 3))
    process = ServerProcess(START - 3600 * SECOND)
    facts = HostFacts(members, 7, members[at - 1], process, log_idle_seconds=idle_seconds, records=nodes)
    first, last = (ProcessEvent("inspected", Place(START + s * SECOND, 0), (), facts=facts) for s in (0, 10))
    file = tmp_path / "member.pcapng"
    file.write_bytes(b"".join(pcapng_file([first, *TRAFFIC[at], last], 1)))
    line = run("health", str(file)).out
    assert line.startswith(state or ("healthy" if at == 1 else "unknown"))
    assert expected in line
    assert state or not health(file)["findings"]


def test_a_spare_that_is_never_promoted_keeps_its_next_step_when_referred_to_the_leader():
    """The inspected member, 192.168.64.3, is behind NAT. It can connect to its peers, but they cannot reach it."""
    report = analyze(SERVICES / "spare-behind-nat.pcapng.xz")
    (found,) = referred_to_leader(report, conditions(report), local=None)
    assert "can reach servers 10.88.0.12 and 192.168.64.3" in found.next_step
    assert found.next_step.endswith("run this command on 10.88.0.11")


def test_without_a_quorum_the_voters_come_first_and_the_stand_bys_share_one_clause():
    """Only voter 10.88.0.12 runs. The other voters are .11 and .13, and the stand-bys are .14 to .16."""
    step = health(SERVICES / "one-of-six-started.pcapng.xz")["next_step"]
    assert step.startswith("start server 10.88.0.11 or 10.88.0.13; ")
    assert step.count("refuses connections") == 1
