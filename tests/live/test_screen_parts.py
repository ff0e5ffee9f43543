"""The parts of the full-screen view: sampling, the leader timeline, filters and message fields."""

from __future__ import annotations

import re
import struct
from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raft_dissect import wire
from raft_dissect.cluster.facts import Absence
from raft_dissect.cluster.state.quorum import Quorum
from raft_dissect.dissection import Dissection
from raft_dissect.live.loop import Loop
from raft_dissect.live.screen import ScreenView, lines
from raft_dissect.live.screen.fields import fields
from raft_dissect.live.screen.filters import parse_filter
from raft_dissect.live.screen.picture import (
    ClusterPicture,
    EventLine,
    LeaderSpan,
    Picture,
    Rates,
    SampledMessage,
    ServerRow,
)
from raft_dissect.live.screen.sampling import PER_TICK, Sampler
from raft_dissect.live.screen.timeline import timeline
from raft_dissect.report.text.terminal import Style
from raft_dissect.report.times import Clock
from raft_dissect.results.condition import Condition
from raft_dissect.values import Message, Place
from raft_dissect.values.batches import MessageBatch
from raft_dissect.wire import table
from tests.support import captures
from tests.support.effort import EVERY
from tests.support.paths import PCAPS

SECOND = 1_000_000_000


def seen(message: Message) -> SampledMessage:
    """Return a message as the view samples it."""
    sampler = Sampler()
    ((_, found),) = sampler.take(MessageBatch.of([message]))
    return found


def row(number: int) -> ServerRow:
    return ServerRow(number, str(number), f"10.0.0.{number}:1", "follower", None, 1, 1, 1, 0, None, None)


def cluster(*leader_spans: LeaderSpan) -> ClusterPicture:
    return ClusterPicture(0, frozenset([0]), 0, 1, 1, (row(1), row(2)), leader_spans, Rates(None, None, (), None))


def test_the_timeline_has_a_segment_for_each_leader_as_long_as_it_led() -> None:
    known = cluster(
        LeaderSpan(20 * SECOND, None, None, is_unknown=True),
        LeaderSpan(30 * SECOND, 1, 4),
        LeaderSpan(50 * SECOND, None, None),
        LeaderSpan(55 * SECOND, 2, 5),
    )
    line = timeline(known, 60 * SECOND, 60, 60).plain
    # One cell is one second: the last one is second 60, which belongs to the last leader.
    assert line == " " * 19 + "?" * 10 + "[=====1 term 4=====]" + "." * 5 + "[2 t5]"


def test_a_silent_spare_is_not_listed_as_unknown() -> None:
    """Leaders send nothing to spares, and a dqlite cluster may have any number of them."""
    known = cluster(LeaderSpan(SECOND, 1, 4))
    for role, printed in (("spare", ""), ("voter", "not known yet: state of 3 (no messages seen)")):
        silent = row(3)._replace(role=role, term=None, state="unknown")
        servers = (*(server._replace(role="voter") for server in known.servers), silent)
        assert lines.unknowns(known._replace(servers=servers)) == printed


@pytest.mark.parametrize(
    ("bounds", "printed"),
    [((0.245, 1.43), "commit p50 > 245 ms p99 > 1.43 s"), ((0.0, 1.43), "commit p99 > 1.43 s"), ((0.0, 0.0), "")],
)
def test_a_zero_bound_of_the_commit_latency_is_omitted(bounds: tuple[float, float], printed: str) -> None:
    known = cluster()._replace(rates=Rates(None, None, (), bounds))
    assert lines.trend(known, Style(), 80).removeprefix("messages/s -").strip() == printed


def test_paused_and_ended_headers_differ_from_the_live_one() -> None:
    shown = [
        lines.header(picture, Clock(), paused, 80).style
        for picture, paused in ((Picture(), ""), (Picture(), "PAUSED for 3 s"), (Picture(ended=True), ""))
    ]
    assert len(set(shown)) == 3


@pytest.mark.parametrize("width", [80, 104, 130])
def test_servers_with_long_addresses_stay_distinguishable(width: int) -> None:
    hosts = [f"2001:db8:1234:5678:9abc:def0:1234:567{number}" for number in range(3)]
    rows = tuple(row(1)._replace(id=host, name=host, address=host, last_message_ns=SECOND) for host in hosts)
    known = cluster(LeaderSpan(SECOND, hosts[0], 4))._replace(
        leader=hosts[0], servers=rows, rates=Rates(1, 2, (), None)
    )
    found = [line.plain for line in lines.servers(known, 2 * SECOND, width, 9)][1:]
    assert all(host[-4:] in line.split(" id ?")[0] for host, line in zip(hosts, found, strict=True))
    output = lines.title(known, 1, 2 * SECOND, width).plain
    assert len(output) <= width
    assert output.endswith(("1.0 s", "2 entries/s"))


@pytest.mark.parametrize(
    ("missing", "printed"), [(0, "fault tolerance 1"), (1, "fault tolerance 0"), (2, "quorum lost")]
)
def test_the_cluster_title_shows_the_fault_tolerance(missing: int, printed: str) -> None:
    away = tuple(Absence(number, "down", Place(1, 1), Place(1, 1), None) for number in range(missing))
    condition = Condition("degraded" if away else "healthy", Quorum((0, 1, 2), True, True, away, ()), leader=1)
    known = cluster(LeaderSpan(SECOND, 1, 4))._replace(condition=condition)
    output = lines.title(known, 1, 13 * SECOND, 80).plain
    assert output == f"leader 1, term 4 for at least 12.0 s; {3 - missing} of 3 voters up, {printed}"


@given(
    st.lists(st.tuples(st.integers(1, 20 * SECOND), st.sampled_from([None, 1, 2, "10.0.0.9"])), max_size=40),
    st.sampled_from([10, 60, 600]),
    st.integers(40, 200),
)
def test_the_timeline_fills_its_width(lengths: list[tuple[int, int | str | None]], seconds: int, width: int) -> None:
    leader_spans, now = [], 0
    for length, leader in lengths:
        leader_spans.append(LeaderSpan(now, leader, 7))
        now += length
    assert len(timeline(cluster(*leader_spans), now, seconds, width).plain) == width


def test_a_second_with_too_many_messages_is_sampled_and_rare_ones_are_seen() -> None:
    messages = [message for message in captures.run_file("s5-canon-0.18.1.pcap").messages if not message.partial]
    rare = [message for message in messages if message.type in (table.REQUEST_VOTE, table.REQUEST_VOTE_RESULT)]
    assert len(messages) > 20 * PER_TICK
    sampler = Sampler()
    sampler.tick(10 * SECOND)
    found = sampler.take(MessageBatch.of(messages))
    sampler.tick(11 * SECOND)
    assert len(found) == PER_TICK
    assert sampler.sampled == (PER_TICK, len(messages))
    sampled_names = Counter(item.name for _, item in found)
    assert sampled_names["RequestVote"] + sampled_names["RequestVoteResult"] == min(len(rare), PER_TICK)
    # In the next second all messages are sampled.
    assert len(sampler.take(MessageBatch.of(messages[:PER_TICK]))) == PER_TICK
    assert sampler.take(MessageBatch.of(messages[:1])) == []
    sampler.tick(11 * SECOND + SECOND // 10)
    assert [item.serial for _, item in sampler.take(MessageBatch.of(messages[:1]))] == [len(messages) + PER_TICK + 1]


@pytest.mark.parametrize(
    "file",
    [
        "s5-canon-0.18.1.pcap",
        *(["s2-cowsql-0.22.1.pcap", "s6-canon-0.18.1.pcap", "s7-cowsql-0.22.1-nopv.pcap"] if EVERY else []),
    ],
)
def test_displayed_leaders_are_those_that_the_servers_logged(file: str) -> None:
    logged = captures.truth(captures.run_of(file))["leaders_by_term"]
    view = ScreenView()
    Loop(Dissection(PCAPS / file), [view]).run()
    (shown,) = view.picture.clusters
    led = [
        (leader_span.leader, leader_span.term) for leader_span in shown.leader_spans if leader_span.leader is not None
    ]
    assert sorted(set(led), key=led.index) == [
        (item["node"], int(term)) for term, found in logged.items() for item in found
    ]
    for term, found in logged.items():
        first = next(leader_span for leader_span in shown.leader_spans if leader_span.term == int(term))
        # The span starts at the first tick after the leader's first message.
        assert 0 <= first.begin_ns / 1e9 - found[0]["t"] < 0.3


def test_consecutive_rejections_are_one_event() -> None:
    view = ScreenView()
    Loop(Dissection(PCAPS / "s4-64k-canon-0.18.1.pcap"), [view]).run()
    printed = [event for event in view.picture.events if event.kind == "rejection"]
    assert sum(event.times for event in printed) == captures.truth("s4-64k-canon-0.18.1")["n_rejections_received"]
    assert len(printed) < 5
    assert f"{printed[-1].times}x server 1 rejected entries from server 3" in printed[-1].full_text


@pytest.mark.parametrize(
    ("text", "wrong"), [("term=x", "a number"), ("server=", "requires a value"), ("peer=2", "unknown filter")]
)
def test_an_invalid_filter_is_rejected(text: str, wrong: str) -> None:
    with pytest.raises(ValueError, match=wrong):
        parse_filter(text)


def test_a_filter_by_server_takes_whole_names() -> None:
    event = EventLine(1, 0, "leader", "", "server 12 is leader in term 3", None, Place(0, 1))
    assert not parse_filter("server=1").event(event)
    assert parse_filter("server=12 term=3 type=lead").event(event)
    assert not parse_filter("term=13").event(event)
    host = event._replace(text="10.0.0.12 is seen; its id is not known yet")
    assert parse_filter("server=10.0.0.12").event(host)
    assert not parse_filter("server=10.0.0.1").event(host)


@pytest.mark.parametrize(
    "file", ["s4-64k-canon-0.18.1.pcap", *(["s2-cowsql-0.22.1.pcap", "s5-canon-0.10.0.pcap"] if EVERY else [])]
)
def test_fields_of_every_message_add_up_to_its_bytes(file: str) -> None:
    for message in captures.run_file(file).messages:
        kept = seen(message)
        at = 0
        for field in fields(kept):
            if field.offset is not None:
                assert field.offset == at
                at += field.size
        assert at == table.PREAMBLE_LENGTH + message.preamble.header_length + (message.payload_length or 0)
        shown = {field.name: field.value for field in fields(kept)}
        for name, value in message.fields.items():
            if name in shown and isinstance(value, int) and not isinstance(value, bool):
                assert shown[name] == str(value)


@given(st.binary(max_size=400), st.sampled_from([1, 2, 3, 4, 5, 6, 7]), st.integers(0, 3), st.integers(0, 600))
def test_fields_of_any_header_are_printable(data: bytes, type_: int, version: int, more: int) -> None:
    preamble = wire.Preamble(type_, version, len(data) + more, more % 2 == 0)
    kept = SampledMessage(
        0, False, Place(0, 1), 0, "a", "b", None, "name", "", "", None, preamble, data, None, None, None
    )  # fmt: skip
    for field in fields(kept):
        assert (field.name + field.value + field.meaning).isprintable()


def test_names_from_the_wire_are_escaped() -> None:
    """A server's address contains terminal escape sequences and Rich markup."""
    address = "[red]\x1b]0;x\x07:1"
    servers = (wire.ConfigurationServer(1, address, 1),)
    configuration = wire.encode_configuration(servers)
    header = struct.pack("<QQQQQ", 1, 1, 1, 1, len(configuration)) + configuration + struct.pack("<QQ", 8, 0)
    preamble = wire.Preamble(table.INSTALL_SNAPSHOT, 0, len(header), True)
    kept = SampledMessage(
        0, False, Place(0, 1), 0, "a", "b", None, "InstallSnapshot", "", "", 1, preamble, header, None, 8, 0
    )  # fmt: skip
    (server,) = (field for field in fields(kept) if field.name == "server")
    assert server.value.isprintable()
    assert re.match(r"1 \[red\]\\x1b\]0;x\\x07:1 voter", server.value)


def test_given_names_replace_ids_in_the_table_the_events_and_the_audit_findings() -> None:
    """In this capture, leaders commit entries of earlier terms by counting, which the audit reports."""
    names = {"1": "ada", "2": "bob", "3": "cyd"}
    view = ScreenView(given=names)
    Loop(Dissection(PCAPS / "s5-canon-0.10.0.pcap", digest_data=True), [view]).run()
    assert {server.name for server in view.picture.clusters[0].servers} == {*names.values()}
    assert any(event.kind in ("violation", "suspect", "warning") for event in view.picture.events)
    assert [event.text for event in view.picture.events if re.search(r"(?i)(server|leader) [123]\b", event.text)] == []
