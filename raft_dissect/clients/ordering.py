"""A reorder buffer for items from several connections, which are processed with different delays."""

from __future__ import annotations

from bisect import bisect_right
from operator import itemgetter
from typing import TYPE_CHECKING, Generic, TypeVar

if TYPE_CHECKING:
    from raft_dissect.values import Place

T = TypeVar("T")
MAX_WAITING = 100_000
"""Maximum buffered items. Beyond this limit, the oldest are released early."""
MAX_WAITING_BYTES = 8 << 20
"""Maximum buffered bytes. Beyond this limit, all items are released early."""
_place, _size = itemgetter(0), itemgetter(2)


class InOrder(Generic[T]):
    """Releases items sorted by packet position. Items with the same position keep their order.

    Items are sorted on release, which is cheaper than a heap because they are nearly sorted already.
    """

    def __init__(self, wait_ns: int) -> None:
        self._wait_ns = wait_ns
        self._waiting: list[tuple[Place, T, int]] = []
        self._bytes = 0

    def add(self, place: Place, item: T, size: int = 0) -> None:
        """Buffer an item that holds `size` bytes of text and values."""
        self._waiting.append((place, item, size))
        self._bytes += size

    def until(self, now_ns: int | None) -> list[T]:
        """Remove and return the items that are at least `wait_ns` older than `now_ns`.

        If `now_ns` is None, all items are returned.
        """
        waiting = self._waiting
        waiting.sort(key=_place)
        n_ready = len(waiting)
        if now_ns is not None and self._bytes <= MAX_WAITING_BYTES:
            n_ready = bisect_right(waiting, now_ns - self._wait_ns, key=lambda entry: entry[0].time_ns)
            n_ready = max(n_ready, len(waiting) - MAX_WAITING)
        ready = [item for _, item, _ in waiting[:n_ready]]
        self._bytes -= sum(map(_size, waiting[:n_ready]))
        del waiting[:n_ready]
        return ready
