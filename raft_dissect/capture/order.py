"""Notices where a file goes on with packets from before, as when parts of a rotation were merged in a wrong order."""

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
"""Nanoseconds by which no packet comes late."""
_ENOUGH = 200
"""Packets that tell whether a clock was set."""
_MILLISECOND = 1_000_000
_TICKS_NS = 50_000_000
_DRIFT = 2000
"""Clocks that nobody sets drift apart by less than this part of the time."""


def in_order(items: Iterable[Item], path: str) -> Iterator[Item]:
    """Yield the items of a file up to where it goes back in time, and then the problem that this is.

    What follows would be taken for retransmissions, and times without packets for silence. Where only the clock of the
    capture was set back, the file goes on.
    """
    first: list[Packet] = []
    newest = -1
    for item in items:
        if isinstance(item, PacketBlock):
            columns, begin, end = item.columns, item.begin, item.end
            first = first or [*islice(item, _ENOUGH)]
            row = columns.set_back(begin, end, newest, _BACK_NS)
            if row < end:
                after = [*islice(item.part(row, end), _ENOUGH)]
                if _have_one_clock(first, after):
                    if row > begin:
                        yield item.part(begin, row)
                    yield _problem(item, row, path)
                    return
                first = after
            newest = columns.newest(begin, end)
        yield item


def _problem(block: PacketBlock, row: int, path: str) -> CaptureProblem:
    from raft_dissect.capture.strangers import for_shell  # few captures need it

    frame = block.frame + row - block.begin
    command = for_shell("reordercap {old} {new}", path)
    detail = (
        f"frame {frame} is from before the others, as when parts are merged in a wrong order; it and what follows "
        f"are not read. Wireshark's reordercap puts them in order: {command}"
    )
    return CaptureProblem("file_damaged", block.file, frame - 1, 0, detail)


def _have_one_clock(some: Iterable[Packet], others: Iterable[Packet]) -> bool:
    """Whether the clock of the capture was not set between some packets and others, by the clocks of the senders."""
    before, after = _zeros(some), _zeros(others)
    shared = before.keys() & after.keys()
    apart = ((abs(after[key].zero - before[key].zero), abs(after[key].sent - before[key].sent)) for key in shared)
    return any(difference < _TICKS_NS + between // _DRIFT for difference, between in apart)


class _Stamp(NamedTuple):
    """What a segment says of its sender's clock, in nanoseconds of the capture's clock."""

    zero: int
    """When that clock was at 0."""
    sent: int


def _zeros(packets: Iterable[Packet]) -> dict[bytes, _Stamp]:
    """The latest stamp of each direction."""
    from raft_dissect.streams.segments import NO_STAMP, Segment, decode_segment  # few captures need it

    segments = ((packet.time_ns, decode_segment(packet)) for packet in packets)
    return {
        segment.key: _Stamp(time_ns - segment.stamp * _MILLISECOND, time_ns)
        for time_ns, segment in segments
        if isinstance(segment, Segment) and segment.stamp != NO_STAMP
    }
