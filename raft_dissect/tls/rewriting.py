"""Rewrite the packets of a TLS connection as if it carried plaintext, keeping the headers and replacing the payload."""

from __future__ import annotations

import struct
from bisect import bisect_right
from typing import TYPE_CHECKING

from raft_dissect.streams.segments import ACK, FIN, ip_header
from raft_dissect.values import Packet

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.streams.segments import Segment

    Renumbering = Callable[[int], int]
    """Converts a sequence number of the opposite direction to its plaintext position, which does not wrap."""

_IPV4, _IPV6 = 228, 229
_IPV4_KEY_LENGTH = 12
_NUMBERS = struct.Struct(">II")
_MASK = 0xFFFFFFFF
_MAX_MARKS = 1024


class Positions:
    """Maps the ciphertext positions of one direction to plaintext positions."""

    __slots__ = ("_ends", "_totals", "base", "total")

    def __init__(self, base: int) -> None:
        self.base = base
        """The position of the first byte, in both ciphertext and plaintext."""
        self.total = 0
        """Bytes of plaintext so far."""
        self._ends = [base]
        self._totals = [0]

    def add(self, end: int, size: int) -> None:
        """Add a record that ends at ciphertext position `end` and holds `size` bytes of plaintext."""
        self.total += size
        self._ends.append(end)
        self._totals.append(self.total)
        if len(self._ends) > 2 * _MAX_MARKS:
            del self._ends[:_MAX_MARKS], self._totals[:_MAX_MARKS]

    def forget(self) -> None:
        """Keep only the latest mapping, because the connection has ended."""
        del self._ends[:-1], self._totals[:-1]

    def clear(self, position: int) -> int:
        """Return the plaintext position after all records that end at or before `position`.

        The result is clamped to the oldest mapping that is still retained.
        """
        if position < self.base:
            return position
        at = bisect_right(self._ends, position) - 1
        return self.base + self._totals[max(at, 0)]

    def interpolated(self, position: int) -> int:
        """Like `clear`, but a position inside a record is mapped proportionally into its plaintext."""
        at = bisect_right(self._ends, position)
        if at in (0, len(self._ends)):
            return self.clear(position)
        begin, end = self._ends[at - 1], self._ends[at]
        first, last = self._totals[at - 1], self._totals[bisect_right(self._ends, end, at) - 1]
        return self.base + first + (last - first) * (position - begin) // (end - begin)

    @property
    def next(self) -> int:
        """The position of the next plaintext byte."""
        return self.base + self.total


def rewritten(
    packet: Packet, segment: Segment, sequence: int, renumber: Renumbering, payload: bytes, *, fin: bool
) -> Packet:
    """Return the packet as raw IP, with a new payload and sequence number, and renumbered acknowledgements."""
    data = rewritten_ip(segment, sequence, renumber, payload, fin=fin)
    cut = len(packet.data) < packet.original_length
    link_type = _IPV4 if len(segment.key) == _IPV4_KEY_LENGTH else _IPV6
    return Packet(data, packet.time_ns, link_type, len(data) + cut, packet.frame, packet.file)


def rewritten_ip(segment: Segment, sequence: int, renumber: Renumbering, payload: bytes, *, fin: bool) -> bytes:
    """Like `rewritten`, but return only the packet's bytes."""
    start = segment.tcp
    header = bytearray(segment.packet[start : start + (segment.packet[start + 12] >> 4) * 4])
    acknowledged = renumber(segment.acknowledgement) if segment.flags & ACK else 0
    _NUMBERS.pack_into(header, 4, sequence & _MASK, acknowledged & _MASK)
    for offset in segment.sack_offsets:
        left, right = _NUMBERS.unpack_from(header, offset)
        # A block may hold no plaintext. It must still say whether data is missing (RFC 2018) or repeated (RFC 2883).
        is_repeated = 0 < segment.acknowledgement - left & _MASK <= _MASK >> 1
        left = min(renumber(left), acknowledged - 1) if is_repeated else max(renumber(left), acknowledged + 1)
        _NUMBERS.pack_into(header, offset, left & _MASK, max(renumber(right), left + 1) & _MASK)
    header[13] = header[13] | FIN if fin else header[13] & ~FIN
    header[16:18] = b"\0\0"  # no checksum, as with checksum offload
    return ip_header(segment.key[:-4], len(header) + len(payload), segment.identification) + header + payload
