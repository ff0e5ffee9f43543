"""The terms of a log's entries, as runs of indexes with the same term."""

from __future__ import annotations

from bisect import bisect_right

_MOST_RUNS = 256
"""Runs that are kept; of a log with more the oldest entries are forgotten."""


class Runs:
    """The terms that are known of the entries of one log, some of which may not be known."""

    def __init__(self) -> None:
        self._starts: list[int] = []
        self._ends: list[int] = []
        self._terms: list[int] = []

    def _at(self, index: int) -> int:
        """The last run that does not begin behind an index, mostly the last of all; -1 if there is none."""
        last = len(self._starts) - 1
        return last if last < 0 or self._starts[last] <= index else bisect_right(self._starts, index) - 1

    def get(self, index: int) -> int | None:
        at = self._at(index)
        return self._terms[at] if at >= 0 and index <= self._ends[at] else None

    def missing(self, first: int, last: int, term: int) -> int:
        """How many entries from one index to another are not known; -1 if one of them is known to have another term."""
        missing = last - first + 1
        for begin, end, known in self.between(first, last):
            if known != term:
                return -1
            missing -= end - begin + 1
        return missing

    def fitting(self, first: int, last: int, term: int) -> list[tuple[int, int]]:
        """From one index to another, all entries but those that are known to have another term than this one."""
        if self.missing(first, last, term) >= 0:
            return [(first, last)]
        return [(index, index) for index in range(first, last + 1) if self.get(index) in (None, term)]

    def begun(self, term: int) -> int | None:
        """Where the last run begins, if it has this term."""
        return self._starts[-1] if self._terms and self._terms[-1] == term else None

    def put(self, index: int, term: int) -> None:
        """The entry at an index has a term, unless another one is known of it."""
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
        if len(starts) > _MOST_RUNS:
            del starts[0], ends[0], terms[0]

    def put_run(self, first: int, last: int, term: int) -> None:
        """The entries from one index to another have a term, unless another one is known of them."""
        if self._ends and self._ends[-1] == first - 1 and self._terms[-1] == term:
            self._ends[-1] = last
            return
        for index in range(first, last + 1):
            self.put(index, term)

    def between(self, first: int, last: int) -> list[tuple[int, int, int]]:
        """What is known from one index to another: first and last index of each run, and its term."""
        at = max(self._at(first), 0)
        found = []
        while at < len(self._starts) and self._starts[at] <= last:
            if self._ends[at] >= first:
                found.append((max(self._starts[at], first), min(self._ends[at], last), self._terms[at]))
            at += 1
        return found
