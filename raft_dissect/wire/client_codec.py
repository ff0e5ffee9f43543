"""Decode and encode the messages of dqlite's client protocol, as defined in `client_table`."""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Any, NamedTuple

from raft_dissect.wire.client_rows import column_types
from raft_dissect.wire.client_table import (
    FAILURE,
    REQUEST_NUMBERS,
    REQUESTS,
    RESPONSES,
    ROWS_ENDS,
    VALUE_TYPES,
    ClientForm,
)
from raft_dissect.wire.configuration import pad
from raft_dissect.wire.errors import MalformedError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from raft_dissect.wire.client_table import ClientMessageType
    from raft_dissect.wire.table import Field

    Fields = dict[str, Any]
    Reader = Callable[[bytes, int, Fields], tuple[Any, int]]

HEAD = struct.Struct("<IBBH")
MAX_ITEMS = 250_000
"""Maximum values or list items in one message; a message with more is malformed.

SQLite accepts no more parameters than this, and dqlite sends rows in responses of about 4 KiB.
"""
_WORD = 8
_UINTS = {size: struct.Struct(code) for size, code in ((1, "<B"), (4, "<I"), (8, "<Q"))}
_U64 = _UINTS[8]
_VALUES = {1: struct.Struct("<q"), 2: struct.Struct("<d"), 9: struct.Struct("<q"), 11: _U64}
_TEXTS, _BLOB, _NULL = (3, 10), 4, 5
_WITH_TEXT = frozenset(REQUEST_NUMBERS[name] for name in ("PREPARE", "EXEC_SQL", "QUERY_SQL"))
_SHORTEST = 4
"""SQL text of up to this many characters, such as END, cannot be distinguished from a number."""
_ERRORS = "surrogateescape"
"""Clients can send text that is not UTF-8. This error handler preserves such bytes on re-encoding."""
_FORMS: dict[tuple[bool, int], tuple[ClientForm, ...]] = {
    (is_request, message.number): tuple(form for form in message.forms if not form.legacy)
    for is_request, messages in ((True, REQUESTS), (False, RESPONSES))
    for message in messages
}


class Value(NamedTuple):
    """A parameter or a column value, with its type."""

    type: int
    """One of `VALUE_TYPES`."""
    value: int | float | str | bytes | None


def decode_request(type_: int, schema: int, body: bytes) -> Fields:
    """Decode the body of a request into its fields, by their names in the table.

    A list becomes a tuple of dictionaries, or of plain values if its items have a single field. Parameters become a
    tuple of `Value`, and rows a tuple of such tuples. Unused fields are omitted. Invalid UTF-8 in text becomes lone
    surrogates. Raises MalformedError if no form consumes the whole body.
    """
    return _decode(is_request=True, type_=type_, schema=schema, body=body)


def decode_response(type_: int, schema: int, body: bytes) -> Fields:
    """Like `decode_request`, for a response. The legacy forms of dqlite before 1.6 are not supported."""
    return _decode(is_request=False, type_=type_, schema=schema, body=body)


def _decode(*, is_request: bool, type_: int, schema: int, body: bytes) -> Fields:
    for form in _FORMS.get((is_request, type_), ()):
        if form.schema != schema:
            continue
        fields: Fields = {}
        try:
            end = _read(form.fields, body, 0, fields)
        except ValueError, IndexError, struct.error:
            continue
        if end == len(body):
            return fields
    what = "request" if is_request else "response"
    raise MalformedError(f"invalid {len(body)}-byte body for a {what} of type {type_} and schema {schema}")


def decode_cut(is_request: bool, type_: int, schema: int, body: bytes) -> Fields:
    """Decode the complete fields of a truncated message, and the captured part of a truncated text field."""
    form = next((form for form in _FORMS.get((is_request, type_), ()) if form.schema == schema), None)
    fields: Fields = {}
    at = 0
    for field in form.fields if form is not None else ():
        try:
            at = _read((field,), body, at, fields)
        except ValueError, IndexError, struct.error:
            if field.kind == "text" and at < len(body):
                fields[field.name] = body[at:].rstrip(b"\0").decode("utf-8", _ERRORS)
            break
    else:
        if not is_request and type_ == FAILURE and at <= len(body):
            return {}  # more data follows the text, so it was a column name and not the error message
    return fields


def decode_start(type_: int, schema: int, body: bytes, n_fields: int) -> Fields:
    """Decode only the first `n_fields` fields of a request. Raises MalformedError if they are missing."""
    fields: Fields = {}
    try:
        _read(next(form for form in _FORMS[True, type_] if form.schema == schema).fields[:n_fields], body, 0, fields)
    except KeyError, StopIteration, ValueError, struct.error:
        raise MalformedError(f"invalid start for a request of type {type_} and schema {schema}") from None
    return fields


def is_statement(data: bytes) -> bool:
    """Whether bytes from the middle of a stream are exactly one request that contains SQL text.

    The length must match exactly, because a client sends nothing more until it has received the response.
    """
    if len(data) < HEAD.size:
        return False
    words, type_, schema, extra = HEAD.unpack_from(data)
    if extra or len(data) != HEAD.size + words * _WORD or type_ not in _WITH_TEXT:
        return False
    try:
        text = decode_request(type_, schema, data[HEAD.size :])["sql"]
    except MalformedError:
        return False
    return text[:1].isascii() and text[:1].isprintable() and len(text) > _SHORTEST


def _read(fields: Iterable[Field], body: bytes, at: int, found: Fields) -> int:
    """Read `fields` from offset `at` into `found`, and return the offset after the last one."""
    for field in fields:
        if field.size:
            value = _UINTS[field.size].unpack_from(body, at)[0]
            at += field.size
        elif field.kind == "list":
            value, at = _read_list(body, at, field)
        else:
            value, at = _READERS[field.kind](body, at, found)
        if field.kind != "unused":
            found[field.name] = value
    return at


def _read_text(body: bytes, at: int, _: Fields) -> tuple[str, int]:
    end = body.index(0, at)
    return body[at:end].decode("utf-8", _ERRORS), (end | _WORD - 1) + 1


def _read_blob(body: bytes, at: int, _: Fields) -> tuple[bytes, int]:
    (size,) = _U64.unpack_from(body, at)
    at += _WORD
    if size > len(body) - at:
        raise ValueError("a blob exceeds its message")
    return body[at : at + size], at + -(-size // _WORD) * _WORD


def _read_list(body: bytes, at: int, field: Field) -> tuple[tuple[Any, ...], int]:
    (count,) = _U64.unpack_from(body, at)
    at += _WORD
    _check_count(count)
    items: list[Any] = []
    for _ in range(count):
        item: Fields = {}
        at = _read(field.items, body, at, item)
        items.append(item if len(field.items) > 1 else item[field.items[0].name])
    return tuple(items), at


def _read_value(body: bytes, at: int, type_: int) -> tuple[Value, int]:
    if type_ in _VALUES:
        value = _VALUES[type_].unpack_from(body, at)[0]
        return Value(type_, bool(value) if VALUE_TYPES[type_] == "boolean" else value), at + _WORD
    if type_ == _NULL:
        return Value(type_, None), at + _WORD
    found, at = _read_blob(body, at, {}) if type_ == _BLOB else _read_text(body, at, {})
    return Value(type_, found), at


def _read_parameters(body: bytes, at: int, count_size: int) -> tuple[tuple[Value, ...], int]:
    (count,) = _UINTS[count_size].unpack_from(body, at)
    _check_count(count)
    types = body[at + count_size : at + count_size + count]
    if len(types) < count or not VALUE_TYPES.keys() >= set(types):
        raise ValueError("invalid parameter types")
    at += -(-(count_size + count) // _WORD) * _WORD
    values = []
    for type_ in types:
        value, at = _read_value(body, at, type_)
        values.append(value)
    return tuple(values), at


def _check_count(count: int) -> None:
    if count > MAX_ITEMS:
        raise ValueError("too many items")


def _error_offset(body: bytes) -> int:
    """Return the offset of the error code in a FAILURE.

    The code is the last word that contains a NUL, not counting the final word, which terminates the message text.
    """
    return body.rindex(0, 0, len(body) - _WORD) // _WORD * _WORD


def _read_rows(body: bytes, at: int, found: Fields, end: int = -1) -> tuple[tuple[tuple[Value, ...], ...], int]:
    """Read rows up to offset `end` if it is given, and otherwise up to the end marker."""
    n_columns = len(found["columns"])
    head = -(-n_columns // (2 * _WORD)) * _WORD
    rows: list[tuple[Value, ...]] = []
    while at != end and _U64.unpack_from(body, at)[0] not in ROWS_ENDS:
        _check_count((len(rows) + 1) * n_columns)
        types = column_types(body[at : at + head], n_columns)
        at += head
        row = []
        for type_ in types:
            value, at = _read_value(body, at, type_)
            row.append(value)
        rows.append(tuple(row))
    return tuple(rows), at


_READERS: dict[str, Reader] = {
    "text": _read_text,
    "blob": _read_blob,
    "parameters": lambda body, at, _: _read_parameters(body, at, 1),
    "parameters32": lambda body, at, _: _read_parameters(body, at, 4),
    "rows": _read_rows,
    "rows_before_error": lambda body, at, found: _read_rows(body, at, found, _error_offset(body)),
}


def encode_request(name_or_type: str | int, fields: Mapping[str, Any], *, schema: int = 0) -> bytes:
    """Encode a request, including its header. `fields` are as `decode_request` returns them.

    Raises KeyError if the request does not exist or has no form with this schema and these fields, and struct.error if
    a value is out of range.
    """
    return _encode(REQUESTS, name_or_type, fields, schema)


def encode_response(name_or_type: str | int, fields: Mapping[str, Any], *, schema: int = 0) -> bytes:
    """Like `encode_request`, for a response."""
    return _encode(RESPONSES, name_or_type, fields, schema)


def _encode(
    messages: Sequence[ClientMessageType], name_or_type: str | int, fields: Mapping[str, Any], schema: int
) -> bytes:
    message = next((known for known in messages if name_or_type in (known.name, known.number)), None)
    for form in message.forms if message is not None else ():
        if form.schema == schema and _fits(form.fields, fields):
            body = b"".join(_encode_field(field, fields) for field in form.fields)
            assert message is not None
            return HEAD.pack(len(body) // _WORD, message.number, schema, 0) + body
    raise KeyError(f"no message {name_or_type} of schema {schema} has the fields {', '.join(fields)}")


def _fits(form: Sequence[Field], fields: Mapping[str, Any]) -> bool:
    """Whether `fields` are exactly the fields of a form, including those of list items."""
    if {field.name for field in form if field.kind != "unused"} != fields.keys():
        return False
    lists = (field for field in form if field.kind == "list" and len(field.items) > 1)
    return all(_fits(field.items, item) for field in lists for item in fields[field.name])


def _encode_field(field: Field, fields: Mapping[str, Any]) -> bytes:
    if field.size:
        return _UINTS[field.size].pack(fields.get(field.name, 0))
    value = fields[field.name]
    if field.kind == "text":
        return _encode_text(value)
    if field.kind == "blob":
        return _encode_blob(value)
    if field.kind in ("parameters", "parameters32"):
        head = _UINTS[1 if field.kind == "parameters" else 4].pack(len(value)) + bytes(item.type for item in value)
        return pad(head) + b"".join(map(_encode_value, value))
    if field.kind in ("rows", "rows_before_error"):
        return b"".join(_encode_types(row) + b"".join(map(_encode_value, row)) for row in value)
    items = (item if len(field.items) > 1 else {field.items[0].name: item} for item in value)
    return _U64.pack(len(value)) + b"".join(_encode_field(part, item) for item in items for part in field.items)


def _encode_text(text: str) -> bytes:
    return pad(text.encode("utf-8", _ERRORS) + b"\0")


def _encode_blob(data: bytes) -> bytes:
    return _U64.pack(len(data)) + pad(data)


def _encode_types(row: Sequence[Value]) -> bytes:
    types = [value.type for value in row] + [0] * (len(row) % 2)
    return pad(bytes(low | high << 4 for low, high in zip(types[::2], types[1::2], strict=True)))


def _encode_value(value: Value) -> bytes:
    if value.type in _VALUES:
        return _VALUES[value.type].pack(value.value)
    if value.type == _NULL:
        return bytes(_WORD)
    return _encode_blob(value.value) if isinstance(value.value, bytes) else _encode_text(str(value.value))
