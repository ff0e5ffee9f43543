"""Leaders that claim commits that have not happened."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.support.build.mutants.declaring import mutant
from tests.support.build.mutants.editing import SECOND, ends, freeze
from tests.support.build.packets import MILLISECOND

if TYPE_CHECKING:
    from tests.support.build.mutations import Transcript, Utterance

MEMBERS = "s6-canon-0.18.1.pcap"
"""Server 3 leads term 2; the configurations of its voters are on the wire."""
TRANSFERS = "s5-canon-0.18.1.pcap"
"""Server 1 leads term 3 with a log up to entry 26 of term 2."""
PARTITIONS = "s7-canon-0.18.1-pv.pcap"
"""Server 1 has entries 13 to 23 from leader 4 of term 2, which the others lack. Server 3 leads term 3."""


@mutant("CM-01", MEMBERS, before=30)
def commits_beyond_its_log(dialogue: Transcript) -> Utterance:
    """A leader with about 330 entries sends commit index 100,000 in the last two seconds."""
    end = dialogue.find("AppendEntries", -1).time_ns
    changed = dialogue.all("AppendEntries", sender=3, where=lambda each: each.time_ns > end - 2 * SECOND)
    for each in changed:
        each.set(leader_commit=100_000)
    return changed[0]


@mutant("CM-01", "s1-cowsql-0.22.1.pcap", after=6)
@mutant("CM-01", "s1-canon-0.18.1.pcap", after=6)
def commits_a_future_entry(dialogue: Transcript) -> Utterance:
    """A leader claims once that an entry is committed, and appends that entry a little later."""
    entries = dialogue.all("AppendEntries", entries=1)
    return entries[3].set(leader_commit=ends(entries[3]) + 5)


@mutant("CM-01", "s1-cowsql-0.22.1.pcap", after=6)
def commits_a_future_entry_in_a_heartbeat(dialogue: Transcript) -> Utterance:
    """A heartbeat claims that an entry is committed, and the leader appends that entry a little later."""
    beat = dialogue.find("AppendEntries", 20, n_entries=0)
    return beat.set(leader_commit=ends(beat) + 5)


@mutant("CM-02", "dq4-dqlite-1.18.6.pcap", before=9)
def commits_without_acknowledgements(dialogue: Transcript) -> Utterance:
    """From some entry on no follower acknowledges anything, but the leader keeps committing."""
    leader = dialogue.find("AppendEntries", -1).sender
    results = dialogue.all("AppendEntriesResult", receiver=leader, rejected=0)
    middle = results[len(results) // 2]
    stop = middle.fields["last_log_index"]
    for each in results[len(results) // 2 :]:
        each.set(last_log_index=min(stop, each.fields["last_log_index"]))
    return dialogue.find(
        "AppendEntries", sender=leader, after=middle, where=lambda each: each.fields["leader_commit"] > stop
    )


@mutant("CM-02", MEMBERS, before=30, after=6)
def commits_before_acknowledgements(dialogue: Transcript) -> Utterance:
    """All followers stall for 700 ms while their leader keeps committing, and then acknowledge everything."""
    leader = dialogue.find("AppendEntries", -1).sender
    results = dialogue.all("AppendEntriesResult", receiver=leader, rejected=0)
    known = results[: len(results) // 2]
    begin, acknowledged = known[-1], max(each.fields["last_log_index"] for each in known)
    freeze(dialogue, begin.time_ns + 1, 700 * MILLISECOND, leader)
    return dialogue.find(
        "AppendEntries", sender=leader, after=begin, where=lambda each: each.fields["leader_commit"] > acknowledged
    )


@mutant("CM-03", TRANSFERS)
def counts_an_old_entry(dialogue: Transcript) -> Utterance:
    """The first commit index that a new leader reaches by counting is that of the last entry before its own."""
    own = dialogue.find("AppendEntries", term=3, where=lambda each: bool(each.entries))
    index = own.fields["prev_log_index"]
    assert dialogue.find("AppendEntries", term=3).fields["leader_commit"] < index
    counted = dialogue.find("AppendEntries", term=3, where=lambda each: each.fields["leader_commit"] > index)
    return counted.set(leader_commit=index)


@mutant("CM-04", TRANSFERS)
def commits_before_an_entry_of_its_own(dialogue: Transcript) -> Utterance:
    """The first two messages of a new leader raise its commit index from 24 to 25, an entry of an earlier leader."""
    first, second = dialogue.all("AppendEntries", term=3)[:2]
    first.set(leader_commit=24)
    return second


@mutant("CM-05", PARTITIONS, before=4, also=("MON-03",))
def commits_conflicting_entries(dialogue: Transcript) -> Utterance:
    """A heartbeat after entry 12 with commit index 13 goes to a server that has a different entry 13."""
    exposed = dialogue.find("AppendEntries", term=3, receiver=1, where=lambda each: each.fields["leader_commit"] > 12)
    return exposed.set_entries([])


@mutant("CM-06", PARTITIONS, after=6)
def commits_nothing(dialogue: Transcript) -> Utterance:
    """A new leader stays at commit index 11 for seven seconds, although its predecessor had 12."""
    first = dialogue.find("AppendEntries", term=3)
    for each in dialogue.all("AppendEntries", term=3, where=lambda each: each.time_ns < first.time_ns + 7 * SECOND):
        each.set(leader_commit=11)
    return first
