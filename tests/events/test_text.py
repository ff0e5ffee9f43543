"""The sentences of events: what they say, and what they leave out where the capture does not tell it."""

from __future__ import annotations

import pytest

from raft_dissect.cluster.facts import Absence, AddressChange, ConfigurationFact, PathEvent, Silence, Snapshot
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

MOVED = AddressChange(3, "10.0.0.3:9000", "db3:9000", 9, AT, AT)


def sentence(kind: str, fact: object) -> str:
    (line,) = EventText(Clock(), Style(), None).lines(ClusterEvent(kind, AT, fact))
    return line.removeprefix("01:02:03.000  ").removesuffix(" (frame 7)")


@pytest.mark.parametrize(
    ("kind", "fact", "expected"),
    [
        ("follower_silent", SILENCE, "server 3 does not answer server 1 any more"),
        ("follower_returned", SILENCE, "server 3 is heard again after 12 s"),
        ("server_missing", ABSENCE, "server 3 is unreachable: its host acknowledges nothing"),
        ("server_back", ABSENCE, "server 3 is back after 12 s"),
        ("quorum_lost", VOTERS, "too few voters for a leader: 1 of 3 can be reached, 2 are needed"),
        ("quorum_back", VOTERS._replace(up=2), "enough voters for a leader again: 2 of 3"),
        ("connection_unanswered", PATH, "server 10.0.0.2 does not answer server 1, which tries to connect"),
        ("configuration_rolled_back", CONFIGURATION, "the configuration at index 9 is rolled back: 4 voter"),
        (
            "address_changed",
            MOVED,
            "the address of server 3 changed from 10.0.0.3:9000 to db3:9000 at index 9",
        ),
        ("snapshot_ended", SNAPSHOT, "snapshot of 2 KiB up to index 77 for server 2: installed"),
    ],
)
def test_an_event_is_told_in_a_sentence(kind: str, fact: object, expected: str) -> None:
    assert sentence(kind, fact) == expected


def test_what_is_not_known_is_left_out_or_a_question_mark() -> None:
    unknown = SNAPSHOT._replace(last_index=None, bytes=None)
    assert sentence("snapshot_begun", unknown) == "server 1 sends server 2 a snapshot up to index ?"


def test_text_from_outside_is_told_as_it_is_but_for_control_characters() -> None:
    damaged = Diagnostic("file_damaged", AT, None, 24, None, "{kind}[0]\x1b[2J")
    assert sentence("diagnostic", damaged) == r"file_damaged: {kind}[0]\x1b[2J"
