"""Encode packets from columns as pcap or pcapng records, in bulk.

Sources: draft-ietf-opsawg-pcap, with nanoseconds; draft-ietf-opsawg-pcapng, Enhanced Packet Block.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from raft_dissect.capture.interfaces.ring_scan import RingColumns

# These module-level names are C constants in the compiled build.
COMPILED = not __file__.endswith(".py")
_RECORD = struct.Struct("<IIII").pack
_BLOCK = struct.Struct("<IIIIIII").pack
_LENGTH = struct.Struct("<I").pack
_PADDING = [bytes(size) for size in range(4)]
_ENHANCED_PACKET = 6
_RECORD_HEADER, _BLOCK_HEADER, _BLOCK_TRAILER = 16, 28, 4
RECORD_AROUND = _RECORD_HEADER
"""Overhead of a pcap record in bytes."""
BLOCK_AROUND = _BLOCK_HEADER + _BLOCK_TRAILER
"""Overhead of an Enhanced Packet Block in bytes, excluding the padding to a multiple of 4."""
_MAX_PADDING = 3
MAX_OPTIONS = 24
"""Maximum size of a packet's options in bytes."""
_SECOND = 1_000_000_000


def rows_before(columns: RingColumns, row: int, end: int, around: int, room: int, until_ns: int) -> int:
    """Return the first row that does not fit in `room` bytes or is at or after `until_ns`; `end` if there is none.

    `around` is the overhead per packet in bytes.
    """
    lengths, times = columns.captured, columns.times
    left = room
    while row < end:
        left -= lengths[row] + around + _MAX_PADDING
        if left < 0 or times[row] >= until_ns:
            break
        row += 1
    return row


def pcap_records(columns: RingColumns, row: int, end: int, data: bytes) -> bytes:
    """Encode rows as little-endian pcap records with nanosecond timestamps. `data` is their block's buffer."""
    starts, lengths, originals, times = columns.starts, columns.captured, columns.originals, columns.times
    pieces: list[bytes] = []
    view = data
    out = bytearray(columns.size(row, end) + (end - row) * RECORD_AROUND if COMPILED else 0)
    room = out
    place = 0
    while row < end:
        start, captured, original = starts[row], lengths[row], originals[row]
        seconds = times[row] // _SECOND
        nanoseconds = times[row] - seconds * _SECOND
        if COMPILED:
            _put(room, place, seconds)
            _put(room, place + 4, nanoseconds)
            _put(room, place + 8, captured)
            _put(room, place + 12, original)
            place = _copy(room, place + _RECORD_HEADER, view, start, captured)
        else:
            pieces += _RECORD(seconds, nanoseconds, captured, original), data[start : start + captured]
        row += 1
    return bytes(out) if COMPILED else b"".join(pieces)


def enhanced_packets(
    columns: RingColumns, row: int, end: int, data: bytes, ids: dict[int, tuple[int, bytes]]
) -> tuple[bytes, int]:
    """Encode rows as Enhanced Packet Blocks, and return the encoded bytes and the next row.

    `ids` maps each interface to its number in the file and to the options of its packets. Encoding stops at the first
    packet whose interface is not in `ids`.
    """
    starts, lengths, originals, times = columns.starts, columns.captured, columns.originals, columns.times
    interfaces = columns.interfaces
    pieces: list[bytes] = []
    view = data
    most = BLOCK_AROUND + _MAX_PADDING + MAX_OPTIONS
    out = bytearray(columns.size(row, end) + (end - row) * most if COMPILED else 0)
    room = out
    place = 0
    before, number, options, behind = -1, 0, b"", _PADDING
    more = 0
    while row < end:
        interface = interfaces[row]
        if interface != before:
            if interface not in ids:
                break
            before = interface
            number, options = ids[interface]
            more = len(options)
            behind = [zeros + options for zeros in _PADDING]
        start, captured, original, time_ns = starts[row], lengths[row], originals[row], times[row]
        padding = -captured & 3
        length = captured + padding + more + BLOCK_AROUND
        if COMPILED:
            _put(room, place, _ENHANCED_PACKET)
            _put(room, place + 4, length)
            _put(room, place + 8, number)
            _put(room, place + 12, time_ns >> 32)
            _put(room, place + 16, time_ns & 0xFFFFFFFF)
            _put(room, place + 20, captured)
            _put(room, place + 24, original)
            place = _copy(room, place + _BLOCK_HEADER, view, start, captured) + padding
            if more:
                place = _copy(room, place, options, 0, more)
            _put(room, place, length)
            place += _BLOCK_TRAILER
        else:
            head = _BLOCK(_ENHANCED_PACKET, length, number, time_ns >> 32, time_ns & 0xFFFFFFFF, captured, original)
            pieces += head, data[start : start + captured], behind[padding], _LENGTH(length)
        row += 1
    return bytes(out[:place]) if COMPILED else b"".join(pieces), row


def _put(room: bytearray, place: int, value: int) -> None:
    room[place] = value & 0xFF
    room[place + 1] = value >> 8 & 0xFF
    room[place + 2] = value >> 16 & 0xFF
    room[place + 3] = value >> 24 & 0xFF


def _copy(room: bytearray, place: int, data: bytes, start: int, size: int) -> int:
    """Copy `size` bytes to offset `place`, and return the offset after them."""
    room[place : place + size] = data[start : start + size]
    return place + size
