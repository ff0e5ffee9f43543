"""Decode and encode a Raft configuration (the servers and their roles), as found in snapshots and change entries."""

from __future__ import annotations

import struct
from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.wire.errors import MalformedError
from raft_dissect.wire.table import CONFIGURATION_FORMAT, ROLES

if TYPE_CHECKING:
    from collections.abc import Iterable

_HEAD = struct.Struct("<BQ")
_ID = struct.Struct("<Q")
_MAX_CACHED = 4096
"""Size in bytes of the largest configuration whose decoding is cached."""
_SMALLEST_SERVER = _ID.size + 2


class ConfigurationServer(NamedTuple):
    """One server of a configuration."""

    id: int
    address: str
    """The advertised address, usually host:port. Invalid UTF-8 is shown as backslash escapes."""
    role: int
    """0 = standby, 1 = voter, 2 = spare. Releases before v0.9.13 wrote a boolean here, with compatible values."""

    @property
    def role_name(self) -> str | int:
        """The role's name, or its number if it has none."""
        return ROLES.get(self.role, self.role)


def text_of(raw: bytes) -> str:
    """Decode arbitrary bytes from the wire as text. Invalid UTF-8 becomes backslash escapes."""
    return raw.decode("utf-8", "backslashreplace")


def printable(raw: bytes) -> str:
    """Return text from the wire with backslash escapes for everything that is not printable UTF-8."""
    return "".join(c if c.isprintable() else c.encode("unicode_escape").decode("ascii") for c in text_of(raw))


def decode_configuration(data: bytes) -> tuple[ConfigurationServer, ...]:
    """Decode a configuration in format 1.

    Bytes after the last server are padding, and are ignored. Unknown roles, duplicate servers and an id of 0 are
    returned unchanged: real servers reject them, but a dissector must show them. Raises MalformedError if the data is
    truncated or in another format.
    """
    return _decode_cached(data)[0]


def configuration_length(data: bytes) -> int:
    """Return the size of a configuration in bytes, without its padding. Raises as `decode_configuration` does."""
    return _decode_cached(data)[1]


def _decode_cached(data: bytes) -> tuple[tuple[ConfigurationServer, ...], int]:
    """Decode a configuration, and cache the result.

    Each follower is sent the same bytes, and the analysis and several audit rules decode every copy.
    """
    return _decode_recent(bytes(data)) if len(data) <= _MAX_CACHED else _decode(data)


def _decode(data: bytes) -> tuple[tuple[ConfigurationServer, ...], int]:
    if len(data) < _HEAD.size:
        raise MalformedError(f"a configuration of {len(data)} bytes is shorter than its first two fields")
    format_, n_servers = _HEAD.unpack_from(data)
    if format_ != CONFIGURATION_FORMAT:
        raise MalformedError(f"configuration format {format_}, not 1")
    if n_servers > (len(data) - _HEAD.size) // _SMALLEST_SERVER:
        raise MalformedError(f"{n_servers} servers do not fit into a configuration of {len(data)} bytes", 1)
    servers = []
    offset = _HEAD.size
    for _ in range(n_servers):
        server, offset = _decode_server(data, offset)
        servers.append(server)
    return tuple(servers), offset


_decode_recent = lru_cache(maxsize=8)(_decode)


def _decode_server(data: bytes, offset: int) -> tuple[ConfigurationServer, int]:
    start = offset + _ID.size
    end = data.find(b"\0", start) if start <= len(data) else -1
    if end < 0 or end + 1 >= len(data):
        raise MalformedError("the configuration ends inside a server", offset)
    (id_,) = _ID.unpack_from(data, offset)
    return ConfigurationServer(id_, text_of(data[start:end]), data[end + 1]), end + 2


def encode_configuration(servers: Iterable[ConfigurationServer]) -> bytes:
    """Encode a configuration in format 1, zero-padded to a multiple of 8 bytes as in cowsql/raft v0.22.1."""
    encoded = [_ID.pack(s.id) + s.address.encode() + b"\0" + bytes([s.role]) for s in servers]
    return pad(_HEAD.pack(CONFIGURATION_FORMAT, len(encoded)) + b"".join(encoded))


def pad(data: bytes) -> bytes:
    """Append zeros up to a multiple of 8 bytes."""
    return data + bytes(-len(data) % 8)
