"""Captures of several files, one of which has a skewed clock."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from raft_dissect.api import analyze, audit
from raft_dissect.capture import open_capture
from raft_dissect.values import Packet
from tests.support.build.capture_files import SECOND, pcap
from tests.support.paths import PCAPS, SITUATIONS

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

FOLLOWER, AHEAD, LEADER = (
    SITUATIONS / f"clocks-differ.{which}.pcap" for which in ("a", "b-3s-ahead", "old-leader")
)  # server 2, server 3 whose clock is 3.000 s ahead, and server 1
HOUR = 3600 * SECOND


def packets_of(path: Path) -> list[Packet]:
    with open_capture([str(path)]) as capture:
        return [packet for packet in capture if isinstance(packet, Packet)]


def write(path: Path, packets: Sequence[Packet], later_ns: int = 0) -> str:
    path.write_bytes(pcap(*(packet._replace(time_ns=packet.time_ns + later_ns) for packet in packets)))
    return str(path)


def test_the_report_names_the_server_whose_clock_is_ahead() -> None:
    report = analyze([FOLLOWER, AHEAD, LEADER])
    finding = next(finding for finding in report.findings if finding.kind == "clocks_differ")
    assert finding.servers == (3,)
    assert "(server 3) is 3 s ahead of the others" in finding.text
    assert report.capture.diagnosed["clocks_differ"] == 1


def test_the_audit_reports_the_skew_and_no_false_pause() -> None:
    findings = audit([FOLLOWER, AHEAD, LEADER]).findings
    assert "differ by 3 s" in next(finding.message for finding in findings if finding.rule.id == "LIVE-11")
    pauses = [finding.message for finding in findings if finding.rule.id == "LIVE-01"]
    assert all("TCP retransmissions" in pause for pause in pauses)  # the cable was out


@pytest.mark.parametrize("later", [-HOUR, HOUR])
def test_a_capture_that_began_later_gets_the_times_of_the_others(tmp_path: Path, later: int) -> None:
    whole = packets_of(LEADER)
    part = write(tmp_path / "part.pcap", whole[100:], later)
    with open_capture([str(FOLLOWER), str(LEADER), part]) as capture:
        (clock,) = capture.clocks
        times = [item.time_ns for item in capture if isinstance(item, Packet) and item.file == 2]
    assert clock.ahead_ns == pytest.approx(later, abs=SECOND // 1000)
    assert times[0] == pytest.approx(whole[100].time_ns, abs=SECOND // 1000)


def test_a_clock_change_between_two_parts_of_a_rotation_is_not_corrected(tmp_path: Path) -> None:
    whole = packets_of(FOLLOWER)
    parts = [write(tmp_path / "1.pcap", whole[:500]), write(tmp_path / "2.pcap", whole[500:], 3 * SECOND)]
    with open_capture(parts) as capture:
        assert capture.clocks == ()


def test_synchronized_servers_have_no_skew() -> None:
    with open_capture([str(PCAPS / f"s1-5n-cowsql-0.22.1.node{number}.pcap") for number in range(1, 6)]) as capture:
        assert capture.clocks == ()
