"""Detect a file that jumps back in time, as when the parts of a rotation were merged in the wrong order."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.values import CaptureProblem
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from raft_dissect.capture.records import Item
    from raft_dissect.values import Packet

_BACK_NS = 10_000_000_000
"""The largest backward jump in time that packet reordering can explain."""
_SAMPLED_PACKETS = 200
"""The number of packets examined to decide whether the clock was stepped."""
_MILLISECOND = 1_000_000
_TICKS_NS = 50_000_000
_DRIFT = 2000
"""Free-running clocks drift apart by less than 1/`_DRIFT` of the elapsed time."""


def in_order(items: Iterable[Item], path: str) -> Iterator[Item]:
    """Yield the items of a file until it jumps back in time, and then yield a `CaptureProblem`.

    Otherwise the packets after the jump would look like retransmissions, and the gaps would look like silence. If the
    jump only means that the capture clock was set back, reading continues.
    """
    first: list[Packet] = []
    newest = -1
    for item in items:
        if isinstance(item, PacketBlock):
            columns, begin, end = item.columns, item.begin, item.end
            first = first or [*islice(item, _SAMPLED_PACKETS)]
            row = columns.set_back(begin, end, newest, _BACK_NS)
            if row < end:
                after = [*islice(item.part(row, end), _SAMPLED_PACKETS)]
                if _have_one_clock(first, after):
                    if row > begin:
                        yield item.part(begin, row)
                    yield _problem(item, row, path)
                    return
                first = after
            newest = columns.newest(begin, end)
        yield item


def _problem(block: PacketBlock, row: int, path: str) -> CaptureProblem:
    from raft_dissect.capture.foreign_formats import for_shell  # imported lazily: few captures need it

    frame = block.frame + row - block.begin
    command = for_shell("reordercap {old} {new}", path)
    detail = (
        f"frame {frame} jumps back in time, as when parts are merged in the wrong order, so the rest is not read. "
        f"Sort the file with Wireshark's reordercap: {command}"
    )
    return CaptureProblem("file_damaged", block.file, frame - 1, 0, detail)


def _have_one_clock(earlier: Iterable[Packet], later: Iterable[Packet]) -> bool:
    """Whether TCP timestamps show that the capture clock was not stepped between two groups of packets."""
    before, after = _zeros(earlier), _zeros(later)
    shared = before.keys() & after.keys()
    apart = ((abs(after[key].zero - before[key].zero), abs(after[key].sent - before[key].sent)) for key in shared)
    return any(difference < _TICKS_NS + between // _DRIFT for difference, between in apart)


class _Stamp(NamedTuple):
    """A sender's TCP timestamp clock, expressed in nanoseconds of the capture clock."""

    zero: int
    """The time at which the sender's clock was 0."""
    sent: int


def _zeros(packets: Iterable[Packet]) -> dict[bytes, _Stamp]:
    """The latest `_Stamp` of each direction."""
    from raft_dissect.streams.segments import NO_STAMP, Segment, decode_segment  # imported lazily: few captures need it

    segments = ((packet.time_ns, decode_segment(packet)) for packet in packets)
    return {
        segment.key: _Stamp(time_ns - segment.stamp * _MILLISECOND, time_ns)
        for time_ns, segment in segments
        if isinstance(segment, Segment) and segment.stamp != NO_STAMP
    }
