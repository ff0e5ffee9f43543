"""Redacts dqlite's client protocol: statements lose their literals, and parameters and rows lose their values."""

from __future__ import annotations

import re
from functools import lru_cache
from typing import TYPE_CHECKING, cast

from raft_dissect.anonymous import clients
from raft_dissect.anonymous.identifiers import Identifiers
from raft_dissect.observed.client_activity import MAX_TEXT
from raft_dissect.recorder.redaction.names import Unchanged
from raft_dissect.recorder.redaction.parts import Part
from raft_dissect.values import Place
from raft_dissect.values.clients import ClientMessage
from raft_dissect.wire import MalformedError, may_be_statement
from raft_dissect.wire.client_codec import HEAD, decode_response, encode_response
from raft_dissect.wire.client_table import REQUEST_NUMBERS, RESPONSE_NUMBERS, ROWS

if TYPE_CHECKING:
    from raft_dissect.values import Stream

_WORD = 8
_TYPES = {True: frozenset(REQUEST_NUMBERS.values()), False: frozenset(RESPONSE_NUMBERS.values())}
_MAX_DECODED = 16 * 1024
"""Maximum size in bytes of a message that is rebuilt field by field. Longer messages keep only their start."""
_MAX_CACHED = 512
_MIN_FULL_SEGMENT = 500
_PLAIN_NAME = re.compile(rb"[A-Za-z_][\w.-]*")
_MEMBER_COLUMNS = ("id", "name", "address", "description", "schema", "api_extensions")
"""The first columns of the member list of LXD and Incus."""
_VERSION_COLUMNS = ("address", "schema", "api_extensions", "state", "pending")
"""The columns that reveal a pending upgrade. Only their values are kept."""


class _PlainIdentifiers(Identifiers):
    """Keeps identifiers. A result column can also be named after an expression, which may contain literals."""

    def pseudonym(self, name: bytes) -> bytes:
        return name if _PLAIN_NAME.fullmatch(name) else b"x" * len(name)


_IDENTIFIERS = _PlainIdentifiers()


def starts_message(data: bytes) -> bool:
    """Whether a segment holds only a message header, exactly one message, or the start of a long statement."""
    if len(data) < HEAD.size:
        return False
    size = HEAD.size + HEAD.unpack_from(data)[0] * _WORD
    return len(data) in (HEAD.size, size) or (_MIN_FULL_SEGMENT <= len(data) < size and may_be_statement(data))


def request(data: bytes, at: int) -> Part | None:
    """The `Parser` of a client's messages."""
    return _message(data, at, is_request=True)


def response(data: bytes, at: int) -> Part | None:
    """The `Parser` of a server's messages."""
    return _message(data, at, is_request=False)


def _message(data: bytes, at: int, *, is_request: bool) -> Part | None:
    if len(data) - at < HEAD.size:
        return Part(data[at:], None)
    words, type_, schema, extra = HEAD.unpack_from(data, at)
    if not words or type_ not in _TYPES[is_request] or schema > 1 or extra:
        return None
    size = HEAD.size + words * _WORD
    inspected = size if size <= _MAX_DECODED else HEAD.size + MAX_TEXT
    start = data[at : at + inspected]
    kept = (_cached if len(start) <= _MAX_CACHED else _rebuilt)(start, is_request)
    return Part(kept, size if len(start) == inspected else None)


def _rebuilt(start: bytes, is_request: bool) -> bytes:
    words, type_, schema, _ = HEAD.unpack_from(start)
    no_stream = cast("Stream", None)  # rebuilding reads only the bytes
    message = ClientMessage(no_stream, 0, Place(0, 0), type_, schema, start[HEAD.size :])
    message.is_request, message.missing = is_request, HEAD.size + words * _WORD - len(start)
    part = clients.whole(message, _IDENTIFIERS)
    if part is None:
        return clients.beginning(message, _IDENTIFIERS)
    if not isinstance(part, bytes):
        return part(Unchanged())
    return _with_versions(message, part) if type_ == ROWS and not is_request else part


_cached = lru_cache(maxsize=1024)(_rebuilt)


def _with_versions(original: ClientMessage, blank: bytes) -> bytes:
    """Restore the members' versions in blanked rows, if the rows are a member list."""
    columns = original.fields["columns"]
    if tuple(columns[: len(_MEMBER_COLUMNS)]) != _MEMBER_COLUMNS:
        return blank
    try:
        fields = decode_response(ROWS, original.schema, blank[HEAD.size :])
    except MalformedError:
        return blank
    rows = tuple(
        tuple(old if column in _VERSION_COLUMNS else new for column, old, new in zip(columns, *pair, strict=True))
        for pair in zip(original.fields["rows"], fields["rows"], strict=True)
    )
    return encode_response(ROWS, {**fields, "rows": rows}, schema=original.schema)
