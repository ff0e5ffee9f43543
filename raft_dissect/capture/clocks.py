"""Measure the clock skew between capture files from their first packets, before the files are merged.

Linux derives TCP timestamps (RFC 7323) from its clock, so a few segments show which files share a capture clock, as the
files of a rotation do. The skew between other files is measured on packets that appear in both. The two directions are
averaged, so that network latency cancels out.
"""

from __future__ import annotations

from collections import Counter
from contextlib import closing
from itertools import chain, combinations, islice, product
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture.source import CaptureFile
from raft_dissect.streams.segments import NO_STAMP, Segment, decode_segment, endpoints_of, reverse_key
from raft_dissect.util.units import duration
from raft_dissect.values import CaptureProblem, ClockDifference, Place, ProcessEvent, TimePassed
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence

    from raft_dissect.capture.records import Item
    from raft_dissect.values import Packet

_EXPLAINED_NS = 10_000_000
"""Apparent skew below this threshold can result from queueing and the resolution of TCP timestamps."""
_DRIFT = 2000
"""Free-running clocks drift apart by less than 1/`_DRIFT` of the elapsed time."""
_MILLISECOND = 1_000_000
_CLOCK_SAMPLE, _OVERLAP_SAMPLE = 50, 3000
"""How many packets are read to identify a file's clock, and how many to find packets that two files share."""
_PIECE = 16 * 1024
_MAX_SEEK_BYTES = 64 * 1024 * 1024
"""Maximum number of bytes to read from a file when seeking the start time of another file."""


class _File:
    """The first packets of one capture file."""

    def __init__(self, source: CaptureFile, packets: int) -> None:
        self._origin, self.index = source.origin, source.index
        self.first_ns = 0
        self.directions: set[bytes] = set()
        self.zeros: dict[bytes, int] = {}
        """By direction: the time, on this file's clock, at which the sender's TCP timestamp was 0."""
        for place, segment in self._segments(1, packets):  # skips packets without a timestamp
            self.first_ns = self.first_ns or place.time_ns
            if segment.stamp != NO_STAMP:
                zero = place.time_ns - segment.stamp * _MILLISECOND
                self.zeros[segment.key] = min(zero, self.zeros.get(segment.key, zero))

    def packets(self, begin_ns: int) -> dict[tuple[bytes, int, int, int], Place]:
        """Return packets from `begin_ns` on, keyed by the header fields that are identical in every file."""
        return {
            (segment.key, segment.sequence, segment.acknowledgement, segment.identification or segment.stamp): place
            for place, segment in self._segments(begin_ns, _OVERLAP_SAMPLE)
        }

    def _segments(self, begin_ns: int, packets: int) -> Iterator[tuple[Place, Segment]]:
        """Yield the TCP segments among the first `packets` packets at or after `begin_ns`."""
        for packet in islice(self._since(begin_ns), packets):
            segment = decode_segment(packet)
            if isinstance(segment, Segment):
                self.directions.add(segment.key)
                yield Place(packet.time_ns, packet.frame, packet.file), segment

    def _since(self, begin_ns: int) -> Iterator[Packet]:
        """Yield the packets from `begin_ns` on, reading at most `_MAX_SEEK_BYTES` bytes of the file."""
        source = CaptureFile(self._origin, self.index)
        with closing(source.items(_PIECE)) as items:
            for block in items:
                if isinstance(block, PacketBlock):
                    times = block.columns.times
                    yield from (block.packet(row) for row in range(block.begin, block.end) if times[row] >= begin_ns)
                if source.bytes_read > _MAX_SEEK_BYTES:
                    return


class _Pair(NamedTuple):
    """Two files with connections in common."""

    one: _File
    other: _File
    apart_ns: int
    """How far the clock of `other` is ahead of the clock of `one`, accurate to a few milliseconds."""

    @property
    def between_ns(self) -> int:
        """The time between the starts of the two files."""
        return abs(self.other.first_ns - self.apart_ns - self.one.first_ns)

    @property
    def has_one_clock(self) -> bool:
        """Whether both files could have been captured with the same clock."""
        return abs(self.apart_ns) < _EXPLAINED_NS + self.between_ns // _DRIFT


def clock_differences(sources: Sequence[CaptureFile]) -> tuple[ClockDifference, ...]:
    """Return the clocks that differ from the majority clock. Pipes are skipped because they can be read only once."""
    sources = [source for source in sources if source.can_reopen]
    files = [_File(source, _CLOCK_SAMPLE) for source in sources]
    if next(_pairs(combinations(files, 2)), None) is None:
        # Read further, because traffic between followers may start late.
        files = [_File(source, _OVERLAP_SAMPLE) for source in sources]
    return tuple(_compare(files))


def _compare(files: Sequence[_File]) -> list[ClockDifference]:
    clocks = sorted(_by_clock(files), key=lambda clock: (-len(clock), clock[0].index))
    known, others = [(clock, 0) for clock in clocks[:1]], clocks[1:]
    found = []
    for clock, ahead_ns in known:  # the list grows during the loop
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


def corrected(items: Iterator[Item], file: int, clock: ClockDifference) -> Generator[Item]:
    """Yield the items of a file with corrected times, and one `clocks_differ` problem for each skewed clock."""
    if file == clock.place.file:
        which = "ahead of" if clock.ahead_ns > 0 else "behind"
        by = duration(abs(clock.ahead_ns) / 1e9)
        detail = f"this file's clock is {by} {which} the other files; its timestamps were corrected"
        yield CaptureProblem("clocks_differ", file, clock.place.frame, 0, detail, time_ns=clock.place.time_ns)
    for item in items:
        if isinstance(item, PacketBlock):
            times = item.columns.times
            for row in range(item.begin, item.end):
                times[row] -= clock.ahead_ns
        if isinstance(item, ProcessEvent):
            yield item.shifted(-clock.ahead_ns)
        elif isinstance(item, CaptureProblem) and item.time_ns is not None:
            yield item._replace(time_ns=item.time_ns - clock.ahead_ns)
        else:
            yield TimePassed(item.time_ns - clock.ahead_ns) if isinstance(item, TimePassed) else item


def _by_clock(files: Iterable[_File]) -> list[list[_File]]:
    """Group the files by capture clock."""
    clocks: list[list[_File]] = []
    for file in files:
        same = [clock for clock in clocks if any(pair.has_one_clock for pair in _pairs(product(clock, [file])))]
        clocks = [clock for clock in clocks if clock not in same]
        clocks.append([*chain.from_iterable(same), file])
    return clocks


def _pairs(files: Iterable[tuple[_File, _File]]) -> Iterator[_Pair]:
    """Yield those pairs of files that have a connection in common."""
    for one, other in files:
        apart = _median_offset(
            {key: other.zeros[key] - one.zeros[key] for key in one.zeros.keys() & other.zeros.keys()}
        )
        if apart is not None:
            yield _Pair(one, other, apart)


def _shared_packet(clock: Sequence[_File], other: Sequence[_File]) -> tuple[Place, int] | None:
    """Return a packet that both groups of files contain, and how far the clock of `other` is ahead.

    Returns None if the groups share no packet. In that case they cover different periods, and the clock may have been
    adjusted in between.
    """
    pair = min(_pairs(product(clock, other)), key=lambda pair: pair.between_ns, default=None)
    if pair is None:
        return None
    begin_ns = max(pair.one.first_ns, pair.other.first_ns - pair.apart_ns)
    first, second = pair.one.packets(begin_ns), pair.other.packets(begin_ns + pair.apart_ns)
    apart: dict[bytes, list[int]] = {}
    for packet in first.keys() & second.keys():
        apart.setdefault(packet[0], []).append(second[packet].time_ns - first[packet].time_ns)
    middle = _median_offset({direction: sorted(offsets)[len(offsets) // 2] for direction, offsets in apart.items()})
    return None if middle is None else (min(second[packet] for packet in first.keys() & second.keys()), middle)


def _median_offset(apart: Mapping[bytes, int]) -> int | None:
    """Return the median of the connections' offsets, each averaged over both directions; None if none has both."""
    means = sorted((apart[key] + apart[reverse_key(key)]) // 2 for key in apart if reverse_key(key) in apart)
    return means[len(means) // 2] if means else None


def _host(group: Iterable[_File], files: Iterable[_File]) -> str | None:
    """Infer the host on which the files in `group` were captured; None if that is ambiguous.

    Only hosts whose connections all appear in these files qualify, and the one with the most connections is chosen.
    """
    here, anywhere = _connections(group), _connections(files)
    ends = Counter(host for connection in here for host in connection)
    whole = {host: n for host, n in ends.items() if all(hosts in here for hosts in anywhere if host in hosts)}
    most = [host for host, n in whole.items() if n == max(whole.values())]
    return most[0] if len(most) == 1 else None


def _connections(files: Iterable[_File]) -> set[frozenset[str]]:
    """Return the pair of hosts of each connection."""
    return {frozenset(end.host for end in endpoints_of(key)) for file in files for key in file.directions}
