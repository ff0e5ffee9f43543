"""TCP checksums, used to decide which of two conflicting copies of the same bytes is intact."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from raft_dissect.streams.reassembly import Chunk
    from raft_dissect.streams.segments import Segment

_TCP = 6
_CHECKSUM = 16
"""Offset of the checksum in a TCP header."""


class TcpHeader(NamedTuple):
    """The data that a TCP checksum covers, other than the payload."""

    hosts: bytes
    """Source and destination host."""
    header: bytes
    """The TCP header with its options."""


def tcp_header(segment: Segment) -> TcpHeader:
    """Copy the header of a segment, so that its packet need not be kept."""
    start = segment.tcp
    end = start + (segment.packet[start + 12] >> 4) * 4
    return TcpHeader(segment.key[:-4], segment.packet[start:end])


def is_damaged(header: TcpHeader | None, data: bytes, length: int) -> bool:
    """Whether a segment has a wrong checksum (RFC 9293, section 3.1).

    `length` is the payload size, and `data` its captured part. Checksum offload is not damage: the field then holds 0
    or the sum of the pseudo header. A truncated segment, or one without `header`, cannot be checked and counts as
    intact.
    """
    if header is None or len(data) < length:
        return False
    checksum = int.from_bytes(header.header[_CHECKSUM : _CHECKSUM + 2], "big")
    hosts = _sum(header.hosts) + _TCP
    pseudo = hosts + len(header.header) + length
    # With segmentation offload, the pseudo header sum omits the length.
    if checksum == 0 or (checksum - pseudo) % 0xFFFF == 0 or (checksum - hosts) % 0xFFFF == 0:
        return False
    return (pseudo + _sum(header.header) + _sum(data)) % 0xFFFF != 0


def checksum(data: bytes) -> bytes:
    """Return the Internet checksum of `data`. It is 0xFFFF only if all bytes are zero (RFC 1624)."""
    return (-_sum(data) % 0xFFFF if any(data) else 0xFFFF).to_bytes(2, "big")


def differ(first: Chunk, second: Chunk) -> bool:
    """Whether two chunks disagree where they overlap."""
    start = max(first.position, second.position)
    end = min(first.position + len(first.data), second.position + len(second.data))
    return start < end and _between(first, start, end) != _between(second, start, end)


def with_bytes_of(chunk: Chunk, first: Chunk) -> Chunk:
    """Return `chunk` with its overlap replaced by the bytes of the earlier chunk `first`."""
    start = max(chunk.position, first.position)
    end = min(chunk.position + len(chunk.data), first.position + len(first.data))
    before, after = chunk.data[: start - chunk.position], chunk.data[end - chunk.position :]
    return chunk.with_data(before + _between(first, start, end) + after)


def _between(chunk: Chunk, start: int, end: int) -> bytes:
    return chunk.data[start - chunk.position : end - chunk.position]


def _sum(data: bytes) -> int:
    """Return the ones' complement sum of 16-bit words, which equals the whole number modulo 65535."""
    return int.from_bytes(data + bytes(len(data) % 2), "big") % 0xFFFF
