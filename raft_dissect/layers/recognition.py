"""Detect the layer that a segment or a stream starts with."""

from __future__ import annotations

from typing import TYPE_CHECKING

from scapy.config import conf

from raft_dissect import wire
from raft_dissect.layers.base import RaftMessage, certain_message, next_message, smallest_header
from raft_dissect.layers.clients import are_messages, client_layer, client_length
from raft_dissect.layers.openings import DqliteClient, DqliteHandshake, RaftHandshake
from raft_dissect.wire import client_codec, table

if TYPE_CHECKING:
    from scapy.packet import Packet


_LEADER_REQUEST = client_codec.encode_request("LEADER", {})
"""A complete LEADER request. It cannot be the start of a handshake, because the server id would then be 0."""


def classify(data: bytes, below: Packet | None = None) -> type[Packet]:
    """Return the layer class for the start of a segment or stream: a message, a handshake, client traffic, or Raw.

    `below` is the enclosing layer. An invalid message is accepted only if its lengths match the data exactly.
    """
    found = certain_message(data)
    if found is not conf.raw_layer:
        return found
    opening = wire.recognise(data)
    if opening.handshake is not None:
        return RaftHandshake if opening.handshake.kind == "raft" else DqliteHandshake
    # Without the protocol word, a request could also be a malformed AppendEntries.
    if opening.kind == "dqlite_client" and are_messages(data[table.DQLITE_HANDSHAKE[0].size :], is_request=True):
        return DqliteClient
    found = client_layer(data, below)
    return next_message(data) if found is conf.raw_layer and _are_whole_messages(data) else found


def _are_whole_messages(data: bytes) -> bool:
    """Whether `data` consists entirely of complete messages with plausible versions and lengths."""
    start = 0
    while start < len(data):
        preamble = wire.decode_preamble(data, start)
        if preamble is None or not preamble.reserved_zero or not wire.is_plausible(*preamble[:3]):
            return False
        try:
            message = wire.decode_message(data, start)
        except wire.MalformedError:
            return False
        if message is None:
            return False
        start += message.length
    return start > 0


def first_whole(data: bytes, below: Packet | None = None) -> tuple[Packet | None, int]:
    """Dissect the first layer of a stream, and attach the remaining bytes as padding.

    Returns (packet, 0), or (None, bytes needed) if the layer is incomplete. The number of bytes needed is 0 if it is
    unknown. `below` is the enclosing layer of the last segment. Bytes that cannot be C-Raft are returned as Raw.
    """
    layer = classify(data, below)
    if issubclass(layer, RaftMessage):
        length = _message_length(data)
        return (None, length) if len(data) < length else (_with_rest(layer, data, length), 0)
    opening = wire.recognise(data)
    if opening.length:
        return _with_rest(layer, data, opening.length), 0
    if opening.kind == "more" and data != _LEADER_REQUEST:
        return None, 0
    if layer is not conf.raw_layer:
        return layer(data), 0
    if _may_become_message(data):
        return None, 0
    length = client_length(data)
    if len(data) < length:
        return None, length
    return _with_rest(client_layer(data[:length], below), data, length) if length else layer(data), 0


def _with_rest(layer: type[Packet], data: bytes, length: int) -> Packet:
    packet = layer(data[:length])
    if len(data) > length:
        packet.add_payload(conf.padding_layer(data[length:]))
    return packet


def _message_length(data: bytes) -> int:
    """Return the size of the message that starts here, excluding the payload while the header is incomplete."""
    preamble = wire.decode_preamble(data)
    end = table.PREAMBLE_LENGTH + (preamble.header_length if preamble else 0)
    if preamble is None or len(data) < end:
        return end
    return end + wire.payload_length(preamble.type, data[table.PREAMBLE_LENGTH : end])


def _may_become_message(data: bytes) -> bool:
    """Whether the bytes could be the start of a message, but are too short to identify one with certainty."""
    preamble = wire.decode_preamble(data)
    if preamble is None:
        return True
    type_, version, header_length, reserved_zero = preamble
    return (
        reserved_zero
        and wire.is_plausible(type_, version, header_length)
        and len(data) < table.PREAMBLE_LENGTH + smallest_header(type_)
    )
