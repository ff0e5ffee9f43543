"""Votes, candidates and leaders that Raft forbids."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect import wire
from raft_dissect.wire import table
from tests.support.build.mutants.declaring import mutant
from tests.support.build.mutants.editing import freeze
from tests.support.build.packets import MILLISECOND

if TYPE_CHECKING:
    from tests.support.build.mutations import Transcript, Utterance

NO_PRE_VOTE = "s7-cowsql-0.22.1-nopv.pcap"
PRE_VOTE = "s7-canon-0.18.1-pv.pcap"
DQLITE = "dq7-dqlite-1.18.6.pcap"
LOOPBACK = "lo-cowsql-0.22.1.pcap"
CUT_OFF = "s3-cowsql-0.22.1.pcap"
MEMBERS = "s6-canon-0.18.1.pcap"
CANONICAL = "s1-canon-0.18.1.pcap"


def refusal(dialogue: Transcript, number: int) -> Utterance:
    return dialogue.find("RequestVoteResult", number, vote_granted=0, pre_vote=0)


@mutant("EL-01", CANONICAL)
def leads_in_another_leaders_term(dialogue: Transcript) -> Utterance:
    """A follower sends its leader a heartbeat of the leader's own term."""
    beat = dialogue.find("AppendEntries", 20, n_entries=0)
    return dialogue.duplicate(beat, sender=beat.receiver, receiver=beat.sender)


@mutant("EL-02", PRE_VOTE)
def votes_twice(dialogue: Transcript) -> Utterance:
    """A voter that has voted for another candidate in this term grants its vote instead of refusing it."""
    return refusal(dialogue, 13).set(vote_granted=1)


@mutant("EL-03", PRE_VOTE)
def votes_for_a_rival(dialogue: Transcript) -> Utterance:
    """A candidate grants its vote to a rival in the term of its own candidacy."""
    return refusal(dialogue, 2).set(vote_granted=1)


@mutant("EL-04", NO_PRE_VOTE)
def votes_for_a_shorter_log(dialogue: Transcript) -> Utterance:
    """A voter grants its vote to a candidate that lacks a committed entry which the voter has acknowledged."""
    return refusal(dialogue, 45).set(vote_granted=1)


@mutant("EL-05", CUT_OFF)
def sends_inconsistent_vote_requests(dialogue: Transcript) -> Utterance:
    """A candidate reports last index 28 to its first voter, and 29 to the second."""
    return dialogue.find("RequestVote", sender=2, receiver=3, term=3).set(last_log_index=29)


@mutant("EL-06", NO_PRE_VOTE)
def votes_in_another_term(dialogue: Transcript) -> Utterance:
    """A voter grants its vote in the term before the requested one."""
    vote = dialogue.find("RequestVoteResult", 12, vote_granted=1, pre_vote=0)
    return vote.set(term=vote.fields["term"] - 1)


@mutant("EL-06", NO_PRE_VOTE, after=1)
def votes_without_a_request(dialogue: Transcript) -> Utterance:
    """A voter grants its vote in its own term, in which the candidate has not requested it."""
    return refusal(dialogue, 39).set(vote_granted=1)


@mutant("EL-07", DQLITE, after=3)
def campaigns_despite_refused_pre_votes(dialogue: Transcript) -> Utterance:
    """All pre-votes of term 2 are refused, but the candidate requests votes anyway."""
    for vote in dialogue.all("RequestVoteResult", vote_granted=1, pre_vote=1, term=2):
        vote.set(vote_granted=0)
    return dialogue.find("RequestVote", pre_vote=0, term=2)


@mutant("EL-07", PRE_VOTE, before=8, after=8)
def campaigns_without_a_pre_vote(dialogue: Transcript) -> Utterance:
    """A follower whose leader is gone requests votes for term 3 without a pre-vote."""
    for message in dialogue.all(pre_vote=1, term=3):
        dialogue.drop(message)
    return dialogue.find("RequestVote", pre_vote=0, term=3)


@mutant("EL-08", DQLITE, after=3)
def disrupts_its_leader(dialogue: Transcript) -> Utterance:
    """A candidate sets disrupt_leader, though no leader has sent it TimeoutNow."""
    requests = dialogue.all("RequestVote", pre_vote=0, term=2)
    for request in requests:
        request.set(disrupt_leader=1)
    return requests[0]


@mutant("EL-09", PRE_VOTE)
def grants_a_pre_vote_despite_a_leader(dialogue: Transcript) -> Utterance:
    """A follower that has just answered its leader grants a pre-vote."""
    return dialogue.find("RequestVoteResult", sender=5, receiver=2, pre_vote=1, term=7).set(vote_granted=1)


@mutant("EL-10", MEMBERS)
def votes_as_a_standby(dialogue: Transcript) -> Utterance:
    """Configuration 335 makes server 5 a standby instead of removing server 3, is committed, and 5 votes."""
    change = [wire.ConfigurationServer(id_, f"10.77.77.{id_}:9001", role) for id_, role in ((2, 1), (3, 1), (5, 0))]
    for message in dialogue.all(entries=1, prev_log_index=334):
        message.set_entry(0, data=wire.encode_configuration(change))
    last = dialogue.find("AppendEntries", -1, sender=3, receiver=5)
    fields = {"term": 2, "prev_log_index": 336, "prev_log_term": 2, "leader_commit": 336}
    beat = wire.encode_message(table.APPEND_ENTRIES, fields, layout="c-0.18.0")
    dialogue.insert(beat, 3, 5, time_ns=last.time_ns + 50 * MILLISECOND)
    dialogue.drop(dialogue.find("RequestVote", sender=5, receiver=2, term=3))
    dialogue.drop(dialogue.find("RequestVoteResult", sender=2, receiver=5))
    dialogue.find("RequestVote", sender=2, receiver=5, term=3).set(last_log_index=400)  # it may know of another change
    return dialogue.find("RequestVoteResult", sender=5, receiver=2, term=3).set(vote_granted=1)


@mutant("EL-10", MEMBERS, before=30, after=4)
def requests_a_vote_from_a_standby(dialogue: Transcript) -> Utterance:
    """A candidate requests a vote from server 5, which its latest configuration has made a standby."""
    change = [wire.ConfigurationServer(id_, f"10.77.77.{id_}:9001", role) for id_, role in ((2, 1), (3, 1), (5, 0))]
    for message in dialogue.all(entries=1, prev_log_index=334):
        message.set_entry(0, data=wire.encode_configuration(change))
    return dialogue.find("RequestVote", sender=2, receiver=5, term=3)


@mutant("EL-11", DQLITE, after=3)
@mutant("EL-11", LOOPBACK, after=6)
def leads_without_votes(dialogue: Transcript) -> Utterance:
    """All votes of term 2 are refused, but the candidate leads anyway."""
    for vote in dialogue.all("RequestVoteResult", vote_granted=1, pre_vote=0, term=2):
        vote.set(vote_granted=0)
    return dialogue.find("AppendEntries", term=2)


@mutant("EL-11", DQLITE, after=6)
def leads_before_votes(dialogue: Transcript) -> Utterance:
    """Both voters stall for 600 ms, and grant their votes for term 2 after the candidate has started to lead."""
    vote = dialogue.find("RequestVoteResult", vote_granted=1, pre_vote=0, term=2)
    first = dialogue.find("AppendEntries", term=2)
    for each in dialogue.all(
        "AppendEntries", term=2, where=lambda each: each.time_ns < vote.time_ns + 600 * MILLISECOND
    ):
        each.set(leader_commit=first.fields["leader_commit"])
    freeze(dialogue, vote.time_ns, 600 * MILLISECOND, first.sender)
    return first


@mutant("EL-14", CUT_OFF, before=30, after=6)
def refuses_twice(dialogue: Transcript) -> Utterance:
    """A voter repeats its refusal a millisecond later."""
    return dialogue.duplicate(dialogue.find("RequestVoteResult", -1, vote_granted=0), delay_ns=MILLISECOND)


@mutant("EL-12", CUT_OFF)
def leads_without_a_committed_entry(dialogue: Transcript) -> Utterance:
    """A candidate that lacks the committed entry 177 gets the former leader's vote, and leads."""
    vote = dialogue.find("RequestVoteResult", sender=3, receiver=1, term=11).set(vote_granted=1)
    fields = {"term": 11, "prev_log_index": 105, "prev_log_term": 2, "leader_commit": 105}
    beat = wire.encode_message(table.APPEND_ENTRIES, fields, layout="w-0.22.1")
    return dialogue.insert(beat, 1, 3, time_ns=vote.time_ns + MILLISECOND)


@mutant("EL-13", MEMBERS, before=4, also=("EL-15",))
def skips_terms(dialogue: Transcript) -> Utterance:
    """A candidate asks for votes in term 5000 instead of term 5, and is refused in that term."""
    asked = dialogue.find("RequestVote", term=5)
    for message in dialogue.all(where=lambda each: each.fields["term"] == 5):
        message.set(term=5000)
    return asked


@mutant("EL-15", CUT_OFF, before=30, after=0)
def campaigns_beyond_the_next_term(dialogue: Transcript) -> Utterance:
    """A candidate skips a term that nobody has reached."""
    request = dialogue.find("RequestVote", term=11)
    return request.set(term=13)
