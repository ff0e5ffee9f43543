"""Tracks TCP between servers: opened, failed and closed connections, retransmissions and round-trip times."""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from collections import Counter
from operator import attrgetter
from typing import TYPE_CHECKING

from raft_dissect.cluster.cache import FactCache
from raft_dissect.cluster.facts import FIRST_EVENTS, PathEvent, PathFact
from raft_dissect.cluster.network.evidence import RaftLink, Topology, topology
from raft_dissect.cluster.tail import tail_since
from raft_dissect.observed.observations import Connections, Observations
from raft_dissect.util.percentiles import Histogram

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from raft_dissect.cluster.facts import PathEventKind
    from raft_dissect.cluster.servers.registry import Server, Servers
    from raft_dissect.util.percentiles import Spread
    from raft_dissect.values import Endpoint, Place, Stream, TransportEvent

MAX_EVENTS = 10_000
"""Maximum number of events per path. Beyond this limit, only the initial events and the latest half are retained."""
_OF_SEGMENTS = ("retransmissions", "zero_window")
_MAX_TIMES = 1 << 16
"""Number of recent retransmission times that are retained per path."""
_MIN_POLLED_EVENTS = 16
"""Minimum number of events per path that a poll includes, so that a restart loop remains visible."""
_MAX_FAILURES = 1000
"""Maximum number of (source host, address) pairs whose failed connections are tracked. A port scan creates many."""
_ACTIVE_NS = 10_000_000_000
"""A running server sends a message at least this often. Even without a leader, dqlite requests votes within 6 s."""
_TOGETHER_NS = 1_000_000_000
"""Retransmissions or zero windows that are at most this far apart are merged into one event."""


_NO_COUNTS: dict[PathEventKind, int] = {}
_OPENED_ONCE: dict[PathEventKind, int] = {"opened": 1}
"""The counts of most paths. They are shared to save memory, so counts are replaced and never changed."""


class _Events:
    """The events of a path or of a pair of addresses, with repetitions merged."""

    __slots__ = ("added", "counts", "hole", "interrupted", "kept")

    def __init__(self) -> None:
        self.kept: list[PathEvent] = []
        self.hole: tuple[Place, Place] | None = None
        """The range in which connection events were dropped to save memory."""
        self.counts = _NO_COUNTS
        self.added = 0
        """The number of events so far, before merging."""
        self.interrupted = False
        """Whether a connection has succeeded since the last event. If so, the next failure starts a new event."""

    def add(self, event: PathEvent, *, join: bool = False) -> None:
        """Append an event. With `join`, merge it into the previous event if both are of the same kind."""
        self.added += 1
        if self.added == 1 and event.kind == "opened":
            self.counts = _OPENED_ONCE
        else:
            self.counts = {**self.counts, event.kind: self.counts.get(event.kind, 0) + 1}
        last = self.kept[-1] if self.kept else None
        if join and not self.interrupted and last is not None and last.kind == event.kind:
            shut_seconds = max(last.shut_seconds, event.shut_seconds)
            self.kept[-1] = last._replace(times=last.times + 1, last=event.last, shut_seconds=shut_seconds)
        else:
            self.kept.append(event)
        self.interrupted = False
        if len(self.kept) > MAX_EVENTS:
            self._trim_history()

    def _trim_history(self) -> None:
        """Drop segment events from the middle of the history. If that is not enough, drop whole connections too."""
        middle = slice(FIRST_EVENTS, -MAX_EVENTS // 2)
        events = [event for event in self.kept[middle] if event.kind not in _OF_SEGMENTS]
        if len(events) > MAX_EVENTS // 4:
            opened = [number for number, event in enumerate(events) if event.kind == "opened"]
            first, last = (opened[0], opened[-1]) if len(opened) > len(events) // 4 else (0, -1)
            self.hole = events[first].place if self.hole is None else self.hole[0], events[last].place
            del events[first:last]
        self.kept[middle] = events


class _Path:
    """The state of the connections from one server to another."""

    __slots__ = ("connections", "events", "first", "round_trips", "segments", "times")

    def __init__(self) -> None:
        self.connections = Connections()
        self.events = _Events()
        self.segments = 0
        """Segments of the finished streams."""
        self.round_trips: Histogram | None = None
        """Round-trip times of the finished streams."""
        self.times: list[int] = []
        """Sorted retransmission times, in nanoseconds since the epoch."""
        self.first: Place | None = None

    def version(self, since_ns: int | None) -> object:
        """A value that changes with the path's untimed fact; None if that fact depends on the time of the poll."""
        kept = self.events.kept
        is_busy = len(kept) > _MIN_POLLED_EVENTS and _last_of(kept[-_MIN_POLLED_EVENTS - 1]) >= (since_ns or 0)
        return None if is_busy or self.first is None else (self.first, self.events.added, len(kept))

    def seen(self, place: Place) -> None:
        """Record evidence that the path exists."""
        if self.first is None or place < self.first:
            self.first = place

    def add(self, event: PathEvent) -> None:
        """Append an event."""
        self.seen(event.place)
        last = self.events.kept[-1] if self.events.kept else None
        together = (
            event.kind in _OF_SEGMENTS
            and last is not None
            and last.stream == event.stream
            and event.place.time_ns - last.last.time_ns <= _TOGETHER_NS
        )
        self.events.add(event, join=together)

    def carried(self, stream: Stream) -> None:
        """Add the statistics of a finished stream."""
        self.segments += stream.segments
        if stream.round_trips is not None:
            self.round_trips = self.round_trips or Histogram()
            self.round_trips.merge(stream.round_trips)


class Paths:
    """The network paths between servers.

    If a connection carried Raft, both of its ends are known. A failed connection attempt is attributed to the server
    that listens at the destination, and to the only server on the source host. If several servers share that host, the
    source is unknown.
    """

    def __init__(self, servers: Servers) -> None:
        self._servers = servers
        self._directory = servers.directory
        self._paths: dict[tuple[Server, Server], _Path] = {}
        self._retransmitting: dict[tuple[Server, Server], _Path] = {}  # the paths with retransmissions
        self._streams: dict[int, Stream] = {}  # open Raft streams, by number
        self._failures: dict[tuple[str, Endpoint], _Events] = {}
        self._tried: dict[Server, int] = {}
        self._zero_window_ns: dict[int, int] = {}  # stream number: start of its latest zero window
        self.observations = Observations()
        """The observations of the whole capture; empty until the first stream."""
        self._topology: tuple[object, Topology] | None = None
        self._changes = 0
        self._cache: FactCache[tuple[Server, Server], PathFact] = FactCache(servers)
        self._untimed: tuple[object, tuple[PathFact, ...]] = None, ()
        """The cache key and the result of the latest `facts` call without round-trip times."""

    def stream(self, stream: Stream, place: Place) -> None:
        """Record a Raft stream. `place` is the first packet that shows the stream."""
        if stream.number in self._streams:
            return
        self._changes += 1
        self._streams[stream.number] = stream
        sender, receiver = self._ends(stream)
        self._directory.connected(stream, sender.name, receiver.name, place)
        path = self._path((sender, receiver))
        path.seen(place)
        self._observe(stream, path)
        opening = stream.opening
        if opening is not None:
            path.add(PathEvent("opened", 1, opening.asked, opening.answered, stream.number))
            failures = self._failures.get((stream.source.host, stream.destination))
            if failures is not None:
                failures.interrupted = True

    def _observe(self, stream: Stream, path: _Path) -> None:
        observed = stream.observed
        if observed is not None:
            if observed.client != stream.source:
                observed.reverse()
            path.connections.add(observed)
            self.observations = observed.observations

    def topology(self) -> Topology:
        """Return the links and addresses of the servers, with their current names."""
        known = len(self._paths), self._servers.identified
        if self._topology is None or known != self._topology[0]:
            links = (RaftLink(ends[0].name, ends[1].name, path.connections) for ends, path in self._paths.items())
            self._topology = known, topology(links, self._directory)
        return self._topology[1]

    def closed(self, stream: Stream, place: Place) -> None:
        """Record the end of a Raft stream."""
        self.stream(stream, place)
        self._path(self._ends(stream)).carried(stream)
        del self._streams[stream.number]
        self._zero_window_ns.pop(stream.number, None)

    def event(self, event: TransportEvent) -> None:
        """Record a TCP event."""
        stream, kind, place, last = event[:4]
        if kind in ("asking", "answered", "unacknowledged", "acknowledged", "unheard", "untaken"):
            return
        self._changes += 1
        if kind == "refused" or kind == "unanswered":
            self._failed(stream, PathEvent(kind, 1, place, last, stream.number))
            return
        path = self._path(self._ends(stream))
        if kind == "retransmission":
            self._retransmitting[self._ends(stream)] = path
            insort(path.times, place.time_ns)
            if len(path.times) > 2 * _MAX_TIMES:
                del path.times[:_MAX_TIMES]
            path.add(PathEvent("retransmissions", 1, place, last, stream.number))
        else:
            path.add(PathEvent(kind, 1, place, last, stream.number, self._shut_seconds(event)))

    def _shut_seconds(self, event: TransportEvent) -> float:
        """Return how long the receive window has been zero."""
        if event.kind != "zero_window":
            return 0.0
        if event.attempts == 1:
            self._zero_window_ns[event.stream.number] = event.place.time_ns
        return (event.place.time_ns - self._zero_window_ns.get(event.stream.number, event.place.time_ns)) / 1e9

    def retransmissions(self, sender: Server, receiver: Server, begin_ns: int, end_ns: int) -> int:
        """Count the retransmissions from one server to another between two times, in nanoseconds since the epoch.

        On a path with a very large number of retransmissions, only the latest ones are counted.
        """
        if not self._retransmitting:
            return 0
        pair = sender.resolved, receiver.resolved
        return sum(
            bisect_right(path.times, end_ns) - bisect_left(path.times, begin_ns)
            for key, path in self._retransmitting.items()
            if _resolved(key) == pair
        )

    def round_trip(self, sender: Server, receiver: Server) -> Spread | None:
        """Return the round-trip times in seconds at the capture point; None if no segment was acknowledged."""
        pair = sender.resolved, receiver.resolved
        streams = (stream for stream in self._streams.values() if self._ends(stream) == pair)
        return _round_trips(self._between(sender, receiver), streams).spread(1e9)

    def tried_ns(self, server: Server) -> int | None:
        """Return the time of a server's last failed attempt to connect to another, in nanoseconds since the epoch."""
        return max(
            (time_ns for candidate, time_ns in self._tried.items() if candidate.resolved is server), default=None
        )

    def forget(self, before_ns: int) -> None:
        """Drop the events before `before_ns`. The counters still include the dropped events."""
        self._changes += 1
        self._tried = {server: time_ns for server, time_ns in self._tried.items() if time_ns >= before_ns}
        for events in (*(path.events for path in self._paths.values()), *self._failures.values()):
            events.kept = [event for event in events.kept if event.last.time_ns >= before_ns]
        for path in self._paths.values():
            del path.times[: bisect_left(path.times, before_ns)]
            path.connections.forget(before_ns)

    @property
    def open_streams(self) -> Collection[int]:
        """The numbers of the open Raft streams."""
        return self._streams.keys()

    def facts(self, end: Place, since_ns: int | None = None, *, timed: bool = True) -> tuple[PathFact, ...]:
        """Return the paths, with the servers' current names. `end` is the last packet.

        With `since_ns`, each path includes only its recent events. If `timed` is false, the round-trip times, which are
        expensive to compute, are omitted, and the segment counts may be outdated.
        """
        if timed:
            return self._facts(end, since_ns, timed)
        known = self._changes, self._servers.identified, self._servers.identities.changes
        if known != self._untimed[0]:
            self._untimed = known, self._facts(end, since_ns, timed)
        return self._untimed[1]

    def _facts(self, end: Place, since_ns: int | None, timed: bool) -> tuple[PathFact, ...]:
        merged: dict[tuple[Server, Server], list[_Path]] = {}
        for key, path in self._paths.items():
            merged.setdefault(_resolved(key), []).append(path)
        failed = self._attributed()
        for key in failed:
            merged.setdefault(key, [])
        streams: dict[tuple[Server, Server], list[Stream]] = {}  # the open streams
        for stream in self._streams.values():
            streams.setdefault(self._ends(stream), []).append(stream)

        def make(key: tuple[Server, Server]) -> PathFact:
            return _fact(key, merged[key], streams.get(key, []), failed.get(key, []), end, since_ns, timed)

        versions = (
            None if key in failed or len(paths) > 1 else paths[0].version(since_ns) for key, paths in merged.items()
        )
        return tuple(self._cache.get(list(merged), versions, make, None if timed else since_ns))

    def _ends(self, stream: Stream) -> tuple[Server, Server]:
        return self._servers.sender(stream).resolved, self._servers.receiver(stream).resolved

    def _path(self, ends: tuple[Server, Server]) -> _Path:
        return self._paths.get(ends) or self._paths.setdefault(ends, _Path())

    def _between(self, sender: Server, receiver: Server) -> list[_Path]:
        pair = sender.resolved, receiver.resolved
        return [path for key, path in self._paths.items() if _resolved(key) == pair]

    def _failed(self, stream: Stream, event: PathEvent) -> None:
        key = stream.source.host, stream.destination
        if key not in self._failures and len(self._failures) >= _MAX_FAILURES:
            self._make_room()
        self._failures.setdefault(key, _Events()).add(event, join=True)
        sender = self._servers.known(self._directory.sender(stream.source.host))
        if sender is not None and self._directory.listener(str(stream.destination)) is not None:
            self._tried[sender] = event.last.time_ns

    def _make_room(self) -> None:
        """Drop the failures at addresses without a known server or, failing that, the oldest failures."""
        kept = {key: events for key, events in self._failures.items() if self._directory.listener(str(key[1]))}
        if len(kept) >= _MAX_FAILURES:
            kept = dict(list(kept.items())[_MAX_FAILURES // 2 :])
        self._failures = kept

    def _attributed(self) -> dict[tuple[Server, Server], list[_Events]]:
        """Return the failed connection attempts by sender and receiver, where both can be identified."""
        found: dict[tuple[Server, Server], list[_Events]] = {}
        for (host, destination), events in self._failures.items():
            last = events.kept[-1].last if events.kept else None
            names = self._directory.sender(host), self._directory.listener(str(destination), last)
            sender, receiver = map(self._servers.known, names)
            if sender is not None and receiver is not None and sender is not receiver:
                found.setdefault((sender, receiver), []).append(events)
        return found

    def has_left(self, host: str, port: int | None, now_ns: int) -> bool:
        """Whether the server that used to listen at this address or host is now running elsewhere.

        The server must have both an open connection and a recent message, because a dead host's connections appear to
        stay open.
        """
        server = self._servers.known(self._directory.gone_from(host, port))
        if server is None or server.last_seen is None or now_ns - server.last_seen.time_ns >= _ACTIVE_NS:
            return False
        return any(self._ends(stream)[0] is server for stream in self._streams.values())


def _fact(
    pair: tuple[Server, Server],
    paths: list[_Path],
    streams: list[Stream],
    failed: list[_Events],
    end: Place,
    since_ns: int | None,
    timed: bool,
) -> PathFact:
    parts = [path.events for path in paths] + failed
    events: list[PathEvent] = []
    firsts, cut, holes = [], [], []
    segments = sum(map(_segments_of, streams))
    for path in paths:
        recent = tail_since(path.events.kept, _last_of, since_ns, _MIN_POLLED_EVENTS)
        events += recent
        segments += path.segments
        if len(recent) < len(path.events.kept):
            cut.append(recent[0].place)
        if path.events.hole is not None:
            holes.append(path.events.hole)
        if path.first is not None:
            firsts.append(path.first)
    for part in failed:
        events += tail_since(part.kept, _last_of, since_ns, _MIN_POLLED_EVENTS)
    events.sort(key=_place_of)
    firsts += map(_place_of, events[:1])
    counts = parts[0].counts if len(parts) == 1 else sum((Counter(part.counts) for part in parts), Counter())
    sender, receiver = pair
    return PathFact(
        sender.name,
        receiver.name,
        counts.get("opened", 0),
        counts.get("refused", 0),
        counts.get("unanswered", 0),
        counts.get("reset", 0),
        counts.get("closed", 0),
        segments,
        counts.get("retransmissions", 0),
        counts.get("zero_window", 0),
        _round_trips(paths, streams).spread(1e9) if timed else None,
        tuple(events),
        min(firsts or [end]),
        max(cut + [last for _, last in holes], default=None),
        min(holes)[0] if holes and not cut else None,
    )


_last_of = attrgetter("last.time_ns")
_place_of = attrgetter("place")
_segments_of = attrgetter("segments")


def _round_trips(paths: Iterable[_Path], streams: Iterable[Stream]) -> Histogram:
    merged = Histogram()
    for path in paths:
        if path.round_trips is not None:
            merged.merge(path.round_trips)
    for stream in streams:
        if stream.round_trips is not None:
            merged.merge(stream.round_trips)
    return merged


def _resolved(pair: tuple[Server, Server]) -> tuple[Server, Server]:
    sender, receiver = pair
    return sender.resolved, receiver.resolved
