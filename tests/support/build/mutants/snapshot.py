"""Snapshots with false contents, or that are sent or installed incorrectly."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect import wire
from raft_dissect.wire import table
from tests.support.build.mutants.declaring import mutant
from tests.support.build.mutants.editing import SECOND, wait
from tests.support.build.mutations import Ending
from tests.support.build.packets import MILLISECOND

if TYPE_CHECKING:
    from tests.support.build.mutations import Transcript, Utterance

CANONICAL = "s4-64k-canon-0.18.1.pcap"
"""Server 3 leads term 2, and sends server 1, whose log ends at 10, a snapshot up to 168 with configuration 1."""


def snapshot(dialogue: Transcript) -> Utterance:
    return dialogue.find("InstallSnapshot")


def answer(dialogue: Transcript) -> Utterance:
    return dialogue.find("AppendEntriesResult", sender=1, after=snapshot(dialogue), last_log_index=168)


@mutant("SN-01", CANONICAL, also=("LM-07",))
def has_a_wrong_last_term(dialogue: Transcript) -> Utterance:
    """A snapshot up to an entry of term 2 claims that its last entry has term 9."""
    return snapshot(dialogue).set(last_term=9)


@mutant("SN-01", CANONICAL)
def has_a_future_configuration(dialogue: Transcript) -> Utterance:
    """A snapshot up to entry 168 has the configuration of entry 4000."""
    return snapshot(dialogue).set(conf_index=4000)


@mutant("SN-01", CANONICAL)
def covers_uncommitted_entries(dialogue: Transcript) -> Utterance:
    """A snapshot claims to reach entry 1000, although the leader has committed only 192."""
    return snapshot(dialogue).set(last_index=1000)


@mutant("SN-01", "s1-hostnames-cowsql-0.22.1.pcap", after=6)
def is_older_than_the_one_before(dialogue: Transcript) -> Utterance:
    """The last of several snapshots up to entry 129 goes up to entry 128 only."""
    return dialogue.find("InstallSnapshot", -1).set(last_index=128)


@mutant("SN-01", "s1-hostnames-cowsql-0.22.1.pcap", after=6)
def has_another_configuration(dialogue: Transcript) -> Utterance:
    """The last of several snapshots makes a standby of a voter, with the same conf_index as the others."""
    last = dialogue.find("InstallSnapshot", -1)
    first, *others = last.configuration
    return last.set_configuration([first._replace(role=table.STANDBY), *others])


@mutant("SN-02", CANONICAL)
def is_resent(dialogue: Transcript) -> Utterance:
    """A leader resends a snapshot two milliseconds later, before it is answered."""
    return dialogue.duplicate(snapshot(dialogue), delay_ns=2 * MILLISECOND)


@mutant("SN-03", CANONICAL)
def is_sent_to_a_silent_server(dialogue: Transcript) -> Utterance:
    """A leader sends a second snapshot to a follower that has been silent for two seconds."""
    wait(dialogue, answer(dialogue), 2500 * MILLISECOND, 3, 2)
    return dialogue.duplicate(snapshot(dialogue), delay_ns=2 * SECOND)


@mutant("SN-04", CANONICAL, after=1)
def is_followed_by_no_heartbeats(dialogue: Transcript) -> Utterance:
    """A follower takes a second to install a snapshot, and gets no heartbeats meanwhile."""
    wait(dialogue, answer(dialogue), SECOND, 3, 2)
    return snapshot(dialogue)


@mutant("SN-05", CANONICAL)
def is_cut_off(dialogue: Transcript) -> Utterance:
    """A snapshot is cut off by a reset after 1000 bytes, and its follower is sent nothing more."""
    cut = snapshot(dialogue)
    for each in [*dialogue.all(sender=3, receiver=1, after=cut), *dialogue.all(sender=1, receiver=3, after=cut)]:
        dialogue.drop(each)
    cut.channel.ending = Ending("rst", cut.time_ns + MILLISECOND, by_client=True)
    cut.data = cut.data[:1000]
    return cut


@mutant("SN-06", CANONICAL)
def is_acknowledged_with_a_lower_index(dialogue: Transcript) -> Utterance:
    """A follower that has answered everything accepts a snapshot up to 168, and reports 167 as its last index."""
    first, *_ = (each for each in dialogue.openings if each.channel is snapshot(dialogue).channel)
    dialogue.drop(
        dialogue.find("AppendEntries", -1, sender=3, receiver=1, where=lambda each: each.time_ns < first.time_ns)
    )
    return answer(dialogue).set(last_log_index=167)


@mutant("SN-07", "s1-hostnames-cowsql-0.22.1.pcap")
def differs_from_another(dialogue: Transcript) -> Utterance:
    """One bit differs between two snapshots up to the same entry."""
    second = dialogue.find("InstallSnapshot", 1)
    return second.set_snapshot(bytes([second.payload[0] ^ 1]) + second.payload[1:])


@mutant("SN-08", CANONICAL, after=1)
def is_installed_by_a_candidate(dialogue: Transcript) -> Utterance:
    """A follower takes half a second to install a snapshot, and asks its leader for a pre-vote meanwhile."""
    wait(dialogue, answer(dialogue), SECOND // 2, 3, 2)
    fields = {"term": 3, "candidate_id": 1, "last_log_index": 10, "last_log_term": 2, "pre_vote": 1}
    asks = wire.encode_message(table.REQUEST_VOTE, fields, layout="c-0.18.0")
    return dialogue.insert(asks, 1, 3, time_ns=snapshot(dialogue).time_ns + 300 * MILLISECOND)


@mutant("SN-09", CANONICAL)
def is_sent_to_a_slightly_lagging_follower(dialogue: Transcript) -> Utterance:
    """A follower that is sent a snapshot up to entry 168 has reported that its log ends at 100."""
    for refusal in dialogue.all(
        "AppendEntriesResult", sender=1, last_log_index=10, where=lambda each: each.fields["rejected"] > 0
    ):
        refusal.set(last_log_index=100)
    return snapshot(dialogue)
