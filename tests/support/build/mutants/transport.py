"""Connections that no real server would open, and captures with missing bytes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect import wire
from raft_dissect.audit.judge import GRACE_NS
from raft_dissect.wire import table
from tests.support.build.mutants.declaring import mutant
from tests.support.build.mutations import Ending
from tests.support.build.packets import MILLISECOND

if TYPE_CHECKING:
    from raft_dissect.values import Endpoint
    from tests.support.build.mutations import Channel, Transcript, Utterance

COWSQL = "s2-cowsql-0.22.1.pcap"
CANONICAL = "s1-canon-0.18.1.pcap"
SNAPSHOT = "s1-hostnames-cowsql-0.22.1.pcap"
FOLLOWER, LEADER = 1, 3
"""The servers' roles in CANONICAL."""


def of_another_port(channel: Channel, more: int) -> Endpoint:
    """The client's end of another connection from the same server."""
    return channel.client._replace(port=channel.client.port + more)


@mutant("HS-01", CANONICAL)
def has_protocol_2(dialogue: Transcript) -> Utterance:
    """A handshake begins with protocol 2."""
    return dialogue.opening(FOLLOWER, LEADER).patch(0, b"\x02")


@mutant("HS-02", CANONICAL)
def has_an_unterminated_address(dialogue: Transcript) -> Utterance:
    """The address of a handshake has no terminating NUL."""
    return dialogue.opening(FOLLOWER, LEADER).patch(-1, b"x")


@mutant("HS-02", CANONICAL)
def has_no_address(dialogue: Transcript) -> Utterance:
    """The address of a handshake is empty."""
    return dialogue.opening(FOLLOWER, LEADER).patch(24, bytes(16))


@mutant("HS-02", CANONICAL)
def has_an_address_of_an_odd_length(dialogue: Transcript) -> Utterance:
    """The address of a handshake has 20 bytes with its padding."""
    opening = dialogue.opening(FOLLOWER, LEADER).patch(16, (20).to_bytes(8, "little"))
    opening.data += bytes(4)
    return opening


@mutant("HS-03", COWSQL)
def moves(dialogue: Transcript) -> Utterance:
    """Server 1 gives another address in its second handshake to server 2."""
    return dialogue.opening(1, 2, 1).set_handshake(address="10.77.77.9:9001")


@mutant("HS-04", CANONICAL)
def answers_on_the_same_connection(dialogue: Transcript) -> Utterance:
    """A follower answers its leader on the leader's connection."""
    after = dialogue.find("AppendEntries", 10, sender=LEADER, receiver=FOLLOWER)
    handshake = wire.encode_handshake("raft", FOLLOWER, "10.77.77.1:9001")
    opening = dialogue.insert(handshake, FOLLOWER, LEADER, after=after, opening=True, backwards=True)
    answer = dialogue.find("AppendEntriesResult", sender=FOLLOWER).data
    dialogue.insert(answer, FOLLOWER, LEADER, after=opening, backwards=True)
    return opening


@mutant("HS-05", CANONICAL)
def uses_an_older_connection(dialogue: Transcript) -> Utterance:
    """The leader opens a second connection to a follower, but keeps using the first."""
    begun = dialogue.find("AppendEntries", 40, sender=LEADER, receiver=FOLLOWER)
    handshake = dialogue.opening(LEADER, FOLLOWER).data
    client = of_another_port(begun.channel, 1)
    dialogue.connect(LEADER, FOLLOWER, client, begun.channel.server, begun.time_ns, handshake)
    soon = begun.time_ns + GRACE_NS
    return dialogue.find(nth=-1, where=lambda each: each.channel is begun.channel and each.time_ns < soon)


@mutant("HS-06", COWSQL)
def campaigns_with_another_id(dialogue: Transcript) -> Utterance:
    """A candidate that is refused names server 7 in its vote request."""
    refusal = dialogue.find("RequestVoteResult", vote_granted=0)
    asked = dialogue.all("RequestVote", sender=refusal.receiver, receiver=refusal.sender)
    return [each for each in asked if each.time_ns <= refusal.time_ns][-1].set(candidate_id=7)


@mutant("HS-07", SNAPSHOT)
def connects_as_a_non_member(dialogue: Transcript) -> Utterance:
    """Server 9, which is in no configuration, asks server 1 for a pre-vote."""
    asks = dialogue.find("AppendEntries", 20, receiver=1, after=dialogue.find("InstallSnapshot"))
    end = asks.channel.client
    handshake = wire.encode_handshake("raft", 9, "raft-node-9:17000")
    channel = dialogue.connect(9, 1, end._replace(port=end.port + 1), asks.channel.server, asks.time_ns, handshake)
    fields = {
        "term": asks.fields["term"] + 1,
        "candidate_id": 9,
        "last_log_index": 1,
        "last_log_term": 1,
        "pre_vote": 1,
    }
    dialogue.send(
        channel, wire.encode_message(table.REQUEST_VOTE, fields, layout="w-0.22.1"), asks.time_ns + MILLISECOND
    )
    return dialogue.opening(9, 1)


@mutant("HS-08", CANONICAL, after=1)
def opens_a_connection_for_each_message(dialogue: Transcript) -> Utterance:
    """The leader resets and reopens its connection to a follower after each of six heartbeats."""
    first, *others = dialogue.all("AppendEntries", sender=LEADER, receiver=FOLLOWER, n_entries=0)[-12:]
    old, handshake = first.channel, dialogue.opening(LEADER, FOLLOWER).data
    ending, sent = old.ending, [each for each in dialogue.messages if each.channel is old]
    for number, beat in enumerate(others[:6], 1):
        before = sent[sent.index(beat) - 1]
        before.channel.ending = Ending("rst", before.time_ns + MILLISECOND, by_client=False)
        opened_ns = beat.time_ns - 2 * MILLISECOND
        channel = dialogue.connect(LEADER, FOLLOWER, of_another_port(old, number), old.server, opened_ns, handshake)
        for each in sent[sent.index(beat) :]:
            each.channel = channel
        channel.ending = ending
    return dialogue.opening(LEADER, FOLLOWER, 1)


@mutant("TCP-01", CANONICAL)
def is_not_captured(dialogue: Transcript) -> Utterance:
    """The capture lacks one AppendEntries of the leader."""
    lost = dialogue.find("AppendEntries", 30, sender=LEADER, receiver=FOLLOWER)
    dialogue.lose(lost)
    return dialogue.find(sender=LEADER, receiver=FOLLOWER, after=lost)
