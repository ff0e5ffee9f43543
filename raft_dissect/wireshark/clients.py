"""dqlite's client protocol for the Wireshark dissector: its filter fields, and the table that is converted to Lua."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.wire import client_table as table
from raft_dissect.wireshark.filters import Filter

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.wire.table import Field

_TYPES = {"text": "string", "blob": "bytes", "unused": "bytes"}
_NOT_SHOWN = ("parameters", "parameters32", "rows", "rows_before_error", "list")
"""The kinds of container fields. The dissector shows their items, but not the containers themselves."""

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
"""Fields that the dissector derives, in addition to those of the table."""
NAMES = {
    "dqlite.request": {message.number: message.name for message in table.REQUESTS},
    "dqlite.response": {message.number: message.name for message in table.RESPONSES},
    "dqlite.role": table.ROLES,
}
"""Value names of the enum fields."""


def _places() -> Iterator[tuple[str, Field]]:
    """Yield every field of the table, including list items, with the name of its message."""
    for field in table.CLIENT_HEAD:
        if field.name in ("words", "schema"):
            yield "every message", field
    for message in (*table.REQUESTS, *table.RESPONSES):
        for form in message.forms:
            for field in form.fields:
                yield from ((message.name, each) for each in (field, *field.items) if each.kind not in _NOT_SHOWN)


def client_filters() -> list[Filter]:
    """Return all fields of the client protocol, the derived ones first."""
    by_name: dict[str, list[tuple[str, Field]]] = {}
    for where, field in _places():
        by_name.setdefault(field.name, []).append((where, field))
    found = []
    for name, places in by_name.items():
        meanings = dict.fromkeys(field.meaning for _, field in places)
        locations = dict.fromkeys(where for where, _ in places)
        type_ = _TYPES.get(places[0][1].kind, "uint64")
        found.append(Filter(f"dqlite.{name}", type_, "; or ".join(meanings), ", ".join(locations)))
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
        item.number: {
            "name": item.name,
            "forms": [
                {"schema": form.schema, "fields": [_field(field) for field in form.fields]}
                for form in item.forms
                if not form.legacy
            ],
        }
        for item in messages
    }


def client_tables() -> dict[str, object]:
    """Return the table of the client protocol as plain values."""
    return {
        "requests": _messages(table.REQUESTS),
        "responses": _messages(table.RESPONSES),
        "fields": [
            {
                "name": item.name,
                "type": item.type,
                "title": item.label,
                "values": NAMES.get(item.name),
                "meaning": item.meaning,
            }
            for item in client_filters()
        ],
    }
