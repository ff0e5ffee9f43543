"""dqlite's client protocol for the Wireshark dissector: its fields, and its table as a value that Lua can have."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.wire import client_table as table
from raft_dissect.wireshark.filters import Filter

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.wire.table import Field

_TYPES = {"text": "string", "blob": "bytes", "unused": "bytes"}
_NOT_SHOWN = ("parameters", "parameters32", "rows", "rows_before_error", "list")
"""Kinds that are shown by what is in them."""

GENERATED = (
    Filter("dqlite.request", "uint8", "request type", "requests"),
    Filter("dqlite.response", "uint8", "response type", "responses"),
    Filter("dqlite.parameter", "string", "value of a parameter", "EXEC, QUERY, EXEC_SQL, QUERY_SQL"),
    Filter("dqlite.row", "string", "values of a row", "ROWS, FAILURE"),
    Filter("dqlite.n_rows", "uint64", "number of rows in this response", "ROWS, FAILURE"),
    Filter("dqlite.response_in", "framenum", "frame of the response", "requests", "Response in"),
    Filter("dqlite.response_to", "framenum", "frame of the request", "responses", "Response to"),
    Filter("dqlite.response_time", "relative_time", "time since the request", "responses"),
)
"""What the dissector says beside the fields of the table."""
NAMES = {
    "dqlite.request": {one.number: one.name for one in table.REQUESTS},
    "dqlite.response": {one.number: one.name for one in table.RESPONSES},
    "dqlite.role": table.ROLES,
}
"""Of fields whose values have names."""


def _places() -> Iterator[tuple[str, Field]]:
    """Every field of the table with the message that has it, items of lists included."""
    for field in table.CLIENT_HEAD:
        if field.name in ("words", "schema"):
            yield "every message", field
    for message in (*table.REQUESTS, *table.RESPONSES):
        for form in message.forms:
            for field in form.fields:
                yield from ((message.name, each) for each in (field, *field.items) if each.kind not in _NOT_SHOWN)


def client_filters() -> list[Filter]:
    """All fields of the client protocol, those of the table last."""
    by_name: dict[str, list[tuple[str, Field]]] = {}
    for where, field in _places():
        by_name.setdefault(field.name, []).append((where, field))
    found = []
    for name, places in by_name.items():
        meanings = dict.fromkeys(field.meaning for _, field in places)
        wheres = dict.fromkeys(where for where, _ in places)
        type_ = _TYPES.get(places[0][1].kind, "uint64")
        found.append(Filter(f"dqlite.{name}", type_, "; or ".join(meanings), ", ".join(wheres)))
    return [*GENERATED, *found]


def _field(field: Field) -> dict[str, object]:
    return {
        "name": f"dqlite.{field.name}",
        "size": field.size or None,
        "kind": field.kind,
        "items": [_field(item) for item in field.items] or None,
    }


def _messages(messages: tuple[table.ClientMessageType, ...]) -> dict[int, object]:
    return {
        one.number: {
            "name": one.name,
            "forms": [
                {"schema": form.schema, "fields": [_field(field) for field in form.fields]}
                for form in one.forms
                if not form.legacy
            ],
        }
        for one in messages
    }


def client_tables() -> dict[str, object]:
    """The table of the client protocol."""
    return {
        "requests": _messages(table.REQUESTS),
        "responses": _messages(table.RESPONSES),
        "fields": [
            {
                "name": one.name,
                "type": one.type,
                "title": one.label,
                "values": NAMES.get(one.name),
                "meaning": one.meaning,
            }
            for one in client_filters()
        ],
    }
