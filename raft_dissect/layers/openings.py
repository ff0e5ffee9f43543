"""Scapy layers for the first bytes of a connection: the handshakes, and a client's first request."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar

from scapy.config import conf

from raft_dissect.layers.base import Raft
from raft_dissect.layers.fields import BytesField, ConditionalPart, TextField, TypeNumber, integer, part
from raft_dissect.layers.structure import Structure, by_name
from raft_dissect.wire import table

if TYPE_CHECKING:
    from scapy.fields import AnyField
    from scapy.packet import Packet


CLIENT_EXCHANGE = b"client"
"""The `exchange` of all requests and responses of dqlite's client protocol."""
_ADDRESS = "127.0.0.1:9001"
"""The default address. A handshake without an address is invalid."""


def _kind(field: table.Field, **options: Any) -> ConditionalPart:
    """Return a field that identifies the kind of handshake, and that fuzz() therefore leaves unchanged."""
    return ConditionalPart(integer(TypeNumber, field, **options))


def _padding(packet: Structure) -> bytes:
    """The NUL byte that ends the address, and zeros up to a multiple of 8 bytes."""
    return b"\0" * (8 - packet.built_length("address") % 8)


def _address_length(packet: Structure) -> int:
    return packet.built_length("address", "padding")


class _Handshake(Raft):
    """The id and address that a connecting server sends before its first message."""

    def do_dissect(self, s: bytes) -> bytes:
        """Scapy's hook: set the fields, and return the bytes after the handshake."""
        self.explicit = 1
        s = self.read(self.fields_desc[:-2], s)
        length = max(self.announced_length(), 0)
        self.read(self.fields_desc[-2:], s[:length])
        return s[length:]

    def announced_length(self) -> int:
        """Return the size in bytes of the address with its padding."""
        raise NotImplementedError

    def line(self) -> str:
        """Summarize the server id and address."""
        return f"{self.name} server {self.shown('id')} at {self.shown('address')}"


class RaftHandshake(_Handshake):
    """The handshake of the C-Raft library's own transport: `RaftHandshake(id=1, address="10.0.0.1:9001")`."""

    name = "RaftHandshake"
    sizes = by_name(table.RAFT_HANDSHAKE)
    fields_desc: ClassVar[list[AnyField]] = [
        _kind(sizes["protocol"]),
        part(sizes["id"]),
        part(sizes["address_length"], compute=_address_length),
        ConditionalPart(TextField("address", _ADDRESS)),
        ConditionalPart(BytesField("padding", None, _padding)),
    ]

    def announced_length(self) -> int:
        """Return the size in bytes of the address with its padding."""
        return self.value("address_length") or 0


_PROTOCOLS = {table.DQLITE_PROTOCOL_LEGACY: "legacy"}


class DqliteHandshake(_Handshake):
    """The handshake of dqlite and cowsql: `DqliteHandshake(id=1, address="10.0.0.1:9001")`."""

    name = "DqliteHandshake"
    sizes = by_name(table.DQLITE_HANDSHAKE)
    fields_desc: ClassVar[list[AnyField]] = [
        _kind(sizes["protocol"], names=_PROTOCOLS),
        part(sizes["words"], compute=lambda packet: 1 - -_address_length(packet) // 8),
        _kind(sizes["type"], names=table.DQLITE_REQUESTS, default=table.DQLITE_CONNECT),
        _kind(sizes["schema"]),
        part(sizes["extra"]),
        part(sizes["id"]),
        ConditionalPart(TextField("address", _ADDRESS)),
        ConditionalPart(BytesField("padding", None, _padding)),
    ]

    def announced_length(self) -> int:
        """Return the size in bytes of the address with its padding."""
        return (self.value("words") or 0) * 8 - self.sizes["id"].size


class DqliteClient(Raft):
    """The protocol version and first request of a dqlite client. Clients connect to the same port as Raft peers."""

    name = "DqliteClient"
    exchange = CLIENT_EXCHANGE
    sizes = by_name(table.DQLITE_HANDSHAKE[:5])
    fields_desc: ClassVar[list[AnyField]] = [
        _kind(sizes["protocol"], names=_PROTOCOLS),
        part(sizes["words"], compute=lambda packet: -(-packet.built_length("body") // 8)),
        _kind(sizes["type"], names=table.DQLITE_REQUESTS),
        _kind(sizes["schema"]),
        _kind(sizes["extra"]),
        ConditionalPart(BytesField("body", bytes(8))),
    ]

    def do_dissect(self, s: bytes) -> bytes:
        """Scapy's hook: set the fields, and return the bytes after the request."""
        self.explicit = 1
        s = self.read(self.fields_desc[:-1], s)
        length = (self.value("words") or 0) * 8
        self.fields["body"] = s[:length]
        return s[length:]

    def guess_payload_class(self, payload: bytes) -> type[Packet]:  # noqa: ARG002 - Scapy's signature
        """Scapy's hook: leave any further requests as Raw."""
        return conf.raw_layer

    def line(self) -> str:
        """The request's name."""
        return f"{self.name} {self.shown('type')}"
