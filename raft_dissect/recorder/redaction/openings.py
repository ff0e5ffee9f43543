"""Chooses the parser of a stream: from its first bytes, or from any segment once framing is lost."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect import wire
from raft_dissect.anonymous.messages import broken_handshake, handshake
from raft_dissect.anonymous.openings import http_head
from raft_dissect.recorder.redaction import clients, raft, tls
from raft_dissect.recorder.redaction.names import Unchanged
from raft_dissect.recorder.redaction.parts import Part
from raft_dissect.streams.tls_records import next_record, starts_record

if TYPE_CHECKING:
    from raft_dissect.recorder.redaction.parts import Parser

_PROTOCOL_WORD = 8
_PROTOCOL = (1).to_bytes(_PROTOCOL_WORD, "little")
_HTTP_END = 4


def opening(data: bytes, at: int) -> Part | None:
    """The `Parser` of the first bytes of a connection."""
    data = data[at:]
    found = wire.recognise(data)
    if found.kind == "more":
        return Part(data[:_PROTOCOL_WORD] if data[:1].isalpha() else data, None)  # an HTTP head may hold credentials
    if found.handshake is not None:
        return Part(handshake(found.handshake, Unchanged()), found.length, raft.message)
    if found.kind == "dqlite_client":
        return Part(data[:_PROTOCOL_WORD], _PROTOCOL_WORD, clients.request)
    if found.kind in ("http", "upgrade"):
        return Part(http_head(data[: found.length - _HTTP_END]), found.length)
    if starts_record(data):
        return Part(b"", 0, tls.handshake_record)
    broken = wire.broken_handshake(data)
    if isinstance(broken, wire.BrokenHandshake) and not raft.starts_message(data) and not clients.starts_message(data):
        return Part(broken_handshake(broken.part, broken.length), broken.length, raft.message)
    return None


def at_start(data: bytes, known: Parser | None, *, to_lower_port: bool) -> Parser | None:
    """Return the parser for a message that starts a segment. `known` is the stream's protocol as detected so far."""
    if raft.starts_message(data):
        return raft.message
    if known is raft.message:
        return None
    if starts_record(data):
        return tls.record
    if data == _PROTOCOL or (data.startswith(_PROTOCOL) and _is_handshake(data)):
        return opening
    if not clients.starts_message(data):
        return None
    if known in (clients.request, clients.response):
        return known
    # Only Go's client sends a request header in its own segment. Otherwise requests and responses look alike.
    return clients.request if to_lower_port or len(data) == _PROTOCOL_WORD else clients.response


def _is_handshake(data: bytes) -> bool:
    """Whether this is a handshake. SQL parameters (two integers and a blob) can look the same, but contain no port."""
    found = wire.recognise(data).handshake
    return found is not None and found.address.rpartition(":")[2].isdecimal()


def search(data: bytes, at: int, known: Parser | None) -> tuple[int, Parser] | None:
    """Return the offset and the parser of the next message inside a segment."""
    if known in (None, raft.message) and (found := raft.find_message(data, at)) is not None:
        return found, raft.message
    if known in (None, tls.record, tls.handshake_record) and (found := next_record(data, at)) is not None:
        return found, tls.record
    return None
