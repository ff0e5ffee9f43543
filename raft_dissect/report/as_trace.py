"""The report in the Trace Event Format, which ui.perfetto.dev and chrome://tracing show as a timeline.

Source: "Trace Event Format" of the Chromium project, its JSON object format.
"""

from __future__ import annotations

import json
import zlib
from bisect import bisect_left, bisect_right
from heapq import merge
from itertools import chain, islice
from operator import itemgetter
from typing import TYPE_CHECKING, Any, NamedTuple

from raft_dissect.report.names import ServerNames, names_in
from raft_dissect.report.words import LEADERLESS_CAUSES, REASONS, REJECTIONS
from raft_dissect.util.escape import visible

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.cluster.facts import ServerName
    from raft_dissect.report.times import Clock
    from raft_dissect.results.model import Report
    from raft_dissect.values import Place

Event = dict[str, Any]
# These values of `args` are released JSON words, so they do not follow the wording of the text report.
_TERM_CAUSES = {
    "election": "started an election",
    "vote_request": "was asked for a vote",
    "append_entries": "heard from the leader",
    "result": "was told by another server",
    "snapshot": "was sent a snapshot",
    "restart": "restarted",
}
_SNAPSHOT_OUTCOMES = {
    "already_had": "had it",
    "cut": "cut off",
    "unanswered": "no answer",
    "in_progress": "in progress",
}
_SORTED, _PACKED = 4096, 64
"""The number of events in each sorted run, and in each compressed block."""


class Slice(NamedTuple):
    begin_ns: int
    end_ns: int
    name: str
    arguments: Event


def trace_json(report: Report, clock: Clock, given: Mapping[str, str] | None = None) -> Iterator[str]:
    """Yield the trace as JSON fragments. Its times are microseconds since the start of the capture."""
    begin_ns = report.capture.first_ns or 0
    several = len(report.capture.files) > 1
    names = names_in(report.clusters, given)
    processes = (
        _Process(facts, number, begin_ns, several, names) for number, facts in enumerate(report.clusters, start=1)
    )
    yield '{"traceEvents": ['  # no displayTimeUnit: until 2022, Perfetto took it for the unit of `ts`
    for number, event in enumerate(event for process in processes for event in process.events()):
        yield (", " if number else "") + json.dumps(event)
    other = {"begin": clock.iso(begin_ns), "files": ", ".join(report.capture.files)}
    yield f'], "otherData": {json.dumps(other)}}}'


def _by_time(events: Iterator[Event]) -> Iterator[Event]:
    """Consume and sort events. They are stored compressed, since an election storm produces hundreds of thousands."""
    runs = []
    while run := sorted(islice(events, _SORTED), key=itemgetter("ts")):
        blocks = [zlib.compress(json.dumps(run[at : at + _PACKED]).encode()) for at in range(0, len(run), _PACKED)]
        runs.append(chain.from_iterable(json.loads(zlib.decompress(block)) for block in blocks))
    return iter(merge(*runs, key=itemgetter("ts")))


class _Process:
    """Builds the events of one cluster, which appears as a process with one thread per server."""

    def __init__(self, facts: ClusterFacts, number: int, begin_ns: int, several: bool, names: ServerNames) -> None:
        self._server_names = names
        self._facts = facts
        self._number = number
        self._begin_ns = begin_ns
        self._several = several
        self._threads: dict[ServerName, int] = {}
        self._names: list[str] = []
        for server in facts.servers:
            self._threads[server.name] = self._thread(f"server {self._name(server.name)}")

    def events(self) -> Iterator[Event]:
        events = _by_time(chain(self._roles(), self._tracks(), self._instants(), self._counters()))
        yield self._metadata("process_name", 0, {"name": f"cluster {self._number}"})
        for thread, name in enumerate(self._names, start=1):
            yield self._metadata("thread_name", thread, {"name": name})
            yield self._metadata("thread_sort_index", thread, {"sort_index": thread})
        yield from events

    def _name(self, server: ServerName) -> str:
        return visible(self._server_names.short(server))

    def _all(self, servers: Sequence[ServerName]) -> str:
        return ", ".join(map(self._name, servers))

    def _thread(self, name: str) -> int:
        self._names.append(name)
        return len(self._names)

    def _server(self, name: ServerName) -> int:
        """Return a server's thread, creating one if the server is not in the facts."""
        if name not in self._threads:
            self._threads[name] = self._thread(f"server {self._name(name)}")
        return self._threads[name]

    def _metadata(self, name: str, thread: int, arguments: Event) -> Event:
        return {"ph": "M", "name": name, "pid": self._number, "tid": thread, "args": arguments}

    def _event(self, kind: str, name: str, time_ns: int, thread: int, arguments: Event) -> Event:
        ts = (time_ns - self._begin_ns) / 1000
        return {
            "ph": kind,
            "name": name,
            "cat": "raft",
            "ts": ts,
            "pid": self._number,
            "tid": thread,
            "args": arguments,
        }

    def _slice(self, slice_: Slice, thread: int) -> Event:
        event = self._event("X", slice_.name, slice_.begin_ns, thread, slice_.arguments)
        event["dur"] = max(slice_.end_ns - slice_.begin_ns, 0) / 1000
        return event

    def _frame(self, place: Place) -> int | str | None:
        if not place.frame:
            return None
        return f"{place.file + 1}:{place.frame}" if self._several else place.frame

    # Roles: non-overlapping slices on the servers' threads

    def _roles(self) -> Iterator[Event]:
        for server in self._facts.servers:
            if server.first_seen is None or server.last_seen is None:
                continue
            thread = self._server(server.name)
            for role in self._roles_of(server.name, server.first_seen, server.last_seen):
                yield self._slice(role, thread)

    def _roles_of(self, name: ServerName, first: Place, last: Place) -> Iterator[Slice]:
        """Yield the periods that a server spent in each role, split at each change of role or term."""
        facts = self._facts
        spans = [
            Slice(
                leader.first.time_ns,
                leader.last.time_ns,
                f"leader, term {leader.term}",
                {"term": leader.term, "frame": self._frame(leader.first), "last_frame": self._frame(leader.last)},
            )
            for leader in facts.leaders
            if leader.leader == name
        ]
        spans += [
            Slice(
                election.place.time_ns,
                election.place.time_ns + round(election.seconds * 1e9),
                f"candidate, term {election.term}" + (", pre-vote" if election.pre_vote else ""),
                {"term": election.term, "frame": self._frame(election.place)},
            )
            for election in facts.elections
            if election.candidate == name
        ]
        terms = [(change.place, change.new) for change in facts.term_changes if change.server == name]
        terms.sort(key=lambda item: item[0].time_ns)
        if not terms or terms[0][0].time_ns > first.time_ns:
            terms.insert(0, (first, -1))
        # A leader's slice ends before it is a candidate again, and a late answer does not prolong a candidacy.
        spans = _one_at_a_time(sorted(spans, key=lambda span: span[:2]))
        cuts = [place.time_ns for place, _ in terms]
        yield from spans
        for begin, end in _between_spans(spans, first.time_ns, last.time_ns, cuts):
            place, term = terms[bisect_right(cuts, begin) - 1]
            text = "follower" if term < 0 else f"follower, term {term}"
            yield Slice(begin, end, text, {"term": None if term < 0 else term, "frame": self._frame(place)})

    # Other slices: on extra threads, as many as their overlaps require

    def _tracks(self) -> Iterator[Event]:
        for title, slices in (
            ("no leader", self._leaderless()),
            ("elections", self._elections()),
            ("snapshots", self._snapshots()),
            ("catch-ups", self._catch_ups()),
        ):
            lanes: list[tuple[int, int]] = []  # per lane: the end of its last slice, and its thread
            for slice_ in sorted(slices, key=lambda item: item[:2]):
                lane = next((n for n, (end, _) in enumerate(lanes) if end <= slice_.begin_ns), None)
                if lane is None:
                    lane = len(lanes)
                    lanes.append((0, self._thread(title if lane == 0 else f"{title} ({lane + 1})")))
                lanes[lane] = max(slice_.end_ns, slice_.begin_ns + 1), lanes[lane][1]
                yield self._slice(slice_, lanes[lane][1])

    def _leaderless(self) -> Iterator[Slice]:
        for interval in self._facts.leaderless:
            arguments = {
                "because": LEADERLESS_CAUSES[interval.cause],
                "elections": interval.elections,
                "frame": self._frame(interval.first),
            }
            if interval.last.frame:  # frame 0 marks the end of the capture
                arguments["last_frame"] = self._frame(interval.last)
            yield Slice(interval.first.time_ns, interval.last.time_ns, "no leader", arguments)

    def _elections(self) -> Iterator[Slice]:
        for election in self._facts.elections:
            kind = "pre-vote" if election.pre_vote else "vote"
            arguments = {
                "outcome": election.outcome,
                "asked": self._all(election.requests),
                "granted": self._all(election.granted),
                "refused": ", ".join(
                    dict.fromkeys(f"{self._name(no.voter)}: {REASONS[no.reason]}" for no in election.refused)
                ),
                "cause": election.cause,
                "frame": self._frame(election.place),
            }
            begin = election.place.time_ns
            name = f"{kind} for {self._name(election.candidate)}, term {election.term}: {election.outcome}"
            yield Slice(begin, begin + round(election.seconds * 1e9), name, arguments)

    def _snapshots(self) -> Iterator[Slice]:
        for snapshot in self._facts.snapshots:
            end = snapshot.answered or snapshot.finished or snapshot.started
            arguments = {
                "last_index": snapshot.last_index,
                "bytes": snapshot.bytes,
                "outcome": _SNAPSHOT_OUTCOMES.get(snapshot.outcome, snapshot.outcome),
                "frame": self._frame(snapshot.started),
                "last_frame": self._frame(end),
            }
            name = f"snapshot {self._name(snapshot.leader)} > {self._name(snapshot.follower)}"
            yield Slice(snapshot.started.time_ns, end.time_ns, name, arguments)

    def _catch_ups(self) -> Iterator[Slice]:
        for fact in self._facts.catch_ups:
            end = fact.finished or fact.place
            arguments = {
                "rejections": fact.rejections,
                "behind": fact.behind,
                "snapshot": fact.snapshot,
                "frame": self._frame(fact.place),
                "last_frame": self._frame(end),
            }
            name = f"catch-up {self._name(fact.leader)} > {self._name(fact.follower)}"
            yield Slice(fact.place.time_ns, end.time_ns, name, arguments)

    # Instants, and counters

    def _instants(self) -> Iterator[Event]:
        facts = self._facts
        for change in facts.term_changes:
            old = "?" if change.old is None else change.old
            cause = {"cause": _TERM_CAUSES.get(change.cause, change.cause)}
            yield self._instant(f"term {old} > {change.new}", change.place, change.server, cause)
        for rejection in facts.rejections:
            name = f"rejects {REJECTIONS[rejection.kind]} from {self._name(rejection.of)}: {REASONS[rejection.reason]}"
            refused = {"term": rejection.term, "rejected": rejection.rejected}
            yield self._instant(name, rejection.place, rejection.by, refused)
        for transfer in facts.transfers:
            name = f"transfer to {self._name(transfer.target)}: {transfer.outcome}"
            yield self._instant(name, transfer.place, transfer.leader, {"term": transfer.term})
        for fact in facts.truncations:
            replaced = {"term": fact.term, "first_index": fact.first_index, "entries": fact.entries}
            yield self._instant(f"truncates {fact.entries} entries", fact.place, fact.follower, replaced)
        for server in facts.servers:
            for place in server.restarts:
                yield self._instant("restarted", place, server.name, {})

    def _instant(self, name: str, place: Place, server: ServerName, arguments: Event) -> Event:
        arguments["frame"] = self._frame(place)
        event = self._event("i", name, place.time_ns, self._server(server), arguments)
        event["s"] = "t"
        return event

    def _counters(self) -> Iterator[Event]:
        """Yield each follower's lag as counter events.

        The viewer plots all arguments of a counter, so these events cannot carry a frame number.
        """
        for fact in self._facts.replication:
            name = f"lag {self._name(fact.leader)} > {self._name(fact.follower)}"
            for lag in fact.lag:
                yield self._event("C", name, lag.place.time_ns, 0, {"entries": lag.entries})


def _one_at_a_time(spans: Sequence[Slice]) -> list[Slice]:
    """Truncate each span at the start of the next."""
    begins = [span.begin_ns for span in spans[1:]]
    ends = [span.end_ns for span in spans[-1:]]
    return [span._replace(end_ns=min(span.end_ns, end)) for span, end in zip(spans, begins + ends, strict=True)]


def _between_spans(spans: Sequence[Slice], first: int, last: int, cuts: Sequence[int]) -> Iterator[tuple[int, int]]:
    """Yield the intervals between `first` and `last` that no span covers, split at the sorted times `cuts`."""
    begin = first
    for end, after in [*((span.begin_ns, span.end_ns) for span in spans), (last, last)]:
        for place in [*cuts[bisect_right(cuts, begin) : bisect_left(cuts, end)], end]:
            if place > begin:
                yield begin, place
                begin = place
        begin = max(begin, after)
