"""Unstable clusters hold elections for days. A report's cost must grow linearly, and its length must stay bounded."""

from __future__ import annotations

import tracemalloc
from collections import Counter
from itertools import takewhile
from typing import TYPE_CHECKING

from raft_dissect import Dissection, analyze
from raft_dissect.cluster.facts import Transfer, Truncation
from raft_dissect.commands.message_filter import Printer
from raft_dissect.diagnosis import diagnose
from raft_dissect.diagnosis.causes import nest_effects
from raft_dissect.report import as_trace
from raft_dissect.report.as_json import report_json
from raft_dissect.report.text.as_text import report_text
from raft_dissect.report.text.terminal import Style
from raft_dissect.report.times import Clock
from raft_dissect.results.builder import ReportBuilder
from raft_dissect.util.percentiles import Histogram
from tests.support.build.elections import beat, elect
from tests.support.build.empty_facts import NOTHING, at
from tests.support.build.growth import steps, storm
from tests.support.build.scripts import Script

if TYPE_CHECKING:
    import pytest

    from raft_dissect.cluster.facts import ClusterFacts
    from raft_dissect.diagnosis import Finding


def steps_of_report(elections: int) -> int:
    dissection = Dissection(storm(elections).packets())
    builder = ReportBuilder()
    for batch in dissection.batches():
        builder.feed(batch)
    return steps(lambda: builder.report(dissection))


def test_twice_as_many_elections_take_twice_the_work() -> None:
    assert steps_of_report(160) < 2.2 * steps_of_report(80)


def test_repeated_leader_silences_are_one_finding() -> None:
    report = analyze(storm(50).packets())
    assert [(finding.severity, finding.kind) for finding in report.root_causes] == [("problem", "no_leader")]
    assert report.findings[0].text.startswith("No leader 49 times in 98 s (total ")
    assert {effect.kind for effect in report.findings[0].effects} == {"restless_leadership"}


def troubles(times: int) -> ClusterFacts:
    """Build a cluster with this many failed transfers and overwritten entries."""
    place = [at(10 * number) for number in range(times)]
    return NOTHING._replace(
        transfers=tuple(Transfer(1, 2, term, "ignored", None, item) for term, item in enumerate(place)),
        truncations=tuple(Truncation(2, 1, 5, 12, 2, item) for item in place),
    )


def test_a_recurring_fault_is_one_finding() -> None:
    assert Counter(finding.kind for finding in diagnose([troubles(10)])) == {"failed_transfer": 10, "log_truncated": 10}
    transfers, truncations = diagnose([troubles(1200)])
    assert transfers.text.startswith("Leadership transfer from server 1 to server 2 failed 1,200 times.")
    assert truncations.text.startswith("Server 2 truncated its log 1,200 times (2,400 known entries)")


def test_twice_as_many_findings_take_twice_the_work() -> None:
    def found(times: int) -> list[Finding]:
        finding = diagnose([troubles(1)])[0]
        return [finding._replace(evidence=(at(number),)) for number in range(times)]

    many, twice = found(200), found(400)
    assert steps(lambda: nest_effects(twice)) < 2.2 * steps(lambda: nest_effects(many))


def test_twice_as_many_failed_transfers_take_twice_the_work() -> None:
    def work(transfers: int) -> int:
        script = Script()
        for number in range(transfers):
            leader, target, term = 1 + number % 2, 3, 3 * number + 2
            elect(script.at(2000 * number), leader, term)
            script.send(leader, target, "TimeoutNow", {"term": term, "last_log_index": 1, "last_log_term": 1})
            script.request_vote(target, leader, term + 1, disrupt=1).vote(leader, target, term + 1, 0)
        dissection, builder = Dissection(script.packets()), ReportBuilder()
        for batch in dissection.batches():
            builder.feed(batch)
        report = builder.report(dissection)
        assert len(report.clusters[0].transfers) == transfers
        return steps(lambda: builder.report(dissection))

    assert work(120) < 2.2 * work(60)


def test_text_states_how_many_rows_are_omitted() -> None:
    report = analyze(storm(100).packets())
    lines = list(report_text(report, Clock(), Style()))
    begin = lines.index("Elections")
    shown = list(takewhile(bool, lines[begin + 2 :]))
    rows = [line for line in shown if line.startswith("  22:")]
    assert len(shown) <= 42
    assert f"  and {len(report.clusters[0].elections) - len(rows)} more; --json and --csv list all" in shown


def test_long_outage_of_a_flapping_cluster_is_reported_separately() -> None:
    script = storm(50)
    beat(elect(script.at(400_000), 1, 90), 1, 90)
    found = [finding.text.partition(":")[0] for finding in analyze(script.packets()).root_causes]
    assert len(found) == 2
    assert "No leader for 5 min 02 s" in found


def test_latencies_of_a_connection_take_little_memory() -> None:
    """A cluster that keeps losing connections has thousands of them, each with its own round-trip times."""
    tracemalloc.start()
    try:
        kept = [Histogram() for _ in range(1000)]
        for histogram in kept:
            for microseconds in (180, 200, 350):
                histogram.add(microseconds * 1000)
        size = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert size < 3_000_000


def test_equal_latencies_take_hardly_any_memory() -> None:
    """When a hundred servers take turns as leader, most pairs exchange only two or three messages."""
    tracemalloc.start()
    try:
        kept = [Histogram() for _ in range(1000)]
        for histogram in kept:
            histogram.add(180_000, times=3)
        size = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert size < 200_000


def test_json_of_a_storm_is_streamed() -> None:
    report = analyze(storm(300).packets())
    tracemalloc.start()
    try:
        written = sum(map(len, report_json(report, Clock())))
        most = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert most < written / 2


def test_a_timeline_sorted_in_chunks_equals_one_sorted_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    report = analyze(storm(5).packets())
    at_once = list(as_trace.trace_json(report, Clock()))
    monkeypatch.setattr(as_trace, "_SORTED", 7)
    monkeypatch.setattr(as_trace, "_PACKED", 3)
    assert list(as_trace.trace_json(report, Clock())) == at_once


def test_long_lines_are_flushed_before_many_accumulate(capsys: pytest.CaptureFixture[str]) -> None:
    """Messages with 10,000 entries have lines of half a megabyte."""
    with Printer(500) as printer:
        for _ in range(4):
            printer.print("x" * 500_000)
        assert len(capsys.readouterr().out) == 3 * 500_001
