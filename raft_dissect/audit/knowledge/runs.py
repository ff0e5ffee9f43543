"""Run-length encoding of the terms in a log."""

from __future__ import annotations

from bisect import bisect_right

_MAX_RUNS = 256
"""Maximum number of runs to retain; those with the lowest indexes are evicted first."""


class Runs:
    """Maps a log's indexes to their terms. The terms of some indexes may be unknown."""

    def __init__(self) -> None:
        self._starts: list[int] = []
        self._ends: list[int] = []
        self._terms: list[int] = []

    def _at(self, index: int) -> int:
        """Return the position of the last run that starts at or before `index`; -1 if there is none."""
        last = len(self._starts) - 1
        return last if last < 0 or self._starts[last] <= index else bisect_right(self._starts, index) - 1

    def get(self, index: int) -> int | None:
        at = self._at(index)
        return self._terms[at] if at >= 0 and index <= self._ends[at] else None

    def missing(self, first: int, last: int, term: int) -> int:
        """Count the unknown entries from `first` to `last`; -1 if any is known to have a different term."""
        missing = last - first + 1
        for begin, end, known in self.between(first, last):
            if known != term:
                return -1
            missing -= end - begin + 1
        return missing

    def allows(self, index: int, term: int) -> bool:
        """Whether the entry at `index` can have this term, given that terms never decrease along a log."""
        at = self._at(index)
        if at >= 0 and index <= self._ends[at]:
            return self._terms[at] == term
        return (at < 0 or self._terms[at] <= term) and (at + 1 == len(self._terms) or term <= self._terms[at + 1])

    def fitting(self, first: int, last: int, term: int) -> list[tuple[int, int]]:
        """Return the subranges of `first` to `last` whose term is either `term` or unknown."""
        if self.missing(first, last, term) >= 0:
            return [(first, last)]
        return [(index, index) for index in range(first, last + 1) if self.get(index) in (None, term)]

    def begun(self, term: int) -> int | None:
        """Return the first index of the last run, if that run has this term."""
        return self._starts[-1] if self._terms and self._terms[-1] == term else None

    def put(self, index: int, term: int) -> None:
        """Set the term of an index, unless it already has one."""
        starts, ends, terms = self._starts, self._ends, self._terms
        at = self._at(index)
        if at >= 0 and index <= ends[at]:
            return
        if at >= 0 and index == ends[at] + 1 and term == terms[at]:
            ends[at] = index
        else:
            at += 1
            starts.insert(at, index)
            ends.insert(at, index)
            terms.insert(at, term)
        if at + 1 < len(starts) and starts[at + 1] == index + 1 and terms[at + 1] == term:
            ends[at] = ends.pop(at + 1)
            del starts[at + 1], terms[at + 1]
        if len(starts) > _MAX_RUNS:
            del starts[0], ends[0], terms[0]

    def put_run(self, first: int, last: int, term: int) -> None:
        """Set the term of indexes `first` to `last`, except for those that already have one."""
        if self._ends and self._ends[-1] == first - 1 and self._terms[-1] == term:
            self._ends[-1] = last
            return
        for index in range(first, last + 1):
            self.put(index, term)

    def between(self, first: int, last: int) -> list[tuple[int, int, int]]:
        """Return (first index, last index, term) for each known run from `first` to `last`."""
        at = max(self._at(first), 0)
        found = []
        while at < len(self._starts) and self._starts[at] <= last:
            if self._ends[at] >= first:
                found.append((max(self._starts[at], first), min(self._ends[at], last), self._terms[at]))
            at += 1
        return found
