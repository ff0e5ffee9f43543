"""The tables of the long report agree with each other on real captures, are in time order, and have no empty column."""

from __future__ import annotations

import re
from collections import Counter
from itertools import takewhile
from typing import TYPE_CHECKING

import pytest

from raft_dissect import analyze
from raft_dissect.report.html.context import NOTHING, Context
from raft_dissect.report.html.lanes import finding_stretches
from raft_dissect.report.html.tables import Tables
from raft_dissect.report.names import names_in
from raft_dissect.report.text.as_text import report_text
from raft_dissect.report.text.terminal import Style
from raft_dissect.report.times import Clock
from tests.support.effort import thorough
from tests.support.paths import PCAPS, TEST_DATA

if TYPE_CHECKING:
    from raft_dissect.report import Report

SAMPLE = (
    "situations/lxd-leader-killed.pcapng.xz",  # a catch-up shows old configurations late
    "situations/tls-two-of-three-down.pcap",
    "situations/cable-pulled.pcap",  # not every server has a handshake
    "situations/hung-follower.pcap",  # it hangs before a packet proves it
    "reported/listener-gone.inside.pcapng.xz",  # packets and the process show the same refusals
    "reported/virtual-address.wire.pcap.xz",  # streams are framed in another order than they began
    "drills/0067-go-tls-3-kill-leader/at3.process.whole.pcapng.gz",  # no TCP to report on
    "drills/5133-go-tls-3-snapshot-loop-follower/at2.process+wire.late.pcapng.xz",  # a rejected request was dropped
    "drills/13052-go-tls-3-duplicate-address-follower-ipv4-20ms-late15/at3.process.whole.pcapng.xz",  # lost contact
)
CAPTURES = [
    pytest.param(name, marks=[] if name in SAMPLE else [thorough])
    for folder in ("situations", "reported", "outages", "drills")
    for name in sorted(str(path.relative_to(TEST_DATA)) for path in (TEST_DATA / folder).rglob("*.pcap*"))
]
TIME = re.compile(r"\d\d:\d\d:\d\d\.\d{3}")


@pytest.fixture(scope="module", params=CAPTURES)
def report(request: pytest.FixtureRequest) -> Report:
    return analyze(TEST_DATA / request.param)


def test_the_rows_of_events_are_in_time_order(report: Report) -> None:
    for paragraph in "\n".join(report_text(report, Clock(), Style())).split("\n\n"):
        title, *lines = paragraph.splitlines()
        if title != "Findings" and lines and {"time", "from"} & set(lines[0].split()[:3]):
            rows = takewhile(lambda line: not line.endswith(":"), lines)  # a second list follows a colon
            times = [found[0] for row in rows if (found := TIME.search(row))]
            assert times == sorted(times), title


def test_no_column_is_empty(report: Report) -> None:
    for facts in report.all_clusters:
        for part in Tables(facts, Context(Clock(), (), names_in([facts]))).sections():
            rows = [["".join(cell.itertext()) for cell in row] for row in part.content[0].iter("tr")]
            assert [title for title, *cells in zip(*rows, strict=True) if set(cells) <= {NOTHING, ""}] == []


def test_a_link_has_one_number_of_refusals(report: Report) -> None:
    for facts in report.clusters:
        failures: Counter[object] = Counter()
        for failure in facts.unreached:
            failures[failure.sender, failure.receiver] += failure.times * (failure.kind == "refused")
        for path in facts.paths:
            assert path.refused in (0, failures[path.sender, path.receiver])


def test_catch_ups_count_the_listed_rejections(report: Report) -> None:
    for facts in report.clusters:
        counted: Counter[object] = Counter()
        for catch_up in facts.catch_ups:
            counted[catch_up.leader, catch_up.follower, catch_up.term] += catch_up.rejections
        listed = Counter((fact.of, fact.by, fact.term) for fact in facts.rejections if fact.kind == "append_entries")
        assert counted == {link: listed[link] for link in counted}


def test_a_link_has_one_number_of_requests(report: Report) -> None:
    for facts in report.clusters:
        sent = {(fact.sender, fact.receiver): fact.messages.get("AppendEntries") for fact in facts.traffic}
        for link in facts.replication:
            assert link.answered + link.unanswered <= link.requests == sent[link.leader, link.follower]


def test_a_leaderless_period_counts_the_listed_elections(report: Report) -> None:
    for facts in report.clusters:
        times = [election.place.time_ns for election in facts.elections if not election.pre_vote]
        for period in facts.leaderless:
            assert period.elections == sum(period.first.time_ns <= time <= period.last.time_ns for time in times)


def test_servers_of_one_binary_have_one_family(report: Report) -> None:
    for facts in report.clusters:
        assert len({server.family for server in facts.servers} - {"unknown"}) <= 1


def test_the_bar_of_a_missing_server_lasts_as_long_as_its_text_says(report: Report) -> None:
    context = Context(Clock(), (), names_in(report.all_clusters))
    for finding in report.root_causes:
        facts = report.all_clusters[finding.cluster]
        if finding.kind == "peers_down" or finding.evidence in [(absence.place,) for absence in facts.absences]:
            for bar in finding_stretches([finding], facts, context, report.capture.last_ns or 0)[:1]:
                for stated in re.findall(r"for ([\d.]+) s", bar.text):
                    assert bar.seconds == pytest.approx(float(stated), rel=0.02, abs=0.15)


def test_the_bar_of_repeated_elections_lasts_as_long_as_its_text_says() -> None:
    report = analyze(PCAPS / "s2-cowsql-0.22.1.pcap")
    context = Context(Clock(), (), names_in(report.all_clusters))
    bars = finding_stretches(report.root_causes, report.clusters[0], context, report.capture.last_ns or 0)
    (bar,) = (bar for bar in bars if "Leadership changed" in bar.text)
    assert bar.seconds == pytest.approx(float(re.findall(r"in ([\d.]+) s", bar.text)[0]), abs=0.1)
