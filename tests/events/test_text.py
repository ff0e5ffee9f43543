"""The text of events, including fields that the capture does not show."""

from __future__ import annotations

import pytest

from raft_dissect.cluster.facts import (
    Absence,
    AddressChange,
    ConfigurationFact,
    Election,
    Leadership,
    PathEvent,
    Refusal,
    Silence,
    Snapshot,
)
from raft_dissect.events import ClusterEvent
from raft_dissect.events.kinds import ConnectionChange, VoterCount
from raft_dissect.report.events.text import EventText
from raft_dissect.report.text.terminal import Style
from raft_dissect.report.times import Clock
from raft_dissect.values import Diagnostic, Place
from raft_dissect.wire import ConfigurationServer

AT = Place(3_723_000_000_000, 7)
SILENCE = Silence(3, 1, 2, 12.0, AT, AT)
ABSENCE = Absence(3, "gone", AT, AT, AT._replace(time_ns=AT.time_ns + 12_000_000_000))
VOTERS = VoterCount(3, 1, 2, (1, 2))
SNAPSHOT = Snapshot(1, 2, 2, 77, 2, 2048, AT, AT, AT, "installed")
PATH = ConnectionChange(1, "10.0.0.2", PathEvent("unanswered", 1, AT, AT, None))
CONFIGURATION = ConfigurationFact(9, 2, (ConfigurationServer(4, "10.0.0.4:9000", 1),), "added", AT, False, AT)
ELECTION = Election(4, 1, False, (2, 3, 4), (2, 4), (), (), "won", 0.1, "heartbeats_absent", AT)
SPLIT = ELECTION._replace(outcome="split", granted=(), refused=(Refusal(3, "already_voted"),))
MOVED = AddressChange(3, "10.0.0.3:9000", "db3:9000", 9, AT, AT)


def sentence(kind: str, fact: object) -> str:
    (line,) = EventText(Clock(), Style(), None).lines(ClusterEvent(kind, AT, fact))
    return line.removeprefix("01:02:03.000  ").removesuffix(" (frame 7)")


@pytest.mark.parametrize(
    ("kind", "fact", "expected"),
    [
        ("follower_silent", SILENCE, "server 3 stopped responding to server 1"),
        ("follower_returned", SILENCE, "server 3 responds again after 12 s"),
        ("server_missing", ABSENCE, "server 3 is unreachable: its host sends no TCP ACKs"),
        ("server_back", ABSENCE, "server 3 is back after 12 s"),
        ("quorum_lost", VOTERS, "quorum lost: 1/3 voters reachable, 2 needed"),
        ("quorum_back", VOTERS._replace(up=2), "quorum restored: 2/3 voters reachable"),
        ("connection_unanswered", PATH, "connection attempt from server 1 to server 10.0.0.2 got no TCP response"),
        ("leader_ended", Leadership(2, 1, AT, AT, "unknown"), "server 1, leader of term 2, went silent"),
        ("election_ended", ELECTION, "server 1 won the election for term 4; servers 2 and 4 voted for it"),
        (
            "election_ended",
            SPLIT,
            "server 1 lost the election for term 4 in a split vote; server 3 refused (already voted)",
        ),
        ("configuration", CONFIGURATION, "configuration at index 9 (a server was added): voter 4"),
        ("configuration_rolled_back", CONFIGURATION, "configuration at index 9 rolled back: voter 4"),
        (
            "address_changed",
            MOVED,
            "the address of server 3 changed from 10.0.0.3:9000 to db3:9000 at index 9",
        ),
        ("snapshot_ended", SNAPSHOT, "snapshot of 2 KiB up to index 77 for server 2: installed"),
    ],
)
def test_an_event_is_described_in_a_sentence(kind: str, fact: object, expected: str) -> None:
    assert sentence(kind, fact) == expected


def test_an_unknown_index_is_a_question_mark_and_an_unknown_size_is_omitted() -> None:
    unknown = SNAPSHOT._replace(last_index=None, bytes=None)
    assert sentence("snapshot_begun", unknown) == "server 1 is sending a snapshot up to index ? to server 2"


def test_captured_text_is_shown_unchanged_except_for_control_characters() -> None:
    damaged = Diagnostic("file_damaged", AT, None, 24, None, "{kind}[0]\x1b[2J")
    assert sentence("diagnostic", damaged) == r"file_damaged: {kind}[0]\x1b[2J"
