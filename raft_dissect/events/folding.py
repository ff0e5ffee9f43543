"""Folds repetitive events in text output: the first few are shown, and the rest are summarized as counts.

An event that reports a lasting loss is never folded, and neither is the matching recovery event. A loss here means that
the cluster has no leader for longer than an election takes, or that it has lost its quorum, a server or a follower.
"""

from __future__ import annotations

from collections import Counter
from functools import cache
from operator import attrgetter
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.facts import Leadership
from raft_dissect.cluster.subjects import SUBJECTS
from raft_dissect.events.kinds import BEGINNINGS
from raft_dissect.util.units import NEVER_NS

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from raft_dissect.events.kinds import ClusterEvent
    from raft_dissect.values import Place

_MAX_SHOWN = 20
"""Number of events of one kind about the same servers that are shown before folding starts."""
_PAUSE_NS = 600_000_000_000
"""Folding stops once no similar event has occurred for this long."""
LASTING_NS = 10_000_000_000
"""A loss that lasts this long is always shown, no matter how many similar losses preceded it."""
_MINUTE_NS = 60_000_000_000
_MINUTES = 10
"""After this many consecutive one-minute summaries, the summary period is extended to this many minutes."""
RECOVERIES = {
    **dict.fromkeys(("leader", "leader_returned"), "leader_ended"),
    **{name: BEGINNINGS[name] for name in ("quorum_back", "server_back", "follower_returned")},
}
"""Maps each kind of recovery to the kind of loss that it ends."""
LOSSES = frozenset(RECOVERIES.values())
_GROUP_BY = ("kind", *SUBJECTS)
"""Events count as similar if their facts have equal values for these attributes."""


class Repetitions(NamedTuple):
    """A summary of folded events."""

    time_ns: int
    """The end of the summarized period, in nanoseconds since the epoch."""
    minutes: int
    """The length of the period."""
    kinds: Counter[str]
    """Number of folded events of each kind."""
    first: Place
    last: Place


class _Count:
    """A `Repetitions` summary that is still being counted."""

    __slots__ = ("first", "kinds", "last", "minutes", "time_ns")

    def __init__(self, place: Place, minutes: int) -> None:
        self.time_ns = place.time_ns + minutes * _MINUTE_NS
        self.minutes = minutes
        self.kinds: Counter[str] = Counter()
        self.first = self.last = place

    def add(self, kind: str, place: Place) -> None:
        """Count one event."""
        self.kinds[kind] += 1
        if place < self.first:
            self.first = place
        elif place > self.last:
            self.last = place


class _Loss(NamedTuple):
    event: ClusterEvent
    is_shown: bool


class Folding:
    """Decides which events to display, and counts the rest."""

    def __init__(self) -> None:
        self._alike: dict[tuple[object, ...], tuple[int, int]] = {}  # (count, time of the latest)
        self._losses: dict[tuple[object, ...], _Loss] = {}
        self._terms: dict[int, int] = {}  # cluster: its highest term with a leader
        self._counted: _Count | None = None
        self._in_a_row = 0
        """Number of summaries since the last long pause."""
        self._summarized_ns = 0
        """The time of the latest summary."""
        self._forgot_ns = 0

    def should_show(self, kind: str, place: Place, *about: object) -> bool:
        """Whether to show an item that is not a cluster event, such as an audit finding. Hidden items are counted.

        Items are similar if they have the same `kind` and `about`.
        """
        if self._is_new((kind, *about), place):
            return True
        self._count(kind, place)
        return False

    def take(self, event: ClusterEvent) -> Iterator[ClusterEvent]:
        """Consume an event, and yield the events to show now. These can include a loss that was held back."""
        fact: type = type(event.fact)
        alike = event.kind, event.cluster, _subject_of(fact)(event.fact)
        is_new = self._is_new(alike, event.place)
        if event.kind == "leader" and isinstance(event.fact, Leadership):
            self._terms[event.cluster] = max(event.fact.term, self._terms.get(event.cluster, 0))
        if event.kind in RECOVERIES:
            loss = self._losses.pop(topic_of(event), None)
            if loss is not None and event.place.time_ns - loss.event.place.time_ns >= LASTING_NS:
                yield from () if loss.is_shown else (loss.event,)
                is_new = True
            elif loss is not None and not loss.is_shown:
                self._count(loss.event.kind, loss.event.place)
        elif event.kind in LOSSES and not self._has_successor(event):
            loss = self._losses.setdefault(topic_of(event), _Loss(event, is_new))
            if loss.event is event and not is_new:
                return  # held back, and shown only if it lasts
        if is_new:
            yield event
        else:
            self._count(event.kind, event.place)

    def due_ns(self) -> int:
        """Return the time at which `advance_to` will next yield something, unless another event arrives first."""
        due_ns = NEVER_NS if self._counted is None else self._counted.time_ns
        for loss in self._losses.values():
            if not loss.is_shown:
                due_ns = min(due_ns, loss.event.place.time_ns + LASTING_NS)
        return due_ns

    def advance_to(self, now_ns: int, *, is_over: bool = False) -> Iterator[ClusterEvent | Repetitions]:
        """Advance the clock, and yield the lasting losses and summaries that are due. `is_over` flushes everything."""
        for topic, loss in list(self._losses.items()):
            if not loss.is_shown and (is_over or now_ns - loss.event.place.time_ns >= LASTING_NS):
                self._losses[topic] = loss._replace(is_shown=True)
                yield loss.event
        counted = self._counted
        if counted is not None and (is_over or now_ns >= counted.time_ns):
            self._counted, self._summarized_ns = None, now_ns
            self._in_a_row += 1
            until_ns = min(now_ns, counted.time_ns)
            yield Repetitions(until_ns, counted.minutes, counted.kinds, counted.first, counted.last)
        if now_ns - self._forgot_ns >= _PAUSE_NS:
            self._forgot_ns = now_ns
            self._alike = {key: entry for key, entry in self._alike.items() if now_ns - entry[1] < _PAUSE_NS}

    def _is_new(self, alike: tuple[object, ...], place: Place) -> bool:
        """Count an event, and return whether it should be shown because few similar events preceded it."""
        times, last_ns = self._alike.get(alike, (0, 0))
        if place.time_ns - last_ns >= _PAUSE_NS:
            times = 0
        self._alike[alike] = times + 1, place.time_ns
        return times < _MAX_SHOWN

    def _has_successor(self, event: ClusterEvent) -> bool:
        """Whether a leader has already been elected for a later term than the lost leader's."""
        return isinstance(event.fact, Leadership) and event.fact.term < self._terms.get(event.cluster, 0)

    def _count(self, kind: str, place: Place) -> None:
        counted = self._counted
        if counted is None:
            if place.time_ns - self._summarized_ns >= _PAUSE_NS:
                self._in_a_row = 0
            minutes = 1 if self._in_a_row < _MINUTES else _MINUTES
            counted = self._counted = _Count(place, minutes)
        counted.add(kind, place)


@cache
def _subject_of(fact: type) -> Callable[[object], object]:
    """Return a function that extracts the grouping attributes from facts of one type."""
    names = [name for name in _GROUP_BY if hasattr(fact, name)]
    return attrgetter(*names) if names else type


def topic_of(event: ClusterEvent) -> tuple[object, ...]:
    """Return the key that links a loss event to the matching recovery event."""
    fact = event.fact
    about = None if isinstance(fact, Leadership) else getattr(fact, "follower", getattr(fact, "server", None))
    return RECOVERIES.get(event.kind, event.kind), event.cluster, about
