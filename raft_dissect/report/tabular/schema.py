"""The column types, and how they are derived from the type annotations of facts."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Literal, NamedTuple, get_args, get_origin

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

ColumnType = Literal["text", "int", "uint", "float", "bool", "time"]
"""`int` and `uint` have 64 bits. `uint` is for terms and log indexes, which can use all 64 bits on the wire.

Server ids are `text`, because data frames convert an integer column with nulls to floats, which rounds the ids.
"""
Schema = dict[str, ColumnType]
Row = tuple[Any, ...]
"""One value for each column of a schema, or None. A `time` is in nanoseconds since the Unix epoch."""

PLACE: Schema = {"time": "time", "time_ns": "int", "frame": "int", "file": "text"}
"""The first columns of messages, events and statements."""
_SCALARS: dict[object, ColumnType] = {bool: "bool", int: "int", float: "float"}


class Table(NamedTuple):
    schema: Schema
    rows: Iterable[Row]


def column_type(hint: object) -> ColumnType:
    """Return the column type for an annotation. Everything except numbers and booleans is text."""
    options = [hint] if get_origin(hint) in (None, tuple) else [arg for arg in get_args(hint) if arg is not type(None)]
    return _SCALARS.get(options[0], "text") if len(options) == 1 else "text"


def row_of(schema: Schema, record: Mapping[str, Any]) -> Row:
    """Return a record's values in schema order. A list in a text column is joined with spaces."""
    return tuple([_text(record.get(name)) if type_ == "text" else record.get(name) for name, type_ in schema.items()])


def placed(record: dict[str, Any], file: str | None) -> dict[str, Any]:
    """Adapt a JSON record to `PLACE`: `time` becomes an integer, and `file` is always present."""
    record.update(time=record["time_ns"], file=file)
    return record


def _text(value: object) -> str | None:
    if value is None or type(value) is str:
        return value
    return " ".join(map(str, value)) if type(value) in (tuple, list) else str(value)  # type: ignore[call-overload]  # one of the two
