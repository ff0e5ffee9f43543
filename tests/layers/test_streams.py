"""Raft over TCP in Scapy: port bindings, segment classification, and sessions that reassemble messages."""

from __future__ import annotations

import json
import pickle
from collections import Counter
from itertools import pairwise
from typing import TYPE_CHECKING, Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from scapy.config import conf
from scapy.layers.inet import IP, TCP
from scapy.layers.inet6 import IPv6
from scapy.layers.l2 import CookedLinux, Ether
from scapy.main import load_layer
from scapy.packet import Packet, Raw
from scapy.sendrecv import AsyncSniffer, sniff
from scapy.sessions import TCPSession
from scapy.utils import EDecimal

import raft_dissect
from raft_dissect import RaftSession, values, wire
from raft_dissect.layers import (
    AppendEntries,
    Configuration,
    DqliteClient,
    DqliteHandshake,
    Entry,
    InstallSnapshot,
    Raft,
    RaftHandshake,
    RaftMessage,
    RequestVote,
    Server,
    TimeoutNow,
    from_message,
)
from tests.support.build import vectors
from tests.support.effort import EVERY, few
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from collections.abc import Iterator

ORIGIN = 1_700_000_000
PORT = 9001
PORTS = (9000, PORT, 9002, 9003, 8081, 17000)
TRUTH = {
    name: seen["messages"]
    for path in sorted(PCAPS.glob("*.truth.json"))
    for name, seen in json.loads(path.read_text())["wire"].items()
    if (PCAPS / name).exists()
}


@pytest.fixture
def bound() -> Iterator[None]:
    raft_dissect.bind(PORT)
    yield
    raft_dissect.unbind(PORT)


def on_wire(payload: Packet | bytes, **tcp: Any) -> Packet:
    """Dissect a segment with this payload."""
    fields: dict[str, Any] = {"sport": 40000, "dport": PORT} | tcp
    return Ether(
        bytes(
            Ether(src="02:00:00:00:00:01", dst="02:00:00:00:00:02")
            / IP(src="10.0.0.1", dst="10.0.0.2")
            / TCP(**fields)
            / payload
        )
    )


def messages_in(packets: Any) -> list[RaftMessage]:
    return [layer for packet in packets for layer in packet.iterpayloads() if isinstance(layer, RaftMessage)]


def counted(packets: Any) -> dict[str, int]:
    return dict(Counter(type(packet).__name__ for packet in messages_in(packets)))


def test_binding_a_port_lasts_until_it_is_unbound() -> None:
    payload = bytes(RequestVote())
    assert Raft not in on_wire(payload)
    raft_dissect.bind(PORT, 9002)
    before = len(TCP.payload_guess)
    raft_dissect.bind(PORT)
    assert len(TCP.payload_guess) == before
    assert on_wire(payload)[TCP].payload.layers() == [RequestVote]
    assert on_wire(payload, sport=9002, dport=1)[TCP].payload.layers() == [RequestVote]
    assert on_wire(payload, dport=9003)[TCP].payload.layers() == [Raw]
    raft_dissect.unbind(PORT)
    assert Raft not in on_wire(payload)
    assert Raft in on_wire(payload, dport=9002)
    raft_dissect.unbind(PORT, 9002)
    assert Raft not in on_wire(payload, dport=9002)


def test_a_bound_port_is_raft_even_where_scapy_expects_something_else() -> None:
    load_layer("http")
    assert on_wire(bytes(RequestVote()), dport=8080)[TCP].payload.layers() != [RequestVote]
    raft_dissect.bind(8080)
    assert on_wire(bytes(RequestVote()), dport=8080)[TCP].payload.layers() == [RequestVote]
    raft_dissect.unbind(8080)
    assert [layer.__name__ for layer in on_wire(b"GET / HTTP/1.1\r\n\r\n", dport=8080).layers()][3] == "HTTP"


@pytest.mark.parametrize("port", [0, 65536, -1])
def test_an_invalid_port_is_refused(port: int) -> None:
    with pytest.raises(ValueError, match=f"{port} is not a valid TCP port"):
        raft_dissect.bind(PORT, port)
    assert Raft not in on_wire(bytes(RequestVote()))


def test_a_port_given_as_text_is_refused_with_a_reason() -> None:
    port: Any = "9001"
    with pytest.raises(ValueError, match="a TCP port must be an integer, not '9001'"):
        raft_dissect.bind(port)


JUNK = {
    "http request": b"GET / HTTP/1.1\r\nHost: a\r\n\r\n",
    "http upgrade": b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: dqlite\r\n\r\n",
    "tls hello": bytes.fromhex("1603010200010001fc0303") + bytes(64),
    "zeros": bytes(1448),
    "ones": b"\x01" * 1448,
    "counting words": b"".join(i.to_bytes(8, "little") for i in range(2, 100)),
    "sqlite page": b"SQLite format 3\0" + bytes.fromhex("1000010100402020") + bytes(500),
    "numbers that begin like the first request of a client": b"".join(
        word.to_bytes(8, "little") for word in (1, 3, 2, 2, 2)
    ),
    "a handshake without an address": bytes(RaftHandshake(id=2, address="")),
    "preamble alone": bytes(RequestVote())[:16],
    "reserved type out of nowhere": (7).to_bytes(8, "little") + (24).to_bytes(8, "little") + bytes(24),
    "term 0, and more": bytes(RequestVote(term=0)) + b"?",
    "unknown flags, and more": bytes(RequestVote(flags=4)) + b"?",
    "wrong length for its type": bytes(TimeoutNow(extra=b"12345678")),
    "too many entries": bytes(AppendEntries(n_entries=9)),
}


@pytest.mark.usefixtures("bound")
@pytest.mark.parametrize("junk", JUNK.values(), ids=JUNK)
def test_junk_on_a_bound_port_stays_raw(junk: bytes) -> None:
    assert on_wire(junk)[TCP].payload.layers() == [Raw]


@pytest.mark.usefixtures("bound")
@given(st.binary(min_size=1, max_size=300))
def test_random_bytes_on_a_bound_port_never_raise_and_stay_the_same(data: bytes) -> None:
    before, conf.debug_dissector = conf.debug_dissector, True
    assert bytes(on_wire(data)[TCP].payload) == data
    conf.debug_dissector = before


@pytest.mark.usefixtures("bound")
def test_the_start_of_a_segment_is_classified() -> None:
    (client,) = vectors.load("dqlite_client")
    assert on_wire(RaftHandshake(id=1, address="10.0.0.1:9001"))[TCP].payload.layers() == [RaftHandshake]
    assert on_wire(DqliteHandshake(id=1, address="10.0.0.1:9001"))[TCP].payload.layers() == [DqliteHandshake]
    assert on_wire(client.data)[TCP].payload.layers() == [DqliteClient]


@pytest.mark.usefixtures("bound")
@pytest.mark.parametrize("server", [1, 40, 48, 64, 1008, 1 << 40, (1 << 64) - 1])
def test_a_handshake_is_recognised_with_any_server_id(server: int) -> None:
    # 1008 is 48 + 16 * 60: the same bytes begin an AppendEntries with 60 entries.
    segment = RaftHandshake(id=server, address="10.0.0.1:9001") / RequestVote() / TimeoutNow()
    assert on_wire(segment)[TCP].payload.layers() == [RaftHandshake, RequestVote, TimeoutNow]


@pytest.mark.usefixtures("bound")
@pytest.mark.parametrize("term", [8, 16, 24])
def test_a_heartbeat_that_resembles_a_handshake_is_a_heartbeat(term: int) -> None:
    # Term 8 in the place of an address length, and index 100 is the letter d and seven zeros.
    assert on_wire(AppendEntries(term=term, prev_log_index=100, prev_log_term=2))[TCP].payload.layers() == [
        AppendEntries
    ]


@pytest.mark.usefixtures("bound")
def test_a_message_that_continues_in_the_next_segment_shows_its_start() -> None:
    data = bytes(AppendEntries(entries=[Entry(data=b"x" * 100), Entry(data=b"y" * 100)]))
    packet = on_wire(data[:-50])
    assert [len(entry.data) for entry in packet[AppendEntries].entries] == [100, 50]


@pytest.mark.usefixtures("bound")
def test_the_summary_of_a_segment_names_every_message_and_the_ports() -> None:
    assert on_wire(AppendEntries(term=2) / TimeoutNow(term=2)).summary() == (
        "Ether / IP / TCP 10.0.0.1:40000 > 10.0.0.2:9001 S / "
        "AppendEntries term 2 prev 0/0 commit 0 heartbeat / TimeoutNow term 2 last 0/0"
    )


SMALL = "odd100-canon-0.9.0.pcap"
COOKED = "s1-hostnames-cowsql-0.22.1.any1.pcap"
"""Has snapshots."""
TIDY = ["s1-canon-0.11.3.pcap", "s1-canon-0.18.1.pcap", "s1-gso-cowsql-0.22.1.pcap"] if EVERY else [SMALL]


@pytest.mark.parametrize("capture", TRUTH if EVERY else [SMALL, COOKED])
def test_raft_session_finds_every_message_of_a_real_capture_with_its_bytes(capture: str) -> None:
    packets = sniff(offline=str(PCAPS / capture), session=RaftSession)
    # The truth file counts only complete messages, on streams whose handshake was captured.
    known = [p for p in packets if not p.evidence.partial and p.evidence.stream.handshake]
    assert counted(known) == TRUTH[capture]
    for packet in known:
        assert bytes(packet)[16:] == packet.evidence.header + packet.evidence.payload
        assert isinstance(packet.payload, type(Packet().payload))


def heads(packets: Any) -> set[bytes]:
    """Preamble and header of all messages."""
    return {bytes(packet)[: 16 + len(packet.header())] for packet in messages_in(packets)}


@pytest.mark.parametrize("capture", TRUTH if EVERY else [COOKED])
def test_single_segments_never_show_a_message_that_was_not_sent(capture: str) -> None:
    events: list[values.Event] = []
    sent = heads(sniff(offline=str(PCAPS / capture), session=RaftSession(on_event=events.append)))
    sent |= heads(from_message(e.message) for e in events if isinstance(e, values.Diagnostic) and e.message)
    raft_dissect.bind(*PORTS)
    try:
        shown = heads(sniff(offline=str(PCAPS / capture), lfilter=lambda packet: RaftMessage in packet))
    finally:
        raft_dissect.unbind(*PORTS)
    whole = {head for head in shown if len(head) == 16 + int.from_bytes(head[8:16], "little")}
    assert whole <= sent
    assert all(any(head.startswith(part) for head in sent) for part in shown - whole)


@pytest.mark.usefixtures("bound")
@pytest.mark.parametrize("capture", TIDY)
def test_tcp_session_finds_the_messages_of_a_tidy_capture(capture: str) -> None:
    assert counted(sniff(offline=str(PCAPS / capture), session=TCPSession)) == TRUTH[capture]


def reassembled(data: bytes, metadata: dict[str, Any] | None = None) -> Any:
    return Raft.tcp_reassemble(data, {} if metadata is None else metadata, {})


def test_tcp_session_yields_a_message_once_it_is_complete() -> None:
    whole = bytes(AppendEntries(entries=[Entry(data=b"x" * 100)]))
    stream = bytes(RaftHandshake(id=1, address="10.0.0.1:9001")) + whole
    for size in range(40):
        assert reassembled(stream[:size]) is None
    assert reassembled(stream)[RaftHandshake].id == 1
    for size in range(16 + 48, len(whole)):
        metadata: dict[str, Any] = {}
        assert reassembled(whole[:size], metadata) is None
        assert metadata["tcp_min_len"] == (80 if size < 80 else 180)
    packet = reassembled(whole + b"next")
    assert packet.entries[0].data == b"x" * 100
    assert packet[conf.padding_layer].load == b"next"
    assert isinstance(reassembled(b"junk that is no message"), Raw)


def segmented(stream: bytes, cuts: list[int], link: Packet | None = None) -> list[Packet]:
    """A connection whose data is split into segments at these offsets, a second apart."""
    link = link or Ether(src="02:00:00:00:00:01", dst="02:00:00:00:00:02") / IP(src="10.0.0.1", dst="10.0.0.2")
    places = [0, *sorted({cut % len(stream) for cut in cuts} - {0}), len(stream)]
    packets = [link / TCP(sport=40000, dport=PORT, flags="S", seq=999)]
    for start, end in pairwise(places):
        packets.append(link / TCP(sport=40000, dport=PORT, flags="PA", seq=1000 + start, ack=1) / stream[start:end])
    for i, packet in enumerate(packets):
        packet.time = EDecimal(ORIGIN + i)
    return packets


STREAM = (
    RaftHandshake(id=1, address="10.0.0.1:9001")
    / RequestVote(term=2)
    / AppendEntries(term=2, entries=[Entry(term=2, data=b"x" * 300), Entry(term=2, data=b"y" * 8)])
    / InstallSnapshot(term=2, configuration=Configuration(servers=[Server(id=1, address="a:1")]), data=b"z" * 500)
    / TimeoutNow(term=2)
)
EXPECTED = ["RequestVote", "AppendEntries", "InstallSnapshot", "TimeoutNow"]


def evidence(packet: RaftMessage) -> values.Message:
    assert packet.evidence is not None
    return packet.evidence


def fed(packets: list[Packet], **options: Any) -> list[RaftMessage]:
    session = RaftSession(**options)
    return [message for packet in packets for message in session.feed(packet)] + session.close()


@given(st.lists(st.integers(0, 10_000), max_size=12))
@few(15)
def test_raft_session_handles_any_segmentation(cuts: list[int]) -> None:
    found = fed(segmented(bytes(STREAM), cuts))
    assert [type(packet).__name__ for packet in found] == EXPECTED
    assert b"".join(bytes(packet) for packet in found) == bytes(STREAM)[40:]


@pytest.mark.parametrize(
    "link",
    [
        Ether(src="02:00:00:00:00:01", dst="02:00:00:00:00:02") / IP(),
        Ether(src="02:00:00:00:00:01", dst="02:00:00:00:00:02") / IPv6(),
        CookedLinux(proto=0x800) / IP(),
        IP(),
        IPv6(),
    ],
    ids=["ethernet", "ethernet, ipv6", "cooked", "raw ipv4", "raw ipv6"],
)
def test_raft_session_reads_any_scapy_source(link: Packet) -> None:
    assert [type(p).__name__ for p in fed(segmented(bytes(STREAM), [100], link))] == EXPECTED


def test_a_message_has_its_frame_and_time() -> None:
    vote_end = 40 + len(bytes(RequestVote()))
    vote, append, *_ = fed(segmented(bytes(STREAM), [vote_end, vote_end + 70]))
    assert (vote.frame, vote.stream, vote.src, vote.dst) == (2, 0, "10.0.0.1:40000", "10.0.0.2:9001")
    assert (vote.time, append.time, append.frame) == (ORIGIN + 1, ORIGIN + 3, 4)
    assert evidence(append).first.frame == 3
    assert evidence(append).stream.handshake == wire.Handshake("raft", 1, 1, "10.0.0.1:9001", 40)
    for other in (append.copy(), next(iter(append)), pickle.loads(pickle.dumps(append))):
        assert (other.frame, other.src, other.time) == (4, "10.0.0.1:40000", ORIGIN + 3)
    assert vote.summary() == "10.0.0.1:40000 > 10.0.0.2:9001 RequestVote term 2 candidate 1 last 0/0"
    crafted = RequestVote()
    assert (crafted.frame, crafted.stream, crafted.src, crafted.dst) == (None, None, None, None)


def test_timestamps_keep_nanosecond_precision() -> None:
    packets = segmented(bytes(STREAM), [])
    packets[1].time = EDecimal("1700000000.123456789")
    assert fed(packets)[0].time == EDecimal("1700000000.123456789")


def test_other_events_go_to_on_event() -> None:
    packets = segmented(bytes(STREAM), [200, 400])
    del packets[2]
    events: list[values.Event] = []
    found = fed(packets, on_event=events.append)
    assert [type(p).__name__ for p in found] == EXPECTED
    assert [evidence(p).partial for p in found] == [False, True, False, False]
    assert {e.kind for e in events if isinstance(e, values.Diagnostic)} == {"gap"}
    assert isinstance(events[0], values.StreamOpened)


def test_payloads_can_be_omitted() -> None:
    found = fed(segmented(bytes(STREAM), [100]), keep_payload=False)
    assert [entry.size for entry in found[1].entries] == [300, 8]
    assert [entry.data for entry in found[1].entries] == [b"", b""]


def test_a_layout_can_be_preferred_for_ambiguous_bytes() -> None:
    vote = RequestVote(layout="c-0.9.15", disrupt_leader=True)
    packets = segmented(bytes(RaftHandshake(id=1, address="10.0.0.1:9001") / vote), [])
    assert fed(packets)[0].flags.disrupt_leader
    (preferred,) = fed(packets, layout="c-0.9.15")
    assert (preferred.disrupt_leader, preferred.flags) == (1, None)


def test_only_the_given_ports_are_read() -> None:
    packets = segmented(bytes(STREAM), [])
    assert fed(packets, ports=[9002]) == []
    assert len(fed(packets, ports=[PORT])) == len(EXPECTED)
    assert len(fed(packets, ports=PORT)) == len(EXPECTED)


@pytest.mark.parametrize(
    "wrong", [{"ports": ["9001"]}, {"ports": 0}, {"layout": "c-0.8"}], ids=["a text", "no port", "no layout"]
)
def test_a_session_refuses_bad_arguments_immediately(wrong: dict[str, Any]) -> None:
    # Scapy turns any exception during sniffing into a warning.
    with pytest.raises(ValueError, match=r"9001|0 is not a valid TCP port|c-0\.8"):
        RaftSession(**wrong)


def test_a_session_can_be_reused_for_several_sniffs() -> None:
    source = str(PCAPS / SMALL)
    expected = TRUTH[SMALL]
    session = RaftSession()
    assert counted(sniff(offline=source, session=session)) == expected
    assert counted(sniff(offline=source, session=session)) == expected
    sniffer = AsyncSniffer(offline=source, session=RaftSession)
    sniffer.start()
    sniffer.join()
    assert counted(sniffer.results) == expected


def test_scapy_options_apply_to_messages() -> None:
    source = str(PCAPS / SMALL)
    votes = sniff(offline=source, session=RaftSession, lfilter=lambda packet: RequestVote in packet)
    assert len(votes) == TRUTH[SMALL]["RequestVote"]
    assert len(sniff(offline=source, session=RaftSession, count=5)) == 5
    # Two vote requests and their results precede the first AppendEntries.
    assert len(sniff(offline=source, session=RaftSession, stop_filter=lambda p: AppendEntries in p)) == 5


def test_captures_of_two_servers_are_read_side_by_side() -> None:
    files = [str(PCAPS / f"s1-5n-cowsql-0.22.1.node{number}.pcap") for number in (2, 3)]
    found = sniff(offline=files, session=RaftSession)
    assert {packet.evidence.place.file for packet in found} == {0, 1}
