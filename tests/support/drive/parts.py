"""Reports of parts of a capture, and comparisons with the report of the whole."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import cache
from random import Random
from typing import TYPE_CHECKING

from raft_dissect import analyze
from raft_dissect.values import Packet
from tests.support import captures
from tests.support.build import scenarios
from tests.support.build.transformations import tcp_of
from tests.support.drive.runs import InBlocks
from tests.support.effort import EVERY

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import ClusterFacts

ALL_OF_IT = "healthy"
"""A scenario with a snapshot, a transfer, a new member and the death of a leader, in few packets."""
FILES = [
    "s2-cowsql-0.22.1.pcap",
    "s3-cowsql-0.22.1.pcap",
    "s4-64k-canon-0.18.1.pcap",
    "s5-canon-0.18.1.pcap",
    "s6-canon-0.18.1.pcap",
    "s7-canon-0.18.1-pv.pcap",
]
"""Kills, a follower that was down, a snapshot, transfers, membership, partitions."""
CAPTURES = [ALL_OF_IT, *(FILES if EVERY else FILES[:1])]


def from_the_middle_on(capture: Sequence[Packet]) -> Iterator[Sequence[Packet]]:
    for sixth in range(1, 6):
        yield capture[len(capture) * sixth // 6 :]


def until_the_middle(capture: Sequence[Packet]) -> Iterator[Sequence[Packet]]:
    for sixth in range(1, 6):
        yield capture[: len(capture) * sixth // 6]


def of_one_direction(capture: Sequence[Packet]) -> Iterator[Sequence[Packet]]:
    """The packets that one host sends, and all packets except those."""
    sources = {packet: packet.data[26:30] for packet in capture if tcp_of(packet) is not None}
    for host in sorted(set(sources.values())):
        yield [packet for packet, source in sources.items() if source == host]
        yield [packet for packet, source in sources.items() if source != host]


def thinned(capture: Sequence[Packet]) -> Iterator[Sequence[Packet]]:
    """Without one packet in a hundred, and without one in twenty."""
    for seed in range(4):
        chance = Random(seed)
        yield [packet for packet in capture if chance.random() > (0.05 if seed % 2 else 0.01)]


Parts = Callable[[Sequence[Packet]], Iterator[Sequence[Packet]]]


def packets_of(capture: str) -> Sequence[Packet]:
    return captures.packets(capture) if "." in capture else scenarios.load(capture).packets


@cache
def whole_of(capture: str) -> ClusterFacts:
    """The facts of the whole capture."""
    (facts,) = analyze(InBlocks(packets_of(capture))).clusters
    return facts


@cache
def parts_of(capture: str, parts: Parts) -> list[tuple[ClusterFacts, ...]]:
    """The clusters' facts for each part of the capture."""
    return [analyze(InBlocks(part)).clusters for part in parts(packets_of(capture))]
