"""How far the clocks of several capture files are apart, as their first packets tell before the files are merged.

Linux sends its clock along with TCP segments (RFC 7323), so a few of them show which files were captured by the same
clock, as the parts of a rotation are. By how much others differ is known from packets that are in two files: half the
sum of both directions, so that the way between the two places counts for nothing.
"""

from __future__ import annotations

from collections import Counter
from contextlib import closing
from itertools import chain, combinations, islice, product
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture.source import STANDARD_INPUT, CaptureFile
from raft_dissect.streams.segments import NO_STAMP, Segment, decode_segment, endpoints_of, reverse_key
from raft_dissect.util.units import duration
from raft_dissect.values import CaptureProblem, ClockDifference, Place, ProcessEvent, TimePassed
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence

    from raft_dissect.capture.records import Item
    from raft_dissect.values import Packet

_EXPLAINED_NS = 10_000_000
"""Nanoseconds that queues on the way and the ticks of the servers' clocks explain."""
_DRIFT = 2000
"""Clocks that nobody sets drift apart by less than this part of the time."""
_MILLISECOND = 1_000_000
_FEW, _MANY = 50, 3000
"""Packets that are enough to know a clock again, and to find some that two files share."""
_PIECE = 16 * 1024
_FAR = 64 * 1024 * 1024
"""Bytes of a file in which the place is looked for where another one begins."""


class _File:
    """The beginning of one capture file."""

    def __init__(self, source: CaptureFile, packets: int) -> None:
        self.path, self.index = source.path, source.index
        self.first_ns = 0
        self.directions: set[bytes] = set()
        self.zeros: dict[bytes, int] = {}
        """When the clock that is sent along in a direction was at 0, by the clock of this file."""
        for place, segment in self._segments(1, packets):  # a time of 0 says nothing
            self.first_ns = self.first_ns or place.time_ns
            if segment.stamp != NO_STAMP:
                zero = place.time_ns - segment.stamp * _MILLISECOND
                self.zeros[segment.key] = min(zero, self.zeros.get(segment.key, zero))

    def packets(self, begin_ns: int) -> dict[tuple[bytes, int, int, int], Place]:
        """Some packets from a time on, by what is the same in every file that has them."""
        return {
            (one.key, one.sequence, one.acknowledgement, one.identification or one.stamp): place
            for place, one in self._segments(begin_ns, _MANY)
        }

    def _segments(self, begin_ns: int, packets: int) -> Iterator[tuple[Place, Segment]]:
        """The TCP segments in so many packets from a time on."""
        for packet in islice(self._since(begin_ns), packets):
            segment = decode_segment(packet)
            if isinstance(segment, Segment):
                self.directions.add(segment.key)
                yield Place(packet.time_ns, packet.frame, packet.file), segment

    def _since(self, begin_ns: int) -> Iterator[Packet]:
        """The packets from a time on, if it is not far from the beginning of the file."""
        source = CaptureFile(self.path, self.index)
        with closing(source.items(_PIECE)) as items:
            for block in items:
                if isinstance(block, PacketBlock):
                    times = block.columns.times
                    yield from (block.packet(row) for row in range(block.begin, block.end) if times[row] >= begin_ns)
                if source.bytes_read > _FAR:
                    return


class _Pair(NamedTuple):
    """Two files with connections in common."""

    one: _File
    other: _File
    apart_ns: int
    """By how much the clock of the other one is ahead, to some milliseconds."""

    @property
    def between_ns(self) -> int:
        """The time from the beginning of one to that of the other."""
        return abs(self.other.first_ns - self.apart_ns - self.one.first_ns)

    @property
    def has_one_clock(self) -> bool:
        """Whether both may have been captured by the same clock."""
        return abs(self.apart_ns) < _EXPLAINED_NS + self.between_ns // _DRIFT


def clock_differences(sources: Sequence[CaptureFile]) -> tuple[ClockDifference, ...]:
    """The clocks that differ from that of most files; pipes are left out, as they can be read only once."""
    sources = [source for source in sources if source.size is not None and source.path != STANDARD_INPUT]
    files = [_File(source, _FEW) for source in sources]
    if next(_pairs(combinations(files, 2)), None) is None:
        files = [_File(source, _MANY) for source in sources]  # followers may begin to talk with each other later
    return tuple(_compare(files))


def _compare(files: Sequence[_File]) -> list[ClockDifference]:
    clocks = sorted(_by_clock(files), key=lambda clock: (-len(clock), clock[0].index))
    known, others = [(clock, 0) for clock in clocks[:1]], clocks[1:]
    found = []
    for clock, ahead_ns in known:  # it grows meanwhile
        for other in [*others]:
            shared = _shared_packet(clock, other)
            if shared is None:
                continue
            place, apart_ns = shared
            apart_ns += ahead_ns
            others.remove(other)
            known.append((other, apart_ns))
            if abs(apart_ns) >= _EXPLAINED_NS:
                place = place._replace(time_ns=place.time_ns - apart_ns)
                indexes = tuple(file.index for file in other)
                found.append(ClockDifference(indexes, apart_ns, _host(other, files), place))
    return found


def corrected(items: Iterator[Item], file: int, clock: ClockDifference) -> Generator[Item, None, None]:
    """Yield the items of a file with the times that the other clock would have given them, and say so once."""
    if file == clock.place.file:
        which = "ahead of" if clock.ahead_ns > 0 else "behind"
        by = duration(abs(clock.ahead_ns) / 1e9)
        detail = f"the clock of this file is {by} {which} that of the others; its times were corrected"
        yield CaptureProblem("clocks_differ", file, clock.place.frame, 0, detail, time_ns=clock.place.time_ns)
    for item in items:
        if isinstance(item, PacketBlock):
            times = item.columns.times
            for row in range(item.begin, item.end):
                times[row] -= clock.ahead_ns
        if isinstance(item, ProcessEvent):
            yield item.shifted(-clock.ahead_ns)
        else:
            yield TimePassed(item.time_ns - clock.ahead_ns) if isinstance(item, TimePassed) else item


def _by_clock(files: Iterable[_File]) -> list[list[_File]]:
    """The files that were captured by the same clock, together."""
    clocks: list[list[_File]] = []
    for file in files:
        same = [clock for clock in clocks if any(pair.has_one_clock for pair in _pairs(product(clock, [file])))]
        clocks = [clock for clock in clocks if clock not in same]
        clocks.append([*chain.from_iterable(same), file])
    return clocks


def _pairs(files: Iterable[tuple[_File, _File]]) -> Iterator[_Pair]:
    """Those of two files each that have a connection in common."""
    for one, other in files:
        apart = _middle({key: other.zeros[key] - one.zeros[key] for key in one.zeros.keys() & other.zeros.keys()})
        if apart is not None:
            yield _Pair(one, other, apart)


def _shared_packet(clock: Sequence[_File], other: Sequence[_File]) -> tuple[Place, int] | None:
    """A packet in a file of the other clock that one of the first has too, and by how much the other clock is ahead.

    None where files have none in common: then they are of different times, between which the clock may have been set.
    """
    pair = min(_pairs(product(clock, other)), key=lambda pair: pair.between_ns, default=None)
    if pair is None:
        return None
    begin_ns = max(pair.one.first_ns, pair.other.first_ns - pair.apart_ns)
    first, second = pair.one.packets(begin_ns), pair.other.packets(begin_ns + pair.apart_ns)
    apart: dict[bytes, list[int]] = {}
    for packet in first.keys() & second.keys():
        apart.setdefault(packet[0], []).append(second[packet].time_ns - first[packet].time_ns)
    middle = _middle({direction: sorted(each)[len(each) // 2] for direction, each in apart.items()})
    return None if middle is None else (min(second[packet] for packet in first.keys() & second.keys()), middle)


def _middle(apart: Mapping[bytes, int]) -> int | None:
    """The mean of the two directions of a connection, the median of several; None where only one direction is known."""
    means = sorted((apart[key] + apart[reverse_key(key)]) // 2 for key in apart if reverse_key(key) in apart)
    return means[len(means) // 2] if means else None


def _host(some: Iterable[_File], files: Iterable[_File]) -> str | None:
    """Where some of the files were captured: at the host of which they have all connections, and no other has as many.

    None where packets do not tell.
    """
    here, anywhere = _connections(some), _connections(files)
    ends = Counter(host for connection in here for host in connection)
    whole = {host: n for host, n in ends.items() if all(one in here for one in anywhere if host in one)}
    most = [host for host, n in whole.items() if n == max(whole.values())]
    return most[0] if len(most) == 1 else None


def _connections(files: Iterable[_File]) -> set[frozenset[str]]:
    """The hosts of each connection."""
    return {frozenset(end.host for end in endpoints_of(key)) for file in files for key in file.directions}
