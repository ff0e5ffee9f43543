"""When copies of the same bytes differ, a wrong checksum identifies the damaged one, as it does for the receiver."""

from __future__ import annotations

import shutil
import subprocess
from itertools import pairwise
from typing import TYPE_CHECKING, Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from scapy.layers import inet, inet6
from scapy.layers.inet import IP, TCP
from scapy.layers.inet6 import IPv6
from scapy.layers.l2 import Ether
from scapy.utils import checksum

from raft_dissect import wire
from raft_dissect.streams.checksum import is_damaged, tcp_header
from raft_dissect.streams.segments import Segment, decode_segment
from raft_dissect.wire import table
from tests.support import captures
from tests.support.build import golden_streams
from tests.support.build.capture_files import pcap
from tests.support.build.golden_streams import GoldenStream
from tests.support.build.packets import Address, Connection, capture

if TYPE_CHECKING:
    from pathlib import Path

    from raft_dissect.values import Packet

FOUR = Connection()
SIX = Connection(Address("fd77:77::1", 40000), Address("fd77:77::2", 9001))
APPEND = next(vector for vector in golden_streams.USUAL if vector.name == "ae_dqlite_frames__c-0.18.0")
STREAM = GoldenStream(golden_streams.HANDSHAKES[0], [APPEND])
PAYLOAD = STREAM.data[STREAM.parts[0].payload :]
A, B, C = STREAM.parts[0].payload, STREAM.parts[0].payload + 101, STREAM.parts[0].payload + 400
"""Three segments: up to the payload, its first 101 bytes, and the next 299; the rest is a fourth."""

both = pytest.mark.parametrize("connection", [FOUR, SIX], ids=["ipv4", "ipv6"])


def with_checksum(frame: bytes) -> bytes:
    """A frame as on the wire, with the checksum that Scapy computes."""
    packet = Ether(frame)
    del packet[TCP].chksum
    return bytes(packet)


def damaged(frame: bytes) -> bytes:
    """A frame with a changed last byte and an unchanged checksum."""
    return frame[:-1] + bytes([frame[-1] ^ 0x55])


def with_offloaded_sum(frame: bytes, *, cut: bool) -> bytes:
    """A frame with checksum offload: the pseudo header sum, without the length under segmentation offload."""
    packet = Ether(frame)
    network = IP if IP in packet else IPv6
    length = 0 if cut else len(bytes(packet[TCP]))
    packet[TCP].chksum = 0xFFFF ^ checksum(_pseudo(packet[network], length))
    return bytes(packet)


def _pseudo(packet: Any, length: int) -> bytes:
    if isinstance(packet, IPv6):
        return bytes(inet6.PseudoIPv6(src=packet.src, dst=packet.dst, uplen=length, nh=6))
    return bytes(inet.in4_pseudoheader(6, packet, length))


def payload(frames: list[bytes]) -> bytes | None:
    (message,) = captures.run(capture(frames), keep_payload=True).messages
    return message.payload


def parts(connection: Connection) -> list[bytes]:
    """The packets up to the payload, and then its pieces, all with checksums."""
    edges = [0, A, B, C, len(STREAM.data)]
    pieces = [connection.data(start, STREAM.data[start:end]) for start, end in pairwise(edges)]
    return [*connection.opening(), *map(with_checksum, pieces)]


@both
@pytest.mark.parametrize("bad_first", [True, False])
def test_the_copy_with_the_right_checksum_wins(connection: Connection, bad_first: bool) -> None:
    *start, first, second, last = parts(connection)
    copies = [damaged(second), second] if bad_first else [second, damaged(second)]
    assert payload([*start, *copies, first, last]) == PAYLOAD


@both
def test_a_buffered_damaged_copy_is_replaced_by_a_larger_segment(connection: Connection) -> None:
    *start, _, second, last = parts(connection)
    larger = with_checksum(connection.data(A, STREAM.data[A : C + 10]))
    assert payload([*start, damaged(second), larger, last]) == PAYLOAD


@both
def test_a_damaged_in_order_segment_is_replaced_by_buffered_data(connection: Connection) -> None:
    """All of it is dropped: the bytes before the buffered data come in another packet."""
    *start, first, second, last = parts(connection)
    larger = damaged(with_checksum(connection.data(A, STREAM.data[A:C])))
    larger = larger[: A - C] + b"bad" + larger[A - C + 3 :]
    assert payload([*start, second, larger, first, last]) == PAYLOAD


@both
@pytest.mark.parametrize("offload", ["none", "pseudo header", "pseudo header without length"])
@pytest.mark.parametrize("swapped", [True, False])
def test_without_checksums_the_first_copy_wins(connection: Connection, offload: str, swapped: bool) -> None:
    *start, first, _, last = parts(connection)
    frame = connection.data(B, STREAM.data[B:C])
    if offload != "none":
        frame = with_offloaded_sum(frame, cut="without" in offload)
    copies = [damaged(frame), frame] if swapped else [frame, damaged(frame)]
    expected = bytearray(PAYLOAD)
    expected[C - A - 1] ^= 0x55 if swapped else 0
    assert payload([*start, *copies, first, last]) == bytes(expected)


def test_the_first_copy_wins_whatever_its_bytes_are() -> None:
    """Two damaged copies, and one of another size that is damaged as well."""
    *start, first, second, last = parts(FOUR)
    other = with_checksum(FOUR.data(B - 10, STREAM.data[B - 10 : C]))
    copies = [damaged(second), second[:-1] + b"\xff", other[:-1] + b"\x00"]
    expected = bytearray(PAYLOAD)
    expected[C - A - 1] ^= 0x55
    assert payload([*start, *copies, first, last]) == bytes(expected)


# --- A damaged segment before its good copy, as seen at the receiver ---

MESSAGES = GoldenStream(golden_streams.HANDSHAKES[0], [APPEND] * 6)
EDGES = [0, *(part.start for part in MESSAGES.parts), len(MESSAGES.data)]
"""The handshake, and each message in a segment of its own."""


def with_byte(frame: bytes, offset: int, value: int) -> bytes:
    """A frame with a changed payload byte and an unchanged checksum."""
    at = frame.index(MESSAGES.data[EDGES[3] : EDGES[3] + 16]) + offset
    return frame[:at] + bytes([value]) + frame[at + 1 :]


def sent() -> list[bytes]:
    """The packets that open a connection, the handshake, and six messages."""
    return [
        *FOUR.opening(),
        *(with_checksum(FOUR.data(start, MESSAGES.data[start:end])) for start, end in pairwise(EDGES)),
    ]


NONSENSE = {"type": (0, 0x77), "length of the header": (10, 0x20), "size of an entry": (16 + 40 + 15, 0x10)}


@pytest.mark.parametrize("where", NONSENSE)
@pytest.mark.parametrize("meanwhile", [0, 2])
def test_an_implausible_damaged_segment_is_replaced_by_its_good_copy(where: str, meanwhile: int) -> None:
    """The good copy comes next, or after other segments that were in flight."""
    frames = sent()
    third = len(frames) - 4
    bad = with_byte(frames[third], *NONSENSE[where])
    later = frames[third + 1 : third + 1 + meanwhile]
    result = captures.run(capture([*frames[:third], bad, *later, frames[third], *frames[third + 1 + meanwhile :]]))
    assert len(result.messages) == 6
    assert not result.diagnostics


def test_an_implausible_message_stays_if_no_other_copy_comes() -> None:
    """Some network cards leave wrong checksums, and a capture may lack the good copy."""
    frames = sent()
    third = len(frames) - 4
    frames[third] = with_byte(frames[third], *NONSENSE["type"])
    result = captures.run(capture(frames))
    assert len(result.messages) == 5
    assert [diagnostic.kind for diagnostic in result.diagnostics] == ["malformed", "resync"]


def test_garbage_after_the_first_messages_yields_no_message() -> None:
    """The garbage is in a packet that the snaplen truncates, so no more of it follows."""
    append = wire.encode_message(table.APPEND_ENTRIES, {"term": 2}, layout="c-0.18.0", entries=[(2, 1, bytes(128))])
    heartbeat = wire.encode_message(table.APPEND_ENTRIES, {"term": 0}, layout="c-0.18.0")
    (packet,) = capture([FOUR.data(0, b"the end of a payload" + append + heartbeat + bytes(600))])
    result = captures.run([packet._replace(data=packet.data[:-324])])
    assert {message.type for message in result.messages} == {table.APPEND_ENTRIES}


def test_wrong_offloaded_checksums_cause_no_long_delay() -> None:
    """The card has merged the segments of a 20 MiB message, which could not be buffered without a diagnostic."""
    large = wire.encode_message(table.APPEND_ENTRIES, {"term": 1}, entries=[(1, 1, bytes(20 << 20))])
    edges = [len(STREAM.data), *range(len(STREAM.data) + 60_000, len(STREAM.data) + len(large), 60_000)]
    pieces = [FOUR.data(at, large[at - edges[0] :][:60_000]) for at in edges]
    first = with_wrong_sum(pieces[0])
    result = captures.run(capture([*parts(FOUR), first, *pieces[1:]]))
    assert [message.name for message in result.messages] == ["AppendEntries"] * 2
    assert not result.diagnostics


def with_wrong_sum(frame: bytes) -> bytes:
    packet = Ether(with_checksum(frame))
    packet[TCP].chksum ^= 0x1234
    return bytes(packet)


# --- The checksum itself ---


def segment_of(frame: bytes) -> Segment:
    segment = decode_segment(capture([frame])[0])
    assert isinstance(segment, Segment)
    return segment


@given(st.sampled_from([FOUR, SIX]), st.binary(min_size=1, max_size=200), st.integers(0, 2**32), st.integers(0))
def test_any_changed_bit_is_detected(connection: Connection, data: bytes, offset: int, bit: int) -> None:
    frame = with_checksum(connection.data(offset, data))
    segment = segment_of(frame)
    header = tcp_header(segment)
    assert not is_damaged(header, data, len(data))
    assert not is_damaged(header, data[:-1], len(data))
    if int.from_bytes(header.header[16:18], "big") in (0, 0xFFFF):
        return
    changed = bytearray(data)
    changed[bit // 8 % len(data)] ^= 1 << bit % 8
    assert is_damaged(header, bytes(changed), len(data))


@pytest.mark.skipif(shutil.which("tshark") is None, reason="tshark is not installed")
def test_tshark_finds_the_same_damage(tmp_path: Path) -> None:
    frames = []
    for connection in (FOUR, SIX):
        for size in (1, 2, 3, 100, 1447, 1448):
            frame = with_checksum(connection.data(size, STREAM.data[:size]))
            frames += [frame, damaged(frame), frame[:-1] + b"\0"]
    packets: list[Packet] = capture(frames)
    path = tmp_path / "checksums.pcap"
    path.write_bytes(pcap(*packets))
    command = ["tshark", "-r", str(path), "-o", "tcp.check_checksum:TRUE", "-T", "fields", "-e", "tcp.checksum.status"]
    rows = subprocess.run(command, capture_output=True, text=True, check=True).stdout.split()
    segments = map(segment_of, frames)
    ours = ["0" if is_damaged(tcp_header(s), s.data, s.length) else "1" for s in segments]
    assert ours == rows
    assert len(set(ours)) == 2
