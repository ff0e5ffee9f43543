"""Repetitions folded for people: of what happens again and again the first are told, and then how many more there were.

What lasts is never folded away: that a cluster has lost its leader for longer than it takes to elect another, and that
it has one again; and the same of a majority, of a server and of a follower.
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

_TOLD = 20
"""Events of one kind about the same servers that are told before others are counted."""
_PAUSE_NS = 600_000_000_000
"""Nanoseconds without any after which they are told again."""
LASTING_NS = 10_000_000_000
"""Nanoseconds after which a loss is told, however many there were before."""
_MINUTE_NS = 60_000_000_000
_MINUTES = 10
"""Minutes of which each has a count of its own; after them ten have one together."""
RECOVERIES = {
    **dict.fromkeys(("leader", "leader_returned"), "leader_ended"),
    **{name: BEGINNINGS[name] for name in ("quorum_back", "server_back", "follower_returned")},
}
"""By the events that make up for a loss, the loss."""
LOSSES = frozenset(RECOVERIES.values())
_ALIKE = ("kind", *SUBJECTS)
"""Attributes of facts that tell which events are alike."""


class Repetitions(NamedTuple):
    """Events that were not told one by one."""

    time_ns: int
    """Up to when they are counted, in nanoseconds since the epoch."""
    minutes: int
    """For how long."""
    kinds: Counter[str]
    """How many there were of each of `KINDS`."""
    first: Place
    last: Place


class _Count:
    """`Repetitions` that are still counted."""

    __slots__ = ("first", "kinds", "last", "minutes", "time_ns")

    def __init__(self, place: Place, minutes: int) -> None:
        self.time_ns = place.time_ns + minutes * _MINUTE_NS
        self.minutes = minutes
        self.kinds: Counter[str] = Counter()
        self.first = self.last = place

    def add(self, kind: str, place: Place) -> None:
        """Count one more."""
        self.kinds[kind] += 1
        if place < self.first:
            self.first = place
        elif place > self.last:
            self.last = place


class _Loss(NamedTuple):
    event: ClusterEvent
    is_told: bool


class Folding:
    """Takes events as they are told, and says which of them a person needs to see."""

    def __init__(self) -> None:
        self._alike: dict[tuple[object, ...], tuple[int, int]] = {}  # how many there were, and when the last one was
        self._losses: dict[tuple[object, ...], _Loss] = {}
        self._terms: dict[int, int] = {}  # by cluster: the last one that had a leader
        self._counted: _Count | None = None
        self._in_a_row = 0
        """Counts that were told without a pause."""
        self._told_ns = 0
        """Up to when there was a count last."""
        self._forgot_ns = 0

    def tells(self, kind: str, place: Place, *about: object) -> bool:
        """Whether to tell something that is no event of a cluster, such as a finding: few like it were told.

        Those are alike that are about the same. What is not told is counted.
        """
        if self._is_new((kind, *about), place):
            return True
        self._count(kind, place)
        return False

    def take(self, event: ClusterEvent) -> Iterator[ClusterEvent]:
        """What there is to tell at once when something happens."""
        fact: type = type(event.fact)
        alike = event.kind, event.cluster, _subject_of(fact)(event.fact)
        is_new = self._is_new(alike, event.place)
        if event.kind == "leader" and isinstance(event.fact, Leadership):
            self._terms[event.cluster] = max(event.fact.term, self._terms.get(event.cluster, 0))
        if event.kind in RECOVERIES:
            loss = self._losses.pop(topic_of(event), None)
            if loss is not None and event.place.time_ns - loss.event.place.time_ns >= LASTING_NS:
                yield from () if loss.is_told else (loss.event,)
                is_new = True
            elif loss is not None and not loss.is_told:
                self._count(loss.event.kind, loss.event.place)
        elif event.kind in LOSSES and not self._is_followed(event):
            loss = self._losses.setdefault(topic_of(event), _Loss(event, is_new))
            if loss.event is event and not is_new:
                return  # it is told if it lasts
        if is_new:
            yield event
        else:
            self._count(event.kind, event.place)

    def due_ns(self) -> int:
        """When `pass_to` will have something to tell, if nothing happens before."""
        due = [loss.event.place.time_ns + LASTING_NS for loss in self._losses.values() if not loss.is_told]
        if self._counted is not None:
            due.append(self._counted.time_ns)
        return min(due, default=NEVER_NS)

    def pass_to(self, now_ns: int, *, is_over: bool = False) -> Iterator[ClusterEvent | Repetitions]:
        """What there is to tell when time has passed; when it `is_over`, also what would have waited."""
        for topic, loss in list(self._losses.items()):
            if not loss.is_told and (is_over or now_ns - loss.event.place.time_ns >= LASTING_NS):
                self._losses[topic] = loss._replace(is_told=True)
                yield loss.event
        counted = self._counted
        if counted is not None and (is_over or now_ns >= counted.time_ns):
            self._counted, self._told_ns = None, now_ns
            self._in_a_row += 1
            until_ns = min(now_ns, counted.time_ns)
            yield Repetitions(until_ns, counted.minutes, counted.kinds, counted.first, counted.last)
        if now_ns - self._forgot_ns >= _PAUSE_NS:
            self._forgot_ns = now_ns
            self._alike = {key: one for key, one in self._alike.items() if now_ns - one[1] < _PAUSE_NS}

    def _is_new(self, alike: tuple[object, ...], place: Place) -> bool:
        """Whether few of those that are alike came before."""
        times, last_ns = self._alike.get(alike, (0, 0))
        if place.time_ns - last_ns >= _PAUSE_NS:
            times = 0
        self._alike[alike] = times + 1, place.time_ns
        return times < _TOLD

    def _is_followed(self, event: ClusterEvent) -> bool:
        """Whether somebody leads a later term than the leader that was lost."""
        return isinstance(event.fact, Leadership) and event.fact.term < self._terms.get(event.cluster, 0)

    def _count(self, kind: str, place: Place) -> None:
        counted = self._counted
        if counted is None:
            if place.time_ns - self._told_ns >= _PAUSE_NS:
                self._in_a_row = 0
            minutes = 1 if self._in_a_row < _MINUTES else _MINUTES
            counted = self._counted = _Count(place, minutes)
        counted.add(kind, place)


@cache
def _subject_of(fact: type) -> Callable[[object], object]:
    """Gives of facts of a type what is the same in those that are alike."""
    names = [name for name in _ALIKE if hasattr(fact, name)]
    return attrgetter(*names) if names else type


def topic_of(event: ClusterEvent) -> tuple[object, ...]:
    """What is lost with an event, or there again."""
    fact = event.fact
    about = None if isinstance(fact, Leadership) else getattr(fact, "follower", getattr(fact, "server", None))
    return RECOVERIES.get(event.kind, event.kind), event.cluster, about
