"""Convert packets whose link types or tunnels only Wireshark can decode into plain TCP/IP packets."""

from __future__ import annotations

import socket
from typing import TYPE_CHECKING

from raft_dissect.capture.tshark.process import TsharkProcess
from raft_dissect.streams.segments import decode_segment, ip_header
from raft_dissect.values import Packet
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.capture.running_time import Item
    from raft_dissect.capture.tshark.process import Answer

_PREFERENCES = (
    "tcp.analyze_sequence_numbers:FALSE",
    "tcp.desegment_tcp_streams:FALSE",
    "ip.defragment:TRUE",
)
_IPV4, _IPV6 = 228, 229
_TCP_HEADER = 20


class TsharkUnwrapper:
    """Uses tshark to extract the TCP segment from packets in which the built-in decoder finds none."""

    def __init__(self) -> None:
        """Raises TsharkError if tshark cannot be run."""
        self._tshark = TsharkProcess("segments", _PREFERENCES)
        self._removed = 0

    def take_removed(self) -> int:
        """Return the bytes of encapsulation that were removed since the last call."""
        removed, self._removed = self._removed, 0
        return removed

    def feed(self, item: Item) -> Iterator[Item]:
        """Yield the item, with its packets unwrapped where needed."""
        if isinstance(item, PacketBlock):
            yield from self._block(item)
        elif isinstance(item, Packet):
            number = self._queue(item)
            yield item if number is None else self._unwrapped(item, self._answers().get(number))
        else:
            yield item

    def stop(self) -> None:
        self._tshark.close()

    def _block(self, block: PacketBlock) -> Iterator[Item]:
        asked: list[tuple[int, int]] = []
        for index in range(block.begin, block.end):
            number = self._queue(block.packet(index))
            if number is not None:
                asked.append((index, number))
        answers = self._answers() if asked else {}
        return block.replacing(
            (index, [self._unwrapped(block.packet(index), answers[number])])
            for index, number in asked
            if number in answers
        )

    def _queue(self, packet: Packet) -> int | None:
        """Queue a packet for tshark if the built-in decoder cannot read it, and return tshark's number for it."""
        if not isinstance(decode_segment(packet), str):
            return None
        return self._tshark.packet(packet.data, packet.original_length, packet.link_type)

    def _answers(self) -> dict[int, Answer]:
        return {answer.packet: answer for answer in self._tshark.ask() if answer.kind == "T"}

    def _unwrapped(self, packet: Packet, answer: Answer | None) -> Packet:
        data = None if answer is None else _ip_packet(answer)
        if data is None:
            return packet
        self._removed += len(packet.data) - len(data)
        link_type = _IPV6 if data[0] >> 4 == 6 else _IPV4
        cut = max(packet.original_length - len(packet.data), 0)
        return Packet(data, packet.time_ns, link_type, len(data) + cut, packet.frame, packet.file)


def _ip_packet(answer: Answer) -> bytes | None:
    """Return the segment with a synthesized IP header; None if its addresses are not IP addresses."""
    if len(answer.data) < _TCP_HEADER:
        return None
    source, destination, identification, size = answer.words
    family = socket.AF_INET6 if ":" in source else socket.AF_INET
    try:
        hosts = b"".join(socket.inet_pton(family, host) for host in (source, destination))
    except OSError:
        return None
    header = (answer.data[12] >> 4) * 4
    return ip_header(hosts, header + int(size), int(identification)) + answer.data
