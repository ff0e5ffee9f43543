"""Scapy's conventions: `sr()` pairs requests with results, packets pickle, and `bind` applies to building."""

from __future__ import annotations

import copy
import pickle
from collections import Counter
from functools import cache
from typing import TYPE_CHECKING, Any

import pytest
from scapy.layers.inet import IP, TCP
from scapy.plist import PacketList
from scapy.sendrecv import sniff
from scapy.utils import rdpcap

from raft_dissect import RaftSession, bind, unbind
from raft_dissect.layers import (
    AppendEntries,
    AppendEntriesResult,
    DqliteClient,
    DqliteRequest,
    DqliteResponse,
    Entry,
    InstallSnapshot,
    Raft,
    RaftHandshake,
    RequestVote,
    RequestVoteResult,
    TimeoutNow,
)
from tests.support.captures import truth
from tests.support.paths import PCAPS, TEST_DATA

if TYPE_CHECKING:
    from scapy.packet import Packet

WRITE = AppendEntries(term=3, prev_log_index=10, entries=[Entry(term=3, data=b"x" * 8)])
HEARTBEAT = AppendEntries(term=3, prev_log_index=10)


@cache
def session(run: str) -> PacketList:
    return sniff(offline=str(PCAPS / f"{run}.pcap"), session=RaftSession)


@pytest.mark.parametrize(
    ("result", "request_", "expected"),
    [
        (RequestVoteResult(term=3, vote_granted=True), RequestVote(term=3), True),
        (RequestVoteResult(term=3, vote_granted=True), RaftHandshake() / RequestVote(term=3), True),
        (RaftHandshake() / RequestVoteResult(term=3, vote_granted=True), RequestVote(term=3), True),
        (RequestVoteResult(term=4, vote_granted=True), RequestVote(term=3), False),
        (RequestVoteResult(term=2), RequestVote(term=3), True),  # the voter has a leader, and keeps its term
        (RequestVoteResult(term=3), RequestVote(term=3, flags="pre_vote"), False),
        (RequestVoteResult(term=2, vote_granted=True, layout="c-0.9.21"), RequestVote(term=3, flags="pre_vote"), True),
        (AppendEntriesResult(term=3, last_log_index=11), WRITE, True),
        (AppendEntriesResult(term=3, last_log_index=10), WRITE, False),
        (AppendEntriesResult(term=3, last_log_index=9), HEARTBEAT, True),
        (AppendEntriesResult(term=2, last_log_index=11), WRITE, False),
        (AppendEntriesResult(term=4, rejected=10), WRITE, True),
        (AppendEntriesResult(term=3, rejected=7), WRITE, False),
        (AppendEntriesResult(term=3, last_log_index=50), InstallSnapshot(term=3, last_index=50), True),
        (AppendEntriesResult(term=3, last_log_index=9), InstallSnapshot(term=3, last_index=50), False),
        (DqliteResponse(type="ROWS"), DqliteRequest(type="QUERY_SQL"), True),
        (DqliteResponse(type="FAILURE"), DqliteRequest(type="QUERY_SQL"), True),
        (DqliteResponse(type="RESULT"), DqliteRequest(type="QUERY_SQL"), False),
        (DqliteResponse(type="SERVER"), DqliteClient(type="LEADER"), True),
        (DqliteResponse(type="FAILURE"), DqliteResponse(type="FAILURE"), False),
        (AppendEntriesResult(term=3), RequestVote(term=3), False),
        (HEARTBEAT, HEARTBEAT, False),
        (TimeoutNow(), TimeoutNow(), False),
        (RaftHandshake(), RaftHandshake(), False),
    ],
)
def test_which_message_answers_which(result: Packet, request_: Packet, expected: bool) -> None:
    assert bool(result.answers(request_)) is expected
    assert not request_.answers(result)
    assert result.hashret() == request_.hashret() or not expected


@pytest.mark.parametrize("run", ["s1-canon-0.18.1", "lo-cowsql-0.22.1", "s1-hostnames-cowsql-0.22.1"])
def test_sr_finds_the_request_of_every_result_between_the_right_servers(run: str) -> None:
    pairs, _ = session(run).sr()
    found = Counter(
        (f"{result.evidence.stream.handshake.id}->{request.evidence.stream.handshake.id}", result.name)
        for request, result in pairs
    )
    logged = truth(run)["message_counts"]
    assert found == {
        (way, name): counts["write_ok"]
        for way, names in logged.items()
        for name, counts in names.items()
        if name.endswith("Result") and counts["write_ok"]
    }


def test_an_unanswered_heartbeat_does_not_shift_later_pairs() -> None:
    """A follower is killed for three seconds; no server of this run takes half a second to respond."""
    pairs, unanswered = session("s4-64k-canon-0.18.1").sr()
    assert [message.name for message in unanswered] == ["AppendEntries"]
    assert max(result.time - request.time for request, result in pairs) < 0.5


def layers_in(path: Any, port: int, count: int) -> PacketList:
    bind(port)
    try:
        return PacketList([packet[Raft] for packet in rdpcap(str(path), count) if Raft in packet])
    finally:
        unbind(port)


def test_layers_of_segments_pair_across_the_two_connections() -> None:
    pairs, _ = layers_in(PCAPS / "s1-canon-0.18.1.pcap", 9001, 60).sr()
    hosts = [[(item.underlayer.underlayer.src, item.underlayer.underlayer.dst) for item in pair] for pair in pairs]
    assert len(hosts) >= 4
    assert all(forth == back[::-1] for forth, back in hosts)


def test_responses_pair_with_the_request_before_them_on_their_connection() -> None:
    layers = layers_in(TEST_DATA / "clients" / "locked.pcap", 9000, 400)
    pairs = [pair for pair in layers.sr()[0] if isinstance(pair.answer, DqliteResponse)]
    assert len({request.underlayer.sport for request, _ in pairs}) > 1
    assert len(pairs) == sum(isinstance(layer, DqliteResponse) for layer in layers)
    for request, response in pairs:
        forth, back = request.underlayer, response.underlayer
        assert (back.dport, back.seq) == (forth.sport, forth.ack)


@pytest.mark.parametrize("duplicate", [copy.deepcopy, lambda packets: pickle.loads(pickle.dumps(packets))])
def test_copies_of_a_sessions_packets_are_equal_and_still_pair(duplicate: Any) -> None:
    original = session("s4-64k-canon-0.18.1")
    copied = PacketList(duplicate(list(original)))
    assert [(bytes(item), item.summary(), item.frame, item.time) for item in copied] == [
        (bytes(item), item.summary(), item.frame, item.time) for item in original
    ]
    assert len(copied.sr()[1]) == 1


def test_a_pickled_message_does_not_include_the_capture() -> None:
    assert b"Observations" not in pickle.dumps(session("s1-canon-0.18.1")[-1])


def test_a_pickled_message_keeps_a_layout_that_its_bytes_do_not_show() -> None:
    vote = RequestVote(layout="c-0.9.15", disrupt_leader=True)
    assert pickle.loads(pickle.dumps(vote)).disrupt_leader == 1


def test_packets_are_built_for_the_port_that_was_bound_last() -> None:
    bind(9001)
    bind(9002, 9003)
    try:
        assert RequestVote in IP(bytes(IP() / TCP() / RequestVote()))
        assert (TCP() / RaftHandshake() / RequestVote()).dport == 9002
        assert (TCP(dport=7) / RequestVote()).dport == 7
        assert (TCP() / DqliteResponse()).sport == 9002
        unbind(9002, 9003)
        assert (TCP() / RequestVote()).dport == 9001
    finally:
        unbind(9001, 9002, 9003)
    assert (TCP() / RequestVote()).dport == 80
