"""Committed entries, and the last committed entry as of each term."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.util.bounded import MAX_TERMS

if TYPE_CHECKING:
    from raft_dissect.values import Place


class CommittedEntry(NamedTuple):
    """An entry that is known to be committed."""

    log_index: int
    term: int
    leader: int
    """The leader whose commit index covers the entry."""
    leader_term: int
    """That leader's term. Every leader of a later term must have the entry."""
    place: Place

    @property
    def position(self) -> tuple[int, int]:
        """(term, index), the key by which Raft compares logs."""
        return self.term, self.log_index


class LastCommitted:
    """For each term in which the commit index advanced, the last entry committed in that term."""

    def __init__(self) -> None:
        self._terms: list[int] = []
        self._last: list[CommittedEntry] = []

    def put(self, committed: CommittedEntry) -> None:
        terms, last, index = self._terms, self._last, committed.log_index
        begin = end = bisect_right(terms, committed.leader_term)
        if begin and last[begin - 1].log_index >= index:
            return
        if begin and terms[begin - 1] == committed.leader_term:
            begin -= 1
        while end < len(last) and last[end].log_index <= index:
            end += 1
        terms[begin:end], last[begin:end] = [committed.leader_term], [committed]
        if len(terms) > MAX_TERMS:
            del terms[0], last[0]

    def before(self, term: int) -> CommittedEntry | None:
        """Return the last entry committed by leaders of lower terms; None if none is known."""
        at = bisect_left(self._terms, term)
        return self._last[at - 1] if at else None
