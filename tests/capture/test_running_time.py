"""A capture whose clock was set back gives the same results, at the times that the clock showed."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import pytest

from raft_dissect.capture.running_time import Item, RunningTime, Ticks
from raft_dissect.values import CaptureProblem, Packet, TimePassed
from tests.support import captures
from tests.support.build.capture_files import FIRST, SECOND, packet, pcap
from tests.support.drive.command import run
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

FILE = "s4-64k-canon-0.18.1.pcap"
STEP = 353
"""The last frame before the clock is set, while a follower is rejoining."""
HOUR = 3600 * SECOND
TIMES = ("time", "time_ns", "from", "to", "first_seen", "last_seen", "started", "finished", "answered")


@pytest.fixture(scope="module", params=[-HOUR, -15 * SECOND])
def set_back(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, int]:
    """The capture with its clock set midway, and the size of the jump in nanoseconds."""
    by: int = request.param
    path = tmp_path_factory.mktemp("set") / FILE
    moved = [
        packet._replace(time_ns=packet.time_ns + (by if packet.frame > STEP else 0))
        for packet in captures.packets(FILE)
    ]
    path.write_bytes(pcap(*moved))
    return path, by


def test_results_are_shown_in_clock_time(set_back: tuple[Path, int]) -> None:
    path, by = set_back
    reported = run("events", "--json", str(path)).records
    expected = run("events", "--json", str(PCAPS / FILE)).records
    for item in expected:
        item["time_ns"] += by if item["frame"] > STEP else 0
    changes = [event for event in reported if event["event"] == "diagnostic"]
    assert [(change["diagnostic"], change["frame"]) for change in changes] == [("clock_set", STEP)]
    rest = [event for event in reported if event["event"] != "diagnostic"]
    assert [without_times(item) for item in rest] == [without_times(item) for item in expected]
    assert [item["time_ns"] for item in rest] == [item["time_ns"] for item in expected]


def without_times(record: Any) -> Any:
    """The record without times of day, and with durations rounded to 0.1 s, since no time passes during a jump."""
    if isinstance(record, dict):
        return {key: without_times(value) for key, value in record.items() if key not in TIMES}
    if isinstance(record, list):
        return [without_times(value) for value in record]
    return round(record, 1) if isinstance(record, float) else record


def test_durations_are_unchanged(set_back: tuple[Path, int]) -> None:
    path, _ = set_back
    reports = (json.loads(run("report", "--json", str(item)).out) for item in (path, PCAPS / FILE))
    (then,), (before,) = (report["clusters"] for report in reports)
    for key in ("leaders", "leaderless", "snapshots", "elections", "rejections", "term_changes"):
        assert without_times(then[key]) == without_times(before[key]), key


def test_audit_results_are_unchanged(set_back: tuple[Path, int]) -> None:
    path, _ = set_back
    then, before = (run("audit", "--json", str(item)).records for item in (path, PCAPS / FILE))
    assert [(item["rule"], item["frame"]) for item in then[:-1]] == [
        (item["rule"], item["frame"]) for item in before[:-1]
    ]


# Clock changes


def shown(clocks: list[int]) -> tuple[list[int], list[str], list[int]]:
    """For packets at these seconds: their running times, the clock problems, and the clock times."""
    time = RunningTime()
    items = list(time.run(packet(number, FIRST + clock * SECOND) for number, clock in enumerate(clocks, 1)))
    packets = [item for item in items if isinstance(item, Packet)]
    output = [
        item.detail.removeprefix("the capture clock was set ") for item in items if isinstance(item, CaptureProblem)
    ]
    return (
        [(packet.time_ns - FIRST) // SECOND for packet in packets],
        output,
        [(time.clock_ns(packet.time_ns) - FIRST) // SECOND for packet in packets],
    )


def test_late_packets_change_nothing() -> None:
    assert shown([0, 9, 1, 10, 3, 1000, 991]) == ([0, 9, 1, 10, 3, 1000, 991], [], [0, 9, 1, 10, 3, 1000, 991])


def test_running_time_continues_when_the_clock_is_set_back_and_forward() -> None:
    running, output, clocks = shown([100, 101, 1, 2, 103, 104])
    assert running == [100, 101, 101, 102, 103, 104]
    assert output == ["back by 100 s", "forward again by 100 s"]
    assert clocks == [100, 101, 1, 2, 103, 104]


def test_live_capture_problems_follow_the_last_packet() -> None:
    """Otherwise dropped packets would be placed before the clock was set back, instead of where they were lost."""
    time = RunningTime()
    noticed = [FIRST - HOUR + SECOND, FIRST - HOUR + 3 * SECOND]
    drops = [CaptureProblem("dropped", 0, 1, 0, "dropped", 1, moment) for moment in noticed]
    items = list(time.run([packet(1, FIRST), drops[0], packet(2, FIRST - HOUR + 2 * SECOND), drops[1]]))
    first, second = (item.time_ns for item in items if isinstance(item, CaptureProblem) and item.kind == "dropped")
    assert first is not None
    assert second is not None
    assert FIRST <= first < second
    assert time.clock_ns(second) == noticed[1]


def test_ticks_continue_without_packets() -> None:
    def items() -> Iterator[Item]:
        yield packet(1, FIRST)
        for second in range(5):
            yield TimePassed(FIRST - HOUR + second * SECOND)

    ticks = Ticks(SECOND)
    times = [item.time_ns for item in RunningTime().run(items()) if isinstance(item, (Packet, TimePassed))]
    assert sum(len(ticks.advance_to(time_ns)) for time_ns in times) == 4
