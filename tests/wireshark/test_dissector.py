"""The Wireshark dissector shows what the stream engine finds: every message, in its frame, field by field."""

from __future__ import annotations

import random
import re
from collections import Counter
from itertools import chain
from typing import TYPE_CHECKING, Any

import pytest

from raft_dissect import wire, wireshark
from raft_dissect.api import analyze
from raft_dissect.wire import table
from tests.support import captures
from tests.support.build import scenarios, transformations, vectors
from tests.support.build.golden_streams import HANDSHAKES, GoldenStream
from tests.support.build.packets import MILLISECOND, Address, Connection, capture
from tests.support.build.tls_captures import sealed
from tests.support.captures import CLEAR, truth
from tests.support.drive.wireshark import (
    Shown,
    assert_same,
    dissected,
    messages,
    needs_tshark,
    ordered,
    ours,
    tshark,
    write,
)
from tests.support.effort import EVERY, thorough
from tests.support.paths import PCAPS, ROOT

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence
    from pathlib import Path

    from raft_dissect.values import Packet

pytestmark = needs_tshark

GOLDEN = [vector for vector in vectors.load("raft_message") if vector.fields["header_length"]]


def experts(shown: Iterable[Shown]) -> Counter[str]:
    """Count the expert infos by filter name."""
    found: Counter[str] = Counter()
    for each in shown:
        infos = (info for expert in each.item.all("_ws.expert") for info in expert.children)
        found.update(info.name for info in infos if info.name.startswith("craft"))
    return found


HANDSHAKE = wire.encode_handshake("raft", 1, "10.0.0.1:9001")
UNCLAIMED = 50000
"""A port that no other dissector claims. Wireshark 4.4 takes port 40000 for SAP NI until a handshake is seen."""


def transfers(*terms: int) -> list[bytes]:
    """Messages that are all of one length."""
    return [wire.encode_message(table.TIMEOUT_NOW, {"term": term}) for term in terms]


def test_flags_show_their_bits(tmp_path: Path) -> None:
    """The same flag is the second bit of a request and the first bit of its result."""
    ask = wire.encode_message(table.REQUEST_VOTE, {"term": 2, "candidate_id": 1, "pre_vote": 1})
    answer = wire.encode_message(table.REQUEST_VOTE_RESULT, {"term": 2, "pre_vote": 1})
    shown = dissected(write(tmp_path / "flags.pcap", capture(Connection().whole(HANDSHAKE + ask + answer))))
    assert [flag.title for each in shown for flag in each.item.all("craft.pre_vote")] == [
        ".... ..1. = Pre vote: True",
        ".... ...1 = Pre vote: True",
    ]


def test_a_result_that_was_captured_before_its_request_has_a_negative_time(tmp_path: Path) -> None:
    """Packets of several interfaces are not always in the order of their times."""
    there = Connection(Address("10.0.0.1", UNCLAIMED), Address("10.0.0.2", 9001))
    back = Connection(Address("10.0.0.2", UNCLAIMED), Address("10.0.0.1", 9001))
    request, result = capture([
        there.data(0, wire.encode_message(table.REQUEST_VOTE, {"term": 2, "candidate_id": 1})),
        back.data(0, wire.encode_message(table.REQUEST_VOTE_RESULT, {"term": 2, "vote_granted": 1})),
    ])  # fmt: skip
    early = result._replace(time_ns=request.time_ns - 1250 * MILLISECOND)
    shown = dissected(write(tmp_path / "early.pcap", [request, early]))
    assert [each.item.text("craft.response_time") for each in shown] == [None, "-1.250000000"]


# --- The same messages as ours ---


@pytest.mark.parametrize("file", CLEAR if EVERY else ["s1-snaplen96-canon-0.18.1.pcap"])
def test_a_real_capture_shows_every_message_field_by_field(file: str) -> None:
    if "snaplen96" in file:
        found, expected = messages(dissected(PCAPS / file)), ours(captures.packets(file))
        # Bytes beyond the snaplen are in neither; tshark has the start of a truncated payload.
        for record in chain(found, expected):
            for entry in record["entries"]:
                del entry["data"], entry["configuration"]
            del record["data"]
        assert ordered(found) == ordered(expected)
    else:
        assert_same(PCAPS / file, captures.packets(file))


@thorough
@pytest.mark.parametrize("file", ["s1-canon-0.9.0.pcap", "s4-ipv6-cowsql-0.22.1.pcap"])
@pytest.mark.parametrize("options", [("-2",), ("-2", "-Y", "craft")], ids=["alone", "with a filter"])
def test_two_passes_show_the_same_as_one(file: str, options: tuple[str, ...]) -> None:
    once, twice = dissected(PCAPS / file), dissected(PCAPS / file, *options)
    assert messages(once) == messages(twice)
    assert len(once) == len(twice)


def late_data(packets: Sequence[Packet], most_ms: int) -> list[Packet]:
    """Delay each data segment by a random time, except the first of a direction.

    Wireshark cannot find the start of a direction whose SYN comes after its data.
    """
    chance = random.Random(2)
    begun = set()
    found = []
    for packet in packets:
        segment = transformations.tcp_of(packet)
        if segment is not None and segment.data:
            if segment.key in begun:
                packet = packet._replace(time_ns=packet.time_ns + chance.randrange(most_ms * MILLISECOND))
            begun.add(segment.key)
        elif segment is not None and segment.opens:
            begun.discard(segment.key)
        found.append(packet)
    return transformations.by_time(found)


TRANSFORMATIONS: dict[str, Callable[[Sequence[Packet]], list[Packet]]] = {
    "twice": transformations.twice,
    "seen at two points": transformations.seen_at_two_points,
    "late by up to 5 ms": lambda packets: late_data(packets, 5),
    "small segments": lambda packets: transformations.cut(packets, 37),
    "large segments": transformations.joined,
    "wrapping": transformations.wrapping,
    "sent again": transformations.retransmitted,
    "IP in Geneve": lambda packets: transformations.wrapped(packets, "IP in Geneve"),
}


@thorough
@pytest.mark.parametrize("name", TRANSFORMATIONS)
def test_a_transformed_capture_shows_the_same_messages(tmp_path: Path, name: str) -> None:
    changed = TRANSFORMATIONS[name](captures.packets("s4-64k-canon-0.18.1.pcap"))
    assert_same(write(tmp_path / "changed.pcap", changed), changed)


def test_small_segments_that_come_late_and_in_a_tunnel_show_the_same_messages(tmp_path: Path) -> None:
    late = late_data(transformations.cut(scenarios.load("healthy").packets, 100), 5)
    changed = transformations.wrapped(late, "IP in Geneve")
    assert_same(write(tmp_path / "small.pcap", changed), changed)


def test_retransmitted_large_segments_show_the_same_messages(tmp_path: Path) -> None:
    large = transformations.joined(scenarios.load("healthy").packets)
    changed = transformations.retransmitted(transformations.wrapping(large))
    assert_same(write(tmp_path / "large.pcap", changed), changed)


# --- Golden vectors ---


def golden_packets(sizes: Iterable[Sequence[int]]) -> tuple[list[Packet], list[GoldenStream]]:
    """Build connections with all golden vectors, one per segmentation. The last also has each handshake."""
    sizes = list(sizes)
    streams = [GoldenStream(HANDSHAKES[0], GOLDEN) for _ in sizes]
    streams += [GoldenStream(handshake, GOLDEN[:1]) for handshake in HANDSHAKES[1:]]
    frames: list[bytes] = []
    for number, stream in enumerate(streams):
        client = Address(f"10.0.0.{number + 1}", 40000)
        frames += Connection(client, Address("10.1.0.1", 9001)).whole(stream.data, sizes[min(number, len(sizes) - 1)])
    return capture(frames, step_ns=1000), streams


SIZES = ([1], [3, 1], [7, 16], [16, 24, 40], [100, 1], [60000], [1448]) if EVERY else ([7, 16], [1448])


@pytest.fixture(scope="module")
def golden(tmp_path_factory: pytest.TempPathFactory) -> tuple[list[Packet], list[GoldenStream], list[Shown]]:
    packets, streams = golden_packets(SIZES)
    path = write(tmp_path_factory.mktemp("golden") / "golden.pcap", packets)
    # The first segments are too short to be recognised on any port.
    return packets, streams, assert_same(path, packets, "-o", "craft.tcp_ports:9001")


def test_golden_vectors_show_the_fields_that_were_encoded(
    golden: tuple[list[Packet], list[GoldenStream], list[Shown]],
) -> None:
    _, streams, shown = golden
    found = messages(shown)
    for number, stream in enumerate(streams):
        records = [record for record in found if record["stream"] == number]
        assert len(records) == len(stream.parts)
        for record, part in zip(records, stream.parts, strict=True):
            assert_encoded(record, part.vector)


def assert_encoded(record: dict[str, Any], vector: vectors.Vector) -> None:
    """Check that a record has the fields that a vector encodes."""
    fields = vector.fields
    assert (record["type"], record["header_length"]) == (fields["type"], fields["header_length"])
    assert record["version"] == fields.get("version", 0)
    assert vector.layout in record["layouts"]
    if "entries" in fields:
        wanted = [(entry["term"], entry["type"], entry["data"]) for entry in fields["entries"]]
        assert [(entry["term"], entry["type"], entry["data"].hex()) for entry in record["entries"]] == wanted
    if "configuration" in fields:
        assert [list(server) for server in record["configuration"]] == fields["configuration"]
        assert record["data"].hex() == fields["data"]
    not_own = {"type", "header_length", "version", "entries", "configuration", "data"}
    own = {name: int(value) for name, value in fields.items() if name not in not_own}
    if vector.layout == "c-0.9.15" and "disrupt_leader" in own:
        own["pre_vote"] = 0  # the same bytes belong to later layouts, of which the newest is assumed
    assert {name: value for name, value in record["fields"].items() if name != "n_entries"} == own


def test_handshakes_show_id_and_address(golden: tuple[list[Packet], list[GoldenStream], list[Shown]]) -> None:
    _, streams, shown = golden
    items = [each.item for each in shown if each.item.text("craft.handshake") is not None]
    assert len(items) == len(streams)
    for item, stream in zip(items, streams, strict=True):
        fields = stream.handshake.fields
        assert item.number("craft.handshake.id") == fields["id"]
        assert item.text("craft.handshake.address") == fields["address"]


def test_a_layout_can_be_preferred(tmp_path: Path) -> None:
    """The same bytes have pre-votes in later layouts, which are assumed otherwise."""
    ask = wire.encode_message(
        table.REQUEST_VOTE, {"term": 2, "candidate_id": 1, "disrupt_leader": 1}, layout="c-0.9.15"
    )
    data = wire.encode_handshake("raft", 1, "10.0.0.1:9001") + ask
    path = write(tmp_path / "one.pcap", capture(Connection().whole(data)))
    (old,) = messages(dissected(path, "-o", "craft.layout:c-0.9.15"))
    assert "pre_vote" not in old["fields"]
    assert old["fields"]["disrupt_leader"] == 1


# --- How a connection is recognised ---


def test_without_the_heuristic_only_configured_ports_are_dissected(tmp_path: Path) -> None:
    data = wire.encode_handshake("raft", 1, "10.0.0.1:9001") + wire.encode_message(table.TIMEOUT_NOW, {"term": 2})
    servers = [Address("10.0.0.2", port) for port in (9001, 9002, 9003)]
    frames = chain(*(Connection(server=server).whole(data) for server in servers))
    named = ("-o", "craft.tcp_ports:9000-9001", "-d", "tcp.port==9003,craft")
    shown = dissected(write(tmp_path / "ports.pcap", capture(frames)), "-o", "craft.heuristic:FALSE", *named)
    assert [record["stream"] for record in messages(shown)] == [0, 2]


def test_a_connection_with_another_start_is_not_taken_for_raft(tmp_path: Path) -> None:
    """Three arbitrary numbers can form a valid message."""
    (transfer,) = transfers(2)
    connection = Connection(Address("10.0.0.1", UNCLAIMED))
    greeted = [*connection.opening(), connection.data(0, b"HELLO\n"), connection.data(6, transfer)]
    assert not dissected(write(tmp_path / "greeted.pcap", capture(greeted)))
    assert len(dissected(write(tmp_path / "midway.pcap", capture(greeted[-1:])))) == 1


@thorough
def test_decrypted_messages_are_those_that_the_servers_received() -> None:
    keys = ("-o", f"tls.keylog_file:{PCAPS / 'tls13-cowsql-0.22.1.keys'}")
    found = messages(dissected(PCAPS / "tls13-cowsql-0.22.1.pcap", *keys))
    received = {name: totals["received"] for name, totals in truth("tls13-cowsql-0.22.1")["message_totals"].items()}
    assert Counter(table.MESSAGE_NAMES[record["type"]] for record in found) == received


def test_decrypted_messages_equal_the_plaintext(tmp_path: Path) -> None:
    """The first connection has no keys."""
    clear = scenarios.load("healthy").packets
    path = write(tmp_path / "tls.pcap", sealed(clear, tmp_path / "keys"))
    lines = (tmp_path / "keys").read_text().splitlines(keepends=True)
    secrets = [line for line in lines if not line.startswith("#")]
    first = secrets[0].split()[1]
    (tmp_path / "keys").write_text("".join(line for line in secrets if first not in line))
    keys = ("-o", f"tls.keylog_file:{tmp_path / 'keys'}")
    found = messages(dissected(path, *keys, "-o", "craft.heuristic:FALSE", "-o", "craft.tls_ports:9001"))
    expected = [record for record in ours(clear) if record["stream"] > 0]
    for record in (*found, *expected):
        del record["frame"]  # the TLS handshake shifts the frame numbers
    assert found == expected


def test_dqlite_clients_are_not_taken_for_raft() -> None:
    shown = dissected(PCAPS / "dq1-dqlite-1.18.6.node4.pcap", "-o", "craft.tcp_ports:9000")
    assert not messages(shown)
    assert {each.item.title.rpartition(" ")[2] for each in shown} <= set(table.DQLITE_REQUESTS.values())
    assert len(shown) > 5


def test_raft_after_an_http_upgrade_is_found(tmp_path: Path) -> None:
    vote = wire.encode_message(table.REQUEST_VOTE, {"term": 2, "candidate_id": 1})
    request = b"GET /internal/database HTTP/1.1\r\nHost: a\r\nUpgrade: dqlite\r\n\r\n"
    behind = wire.encode_handshake("dqlite", 1, "10.0.0.1:9001") + vote
    frames: list[bytes] = []
    for port in (9001, 80):  # one that Wireshark knows as HTTP
        connection = Connection(server=Address("10.0.0.2", port))
        frames += [
            *connection.opening(),
            connection.data(0, request),
            connection.reply(0, table.HTTP_UPGRADE_RESPONSE, received=len(request)),
            connection.data(len(request), behind),
        ]
    packets = capture(frames)
    shown = assert_same(write(tmp_path / "upgraded.pcap", packets), packets, "-o", "craft.tcp_ports:9001")
    assert [record["type"] for record in messages(shown)] == [table.REQUEST_VOTE] * 2


def test_http_on_a_port_of_servers_is_left_to_wireshark(tmp_path: Path) -> None:
    connection = Connection()
    asked = b"POST /api HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\nhi"
    frames = [
        *connection.opening(),
        connection.data(0, asked),
        connection.reply(0, b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello", received=len(asked)),
    ]
    path = write(tmp_path / "http.pcap", capture(frames))
    summary = packet_list(path, "-o", f"craft.tcp_ports:{connection.server.port}", "-Y", "http and not craft")
    assert [line.strip() for line in summary] == ["POST /api HTTP/1.1", "HTTP/1.1 200 OK"]


# --- Missing and invalid data ---


def test_a_midstream_capture_is_dissected_from_the_next_message(tmp_path: Path) -> None:
    whole = scenarios.load("healthy").packets
    (inside,) = (message.first.frame for message in captures.run(whole).messages if message.name == "InstallSnapshot")
    middle = whole[inside + 5 :]
    packets = transformations.numbered(middle)
    path = write(tmp_path / "middle.pcap", packets)
    assert_same(path, packets, "-o", "craft.tcp_ports:9001")


def test_messages_are_found_again_after_a_gap(tmp_path: Path) -> None:
    packets = captures.packets("noise-canon-0.18.1.pcap")
    chance = random.Random(7)
    thin = transformations.numbered(packet for packet in packets if chance.random() > 0.02)
    path = write(tmp_path / "thin.pcap", thin)
    shown = dissected(path)

    def summary(records: Sequence[dict[str, Any]]) -> Counter[str]:
        return Counter(repr((record["type"], sorted(record["fields"].items()))) for record in records)

    sent, found = summary(ours(packets)), summary(messages(shown))
    assert not found - sent  # no invented messages
    assert found.total() > sent.total() * 0.9
    assert experts(shown)["craft.gap.note"] > 5


def broken_connections() -> list[Packet]:
    """Build connections with every single-byte corruption and truncation; half are also cut by a snaplen."""
    chance = random.Random(11)
    frames: list[Packet] = []
    for number in range(600 if EVERY else 50):
        stream = GoldenStream(chance.choice(HANDSHAKES), chance.sample(GOLDEN, 6))
        data = bytearray(stream.data[chance.choice((0, 0, len(stream.handshake.data), 3)) :])
        for _ in range(chance.randrange(1, 5)):
            data[chance.randrange(len(data))] = chance.choice((0, 1, 2, 3, 5, 7, 13, 0x7F, 0x80, 0xFF))
        if number % 3 == 0:
            del data[chance.randrange(len(data)) :]
        client = Address(f"10.0.{number // 250}.{number % 250 + 1}", 40000)
        sizes = [chance.choice((12, 40, 300, 1448))]
        connection = Connection(client, Address("10.1.0.1", 9001)).whole(bytes(data), sizes)
        frames += capture(connection, step_ns=1000, snaplen=90 if number % 2 else 262144)
    return transformations.numbered(frames)


def test_damaged_messages_cause_no_lua_error(tmp_path: Path) -> None:
    shown = dissected(write(tmp_path / "broken.pcap", broken_connections()), "-o", "craft.tcp_ports:9001")
    assert len(messages(shown)) > 50
    assert {"craft.malformed", "craft.odd_value", "craft.stale"} <= set(experts(shown))


def test_huge_lengths_are_not_awaited(tmp_path: Path) -> None:
    snapshot = wire.encode_message(
        table.INSTALL_SNAPSHOT,
        {"term": 2, "last_index": 5, "last_term": 1},
        configuration=[wire.ConfigurationServer(1, "a:1", 1)],
    )
    sizes = (2**27, 2**31, 2**40, 2**64 - 1)
    frames: list[bytes] = []
    first_of_each = []
    for number, size in enumerate(sizes):
        data = bytearray(snapshot)
        data[16 + 40 + 24 + 8 - 8 : 16 + 40 + 24 + 8] = size.to_bytes(8, "little")
        whole = wire.encode_handshake("raft", 1, "10.0.0.1:9001") + bytes(data) + bytes(5000)
        first_of_each.append(len(frames) + 4)
        frames += Connection(Address(f"10.0.1.{number + 1}", 40000)).whole(whole)
    shown = dissected(write(tmp_path / "huge.pcap", capture(frames)))
    found = [each for each in shown if each.item.text("craft.payload_length")]
    assert [each.item.number("craft.payload_length") for each in found] == list(sizes)
    assert [each.frame for each in found] == first_of_each


def test_an_oversized_message_shows_its_start_and_the_next_message(tmp_path: Path) -> None:
    server = wire.ConfigurationServer(1, "10.0.0.1:9001", table.VOTER)
    fields = {"term": 2, "last_index": 5, "last_term": 1}
    snapshot = wire.encode_message(table.INSTALL_SNAPSHOT, fields, configuration=[server], data=bytes(5 << 18))
    vote = wire.encode_message(table.REQUEST_VOTE, {"term": 3, "candidate_id": 1})
    data = wire.encode_handshake("raft", 1, "10.0.0.1:9001") + snapshot + vote + vote
    packets = capture(Connection().whole(data, [40000]))
    path = write(tmp_path / "large.pcap", packets)
    shown = dissected(path, "-o", "craft.largest:1")
    found = messages(shown)
    assert [record["type"] for record in found] == [table.INSTALL_SNAPSHOT, table.REQUEST_VOTE, table.REQUEST_VOTE]
    assert [record["frame"] for record in found] == [4, *[ours(packets)[-1]["frame"]] * 2]
    assert experts(shown)["craft.partial.note"] == 1
    payload = [each for each in shown if each.item.text("craft.payload_of")]
    assert {each.item.number("craft.payload_of") for each in payload} == {4}
    assert [each.frame for each in payload] == list(range(5, found[-1]["frame"] + 1))


@pytest.mark.parametrize(
    ("most", "entries"), [(1000, 200), pytest.param(100000, 20000, marks=thorough)], ids=["fewer", "as shipped"]
)
def test_many_entries_do_not_exhaust_the_tree(tmp_path: Path, most: int, entries: int) -> None:
    script = tmp_path / "craft.lua"
    script.write_text(re.sub(r"(MOST_ITEMS =) 100000\b", rf"\1 {most}", wireshark.path().read_text()))
    append = wire.encode_message(table.APPEND_ENTRIES, {"term": 1}, entries=[(1, table.COMMAND, b"")] * entries)
    packets = capture(Connection().whole(wire.encode_handshake("raft", 1, "10.0.0.1:9001") + append, [60000]))
    shown = dissected(write(tmp_path / "many.pcap", packets), script=script)
    assert experts(shown)["craft.many"] == 1


# --- Expert info and links ---


def test_expert_infos_flag_anomalies(tmp_path: Path) -> None:
    vote = wire.encode_message(table.REQUEST_VOTE, {"term": 2, "candidate_id": 1})
    result = wire.encode_message(table.APPEND_ENTRIES_RESULT, {"term": 2, "rejected": 7, "last_log_index": 3})
    success = wire.encode_message(table.APPEND_ENTRIES_RESULT, {"term": 2, "last_log_index": 3})
    refusal = wire.encode_message(table.REQUEST_VOTE_RESULT, {"term": 2})
    transfer = wire.encode_message(table.TIMEOUT_NOW, {"term": 2})
    cases = {
        result: "craft.rejection",
        refusal: "craft.refusal",
        transfer: "craft.transfer",
        vote[:1] + b"\1" + vote[2:]: "craft.reserved",
        vote[:-8] + b"\4" + bytes(7): "craft.odd_value",
        success[:-4] + b"heap": "craft.stale",
        vote[:8] + b"\x30" + vote[9:] + bytes(8): "craft.odd_length",
        wire.encode_preamble(max(table.RESERVED), 0, 8) + bytes(8): "craft.reserved_type",
        vote[:8] + b"\xff" * 8 + vote[16:]: "craft.malformed",
        wire.encode_message(
            table.APPEND_ENTRIES, {"term": 1}, entries=[(1, 1, b"odd"), (1, 1, b"12345678")]
        ): "craft.unaligned",
    }
    frames: list[bytes] = []
    for number, message in enumerate(cases):
        client = Address(f"10.0.1.{number + 1}", 40000)
        frames += Connection(client).whole(wire.encode_handshake("raft", 1, "10.0.0.1:9001") + message + vote)
    shown = dissected(write(tmp_path / "odd.pcap", capture(frames)))
    for number, expected in enumerate(cases.values()):
        assert experts(each for each in shown if each.stream == number) == {expected: 1}


@thorough
def test_results_are_linked_with_their_requests() -> None:
    file = "s1-5n-cowsql-0.22.1.node2.pcap"
    shown = assert_same(PCAPS / file, captures.packets(file), "-2")
    results = {(each.frame, each.item.number("craft.response_to")): each.item for each in shown
               if each.item.text("craft.response_to")}  # fmt: skip
    requests = [each for each in shown if each.item.text("craft.response_in")]
    answers = {table.APPEND_ENTRIES: table.APPEND_ENTRIES_RESULT, table.REQUEST_VOTE: table.REQUEST_VOTE_RESULT}
    # Two votes, and all appends were answered: the servers logged as many results as requests.
    assert len(requests) == sum(each.item.text("craft.type") in {str(kind) for kind in answers} for each in shown)
    for request in requests:
        result = results[request.item.number("craft.response_in"), request.frame]
        assert result.number("craft.type") == answers[request.item.number("craft.type")]
        assert result.number("craft.sender_id") == request.item.number("craft.receiver_id")
        assert result.number("craft.receiver_id") == request.item.number("craft.sender_id")


@pytest.mark.parametrize(
    "capture",
    ["healthy"] + ["lo-cowsql-0.22.1.pcap", "s4-ipv6-cowsql-0.22.1.pcap", "s9-canon0.18.1+cowsql0.22.1.pcap"] * EVERY,
)
def test_response_times_are_those_of_the_analysis(tmp_path: Path, capture: str) -> None:
    packets = scenarios.load(capture).packets if capture == "healthy" else captures.packets(capture)
    shown = assert_same(write(tmp_path / "timed.pcap", packets), packets, "-2", "-Y", "craft")
    snapshots = {each.frame for each in shown if each.item.text("craft.type") == str(table.INSTALL_SNAPSHOT)}
    times: dict[tuple[object, object], list[float]] = {}
    for item in (each.item for each in shown):
        is_result = item.text("craft.type") == str(table.APPEND_ENTRIES_RESULT) and item.text("craft.response_time")
        if is_result and item.number("craft.response_to") not in snapshots:  # the analysis times these separately
            pair = item.number("craft.receiver_id"), item.number("craft.sender_id")
            times.setdefault(pair, []).append(float(item.text("craft.response_time") or "nan"))
    (cluster,) = analyze(packets).clusters
    assert len(cluster.replication) >= 2
    for fact in cluster.replication:
        measured, expected = times.pop((fact.leader, fact.follower)), fact.ack_seconds
        assert expected is not None
        assert len(measured) == expected.samples
        assert (min(measured), max(measured)) == pytest.approx((expected.min, expected.max), abs=1e-8)
    assert not times
    assert snapshots


def packet_list(path: Path, *options: str) -> list[str]:
    """Return the packet list's columns for each displayed packet."""
    script = f"lua_script:{wireshark.path()}"
    return tshark("-X", script, "-r", str(path), "-T", "fields", "-e", "_ws.col.Info", *options).splitlines()


def test_the_packet_list_names_every_message_of_a_frame(tmp_path: Path) -> None:
    data = HANDSHAKE + b"".join(transfers(2, 3, 4))
    path = write(tmp_path / "one.pcap", capture(Connection().whole(data)))
    assert packet_list(path, "-Y", "craft") == [
        "Handshake (raft) server 1 at 10.0.0.1:9001; TimeoutNow term 2 last 0/0; TimeoutNow term 3 last 0/0; "
        "TimeoutNow term 4 last 0/0"
    ]


def test_the_packet_list_separates_a_finished_message_from_the_next(tmp_path: Path) -> None:
    begun = HANDSHAKE + wire.encode_message(table.APPEND_ENTRIES, {"term": 2}, entries=[(2, table.COMMAND, bytes(8))])
    data = begun + b"".join(transfers(3))
    path = write(tmp_path / "two.pcap", capture(Connection().whole(data, [len(begun) - 4, 1000])))
    assert packet_list(path, "-Y", "craft.term") == [
        "AppendEntries term 2 prev 0/0 commit 0 +1; TimeoutNow term 3 last 0/0"
    ]


def test_a_read_filter_shows_the_matching_messages(tmp_path: Path) -> None:
    """Wireshark reuses the number of a frame that the filter rejects."""
    data = HANDSHAKE + b"".join(transfers(2, 3, 4))
    path = write(tmp_path / "read.pcap", capture(Connection().whole(data, [len(HANDSHAKE), 40, 40, 40])))
    assert packet_list(path, "-2", "-R", "craft.term == 3") == ["TimeoutNow term 3 last 0/0"]


def test_the_documented_filters_are_valid() -> None:
    guide = (ROOT / "docs" / "wireshark.md").read_text().partition("## Preferences")[0]
    reference = (ROOT / "docs" / "reference" / "filters.md").read_text()
    filters = re.findall(r"`(craft\.[^`]+)`", guide + reference)
    assert len(filters) > 60
    # tshark fails on an unknown field.
    either = " or ".join(f"({each})" for each in filters)
    found = tshark("-X", f"lua_script:{wireshark.path()}", "-r", str(PCAPS / "odd100-canon-0.9.0.pcap"), "-Y", either)
    assert len(found.splitlines()) > 10
