"""Encode packet objects as a pcapng file, or as pcap for a single link type, with nanosecond timestamps.

Sources: draft-ietf-opsawg-pcap and draft-ietf-opsawg-pcapng.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING

from raft_dissect.capture.drops import encode_drop, interval
from raft_dissect.capture.pcapng_blocks import (
    ENHANCED_PACKET,
    EVENTS_INTERFACE,
    INTERFACE,
    SECTION,
    STATISTICS,
    written_block,
)
from raft_dissect.capture.process_records import encode_record
from raft_dissect.capture.records import OF_PROCESS
from raft_dissect.util.units import SECOND_NS
from raft_dissect.values import CaptureProblem, Packet

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from raft_dissect.values import ProcessEvent, TimePassed

_PCAP_HEADER = struct.Struct("<IHHiIII")
_PCAP_RECORD = struct.Struct("<IIII")
_PCAP_MAGIC = 0xA1B23C4D
_SNAPLEN = 262144
_SECTION = struct.pack("<IHHq", 0x1A2B3C4D, 1, 0, -1)
_NANOSECONDS = struct.pack("<HHB3x", 9, 1, 9)
_PROCESS = b"process[1]"
"""The name of an interface that represents a process."""
_COMMENT, _NAME = 1, 2
_CUSTOM = 0x00000BAD
_EXAMPLE_ENTERPRISE = struct.pack("<I", 32473)
"""The private enterprise number that is reserved for documentation (RFC 5612)."""


def pcap_file(packets: Iterable[Packet], link_type: int) -> Iterator[bytes]:
    """Yield the bytes of a pcap file with packets of one link type."""
    yield _PCAP_HEADER.pack(_PCAP_MAGIC, 2, 4, 0, 0, _SNAPLEN, link_type)
    for packet in packets:
        seconds, rest = divmod(packet.time_ns, SECOND_NS)
        yield _PCAP_RECORD.pack(seconds, rest, len(packet.data), packet.original_length) + packet.data


def pcapng_file(
    items: Iterable[Packet | ProcessEvent | TimePassed | CaptureProblem], process_link_type: int | None = None
) -> Iterator[bytes]:
    """Yield the bytes of a pcapng file with packets of any link types, preserving their frame numbers.

    Packets from processes have the `OF_PROCESS` flag in their link type. Process events are written only if there is a
    `process_link_type` for their interface. Each `CaptureProblem` must be a report of dropped packets.
    """
    yield written_block(SECTION, _SECTION)
    if process_link_type is not None:
        yield _interface(process_link_type, EVENTS_INTERFACE.encode())
    first_interface = int(process_link_type is not None)
    interfaces: dict[int, int] = {}
    frame = 0
    drops = b""
    for item in items:
        if isinstance(item, CaptureProblem):
            # A drop record can be written only after an interface block.
            drops += _record(interval(item)[0], encode_drop(item))
            continue
        if not isinstance(item, Packet):
            if process_link_type is not None:
                yield _record(item.time_ns, encode_record(item))
            continue
        for _ in range(item.frame - frame - 1):  # placeholders for frames that were not packets
            yield written_block(_CUSTOM, _EXAMPLE_ENTERPRISE)
        frame = item.frame
        number = interfaces.get(item.link_type)
        if number is None:
            number = interfaces[item.link_type] = first_interface + len(interfaces)
            yield _interface(item.link_type & ~OF_PROCESS, _PROCESS if item.link_type & OF_PROCESS else b"")
        head = struct.pack("<IIIII", number, *divmod(item.time_ns, 1 << 32), len(item.data), item.original_length)
        yield drops + written_block(ENHANCED_PACKET, head + item.data)
        drops = b""
    if drops and (first_interface or interfaces):
        yield drops


def _record(time_ns: int, comment: bytes) -> bytes:
    """An Interface Statistics Block of the first interface."""
    head = struct.pack("<III", 0, *divmod(time_ns, 1 << 32))
    return written_block(STATISTICS, head + _option(_COMMENT, comment) + bytes(4))


def _interface(link_type: int, name: bytes) -> bytes:
    options = _NANOSECONDS + (_option(_NAME, name) if name else b"") + bytes(4)
    return written_block(INTERFACE, struct.pack("<HHI", link_type, 0, _SNAPLEN) + options)


def _option(code: int, value: bytes) -> bytes:
    return struct.pack("<HH", code, len(value)) + value + bytes(-len(value) % 4)
