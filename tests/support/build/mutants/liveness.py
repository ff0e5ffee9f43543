"""Clusters that make no progress."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect import wire
from raft_dissect.wire import table
from tests.support.build.mutants.declaring import mutant
from tests.support.build.mutants.editing import BEAT, SECOND, heartbeat, prolong, wait
from tests.support.build.packets import MILLISECOND

if TYPE_CHECKING:
    from tests.support.build.mutations import Transcript, Utterance

STABLE = "s1-canon-0.18.1.pcap"
"""Server 3 leads term 2 to the end, with a heartbeat every 100 ms."""
OLD = "s1-canon-0.11.3.pcap"
"""Server 1 leads term 2 to the end, with a log up to entry 170."""
SNAPSHOT = "s4-64k-canon-0.18.1.pcap"
"""Server 3 leads term 2 to the end. A snapshot shows that 1, 2 and 3 are the voters."""
TRANSFERS = "s5-canon-0.18.1.pcap"
DQLITE = "dq4-dqlite-1.18.6.pcap"
"""Configuration changes show that its three servers are the voters."""
BUSY = "s1-5n-cowsql-0.22.1.pcap"
"""Server 1 leads term 2, and has an entry to send whenever a heartbeat would be due."""


def send(
    dialogue: Transcript, sender: int, receiver: int, time_ns: int, name: str, layout: str, **fields: int
) -> Utterance:
    """Add a message from one server to another."""
    data = wire.encode_message(table.MESSAGE_NUMBERS[name], fields, layout=layout)
    return dialogue.insert(data, sender, receiver, time_ns=time_ns)


@mutant("LIVE-01", STABLE, also=("REPL-11",))
def is_late(dialogue: Transcript) -> Utterance:
    """From some heartbeat on, a leader's messages to one follower are half a second late."""
    late = dialogue.find("AppendEntries", 40, sender=3, receiver=1)
    for message in [late, *dialogue.all(sender=3, receiver=1, after=late)]:
        dialogue.move(message, message.time_ns + 500 * MILLISECOND)
    return late


@mutant("LIVE-02", OLD, before=30, after=4)
def is_silent(dialogue: Transcript) -> Utterance:
    """No server sends anything in the last three seconds."""
    prolong(dialogue, 3 * SECOND)
    return dialogue.find("AppendEntries", -1)


@mutant("LIVE-03", OLD)
def loses_pre_votes(dialogue: Transcript) -> Utterance:
    """A follower asks for pre-votes three times, which the leader and the other follower refuse."""
    begin = dialogue.find("AppendEntriesResult", sender=2, last_log_index=17).time_ns
    fields = {"term": 3, "candidate_id": 2, "last_log_index": 17, "last_log_term": 2, "pre_vote": 1}
    for number in range(1, 4):
        time_ns = begin + number * SECOND
        asks, _ = [send(dialogue, 2, voter, time_ns, "RequestVote", "c-0.11.3", **fields) for voter in (1, 3)]
        for voter in (1, 3):
            send(dialogue, voter, 2, time_ns + MILLISECOND, "RequestVoteResult", "c-0.11.3", term=2, pre_vote=1)
    return asks


@mutant("LIVE-04", OLD)
def splits_the_votes(dialogue: Transcript) -> Utterance:
    """The leader is silent for a second, and both others become candidates for term 3 at the same time."""
    begin = prolong(dialogue, 3 * SECOND) + 1200 * MILLISECOND
    asks = []
    for candidate, other in ((2, 3), (3, 2)):
        fields = {"term": 3, "candidate_id": candidate, "last_log_index": 170, "last_log_term": 2}
        asks += [send(dialogue, candidate, to, begin, "RequestVote", "c-0.11.3", **fields) for to in (1, other)]
        send(dialogue, other, candidate, begin + MILLISECOND, "RequestVoteResult", "c-0.11.3", term=3)
    return asks[0]


@mutant("LIVE-05", OLD, before=4)
def ignores_granted_pre_votes(dialogue: Transcript) -> Utterance:
    """Server 2 loses the election of term 3.

    Then server 3 grants it three pre-votes for term 4, with its own term 2.
    """
    begin = prolong(dialogue, 7 * SECOND)
    fields = {"candidate_id": 2, "last_log_index": 170, "last_log_term": 2}
    send(dialogue, 2, 3, begin + SECOND, "RequestVote", "c-0.11.3", term=3, **fields)
    send(dialogue, 3, 2, begin + 1001 * MILLISECOND, "RequestVoteResult", "c-0.11.3", term=2)
    for number in range(2, 5):
        time_ns = begin + number * SECOND
        send(dialogue, 2, 3, time_ns, "RequestVote", "c-0.11.3", term=4, pre_vote=1, **fields)
        time_ns += MILLISECOND
        granted = send(dialogue, 3, 2, time_ns, "RequestVoteResult", "c-0.11.3", term=2, vote_granted=1, pre_vote=1)
    return granted


@mutant("LIVE-06", STABLE, after=1)
def commits_late(dialogue: Transcript) -> Utterance:
    """Both followers acknowledge everything 50 ms later."""
    for answer in reversed(dialogue.all("AppendEntriesResult")):  # keeps the order of simultaneous ones
        dialogue.move(answer, answer.time_ns + 50 * MILLISECOND)
    return dialogue.find("AppendEntries")


@mutant("LIVE-07", STABLE, before=8)
def falls_behind(dialogue: Transcript) -> Utterance:
    """A follower acknowledges only every second entry, and of the last eight none."""
    for answer in dialogue.all("AppendEntriesResult", sender=2):
        answer.set(last_log_index=min(82, 2 + (answer.fields["last_log_index"] - 2) // 2))
    return dialogue.find("AppendEntries", -1, receiver=2)


@mutant("LIVE-08", STABLE)
def never_responds(dialogue: Transcript) -> Utterance:
    """A follower votes and then acknowledges nothing, although its host sends TCP ACKs."""
    for answer in dialogue.all("AppendEntriesResult", sender=2):
        dialogue.drop(answer)
    return dialogue.find("AppendEntries", -1, receiver=2)


@mutant("LIVE-09", SNAPSHOT, before=8)
def keeps_leading_without_a_quorum(dialogue: Transcript) -> Utterance:
    """No follower answers any more, and the leader sends heartbeats for another four seconds."""
    end = prolong(dialogue, 4 * SECOND)
    last = [dialogue.find("AppendEntries", -1, receiver=receiver) for receiver in (1, 2)]
    beats = [
        heartbeat(dialogue.duplicate(each, delay_ns=end + number * BEAT - each.time_ns))
        for number in range(1, 40)
        for each in last
    ]
    return beats[2 * 29]


@mutant("LIVE-10", TRANSFERS, before=8)
def changes_leaders_frequently(dialogue: Transcript) -> Utterance:
    """Followers take over four times in seven seconds, without a leadership transfer."""
    for handover in dialogue.all("TimeoutNow"):
        dialogue.drop(handover)
    for asks in dialogue.all("RequestVote", disrupt_leader=1):
        asks.set(disrupt_leader=0)
    return dialogue.find("AppendEntries", term=6)


@mutant("LIVE-12", DQLITE, before=8, after=3, also=("EL-07",))
def is_alone(dialogue: Transcript) -> Utterance:
    """The leader and a follower fall silent, and the other follower requests votes without success."""
    asks = dialogue.all("RequestVote")
    end = prolong(dialogue, 3 * SECOND)
    last = dialogue.find("AppendEntries", -1)
    for number in range(1, 4):
        for each in asks:
            delay_ns = end + number * 700 * MILLISECOND - each.time_ns
            again = dialogue.duplicate(each, delay_ns=delay_ns, sender=each.sender, receiver=each.receiver)
            again.set(term=1 + number, pre_vote=0, last_log_index=206)
    return last


@mutant("LIVE-13", BUSY, after=8)
def idles(dialogue: Transcript) -> Utterance:
    """A leader that had entries to send all the time sends heartbeats for a second."""
    wait(dialogue, dialogue.utterances[-1], SECOND, 1, 2, 3, 4, 5)
    return dialogue.find("AppendEntries")


@mutant("LIVE-14", "dq1-dqlite-1.18.6.pcap")
def has_two_voters(dialogue: Transcript) -> Utterance:
    """The last change makes the third server a standby, not a voter."""
    changes = dialogue.all("AppendEntries", prev_log_index=5, n_entries=1)
    for each in changes:
        *servers, third = wire.decode_configuration(each.entries[0].data)
        each.set_entry(0, data=wire.encode_configuration([*servers, third._replace(role=table.STANDBY)]))
    return changes[0]
