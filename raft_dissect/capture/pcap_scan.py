"""Fast path for reading the ordinary records of a classic pcap file in bulk."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.capture import pcap_records
from raft_dissect.util import octets

if TYPE_CHECKING:
    from raft_dissect.capture.pcap_records import RecordFormat
    from raft_dissect.values.batches import PacketColumns

# These are C constants in the compiled build.
COMPILED = not __file__.endswith(".py")
_HEADER_SIZE = pcap_records.HEADER_SIZE
_DAY = pcap_records.DAY
_SECOND = 1_000_000_000
_MASK = 0xFFFFFFFF


def scan_records(
    records: RecordFormat, columns: PacketColumns, row: int, buffer: bytes, position: int, seconds_before: int
) -> int:
    """Index the records of `buffer` from `position` into the columns from `row`, and return the next free row.

    Stops before the first record that is incomplete, or that `RecordFormat` considers unusual. `seconds_before` is the
    time of the previous record, in seconds since the Unix epoch.
    """
    unpack = records.struct.unpack_from
    little, swapped = records.order == "<", records.lengths_may_be_swapped
    fraction_ns, fractions, largest = records.fraction_ns, records.fractions, records.largest
    starts, lengths, originals, times = columns.starts, columns.captured, columns.originals, columns.times
    last = seconds_before
    position += _HEADER_SIZE
    end = len(buffer)
    while position <= end:
        if not COMPILED:
            seconds, fraction, captured, original = unpack(buffer, position - _HEADER_SIZE)
        elif little:
            fields = octets.u64le(buffer, position - 16)
            seconds, fraction = fields & _MASK, fields >> 32
            fields = octets.u64le(buffer, position - 8)
            captured, original = fields & _MASK, fields >> 32
        else:
            seconds = octets.u32be(buffer, position - 16)
            fraction = octets.u32be(buffer, position - 12)
            captured = octets.u32be(buffer, position - 8)
            original = octets.u32be(buffer, position - 4)
        if swapped and captured > original:
            captured, original = original, captured
        if not (0 < original >= captured <= largest and fraction < fractions and -_DAY <= seconds - last <= _DAY):
            break
        if position + captured > end:
            break
        if row == columns.room:
            columns.grow()
            starts, lengths, originals, times = columns.starts, columns.captured, columns.originals, columns.times
        starts[row] = position
        lengths[row] = captured
        originals[row] = original
        times[row] = seconds * _SECOND + fraction * fraction_ns
        row += 1
        last = seconds
        position += captured + _HEADER_SIZE
    return row
