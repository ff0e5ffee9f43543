"""dqlite's client protocol as Scapy layers."""

from __future__ import annotations

from typing import Any

import pytest
from scapy.config import conf
from scapy.layers.inet import TCP
from scapy.layers.l2 import Ether
from scapy.packet import Raw, fuzz
from scapy.sendrecv import sniff
from scapy.sessions import TCPSession
from scapy.volatile import RandInt, RandString

from raft_dissect import bind, layers, unbind
from raft_dissect.capture import open_capture
from raft_dissect.layers import DqliteClient, DqliteRequest, DqliteResponse, Raft
from raft_dissect.values import Packet
from raft_dissect.wire.client_table import REQUEST_NUMBERS
from tests.support.build.client_messages import BY_NAME, MESSAGES
from tests.support.build.clients import KINDS
from tests.support.paths import PCAPS


@pytest.mark.parametrize(("name", "body", "fields"), MESSAGES)
def test_every_message_is_built_and_dissected(name: str, body: bytes, fields: dict[str, Any]) -> None:
    layer = DqliteRequest if name in REQUEST_NUMBERS else DqliteResponse
    data = (len(body) // 8 | BY_NAME[name].number << 32).to_bytes(8, "little") + body
    assert bytes(layer(type=name, **fields)) == data
    packet = layer(data)
    assert bytes(packet) == data
    assert {key: packet.getfieldval(key) for key in fields} == fields
    assert name in packet.summary()


def test_a_statement_takes_python_values_and_can_be_changed() -> None:
    request = DqliteRequest(type="EXEC_SQL", sql="INSERT INTO t VALUES (?, ?)", parameters=["a", 1])
    again = DqliteRequest(bytes(request))
    assert again.summary() == "DqliteRequest EXEC_SQL INSERT INTO t VALUES (?, ?)"
    assert "parameters = ['a', 1]" in again.show(dump=True)
    again.sql = "SELECT ?, ?"
    assert DqliteRequest(bytes(again)).sql == "SELECT ?, ?"


@pytest.mark.parametrize(
    ("type_", "fields"),
    [
        ("ROWS", {"columns": ["id", "name"], "rows": [[1, "x"], [2, "y"]]}),
        ("SERVERS", {"servers": [{"id": 1, "address": "a", "role": 0}, {"id": 2, "address": "b", "role": 1}]}),
        ("FILES", {"files": [{"filename": "a", "content": b"12345678"}, {"filename": "b", "content": b""}]}),
    ],
)
def test_a_list_is_not_expanded_into_a_set_of_messages(type_: str, fields: dict[str, Any]) -> None:
    again = DqliteResponse(bytes(DqliteResponse(type=type_, **fields)))
    name, given = next(iter(fields.items()))
    assert list(getattr(again, name)) == given


def test_a_fuzzed_statement_is_valid_and_keeps_given_fields() -> None:
    assert bytes(fuzz(DqliteRequest())) == bytes(DqliteRequest(type="LEADER"))
    request = DqliteRequest(bytes(fuzz(DqliteRequest(type="EXEC_SQL", sql=RandString(9), database=RandInt()))))
    assert (request.type, len(request.sql)) == (8, 9)


def test_command_reproduces_a_statement() -> None:
    request = DqliteRequest(type="EXEC_SQL", sql="x", parameters=["a", 1])
    typed = eval(request.command(), {name: getattr(layers, name) for name in layers.__all__})
    assert bytes(typed) == bytes(request)


def test_segments_on_a_bound_port_are_requests_and_responses() -> None:
    bind(9000)
    try:
        with open_capture([str(PCAPS / "dq1-dqlite-1.18.6.node4.pcap")]) as opened:
            packets = [Ether(item.data) for item in opened if isinstance(item, Packet)]
    finally:
        unbind(9000)
    found = [type(packet[TCP].payload) for packet in packets if TCP in packet and len(packet[TCP].payload)]
    # The protocol word has its own segment, so no other request precedes the first one.
    assert set(found) == {Raw, DqliteRequest, DqliteResponse}
    assert (found.count(DqliteRequest), found.count(DqliteResponse)) == (91, 91)
    assert all(bytes(packet) == bytes(Ether(bytes(packet))) for packet in packets[:50])


def test_tcp_session_yields_client_messages() -> None:
    bind(9000)
    try:
        packets = sniff(offline=KINDS, session=TCPSession)
    finally:
        unbind(9000)
    found = [type(layer) for packet in packets for layer in packet.iterpayloads()]
    # 41 requests, of which the first on each connection is merged with the preceding protocol word.
    assert [found.count(item) for item in (DqliteClient, DqliteRequest, DqliteResponse)] == [11, 30, 40]


def test_tcp_session_waits_for_the_end_of_a_response() -> None:
    rows = bytes(DqliteResponse(type="ROWS", columns=["text"], rows=[["x" * 3000]]))
    metadata: dict[str, Any] = {}
    assert Raft.tcp_reassemble(rows[:1448], metadata, {}) is None
    assert metadata["tcp_min_len"] == len(rows)
    packet = Raft.tcp_reassemble(rows + rows[:1448], {}, {})
    assert packet is not None
    assert packet.layers() == [DqliteResponse, conf.padding_layer]
    assert packet.payload.load == rows[:1448]
