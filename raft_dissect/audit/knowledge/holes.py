"""The periods in which the capture is missing messages, and the connections that are affected."""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from operator import itemgetter
from typing import TYPE_CHECKING

from raft_dissect.cluster.replication.facts import loses_messages

if TYPE_CHECKING:
    from raft_dissect.audit.knowledge.coverage import Coverage
    from raft_dissect.values import Diagnostic

_MAX_HOLES = 4096
_end_of = itemgetter(1)


class Holes:
    def __init__(self) -> None:
        self._holes: list[tuple[int, int, Coverage]] = []  # start and end in nanoseconds, sorted by end
        self._too_many = False
        self._longest_ns = 0

    def add(self, coverage: Coverage, diagnostic: Diagnostic) -> None:
        """Record a diagnostic if it means that messages were lost."""
        if not loses_messages(diagnostic) and diagnostic.kind != "unfinished":
            return
        if len(self._holes) >= _MAX_HOLES:
            self._too_many = True
            return
        begin = diagnostic.place if diagnostic.gap is None else diagnostic.gap.before
        insort(self._holes, (begin.time_ns, diagnostic.place.time_ns, coverage), key=_end_of)
        self._longest_ns = max(self._longest_ns, diagnostic.place.time_ns - begin.time_ns)

    def overlap(self, first_ns: int, last_ns: int, coverage: Coverage | None = None) -> bool:
        """Whether messages are missing in this period, on the given connection or, if none is given, on any."""
        return self._too_many or any(coverage in (None, of) for of in self._between(first_ns, last_ns))

    def overlap_sender(self, first_ns: int, last_ns: int, sender: int | None) -> bool:
        """Whether the messages that are missing in this period could include any from `sender`."""
        return self._too_many or any(of.sender in (None, sender) for of in self._between(first_ns, last_ns))

    def _between(self, first_ns: int, last_ns: int) -> list[Coverage]:
        first = bisect_left(self._holes, first_ns, key=_end_of)
        last = bisect_right(self._holes, last_ns + self._longest_ns, key=_end_of)
        return [coverage for begin, _, coverage in self._holes[first:last] if begin <= last_ns]
