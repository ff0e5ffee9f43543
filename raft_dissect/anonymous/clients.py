"""Requests and responses of dqlite's client protocol, rebuilt from the fields that are listed here."""

from __future__ import annotations

from functools import lru_cache, partial
from typing import TYPE_CHECKING, Any

from raft_dissect.clients.errors import masked
from raft_dissect.clients.sql import TokenKind, tokenize
from raft_dissect.wire import MalformedError
from raft_dissect.wire.client_codec import HEAD, Value, decode_cut, encode_request, encode_response
from raft_dissect.wire.client_table import REQUESTS, RESPONSES, ROWS_ENDS
from raft_dissect.wire.configuration import pad

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.anonymous.identifiers import Identifiers
    from raft_dissect.anonymous.messages import Part
    from raft_dissect.anonymous.pseudonyms import Names
    from raft_dissect.values.clients import ClientMessage

_WORD = 8
_MAX_CACHED = 4096
"""Maximum length in bytes of a statement whose replacement is cached."""
_ERRORS = "surrogateescape"
_SMALL, _LARGE = range(1 << 16), range(1 << 32)
_NUMBERS = {
    "code": _SMALL,
    "database": _SMALL,
    "end": ROWS_ENDS,
    "failure_domain": _LARGE,
    "format": _SMALL,
    "heartbeat_timeout": _LARGE,
    "n_parameters": _SMALL,
    "rest": _LARGE,
    "role": _SMALL,
    "rows_affected": _LARGE,
    "statement": _LARGE,
    "weight": _LARGE,
}
"""The integer fields that are kept, with their plausible values.

`last_insert_id` is omitted, because it is a row id and therefore private.
"""
_WITH_ADDRESSES = ("ADD", "SERVER", "SERVERS")
_WITH_SERVER_IDS = (*_WITH_ADDRESSES, "PROMOTE_OR_ASSIGN", "REMOVE", "TRANSFER")
_IDENTIFIERS = ("filename", "columns")
_BUILT_IN_NAMES = frozenset(b"BLOB DATETIME INTEGER REAL ROWID TEXT".split())
_FUNCTIONS = frozenset(
    b"""ABS AVG CHANGES COALESCE COUNT DATE DATETIME GROUP_CONCAT HEX IFNULL INSTR JULIANDAY LAST_INSERT_ROWID LENGTH
    LOWER MAX MIN NULLIF PRINTF QUOTE RANDOM RANDOMBLOB ROUND STRFTIME SUBSTR SUM TIME TOTAL TRIM TYPEOF UNIXEPOCH UPPER
    ZEROBLOB""".split()
)
"""Built-in functions. Unless a parenthesis follows, these words are treated as ordinary names."""
_QUOTES = b'"`['
_PARAMETERS = b"?:@$#"


def length(message: ClientMessage) -> int:
    """Return the size of a message on the wire, in bytes."""
    return HEAD.size + len(message.body) + message.missing


def whole(message: ClientMessage, identifiers: Identifiers) -> Part | None:
    """Rebuild a message; None if it is truncated or cannot be decoded completely."""
    try:
        if message.missing or _is_legacy_leader(message):
            return None
        fields = message.fields
    except MalformedError:
        return None
    build = partial(_encoded, message, fields, identifiers)
    return build if message.name in _WITH_ADDRESSES else build(None)


def beginning(message: ClientMessage, identifiers: Identifiers) -> bytes:
    """Rebuild the header and the leading integer and text fields of a message for which `whole` fails."""
    out = _head(message)
    if message.name in _WITH_ADDRESSES:
        return out
    fields = decode_cut(message.is_request, message.type, message.schema, message.body)
    types = REQUESTS if message.is_request else RESPONSES
    forms = (form for type_ in types if type_.number == message.type for form in type_.forms)
    for field in next((form.fields for form in forms if form.schema == message.schema), ()):
        if field.name not in fields or not (field.size or field.kind == "text"):
            break
        value = _Fields(message, identifiers, None).rebuilt(field.name, fields[field.name])
        out += value.to_bytes(field.size, "little") if field.size else pad(value.encode() + b"\0")
    return out[: HEAD.size + len(message.body)]


def _head(message: ClientMessage) -> bytes:
    return HEAD.pack((length(message) - HEAD.size) // _WORD, message.type, message.schema, 0)


def _is_legacy_leader(message: ClientMessage) -> bool:
    """Whether this is a leader response from before dqlite 1.6, whose address would be misread as an id."""
    if message.name != "SERVER":
        return False
    text = message.body.partition(b"\0")[0]
    return len(text) >= _WORD and text.decode("utf-8", _ERRORS).isprintable()


def _encoded(message: ClientMessage, fields: dict[str, Any], identifiers: Identifiers, names: Names | None) -> bytes:
    encode: Callable[..., bytes] = encode_request if message.is_request else encode_response
    out = encode(message.type, _Fields(message, identifiers, names).rebuilt("", fields), schema=message.schema)
    return out if len(out) == length(message) else _head(message)


class _Fields:
    """Replaces the fields of one message with substitutes of the same encoded size."""

    def __init__(self, message: ClientMessage, identifiers: Identifiers, names: Names | None) -> None:
        self._has_server_ids = message.name in _WITH_SERVER_IDS
        self._identifiers = identifiers
        self._names = names

    def rebuilt(self, name: str, value: Any) -> Any:
        """Return the replacement for a decoded field. Fields that are not on the allow-list become zero or filler."""
        if isinstance(value, Value):
            return Value(value.type, _blank(value.value))
        if isinstance(value, tuple):
            return tuple(self.rebuilt(name, item) for item in value)
        if isinstance(value, dict):
            return {key: self.rebuilt(key, item) for key, item in value.items()}
        if isinstance(value, str):
            return self._text(name, value.encode("utf-8", _ERRORS)).decode("utf-8", _ERRORS)
        if isinstance(value, int) and (value in _NUMBERS.get(name, ()) or (name == "id" and self._has_server_ids)):
            return value
        return _blank(value)

    def _text(self, name: str, text: bytes) -> bytes:
        if name == "sql":
            return (_cached_statement if len(text) <= _MAX_CACHED else _statement)(text, self._identifiers)
        if name in _IDENTIFIERS:
            return self._identifiers.pseudonym(text)
        if name == "address" and self._names is not None:
            return self._names.advertised(text)
        return masked(text) if name == "message" else b"x" * len(text)


def _blank(value: float | str | bytes | None) -> float | str | bytes | None:
    """Return a constant of the same type.

    Text and blob values are extended into their padding to hide their exact length.
    """
    if isinstance(value, str):
        return "x" * (len(value.encode("utf-8", _ERRORS)) | _WORD - 1)
    if isinstance(value, bytes):
        return pad(bytes(len(value)))
    return None if value is None else 0


def _statement(text: bytes, identifiers: Identifiers) -> bytes:
    """Return anonymized SQL of the same length and structure. Comments are replaced with spaces."""
    out = bytearray(b" " * len(text))
    for kind, start, end in tokenize(text.decode("latin-1")):
        token = text[start:end]
        if kind in (TokenKind.KEYWORD, TokenKind.OPERATOR):
            out[start:end] = token
        elif kind is TokenKind.NAME:
            out[start:end] = _name(token, identifiers, is_called=text.startswith(b"(", end))
        elif kind is TokenKind.VALUE:
            out[start:end] = _value(token)
    return bytes(out)


_cached_statement = lru_cache(maxsize=256)(_statement)
"""Clients repeat a few statements with different parameters, and tokenizing takes most of the time."""


def _name(token: bytes, identifiers: Identifiers, *, is_called: bool) -> bytes:
    if token[0] in _QUOTES and len(token) > 1:
        return token[:1] + identifiers.pseudonym(token[1:-1]) + (b"]" if token.startswith(b"[") else token[:1])
    is_built_in = token in _BUILT_IN_NAMES or (is_called and token.upper() in _FUNCTIONS)
    return token if is_built_in else identifiers.pseudonym(token)


def _value(token: bytes) -> bytes:
    if token[0] in _PARAMETERS:
        return b"?".ljust(len(token), b"1")
    if token[:1].isdigit() or len(token) == 1:
        return b"1" * len(token)
    return b"'" + b"x" * (len(token) - 2) + b"'"
