"""Random mutants of real captures: one field of one message is changed, or one message is dropped or inserted."""

from __future__ import annotations

from functools import cache
from random import Random
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect import wire
from raft_dissect.wire import table
from tests.recall.model import Sent, first_illegal
from tests.support import captures
from tests.support.build.mutations import transcript_of
from tests.support.build.packets import SECOND

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.support.build.mutations import Transcript, Utterance

FILES = (
    "dq1-dqlite-1.18.6.pcap",
    "dq7-dqlite-1.18.6.pcap",
    "lo-cowsql-0.22.1.pcap",
    "s1-5n-cowsql-0.22.1.pcap",
    "s1-canon-0.11.3.pcap",
    "s1-canon-0.18.1.pcap",
    "s1-canon-0.9.0.pcap",
    "s1-cowsql-0.20.0.pcap",
    "s1-cowsql-0.22.1.pcap",
    "s1-hostnames-cowsql-0.22.1.pcap",
    "s2-cowsql-0.22.1.pcap",
    "s3-cowsql-0.22.1.pcap",
    "s4-64k-canon-0.18.1.pcap",
    "s4-64k-canon-0.9.0.pcap",
    "s5-canon-0.18.1.pcap",
    "s6-canon-0.18.1.pcap",
    "s7-canon-0.18.1-pv.pcap",
    "s7-cowsql-0.22.1-nopv.pcap",
    "s7-stall-canon-0.18.1.pcap",
    "s9-canon0.18.1+cowsql0.22.1.pcap",
    "s9-upgrade-canon0.9.25-to-0.18.1.pcap",
)
"""The captures of healthy clusters that meet the model's premise, without those of several megabytes."""
_AFTER_NS = 4 * SECOND
"""How long a mutant goes on after its mutation, at most."""
_FLAGS = "vote_granted", "pre_vote", "disrupt_leader"
_LENGTHS = "data_length", "flags", "reserved"
"""Not changed as numbers: the data and the single flags are changed instead."""


class Mutant(NamedTuple):
    """A capture that the model has proven illegal."""

    file: str
    message: str
    """The type of the mutated message."""
    change: str
    """The changed field, `(dropped)` or `(inserted)`."""
    law: str
    ends_at_proof: bool
    """Whether the capture ends with the first message that proves the violation."""
    dialogue: Transcript
    target: Utterance
    proof: Utterance


@cache
def original(file: str) -> Transcript:
    return transcript_of(captures.packets(file))


def verdict(dialogue: Transcript) -> tuple[Utterance, str] | None:
    """The first message that the model proves illegal, and the law."""
    messages = [each for each in dialogue.messages if each.sender and each.receiver]
    found = first_illegal(
        Sent(each.channel.number, each.sender or 0, each.receiver or 0, each.data) for each in messages
    )
    return None if found is None else (messages[found[0]], found[1])


@cache
def _having(name: str, files: Sequence[str]) -> list[str]:
    return [file for file in files if original(file).all(name)]


def mutant(seed: int, files: Sequence[str] = FILES) -> Mutant | None:
    """The mutant of a seed; None if it is not provably illegal. All message types are equally likely."""
    chance = Random(seed)
    name = chance.choice(sorted(wire.MESSAGE_NAMES[number] for number in range(1, 7)))
    file = chance.choice(_having(name, files))
    dialogue = original(file).copy()
    target = chance.choice(dialogue.all(name))
    how = chance.random()
    if how < 0.1:
        dialogue.drop(target)
        change = "(dropped)"
    elif how < 0.25:
        target, change = _insert(dialogue, target, chance), "(inserted)"
    else:
        change = _change(target, chance)
    _end(dialogue, target.time_ns + _AFTER_NS)
    found = verdict(dialogue)
    if found is None:
        return None
    proof, law = found
    ends_at_proof = chance.random() < 0.5
    if ends_at_proof:
        del dialogue.utterances[dialogue.utterances.index(proof) + 1 :]
        _end(dialogue, proof.time_ns)
    return Mutant(file, name, change, law, ends_at_proof, dialogue, target, proof)


def _end(dialogue: Transcript, time_ns: int) -> None:
    dialogue.utterances = [each for each in dialogue.utterances if each.time_ns <= time_ns]
    for channel in dialogue.channels:
        if channel.ending is not None and channel.ending.time_ns > time_ns:
            channel.ending = None


def _insert(dialogue: Transcript, model: Utterance, chance: Random) -> Utterance:
    """Repeat a message: at once, or after one of the next 50 messages and on that one's connection."""
    messages = dialogue.messages
    position = messages.index(model)
    after = model if chance.random() < 1 / 3 else chance.choice(messages[position : position + 50])
    copy = dialogue.duplicate(after)
    copy.data = model.data
    if "candidate_id" in copy.fields:
        copy.set(candidate_id=copy.sender or 0)
    return copy


def _change(target: Utterance, chance: Random) -> str:
    """Change a random field, and return its name."""
    fields = target.fields
    names = [name for name in fields if name not in _LENGTHS]
    if fields.get("n_entries"):
        names += "entry term", "entry type", "entry data"
    if target.type == table.INSTALL_SNAPSHOT:
        names += "configuration", "data"
    name = chance.choice(names)
    if name in _FLAGS:
        target.set(**{name: not fields[name]})
    elif name in fields:
        value = _other(fields[name], chance)
        target.set(**{name: value % 2**16 if name in ("features", "capacity") else value})
    elif name == "configuration":
        target.set_configuration(_reconfigured(target.configuration, chance))
    elif name == "data":
        target.set_snapshot(_flipped(target.payload, chance))
    else:
        _change_entry(target, name, chance)
    return name


def _change_entry(target: Utterance, name: str, chance: Random) -> None:
    position = chance.randrange(len(target.entries))
    entry = target.entries[position]
    if name == "entry term":
        target.set_entry(position, term=_other(entry.term, chance))
    elif name == "entry type":
        target.set_entry(position, type=chance.choice([kind for kind in range(5) if kind != entry.type]))
    elif entry.type == table.CHANGE:
        servers = _reconfigured(wire.decode_configuration(entry.data), chance)
        target.set_entry(position, data=wire.encode_configuration(servers))
    else:
        target.set_entry(position, data=_flipped(entry.data, chance))


def _other(value: int, chance: Random) -> int:
    """Another number: usually off by one, as in real bugs."""
    while True:
        step = chance.choice((1, 1, 1, chance.randint(2, 10), chance.randint(11, 1000)))
        other = chance.choice((value + step, value + step, value - step, value - step, 0))
        if other >= 0 and other != value:
            return other


def _flipped(data: bytes, chance: Random) -> bytes:
    at = chance.randrange(len(data))
    return data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :]


def _reconfigured(servers: Sequence[wire.ConfigurationServer], chance: Random) -> list[wire.ConfigurationServer]:
    """The servers with another role for one of them, or without it."""
    chosen = chance.choice(servers)
    role = chance.choice([role for role in (None, *table.ROLES) if role != chosen.role])
    if role is None:
        return [server for server in servers if server is not chosen]
    return [server._replace(role=role) if server is chosen else server for server in servers]
