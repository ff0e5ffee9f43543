"""Leadership transfers that go to the wrong server, or go wrong."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect import wire
from raft_dissect.wire import table
from tests.support.build.mutants.declaring import mutant
from tests.support.build.mutants.editing import ends
from tests.support.build.packets import MILLISECOND

if TYPE_CHECKING:
    from tests.support.build.mutations import Transcript, Utterance

TRANSFERS = "s5-canon-0.18.1.pcap"
"""Server 2 leads term 2, and hands over to server 1 with a log up to entry 26; four transfers in all."""
STABLE = "s1-canon-0.18.1.pcap"
"""Server 3 leads term 2 to the end."""


def timeout_now(index: int) -> bytes:
    """A TimeoutNow of the leader of term 2."""
    fields = {"term": 2, "last_log_index": index, "last_log_term": 2}
    return wire.encode_message(table.TIMEOUT_NOW, fields, layout="c-0.18.0")


@mutant("LT-01", "s6-canon-0.18.1.pcap")
def hands_over_to_a_standby(dialogue: Transcript) -> Utterance:
    """A leader sends TimeoutNow to server 5, a standby by entry 222, which it makes a voter with entry 253."""
    entries = dialogue.find("AppendEntries", sender=3, receiver=5, where=lambda each: ends(each) >= 222)
    return dialogue.insert(timeout_now(222), 3, 5, after=entries)


@mutant("LT-02", TRANSFERS)
def hands_over_too_early(dialogue: Transcript) -> Utterance:
    """The target of a transfer has not acknowledged the last entry of its leader."""
    handover = dialogue.find("TimeoutNow")
    dialogue.drop(
        dialogue.find("AppendEntriesResult", sender=handover.receiver, receiver=handover.sender, last_log_index=26)
    )
    return handover


@mutant("LT-02", TRANSFERS, after=6)
def hands_over_before_the_acknowledgement(dialogue: Transcript) -> Utterance:
    """The target of a transfer acknowledges the last two entries only after TimeoutNow."""
    handover = dialogue.find("TimeoutNow")
    answers = dialogue.all("AppendEntriesResult", sender=handover.receiver, receiver=handover.sender)
    late = [each for each in answers if 25 <= each.fields["last_log_index"] <= 26]
    for number, each in enumerate(late):
        dialogue.move(each, handover.time_ns + (number + 1) * MILLISECOND // 5)
    return handover


@mutant("LT-03", STABLE, after=1)
def fails_to_transfer(dialogue: Transcript) -> Utterance:
    """A leader sends TimeoutNow to a follower, and nothing happens."""
    return dialogue.insert(
        timeout_now(10), 3, 1, after=dialogue.find("AppendEntriesResult", sender=1, last_log_index=10)
    )


@mutant("LT-04", TRANSFERS)
def appends_during_a_transfer(dialogue: Transcript) -> Utterance:
    """A leader sends its target another entry a millisecond after TimeoutNow."""
    handover = dialogue.find("TimeoutNow")
    last = dialogue.find("AppendEntries", -1, sender=handover.sender, receiver=handover.receiver, term=2, n_entries=1)
    return dialogue.duplicate(last, delay_ns=handover.time_ns + MILLISECOND - last.time_ns).set(prev_log_index=26)


@mutant("LT-05", TRANSFERS)
def hands_over_to_two(dialogue: Transcript) -> Utterance:
    """A leader sends TimeoutNow to both of its followers."""
    handover = dialogue.find("TimeoutNow", 1)
    assert (handover.sender, handover.receiver) == (1, 3)
    return dialogue.duplicate(handover, sender=1, receiver=2)
