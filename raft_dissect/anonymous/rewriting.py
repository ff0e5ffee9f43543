"""Anonymizes a capture in two passes, because streams and the set of addresses are complete only at its end."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.anonymous.fragments import Datagrams
from raft_dissect.anonymous.packets import rewrite
from raft_dissect.anonymous.pseudonyms import Pseudonyms, Seen
from raft_dissect.anonymous.streams import Streams
from raft_dissect.streams.segments import Fragment, Segment, decode_segment

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from raft_dissect.values import Packet


class Anonymizer:
    """Give every packet to `look`, call `finish`, then give the same packets to `rewritten`.

    Frames must count from 1 without gaps.
    """

    def __init__(self) -> None:
        self._seen = Seen()
        self._streams = Streams(self._seen)
        self._datagrams = Datagrams()

    def look(self, packet: Packet) -> None:
        """Take a packet in the first pass."""
        self._headers(packet)
        found: Segment | Fragment | str | None = decode_segment(packet)
        whole: Packet | None = packet
        while isinstance(found, Fragment) and whole is not None:
            whole = self._datagrams.take(found, whole, self._headers)
            found = whole and decode_segment(whole)
        self._streams.feed(packet, found if isinstance(found, Segment) else None)

    def finish(self) -> dict[str, int]:
        """End the first pass; return the number of connections by protocol."""
        return self._streams.close()

    def rewritten(self, packets: Iterable[Packet]) -> Iterator[Packet]:
        """Yield the anonymized packets, with their original times and lengths."""
        names = Pseudonyms(self._seen)
        self._streams.name(names)

        def anonymized(packet: Packet) -> bytes:
            return rewrite(packet, names, payload)

        def payload(part: Segment | Fragment, packet: Packet) -> bytes:
            if isinstance(part, Fragment):
                return self._datagrams.payload(part, packet, anonymized)
            return self._streams.payload(packet.frame, len(part.data))

        for packet in packets:
            yield packet._replace(data=anonymized(packet))

    def _headers(self, packet: Packet) -> bytes:
        """Collect the addresses of a packet; return its headers with those addresses, and zeros for its payload."""
        return rewrite(packet, self._seen, lambda _part, _packet: b"")
