"""Ethernet, IP and TCP headers for the messages of a session, so that Scapy can write and group them.

Addresses and ports are real. The other fields are synthesized like those of `live --process`, and so are not taken as
evidence about the network.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from scapy.layers.inet import IP, TCP
from scapy.layers.inet6 import IPv6
from scapy.layers.l2 import Ether

from raft_dissect import wire
from raft_dissect.values import Diagnostic, StreamClosed
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterator

    from scapy.packet import Packet

    from raft_dissect.values import Event, Message, Stream

_MAX_SEGMENT = 65_000
"""Maximum payload in bytes, with which a frame is still short enough for `rdpcap`."""
_NO_MAC = "00:00:00:00:00:00"
_SEQUENCES = 1 << 32
_STREAM_SPACING = 0x9E3779B1
"""Separates the sequence numbers of streams, so that a reader can detect reused ports."""


class Envelope(NamedTuple):
    """The position of a message in its stream."""

    stream: Stream
    offset: int
    handshake: wire.Handshake | None
    """The stream's handshake, if this is its first message."""
    missing: int
    """Bytes at the end of the message that were not captured, or not kept."""

    @property
    def layers(self) -> tuple[type[Packet], ...]:
        """The classes of the headers."""
        return Ether, IPv6 if ":" in self.stream.source.host else IP, TCP

    def frames(self, message: Packet) -> Iterator[Packet]:
        """Yield the frames that carry a message: usually one, unless the message is too large for an IP packet.

        The handshake precedes the message in a SYN, as with TCP Fast Open.
        """
        data, offset, first = bytes(message), self.offset, None
        if sent := self.handshake:
            address = sent.address or "x" * (sent.length - table.HANDSHAKE_ADDRESS_AT - 1)
            opening = wire.encode_handshake(sent.kind, sent.id, address, sent.protocol)
            first = offset - len(opening)
            if sent.address:
                data, offset = opening + data, first
            else:  # the address was not captured
                yield self._frame(message, opening[: table.HANDSHAKE_ADDRESS_AT], first, len(opening), is_syn=True)
        total = len(data) + self.missing
        for start in range(0, total, _MAX_SEGMENT):
            captured, size = data[start : start + _MAX_SEGMENT], min(total - start, _MAX_SEGMENT)
            is_whole = offset == self.offset and size == total
            payload = message if is_whole else captured
            yield self._frame(message, payload, offset + start, size, is_syn=offset + start == first)

    def _frame(self, message: Packet, payload: Packet | bytes, offset: int, size: int, *, is_syn: bool) -> Packet:
        """Bytes that the payload lacks to its `size` count towards `wirelen`, as if the snaplen had cut them off."""
        headers = self._headers()
        network, tcp = headers.payload, headers[TCP]
        tcp.seq = (self.stream.number * _STREAM_SPACING + offset + (not is_syn)) % _SEQUENCES
        tcp.flags = "SP" if is_syn else "P"
        if len(payload) < size:
            tcp.chksum = 0
            network.setfieldval(*(("len", len(network) + size) if IP in headers else ("plen", len(tcp) + size)))
        frame: Packet = headers / payload
        frame.time = message.time
        frame.wirelen = len(headers) + size if len(payload) < size else None
        return frame

    def _headers(self) -> Packet:
        """Return headers with the stream's addresses and ports."""
        source, destination = self.stream.source, self.stream.destination
        network = self.layers[1](src=source.host, dst=destination.host)
        if isinstance(network, IP):
            network.id = 0
        tcp = TCP(sport=source.port, dport=destination.port, window=0xFFFF)
        return Ether(src=_NO_MAC, dst=_NO_MAC) / network / tcp


class Envelopes:
    """Consumes the events of a capture, and counts the bytes of streams whose start was not captured."""

    def __init__(self) -> None:
        self._ends: dict[int, int] = {}  # by stream number: the offset after its last message

    def add(self, message: Message) -> Envelope:
        """Return the envelope of the next message."""
        stream = message.stream
        handshake = None if stream.number in self._ends else stream.handshake
        offset = self._ends.get(stream.number, 0) if message.offset is None else message.offset
        size = message.preamble.header_length + (message.payload_length or 0)
        self._ends[stream.number] = offset + table.PREAMBLE_LENGTH + size
        return Envelope(stream, offset, handshake, size - len(message.header) - len(message.payload or b""))

    def interrupt(self, event: Event) -> None:
        """Process the end of a stream, or a gap that has lost whole messages."""
        if isinstance(event, StreamClosed):
            self._ends.pop(event.stream.number, None)
        elif isinstance(event, Diagnostic) and event.stream is not None and event.stream.number in self._ends:
            self._ends[event.stream.number] += event.size or 1
