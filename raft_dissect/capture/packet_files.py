"""Writes packets as a capture file from anywhere: pcapng, or pcap for one link type, both with nanoseconds.

Sources: draft-ietf-opsawg-pcap, with nanoseconds; draft-ietf-opsawg-pcapng.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING

from raft_dissect.capture.pcapng_blocks import ENHANCED_PACKET, INTERFACE, SECTION, written_block
from raft_dissect.capture.records import LINK_RAW, LINK_TOLD
from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from raft_dissect.values import Packet

_PCAP_HEADER = struct.Struct("<IHHiIII")
_PCAP_RECORD = struct.Struct("<IIII")
_PCAP_MAGIC = 0xA1B23C4D
_SNAPLEN = 262144
_SECTION = struct.pack("<IHHq", 0x1A2B3C4D, 1, 0, -1)
_NANOSECONDS = struct.pack("<HHB3x", 9, 1, 9)
_PROCESS = struct.pack("<HH12s", 2, 10, b"process[1]")
"""The name of an interface that stands for a process."""
_CUSTOM = 0x00000BAD
_NOBODY = struct.pack("<I", 32473)
"""The number of an enterprise that is kept for examples (RFC 5612)."""


def pcap_file(packets: Iterable[Packet], link_type: int) -> Iterator[bytes]:
    """The pieces of a pcap file with packets of one link type."""
    yield _PCAP_HEADER.pack(_PCAP_MAGIC, 2, 4, 0, 0, _SNAPLEN, link_type)
    for packet in packets:
        seconds, rest = divmod(packet.time_ns, SECOND_NS)
        yield _PCAP_RECORD.pack(seconds, rest, len(packet.data), packet.original_length) + packet.data


def pcapng_file(packets: Iterable[Packet]) -> Iterator[bytes]:
    """The pieces of a pcapng file with packets of any link types, which keep their numbers."""
    yield written_block(SECTION, _SECTION)
    interfaces: dict[int, int] = {}
    frame = 0
    for packet in packets:
        for _ in range(packet.frame - frame - 1):  # what has a number, and was no packet
            yield written_block(_CUSTOM, _NOBODY)
        frame = packet.frame
        number = interfaces.get(packet.link_type)
        if number is None:
            number = interfaces[packet.link_type] = len(interfaces)
            yield _interface(packet.link_type)
        time = divmod(packet.time_ns, 1 << 32)
        head = struct.pack("<IIIII", number, *time, len(packet.data), packet.original_length)
        yield written_block(ENHANCED_PACKET, head + packet.data)


def _interface(link_type: int) -> bytes:
    told = link_type == LINK_TOLD
    options = _NANOSECONDS + (_PROCESS if told else b"") + bytes(4)
    return written_block(INTERFACE, struct.pack("<HHI", LINK_RAW if told else link_type, 0, _SNAPLEN) + options)
