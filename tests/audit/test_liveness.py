"""LIVE rules: a cluster that makes no progress is reported, unless the capture cannot show it."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from raft_dissect.api import audit
from tests.support import captures
from tests.support.build import variants
from tests.support.build.packets import MILLISECOND
from tests.support.build.scenarios import scenario
from tests.support.build.scripts import Script, command
from tests.support.drive.audits import THREE, audited, found, of_file, of_packets
from tests.support.paths import SITUATIONS

if TYPE_CHECKING:
    from raft_dissect.values import Packet

RULES = tuple(f"LIVE-{number:02}" for number in range(1, 15))
MEASUREMENTS = ("LIVE-06", "LIVE-13")
"""The rules that only measure."""


def beats(begin: int, end: int, *followers: int, leader: int = 1, term: int = 1, index: int = 5) -> str:
    """Return heartbeats every 100 ms, and their responses."""
    to = ",".join(map(str, followers))
    return (
        f"at {begin}ms..{end}ms every 100ms {leader} -> {to} "
        f"AppendEntries term={term} prev={index}/{term} commit={index}\n"
        f"at {begin + 1}ms..{end + 1}ms every 100ms {to} -> {leader} AppendEntriesResult term={term} last={index}\n"
    )


def test_a_healthy_cluster_has_only_measurements() -> None:
    found = audited(THREE + beats(1006, 2006, 2, 3))
    assert {finding.rule.id for finding in found.verdicts.findings} <= set(MEASUREMENTS)
    for rule in ("LIVE-01", "LIVE-02", "LIVE-07", "LIVE-08", "LIVE-10", "LIVE-12", "LIVE-14"):
        assert found.tally(rule).held, rule


@pytest.mark.parametrize(("pause", "is_reported"), [(250, False), (290, False), (420, True)])
def test_a_pause_of_more_than_three_intervals_is_reported(pause: int, is_reported: bool) -> None:
    """The interval is 100 ms, estimated within 2 %. Server 3 is sent nothing for `pause` ms after 906 ms."""
    late = 906 + pause
    text = beats(1006, 3006, 2) + beats(late, 3006, 3)
    found = audited(THREE + text).of("LIVE-01")
    assert [(finding.server, finding.peer) for finding in found] == [(1, 3)] * is_reported
    assert all(f" for {pause} ms" in finding.message for finding in found)


def test_pauses_with_missing_packets_are_not_reported() -> None:
    """Server 3 gets a 72-byte message every 100 ms. Those from 1306 to 1706 ms are missing from the capture."""
    one = scenario(THREE + beats(1006, 3006, 2, 3))
    lost = one.transcript.all("AppendEntries", sender=1, receiver=3)[-17:-12]
    frames = {one.written.frames[message] for message in lost}
    found = of_packets([packet for packet in one.packets if packet.frame not in frames])
    assert not found.of("LIVE-01")
    assert found.tally("LIVE-01").not_evaluated == {"gap": 1}


ELECTION = "at {0}ms {1} -> {2} RequestVote term={3} last=5/1\nat {4}ms {2} -> {1} RequestVoteResult term={3} {5}\n"


def election(time: int, candidate: int, voter: int, term: int, granted: str) -> str:
    return ELECTION.format(time, candidate, voter, term, time + 1, granted)


def test_a_leaderless_period_is_reported() -> None:
    """Leader 1's last message is at 906 ms, and leader 2's first at 3104 ms. The election timeout is one second."""
    won = election(3100, 2, 3, 2, "granted")
    begin = "at 3104ms 2 -> 3 AppendEntries term=2 prev=5/1 commit=5 entries=barrier\n"
    found = audited(THREE + won + begin)
    finding = found.one("LIVE-02")
    assert (finding.server, finding.term) == (1, 1)
    assert finding.message.startswith("No leader for 2.2 s: server 1, leader of term 1, stopped sending heartbeats")
    soon = won.replace("3100", "1500").replace("3101", "1501")
    assert not audited(THREE + soon + begin.replace("3104", "1504")).of("LIVE-02")


def test_a_capture_of_one_server_does_not_prove_a_leaderless_period() -> None:
    """Server 5 was cut off from a leader that still reaches the others."""
    found = of_packets(variants.called("s7-canon-0.18.1-pv.pcap", "at 10.77.77.5"))
    for rule in ("LIVE-02", "LIVE-03"):
        assert not found.of(rule)
        assert found.tally(rule).not_evaluated.get("other_direction")


def test_connection_attempts_show_that_more_than_one_server_was_captured() -> None:
    """All messages involve the former leader 1. It and server 2 are down, and server 3 tries to connect to both."""
    findings = audit(str(SITUATIONS / "quorum-lost-known-voters.pcap")).findings
    (finding,) = [finding for finding in findings if finding.rule.id == "LIVE-02"]
    assert "servers 1 and 2 are down. A quorum needs 2 of the 3 voters" in finding.message


def test_failed_elections_are_reported_with_the_refusing_voter() -> None:
    rounds = "".join(election(2500 + 1500 * round_, 3, 2, 2 + round_, "refused") for round_ in range(3))
    found = audited(THREE + beats(1006, 6006, 2) + rounds)
    finding = found.one("LIVE-03")
    assert finding.message.startswith("3 rounds of votes by server 3 elected no leader in 3 s (terms 2 to 4)")
    assert "Most refusals came from server 2" in finding.message
    two = "".join(election(2500 + 1500 * round_, 3, 2, 2 + round_, "refused") for round_ in range(2))
    assert not audited(THREE + beats(1006, 6006, 2) + two).of("LIVE-03")


def test_candidates_of_one_term_are_one_round() -> None:
    together = (
        election(2500, 3, 2, 2, "refused") + election(2502, 2, 3, 2, "refused") + election(2504, 1, 2, 2, "refused")
    )
    found = audited(THREE + together)
    assert not found.of("LIVE-03")


@pytest.mark.parametrize("file", ["s7-stall-canon-0.18.1.pcap"])
def test_a_split_vote_is_reported(file: str) -> None:
    """According to the servers' logs, servers 1 and 3 both campaigned in term 3, and server 3 won term 4."""
    finding = found(file, "LIVE-04")[0]
    assert (finding.term, finding.severity) == (3, "note")
    assert "servers 3 and 1" in finding.message


STARVED = "".join(
    f"at {2500 + 1500 * round_}ms 2 -> 3 RequestVote term=7 last=5/1 pre\n"
    f"at {2501 + 1500 * round_}ms 3 -> 2 RequestVoteResult term=TERM granted pre as round{round_}\n"
    for round_ in range(3)
)


def test_ignored_pre_votes_are_reported() -> None:
    """B6: the candidate is in term 6. It ignores responses with term 4, but not with term 6 or 7."""
    head = THREE.replace("0.18.1", "0.13.0")
    found = audited(head + STARVED.replace("TERM", "4"))
    finding = found.one("LIVE-05")
    assert (finding.server, finding.peer, finding.place.frame) == (2, 3, found.frames["round2"])
    for term in ("6", "7"):
        assert not audited(head + STARVED.replace("TERM", term)).of("LIVE-05")


def test_commit_latency_is_measured() -> None:
    """With three voters, an entry is committed by its first acknowledgement, 4 ms after it is sent."""
    text = "".join(
        f"at {1000 + 10 * n}ms 1 -> 2,3 AppendEntries term=1 prev={5 + n}/1 commit={5 + n} entries=command\n"
        f"at {1004 + 10 * n}ms 2,3 -> 1 AppendEntriesResult term=1 last={6 + n}\n"
        for n in range(50)
    )
    message = audited(THREE + text).one("LIVE-06").message
    median = float(message.partition("p50 between ")[2].split()[0])
    assert median == pytest.approx(4, rel=0.02)


def test_growing_follower_lag_is_reported() -> None:
    """Server 3 acknowledges one of every four entries, so it is 60 behind after a quarter of the 80 rounds."""
    text = "".join(
        f"at {1000 + 100 * n}ms 1 -> 2,3 AppendEntries term=1 prev={5 + 4 * n}/1 commit={5 + 4 * n} entries=command*4\n"
        f"at {1002 + 100 * n}ms 2 -> 1 AppendEntriesResult term=1 last={9 + 4 * n}\n"
        f"at {1003 + 100 * n}ms 3 -> 1 AppendEntriesResult term=1 last={6 + n}\n"
        for n in range(80)
    )
    finding = audited(THREE + text).one("LIVE-07")
    assert (finding.server, finding.peer) == (3, 1)
    assert audited(THREE + text.replace("2,3 ->", "2 ->")).tally("LIVE-07").held


def test_no_replication_after_an_interrupted_snapshot_is_reported() -> None:
    """B17: the follower is back and connected, but the leader sends only to the other follower."""
    script = Script(layout="c-0.9.0")
    for follower in (2, 3):
        script.append(1, follower, 1, (1, 1)).result(follower, 1, 1, 1)
    fields = {"term": 1, "last_index": 1, "last_term": 1, "conf_index": 1}
    script.send(1, 2, "InstallSnapshot", fields, roles={1: 1}, data=bytes(8192), cut=1000).wait(10).kill(2)
    script._open(1, 2)  # only the SYN and the handshake
    for _ in range(40):
        script.wait(100).append(1, 3, 1, (1, 1)).result(3, 1, 1, 1)
    found = of_packets(script.packets())
    assert found.one("SN-05").peer == 2
    finding = found.one("LIVE-07")
    assert (finding.server, finding.peer, finding.log_index) == (2, 1, 1)
    assert "nothing was sent" in finding.message


@pytest.mark.parametrize("file", ["tls13-cowsql-0.22.1.plain1.pcap"])
def test_a_follower_that_never_responds_is_reported(file: str) -> None:
    """Cleartext behind proxies: server 2 was killed at 8.1 s, but its proxy keeps sending TCP ACKs."""
    (finding,) = found(file, "LIVE-08")
    assert (finding.server, finding.peer) == (2, 1)


def test_a_leader_that_keeps_sending_without_a_quorum_is_reported() -> None:
    """Both followers stop responding at 907 ms. Three election timeouts of one second have passed by 4 s."""
    alone = "at 1006ms..{}ms every 100ms 1 -> 2,3 AppendEntries term=1 prev=5/1 commit=5\n"
    finding = audited(THREE + alone.format(4506)).one("LIVE-09")
    assert (finding.server, finding.term) == (1, 1)
    assert not audited(THREE + alone.format(2506)).of("LIVE-09")
    with_one = audited(THREE + beats(1006, 4506, 2) + alone.format(4506).replace("2,3", "3"))
    assert not with_one.of("LIVE-09"), "server 2 and the leader are a majority"
    assert with_one.tally("LIVE-09").held == 1


def test_a_burst_of_queued_messages_is_not_a_leader_without_a_quorum() -> None:
    """They are all sent at once when the connection returns."""
    late = "".join(f"at {5000 + n}ms 1 -> 2,3 AppendEntries term=1 prev=5/1 commit=5\n" for n in range(30))
    assert not audited(THREE + late).of("LIVE-09")


@pytest.mark.parametrize(("file", "terms"), [("s2-cowsql-0.22.1.pcap", [8]), ("s5-canon-0.18.1.pcap", [])])
def test_frequent_leader_changes_are_reported(file: str, terms: list[int]) -> None:
    """The leader is killed three times. Changes by transfer are deliberate, and are not reported."""
    assert [finding.term for finding in found(file, "LIVE-10")] == terms


def test_different_capture_clocks_are_reported() -> None:
    """Server 1's packets are in one file. All others are in a second file whose clock is 50 ms slow."""

    def captured(slow: int) -> list[Packet]:
        packets = [
            packet if packet.data[26:30] == bytes((10, 77, 77, 1)) else packet._replace(
                time_ns=packet.time_ns - slow * MILLISECOND, file=1
            )
            for packet in captures.packets("s1-canon-0.11.3.pcap")
        ]  # fmt: skip
        return sorted(packets, key=lambda packet: packet.time_ns)

    found = of_packets(captured(50))
    finding = found.of("LIVE-11")[0]
    assert finding.severity == "warning"
    milliseconds = float(finding.message.partition("at least")[2].split()[0])
    assert 40 < milliseconds <= 50
    right = of_packets(captured(0))
    assert not right.of("LIVE-11")
    assert right.tally("LIVE-11").held


@pytest.mark.parametrize("what", ["", " pre"])
def test_a_lost_quorum_is_reported(what: str) -> None:
    """Servers 1 and 2 are down. Server 3 keeps requesting votes or pre-votes until the end."""
    alone = "at 1000ms kill 1\nat 1000ms kill 2\n"
    alone += "".join(
        f"at {2500 + 1500 * n}ms 3 -> 2,1 RequestVote term={2 if what else 2 + n} last=5/1{what}\n" for n in range(3)
    )
    finding = audited(THREE + alone + "at 7s silence\n").one("LIVE-12")
    assert "Missing: servers 1 and 2" in finding.message
    assert "Only 1 of 3 voters" in finding.message
    quorum = alone.replace("at 1000ms kill 2\n", "")
    answers = "".join(f"at {2501 + 1500 * n}ms 2 -> 3 RequestVoteResult term=1 refused\n" for n in range(3))
    assert not audited(THREE + quorum + answers + "at 7s silence\n").of("LIVE-12")


def test_idle_traffic_is_measured() -> None:
    """Two heartbeats of 16 + 48 bytes every 100 ms, within 2 %."""
    message = audited(THREE + beats(1006, 3006, 2, 3)).one("LIVE-13").message
    assert "128 B to 2 followers" in message
    assert float(message.partition("(")[2].split()[0]) == pytest.approx(1280 / 1024, rel=0.03)


def test_an_even_number_of_voters_is_reported() -> None:
    four = "at 1000ms 1 -> 2,3 AppendEntries term=1 prev=5/1 commit=5 entries=change(1 voter, 2 voter)\n"
    finding = audited(THREE + four).one("LIVE-14")
    assert (finding.log_index, finding.severity) == (6, "note")
    assert not audited(THREE).of("LIVE-14")


@pytest.mark.parametrize("file", ["s1-canon-0.18.1.pcap", "s1-5n-cowsql-0.22.1.pcap", "dq1-dqlite-1.18.6.pcap"])
def test_real_healthy_clusters_have_only_measurements(file: str) -> None:
    assert {finding.rule.id for finding in of_file(file).findings if finding.rule.id in RULES} <= set(MEASUREMENTS)


def test_a_busy_leader_must_not_starve_one_follower() -> None:
    """It sends server 2 an entry every 10 ms, and server 3 nothing for two seconds."""
    script = Script()
    for number in range(400):
        for follower in (2, 3):
            if follower == 2 or not 100 < number < 300:
                script.at(100 + number * 10 + follower / 100)
                script.append(1, follower, 2, (2, 8 + number), command(2)).result(follower, 1, 2, 9 + number)
    (finding,) = found(script.packets(), "LIVE-01")
    assert (finding.server, finding.peer) == (1, 3)
    assert "nothing to server 3 for 2 s (usual message interval: 10" in finding.message


def test_a_follower_that_hangs_and_recovers_is_reported() -> None:
    """Server 2 was stopped for 8 s."""
    (finding,) = [
        finding for finding in audit(SITUATIONS / "hung-follower.pcap").findings if finding.rule.id == "LIVE-08"
    ]
    assert (finding.server, finding.peer) == (2, 1)
    assert "7.9 s" in finding.message


@pytest.mark.parametrize("situation", ["healthy-restart", "paused-machine", "firewall-one-way"])
def test_a_follower_that_gets_no_requests_is_not_reported_as_silent(situation: str) -> None:
    assert "LIVE-08" not in {finding.rule.id for finding in audit(SITUATIONS / f"{situation}.pcap").findings}
