"""Counts and times the statements of dqlite's clients for the metrics."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.live.metrics.known import Waits
from raft_dissect.util.percentiles import Histogram

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from raft_dissect.clients import Statement
    from raft_dissect.util.percentiles import Cumulated

OUTCOMES = ("done", "failed", "locked", "interrupted", "unanswered")
"""The outcomes of a statement. `locked` means that it failed because another client held the write lock."""
KINDS = ("change", "query", "other")
PARTS = ("execution", "followers", "leader")


class ClientsKnown(NamedTuple):
    """An immutable copy of the statement counters at a tick."""

    outcomes: Mapping[str, int]
    bytes: int
    took: Mapping[str, Cumulated]
    """Latency in nanoseconds, by kind of statement."""
    waited: Mapping[str, Cumulated]
    """Write latency in nanoseconds, by phase."""


class ClientCounts:
    def __init__(self, bounds: Iterable[float]) -> None:
        """`bounds` are the upper bounds of the histogram buckets, in seconds."""
        self._outcomes: Counter[str] = Counter()
        self._bytes = 0
        self._took = {kind: Histogram() for kind in KINDS}
        self._waited = {part: Histogram() for part in PARTS}
        bounds = tuple(bounds)
        self._took_known, self._waited_known = Waits(bounds), Waits(bounds)

    def note(self, statements: Iterable[Statement]) -> None:
        for statement in statements:
            is_locked = statement.failure is not None and statement.failure.is_busy
            self._outcomes["locked" if is_locked else statement.outcome] += 1
            if statement.seconds is not None:
                self._took[_kind(statement)].add(round(statement.seconds * 1e9))
            if statement.write is not None:
                self._bytes += statement.write.bytes
            if statement.waits is not None:
                for part, seconds in zip(PARTS, statement.waits, strict=True):
                    self._waited[part].add(round(seconds * 1e9))

    def present(self) -> ClientsKnown:
        took = self._took_known.cumulated(self._took.items())
        waited = self._waited_known.cumulated(self._waited.items())
        return ClientsKnown(self._outcomes.copy(), self._bytes, took, waited)


def _kind(statement: Statement) -> str:
    if statement.rows is not None:
        return "query"
    sql = statement.understood
    return "change" if statement.write is not None or (sql is not None and sql.writes) else "other"
