"""Lists the fields of a message with their offset, size, value and meaning, based on the wire format table."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect import wire
from raft_dissect.util.escape import visible
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.live.screen.picture import SampledMessage

_MAX_ITEMS = 64
"""Maximum number of entries or servers listed."""


class FieldLine(NamedTuple):
    """One field, or a remark if the name is empty."""

    offset: int | None
    """Offset from the start of the message."""
    size: int
    """The size in bytes."""
    name: str
    value: str
    meaning: str


def fields(sample: SampledMessage) -> list[FieldLine]:
    """Return the fields of a message's preamble and header, as far as they were captured."""
    preamble = sample.preamble
    words = (preamble.type, None, preamble.version, None, preamble.header_length)
    lines = []
    offset = 0
    for field, word in zip(table.PREAMBLE, words, strict=True):
        value = "not zero" if not preamble.reserved_zero else "0"
        lines.append(FieldLine(offset, field.size, field.name, value if word is None else str(word), field.meaning))
        offset += field.size
    try:
        form = wire.form_of(preamble.type, preamble.version, sample.header, preamble.header_length, sample.layout)
    except wire.MalformedError as error:
        return [*lines, _note(str(error))]
    if form is None:
        return [*lines, _note(f"the layout of {sample.name} is unknown")]
    lines += _header(form, sample)
    if len(sample.header) < preamble.header_length:
        lines.append(_note(f"only {len(sample.header):,} of {preamble.header_length:,} header bytes are available"))
    if sample.payload_length:
        at = table.PREAMBLE_LENGTH + preamble.header_length
        lines.append(FieldLine(at, sample.payload_length, "payload", f"{sample.payload_length:,} bytes", ""))
    if sample.missing != 0:
        missing = "bytes" if sample.missing is None else f"{sample.missing:,} bytes"
        lines.append(_note(f"{missing} of this message are not in the capture"))
    return lines


def _header(form: table.Form, sample: SampledMessage) -> Iterator[FieldLine]:
    header, at = sample.header, 0
    size = 0  # size of the variable-length part, read from an earlier field
    for field in form.fields:
        if field.kind == "entries":
            yield from _entries(header[at : at + size * table.ENTRY_LENGTH], at, size)
            at += size * table.ENTRY_LENGTH
            continue
        if field.kind == "configuration":
            yield from _servers(header[at : at + size], at, size)
            at += size
            continue
        data = header[at : at + field.size]
        if len(data) < field.size:
            return
        if field.kind in ("count", "length"):
            size = int.from_bytes(data, "little")
        yield FieldLine(table.PREAMBLE_LENGTH + at, field.size, field.name, _value(field, data), field.meaning)
        at += field.size


def _value(field: table.Field, data: bytes) -> str:
    number = int.from_bytes(data, "little")
    if field.kind == "unused":
        return "not zero" if number else "0"  # uninitialized memory can hold database content
    if field.kind == "boolean":
        return "true" if number else "false"
    if field.kind == "bits":
        names = [name for bit, name in enumerate(field.bits) if number >> bit & 1]
        return f"{number} ({', '.join(names)})" if names else str(number)
    return str(number)


def _entries(data: bytes, at: int, count: int) -> Iterator[FieldLine]:
    size = table.ENTRY_LENGTH
    whole = min(len(data) // size, _MAX_ITEMS)
    for number in range(whole):
        here = data[number * size : (number + 1) * size]
        term, type_, length = (int.from_bytes(here[a:b], "little") for a, b in ((0, 8), (8, 9), (12, 16)))
        kind = table.ENTRY_TYPES.get(type_, str(type_))
        value = f"term {term}, {kind}, {length:,} bytes"
        yield FieldLine(table.PREAMBLE_LENGTH + at + number * size, size, f"entry {number + 1}", value, "")
    if count > whole:
        yield _note(f"and {count - whole:,} more entries")


def _servers(data: bytes, at: int, size: int) -> Iterator[FieldLine]:
    try:
        servers: Sequence[wire.ConfigurationServer] = wire.decode_configuration(data)
    except wire.MalformedError as error:
        servers = ()
        yield _note(f"configuration: {error}" if len(data) == size else "the configuration is truncated")
    yield FieldLine(table.PREAMBLE_LENGTH + at, size, "configuration", f"{len(servers)} servers", "")
    for server in servers[:_MAX_ITEMS]:
        value = f"{server.id} {visible(server.address)} {server.role_name}"
        yield FieldLine(None, 0, "server", value, "id, address and role")
    if len(servers) > _MAX_ITEMS:
        yield _note(f"and {len(servers) - _MAX_ITEMS:,} more servers")


def _note(text: str) -> FieldLine:
    return FieldLine(None, 0, "", text, "")
