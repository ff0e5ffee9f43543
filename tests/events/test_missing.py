"""Events for missing servers: each absence is emitted once when it is certain, and once when it ends."""

from __future__ import annotations

import pytest

from raft_dissect.cluster.facts import Absence
from raft_dissect.events.kinds import VoterCount
from raft_dissect.wire.table import SPARE, STANDBY, VOTER
from tests.support import captures
from tests.support.build.absences import (
    TO_SERVER_2,
    Timed,
    opened,
    refused,
    replaced,
    unacknowledged,
    without_server_2,
)
from tests.support.build.heartbeats import beat, ms
from tests.support.build.notices import arp
from tests.support.build.scripts import Script, change
from tests.support.build.tcp_fields import sent_at
from tests.support.build.transformations import by_time, numbered
from tests.support.drive.events import emitted_from, events
from tests.support.effort import EVERY
from tests.support.paths import SITUATIONS

KINDS = ("server_missing", "server_back", "quorum_lost", "quorum_back")


def emitted(script: Script, *others: Timed) -> list[tuple[object, ...]]:
    """Return each event's kind, its server or voter count, and the time of its packet in milliseconds."""
    found = events(numbered(by_time([*script.packets(), *sent_at(*others)])))
    return [(event.kind, about(event.fact), ms(event.place.time_ns)) for event in found if event.kind in KINDS]


def about(fact: object) -> object:
    if isinstance(fact, Absence):
        return fact.server, fact.kind
    return fact[:3] if isinstance(fact, VoterCount) else fact


def test_a_prompt_demotion_is_no_outage_however_many_configurations_follow() -> None:
    script = Script().append(1, 3, 2, (0, 0), change(2, dict.fromkeys((1, 2, 3), VOTER)))
    beat(script, 0, 3000, 2, 3)
    for index, time in enumerate(range(3000, 75_000, 12_000), 1):
        roles = {1: VOTER, 2: SPARE, 3: (VOTER, STANDBY)[index % 2]}
        without_server_2(script.append(1, 3, 2, (2, index), change(2, roles)), time, time + 12_000)
    assert emitted(script) == []


def test_a_down_server_and_its_return_are_emitted() -> None:
    script = without_server_2(beat(Script(), 0, 1000, 2, 3).at(1000).kill(2), 1000, 6000)
    beat(script, 6000, 9000, 2, 3)
    expected = [("server_missing", (2, "down"), 1000), ("server_back", (2, "down"), 6000)]
    assert emitted(script, *refused(1500, 2500, 3500, 4500)) == expected


@pytest.mark.parametrize("midway", [True, False])
def test_a_server_is_not_back_when_a_new_member_takes_its_address(midway: bool) -> None:
    """Server 2 is down either from the start of the capture, so that its id is unknown, or from 1 s on."""
    script = Script(handshakes=False) if midway else beat(Script(), 0, 1000, 2, 3).at(1000).kill(2)
    script = replaced(without_server_2(script, 0 if midway else 1000, 13_000), 4, 13_000)
    expected = ("10.0.0.2", 1500) if midway else (2, 1000)
    found = emitted(script, *refused(*range(1500, 13_000, 500)))
    assert found == [("server_missing", (expected[0], "down"), expected[1])]


def test_a_server_that_is_restarted_within_two_seconds_is_not_missing() -> None:
    script = without_server_2(beat(Script(), 0, 1000, 2, 3).at(1000).kill(2), 1000, 2900)
    assert emitted(beat(script, 2900, 6000, 2, 3), *refused(1200, 1500, 1800, 2100, 2400)) == []


def test_a_restart_loop_with_short_outages_is_no_absence() -> None:
    """It was restarted 1.2 seconds after each crash."""
    found = events(captures.packets(SITUATIONS / "crash-loop.pcap"))
    assert [event for event in found if event.kind in KINDS] == []


def test_short_crashes_stay_short_however_many_follow() -> None:
    """It is back after a second each time, while the leader and server 3 keep running."""
    script = beat(Script(), 0, 1000, 2, 3)
    for begin in range(1000, 40_000, 2000):
        beat(without_server_2(script.at(begin).kill(2), begin, begin + 1000), begin + 1000, begin + 2000, 2, 3)
    down = (time for time in range(1200, 40_000, 200) if time // 1000 % 2)
    assert emitted(script, *refused(*down)) == []


def test_a_host_is_gone_while_it_acknowledges_nothing() -> None:
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 12_000)
    expected = [("server_missing", (2, "gone"), 1000), ("server_back", (2, "gone"), 7201)]
    assert emitted(script, *opened(500), *unacknowledged(1000), (7201, TO_SERVER_2.ack(100))) == expected


def test_a_cut_off_server_is_not_back_during_tcp_backoff() -> None:
    """The next retransmission would come after 25.4 seconds."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 25_000)
    for time in range(2000, 25_000, 500):
        script.at(time).request_vote(2, 3, 2, pre=1)
    reported_so_far = emitted(script, *opened(500), *unacknowledged(1000, times=7))
    assert reported_so_far == [("server_missing", (2, "cut_off"), 1000)]


def test_a_silent_server_is_not_back_because_one_attempt_to_reach_it_was_abandoned() -> None:
    """The leader stops retransmitting, and its ARP requests get no reply."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 25_000)
    for time in range(2000, 5000, 500):
        script.at(time).request_vote(2, 3, 2, pre=1)
    asked = [(time, arp(1, "10.0.0.1", "10.0.0.2")) for time in (12_000, 13_000, 14_000)]
    assert emitted(script, *opened(500), *unacknowledged(1000), *asked) == [("server_missing", (2, "cut_off"), 1000)]


def test_a_gone_server_is_not_back_before_the_next_retransmission() -> None:
    """Server 2 sends again at 9 seconds, but the leader's next attempt, at 13.6, fails too."""
    script = without_server_2(beat(Script().request_vote(2, 3, 2, pre=1), 0, 1000, 2, 3), 1000, 14_000)
    for time in range(9000, 14_000, 500):
        script.at(time).request_vote(2, 3, 2, pre=1)
    assert emitted(script, *opened(500), *unacknowledged(1000, times=7)) == [("server_missing", (2, "gone"), 1000)]


def test_a_hung_follower_is_emitted_only_as_silent() -> None:
    script = beat(beat(beat(Script(), 0, 1000, 2, 3), 1000, 6000, 3), 6000, 7000, 2, 3)
    assert emitted(script) == []


def test_a_leader_that_hung_briefly_and_was_replaced_is_missing_and_back() -> None:
    """Leader 2 was stopped for 2.5 s, with an election timeout below 1 s."""
    emitted = emitted_from("s7-stall-canon-0.18.1.pcap")
    found = [(event.kind, about(event.fact)) for event, _ in emitted if event.kind in KINDS]
    assert found == [("server_missing", (2, "hung")), ("server_back", (2, "hung"))]


def test_quorum_is_lost_when_the_last_leader_is_silent_and_back_when_enough_voters_return() -> None:
    """Servers 2 and 3 die. Server 1 steps down, and cannot request a vote until server 2 is back."""
    script = beat(Script(), 0, 1000, 2, 3).at(1000).kill(2).kill(3)
    attempts = refused(*range(1200, 15_000, 500))
    to_3 = [(time, frame.replace(b"\x0a\x00\x00\x02", b"\x0a\x00\x00\x03")) for time, frame in attempts]
    script.at(15_000).request_vote(1, 2, 3).vote(2, 1, 3, 1)
    for time in range(15_100, 18_000, 100):
        script.at(time).append(1, 2, 3, (1, 1)).result(2, 1, 3, 1)
    found = [event for event in emitted(script, *attempts, *to_3) if str(event[0]).startswith("quorum")]
    assert found == [("quorum_lost", (3, 1, 2), 1000), ("quorum_back", (3, 2, 2), 15_000)]


def test_each_server_that_was_killed_is_missing_until_it_runs_again() -> None:
    """The last one is restarted like the others, and is running when the capture ends."""
    file = "s2-cowsql-0.22.1.pcap"
    done = captures.truth(captures.run_of(file))["orchestrator_events"]
    killed = [action["node"] for action in done if action["what"] == "kill"]
    found = [(event.kind, about(event.fact)) for event, _ in emitted_from(file) if event.kind in KINDS]
    assert found == [(kind, (node, "down")) for node in killed for kind in ("server_missing", "server_back")]


@pytest.mark.parametrize("file", captures.CLEAR if EVERY else ["s6-canon-0.18.1.pcap", "s7-stall-canon-0.18.1.pcap"])
def test_no_undisturbed_server_is_missing(file: str) -> None:
    """Each run's script lists the servers that it killed, stopped or partitioned."""
    truth = captures.truth(captures.run_of(file))
    done = [
        action for action in truth["orchestrator_events"] if action["what"] in ("kill", "sigstop", "link_down", "cut")
    ]
    of_id = {id_: int(number) for number, id_ in truth.get("raft_ids", {}).items()}
    names = {
        event.fact.server for event, _ in emitted_from(file) if event.kind in KINDS and isinstance(event.fact, Absence)
    }
    numbers = {of_id.get(name, name) if isinstance(name, int) else int(name.rpartition(".")[2]) for name in names}
    assert numbers <= {action.get(key) for action in done for key in ("node", "a", "b")}
