"""The live loop, run over captures, gives its views the same results as `events` and `audit`."""

from __future__ import annotations

from collections import Counter
from functools import lru_cache
from itertools import groupby
from typing import TYPE_CHECKING

import pytest

from raft_dissect.api import events
from raft_dissect.dissection import Dissection
from raft_dissect.live.lines import TextLines
from raft_dissect.live.loop import Loop
from raft_dissect.live.view import View
from raft_dissect.report.text.terminal import Style
from raft_dissect.report.times import Clock
from tests.support import captures
from tests.support.build.relocated import begun_at, moved
from tests.support.build.transformations import by_time, numbered
from tests.support.drive.audits import of_file
from tests.support.effort import EVERY
from tests.support.paths import PCAPS, TEST_DATA

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.audit import AuditFinding
    from raft_dissect.dissection import Source
    from raft_dissect.events import ClusterEvent
    from raft_dissect.live.view import LiveState

FILES = [
    "s4-64k-canon-0.18.1.pcap",
    "s5-canon-0.10.0.pcap",
    *(["s2-cowsql-0.22.1.pcap", "s7-cowsql-0.22.1-nopv.pcap"] if EVERY else []),
]


class Recorder(View):
    """A view that records everything it receives."""

    def __init__(self) -> None:
        self.events: list[ClusterEvent] = []
        self.findings: list[AuditFinding] = []
        self.snapshots: list[LiveState] = []
        self.last: LiveState | None = None

    def happened(self, events: Sequence[ClusterEvent]) -> None:
        self.events += events

    def found(self, finding: AuditFinding) -> None:
        self.findings.append(finding)

    def tick(self, snapshot: LiveState) -> None:
        self.snapshots.append(snapshot)

    def finish(self, snapshot: LiveState) -> None:
        self.last = snapshot


def recorded(source: Source) -> Recorder:
    recorder = Recorder()
    Loop(Dissection(source, digest_data=True), [recorder]).run()
    return recorder


@lru_cache
def record(file: str) -> Recorder:
    return recorded(PCAPS / file)


@pytest.mark.parametrize("file", FILES)
def test_views_receive_the_results_of_events_and_audit(file: str) -> None:
    recorder = record(file)
    assert [(event.kind, event.place) for event in recorder.events] == [
        (event.kind, event.place) for event in events(PCAPS / file)
    ]
    reported = Counter((finding.rule.id, finding.verdict, finding.place) for finding in recorder.findings)
    assert reported == Counter((finding.rule.id, finding.verdict, finding.place) for finding in of_file(file).findings)


@pytest.mark.parametrize("file", FILES)
def test_the_leaders_are_those_that_the_servers_logged(file: str) -> None:
    logged = [
        item["node"] for term in captures.truth(captures.run_of(file))["leaders_by_term"].values() for item in term
    ]
    shown = [cluster.leader for snapshot in record(file).snapshots for cluster in snapshot.clusters if cluster.leader]
    assert [leader for leader, _ in groupby(shown)] == [leader for leader, _ in groupby(logged)]


def test_counts_add_up() -> None:
    recorder = record("s4-64k-canon-0.18.1.pcap")
    last = recorder.last
    assert last is not None
    assert last.packets == len(captures.packets("s4-64k-canon-0.18.1.pcap"))
    assert last.happened == Counter(event.kind for event in recorder.events)
    assert last.messages == Counter(message.name for message in captures.run_file("s4-64k-canon-0.18.1.pcap").messages)


def test_findings_name_the_cluster_that_they_are_about() -> None:
    """In s5-canon-0.10.0 leaders count entries of earlier terms, in noise-canon-0.18.1 none does."""
    healthy, other = captures.packets("noise-canon-0.18.1.pcap"), captures.packets("s5-canon-0.10.0.pcap")
    other = begun_at(moved(other, ("10.77.77.", "10.88.88.")), healthy[0].time_ns + 500_000_000)
    packets = numbered(by_time([*healthy, *other]))
    found = [finding.cluster for finding in recorded(packets).findings if finding.rule.id == "CM-03"]
    alone = [finding for finding in of_file("s5-canon-0.10.0.pcap").findings if finding.rule.id == "CM-03"]
    assert found == [1] * len(alone) != []


def test_the_tls_port_is_reported_while_its_connections_are_open(capsys: pytest.CaptureFixture[str]) -> None:
    packets = captures.packets("tls13-cowsql-0.22.1.pcap")
    midway = numbered(packets[len(packets) // 2 :])
    recorder = Recorder()
    Loop(Dissection(midway), [recorder, TextLines(Clock(), Style(), None)]).run()
    assert [list(snapshot.tls_ports) for snapshot in recorder.snapshots[20:]] == [[9443]] * len(recorder.snapshots[20:])
    reported, summary = (" ".join(part.split()) for part in capsys.readouterr().out.split("\n\n"))
    assert reported.count("no readable Raft yet; port 9443 carries TLS: to read it, run") == 1
    assert "with 0 messages in 8.16 s. No Raft was found; port 9443 carries TLS" in summary
    assert "violation" not in summary
    assert not any(snapshot.tls_ports for snapshot in record("s4-64k-canon-0.18.1.pcap").snapshots)


def test_a_library_defect_of_a_healthy_cluster_is_one_note(capsys: pytest.CaptureFixture[str]) -> None:
    """A real go-dqlite cluster leaks pointers, which `audit` reports as a warning."""
    path = TEST_DATA / "outages" / "isolated.whole.pcapng.xz"
    recorded = Recorder()
    Loop(Dissection(path, digest_data=True), [TextLines(Clock(), Style(), None), recorded]).run()
    assert "warning" in {finding.severity for finding in recorded.findings if finding.rule.id == "ENC-07"}
    (line,) = (line for line in capsys.readouterr().out.splitlines() if "ENC-07" in line)
    assert "  note: known defect" in line
