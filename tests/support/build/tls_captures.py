"""Convert plaintext captures to TLS. OpenSSL encrypts each connection, and logs its secrets."""

from __future__ import annotations

import ssl
from itertools import cycle
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.streams.segments import Segment, decode_segment, endpoints_of, reverse_key
from raft_dissect.values import Packet
from tests.support.build.packets import ACK, ETHERNET, FIN, RST, SYN, Address, ethernet, ipv4, pieces, tcp
from tests.support.paths import CERTIFICATE

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence
    from pathlib import Path

TLS_1_2, TLS_1_3 = ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3
UPGRADE = (
    b"GET /internal/database HTTP/1.1\r\nHost: 10.0.0.2:8443\r\nUpgrade: dqlite\r\nConnection: Upgrade\r\n\r\n",
    b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: dqlite\r\nConnection: Upgrade\r\n\r\n",
)
"""The HTTP upgrade request that go-dqlite's client sends before its handshake, and the server's response."""


class Exchange:
    """One in-memory TLS connection."""

    def __init__(self, version: ssl.TLSVersion, key_log: Path | None, protocols: Sequence[str] = ()) -> None:
        client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        client.check_hostname = False
        client.verify_mode = ssl.CERT_NONE
        server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        server.load_cert_chain(CERTIFICATE)
        for context in (client, server):
            context.minimum_version = context.maximum_version = version
            if protocols:
                context.set_alpn_protocols(list(protocols))
        if key_log is not None:
            client.keylog_filename = str(key_log)
        self._bios = [(ssl.MemoryBIO(), ssl.MemoryBIO()) for _ in range(2)]
        contexts = (client, server)
        self.sides = [
            context.wrap_bio(*bios, server_side=context is server)
            for context, bios in zip(contexts, self._bios, strict=True)
        ]

    def handshake(self) -> Iterator[tuple[int, bytes]]:
        """The flights of the handshake: which side (0 is the client), and its bytes."""
        open_sides = [True, True]
        while any(open_sides):
            for side in (0, 1):
                try:
                    self.sides[side].do_handshake()
                    open_sides[side] = False
                except ssl.SSLWantReadError:
                    pass
                if data := self._take(side):
                    yield side, data

    def write(self, side: int, data: bytes) -> bytes:
        """Encrypt bytes as sent by one side."""
        self.sides[side].write(data)
        sealed = self._take(side)
        self.sides[1 - side].read(len(data))
        return sealed

    def _take(self, side: int) -> bytes:
        data = self._bios[side][1].read()
        self._bios[1 - side][0].write(data)
        return data


class Sealing(NamedTuple):
    """How a capture is encrypted."""

    version: ssl.TLSVersion = TLS_1_3
    upgrade: bool = False
    """Whether the connection starts with an HTTP upgrade, as go-dqlite's client does."""
    most: int = 60_000
    """Maximum payload bytes per segment."""


AS_USUAL = Sealing()


class _Record(NamedTuple):
    """The encrypted form of one plaintext segment."""

    plain: range
    """The sequence numbers of the plaintext."""
    sequence: int
    data: bytes


class _Sealed:
    """A connection of the plaintext capture, and the positions of its streams."""

    def __init__(self, first: Segment, exchange: Exchange, sealing: Sealing) -> None:
        self.keys = first.key, reverse_key(first.key)
        self.exchange = exchange
        self.sealing = sealing
        self.next = [first.sequence, 7_000_000]
        self.is_begun = False
        self.records: tuple[list[_Record], list[_Record]] = [], []


def sealed(packets: Iterable[Packet], key_log: Path | None, *sealings: Sealing) -> list[Packet]:
    """Encrypt each connection of a capture that has no gaps or reordering.

    The connections use the `sealings` in rotation. Each handshake comes just before the connection's first data. A
    retransmission repeats the ciphertext of the segments that it overlaps.
    """
    return list(_Sealer(key_log, sealings or (AS_USUAL,)).seal(packets))


class _Sealer:
    def __init__(self, key_log: Path | None, sealings: Iterable[Sealing]) -> None:
        self._key_log = key_log
        self._sealings = cycle(sealings)
        self._found: dict[bytes, _Sealed] = {}
        self._frame = 0

    def seal(self, packets: Iterable[Packet]) -> Iterator[Packet]:
        for packet in packets:
            segment = decode_segment(packet)
            if isinstance(segment, Segment):
                yield from self._sealed(segment, packet.time_ns)
            else:
                self._frame += 1
                yield packet._replace(frame=self._frame)

    def _sealed(self, segment: Segment, time_ns: int) -> Iterator[Packet]:
        if segment.flags & SYN and not segment.flags & ACK:
            sealing = next(self._sealings)
            begun = _Sealed(segment, Exchange(sealing.version, self._key_log), sealing)
            self._found[segment.key] = self._found[reverse_key(segment.key)] = begun
        connection = self._found[segment.key]
        side = connection.keys.index(segment.key)
        data = b""
        if segment.data:
            if not connection.is_begun:
                yield from self._begin(connection, time_ns)
            records, plain = connection.records[side], range(segment.sequence, segment.sequence + len(segment.data))
            repeated = max(records[-1].plain.stop - plain.start, 0) if records else 0
            if repeated:
                yield from self._retransmitted(connection, side, plain, time_ns)
            if repeated >= len(plain):
                return
            data = connection.exchange.write(side, segment.data[repeated:])
            records.append(_Record(plain[repeated:], connection.next[side], data))
        yield from self._sent(connection, side, data, segment.flags & (SYN | ACK | FIN | RST), time_ns)

    def _retransmitted(self, connection: _Sealed, side: int, plain: range, time_ns: int) -> Iterator[Packet]:
        following = connection.next[side]
        for record in connection.records[side]:
            if record.plain.start < plain.stop and plain.start < record.plain.stop:
                connection.next[side] = record.sequence
                yield from self._sent(connection, side, record.data, ACK, time_ns)
        connection.next[side] = following

    def _begin(self, connection: _Sealed, time_ns: int) -> Iterator[Packet]:
        connection.is_begun = True
        for side, flight in connection.exchange.handshake():
            yield from self._sent(connection, side, flight, ACK, time_ns)
        for side, text in enumerate(UPGRADE if connection.sealing.upgrade else ()):
            yield from self._sent(connection, side, connection.exchange.write(side, text), ACK, time_ns)

    def _sent(self, connection: _Sealed, side: int, data: bytes, flags: int, time_ns: int) -> Iterator[Packet]:
        """The segments of what a side sends; the last one has the flags."""
        source, destination = endpoints_of(connection.keys[side])
        ends = Address(*source), Address(*destination)
        for _, piece in pieces(data, [connection.sealing.most]) if data else [(0, b"")]:
            data = data[len(piece) :]
            last = flags & ~FIN if data else flags
            segment = tcp(*ends, connection.next[side], connection.next[1 - side], last, piece)
            frame = ethernet(ipv4(source.host, destination.host, segment))
            connection.next[side] += len(piece) + bool(last & (SYN | FIN))
            self._frame += 1
            yield Packet(frame, time_ns, ETHERNET, len(frame), self._frame)
