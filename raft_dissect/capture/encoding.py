"""Encode the headers and blocks of capture files: little-endian, with nanosecond timestamps.

`record_writing.py` encodes packets in bulk. Sources: draft-ietf-opsawg-pcap and draft-ietf-opsawg-pcapng.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING

from raft_dissect.capture.drops import encode_drop, interval
from raft_dissect.capture.interfaces.ring_scan import RingColumns
from raft_dissect.capture.pcapng_blocks import (
    ENHANCED_PACKET,
    EVENTS_INTERFACE,
    INTERFACE,
    PORTS_COMMENT,
    SECTION,
    STATISTICS,
)
from raft_dissect.capture.process_records import encode_record
from raft_dissect.capture.record_writing import enhanced_packets, pcap_records
from raft_dissect.capture.records import OF_PROCESS
from raft_dissect.util.units import SECOND_NS
from raft_dissect.values import CaptureProblem, Packet
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator

    from raft_dissect.values import ProcessEvent, TimePassed

COMMENT, NAME = 1, 2
"""Option codes: the comment of any block, and the name of an interface."""
END_OF_OPTIONS = bytes(4)
NANOSECONDS = struct.pack("<HHB3x", 9, 1, 9)
"""The interface option that sets the resolution of its timestamps."""
_PCAP_HEADER = struct.Struct("<IHHiIII")
_PCAP_RECORD = struct.Struct("<IIII")
_PCAP_MAGIC = 0xA1B23C4D
_BYTE_ORDER_MAGIC = 0x1A2B3C4D
_UNKNOWN_LENGTH = -1
_SNAPLEN = 262144
_PROCESS = b"process[1]"
"""The name of an interface that represents a process."""
_CUSTOM = 0x00000BAD
_EXAMPLE_ENTERPRISE = struct.pack("<I", 32473)
"""The private enterprise number that is reserved for documentation (RFC 5612)."""


def pcap_header(link_type: int) -> bytes:
    return _PCAP_HEADER.pack(_PCAP_MAGIC, 2, 4, 0, 0, _SNAPLEN, link_type)


def option(code: int, value: bytes) -> bytes:
    return struct.pack("<HH", code, len(value)) + value + bytes(-len(value) % 4)


def pcapng_block(kind: int, body: bytes, options: bytes = b"") -> bytes:
    """Encode a block. `options` are encoded options without their terminator."""
    body += bytes(-len(body) % 4) + (options and options + END_OF_OPTIONS)
    length = struct.pack("<I", len(body) + 12)
    return struct.pack("<I", kind) + length + body + length


def section_block(options: bytes = b"", ports: Collection[int] | None = None) -> bytes:
    """Encode a Section Header Block. `ports` are the Raft ports to which the recording was restricted, if any."""
    if ports:
        options += option(COMMENT, PORTS_COMMENT + ",".join(map(str, sorted(ports))).encode())
    return pcapng_block(SECTION, struct.pack("<IHHq", _BYTE_ORDER_MAGIC, 1, 0, _UNKNOWN_LENGTH), options)


def interface_block(link_type: int, options: bytes = b"", snaplen: int = _SNAPLEN) -> bytes:
    """Encode an Interface Description Block. A `snaplen` of 0 means no limit."""
    return pcapng_block(INTERFACE, struct.pack("<HHI", link_type, 0, snaplen), options)


def packet_block(interface: int, time_ns: int, data: bytes, original_length: int) -> bytes:
    head = struct.pack("<IIIII", interface, *divmod(time_ns, 1 << 32), len(data), original_length)
    return pcapng_block(ENHANCED_PACKET, head + data)


def statistics_block(interface: int, time_ns: int, options: bytes) -> bytes:
    return pcapng_block(STATISTICS, struct.pack("<III", interface, *divmod(time_ns, 1 << 32)), options)


def process_event_block(item: ProcessEvent | TimePassed) -> bytes:
    """Encode a process event, or a marker that the recording is still running, for the file's first interface."""
    return statistics_block(0, item.time_ns, option(COMMENT, encode_record(item)))


def drop_block(problem: CaptureProblem) -> bytes:
    """Encode a report of dropped packets. It must follow the description of the file's first interface."""
    return statistics_block(0, interval(problem)[0], option(COMMENT, encode_drop(problem)))


def pcap_file(packets: Iterable[Packet | PacketBlock], link_type: int) -> Iterator[bytes]:
    """Yield the bytes of a pcap file with packets of one link type."""
    yield pcap_header(link_type)
    columns = RingColumns()
    for item in packets:
        if isinstance(item, PacketBlock):
            yield pcap_records(_copied(item, columns), 0, len(item), item.buffer)
        else:
            seconds, rest = divmod(item.time_ns, SECOND_NS)
            yield _PCAP_RECORD.pack(seconds, rest, len(item.data), item.original_length) + item.data


def pcapng_file(
    items: Iterable[Packet | PacketBlock | ProcessEvent | TimePassed | CaptureProblem],
    process_link_type: int | None = None,
    ports: Collection[int] | None = None,
) -> Iterator[bytes]:
    """Yield the bytes of a pcapng file with packets of any link types, preserving their frame numbers.

    Single packets from processes have the `OF_PROCESS` flag in their link type. Process events are written only if
    there is a `process_link_type` for their interface. Each `CaptureProblem` must be a report of dropped packets.
    """
    yield section_block(ports=ports)
    if process_link_type is not None:
        yield _interface(process_link_type, EVENTS_INTERFACE.encode())
    first_interface = int(process_link_type is not None)
    interfaces: dict[int, int] = {}
    columns = RingColumns()
    frame = 0
    drops = b""
    for item in items:
        if isinstance(item, CaptureProblem):
            drops += drop_block(item)
            continue
        if not isinstance(item, (Packet, PacketBlock)):
            if process_link_type is not None:
                yield process_event_block(item)
            continue
        for _ in range(item.frame - frame - 1):  # placeholders for frames that were not packets
            yield pcapng_block(_CUSTOM, _EXAMPLE_ENTERPRISE)
        link_type = item.link_type | (OF_PROCESS if isinstance(item, PacketBlock) and item.is_from_process else 0)
        number = interfaces.get(link_type)
        if number is None:
            number = interfaces[link_type] = first_interface + len(interfaces)
            yield _interface(link_type & ~OF_PROCESS, _PROCESS if link_type & OF_PROCESS else b"")
        if isinstance(item, PacketBlock):
            frame = item.frame + len(item) - 1
            yield drops + enhanced_packets(_copied(item, columns), 0, len(item), item.buffer, {0: (number, b"")})[0]
        else:
            frame = item.frame
            yield drops + packet_block(number, item.time_ns, item.data, item.original_length)
        drops = b""
    if drops and (first_interface or interfaces):
        yield drops


def _copied(block: PacketBlock, columns: RingColumns) -> RingColumns:
    """Copy the rows of a block to the start of `columns`, which the bulk encoders require."""
    while columns.room < len(block):
        columns.grow()
    for name in ("starts", "captured", "originals", "times"):
        getattr(columns, name)[: len(block)] = getattr(block.columns, name)[block.begin : block.end]
    return columns


def _interface(link_type: int, name: bytes) -> bytes:
    return interface_block(link_type, NANOSECONDS + (option(NAME, name) if name else b""))
