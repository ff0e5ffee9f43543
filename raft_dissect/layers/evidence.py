"""Convert a message from the stream engine to a Scapy packet."""

from __future__ import annotations

from decimal import Decimal
from typing import TYPE_CHECKING

from scapy.utils import EDecimal

from raft_dissect import wire
from raft_dissect.layers.base import BY_NUMBER, RaftMessage

if TYPE_CHECKING:
    from raft_dissect.values import Message


def from_message(message: Message) -> RaftMessage:
    """Return the captured part of a message as a layer, with the message as its `evidence`.

    The layer's `time` is the time at which the message was completed. A payload that was not kept, or is incomplete, is
    omitted.
    """
    type_, version, header_length, _ = message.preamble
    data = wire.encode_preamble(type_, version, header_length) + message.header + (message.payload or b"")
    packet = BY_NUMBER[type_](data, layout=message.layout)
    packet.time = EDecimal(Decimal(message.place.time_ns).scaleb(-9))
    packet.evidence = message
    return packet
