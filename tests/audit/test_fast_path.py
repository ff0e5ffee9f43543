"""The fast path gives the same verdicts as evaluating every message.

Only captures that are read in blocks take the fast path. Packets fed one by one are all evaluated.
"""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING
from unittest.mock import Mock

import pytest

from raft_dissect.api import audit
from raft_dissect.audit import auditor, fast_path
from raft_dissect.audit.group import Group
from raft_dissect.audit.step import Step
from raft_dissect.wire.table import COMMAND, STANDBY
from tests.support import captures
from tests.support.build.capture_files import pcap
from tests.support.build.elections import beat, elect
from tests.support.build.scenarios import SCENARIOS, load
from tests.support.build.scripts import VOTER, Script, change, command
from tests.support.build.transformations import cut, numbered, renamed
from tests.support.drive.audits import of_file
from tests.support.effort import EVERY
from tests.support.paths import SITUATIONS

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from raft_dissect.values import Packet


QUICK = ("lo-cowsql-0.22.1.pcap", "s1-cowsql-0.20.0.pcap", "s4-64k-canon-0.18.1.pcap", "s7-stall-canon-0.18.1.pcap")
"""Captures on one host, with many entries per message, with a snapshot, and with elections."""
SITUATION_FILES = [
    path
    for path in sorted(SITUATIONS.glob("*.pcap"))
    if EVERY or path.stem in ("clocks-differ.old-leader", "leader-demotes-itself", "other-history")
]
"""The default ones start midway, so their first messages have other outcomes and some servers are unidentified."""


def check(packets: Sequence[Packet], path: Path) -> None:
    path.write_bytes(pcap(*packets))
    assert audit(str(path)) == audit(packets)


def test_leader_terms_of_any_length_have_the_same_verdicts(tmp_path: Path) -> None:
    script = Script()
    for heartbeats in range(9):
        leader, term = heartbeats % 3 + 1, heartbeats + 2
        elect(script.wait(1500), leader, term)
        for _ in range(heartbeats):
            beat(script.wait(100), leader, term)
    check(script.packets(), tmp_path / "terms.pcap")


def busy(
    rounds: int = 60,
    every_ms: float = 0.3,
    layout: str = "w-0.22.1",
    trailers: Sequence[int] = (0,),
    paddings: Sequence[bytes] = (b"",),
) -> Script:
    """Return a leader that replicates every entry to two followers.

    Its AppendEntries cycle through the given header trailers and entry paddings.
    """
    script = Script(layout)
    script.append(1, 2, 2, (1, 8)).append(1, 3, 2, (1, 8)).result(2, 1, 2, 8).result(3, 1, 2, 8)
    for number in range(rounds):
        now = 100 + number * every_ms
        index = 8 + number
        previous = (2 if number else 1, index)
        for follower in (2, 3):
            script.at(now + follower / 100)
            fields = {
                "term": 2,
                "prev_log_term": previous[0],
                "prev_log_index": index,
                "leader_commit": max(8, index - 1),
            }
            trailer = trailers[number % len(trailers)]
            script.send(
                1,
                follower,
                "AppendEntries",
                fields,
                entries=[command(2, 16)],
                trailer=trailer,
                padding=paddings[number % len(paddings)],
            )
            script.at(now + 0.1 + follower / 100).result(follower, 1, 2, index + 1)
    return script


@pytest.mark.parametrize("every_ms", [0.3, 100, 500])
def test_a_busy_cluster_has_the_same_verdicts(every_ms: float, tmp_path: Path) -> None:
    check(busy(every_ms=every_ms).packets(), tmp_path / "busy.pcap")


def idle(rounds: int, every_ms: float) -> Script:
    """Return a leader whose two followers respond to every heartbeat."""
    script = busy(rounds=10, every_ms=every_ms)
    fields = {"term": 2, "prev_log_term": 2, "prev_log_index": 18, "leader_commit": 18}
    for number in range(rounds):
        for follower in (2, 3):
            script.at(200 + (10 + number) * every_ms + follower / 100).send(1, follower, "AppendEntries", fields)
            script.wait(0.1).result(follower, 1, 2, 18)
    return script


@pytest.mark.parametrize(("every_ms", "leader"), [(25, 1), (500, 1), (500, 2**64 - 1)])
def test_heartbeats_are_bypassed_at_any_interval(
    every_ms: float, leader: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Of 800 messages, only the first few, until the longest pauses are known, and the last ones are evaluated."""
    evaluated: list[object] = []
    monkeypatch.setattr(auditor, "Step", lambda *about: evaluated.append(about) or Step(*about))
    packets = renamed(idle(200, every_ms).packets(), "10.0.0.1:9001", 1, leader)
    path = tmp_path / "idle.pcap"
    path.write_bytes(pcap(*packets))
    verdicts = audit(str(path))
    assert len(evaluated) < 100
    assert verdicts == audit(packets)


def test_the_fast_path_pauses_during_membership_churn_and_then_resumes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """100 membership changes, each followed by one round of heartbeats, and then 1200 steady messages."""
    script = busy(rounds=2)
    index = 10
    for number in range(500):
        is_change = number < 200 and number % 2 == 0
        entries = [change(2, {1: VOTER, 2: VOTER, 3: VOTER if number % 4 else STANDBY})] if is_change else []
        fields = {"term": 2, "prev_log_term": 2, "prev_log_index": index, "leader_commit": index}
        index += len(entries)
        for follower in (2, 3):
            script.at(200 + number * 100 + follower / 100).send(1, follower, "AppendEntries", fields, entries=entries)
            script.wait(0.1).result(follower, 1, 2, index)
    path = tmp_path / "churn.pcap"
    path.write_bytes(pcap(*script.packets()))
    evaluated, setups = Mock(wraps=Step), Mock(wraps=fast_path.template)
    monkeypatch.setattr(auditor, "Step", evaluated)
    monkeypatch.setattr(fast_path, "template", setups)
    verdicts = audit(str(path))
    assert setups.call_count < 4 * 100  # without the pause, each change restarts all four streams
    assert evaluated.call_count < verdicts.messages - 400
    assert verdicts == audit(script.packets())


def test_a_leader_with_one_of_four_followers_is_reported_at_the_same_message(tmp_path: Path) -> None:
    """One follower does not make a majority of five voters (Raft 6.2)."""
    script = Script()
    voters = change(2, dict.fromkeys(range(1, 6), VOTER))
    fields = {"term": 2, "prev_log_term": 1, "prev_log_index": 7, "leader_commit": 0}
    for follower in range(2, 6):
        script.send(1, follower, "AppendEntries", fields, entries=[voters]).result(follower, 1, 2, 8)
    for number in range(200):
        for follower in range(2, 6) if number < 20 else (2,):
            script.at(100 + number * 100 + follower / 10).append(1, follower, 2, (2, 8))
            script.wait(0.05).result(follower, 1, 2, 8)
    packets = script.packets()
    assert [finding for finding in audit(packets).findings if finding.rule.id == "LIVE-09"]
    check(packets, tmp_path / "alone.pcap")


def test_all_leaked_bytes_of_a_busy_cluster_are_counted(tmp_path: Path) -> None:
    """Canonical releases never initialize the trailer. A third are zero here; the others have 6 or 2 nonzero bytes."""
    script = busy(layout="c-0.18.0", trailers=(0x7F8A_6C01_2018, 0, 0x40_00_31))
    path = tmp_path / "stale.pcap"
    check(script.packets(), path)
    (leak,) = [finding for finding in audit(str(path)).findings if finding.rule.id == "ENC-07"]
    assert f"{2 * (20 * 6 + 20 * 2)} bytes" in leak.message
    assert f"({2 * (20 + 20)} times)" in leak.message


def test_all_leaked_bytes_of_entry_headers_are_counted(tmp_path: Path) -> None:
    """Canonical releases never initialize the bytes after an entry's type. Here 3, 0 and 1 of them are nonzero."""
    script = busy(layout="c-0.18.0", paddings=(b"\xe3\x23\x61", b"", b"\0\x7c\0"))
    path = tmp_path / "stale.pcap"
    check(script.packets(), path)
    (leak,) = [finding for finding in audit(str(path)).findings if finding.rule.id == "ENC-07"]
    assert f"{2 * (20 * 3 + 20 * 1)} bytes of uninitialized memory" in leak.message
    assert f"in entry headers ({2 * (20 + 20)} times)" in leak.message


@pytest.mark.parametrize("size", [40, 90])
def test_messages_in_several_packets_have_the_same_verdicts(size: int, tmp_path: Path) -> None:
    """With 16 bytes of data, each AppendEntries has 96 bytes and each response 48."""
    script = busy(layout="c-0.18.0", trailers=(0x7F8A_6C01_2018, 0), paddings=(b"\xe3\x23\x61", b""))
    check(cut(script.packets(), size), tmp_path / "cut.pcap")


def test_different_data_at_one_index_is_found_in_multi_packet_messages(tmp_path: Path) -> None:
    """Both followers get an entry of the same term, with different data: Log Matching, Raft figure 3."""
    script = busy()
    fields = {"term": 2, "prev_log_term": 2, "prev_log_index": 68, "leader_commit": 67}
    for follower, data in ((2, b"one data"), (3, b"two data")):
        script.send(1, follower, "AppendEntries", fields, entries=[(2, COMMAND, data)])
    packets = cut(script.packets(), 70)
    assert [
        finding
        for finding in audit(packets).findings
        if finding.rule.id.startswith("LM") and finding.verdict == "violation"
    ]
    check(packets, tmp_path / "other.pcap")


@pytest.mark.parametrize("asked_again", [True, False])
def test_an_acknowledged_index_decreases_only_to_the_end_of_a_newer_request(asked_again: bool, tmp_path: Path) -> None:
    """A cowsql follower responds in request order, each time with the last index of that request."""
    script = busy()
    for number in range(80):
        last = 68 + (number > 40)
        script.at(1000 + number * 100).append(1, 2, 2, (2, last)).result(2, 1, 2, last)
        if number == 45 and asked_again:
            script.append(1, 2, 2, (2, 30))
        if number == 45:
            script.result(2, 1, 2, 30)
    packets = script.packets()
    fallen = [finding for finding in audit(packets).findings if finding.rule.id == "MON-05"]
    assert len(fallen) == (not asked_again)
    check(packets, tmp_path / "late.pcap")


def test_the_evidence_is_the_first_acknowledgement_of_an_entry(tmp_path: Path) -> None:
    """Heartbeat responses only repeat it. Server 3 has entry 28, but reports entry 8 as its last (Raft 5.2)."""
    script = idle(10, 20)
    for number in range(42):
        last = 18 + number // 4
        for follower in (2, 3):
            fields = {"term": 2, "prev_log_term": 2, "prev_log_index": last, "leader_commit": last}
            entries = [command(2, 16)] if number % 4 == 3 else []
            script.at(700 + number * 20 + follower / 100).send(1, follower, "AppendEntries", fields, entries=entries)
            script.wait(0.1).result(follower, 1, 2, last + len(entries))
    script.wait(500).request_vote(3, 2, 3, (1, 8)).wait(5000).result(2, 1, 2, 28)
    packets = script.packets()
    assert [finding for finding in audit(packets).findings if finding.rule.id == "MON-04"]
    check(packets, tmp_path / "forgets.pcap")


def test_all_messages_of_repeatedly_reset_connections_are_counted(tmp_path: Path) -> None:
    """The leader's connections are reset after 30 heartbeats each."""
    script = Script()
    for term in range(2, 9):
        script.at(250 * term)
        for _ in range(30):
            script.append(1, 2, term, (1, 8)).wait(0.1).result(2, 1, term, 8).wait(0.1)
        script.kill(1)
    packets = script.packets()
    path = tmp_path / "reconnects.pcap"
    check(packets, path)
    assert any("7 closed after at most 30 messages" in finding.message for finding in audit(str(path)).findings)


def test_a_busy_leader_without_responses_is_reported_at_the_same_message(tmp_path: Path) -> None:
    """It must step down within an election timeout, 1 s by its heartbeats, but continues for 3 s (Raft 6.2)."""
    script = Script()
    voters = change(2, {1: VOTER, 2: VOTER, 3: VOTER})
    fields = {"term": 2, "prev_log_term": 1, "prev_log_index": 7, "leader_commit": 0}
    for follower in (2, 3):
        script.send(1, follower, "AppendEntries", fields, entries=[voters]).result(follower, 1, 2, 8)
    for number in range(12):
        for follower in (2, 3):
            script.at(100 + number * 100 + follower / 10).append(1, follower, 2, (2, 8))
            script.wait(0.5).result(follower, 1, 2, 8)
    for number in range(500):
        for follower in (2, 3):
            script.at(1300 + number * 10 + follower / 100)
            fields = {"term": 2, "prev_log_term": 2, "prev_log_index": 8 + number, "leader_commit": 8}
            script.send(1, follower, "AppendEntries", fields, entries=[command(2, 16)])
            if number < 10:
                script.wait(0.1).result(follower, 1, 2, 9 + number)
    packets = script.packets()
    assert [finding for finding in audit(packets).findings if finding.rule.id == "LIVE-09"]
    check(packets, tmp_path / "alone.pcap")


@pytest.mark.parametrize("file", captures.CLEAR if EVERY else QUICK)
def test_real_captures_have_the_same_verdicts(file: str) -> None:
    assert of_file(file) == audit(captures.packets(file))


class Undeclared(Group):
    """A group that declares no steady fields, and so needs every message."""

    def message(self, step: Step) -> None:
        del step


@pytest.mark.parametrize("path", SITUATION_FILES, ids=attrgetter("stem"))
def test_situations_have_the_same_verdicts(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """One group without steady fields disables the fast path for all groups."""
    expected = audit(str(path))
    monkeypatch.setattr(auditor, "GROUPS", (*auditor.GROUPS, Undeclared))
    assert audit(str(path)) == expected


@pytest.mark.parametrize("name", SCENARIOS)
def test_scenarios_have_the_same_verdicts(name: str, tmp_path: Path) -> None:
    check(load(name).packets, tmp_path / "scenario.pcap")


@pytest.mark.parametrize("lost", [100, 250])
def test_a_busy_cluster_with_a_lost_packet_has_the_same_verdicts(lost: int, tmp_path: Path) -> None:
    packets = numbered(packet for packet in busy().packets() if packet.frame != lost)
    check(packets, tmp_path / "busy.pcap")
