"""Followers that respond wrongly, and leaders that ignore the responses."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect import wire
from raft_dissect.wire import table
from tests.support.build.mutants.declaring import mutant
from tests.support.build.mutants.editing import SECOND, ends, exchanges, wait
from tests.support.build.packets import MILLISECOND

if TYPE_CHECKING:
    from tests.support.build.mutations import Transcript, Utterance

CANONICAL = "s1-canon-0.18.1.pcap"
"""Server 3 leads term 2 to the end."""
COWSQL = "s1-cowsql-0.20.0.pcap"
"""Server 1 leads term 2 to the end."""
MEMBERS = "s6-canon-0.18.1.pcap"
"""Server 3 leads; server 4 is a spare by entry 32, and is made a standby 1.3 s later."""


@mutant("REPL-01", CANONICAL, before=4)
def rejects_an_unsent_index(dialogue: Transcript) -> Utterance:
    """A follower rejects index 7777, which its leader has never sent."""
    return dialogue.find("AppendEntriesResult", 20, sender=2).set(rejected=7777)


@mutant("REPL-02", CANONICAL)
def cannot_store(dialogue: Transcript) -> Utterance:
    """A follower cannot persist the entries after 2 and rejects 3, and they are resent."""
    request, answer = next(each for each in exchanges(dialogue, 3, 1) if ends(each[0]) == 10)
    dialogue.duplicate(request, delay_ns=50 * MILLISECOND)
    dialogue.duplicate(answer, delay_ns=51 * MILLISECOND)
    return answer.set(rejected=3, last_log_index=2)


@mutant("REPL-03", "s1-hostnames-cowsql-0.22.1.pcap", before=10)
def hints_at_the_refused_index(dialogue: Transcript) -> Utterance:
    """A follower rejects index 129, and reports it as its last index instead of 9."""
    return dialogue.find("AppendEntriesResult", rejected=129, last_log_index=9).set(last_log_index=129)


@mutant("REPL-04", MEMBERS, before=8)
def does_not_back_off(dialogue: Transcript) -> Utterance:
    """A leader keeps probing a server with an empty log at entry 32."""
    refused = dialogue.find("AppendEntriesResult", sender=4, rejected=32)
    for request in dialogue.all("AppendEntries", sender=3, receiver=4, after=refused):
        request.set_entries([]).set(prev_log_index=32, prev_log_term=2)
    for answer in dialogue.all("AppendEntriesResult", sender=4, after=refused):
        answer.set(rejected=32, last_log_index=0)
    late = refused.time_ns + 3 * SECOND
    return dialogue.find("AppendEntries", sender=3, receiver=4, where=lambda each: each.time_ns >= late)


@mutant("REPL-05", CANONICAL, before=4)
def acknowledges_unsent_entries(dialogue: Transcript) -> Utterance:
    """A follower acknowledges entries up to 7777, although its leader has sent it only a few."""
    return dialogue.find("AppendEntriesResult", 20, sender=2).set(last_log_index=7777)


@mutant("REPL-05", CANONICAL, before=4, after=6)
def acknowledges_future_entries(dialogue: Transcript) -> Utterance:
    """A follower acknowledges ten entries more than it was sent, which its leader appends and sends it later."""
    answer = dialogue.find("AppendEntriesResult", 10, sender=2)
    return answer.set(last_log_index=answer.fields["last_log_index"] + 10)


@mutant("REPL-11", CANONICAL, before=30, after=6)
def answers_twice(dialogue: Transcript) -> Utterance:
    """A follower repeats a result a millisecond later."""
    return dialogue.duplicate(dialogue.find("AppendEntriesResult", 45, sender=2), delay_ns=MILLISECOND)


@mutant("REPL-06", CANONICAL, before=30)
def ignores_a_higher_term(dialogue: Transcript) -> Utterance:
    """A follower reports a higher term to its leader, which continues to lead for eight seconds."""
    wait(dialogue, dialogue.find("AppendEntries", -1, sender=3, receiver=1), SECOND // 2, 3, 1, 2)
    for request, answer in exchanges(dialogue, 3, 2):
        answer.set(term=3, rejected=request.fields["prev_log_index"], last_log_index=1)
    learned_ns = dialogue.find("AppendEntriesResult", term=3).time_ns
    beats = dialogue.all("AppendEntries", receiver=1)
    first = next(each.time_ns for each in beats if each.time_ns >= learned_ns + 3 * SECOND)
    return next(each for each in beats if each.time_ns >= first + 5 * SECOND)


@mutant("REPL-07", MEMBERS, before=5010)
def sends_to_a_spare(dialogue: Transcript) -> Utterance:
    """A leader sends entries to a spare, which it promotes only 84 minutes later."""
    first = dialogue.find("AppendEntries", sender=3, receiver=4)
    wait(dialogue, dialogue.opening(3, 4), 5 * SECOND, 3, 1, 2)
    again = dialogue.find("AppendEntries", after=first, receiver=4)
    wait(dialogue, again, 5001 * SECOND, 3)
    return again


@mutant("REPL-08", CANONICAL, after=6)
def stops_responding(dialogue: Transcript) -> Utterance:
    """A follower answers no heartbeat for more than six seconds, and asks for pre-votes instead."""
    silent, _ = exchanges(dialogue, 3, 1)[10]
    end = silent.time_ns + 6500 * MILLISECOND
    for answer in dialogue.all("AppendEntriesResult", sender=1, after=silent, where=lambda each: each.time_ns < end):
        dialogue.drop(answer)
    fields = {"term": 3, "candidate_id": 1, "last_log_index": 18, "last_log_term": 2, "pre_vote": 1}
    asks = wire.encode_message(table.REQUEST_VOTE, fields, layout="c-0.18.0")
    for seconds in (2, 4, 6):
        dialogue.insert(asks, 1, 3, time_ns=silent.time_ns + seconds * SECOND)
    return silent


@mutant("REPL-09", CANONICAL)
def keeps_resending_entries(dialogue: Transcript) -> Utterance:
    """A leader sends the same entries six times, until the follower answers late."""
    request, answer = next(each for each in exchanges(dialogue, 3, 1) if ends(each[0]) == 10)
    again = [dialogue.duplicate(request, delay_ns=number * 25 * MILLISECOND) for number in range(1, 6)]
    dialogue.move(answer, answer.time_ns + 150 * MILLISECOND)
    for _ in again:
        dialogue.duplicate(answer)
    return again[-1]


@mutant("REPL-10", COWSQL, before=4)
def sends_more_than_the_window(dialogue: Transcript) -> Utterance:
    """A leader keeps sending entries to a follower that has not acknowledged the 33rd from last."""
    pairs = exchanges(dialogue, 1, 3)
    slow = next(number for number, (_, answer) in enumerate(pairs) if answer.fields["last_log_index"] >= 20)
    acknowledged = pairs[slow - 1][1].fields["last_log_index"]
    beyond = next(request for request, _ in pairs if ends(request) > acknowledged + 32)
    late = beyond.time_ns + 10 * MILLISECOND
    waiting = [answer for _, answer in pairs[slow:] if answer.time_ns < late]
    for number, answer in enumerate(waiting):
        dialogue.move(answer, late + number * MILLISECOND // 50)
    return beyond


@mutant("REPL-12", CANONICAL, after=0, also=("LM-01",))
def skips_an_entry(dialogue: Transcript) -> Utterance:
    """A leader continues one entry after the last one that it sent."""
    request = dialogue.find(nth=3, receiver=2, entries=8)
    return request.set(prev_log_index=request.fields["prev_log_index"] + 1)
