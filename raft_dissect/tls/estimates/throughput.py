"""Counts the bytes that a link carried in each recent second."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.values import Place

_MAX_SECONDS = 600


class Usage(NamedTuple):
    """The traffic of a link in one interval."""

    bytes: int
    first: Place | None
    """The first record; None if there was none."""


class _Second:
    __slots__ = ("bytes", "first", "number")

    def __init__(self, first: Place) -> None:
        self.number, self.first, self.bytes = first.time_ns // SECOND_NS, first, 0


class Throughput:
    """Per-second byte counts for the latest 600 seconds that had traffic."""

    __slots__ = ("_seconds",)

    def __init__(self) -> None:
        self._seconds: deque[_Second] = deque(maxlen=_MAX_SECONDS)

    def add(self, size: int, place: Place) -> None:
        """Count a record."""
        seconds = self._seconds
        if not seconds or place.time_ns // SECOND_NS > seconds[-1].number:
            seconds.append(_Second(place))
        seconds[-1].bytes += size

    def back_from(self, end_ns: int, step: int) -> Iterator[Usage]:
        """Yield the usage in each interval of `step` whole seconds before `end_ns`, going back in time indefinitely."""
        until = end_ns // SECOND_NS
        seconds = (second for second in reversed(self._seconds) if second.number < end_ns // SECOND_NS)
        second = next(seconds, None)
        while True:
            until -= step
            size, first = 0, None
            while second is not None and second.number >= until:
                size, first = size + second.bytes, second.first
                second = next(seconds, None)
            yield Usage(size, first)
