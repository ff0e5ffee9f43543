"""Fragmented IP packets: reassembled, anonymized as a whole, and split again at the same offsets."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.streams.fragments import Fragments

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.streams.segments import Fragment
    from raft_dissect.values import Packet

_IPV4_WORDS = 15
_IPV6_HEADER = 40


class Datagrams:
    """Collects all fragments in the first pass, and provides their new payloads in the second.

    A reassembled packet has the frame number of the fragment that completed it.
    """

    def __init__(self) -> None:
        self._fragments = Fragments(Counter(), [])
        self._numbers: dict[tuple[int, bytes], int] = {}
        """Datagram numbers, keyed by frame and fragment key. One frame can hold nested fragments."""
        self._reassembled: dict[int, Packet] = {}
        """The headers of the complete datagrams."""
        self._contradictory: set[int] = set()
        self._written: tuple[int, bytes] | None = None
        """The datagram that was rewritten last, cached for its other fragments."""

    def take(self, fragment: Fragment, packet: Packet, rewrite: Callable[[Packet], bytes]) -> Packet | None:
        """Return the packet that a fragment completes, if any.

        Only the headers of that packet are stored, in the form that `rewrite` returns.
        """
        datagram = self._fragments.add(fragment, packet)
        if datagram is None:
            return None
        self._numbers[packet.frame, fragment.key] = datagram.number
        if datagram.overlapping:
            self._contradictory.add(datagram.number)
        if not datagram.is_complete:
            return None
        whole = datagram.packet(packet)
        self._reassembled[datagram.number] = whole._replace(data=rewrite(whole).rstrip(b"\0"))
        return whole

    def payload(self, fragment: Fragment, packet: Packet, rewrite: Callable[[Packet], bytes]) -> bytes:
        """Return the anonymized payload of a fragment; zeros if its datagram is incomplete."""
        size = len(fragment.data)
        number = self._numbers.get((packet.frame, fragment.key))
        if number in self._contradictory:
            return bytes([packet.frame % 256]) * size  # keeps overlapping copies inconsistent
        if number is None or number not in self._reassembled:
            return bytes(size)
        if self._written is None or self._written[0] != number:
            whole = self._reassembled[number]
            self._written = number, rewrite(whole._replace(data=whole.data.ljust(whole.original_length, b"\0")))
        data = self._written[1]
        header = (data[0] & _IPV4_WORDS) * 4 if data[0] >> 4 == 4 else _IPV6_HEADER
        return data[header + fragment.offset :][:size]
