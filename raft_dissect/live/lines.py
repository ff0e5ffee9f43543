"""Prints events and findings to standard output as soon as they are known, as lines of text or JSON."""

from __future__ import annotations

import json
import math
import time
from typing import TYPE_CHECKING, Any

from raft_dissect.events.kinds import KINDS, LIVE_KINDS
from raft_dissect.live.view import LiveState, View
from raft_dissect.report.audit.records import AuditRecords
from raft_dissect.report.audit.text import FindingText
from raft_dissect.report.audit.words import inactionable_defect, level
from raft_dissect.report.events.records import EventRecords
from raft_dissect.report.events.text import EventText
from raft_dissect.report.health import health_lines, health_record
from raft_dissect.report.names import ServerNames
from raft_dissect.report.server_ids import with_id_strings
from raft_dissect.report.text.terminal import wrapped
from raft_dissect.report.words import about_tls
from raft_dissect.util.units import counted, duration

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from raft_dissect.audit import AuditFinding
    from raft_dissect.events import ClusterEvent
    from raft_dissect.live.view import SnapshotInFlight
    from raft_dissect.report.text.terminal import Style
    from raft_dissect.report.times import Clock
    from raft_dissect.values import Place

_PROGRESS_NS = 1_000_000_000
"""The interval between progress lines for a snapshot transfer."""
_LATE_SECONDS, _ON_TIME_SECONDS = 2.0, 1.0
"""Hysteresis: the analysis is reported as lagging above the first delay, and as caught up below the second."""
_TLS_HINT_NS = 3_000_000_000
"""How long to wait for plaintext Raft traffic before printing a hint about TLS."""
_JSON_ONLY_LEVELS = ("note", "chat")
"""Levels of audit findings that appear only in JSON."""


class LiveLines(View):
    """The base of the text and the JSON output."""

    wants_state = False

    def __init__(self) -> None:
        self._late = False
        self._progress: dict[Place, int] = {}
        """The time of the last progress line for each snapshot, keyed by the snapshot's first packet."""
        self.printing_since = math.inf
        """When the current write to standard output began, in monotonic seconds; infinity if there is none."""

    def _updates(self, snapshot: LiveState) -> Iterator[tuple[str, LiveState | SnapshotInFlight]]:
        """Yield the status updates that are due at a tick: a key of `LIVE_KINDS`, and its subject."""
        previous, self._progress = self._progress, {}
        for transfer in snapshot.arriving:
            first = transfer.fact.started
            last_ns = previous.get(first, first.time_ns)
            is_due = snapshot.now_ns - last_ns >= _PROGRESS_NS
            self._progress[first] = snapshot.now_ns if is_due else last_ns
            if is_due:
                yield "snapshot_progress", transfer
        late = snapshot.late_seconds > (_ON_TIME_SECONDS if self._late else _LATE_SECONDS)
        if late != self._late:
            self._late = late
            yield "late" if late else "on_time", snapshot

    def _print(self, lines: Iterable[str]) -> None:
        lines = list(lines)
        if not lines:
            return
        self.printing_since = time.monotonic()
        for line in lines:
            print(line)
        print(end="", flush=True)
        self.printing_since = math.inf


class TextLines(LiveLines):
    """Human-readable lines."""

    def __init__(self, clock: Clock, style: Style, width: int | None, given: Mapping[str, str] | None = None) -> None:
        """`given` are the user's names for servers, by id, host or address."""
        super().__init__()
        self.names = ServerNames(given)
        self._events = EventText(clock, style, width, names=self.names)
        self._findings = FindingText(clock, style, width, several=False, names=self.names)
        self._clock = clock
        self._given = given
        self._width = width
        self._has_hinted_tls = False
        self._noted_defects: set[str] = set()

    def happened(self, events: Sequence[ClusterEvent]) -> None:
        self._findings.clusters(max(event.cluster for event in events) + 1)
        self._print(self._events.folded(events))

    def found(self, finding: AuditFinding) -> None:
        about = finding.rule.id, finding.cluster
        if defect := inactionable_defect(finding):
            if defect.id not in self._noted_defects:
                self._noted_defects.add(defect.id)
                text = f"note: known defect of the Raft library ({finding.rule.id}): {defect.title}"
                self._print(self._events.timed(finding.place.time_ns, text, "note"))
        elif level(finding) not in _JSON_ONLY_LEVELS and self._events.folding.should_show(
            "finding", finding.place, *about
        ):
            self._print(self._findings.one(finding))

    def tick(self, snapshot: LiveState) -> None:
        self._print(self._events.passed(snapshot.now_ns))
        for kind, about in self._updates(snapshot):
            self._print(self._events.at(snapshot.now_ns, LIVE_KINDS[kind], about))
        if snapshot.tls_ports and not self._has_hinted_tls and snapshot.now_ns - snapshot.begun_ns >= _TLS_HINT_NS:
            self._has_hinted_tls = True
            text = f"no readable Raft yet; {about_tls(snapshot.tls_ports)}"
            self._print(self._events.timed(snapshot.now_ns, text, "warning"))

    def finish(self, snapshot: LiveState) -> None:
        self._print(self._events.passed(snapshot.now_ns, is_over=True))
        self._print(["", *summary_lines(snapshot, self._clock, self._given, self._width)])


class JsonLines(LiveLines):
    """One JSON object per line."""

    def __init__(self, clock: Clock, sources: Sequence[str]) -> None:
        super().__init__()
        self._events = EventRecords(sources, clock)
        self._findings = AuditRecords(sources, clock)
        self._clock = clock

    def happened(self, events: Sequence[ClusterEvent]) -> None:
        self._print(json.dumps(self._events.record(event)) for event in events)

    def found(self, finding: AuditFinding) -> None:
        self._print([json.dumps({"event": "finding", **self._findings.finding(finding)})])

    def tick(self, snapshot: LiveState) -> None:
        for kind, about in self._updates(snapshot):
            self._timed(snapshot, kind, **_fields(about))

    def finish(self, snapshot: LiveState) -> None:
        self._timed(
            snapshot,
            "summary",
            packets=snapshot.packets,
            bytes=snapshot.bytes,
            messages=dict(snapshot.messages),
            events=dict(snapshot.happened),
            findings=[
                {"rule": rule, "verdict": verdict, "times": times}
                for (rule, verdict), times in sorted(snapshot.findings.items())
            ],
            gaps=snapshot.gaps,
            sources=[source._asdict() for source in snapshot.sources],
            health=health_record([*snapshot.conditions.values()], self._clock) if snapshot.conditions else None,
        )

    def _timed(self, snapshot: LiveState, event: str, **fields: Any) -> None:
        time, time_ns = self._clock.iso(snapshot.now_ns), self._clock.nanoseconds(snapshot.now_ns)
        self._print([json.dumps({"event": event, "time": time, "time_ns": time_ns, **fields})])


def _fields(about: LiveState | SnapshotInFlight) -> dict[str, object]:
    if isinstance(about, LiveState):
        return {"seconds": about.late_seconds}
    fact = about.fact
    snapshot = {"leader": fact.leader, "follower": fact.follower, "last_index": fact.last_index}
    return {**with_id_strings(snapshot, "leader", "follower"), "received": about.received, "bytes": fact.bytes}


def summary_lines(snapshot: LiveState, clock: Clock, given: Mapping[str, str] | None, width: int | None) -> list[str]:
    """The `health` line for each cluster, followed by the totals. `given` are the user's names for servers."""
    servers = ((server.name, [server.address]) for cluster in snapshot.clusters for server in cluster.servers)
    states = health_lines([*snapshot.conditions.values()], clock, ServerNames(given).learn(servers))
    return [line for text in (*states, summary(snapshot)) for line in wrapped(text, width, "", "")]


def summary(snapshot: LiveState) -> str:
    """Return the totals of a capture in a few sentences."""
    seconds = duration((snapshot.now_ns - snapshot.begun_ns) / 1e9)
    messages = counted(snapshot.messages.total(), "message")
    parts = [f"{counted(snapshot.packets, 'packet')} with {messages} in {seconds}."]
    parts += [
        f"Dropped {counted(source.dropped, 'packet')} of {source.name}."
        for source in snapshot.sources
        if source.dropped
    ]
    if snapshot.tls_ports:
        found = "No Raft message could be read" if snapshot.clusters else "No Raft was found"
        parts.append(f"{found}; {about_tls(snapshot.tls_ports)}.")
    if snapshot.gaps:
        parts.append(f"{counted(snapshot.gaps, 'gap')}.")
    happened = ((snapshot.happened[name], kind.noun) for name, kind in KINDS.items())
    counts = [counted(times, noun) for times, noun in happened if times and noun]
    if counts:
        parts.append(f"{', '.join(counts)}.")
    if snapshot.clusters and not snapshot.estimated:
        violations = sum(times for (_, verdict), times in snapshot.findings.items() if verdict == "violation")
        parts.append(f"{counted(violations, 'protocol violation')}.")
    return " ".join(parts)
