"""The layers under Scapy's everyday functions: ls(), show(), summary(), sessions(), wrpcap and rdpcap."""

from __future__ import annotations

import pickle
import re
from collections import Counter
from typing import TYPE_CHECKING

import pytest
from scapy.layers.inet import IP, TCP
from scapy.layers.inet6 import IPv6
from scapy.layers.l2 import Ether
from scapy.packet import Packet, ls
from scapy.sendrecv import sniff
from scapy.utils import PcapWriter, rdpcap, wrpcap, wrpcapng

import raft_dissect
from raft_dissect import RaftSession, layers
from raft_dissect.layers import AppendEntries, Entry, InstallSnapshot, Raft, RaftHandshake, RequestVote
from tests.support.build.capture_files import pcap
from tests.support.build.packets import Address, Connection, capture
from tests.support.captures import packets
from tests.support.drive import wireshark

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator
    from pathlib import Path

    from scapy.plist import PacketList

    from raft_dissect.values import Message

CLASSES = [
    item for item in map(vars(layers).get, layers.__all__) if isinstance(item, type) and issubclass(item, Packet)
]
CONCRETE = [layer for layer in CLASSES if layer.fields_desc]
SIZES = {"Byte": 1, "LEShort": 2, "LEInt": 4, "LELong": 8}
"""The sizes of Scapy's fields with these names."""


def listed(layer: type[Packet], capsys: pytest.CaptureFixture[str]) -> dict[str, str]:
    ls(layer)
    return dict(re.findall(r"^(\w+) *: (.*?) *=", capsys.readouterr().out, re.MULTILINE))


@pytest.mark.parametrize("layer", CONCRETE)
def test_ls_shows_field_types_like_scapys_own(layer: type[Packet], capsys: pytest.CaptureFixture[str]) -> None:
    types = listed(layer, capsys)
    assert list(types) == [field.name for field in layer.fields_desc]
    assert [type_ for type_ in types.values() if not re.fullmatch(r"\w+Field( \(Cond\))?", type_)] == []


@pytest.mark.parametrize("layer", [layers.RequestVoteResult, layers.AppendEntriesResult, AppendEntries, Entry])
def test_the_widths_in_ls_add_up_to_the_size(layer: type[Packet], capsys: pytest.CaptureFixture[str]) -> None:
    text = " ".join(type_ for name, type_ in listed(layer, capsys).items() if layer().has(name))
    integers = re.findall(rf"\b({'|'.join(SIZES)})(?:Enum|Flags)?Field", text)
    assert sum(map(SIZES.get, integers)) + sum(map(int, re.findall(r"Unused(\d+)", text))) == len(layer())


@pytest.mark.parametrize("layer", CONCRETE)
def test_show_aligns_the_values(layer: type[Packet], capsys: pytest.CaptureFixture[str]) -> None:
    layer().show()
    for text in (capsys.readouterr().out, layer().show(dump=True), layer().show2(dump=True)):
        assert len({len(start) for start in re.findall(r"^  \w+ *=", text, re.MULTILINE)}) == 1
        assert not re.search(r"^  \w+=", text, re.MULTILINE)


@pytest.fixture
def _bound() -> Iterator[None]:
    layers.bind(9001)
    yield
    layers.unbind(9001)


@pytest.mark.usefixtures("_bound")
@pytest.mark.parametrize(
    "layer", [layer for layer in CONCRETE if issubclass(layer, Raft) and layer is not layers.ReservedMessage]
)
def test_a_crafted_layer_survives_a_file(layer: type[Packet], tmp_path: Path) -> None:
    """No release sends a reserved message, so it is not detected in a segment."""
    fields = {"type": "FAILURE", "code": 5} if layer is layers.DqliteResponse else {}
    crafted = (
        Ether(src="02:00:00:00:00:01", dst="02:00:00:00:00:02") / IP() / TCP(sport=40000, dport=9001) / layer(**fields)
    )
    wrpcap(str(tmp_path / "file"), crafted)
    [read] = rdpcap(str(tmp_path / "file"))
    assert (type(read[Raft]), bytes(read)) == (layer, bytes(crafted))
    assert layer.__name__ in read.summary()


def sniffed(file: str, folder: Path, **options: bool) -> PacketList:
    """The session's packets for the start of a capture, which is also written to `folder / "original"`."""
    (folder / "original").write_bytes(pcap(*packets(file)[:250]))
    return sniff(offline=str(folder / "original"), session=RaftSession(**options))


def by_stream(messages: Iterable[Message]) -> dict[object, list[object]]:
    found: dict[object, list[object]] = {}
    for message in messages:
        sender = message.stream.handshake and message.stream.handshake.id
        content = message.place.time_ns, message.preamble, message.header, message.payload, message.missing
        found.setdefault((sender, message.stream.source, message.stream.destination), []).append(content)
    return found


def read(file: Path) -> dict[object, list[object]]:
    return by_stream(raft_dissect.messages(file, keep_payload=True))


@pytest.mark.parametrize(
    "file",
    [
        "s1-canon-0.18.1.pcap",
        "dq7-dqlite-1.18.6.pcap",
        "s4-ipv6-cowsql-0.22.1.pcap",
        "s1-snaplen96-canon-0.18.1.pcap",
        "s1-mid-cowsql-0.22.1.mid.pcap",
    ],
)
def test_a_written_session_has_the_same_messages(file: str, tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    wrpcap(str(tmp_path / "written"), sniffed(file, tmp_path))
    assert not caplog.records
    assert read(tmp_path / "written") == read(tmp_path / "original") != {}


@wireshark.needs_tshark
def test_tshark_shows_the_same_messages_in_a_written_session(tmp_path: Path) -> None:
    wrpcap(str(tmp_path / "written"), sniffed("s1-canon-0.18.1.pcap", tmp_path))
    original, written = (
        [(record["type"], record["fields"]) for record in wireshark.messages(wireshark.dissected(tmp_path / name))]
        for name in ("original", "written")
    )
    assert written == original != []


@pytest.mark.parametrize("write", [wrpcap, wrpcapng])
@pytest.mark.parametrize("collect", [tuple, iter])
def test_any_iterable_of_messages_can_be_written(
    collect: Callable[[PacketList], object], write: Callable[[str, object], None], tmp_path: Path
) -> None:
    write(str(tmp_path / "written"), collect(sniffed("s1-canon-0.18.1.pcap", tmp_path)))
    assert read(tmp_path / "written") == read(tmp_path / "original") != {}


def test_other_packets_are_written_as_scapy_does(tmp_path: Path) -> None:
    stacked = IP(src="127.0.0.1", dst="127.0.0.1", ttl=(1, 2)) / TCP() / sniffed("s1-canon-0.18.1.pcap", tmp_path)[0]
    with PcapWriter(str(tmp_path / "written")) as writer:
        writer.write([stacked])
        writer.write(bytes(stacked))
    assert [(type(packet), packet.ttl) for packet in rdpcap(str(tmp_path / "written"))] == [(IP, 1), (IP, 2), (IP, 1)]


def test_iterating_over_a_sessions_packet_yields_the_message(tmp_path: Path) -> None:
    """`send()` and `sniff(offline=packets)` iterate too."""
    vote = sniffed("s1-canon-0.18.1.pcap", tmp_path)[0]
    assert [(type(packet), bytes(packet), packet.frame) for packet in vote] == [(RequestVote, bytes(vote), 13)]


def test_a_selection_can_be_written(tmp_path: Path) -> None:
    chosen = sniffed("s1-canon-0.18.1.pcap", tmp_path).filter(lambda message: AppendEntries in message)[::2]
    wrpcap(str(tmp_path / "written"), chosen)
    written = raft_dissect.messages(tmp_path / "written")
    assert Counter(message.header for message in written) == Counter(message.evidence.header for message in chosen)


@pytest.mark.parametrize("keep_payload", [True, False])
@pytest.mark.parametrize("hosts", [("10.0.0.1", "10.0.0.2"), ("fd00::1", "fd00::2")])
def test_a_large_message_is_written_in_several_frames(
    hosts: tuple[str, str], keep_payload: bool, tmp_path: Path
) -> None:
    data = bytes(range(256)) * 600
    stream = RaftHandshake() / InstallSnapshot(data=data) / RequestVote()
    frames = Connection(Address(hosts[0], 40000), Address(hosts[1], 9001)).whole(bytes(stream), sizes=(30_000,))
    (tmp_path / "original").write_bytes(pcap(*capture(frames)))
    session = RaftSession(keep_payload=keep_payload)
    wrpcap(str(tmp_path / "written"), sniff(offline=str(tmp_path / "original"), session=session))
    snapshot, vote = sniff(offline=str(tmp_path / "written"), session=RaftSession)
    assert (snapshot.data_length, snapshot.data, vote.name) == (len(data), data * keep_payload, "RequestVote")


@pytest.mark.parametrize("file", ["s1-canon-0.18.1.pcap", "s4-ipv6-cowsql-0.22.1.pcap"])
def test_sessions_have_the_keys_of_the_original_packets(file: str, tmp_path: Path) -> None:
    sessions = sniffed(file, tmp_path).sessions()
    assert set(sessions) < set(rdpcap(str(tmp_path / "original")).sessions())
    assert len(sessions) == len(read(tmp_path / "original"))


def test_a_sessions_packet_is_the_message_with_headers_on_request(tmp_path: Path) -> None:
    vote = pickle.loads(pickle.dumps(sniffed("s1-canon-0.18.1.pcap", tmp_path)[0]))
    assert (vote[IP].src, vote[TCP].dport, IPv6 in vote) == ("10.77.77.3", 9001, False)
    assert vote.sprintf("%IP.dst% %type% %term%") == "10.77.77.1 RequestVote 2"
    vote.term = 7
    assert RequestVote(bytes(vote)).term == 7
    stacked = IP(dst="127.0.0.1") / TCP() / vote
    assert (Ether in stacked, len(stacked)) == (False, 40 + len(vote))
    wrpcap(str(tmp_path / "written"), vote)
    assert [message.fields["term"] for message in raft_dissect.messages(tmp_path / "written")] == [7]
