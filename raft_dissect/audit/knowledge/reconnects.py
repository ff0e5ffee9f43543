"""Detects reconnect storms, and records how their connections ended."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.audit.knowledge.pairs import MAX_PAIRS
from raft_dissect.util.bounded import get_or_create, put_last
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Hashable, Sequence

    from raft_dissect.audit.knowledge.coverage import Coverage
    from raft_dissect.values import Place

RETRY_NS = 1_000_000_000
"""How long every release waits before it retries a failed connection."""
STORM_CONNECTIONS = 5
"""The number of connections within `WITHIN_NS` that counts as a storm.

Normal behaviour produces at most four: the failed connection, an immediate retry and two timed retries.
"""
WITHIN_NS = 2 * RETRY_NS
_MAX_KEPT = 1000
"""Maximum number of connections per storm whose outcome is retained; further ones are only counted."""


class Attempt:
    """One connection, or an attempt to open one."""

    __slots__ = ("coverage", "outcome", "place")

    def __init__(self, place: Place, outcome: str = "open", coverage: Coverage | None = None) -> None:
        self.place = place
        self.outcome = outcome
        """`open` at first, and later `refused` or `ended`."""
        self.coverage = coverage

    @property
    def messages(self) -> int:
        return 0 if self.coverage is None else self.coverage.messages

    @property
    def last(self) -> str:
        """The type name of the connection's last message; empty if it had none."""
        return table.MESSAGE_NAMES[self.coverage.last_type] if self.coverage and self.coverage.messages else ""


class Storm:
    """A series of connections opened in quick succession."""

    def __init__(self, attempts: Sequence[Attempt]) -> None:
        self.attempts = list(attempts)
        self.count = len(self.attempts)
        self.last = max(attempt.place for attempt in attempts)

    def add(self, attempt: Attempt) -> None:
        self.count += 1
        self.last = max(self.last, attempt.place)
        if len(self.attempts) < _MAX_KEPT:
            self.attempts.append(attempt)

    @property
    def first(self) -> Place:
        return min(attempt.place for attempt in self.attempts)

    @property
    def seconds(self) -> float:
        return (self.last.time_ns - self.first.time_ns) / 1e9

    @property
    def cause(self) -> Cause:
        """The most common outcome of the storm's connections."""
        outcomes = Counter(attempt.outcome for attempt in self.attempts if attempt.outcome != "open")
        outcome = outcomes.most_common(1)[0][0] if outcomes else "open"
        alike = [attempt for attempt in self.attempts if attempt.outcome == outcome]
        last = Counter(attempt.last for attempt in alike if attempt.last).most_common(1)
        most = max(attempt.messages for attempt in alike)
        return Cause(outcome, len(alike), most, last[0][0] if last else "")


class Cause(NamedTuple):
    """How the connections of a storm typically ended."""

    outcome: str
    """The most common `Attempt.outcome`."""
    times: int
    messages: int
    """The highest number of messages on any connection with that outcome."""
    last: str
    """The most common type of the connections' last messages; empty if there were no messages."""


class _Pair:
    __slots__ = ("latest", "storm")

    def __init__(self) -> None:
        self.latest: list[Attempt] = []
        self.storm: Storm | None = None


class Reconnects:
    """Counts the connections for each source and destination."""

    def __init__(self) -> None:
        self._pairs: dict[Hashable, _Pair] = {}

    def attempt(self, key: Hashable, attempt: Attempt) -> Storm | None:
        """Record a connection, and return the storm that it starts, if any."""
        pair = get_or_create(self._pairs, key, _Pair, MAX_PAIRS)
        put_last(pair.latest, attempt, STORM_CONNECTIONS)
        if pair.storm is not None:
            pair.storm.add(attempt)
            return None
        begun = min(recent.place.time_ns for recent in pair.latest)
        if len(pair.latest) < STORM_CONNECTIONS or attempt.place.time_ns - begun > WITHIN_NS:
            return None
        pair.storm = Storm(pair.latest)
        return pair.storm

    def storms(self, key: Hashable) -> bool:
        pair = self._pairs.get(key)
        return pair is not None and pair.storm is not None

    def over(self, key: Hashable) -> None:
        pair = self._pairs.get(key)
        if pair is not None:
            pair.storm = None
            pair.latest.clear()
