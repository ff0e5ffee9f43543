"""Redacts packets: headers are kept, and the payload of each TCP segment is redacted by its `Flow`."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from raft_dissect.anonymous.packets import no_payload, rewrite
from raft_dissect.capture.interfaces.ring_scan import RingColumns
from raft_dissect.recorder.redaction.flows import Flow
from raft_dissect.recorder.redaction.names import Unchanged
from raft_dissect.streams.segments import FIN, RST, SYN, Segment, decode_segment
from raft_dissect.util.bounded import trim
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from raft_dissect.values import Packet

_MAX_FLOWS = 8192
_MAX_BUFFERED = 8 * 1024 * 1024
"""Maximum bytes of incomplete headers across all flows. If the limit is exceeded, all flows are reset."""
_CHECKSUM = 16
"""Offset of the checksum in the TCP header. It is cleared, as it would no longer match and depends on the content."""


class Redactor:
    """Redacts the packets of one capture, in capture order."""

    def __init__(self) -> None:
        self._flows: dict[bytes, Flow] = {}
        self._unchecked = 0
        """Payload bytes processed since the total buffer size was last checked."""
        self._columns = RingColumns()

    def block(self, block: PacketBlock) -> PacketBlock:
        """Return the redacted packets of a live capture's block; valid until the next call."""
        old, new, count = cast("RingColumns", block.columns), self._columns, len(block)
        while new.room < count:
            new.grow()
        for name in ("captured", "originals", "times", "interfaces"):
            getattr(new, name)[:count] = getattr(old, name)[block.begin : block.end]
        packets, start = [self.packet(packet) for packet in block], 0
        for row, packet in enumerate(packets):
            new.starts[row] = start
            start += len(packet)
        return PacketBlock(new, 0, count, b"".join(packets), block.link_type, block.frame, block.file)

    def packet(self, packet: Packet) -> bytes:
        """Return the redacted bytes of a packet, with the same captured length."""
        segment, data = decode_segment(packet), packet.data
        if not isinstance(segment, Segment):
            return rewrite(packet, Unchanged(), no_payload)
        checksum, payload = segment.tcp + _CHECKSUM, segment.tcp + (data[segment.tcp + 12] >> 4) * 4
        kept = self._payload(segment) if segment.length or segment.flags & (SYN | FIN | RST) else b""
        return (data[:checksum] + b"\0\0" + data[checksum + 2 : payload] + kept).ljust(len(data), b"\0")[: len(data)]

    def _payload(self, segment: Segment) -> bytes:
        key, is_syn = segment.key, bool(segment.flags & SYN)
        flow = self._flows.get(key)
        if flow is None or is_syn:
            first = segment.sequence + 1 if is_syn else None
            flow = self._flows[key] = Flow(to_lower_port=key[-4:-2] > key[-2:], first=first)
            trim(self._flows, _MAX_FLOWS)
        kept = flow.redact(segment.sequence + is_syn, segment.data, segment.length) if segment.length else b""
        if segment.flags & (FIN | RST):
            del self._flows[key]
        self._unchecked += segment.length
        if self._unchecked > _MAX_BUFFERED:
            self._unchecked = 0
            if sum(flow.buffered for flow in self._flows.values()) > _MAX_BUFFERED:
                self._flows.clear()
        return kept
