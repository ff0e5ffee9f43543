"""Counts the bytes that a link carried in each recent second."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.util.units import NEVER_NS, SECOND_NS

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.values import Place

MAX_SECONDS = 600


class Usage(NamedTuple):
    """The traffic of a link in one interval."""

    bytes: int
    first: Place | None
    """The first record; None if there was none."""


class Throughput:
    """Per-second byte counts for the latest 600 seconds that had traffic."""

    __slots__ = ("_bytes", "_firsts", "_until_ns")

    def __init__(self) -> None:
        # Parallel columns, because an object for each second would cost more than its heartbeats.
        self._firsts: deque[Place] = deque(maxlen=MAX_SECONDS)
        self._bytes: deque[int] = deque(maxlen=MAX_SECONDS)
        self._until_ns = -NEVER_NS
        """The end of the latest second."""

    def add(self, size: int, place: Place) -> None:
        """Count a record."""
        time_ns = place.time_ns
        if time_ns < self._until_ns:
            self._bytes[-1] += size
        else:
            self._until_ns = (time_ns // SECOND_NS + 1) * SECOND_NS
            self._firsts.append(place)
            self._bytes.append(size)

    def peak(self) -> int:
        """Return the bytes of the busiest second."""
        return max(self._bytes, default=0)

    def intervals_before(self, end_ns: int, step: int) -> int:
        """Return how many intervals of `step` seconds before `end_ns` reach back to the oldest count."""
        return max(0, (end_ns - self._firsts[0].time_ns) // (step * SECOND_NS) + 1) if self._firsts else 0

    def back_from(self, end_ns: int, step: int) -> Iterator[Usage]:
        """Yield the usage in each interval of `step` whole seconds before `end_ns`, going back in time indefinitely."""
        whole_ns = since_ns = end_ns - end_ns % SECOND_NS
        columns = zip(reversed(self._firsts), reversed(self._bytes), strict=True)
        seconds = ((place, count) for place, count in columns if place.time_ns < whole_ns)
        place, count = next(seconds, (None, 0))
        while True:
            since_ns -= step * SECOND_NS
            size, first = 0, None
            while place is not None and place.time_ns >= since_ns:
                size, first = size + count, place
                place, count = next(seconds, (None, 0))
            yield Usage(size, first)
