"""Rebuild TCP headers: keep the fields that show loss, latency and flow control, and recompute the checksum."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.anonymous.ip import TCP, sized
from raft_dissect.streams.checksum import checksum, is_damaged, tcp_header

if TYPE_CHECKING:
    from raft_dissect.streams.segments import Segment

_CHECKSUM, _OPTIONS = 16, 20
_END, _NOP = 0, 1
_OPTION_LENGTHS = {2: (4,), 3: (3,), 4: (2,), 5: (10, 18, 26, 34), 8: (10,)}
"""The options that are kept, by kind: MSS, window scale, SACK permitted, SACK and timestamps."""


def segment(original: Segment, hosts: bytes, payload: bytes) -> bytes:
    """Rebuild a segment around an anonymized payload; `hosts` are the pseudonyms of source and destination.

    If the original checksum was absent or wrong, the new checksum is also absent or wrong.
    """
    covered = tcp_header(original)
    header = sized(covered.header, (covered.header[12] >> 4) * 4)
    before, after = header[:_CHECKSUM], bytes(2) + options(header[_OPTIONS:]) + payload
    if not any(header[_CHECKSUM : _CHECKSUM + 2]):
        return before + bytes(2) + after
    pseudo_header = hosts + TCP.to_bytes(2, "big") + (len(header) + original.length).to_bytes(4, "big")
    error = b"\0\1" * is_damaged(covered, original.data, original.length)
    return before + checksum(error + pseudo_header + before + after) + after


def options(data: bytes) -> bytes:
    """Rebuild the TCP options.

    Unknown options become NOPs, because zeros would end the list and hide later timestamps.
    """
    out = bytearray()
    while (at := len(out)) < len(data) and data[at] != _END:
        if data[at] == _NOP:
            out.append(_NOP)
            continue
        length = int.from_bytes(data[at + 1 : at + 2], "big")
        if not 2 <= length <= len(data) - at:
            break
        out += data[at : at + length] if length in _OPTION_LENGTHS.get(data[at], ()) else bytes([_NOP]) * length
    return sized(bytes(out), len(data))
