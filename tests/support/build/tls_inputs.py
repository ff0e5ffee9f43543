"""Inputs for commands that read TLS."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from tests.support.build import scenarios

if TYPE_CHECKING:
    from raft_dissect.values import Packet

HEALTHY = scenarios.load("healthy").packets
NOWHERE = {"PATH": "/nonexistent"}


def nflog(packet: Packet) -> Packet:
    """Wrap a packet as LINKTYPE_NFLOG, in which it is one of several attributes."""
    payload = packet.data[14:]
    option = (len(payload) + 4).to_bytes(2, sys.byteorder) + (9).to_bytes(2, sys.byteorder) + payload
    return _wrapped(packet, b"\x02\x00\x00\x00" + option, 239)


def _wrapped(packet: Packet, data: bytes, link_type: int) -> Packet:
    if packet.data[12:14] != b"\x08\x00":
        return packet
    return packet._replace(data=data, link_type=link_type, original_length=len(data))
