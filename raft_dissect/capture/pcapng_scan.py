"""Fast path for reading the ordinary Enhanced Packet Blocks of a pcapng file in bulk."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.capture import pcapng_blocks, records
from raft_dissect.util import octets

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.capture.pcapng_blocks import Interface
    from raft_dissect.values.batches import PacketColumns

# These are C constants in the compiled build.
COMPILED = not __file__.endswith(".py")
_ENHANCED_PACKET = pcapng_blocks.ENHANCED_PACKET
_HEAD_SIZE = 28
"""Bytes of a block before its packet data."""
_AROUND = _HEAD_SIZE + pcapng_blocks.TRAILER_SIZE
"""The overhead of a block in bytes, excluding its packet data, padding and options."""
_LARGEST = records.LARGEST_RECORD
_MAX_NS = 2**61
"""Larger timestamps take the slow path."""
_HIGHEST = _MAX_NS >> 32


def scan_blocks(  # noqa: C901 - function calls would cost more than the work itself
    layout: pcapng_blocks.BlockLayout,
    interfaces: Sequence[Interface | None],
    link_type: int,
    columns: PacketColumns,
    row: int,
    buffer: bytes,
    position: int,
) -> tuple[int, int, int]:
    """Index the packets of `buffer` from `position` into the columns.

    Returns the next free row, the offset after the last block, and the length of the longest block. Stops before the
    first block that is incomplete or damaged, is not an Enhanced Packet Block, has another link type, or has a
    timestamp that is not a whole number of nanoseconds.
    """
    unpack, trailer = layout.enhanced_block.unpack_from, layout.length.unpack_from
    little = layout.order == "<"
    starts, lengths, originals, times = columns.starts, columns.captured, columns.originals, columns.times
    end = len(buffer)
    known = -1
    multiplier = offset_ns = most_ticks = longest = 0
    while end - position >= _AROUND:
        if not COMPILED:
            kind, length, number, high, low, captured, original = unpack(buffer, position)
        elif little:
            kind = octets.u32le(buffer, position)
            length = octets.u32le(buffer, position + 4)
            number = octets.u32le(buffer, position + 8)
            high = octets.u32le(buffer, position + 12)
            low = octets.u32le(buffer, position + 16)
            captured = octets.u32le(buffer, position + 20)
            original = octets.u32le(buffer, position + 24)
        else:
            kind = octets.u32be(buffer, position)
            length = octets.u32be(buffer, position + 4)
            number = octets.u32be(buffer, position + 8)
            high = octets.u32be(buffer, position + 12)
            low = octets.u32be(buffer, position + 16)
            captured = octets.u32be(buffer, position + 20)
            original = octets.u32be(buffer, position + 24)
        stop = position + length
        if kind != _ENHANCED_PACKET or length & 3 or not captured + _AROUND <= length <= _LARGEST or stop > end:
            break
        if COMPILED:
            again = octets.u32le(buffer, stop - 4) if little else octets.u32be(buffer, stop - 4)
        else:
            (again,) = trailer(buffer, stop - 4)
        if again != length:
            break
        if number != known:
            interface = interfaces[number] if number < len(interfaces) else None
            if interface is None or interface.link_type != link_type or interface.divisor != 1:
                break
            if not -_MAX_NS < interface.offset_ns < _MAX_NS:
                break
            known, multiplier, offset_ns = number, interface.multiplier, interface.offset_ns
            most_ticks = _MAX_NS // multiplier
        if high > _HIGHEST or (high << 32 | low) >= most_ticks:
            break
        if row == columns.room:
            columns.grow()
            starts, lengths, originals, times = columns.starts, columns.captured, columns.originals, columns.times
        starts[row] = position + _HEAD_SIZE
        lengths[row] = captured
        originals[row] = original
        times[row] = (high << 32 | low) * multiplier + offset_ns
        row += 1
        if length > longest:
            longest = length
        position = stop
    return row, position, longest
