"""The report as CSV: one table for each kind of fact."""

from __future__ import annotations

import csv
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.report.tables import ESTIMATED, TABLES, UNREADABLE
from raft_dissect.util.escape import cell
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Sequence
    from typing import Any, TextIO

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.report.tables import Columns
    from raft_dissect.report.times import Clock
    from raft_dissect.results.model import Report

_PARTS = {
    "refusals": ("elections", "refused"),
    "configurations": ("configurations", "servers"),
    "lag": ("replication", "lag"),
    "path_events": ("paths", "first_events"),
}
"""Tables whose rows are parts of facts: which facts, and the attribute with their parts."""


class Count(NamedTuple):
    """How many messages of one name a server sent to another."""

    message: str
    messages: int


def write_table(report: Report, clock: Clock, name: str, file: TextIO) -> None:
    """Write a table of `TABLES` with a head; times are ISO 8601 in the clock's time zone, durations seconds."""
    writer = csv.writer(file, lineterminator="\n")
    several = len(report.capture.files) > 1
    row_of = _Row(clock, report.capture.files if several else (), TABLES[name])
    of_capture = {"findings": report.findings, "diagnostics": report.capture.diagnostics}
    if name in of_capture:
        writer.writerow(row_of.head())
        writer.writerows(row_of.cells((item,)) for item in of_capture[name])
        return
    writer.writerow(["cluster", *row_of.head()])
    for number, facts in enumerate(report.all_clusters if name in ESTIMATED else report.clusters, start=1):
        empty = UNREADABLE if facts.estimated else ()
        writer.writerows([number, *row_of.cells((*item, facts), empty)] for item in _items(facts, name))


def _items(facts: ClusterFacts, name: str) -> Iterable[Sequence[object]]:
    """What the rows of a table of a cluster are made of: facts, or parts of facts with the whole."""
    if name == "traffic":
        return ((Count(*count), fact) for fact in facts.traffic for count in fact.messages.items())
    if name == "vantage":
        return [()]  # the cluster itself is the one row
    if name in _PARTS:
        whole, parts = _PARTS[name]
        return ((part, fact) for fact in getattr(facts, whole) for part in getattr(fact, parts))
    return ((fact,) for fact in getattr(facts, name))


class _Row:
    def __init__(self, clock: Clock, files: Sequence[str], columns: Columns) -> None:
        self._clock = clock
        self._files = files
        self._columns = columns if files else {name: of for name, of in columns.items() if name != "file"}

    def head(self) -> list[str]:
        return list(self._columns)

    def cells(self, item: Sequence[object], empty: Collection[str] = ()) -> list[object]:
        """The cells of one row; of several objects the first one that has an attribute gives it."""
        return [cell(None if name in empty else self._value(of, item)) for name, of in self._columns.items()]

    def _value(self, of: str, item: Sequence[object]) -> object:
        name, _, part = of.partition(".")
        value = next(getattr(one, name) for one in item if hasattr(one, name))
        if type(value) is tuple:  # a list, and not a value whose parts have names
            return tuple(str(self._part(one, part)) for one in value)
        value = self._part(value, part)
        if isinstance(value, float):
            return round(value, 9)  # seconds, which are known to the nanosecond
        return value if value is None or isinstance(value, int) else str(value)

    def _part(self, value: Any, part: str) -> Any:
        if value is None or not part:
            return value
        if not isinstance(value, Place):
            return getattr(value, part)
        if part == "time":
            return self._clock.iso(value.time_ns)
        if part == "file":
            return self._files[value.file]
        if part == "file:frame" and self._files:
            return f"{value.file + 1}:{value.frame}"
        return value.frame or None  # the end of the capture is no packet
