"""The messages of pyshark's packets are those that the stream engine finds, field by field."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any

import pytest

from raft_dissect import wire, wireshark
from raft_dissect.dissection import Dissection
from raft_dissect.values import Message
from raft_dissect.wire import table
from raft_dissect.wireshark import pyshark_setup
from tests.support import captures
from tests.support.build import scenarios
from tests.support.build.packets import Address, Connection, capture
from tests.support.build.tls_captures import sealed
from tests.support.captures import truth
from tests.support.drive.pysharks import heartbeat, needs_pyshark, prepared_once
from tests.support.drive.wireshark import Arrivals, our_record, write
from tests.support.effort import thorough
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence
    from pathlib import Path

    from raft_dissect.values import Packet
    from raft_dissect.wireshark import ShownMessage

pytestmark = needs_pyshark

IN_ORDER = {"tcp.reassemble_out_of_order": "TRUE"}
TLS = "tls13-cowsql-0.22.1"


@pytest.fixture(autouse=True)
def _prepared(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pyshark_setup, "_prepare", prepared_once)


def shown(path: Path | str, **options: Any) -> list[ShownMessage]:
    with wireshark.file_capture(path, **options) as packets:
        return [message for packet in packets for message in wireshark.messages(packet)]


def record(message: Message, frame: int, sender: int | None) -> dict[str, Any]:
    """Return the fields of a message that do not depend on other packets."""
    found = our_record(message) | {
        "frame": frame,
        "sender": sender,
        "source": message.stream.source,
        "destination": message.stream.destination,
        "changes": message.changes,
        "partial": message.partial,
    }
    del found["message"]
    return found


def expected(packets: Sequence[Packet]) -> list[dict[str, Any]]:
    arrivals = Arrivals(packets)
    found = []
    for event in Dissection(packets, keep_payload=True):
        if isinstance(event, Message):
            handshake = event.stream.handshake
            frame = arrivals.frame_of(event)
            found.append(record(event, frame, handshake.id if handshake else None))
            found[-1]["time_ns"] = packets[frame - 1].time_ns
    return found


def by_place(records: Iterable[dict[str, Any]]) -> list[dict[str, Any]]:
    return sorted(records, key=lambda each: (each["stream"], each["frame"]))


def assert_same(path: Path, packets: Sequence[Packet]) -> None:
    """Check that a capture's messages equal those of the stream engine."""
    found = [
        record(each, each.place.frame, each.sender_id) | {"time_ns": each.place.time_ns}
        for each in shown(path, override_prefs=IN_ORDER)
    ]
    assert by_place(found) == by_place(expected(packets))
    assert len(found) > 10


def test_every_message_is_given_field_by_field(tmp_path: Path) -> None:
    packets = scenarios.load("healthy").packets
    assert_same(write(tmp_path / "healthy.pcap", packets), packets)


@thorough
@pytest.mark.parametrize("file", captures.CLEAR)
def test_a_real_capture_gives_every_message_field_by_field(file: str) -> None:
    assert_same(PCAPS / file, captures.packets(file))


def test_decrypted_messages_equal_the_plaintext(tmp_path: Path) -> None:
    clear = scenarios.load("double-vote").packets
    path = write(tmp_path / "tls.pcap", sealed(clear, tmp_path / "keys"))
    found = shown(path, tls_keys=tmp_path / "keys", tls_ports=[9001])
    assert Counter(each.name for each in found) == captures.run(clear).counts


@thorough
@pytest.mark.parametrize(
    ("file", "options"),
    [
        (f"{TLS}.pcap", {"tls_keys": PCAPS / f"{TLS}.keys"}),
        (f"{TLS}.pcap", {"tls_keys": PCAPS / f"{TLS}.keys", "tls_ports": [9443]}),
        (f"{TLS}.dsb.pcapng", {}),
    ],
    ids=["keys", "keys and port", "keys inside"],
)
def test_decrypted_messages_are_those_that_the_servers_received(file: str, options: dict[str, Any]) -> None:
    received = {name: totals["received"] for name, totals in truth(TLS)["message_totals"].items()}
    assert Counter(each.name for each in shown(PCAPS / file, **options)) == received


def test_every_message_of_a_frame_is_given_in_its_order(tmp_path: Path) -> None:
    together = b"".join(map(heartbeat, range(1, 41)))
    connection = Connection(Address("fd00::1", 40000), Address("fd00::2", 9001))
    frames = connection.whole(wire.encode_handshake("raft", 1, "[fd00::1]:9001") + together, [60000])
    found = shown(write(tmp_path / "one.pcap", capture(frames)))
    assert {each.place.frame for each in found} == {4}
    assert {(each.stream.source, each.stream.destination) for each in found} == {(connection.client, connection.server)}
    assert [each.fields["prev_log_index"] for each in found] == list(range(1, 41))


def test_a_message_over_many_frames_is_complete_in_the_last(tmp_path: Path) -> None:
    data = bytes(range(256)) * 1024
    servers = (wire.ConfigurationServer(1, "10.0.0.1:9001", 1), wire.ConfigurationServer(2, "10.0.0.2:9001", 2))
    fields = {"term": 3, "last_index": 9, "last_term": 3, "conf_index": 1}
    snapshot = wire.encode_message(table.INSTALL_SNAPSHOT, fields, configuration=servers, data=data)
    frames = Connection().whole(wire.encode_handshake("raft", 1, "10.0.0.1:9001") + snapshot)
    (found,) = shown(write(tmp_path / "many.pcap", capture(frames, step_ns=1000)))
    assert (found.payload, found.configuration, found.missing) == (data, servers, 0)
    assert found.place.frame == len(frames) - 2
    assert found.fields == fields


@thorough
def test_more_entries_than_wireshark_shows_make_a_partial_message(tmp_path: Path) -> None:
    append = wire.encode_message(table.APPEND_ENTRIES, {"term": 2}, entries=[(2, table.COMMAND, bytes(8))] * 20000)
    frames = Connection().whole(wire.encode_handshake("raft", 1, "10.0.0.1:9001") + append)
    (found,) = shown(write(tmp_path / "entries.pcap", capture(frames, step_ns=1000)))
    assert found.fields["n_entries"] == 20000
    assert 12000 < len(found.entries) < 20000
    assert found.partial


def test_senders_and_response_links_are_available(tmp_path: Path) -> None:
    servers = Address("10.0.0.1", 9001), Address("10.0.0.2", 9001)
    there = Connection(Address(servers[0].host, 40001), servers[1])
    back = Connection(Address(servers[1].host, 40002), servers[0])
    handshakes = [wire.encode_handshake("raft", number, str(host)) for number, host in ((1, "a:1"), (2, "b:2"))]
    vote = wire.encode_message(table.REQUEST_VOTE, {"term": 2, "candidate_id": 1})
    granted = wire.encode_message(table.REQUEST_VOTE_RESULT, {"term": 2, "vote_granted": True})
    frames = [
        *there.opening(),
        *back.opening(),
        there.data(0, handshakes[0]),
        back.data(0, handshakes[1]),
        there.data(len(handshakes[0]), vote),
        back.data(len(handshakes[1]), granted),
    ]
    path = write(tmp_path / "vote.pcap", capture(frames))
    twice = shown(path, custom_parameters=["-2"])
    assert [(each.sender_id, each.receiver_id) for each in twice] == [(1, 2), (2, 1)]
    assert [(each.response_to, each.response_time_ns) for each in twice] == [(None, None), (9, 1_000_000)]
    assert [each.response_in for each in twice] == [10, None]
    # Each direction has its own number, and tcp.stream is half of it.
    assert [each.stream.number for each in twice] == [0, 2]


def test_a_layout_can_be_preferred(tmp_path: Path) -> None:
    # The same 40 bytes have no pre-votes in v0.9.15, and have them since v0.9.21.
    vote = wire.encode_message(table.REQUEST_VOTE, {"term": 2, "candidate_id": 1}, layout="c-0.9.15")
    frames = Connection().whole(wire.encode_handshake("raft", 1, "a:1") + vote)
    with wireshark.file_capture(write(tmp_path / "vote.pcap", capture(frames))) as packets:
        (packet,) = packets
    for layout, known in ((None, True), ("c-0.9.21", True), ("c-0.9.15", False)):
        (found,) = wireshark.messages(packet, layout=layout)
        assert ("pre_vote" in found.fields) is known


def test_packets_of_other_modes_are_rejected() -> None:
    from pyshark.packet.layers.json_layer import JsonLayer
    from pyshark.packet.packet import Packet
    from pyshark.packet.packet_summary import PacketSummary

    for packet in (Packet(layers=[JsonLayer("craft", {"craft.type": "1"})]), PacketSummary([], [])):
        with pytest.raises(ValueError, match="XML mode"):
            wireshark.messages(packet)
