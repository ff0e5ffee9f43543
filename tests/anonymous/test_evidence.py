"""The evidence for the diagnosis survives anonymization, with pseudonyms for its addresses."""

from __future__ import annotations

import json
import struct
from typing import TYPE_CHECKING, Any

import pytest

from raft_dissect import Dissection, wire
from raft_dissect.streams.segments import Segment, decode_segment, host_text
from raft_dissect.values import Diagnostic, Message, Packet, ProcessEvent
from raft_dissect.values.members import MemberList
from raft_dissect.wire import table
from raft_dissect.wire.client_codec import encode_request, encode_response
from tests.support.build.capture_files import block, enhanced, option, pcap, read, section
from tests.support.build.clients import Dialogue
from tests.support.build.packets import (
    ACK,
    CLIENT,
    RAW,
    SERVER,
    START,
    Connection,
    capture,
    ethernet,
    ipv4,
    tcp,
)
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

MEMBERS = ({"id": 1, "address": "10.0.0.2:9001", "role": 0}, {"id": 2, "address": "10.0.0.3:9001", "role": 2})


def anonymized(file: Path, folder: Path) -> Path:
    out = folder / "out.pcapng"
    assert run("anonymize", str(file), str(out)).code == 0
    return out


def written(frames: Iterable[bytes], folder: Path, snaplen: int = 262144) -> Path:
    file = folder / "in.pcap"
    file.write_bytes(pcap(*capture(frames, snaplen=snaplen)))
    return file


def events(file: Path, kind: type) -> list[Any]:
    return [event for event in Dissection([str(file)]) if isinstance(event, kind)]


def segments(file: Path) -> list[Segment]:
    found = (decode_segment(packet) for packet in read(file) if isinstance(packet, Packet))
    return [segment for segment in found if isinstance(segment, Segment)]


def test_tcp_keeps_window_timestamps_and_sack_after_an_unknown_option(tmp_path: Path) -> None:
    known = b"\x08\x0a" + struct.pack(">II", 111, 222) + b"\x05\x0a" + struct.pack(">II", 333, 444)
    segment = tcp(CLIENT, SERVER, 5, 6, ACK, b"", b"\xfd\x04ab" + known)
    file = written([ethernet(ipv4(CLIENT.host, SERVER.host, segment))], tmp_path)
    (after,) = segments(anonymized(file, tmp_path))
    assert after.packet[after.tcp :] == segment[:20] + b"\1\1\1\1" + known


@pytest.mark.parametrize("order", [(0, 1, 2, 3, 4), (0, 2, 1, 4, 3), (3, 2, 1, 0, 4, 2)], ids=str)
@pytest.mark.parametrize("has_syn", [True, False])
def test_tls_record_headers_survive_any_segmentation_and_reordering(
    order: tuple[int, ...], has_syn: bool, tmp_path: Path
) -> None:
    def stream(content: bytes) -> bytes:
        hello = b"\x16\x03\x01\0\x28\x01\0\0\x24" + content * 36
        data = b"".join(b"\x17\x03\x03" + size.to_bytes(2, "big") + content * size for size in (30, 61, 17))
        return hello + data + b"\x15\x03\x03\0\2\x02\x2a"  # fatal, bad certificate

    connection = Connection()
    pieces = connection.segments(stream(b"S"), sizes=(47, 34, 40, 27, 99))
    file = written([*connection.opening()[: 3 * has_syn], *(pieces[number] for number in order)], tmp_path)
    after = {segment.sequence: segment.data for segment in segments(anonymized(file, tmp_path))}
    assert b"".join(data for _, data in sorted(after.items())) == stream(b"\0")


def test_tls_record_headers_survive_if_no_segment_starts_with_one(tmp_path: Path) -> None:
    def stream(content: bytes) -> bytes:
        return content * 700 + (b"\x17\x03\x03\x07\xd0" + content * 2000) * 3

    file = written(Connection().segments(stream(b"S"), sizes=(1400,) * 5), tmp_path)
    assert b"".join(segment.data for segment in segments(anonymized(file, tmp_path))) == stream(b"\0")


def test_first_plaintext_message_survives_after_the_ciphertext_of_its_connection(tmp_path: Path) -> None:
    """`health` attaches to the server after its capture has begun, and the plaintext has new sequence numbers."""
    vote = struct.pack("<7Q", table.REQUEST_VOTE, 40, 2, 1, 26, 1, 2)
    payloads = (b"\x17\x03\x03\0\x10" + bytes(16), vote, vote)
    parts = (tcp(CLIENT, SERVER, at, 1, ACK, data) for at, data in zip((1, 2**31, 2**31 + 56), payloads, strict=True))
    file = written([ethernet(ipv4(CLIENT.host, SERVER.host, part)) for part in parts], tmp_path)
    assert len(events(anonymized(file, tmp_path), Message)) == 2


@pytest.mark.parametrize("has_request", [True, False])
def test_member_list_names_the_pseudonym_of_its_responder(has_request: bool, tmp_path: Path) -> None:
    dialogue = Dialogue(opened=has_request)
    if has_request:
        dialogue.send(encode_request("CLUSTER", {"format": 1}))
    dialogue.answer(encode_response("SERVERS", {"servers": MEMBERS}), size=40)
    (after,) = events(anonymized(written(dialogue.frames, tmp_path), tmp_path), MemberList)
    assert [(member.id, member.role) for member in after.members] == [(1, "voter"), (2, "spare")]
    assert after.members[0].address == str(after.responder) != MEMBERS[0]["address"]


def test_member_lists_of_a_real_cluster_survive(tmp_path: Path) -> None:
    file = TEST_DATA / "members/go-dqlite.pcap.xz"
    before, after = (
        [(found.place, [(member.id, member.role) for member in found.members]) for found in events(path, MemberList)]
        for path in (file, anonymized(file, tmp_path))
    )
    assert before == after != []


def interface(name: bytes) -> bytes:
    return block(1, struct.pack("<HHI", RAW, 0, 0) + option(2, name))


def process_file(folder: Path) -> Path:
    """A file of `live --process`: the process starts, sends a message, fails to connect and exits."""

    def record(second: int, comment: str) -> bytes:
        time = divmod(START // 1000 + second * 10**6, 1 << 32)
        return block(5, struct.pack("<III", 0, *time) + option(1, comment.encode()))

    stream = wire.encode_handshake("raft", 1, "10.0.0.1:9001") + wire.encode_message(table.APPEND_ENTRIES, {"term": 2})
    packet = ipv4(CLIENT.host, SERVER.host, tcp(CLIENT, SERVER, 1, 0, 8, stream))
    file = folder / "process.pcapng"
    parts = [
        section() + interface(b"raft_dissect process events") + interface(b"lxd[4711]"),
        record(0, "started hosts=10.0.0.1,fd00::1"),
        enhanced(packet, START // 1000 + 10**6, interface=1),
        record(2, "connect_failed hosts=10.0.0.1 peer=10.0.0.2:9001 error=refused"),
        record(3, "exited hosts=10.0.0.1"),
        record(9, "recording"),
    ]
    file.write_bytes(b"".join(parts))
    return file


def test_process_events_name_the_same_pseudonyms_as_the_packets(tmp_path: Path) -> None:
    out = anonymized(process_file(tmp_path), tmp_path)
    (message,), (started, failed, exited) = events(out, Message), events(out, ProcessEvent)
    assert [(event.kind, event.time_ns - START) for event in (started, failed, exited)] == [
        ("started", 0),
        ("connect_failed", 2 * 10**9),
        ("exited", 3 * 10**9),
    ]
    assert started.hosts[0] == exited.hosts[0] == message.stream.source.host != CLIENT.host
    assert (failed.peer, failed.error) == (message.stream.destination, "refused")
    assert message.stream.synthesized
    assert [secret for secret in (b"10.0.0.", b"fd00::1", b"lxd", b"4711") if secret in out.read_bytes()] == []


def test_process_recording_keeps_its_duration(tmp_path: Path) -> None:
    file = process_file(tmp_path)
    before, after = (
        json.loads(run("report", "--json", str(path)).out)["capture"] for path in (file, anonymized(file, tmp_path))
    )
    assert before | {"files": None} == after | {"files": None}


def test_pcap_output_warns_that_process_events_are_lost(tmp_path: Path) -> None:
    done = run("anonymize", str(process_file(tmp_path)), str(tmp_path / "out.pcap"))
    assert done.code == 0
    assert "process events and time markers were omitted" in done.err


def test_inferred_events_of_a_first_release_file_are_kept(tmp_path: Path) -> None:
    file = tmp_path / "old.pcapng"
    packets = (ipv4(CLIENT.host, peer, tcp(CLIENT, SERVER, 1, 0, 8, b"data")) for peer in ("10.0.0.2", "10.0.0.3"))
    file.write_bytes(section() + interface(b"lxd[4711]") + b"".join(enhanced(packet, 1) for packet in packets))
    out = anonymized(file, tmp_path)
    (attached,) = events(out, ProcessEvent)
    assert (attached.kind, attached.hosts) == ("attached", (host_text(segments(out)[0].key[:4]),))


@pytest.mark.parametrize(("protocol", "address", "part"), [(7, "hunter2:1", "protocol"), (1, "hunter2\n:1", "address")])
def test_messages_after_a_malformed_handshake_survive(protocol: int, address: str, part: str, tmp_path: Path) -> None:
    stream = wire.encode_handshake("raft", 1, address, protocol) + wire.encode_message(
        table.APPEND_ENTRIES, {"term": 2}
    )
    out = anonymized(written(Connection().whole(stream), tmp_path), tmp_path)
    assert [message.fields["term"] for message in events(out, Message)] == [2]
    assert [diagnostic.malformed.part for diagnostic in events(out, Diagnostic)] == [part]
    assert b"hunter2" not in out.read_bytes()


def test_common_errors_keep_their_fixed_text(tmp_path: Path) -> None:
    dialogue = Dialogue().fail("BEGIN", 5, "database is locked").fail("SELECT 1", 1, 'near "hunter2": syntax error')
    data = anonymized(written(dialogue.fail("SELECT 1", 1, "error hunter2").frames, tmp_path), tmp_path).read_bytes()
    for message in (b"database is locked\0", b'near "xxxxxxx": syntax error\0', b"\0xxxxxxxxxxxxx\0"):
        assert message in data


def test_truncated_statement_keeps_its_beginning(tmp_path: Path) -> None:
    dialogue = Dialogue().execute("DELETE FROM users WHERE token = 'hunter2hunter2hunter2'")
    out = anonymized(written(dialogue.frames, tmp_path, snaplen=112), tmp_path)
    assert "DELETE FROM" in run("sql", str(out)).out
    assert b"hunter2" not in out.read_bytes()


@pytest.mark.parametrize("differs", [False, True])
def test_copies_of_an_entry_differ_only_if_the_originals_did(differs: bool, tmp_path: Path) -> None:
    """The second copy is in a message that has lost bytes of another entry."""
    frames = []
    for number, data in enumerate((b"a" * 64, (b"b" if differs else b"a") * 64)):
        connection = Connection(server=SERVER._replace(port=9001 + number))
        message = wire.encode_message(table.APPEND_ENTRIES, {"term": 1}, entries=[(1, 1, data), (1, 1, bytes(600))])
        pieces = connection.whole(wire.encode_handshake("raft", 1, "a:1") + message, sizes=(300,))
        frames += pieces[:4] + pieces[4 + number :]
    out = anonymized(written(frames, tmp_path), tmp_path)
    first, second = (
        segment.data[128:192] for segment in segments(out) if segment.sequence == 1_000_001 and segment.data
    )
    assert any(first)
    assert (first != second) == differs
