"""Edits of a transcript that change many messages at once."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.support.build.packets import MILLISECOND

if TYPE_CHECKING:
    from tests.support.build.mutations import Transcript, Utterance

SECOND = 1000 * MILLISECOND
BEAT = 100 * MILLISECOND
"""The heartbeat interval with libraft's default timers, in nanoseconds."""


def ends(request: Utterance) -> int:
    """The index of the last entry of an AppendEntries, or its `prev_log_index` if it has none."""
    return request.fields["prev_log_index"] + request.fields["n_entries"]


def exchanges(dialogue: Transcript, leader: int, follower: int) -> list[tuple[Utterance, Utterance]]:
    """A leader's AppendEntries to a follower that answers each one, paired with the results."""
    requests = dialogue.all("AppendEntries", sender=leader, receiver=follower)
    answers = dialogue.all("AppendEntriesResult", sender=follower, receiver=leader)
    pairs = list(zip(requests, answers, strict=False))
    assert all(request.time_ns <= answer.time_ns for request, answer in pairs)
    return pairs


def heartbeat(request: Utterance) -> Utterance:
    """Turn an AppendEntries into a heartbeat that follows its former entries."""
    last, term = ends(request), request.entries[-1].term if request.entries else request.fields["prev_log_term"]
    return request.set_entries([]).set(prev_log_index=last, prev_log_term=term)


def wait(dialogue: Transcript, until: Utterance, nanoseconds: int, leader: int, *followers: int) -> None:
    """Delay an utterance and everything after it. Meanwhile the leader and its followers exchange heartbeats."""
    begin = until.time_ns
    for each in dialogue.utterances[dialogue.utterances.index(until) :]:
        each.time_ns += nanoseconds
    for channel in dialogue.channels:
        if channel.opened_ns is not None and channel.opened_ns >= begin:
            channel.opened_ns += nanoseconds
        if channel.ending is not None and channel.ending.time_ns >= begin:
            channel.ending = channel.ending._replace(time_ns=channel.ending.time_ns + nanoseconds)
    before = [each for each in dialogue.messages if each.time_ns < begin]
    for follower in followers:
        asked = [
            each for each in before if (each.name, each.sender, each.receiver) == ("AppendEntries", leader, follower)
        ][-1]
        answered = [
            each
            for each in before
            if (each.name, each.sender, each.receiver) == ("AppendEntriesResult", follower, leader)
        ][-1]
        for time_ns in range(begin, begin + nanoseconds - BEAT // 2, BEAT):
            heartbeat(dialogue.duplicate(asked, delay_ns=time_ns - asked.time_ns))
            dialogue.duplicate(answered, delay_ns=time_ns + MILLISECOND - answered.time_ns)


def prolong(dialogue: Transcript, nanoseconds: int) -> int:
    """Keep the connections that are open at the end open for longer. Return the time of the last message."""
    end = dialogue.messages[-1].time_ns
    for channel in dialogue.channels:
        if channel.ending is not None and channel.ending.time_ns >= end:
            channel.ending = channel.ending._replace(time_ns=channel.ending.time_ns + nanoseconds)
    return end


def freeze(dialogue: Transcript, begin_ns: int, nanoseconds: int, leader: int | None) -> None:
    """Stall all servers except a leader, and deliver their messages from that time at its end."""
    late = [
        each for each in dialogue.messages if each.receiver == leader and 0 <= each.time_ns - begin_ns < nanoseconds
    ]
    for number, each in enumerate(late):
        dialogue.move(each, begin_ns + nanoseconds + number * MILLISECOND // 50)
