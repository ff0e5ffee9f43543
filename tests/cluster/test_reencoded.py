"""Real captures re-encoded in other releases' wire formats, so that servers cannot decode each other."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from raft_dissect import messages
from raft_dissect.values import Message
from tests.support.build.packets import MILLISECOND
from tests.support.build.scripts import Script
from tests.support.captures import packets
from tests.support.effort import thorough

if TYPE_CHECKING:
    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.values import Endpoint

FILE = "s9-canon0.18.1+cowsql0.22.1.pcap"
"""Server 2 runs cowsql 0.22.1, servers 1 and 3 canonical 0.18.1: elections, transfers, a snapshot."""


REFUSED = ("RequestVote", "RequestVoteResult", "AppendEntriesResult")
"""The messages that releases before 0.17.1 reject if they have a version byte."""


def sent_items() -> list[tuple[int, int, Message]]:
    """Return (sender, receiver, message) tuples. Each server's address follows from its id."""
    found = sorted((item for item in messages(packets(FILE)) if isinstance(item, Message)), key=lambda fact: fact.place)
    return [(_id(item.stream.source), _id(item.stream.destination), item) for item in found]


def _id(end: Endpoint) -> int:
    return int(end.host.rpartition(".")[2])


def written_by(canonical: str, cowsql: str) -> ClusterFacts:
    """Re-encode the messages in these wire formats, with zeros as the data of entries and snapshots."""
    script = Script(cowsql)
    everything = sent_items()
    began = everything[0][2].place.time_ns
    for sender, receiver, message in everything:
        script.layout = cowsql if sender == 2 else canonical
        entries = [(entry.term, entry.type, bytes(entry.size)) for entry in message.entries]
        roles = {server.id: server.role for server in message.configuration or ()}
        script.at((message.place.time_ns - began) / MILLISECOND)
        script.send(sender, receiver, message.name, message.fields, entries=entries, roles=roles)
    return script.facts()


@thorough
@pytest.mark.parametrize(("canonical", "certain"), [("c-0.9.21", True), ("c-0.11.3", False)])
def test_old_releases_cannot_decode_the_votes_and_results_of_a_new_cowsql(canonical: str, certain: bool) -> None:
    expected = {
        (2, reader, tuple(name for name in REFUSED if name in sent), "refused", certain)
        for reader in (1, 3)
        if (sent := {message.name for sender, receiver, message in sent_items() if (sender, receiver) == (2, reader)})
    }
    assert len(expected) == 2
    assert {pair[:5] for pair in written_by(canonical, "w-0.22.1").incompatible} == expected


@thorough
def test_releases_measured_as_compatible_are_not_reported() -> None:
    facts = written_by("c-0.18.0", "w-0.22.1")
    assert facts.incompatible == ()
    assert [(leadership.term, leadership.leader) for leadership in facts.leaders][:1] == [(2, 2)]
