"""A bounded map from log index to term."""

from __future__ import annotations

_NO_TERMS: dict[int, int] = {}
"""Shared by all instances that have only one run, to save memory. Never written to."""


class RecentTerms:
    """The terms of the most recently recorded log indexes. Retains between `size` and twice `size` indexes."""

    __slots__ = ("_first", "_last", "_new", "_old", "_run", "_size")

    def __init__(self, size: int) -> None:
        self._size = size
        self._new = self._old = _NO_TERMS
        # The latest indexes usually form one run with the same term, which is stored as its two ends.
        self._first = 0
        self._last = -1
        self._run = -1

    def remember(self, index: int, term: int) -> None:
        if term == self._run:
            last = self._last
            if index == last + 1:
                self._last = index
                return
            if self._first <= index <= last:
                return
        self._end_run()
        self._first = self._last = index
        self._run = term

    def _end_run(self) -> None:
        if self._last < self._first:
            return
        if self._new is _NO_TERMS:
            self._new = {}
        new, term = self._new, self._run
        for index in range(max(self._first, self._last - self._size), self._last + 1):
            new[index] = term
            if len(new) > self._size:
                self._old = new
                new = self._new = {}

    def term(self, index: int) -> int | None:
        if self._first <= index <= self._last:
            return self._run
        term = self._new.get(index)
        return self._old.get(index) if term is None else term
