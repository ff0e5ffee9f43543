"""Anonymization keeps IP fragments in place, with the same messages but without their content."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest
from scapy.layers.inet import IP, UDP
from scapy.layers.l2 import GRE, Ether
from scapy.layers.vxlan import VXLAN

from raft_dissect.anonymous import Anonymizer
from raft_dissect.values import Packet
from tests.support import captures
from tests.support.build.fragments import FOUR, LINK, SIX, STREAM, cut
from tests.support.build.packets import capture

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

WHOLE = FOUR.whole(STREAM.data)


def fragments(frames: Iterable[bytes], size: int) -> list[bytes]:
    return [piece for number, frame in enumerate(frames, 1) for piece in cut(frame, number, size)]


def in_tunnel(frames: Iterable[bytes]) -> list[bytes]:
    outer = Ether(**LINK) / IP(src="192.0.2.1", dst="192.0.2.2") / UDP(sport=1, dport=4789) / VXLAN(vni=7)
    return [bytes(outer / Ether(frame)) for frame in frames]


def in_gre(frames: Iterable[bytes]) -> list[bytes]:
    return [bytes(Ether(**LINK) / IP(src="192.0.2.1", dst="192.0.2.2") / GRE() / Ether(frame)[IP]) for frame in frames]


def contradicting(frames: Sequence[bytes]) -> list[bytes]:
    """One packet has a duplicate fragment with a different last byte."""
    first, *rest = cut(frames[4], 5, 400)
    other = first[:-1] + bytes([first[-1] ^ 1])
    return [*frames[:4], first, other, *rest, *frames[5:]]


def damaged(frames: Sequence[bytes]) -> list[bytes]:
    """One packet was corrupted in transit and retransmitted; all others have valid checksums."""
    right = [bytes(_summed(frame)) for frame in frames]
    wrong = right[4][:200] + bytes([right[4][200] ^ 1]) + right[4][201:]
    return fragments([*right[:4], wrong, *right[4:]], 400)


def _summed(frame: bytes) -> Ether:
    packet = Ether(frame)
    del packet["TCP"].chksum
    return packet


CASES: dict[str, list[bytes]] = {
    "IPv4": fragments(WHOLE, 400),
    "IPv6": fragments(SIX.whole(STREAM.data), 400),
    "last fragments first": fragments(WHOLE, 400)[::-1],
    "a tunnel with a small MTU": fragments(in_tunnel(WHOLE), 800),
    "fragments in a tunnel": in_gre(fragments(WHOLE, 800)),
    "fragments of fragments": fragments(in_gre(fragments(WHOLE, 800)), 400),
    "a lost fragment": fragments(WHOLE, 400)[:10] + fragments(WHOLE, 400)[11:],
    "contradicting fragments": contradicting(WHOLE),
    "a damaged packet": damaged(WHOLE),
}


def anonymized(packets: Sequence[Packet]) -> list[Packet]:
    anonymizer = Anonymizer()
    for packet in packets:
        anonymizer.scan(packet)
    anonymizer.finish()
    return [item for item in anonymizer.rewritten(packets) if isinstance(item, Packet)]


def summary(packets: Sequence[Packet]) -> tuple[object, ...]:
    """The messages and diagnostics of some packets with their places, and the skipped packets."""
    result = captures.run(packets)
    messages = [
        (message.name, message.offset, message.place, message.header[:40], message.payload_length)
        for message in result.messages
    ]
    return (
        messages,
        [(diagnostic.kind, diagnostic.offset, diagnostic.size) for diagnostic in result.diagnostics],
        result.statistics.skipped,
    )


@pytest.mark.parametrize("frames", CASES.values(), ids=list(CASES))
def test_messages_in_fragments_survive(frames: list[bytes]) -> None:
    packets = capture(frames)
    out = anonymized(packets)
    assert captures.run(packets).messages
    assert summary(out) == summary(packets)
    assert [len(packet.data) for packet in out] == [len(packet.data) for packet in packets]
    assert [word for word in (b"test.db", b"abc.example") if any(word in packet.data for packet in out)] == []
