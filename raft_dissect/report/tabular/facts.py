"""The tables of the report: their rows, and the types of their columns."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from raft_dissect.cluster.facts import ClusterFacts
from raft_dissect.diagnosis.findings import Finding
from raft_dissect.report.annotations import annotation, item_type, names_servers
from raft_dissect.report.tables import ESTIMATED, TABLES, UNREADABLE
from raft_dissect.report.tabular.schema import Table, column_type, row_of
from raft_dissect.values import Diagnostic, Place

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from raft_dissect.report.tabular.schema import ColumnType, Schema
    from raft_dissect.report.times import Clock
    from raft_dissect.results.model import Report

_PARTS = {
    "refusals": ("elections", "refused"),
    "configurations": ("configurations", "servers"),
    "lag": ("replication", "lag"),
    "path_events": ("paths", "first_events"),
}
"""Tables whose rows are nested in facts: the list of facts, and the attribute that holds the rows."""
_PART_TYPES: dict[str, ColumnType] = {
    "time": "time",
    "frame": "int",
    "number": "int",
    **dict.fromkeys(("p50", "p95", "p99", "max"), "float"),
}
"""Types of the parts of a packet, stream or distribution. Other parts are text."""
_POSITIONS = ("term", "index", "old", "new", "rejected", "matched")
"""Name suffixes of the attributes that hold terms or log indexes."""


class Count(NamedTuple):
    """The number of messages of one type that a server sent to another."""

    message: str
    messages: int


def fact_table(report: Report, clock: Clock, name: str) -> Table:
    """Return one table of `TABLES` with typed columns."""
    schema = fact_schema(name)
    return Table(schema, (row_of(schema, record) for record in fact_records(report, clock, name, clock.nanoseconds)))


def fact_schema(name: str) -> Schema:
    """Return the columns of a table of `TABLES`. All tables except the diagnostics start with `cluster`."""
    columns = {column: _type(_owners(name), of) for column, of in TABLES[name].items()}
    return columns if name == "diagnostics" else {"cluster": "int", **columns}


def _owners(name: str) -> tuple[type, ...]:
    """Return the classes of the objects in each result of `_items`."""
    if name in ("findings", "diagnostics", "vantage"):
        return {"findings": (Finding,), "diagnostics": (Diagnostic,), "vantage": (ClusterFacts,)}[name]
    whole, parts = _PARTS.get(name, (name, None))
    fact = item_type(ClusterFacts, whole)
    part = (Count,) if name == "traffic" else (item_type(fact, parts),) if parts else ()
    return (*part, fact, ClusterFacts)


def _type(owners: Iterable[type], of: str) -> ColumnType:
    name, _, part = of.partition(".")
    owner = next(owner for owner in owners if hasattr(owner, name))
    hint = annotation(owner, name)
    if names_servers(owner, name) or getattr(hint, "__origin__", None) is tuple:
        return "text"
    if part:
        return _PART_TYPES.get(part, "text")
    type_ = column_type(hint)
    return "uint" if type_ == "int" and name.rpartition("_")[2] in _POSITIONS else type_


def fact_records(report: Report, clock: Clock, name: str, time: Callable[[int], object]) -> Iterator[dict[str, Any]]:
    """Yield the rows of a table of `TABLES` as dictionaries.

    Lists become tuples of strings, and the function `time` converts times.
    """
    values = _Values(clock, report.capture.files, time)
    columns = TABLES[name].items()
    for cluster, item in _numbered_items(report, name):
        empty = UNREADABLE if getattr(item[-1], "estimated", False) else ()
        yield {"cluster": cluster} | {
            column: None if column in empty else values.of(of, item) for column, of in columns
        }


def _numbered_items(report: Report, name: str) -> Iterator[tuple[int | None, Sequence[object]]]:
    if name == "findings":
        yield from ((finding.cluster + 1 if report.all_clusters else None, (finding,)) for finding in report.findings)
    elif name == "diagnostics":
        yield from ((None, (diagnostic,)) for diagnostic in report.capture.diagnostics)
    else:
        for number, facts in enumerate(report.all_clusters if name in ESTIMATED else report.clusters, start=1):
            yield from ((number, (*item, facts)) for item in _items(facts, name))


def _items(facts: ClusterFacts, name: str) -> Iterable[Sequence[object]]:
    """Return the source objects of each row: a fact, or a nested item with its fact."""
    if name == "traffic":
        return ((Count(*count), fact) for fact in facts.traffic for count in fact.messages.items())
    if name == "vantage":
        return [()]  # the cluster itself is the one row
    if name in _PARTS:
        whole, parts = _PARTS[name]
        return ((part, fact) for fact in getattr(facts, whole) for part in getattr(fact, parts))
    return ((fact,) for fact in getattr(facts, name))


class _Values:
    def __init__(self, clock: Clock, files: Sequence[str], time: Callable[[int], object]) -> None:
        self._clock = clock
        self._files = files
        self._time = time

    def of(self, of: str, item: Sequence[object]) -> object:
        """Return a column's value, from the first object in `item` that has the attribute."""
        name, _, part = of.partition(".")
        value = next(getattr(source, name) for source in item if hasattr(source, name))
        if type(value) is tuple:  # a list, not a named tuple
            return tuple(str(self._part(element, part, self._clock.iso)) for element in value)
        value = self._part(value, part, self._time)
        if isinstance(value, float):
            return round(value, 9)  # seconds, which are known to the nanosecond
        return value if value is None or isinstance(value, int) else str(value)

    def _part(self, value: Any, part: str, time: Callable[[int], object]) -> Any:
        if value is None or not part:
            return value
        if not isinstance(value, Place):
            return getattr(value, part)
        if part == "time":
            return time(value.time_ns)
        if part == "file":
            return self._files[value.file] if self._files else None
        if part == "file:frame" and len(self._files) > 1 and value.frame:
            return f"{value.file + 1}:{value.frame}"
        return value.frame or None  # frame 0 marks the end of the capture
