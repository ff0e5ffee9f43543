"""Identify a connection by its first bytes: a Raft or dqlite handshake, a dqlite client, HTTP or TLS."""

from __future__ import annotations

import struct
from functools import lru_cache
from typing import Literal, NamedTuple

from raft_dissect.util.reprs import brief
from raft_dissect.wire import table
from raft_dissect.wire.configuration import pad, text_of

HandshakeKind = Literal["raft", "dqlite"]
_RAFT = struct.Struct("<QQQ")
_DQLITE = struct.Struct("<QIBBHQ")
_CLIENT = struct.Struct("<QIBBH")
_MAX_PROTOCOL = 256
"""The largest value that is plausible as a protocol version, including versions that are not known yet."""
_MAX_ADDRESS = 4096
"""Maximum address size in bytes.

No release enforces a limit, but an address longer than NI_MAXHOST + NI_MAXSERV = 1057 bytes cannot be resolved.
"""
MAX_HTTP_HEAD = 64 * 1024
"""Maximum bytes searched for the end of an HTTP header."""


class Handshake(NamedTuple):
    """The id and address that a connecting server sends before its first message."""

    kind: HandshakeKind
    protocol: int
    id: int
    address: str
    """The server's advertised address, which can differ from the connection's source address."""
    length: int
    """Size on the wire in bytes."""
    stale: bytes = b""
    """The padding after the address's terminating NUL, unless it is all zero.

    It holds the sender's uninitialized memory.
    """

    def __repr__(self) -> str:
        return brief(self, "kind", "id", "address")


class Opening(NamedTuple):
    """The protocol of a stream, as identified from its first bytes."""

    kind: Literal["handshake", "dqlite_client", "http", "upgrade", "tls", "unknown", "more"]
    """`more` means that more bytes are needed. `http` is a request, and `upgrade` is go-dqlite's response to it."""
    handshake: Handshake | None = None
    length: int = 0
    """Size in bytes of the handshake or the HTTP header, which the reader must skip."""


class BrokenHandshake(NamedTuple):
    """A handshake that every receiver would reject or fail to parse."""

    part: Literal["protocol", "address"]
    detail: str
    """A description of the defect."""
    length: int
    """Size on the wire in bytes. A message may follow."""


_MORE = Opening("more")
_UNKNOWN = Opening("unknown")
_TLS = Opening("tls")
_PROTOCOLS = (table.DQLITE_PROTOCOL, table.DQLITE_PROTOCOL_LEGACY)
_HTTP_METHODS = (b"GET ", b"POST ", b"PUT ", b"HEAD ", b"OPTIONS ", b"CONNECT ", b"DELETE ", b"PATCH ")

_REQUEST_HEAD = 8
_STATEMENTS = (4, 8, 9)
"""PREPARE, EXEC_SQL and QUERY_SQL."""
_RECORD_HEADER = 5
_RECORD_KINDS = range(20, 25)


def recognise(data: bytes, missing: int = 0) -> Opening:
    """Identify a stream's protocol from its first bytes. Returns `unknown` rather than guessing.

    `missing` is the number of bytes that are known to follow `data` but were not captured. If a handshake's address
    extends into those bytes, the returned address is empty.

    The first 24 bytes of a dqlite CLIENT request look like a Raft handshake. An address is therefore accepted only if
    it has the announced length, ends with a NUL, and is valid UTF-8 without control characters.
    """
    if len(data) < 8:
        return _recognise_short(data)
    (protocol,) = struct.unpack_from("<Q", data)
    if protocol in _PROTOCOLS:
        return _recognise_protocol(data, protocol, missing)
    return _recognise_other(data)


def _recognise_short(data: bytes) -> Opening:
    starts = [struct.pack("<Q", protocol) for protocol in _PROTOCOLS]
    starts += [
        *_HTTP_METHODS,
        table.HTTP_UPGRADE_RESPONSE[:8],
        *(bytes((0x16, 3, minor)) for minor in range(5)),
    ]
    return _MORE if any(start.startswith(data) or data.startswith(start) for start in starts) else _UNKNOWN


def _recognise_other(data: bytes) -> Opening:
    if data[0] == 0x16 and data[1] == 3 and data[2] <= 4:
        return _TLS
    if data.startswith(b"HTTP/1."):
        return _http_head("upgrade", data)
    if data.startswith(_HTTP_METHODS):
        return _http_head("http", data)
    return _UNKNOWN


def is_sealed(data: bytes) -> bool:
    """Whether bytes from the middle of a stream are TLS: exactly one record, or one followed by a record header.

    Source: RFC 8446, section 5.1.
    """
    if not _is_record(data):
        return False
    end = _RECORD_HEADER + (data[3] << 8 | data[4])
    return end == len(data) or _is_record(data[end : end + _RECORD_HEADER])


def may_be_statement(data: bytes | bytearray) -> bool:
    """Whether these bytes could start a request that contains SQL text. See `client_codec.is_statement`."""
    return len(data) >= _REQUEST_HEAD and data[4] in _STATEMENTS and data[5] <= 1 and not (data[6] or data[7])


def _is_record(data: bytes) -> bool:
    return len(data) >= _RECORD_HEADER and data[0] in _RECORD_KINDS and data[1] == 3 and data[2] <= 4


def _http_head(kind: Literal["http", "upgrade"], data: bytes) -> Opening:
    end = data.find(b"\r\n\r\n", 0, MAX_HTTP_HEAD)
    if end >= 0:
        return Opening(kind, length=end + 4)
    return _MORE if len(data) < MAX_HTTP_HEAD else _UNKNOWN


def _recognise_protocol(data: bytes, protocol: int, missing: int) -> Opening:
    if len(data) < _CLIENT.size:
        return _MORE
    _, words, request, schema, extra = _CLIENT.unpack_from(data)
    candidates = []
    if request == table.DQLITE_CONNECT:
        candidates.append(_decode_dqlite(data, missing))
    if protocol == table.RAFT_PROTOCOL:
        candidates.append(_decode_raft(data, missing))
    for found in candidates:
        if found.kind != "unknown":
            return found
    client = request in table.DQLITE_REQUESTS and request != table.DQLITE_CONNECT
    if client and schema <= 1 and extra == 0 and 0 < words <= 1 << 27:
        return Opening("dqlite_client")
    return _UNKNOWN


def _decode_dqlite(data: bytes, missing: int) -> Opening:
    if len(data) < _DQLITE.size:
        return _MORE
    protocol, words, _, _, _, id_ = _DQLITE.unpack_from(data)
    cut = Handshake("dqlite", protocol, id_, "", words * 8 + 16)
    return _with_address(data, cut, _DQLITE.size, missing)


def _decode_raft(data: bytes, missing: int) -> Opening:
    if len(data) < _RAFT.size:
        return _MORE
    protocol, id_, address_length = _RAFT.unpack_from(data)
    cut = Handshake("raft", protocol, id_, "", _RAFT.size + address_length)
    return _with_address(data, cut, _RAFT.size, missing)


def _with_address(data: bytes, cut: Handshake, start: int, missing: int) -> Opening:
    """Complete a handshake with its address, which begins at `start`."""
    length = cut.length - start
    if not 8 <= length <= _MAX_ADDRESS or length % 8:
        return _UNKNOWN
    field = bytes(data[start : cut.length])
    return _recognise_address(cut, field, length, len(field) + missing < length)


@lru_cache(maxsize=1024)
def _recognise_address(cut: Handshake, field: bytes, length: int, is_coming: bool) -> Opening:
    """Check the captured part of an address field of `length` bytes. With `is_coming`, its rest may still arrive.

    A server sends the same handshake on every connection, so the cache also lets them share one object.
    """
    address, nul, padding = field.partition(b"\0")
    if (nul and not address) or min(address, default=32) < 32 or 127 in address:
        return _UNKNOWN
    if len(field) < length:
        return _MORE if is_coming else Opening("handshake", cut, cut.length)
    text = text_of(address)
    if not nul or length - len(address) > 8 or text.encode() != address:
        return _UNKNOWN
    stale = padding if any(padding) else b""
    return Opening("handshake", cut._replace(address=text, stale=stale), cut.length)


def broken_handshake(data: bytes) -> BrokenHandshake | Literal["more"] | None:
    """Describe the defect of a handshake that `recognise` rejects, or return `more` if more bytes are needed.

    Unrelated data often looks like a broken handshake, so the caller must check that a valid message follows.
    """
    (protocol,) = struct.unpack_from("<Q", data.ljust(8, b"\0"))
    if protocol >= _MAX_PROTOCOL and protocol not in _PROTOCOLS:
        return None
    if len(data) < _RAFT.size:
        return "more"
    _, words, request, _, _, _ = _DQLITE.unpack_from(data.ljust(_DQLITE.size, b"\0"))
    _, _, address_length = _RAFT.unpack_from(data)
    if request == table.DQLITE_CONNECT and 1 < words <= _MAX_ADDRESS // 8:
        start, length = _DQLITE.size, words * 8 + 16
    elif 0 < address_length <= _MAX_ADDRESS:
        start, length = _RAFT.size, _RAFT.size + address_length
    else:
        return None
    if len(data) < length:
        return "more"
    if protocol not in _PROTOCOLS:
        return BrokenHandshake("protocol", f"protocol {protocol}, not 1", length)
    return BrokenHandshake("address", _wrong_address(data[start:length]), length)


def _wrong_address(data: bytes) -> str:
    """Describe why `recognise` rejects these bytes as an address."""
    address, nul, _ = data.partition(b"\0")
    if not nul:
        return f"an address of {len(data)} bytes without a terminating NUL"
    if len(data) % 8:
        return f"an address of {len(data)} bytes, which is not a multiple of 8"
    if not address:
        return "an empty address"
    return f"an address of {len(address)} characters in {len(data)} bytes, or one that is not text"


def encode_handshake(kind: HandshakeKind, id_: int, address: str, protocol: int = 1) -> bytes:
    """Encode a handshake with zero padding. Raises struct.error if the id is not an unsigned 64-bit integer."""
    padded = pad(address.encode() + b"\0")
    if kind == "raft":
        return _RAFT.pack(protocol, id_, len(padded)) + padded
    return _DQLITE.pack(protocol, len(padded) // 8 + 1, table.DQLITE_CONNECT, 0, 0, id_) + padded
