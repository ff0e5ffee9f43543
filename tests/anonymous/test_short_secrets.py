"""Secrets that are too short to search for, or that leak through a hash: the result must not depend on them."""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING

import pytest

from raft_dissect import wire
from raft_dissect.streams.checksum import checksum
from raft_dissect.wire import table
from tests.support import captures
from tests.support.build.packets import ACK, CLIENT, SERVER, Connection, capture, ethernet, ipv4, ipv6, tcp
from tests.support.drive.anonymizer import anonymized

if TYPE_CHECKING:
    from collections.abc import Callable

MACS = ethernet(b"\x45")[:12]
SEGMENT = tcp(CLIENT, SERVER, 1, 1, ACK, b"")
V4, V6 = ipv4(CLIENT.host, SERVER.host, SEGMENT), ipv6("fd00::1", "fd00::2", SEGMENT)


def _replaced(data: bytes, at: int, secret: bytes) -> bytes:
    return data[:at] + secret + data[at + len(secret) :]


def _carrying(payload: bytes, protocol: int = 6) -> list[bytes]:
    return [ethernet(ipv4(CLIENT.host, SERVER.host, payload, protocol))]


def _checksummed(secret: bytes) -> list[bytes]:
    segment = SEGMENT + secret
    return _carrying(_replaced(segment, 16, checksum(V4[12:20] + struct.pack(">HH", 6, len(segment)) + segment)))


def _raft(*messages: tuple[int, bytes, bytes]) -> list[bytes]:
    """A connection with one segment for each message, which is given as type, header and payload."""
    parts = [wire.encode_handshake("raft", 1, "10.0.0.1:9001")]
    parts += (struct.pack("<QQ", type_, len(header)) + header + payload for type_, header, payload in messages)
    connection = Connection()
    return [*connection.opening(), *connection.segments(b"".join(parts), map(len, parts))]


def _append(index: int, padding: bytes = bytes(3)) -> tuple[int, bytes, bytes]:
    header = struct.pack("<6QB3sI8x", 2, index, 2, index, 1, 2, table.COMMAND, padding, 8)
    return table.APPEND_ENTRIES, header, b"the data"


PLACES: dict[str, Callable[[bytes], list[bytes]]] = {
    "VLAN id": lambda secret: [ethernet(V4, b"\x81\0" + secret)],
    "MPLS label": lambda secret: [MACS + b"\x88\x47" + secret + b"\1\0" + V4],
    "PPPoE session": lambda secret: [MACS + b"\x88\x64\x11\0" + secret + b"\0\0\0\x21" + V4],
    "flow label": lambda secret: [ethernet(_replaced(V6, 1, secret))],
    "IPv4 checksum": lambda secret: [ethernet(_replaced(V4, 10, secret))],
    "TCP checksum": _checksummed,
    "urgent pointer": lambda secret: _carrying(_replaced(SEGMENT, 18, secret)),
    "UDP checksum": lambda secret: _carrying(struct.pack(">3H", 50000, 53, 8) + secret, 17),
    "unused word of ICMPv6": lambda secret: [ethernet(ipv6("::1", "::1", b"\1\1\0\0\0\0" + secret + V6, 58))],
    "like the length of a TLS record": lambda secret: _carrying(SEGMENT + b"\x17\3\3" + secret + b"data"),
    "encrypted TLS handshake": lambda secret: Connection().whole(b"\x16\3\3\0\x08" + secret + bytes(6)),
    "padding of an entry": lambda secret: _raft(*[_append(1, b"\xfe" + secret)] * 2),
    "boolean": lambda secret: _raft(*[(table.REQUEST_VOTE_RESULT, struct.pack("<Q8s", 2, secret), b"")] * 2),
}


@pytest.mark.parametrize("build", PLACES.values(), ids=list(PLACES))
def test_the_result_is_the_same_for_any_secret(build: Callable[[bytes], list[bytes]]) -> None:
    first, second = (capture(build(secret)) for secret in (b"\x01\x81", b"\x0e\x9e"))
    assert first != second
    assert anonymized(first) == anonymized(second)
    assert anonymized([captures.block(first)]) == anonymized([captures.block(second)])


def test_a_guess_at_an_entry_or_a_mac_address_cannot_be_confirmed() -> None:
    """The hashes of another run are unrelated."""
    packets = capture(_raft(_append(1)))
    first, second = (anonymized(packets, runs)[-1].data for runs in (1, 2))
    assert first[:6] != second[:6]
    assert first[-8:] != second[-8:]


def test_equal_entries_at_different_indexes_look_unrelated() -> None:
    *_, first, second = anonymized(capture(_raft(_append(1), _append(2))))
    assert first.data[-8:] != second.data[-8:]
