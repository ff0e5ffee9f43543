"""Blocks of packets, which take the fast path, are anonymized to the same bytes as single packets."""

from __future__ import annotations

import random
import struct
from itertools import groupby
from typing import TYPE_CHECKING

import pytest

from raft_dissect.anonymous import clients
from raft_dissect.anonymous.identifiers import Identifiers
from raft_dissect.anonymous.plain_clients import PlainClients
from raft_dissect.streams.checksum import checksum
from raft_dissect.values import Packet, Place
from raft_dissect.values.clients import ClientMessage
from raft_dissect.wire import table
from raft_dissect.wire.client_codec import HEAD, Value, encode_request, encode_response
from raft_dissect.wire.client_table import ROWS_DONE, ROWS_GO_ON
from tests.support import captures
from tests.support.build import canary_packets
from tests.support.build.canaries import Canaries
from tests.support.build.capture_files import read
from tests.support.build.packets import ACK, ETHERNET, LINKS, Address, Connection, capture, ethernet, ipv4, ipv6, tcp
from tests.support.drive.anonymizer import anonymized

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence
    from pathlib import Path

STAMPS = b"\1\1\x08\x0a" + bytes(range(1, 9))


def assert_same(packets: Sequence[Packet]) -> None:
    packets = [packet._replace(frame=frame) for frame, packet in enumerate(packets, 1)]
    runs = groupby(packets, lambda packet: (packet.link_type, packet.frame // 200))
    assert anonymized([captures.block(list(run)) for _, run in runs]) == anonymized(packets)


@pytest.mark.parametrize("file", ["s1-canon-0.18.1.pcap", "s1-mid-cowsql-0.22.1.mid.pcap", "dq1-dqlite-1.18.6.pcap"])
def test_real_traffic(file: str) -> None:
    assert_same(captures.packets(file)[:1000])


def test_the_capture_with_canaries(tmp_path: Path) -> None:
    (tmp_path / "capture").write_bytes(canary_packets.pcapng(Canaries(0)))
    assert_same([item for item in read(tmp_path / "capture") if isinstance(item, Packet)])


def test_a_checksum_of_zero_is_not_written_as_ffff() -> None:
    """Both are zero in ones' complement, but Wireshark reports 0xFFFF as wrong (RFC 1624)."""

    def packets(sequence: int) -> list[Packet]:
        segment = tcp(Address("", 50000), Address("", 9001), sequence, 1, ACK, b"")
        pseudo_header = _v4(b"")[12:] + struct.pack(">HH", 6, len(segment))
        return capture([ethernet(_v4(segment[:16] + checksum(pseudo_header + segment) + segment[18:]))])

    # Adding its checksum to a segment's sequence number makes the checksum zero.
    balanced = packets(int.from_bytes(anonymized(packets(0))[0].data[50:52], "big"))
    assert anonymized(balanced)[0].data[50:52] == bytes(2)
    assert_same(balanced)
    assert checksum(bytes(8)) == b"\xff\xff"  # an anonymized ICMP echo reply


def test_entries_after_the_sample(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raft_dissect.anonymous.streams.SAMPLES", 0)
    chance, connection = random.Random(0), Connection()
    stream = struct.pack("<3Q16s", 1, 1, 16, b"10.0.0.1:9001")
    frames = [*connection.opening(), connection.data(0, stream)]
    for index in range(0, 60, 3):
        sizes = [chance.choice((0, 8, 24)) for _ in range(chance.randrange(4))]
        header = struct.pack("<5Q", 2, index, 2, index, len(sizes))
        header += b"".join(struct.pack("<QB3sI", 2, table.COMMAND, chance.randbytes(3), size) for size in sizes)
        header += chance.randbytes(8)
        message = struct.pack("<QQ", table.APPEND_ENTRIES, len(header)) + header + chance.randbytes(sum(sizes))
        frames.append(connection.data(len(stream), message))
        stream += message
    assert len(captures.run(capture(frames)).messages) == 20
    assert_same(capture(frames))


def _v4(segment: bytes, protocol: int = 6) -> bytes:
    return ipv4("10.0.0.1", "10.0.0.2", segment, protocol)


def _v6(segment: bytes, protocol: int = 6) -> bytes:
    return ipv6("fd00::1", "fd00::2", segment, protocol)


def _vxlan(network: bytes) -> bytes:
    frame = ethernet(network)
    return struct.pack(">4H", 50000, 4789, 16 + len(frame), 0x1234) + b"\x08\0\0\0\0\0\7\0" + frame


WRAPPERS: dict[str, tuple[int, Callable[[bytes], bytes]]] = {
    **{f"link {link}": (link, lambda segment, wrap=wrap: wrap(_v4(segment))) for link, wrap in LINKS.items()},
    "IPv6": (ETHERNET, lambda segment: ethernet(_v6(segment))),
    "VLAN": (ETHERNET, lambda segment: ethernet(_v4(segment), b"\x81\0\0\7")),
    "VXLAN": (ETHERNET, lambda segment: ethernet(_v4(_vxlan(_v6(segment)), 17))),
    "VXLAN over IPv6": (ETHERNET, lambda segment: ethernet(_v6(_vxlan(_v4(segment)), 17))),
}


def _changed(frame: bytes, chance: random.Random) -> Iterator[bytes]:
    """The frame, and copies with one bit or byte changed at each offset."""
    yield frame
    for at, byte in enumerate(frame):
        for value in (byte ^ 1 << chance.randrange(8), 0):
            yield frame[:at] + bytes([value]) + frame[at + 1 :]


@pytest.mark.parametrize(("link", "wrap"), WRAPPERS.values(), ids=list(WRAPPERS))
def test_any_change_in_a_header(link: int, wrap: Callable[[bytes], bytes]) -> None:
    segment = tcp(Address("", 50000), Address("", 9001), 1, 1, ACK, b"\x17\3\3\0\2no", STAMPS)
    pseudo_header = _v4(b"")[12:] + struct.pack(">HH", 6, len(segment))
    segment = segment[:16] + checksum(pseudo_header + segment) + segment[18:]
    assert_same(capture(_changed(wrap(segment) + b"padding", random.Random(0)), link=link))


VALUES = (
    *(Value(1, -7), Value(2, 0.5), Value(3, "é" * 4), Value(3, ""), Value(4, b"blob" * 3), Value(4, b"")),
    *(Value(5, None), Value(9, 1 << 31), Value(10, "2024-01-01"), Value(11, True)),
)
STATEMENT = {"database": 1, "statement": 2}
REQUESTS = {
    "SQL": encode_request("EXEC_SQL", {"database": 1, "sql": "SELECT a, 'b' -- c", "parameters": VALUES}),
    "prepared": encode_request("QUERY", {**STATEMENT, "parameters": VALUES[:3]}),
    "schema 1": encode_request("EXEC", {**STATEMENT, "parameters": VALUES[2:7]}, schema=1),
    "no parameters": encode_request("EXEC", STATEMENT),
}
RESPONSES = {
    "rows": encode_response("ROWS", {"columns": tuple("abcde"), "rows": (VALUES[:5], VALUES[5:]), "end": ROWS_GO_ON}),
    "wide row": encode_response("ROWS", {"columns": ("a",) * 17, "rows": (VALUES[:1] * 17,), "end": ROWS_DONE}),
    "no columns": encode_response("ROWS", {"columns": (), "rows": (), "end": ROWS_DONE}),
    "result": encode_response("RESULT", {"last_insert_id": 77, "rows_affected": 3}),
}


@pytest.mark.parametrize("name", [*REQUESTS, *RESPONSES])
def test_any_change_in_a_client_message(name: str) -> None:
    """The fast path rebuilds exactly the messages that can be decoded, and to the same bytes."""
    names = Identifiers()
    plain = PlainClients({}, names, print)
    for data in _changed((REQUESTS | RESPONSES)[name], random.Random(0)):
        _, type_, schema, _ = HEAD.unpack_from(data)
        for body in (data[HEAD.size :], data[HEAD.size : -8], data[HEAD.size :] + b"trailing"):
            message = ClientMessage(None, 0, Place(0, 0), type_, schema, body)
            message.is_request = name in REQUESTS
            expected = clients.whole(message, names)
            assert plain.rebuilt(message) == (expected if isinstance(expected, bytes) else None), body
