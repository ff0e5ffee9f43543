"""Leaders whose logs do not agree with each other, or with themselves."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.support.build.mutants.declaring import mutant

if TYPE_CHECKING:
    from tests.support.build.mutations import Transcript, Utterance

CANONICAL = "s1-canon-0.18.1.pcap"
"""Server 3 leads term 2 and sends every entry to 1 and to 2."""
CUT_OFF = "s3-cowsql-0.22.1.pcap"


def batch(dialogue: Transcript, receiver: int = 2) -> Utterance:
    """Eight entries of term 2, which server 1 is sent first."""
    return dialogue.find(nth=-3, receiver=receiver, entries=8)


@mutant("LM-01", CANONICAL)
def changes_one_bit_of_an_entry(dialogue: Transcript) -> Utterance:
    """One bit of an entry differs between two followers."""
    target = batch(dialogue)
    data = target.entries[3].data
    return target.set_entry(3, data=bytes([data[0] ^ 1]) + data[1:])


@mutant("LM-02", CANONICAL)
def has_an_entry_of_a_lower_term_inside(dialogue: Transcript) -> Utterance:
    """The fourth of eight entries of term 2 has term 1."""
    return batch(dialogue).set_entry(3, term=1)


@mutant("LM-02", CANONICAL)
def has_an_entry_of_a_higher_term(dialogue: Transcript) -> Utterance:
    """The last of eight entries that the leader of term 2 sends has term 3."""
    return batch(dialogue).set_entry(7, term=3)


@mutant("LM-02", CANONICAL)
def sends_the_first_follower_a_lower_term(dialogue: Transcript) -> Utterance:
    """The same change in the earlier message, so that the correct one comes after it."""
    return batch(dialogue, receiver=1).set_entry(3, term=1)


@mutant("LM-03", CANONICAL)
def has_a_wrong_prev_log_term(dialogue: Transcript) -> Utterance:
    """prev_log_term of a heartbeat is 1, where the leader has sent that entry with term 2."""
    return dialogue.find("AppendEntries", -3, receiver=2, n_entries=0).set(prev_log_term=1)


@mutant("LM-04", CUT_OFF, before=30)
def replaces_a_committed_entry(dialogue: Transcript) -> Utterance:
    """The leader of term 12 resends entry 51 to a follower, with term 5 instead of 2."""
    last = dialogue.find("AppendEntries", -1, sender=3, receiver=2, term=12)
    again = dialogue.insert(dialogue.find(entries=1, prev_log_index=50).data, 3, 2, after=last)
    return again.set(term=12, leader_commit=last.fields["leader_commit"]).set_entry(0, term=5)


@mutant("LM-05", CANONICAL)
def has_an_older_term_after_its_own_entries(dialogue: Transcript) -> Utterance:
    """A heartbeat names an entry of term 1 that is 1000 indexes after the leader's own entries of term 2."""
    target = dialogue.find("AppendEntries", -1, receiver=2, n_entries=0)
    return target.set(prev_log_term=1, prev_log_index=target.fields["prev_log_index"] + 1000)


@mutant("LM-06", CANONICAL)
def has_a_term_for_index_0(dialogue: Transcript) -> Utterance:
    """A heartbeat has prev_log_index 0 and prev_log_term 2."""
    return dialogue.find("AppendEntries", -1, receiver=2, n_entries=0).set(prev_log_index=0)


@mutant("LM-06", CANONICAL)
def has_term_0_for_an_entry(dialogue: Transcript) -> Utterance:
    """A heartbeat has prev_log_term 0 and the index of an entry."""
    return dialogue.find("AppendEntries", -1, receiver=2, n_entries=0).set(prev_log_term=0)


@mutant("LM-07", "s2-cowsql-0.22.1.pcap", before=30, after=1)
def overstates_its_log(dialogue: Transcript) -> Utterance:
    """A candidate claims 50 entries more than its dead leader sent."""
    requests = dialogue.all("RequestVote", term=3)
    requests = [request for request in requests if request.sender == requests[0].sender]
    for request in requests:
        request.set(last_log_index=request.fields["last_log_index"] + 50)
    return requests[0]
