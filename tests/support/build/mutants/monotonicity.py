"""Servers that forget terms, votes and entries."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect import wire
from raft_dissect.wire import table
from tests.support.build.mutants.declaring import mutant

if TYPE_CHECKING:
    from tests.support.build.mutations import Transcript, Utterance

CANONICAL = "s1-canon-0.18.1.pcap"
CUT_OFF = "s3-cowsql-0.22.1.pcap"
STALL = "s7-stall-canon-0.18.1.pcap"


def brings(message: Utterance, index: int) -> bool:
    """Whether an AppendEntries carries the entry at `index`."""
    previous = message.fields["prev_log_index"]
    return previous < index <= previous + len(message.entries)


@mutant("MON-01", CUT_OFF)
def returns_to_an_old_term(dialogue: Transcript) -> Utterance:
    """A voter that has been in term 10 refuses a vote for term 11 with term 6."""
    return dialogue.find("RequestVoteResult", sender=3, receiver=1, term=11).set(term=6)


@mutant("MON-02", CANONICAL)
def lowers_its_commit_index(dialogue: Transcript) -> Utterance:
    """A leader's heartbeat has a commit index that is 5 lower than the one before it."""
    beat = dialogue.find("AppendEntries", -1, receiver=2, n_entries=0)
    return beat.set(leader_commit=beat.fields["leader_commit"] - 5)


@mutant("MON-03", CUT_OFF)
def changes_its_own_log(dialogue: Transcript) -> Utterance:
    """A leader sends the first entry of its own term 5 to the second follower with term 2."""
    first = dialogue.find("AppendEntries", term=5, prev_log_index=105, where=lambda each: bool(each.entries))
    message = dialogue.find("AppendEntries", term=5, receiver=2, where=lambda each: brings(each, 106), after=first)
    return message.set_entry(105 - message.fields["prev_log_index"], term=2)


@mutant("MON-03", CANONICAL, after=6, also=("LT-02",))
def claims_entries_that_it_lacks(dialogue: Transcript) -> Utterance:
    """A leader claims five more entries in TimeoutNow than it has, and continues to lead."""
    beat = dialogue.find("AppendEntries", 20, sender=3, receiver=1, n_entries=0)
    last = beat.fields["prev_log_index"] + 5
    fields = {"term": 2, "last_log_index": last, "last_log_term": 2}
    return dialogue.insert(wire.encode_message(table.TIMEOUT_NOW, fields, layout="c-0.18.0"), 3, 1, after=beat)


@mutant("MON-04", STALL, before=8)
def loses_acknowledged_entries(dialogue: Transcript) -> Utterance:
    """A candidate that has acknowledged committed entries claims that its log ends at entry 1."""
    requests = dialogue.all("RequestVote", pre_vote=0, term=9)
    for request in requests:
        request.set(last_log_index=1, last_log_term=1)
    return requests[0]


@mutant("MON-04", "s1-cowsql-0.22.1.pcap", after=6)
@mutant("MON-04", CANONICAL, after=6)
def rejects_acknowledged_entries(dialogue: Transcript) -> Utterance:
    """A follower that has acknowledged everything rejects a heartbeat, with a last index that is ten lower."""
    beat = dialogue.find("AppendEntries", 40, receiver=1, n_entries=0)
    last = beat.fields["prev_log_index"]
    return dialogue.find("AppendEntriesResult", sender=1, after=beat).set(rejected=last, last_log_index=last - 10)


@mutant("MON-05", CUT_OFF, before=8)
def lowers_its_acknowledged_index(dialogue: Transcript) -> Utterance:
    """A follower acknowledges entries up to 1 after it has acknowledged more."""
    answers = dialogue.all("AppendEntriesResult", rejected=0)
    answer = next(each for each in reversed(answers) if each.fields["last_log_index"] > 20)
    return answer.set(last_log_index=1)


@mutant("MON-05", "s1-cowsql-0.22.1.pcap", before=8, after=6)
def lowers_its_acknowledged_index_by_five(dialogue: Transcript) -> Utterance:
    """A follower acknowledges five entries fewer than before, up to the end of an old request."""
    answer = dialogue.find("AppendEntriesResult", 60, sender=1)
    return answer.set(last_log_index=answer.fields["last_log_index"] - 5)


@mutant("MON-06", CANONICAL, also=("REPL-11",))
def leads_in_the_previous_term(dialogue: Transcript) -> Utterance:
    """A leader of term 2 sends a heartbeat of term 1."""
    beat = dialogue.find("AppendEntries", -1, receiver=2, n_entries=0)
    return beat.set(term=1, prev_log_index=1, prev_log_term=1, leader_commit=1)
