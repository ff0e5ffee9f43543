"""The table of messages: the scalar keys of `messages --json`, and one column for each field of the wire table."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.report.tabular.schema import PLACE, Table, placed, row_of
from raft_dissect.values import Message
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from raft_dissect.report.records import MessageRecords
    from raft_dissect.report.tabular.schema import ColumnType, Row, Schema
    from raft_dissect.values import Event


def _wire_columns() -> Iterator[tuple[str, ColumnType]]:
    """Yield the name and type of each header field, over all messages and layouts."""
    for field in (field for message in table.MESSAGES for form in message.forms for field in form.fields):
        if field.kind in ("bits", "boolean"):
            yield from ((name, "bool") for name in field.bits or (field.name,))
        elif field.name == "candidate_id":
            yield field.name, "text"
        elif field.kind in ("uint", "count"):
            yield field.name, "uint"


ENDS: Schema = {
    "src": "text",
    "dst": "text",
    "stream": "int",
    "sender_id": "text",
    "sender_address": "text",
    "receiver_id": "text",
    "sender_known_by": "text",
    "handshake": "text",
}
"""The columns that depend on the stream alone."""
CONTENT: Schema = {
    "message": "text",
    "dialect": "text",
    "version": "int",
    "header_length": "uint",
    "payload_length": "uint",
    **dict(_wire_columns()),
    "partial": "bool",
    "missing": "uint",
}
"""The columns that depend on the message's own bytes."""
MESSAGES: Schema = {**PLACE, **ENDS, "offset": "int", **CONTENT}


def message_table(events: Iterable[Event], records: MessageRecords, files: Sequence[str]) -> Table:
    """Return the table of the messages in `events`. Each event must be passed to `records.learn` beforehand."""
    return Table(MESSAGES, (message_row(event, records, files) for event in events if isinstance(event, Message)))


def message_row(message: Message, records: MessageRecords, files: Sequence[str], schema: Schema = MESSAGES) -> Row:
    record = placed(records.message(message), files[message.place.file] if files else None)
    record.update(partial=message.partial, missing=message.missing)
    return row_of(schema, record)
