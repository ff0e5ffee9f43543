"""The command `health`. The README beside the captures describes the fault in each."""

from __future__ import annotations

from typing import TYPE_CHECKING
from unittest.mock import Mock

import pytest

from raft_dissect import analyze
from raft_dissect.capture import open_capture
from raft_dissect.capture.errors import ProcessGoneError
from raft_dissect.cluster.state.health import health
from raft_dissect.report.health import health_lines, health_record
from raft_dissect.report.names import names_in
from raft_dissect.report.times import Clock
from raft_dissect.results.condition import conditions
from raft_dissect.values import Packet
from tests.support import captures
from tests.support.build.capture_files import pcap
from tests.support.build.relocated import begun_at, moved
from tests.support.build.scripts import PORT, Script, command
from tests.support.build.tls_captures import TLS_1_3, Sealing, sealed
from tests.support.build.transformations import by_time, numbered
from tests.support.drive.command import run
from tests.support.paths import PCAPS, SITUATIONS

if TYPE_CHECKING:
    from pathlib import Path

LINES = {
    # Healthy
    "commit-time-healthy": "healthy: server 1 is leader (term 2, since 07:46:48); 3/3 servers up; can tolerate 1 "
    "failure",
    "healthy-restart": "healthy: server 1 is leader (term 2); 3/3 servers up; can tolerate 1 failure"
    "; server 2 was down recently: check its log, unless a restart was planned",
    "hung-leader": "healthy: server 1 is leader (term 4, since 13:22:36); 3/3 servers up; can tolerate 1 failure"
    "; earlier, no leader for 3.32 s: check what blocked server 10.77.0.2: its disk, its memory, a paused container, "
    "or a long SQL statement (in cowsql, and in dqlite before v1.18.3)",
    "joint-restarts": "healthy: server 3 is leader (term 5, since 13:18:27); 3/3 servers up; can tolerate 1 failure"
    "; earlier, no leader for 4.37 s: check why servers 1 and 2 were down at once"
    "; servers 1 and 2 were down recently: check their logs, unless a restart was planned",
    "leader-removed": "healthy: server 2 is leader (term 4, since 13:19:42); 2/2 voters up; one more failure loses "
    "quorum; earlier, no leader for 3.13 s: before you demote or remove a leader, transfer its leadership to another "
    "voter",
    "tls-joined-late": "healthy: server 10.77.0.1 is probably leader; 3/3 servers up; can tolerate 1 failure "
    "(estimated from encrypted traffic)",
    "leader-disk-slow": "degraded: server 1 is leader (term 3, since 08:13:34); 3/3 servers up; can tolerate 1 "
    "failure; writes are slow: check the disk of server 1 with `iostat -x`",
    # A server is missing
    "handover": "degraded: server 1 is leader (term 3, since 13:19:21); 2/3 servers up; one more failure loses "
    "quorum; server 10.77.0.2 is down: start it",
    "unplugged-same-network": "degraded: server 10.77.0.1 is leader (term 2); 2/3 servers up; one more failure loses "
    "quorum; server 10.77.0.2 is unreachable: check its host, link, address and firewall",
    "other-history": "degraded: server 1 is leader (term 2); 2/3 servers up; one more failure loses quorum; server 2 "
    "is hung after it rejected entries: check its log",
    "firewall-reject": "degraded: server 10.77.0.1 is leader (term 2); 2/3 servers up; one more failure loses quorum; "
    "server 2 is behind a firewall: open its port",
    "member-moved.leader": "degraded: server 1 is leader (term 2); at least 2/3 servers up; 1 server not visible "
    "in the capture; server 2 seems to have moved: restore the old address of server 2",
    "crash-loop": "degraded: server 1 is leader (term 2, since 07:46:48); 3/3 servers up; can tolerate 1 failure; "
    "server 2 is in a restart loop: check its log",
    "same-id": "degraded: server 2 is leader (term 2); 3/3 servers up; can tolerate 1 failure; two hosts run as "
    "server 1: stop the copy, "
    "probably the one on 10.77.0.4, and keep its data",
    "tls-unplugged": "degraded: server 10.77.0.1 is probably leader; 2/3 servers up; one more failure loses quorum; "
    "server 10.77.0.2 is unreachable: check its host, link, address and firewall (estimated from encrypted traffic)",
    "snapshot-loop": "degraded: server 1 is leader (term 2); 3/3 voters up, 1 lagging; one more failure loses quorum; "
    "server 2 takes 7.21 s to install a snapshot, but the leader (server 1) resends it after 804 ms: check the disk of "
    "server 2, or shrink the database",
    # No leader
    "four-voters": "no leader since 13:19:04: 2/4 servers up; quorum needs 3; start server 1 or 3",
    "quorum-lost-known-voters": "no leader since 07:39:55: 1/3 voters up; quorum needs 2; start server 1 or 2",
    "tls-two-of-three-down": "no leader since 13:24:01: 1/3 servers up; quorum needs 2; start server 10.77.0.1 or "
    "10.77.0.3 (estimated from encrypted traffic)",
    # Unknown
    "two-voters": "unknown: no leader is visible from this server, but the others may have one; "
    "server 1 is down: start it",
    "cable-pulled": "unknown: server 3 is leader, but the capture shows only one follower (server 2); capture on the "
    "leader (server 3)",
    "member-moved.moved": "unknown: a voter reports a leader, whose heartbeats are not in the capture; "
    "server 2 seems to "
    "have moved: restore the old address of server 2",
}


def packets(name: str) -> list[Packet]:
    folder = SITUATIONS if (SITUATIONS / f"{name}.pcap").exists() else PCAPS
    with open_capture([str(folder / f"{name}.pcap")]) as capture:
        return [item for item in capture if isinstance(item, Packet)]


def part(name: str, begin: float, end: float) -> list[Packet]:
    """Return the packets in an interval, given in seconds since the first packet."""
    whole = packets(name)
    return numbered([item for item in whole if begin <= (item.time_ns - whole[0].time_ns) / 1e9 < end])


def line(name: str, begin: float = 0, end: float = 1e9) -> str:
    """Return the health line of a capture, or of an interval of it."""
    report = analyze(part(name, begin, end))
    (expected,) = health_lines(conditions(report), Clock(), names_in(report.clusters))
    return expected


@pytest.mark.parametrize("name", LINES)
def test_the_line_has_the_state_and_the_next_step(name: str) -> None:
    assert line(name) == LINES[name]


@pytest.mark.parametrize(
    ("name", "begin", "expected"),
    [
        # Four seconds cannot distinguish a hang from responses that wait in TCP backoff.
        ("hung-follower", 5, "2/3 servers up; one more failure loses quorum; server 10.77.0.2 is unresponsive"),
        ("firewall-one-way", 8, "2/3 servers up; one more failure loses quorum; server 1 is cut off"),
        ("handover", 7, "2/3 servers up; one more failure loses quorum; server 10.77.0.2 is down: start it"),
        ("firewall-reject", 7, "2/3 servers up; one more failure loses quorum; server 2 is behind a firewall"),
        (
            "dead-member-half-open",
            10,
            "unknown: server 10.77.0.1 is leader, but the capture shows only one follower (server 10.77.0.3)",
        ),
    ],
)
def test_a_server_that_was_missing_before_the_capture_is_not_counted_as_up(
    name: str, begin: float, expected: str
) -> None:
    """The leader sends nothing to the last one, because its kernel is in retransmission backoff."""
    assert expected in line(name, begin, begin + 4)


def test_the_isolated_server_is_missing_and_not_its_peers() -> None:
    """Server 1 was partitioned from the others from 6.9 s to 9.9 s after the first packet."""
    expected = line("dq7-dqlite-1.18.6", 5.5, 9.5)
    assert "server 10.77.77.3 is leader (term 2); 2/3 servers up" in expected
    assert "; server 10.77.77.1 is cut off" in expected


def test_an_encrypted_capture_on_a_follower_gives_unknown() -> None:
    at_follower = [packet for packet in packets("tls-joined-late") if bytes([10, 77, 0, 2]) in packet.data[:40]]
    (found,) = conditions(analyze(numbered(at_follower)))
    assert (found.state, found.leader) == ("unknown", "10.77.0.1")


def test_an_estimated_leader_lasts_until_its_last_heartbeat() -> None:
    """A dqlite leader sends two heartbeats a second, too few to detect a new leader within the last second."""
    script = Script()
    for number in range(23):
        script.at(500 * number)
        for follower in (2, 3):
            script.append(1, follower, 2, (1, 10)).result(follower, 1, 2, 10)
    (found,) = conditions(analyze(sealed(script.packets(), None, Sealing(TLS_1_3))))
    assert (found.state, found.leader) == ("healthy", "10.0.0.1")


def test_report_and_health_agree_that_an_encrypted_cluster_has_no_leader() -> None:
    """Two of three servers were killed at 13:24:01.956 and 13:24:02.002."""
    expected = run("report", str(SITUATIONS / "tls-two-of-three-down.pcap")).out
    assert " ".join(expected.split()).startswith(
        "No leader since 13:24:01. 1/3 servers up; quorum needs 2 (estimated from encrypted traffic)."
    )


def test_late_messages_do_not_reinstate_a_replaced_leader() -> None:
    """They waited in TCP's send queue until its cable was plugged in again."""
    assert "server 3 is leader" in line("cable-pulled", 9.3, 13.3)


@pytest.mark.parametrize(
    "run_", ["lo-cowsql-0.22.1", "s5-canon-0.18.1", "s8-reorder10-canon-0.18.1", "s9-canon0.18.1+cowsql0.22.1"]
)
def test_leader_and_missing_servers_match_the_logs(run_: str) -> None:
    truth = captures.truth(run_)
    down = set()
    for event in truth["orchestrator_events"]:
        if event["what"] in ("kill", "start"):
            (down.add if event["what"] == "kill" else down.discard)(event["node"])
    (found,) = conditions(analyze(PCAPS / f"{run_}.pcap"))
    assert found.leader == truth["leaders_by_term"][str(found.term)][0]["node"]
    assert found.members is not None
    assert {absence.server for absence in found.members.missing} == down


def restarted(*, is_back: bool) -> Script:
    """Server 2 restarts with half of leader 1's log, and optionally catches up."""
    script = Script().append(1, 3, 2, (1, 10)).result(3, 1, 2, 10).append(1, 2, 2, (1, 10)).result(2, 1, 2, 5, 10)
    if is_back:
        script.append(1, 2, 2, (1, 5), *[command(1)] * 5).result(2, 1, 2, 10)
    return script


@pytest.mark.parametrize(("is_back", "state"), [(False, "degraded"), (True, "healthy")])
def test_a_restarted_server_counts_once_it_has_caught_up(is_back: bool, state: str) -> None:
    found = health(restarted(is_back=is_back).facts())
    assert (found.state, found.members.up, found.members.may_fail) == (state, 3, int(is_back))


def test_a_follower_whose_requests_were_not_captured_is_not_called_lagging() -> None:
    """The leader's messages to server 2 take another route, so its responses cannot be matched."""
    to_2 = bytes([10, 0, 0, 1, 10, 0, 0, 2])
    seen = [packet for packet in restarted(is_back=True).packets() if to_2 not in packet.data]
    (facts,) = analyze(numbered(seen), ports=[PORT]).clusters
    assert health(facts).state == "healthy"


def test_several_clusters_get_a_line_each_and_the_worst_decides() -> None:
    one, other = packets("handover"), moved(packets("healthy-restart"), ("10.77.0.", "10.88.0."))
    report = analyze(numbered(by_time([*one, *begun_at(other, one[0].time_ns)])))
    found = conditions(report)
    lines = list(health_lines(found, Clock(), names_in(report.clusters)))
    assert [line.partition(" is leader")[0] for line in lines] == [
        "cluster 1: degraded: server 1",
        "cluster 2: healthy: server 1",
    ]
    record = health_record(found, Clock())
    assert (record["state"], [cluster["state"] for cluster in record["clusters"]]) == (
        "degraded",
        ["degraded", "healthy"],
    )


# The command


@pytest.mark.parametrize(
    ("name", "code"),
    [("commit-time-healthy", 0), ("handover", 10), ("four-voters", 11), ("member-moved.moved", 12)],
)
def test_each_state_has_its_exit_code(name: str, code: int) -> None:
    done = run("health", str(SITUATIONS / f"{name}.pcap"))
    assert (done.code, done.lines, done.err) == (code, [LINES[name]], "")


def test_json_is_one_object() -> None:
    (record,) = run("health", "--json", str(SITUATIONS / "quorum-lost-known-voters.pcap")).records
    since = record.pop("since")
    assert since.startswith("2026-12-20T07:39:55.")
    assert [absence.pop("since")[:20] for absence in record["missing"]] == ["2026-12-20T07:39:55."] * 2
    assert [(member["id"], member["role"], member["state"]) for member in record.pop("members")] == [
        (1, "voter", "down"),
        (2, "voter", "down"),
        (3, "voter", "running"),
        (4, "standby", "unknown"),
        (5, "standby", "unknown"),
    ]
    assert record == {
        "schema": 1,
        "state": "no_leader",
        "leader": None,
        "term": None,
        "voters": [1, 2, 3],
        "voters_known": True,
        "up": [3],
        "behind": [],
        "missing": [{"server": 1, "server_str": "1", "kind": "down"}, {"server": 2, "server_str": "2", "kind": "down"}],
        "leader_str": None,
        "voters_str": ["1", "2", "3"],
        "up_str": ["3"],
        "behind_str": [],
        "catching_up": [],
        "catching_up_str": [],
        "local": None,
        "local_str": None,
        "findings": ["no_leader"],
        "needed": 2,
        "may_fail": 0,
        "writes_succeed": False,
        "reason": None,
        "next_step": "start server 1 or 2",
        "remarks": [],
        "estimate": False,
    }


def test_refused_connections_on_a_known_raft_port_mean_no_leader() -> None:
    """The capture has only refused connections, which could come from any client."""
    file = str(SITUATIONS / "one-of-three-alone.pcap")
    assert run("health", file).code == 12
    done = run("health", "--port", "9000", file)
    assert (done.code, done.lines) == (
        11,
        ["no leader: 1/3 servers up; quorum needs 2; start server 10.77.0.2 or 10.77.0.3"],
    )


def test_fewer_visible_servers_than_expected_give_unknown(tmp_path: Path) -> None:
    """Server 10.77.0.2 has been gone so long that its leader does not retry within this interval."""
    file = tmp_path / "late.pcap"
    file.write_bytes(pcap(*part("dead-member-half-open", 10, 14)))
    assert run("health", str(file)).code == 12
    two = run("health", "--servers", "2", str(file))
    assert two.code == 0
    assert two.out.endswith("; 2/2 servers up; one more failure loses quorum\n")
    voters = run("health", "--servers", "2", str(SITUATIONS / "two-voters.pcap"))
    assert (voters.code, voters.out) == (
        11,
        "no leader since 13:18:04: 1/2 servers up; quorum needs 2; start server 1\n",
    )
    healthy = str(SITUATIONS / "commit-time-healthy.pcap")
    assert [run("health", "--servers", each, healthy).code for each in "34"] == [0, 12]


@pytest.mark.parametrize(
    "arguments", [["--follow"], ["--wait", "a.pcap"], ["-i", "lo", "a.pcap"], ["-i", "lo", "--follow"]]
)
def test_a_usage_error_has_a_different_exit_code_than_any_state(arguments: list[str]) -> None:
    assert run("health", *arguments).code == 2


@pytest.mark.parametrize(("exits", "is_checked"), [(2, True), (3, False)])
def test_a_server_that_exits_during_the_set_up_is_detected_again(monkeypatch, exits, is_checked):
    outcomes = [ProcessGoneError("7", "there is no such process")] * exits + [10]
    monkeypatch.setattr("raft_dissect.commands.health._capture", Mock(side_effect=outcomes))
    done = run("health")
    assert (done.code == 10, "no such process" in done.err) == (is_checked, not is_checked)
