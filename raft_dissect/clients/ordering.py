"""Puts in order what comes from several connections, which are heard at different paces."""

from __future__ import annotations

from bisect import bisect_right
from operator import itemgetter
from typing import TYPE_CHECKING, Generic, TypeVar

if TYPE_CHECKING:
    from raft_dissect.values import Place

T = TypeVar("T")
MAX_WAITING = 100_000
"""Items that wait at a time; past it, the oldest are released early."""
MAX_WAITING_BYTES = 8 << 20
"""Bytes of the items that wait at a time; past it, all items are released early."""
_place, _size = itemgetter(0), itemgetter(2)


class InOrder(Generic[T]):
    """Puts items in the order of their places; what has the same place stays as it came.

    They are sorted when somebody asks for them: they nearly are already, which makes that cheaper than a heap.
    """

    def __init__(self, wait_ns: int) -> None:
        self._wait_ns = wait_ns
        self._waiting: list[tuple[Place, T, int]] = []
        self._bytes = 0

    def add(self, place: Place, item: T, size: int = 0) -> None:
        """`size` is the bytes of text and values that the item holds."""
        self._waiting.append((place, item, size))
        self._bytes += size

    def until(self, now_ns: int | None) -> list[T]:
        """Take those before which nothing comes any more at this time; with None all."""
        waiting = self._waiting
        waiting.sort(key=_place)
        n_ready = len(waiting)
        if now_ns is not None and self._bytes <= MAX_WAITING_BYTES:
            n_ready = bisect_right(waiting, now_ns - self._wait_ns, key=lambda one: one[0].time_ns)
            n_ready = max(n_ready, len(waiting) - MAX_WAITING)
        ready = [item for _, item, _ in waiting[:n_ready]]
        self._bytes -= sum(map(_size, waiting[:n_ready]))
        del waiting[:n_ready]
        return ready
