"""What `Watch` tells while packets come: every fact once, at the packet that proves it, however the packets come."""

from __future__ import annotations

import random
from collections import Counter
from typing import TYPE_CHECKING, cast

import pytest

from raft_dissect import analyze
from raft_dissect.cluster.facts import Election, Leadership, ServerFact, Snapshot, TermChange
from raft_dissect.events.kinds import ConnectionChange
from raft_dissect.values import CaptureProblem, Packet
from tests.support import captures
from tests.support.build.elections import handed_over, led
from tests.support.build.packets import START, Address, Connection
from tests.support.build.scripts import Script, command
from tests.support.build.transformations import by_time, numbered
from tests.support.drive.events import SECOND, events, told, told_of
from tests.support.drive.runs import InBlocks
from tests.support.effort import EVERY
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from collections.abc import Iterable

    from raft_dissect.events import ClusterEvent

IPV4_SOURCE = slice(26, 30)
"""Behind an Ethernet header."""


def places(found: Iterable[ClusterEvent], kind: str) -> Counter[object]:
    return Counter(event.place for event in found if event.kind == kind)


FILES = captures.CLEAR if EVERY else ["s2-cowsql-0.22.1.pcap", "s4-64k-canon-0.18.1.pcap", "s5-canon-0.18.1.pcap"]
"""Kills, a snapshot, transfers."""


@pytest.mark.parametrize("file", FILES)
def test_each_fact_of_the_report_is_told_once_at_its_packet_and_does_not_turn_out_otherwise(file: str) -> None:
    """An exception: a round that its candidate has abandoned may yet be refused by those who answer late."""
    found = [event for event, _ in told_of(file)]
    clusters = analyze(PCAPS / file).clusters
    assert bool(found) == bool(clusters)
    for kind, facts in (
        ("term_change", [change.place for one in clusters for change in one.term_changes]),
        ("leader", [leadership.first for one in clusters for leadership in one.leaders]),
        ("rejection", [rejection.place for one in clusters for rejection in one.rejections]),
        ("snapshot_begun", [snapshot.started for one in clusters for snapshot in one.snapshots]),
        ("transfer_begun", [transfer.place for one in clusters for transfer in one.transfers]),
        ("election_begun", [election.place for one in clusters for election in one.elections]),
        ("configuration", [configuration.place for one in clusters for configuration in one.configurations]),
        ("restart", [place for one in clusters for server in one.servers for place in server.restarts]),
    ):
        assert places(found, kind) == Counter(facts), kind
    elections = {(one.place, one.pre_vote): one.outcome for cluster in clusters for one in cluster.elections}
    snapshots = {one.started: one.outcome for cluster in clusters for one in cluster.snapshots}
    for fact in [event.fact for event in found if event.kind.endswith("_ended")]:
        if isinstance(fact, Election) and fact.outcome != "abandoned":
            assert elections[fact.place, fact.pre_vote] == fact.outcome
        if isinstance(fact, Snapshot):
            assert snapshots[fact.started] == fact.outcome


def test_a_leader_that_was_lost_leads_no_more_as_soon_as_another_does() -> None:
    """A term has one leader at most (Raft 5.2), so nothing of the one before needs to be waited for."""
    script = Script().append(1, 2, 2, (1, 1), command(2)).append(1, 3, 2, (1, 1), command(2))
    script.result(2, 1, 2, 2).result(3, 1, 2, 2).kill(1).wait(200)
    script.ask(2, 3, 3, (2, 2)).vote(3, 2, 3, 1).append(2, 3, 3, (2, 2))
    assert reigns(script) == [("leader", 2, 1), ("leader", 3, 2), ("leader_ended", 2, 1)]


def test_a_leader_that_speaks_again_just_before_another_leads_has_not_returned() -> None:
    script = Script().append(1, 2, 2, (1, 1), command(2)).result(2, 1, 2, 2)
    script.at(2010).append(1, 2, 2, (2, 2)).ask(3, 2, 3, (2, 2)).vote(2, 3, 3, 1).append(3, 2, 3, (2, 2))
    assert reigns(script) == [("leader", 2, 1), ("leader", 3, 3), ("leader_ended", 2, 1)]


def test_a_queued_heartbeat_of_a_former_leader_is_no_leadership() -> None:
    """What it sent waited for a connection."""
    script = Script().append(2, 3, 3, (1, 1)).result(3, 2, 3, 1).at(500).append(1, 3, 2, (1, 1))
    assert reigns(script) == [("leader", 3, 2)]


def reigns(script: Script) -> list[tuple[object, ...]]:
    return sorted(
        (one.kind, one.fact.term, one.fact.leader)
        for one in events(script.packets())
        if isinstance(one.fact, Leadership)
    )


@pytest.mark.parametrize("is_dropped", [False, True])
def test_a_leader_is_not_silent_whose_packets_were_dropped(is_dropped: bool) -> None:
    """Nothing is captured for four seconds: nothing was sent, or the kernel had no room, which is known before."""
    script = Script()
    for turn in (*range(20), *range(60, 100)):
        script.at(100 * turn).append(1, 2, 2, (1, 1)).result(2, 1, 2, 1)
    packets: list[Packet | CaptureProblem] = [*script.packets()]
    if is_dropped:
        detail = "the kernel dropped 80 packets"
        packets.insert(20, CaptureProblem("dropped", 0, 20, 0, detail, 80, START + 6 * SECOND))
    kinds = Counter(one.kind for one in events(cast("list[Packet]", packets)))
    assert (kinds["leader_ended"], kinds["leader_returned"]) == ((0, 0) if is_dropped else (1, 1))


def test_the_end_of_a_connection_is_told_that_ended_while_its_first_messages_were_held_back() -> None:
    """What comes first on a connection that began before the capture is held back for a second."""
    script = Script(handshakes=False)
    for _ in range(2):
        script.append(1, 2, 2, (1, 1)).result(2, 1, 2, 1)
    found = [one.fact.event for one in events(script.kill(1).packets()) if isinstance(one.fact, ConnectionChange)]
    assert [(event.kind, event.place.frame, event.stream) for event in found] == [("reset", 5, 0), ("reset", 6, 2)]


def test_a_server_is_told_once_that_spoke_before_on_a_connection_that_began_before_the_capture() -> None:
    """What comes first on such a connection is held back for a second."""
    before = Script(handshakes=False).append(1, 2, 2, (1, 1)).result(2, 1, 2, 1).at(1500).append(1, 2, 2, (1, 1))
    since = Script().at(100).append(1, 3, 2, (1, 1)).result(3, 1, 2, 1)
    found = events(numbered(by_time([*before.packets(), *since.packets()])))
    names = Counter(one.fact.name for one in found if isinstance(one.fact, ServerFact))
    assert names[1] == 1
    assert set(names.values()) == {1}


def test_a_server_that_answers_no_attempt_is_told_of_while_it_is_silent() -> None:
    """The program gave up after five seconds, as Go's do: more SYNs would have come after seven and 15."""
    script = Script().append(1, 2, 2, (1, 1), command(2)).result(2, 1, 2, 2)
    for turn in range(300):
        script.at(100 * turn).append(1, 3, 2, (2, 2)).result(3, 1, 2, 2)
    asking = Connection(Address("10.0.0.1", 50000), Address("10.0.0.2", 9001)).syn()
    syns = [Packet(asking, START + second * SECOND, 1, len(asking), 1) for second in (5, 6, 8)]
    found = told(numbered(by_time([*script.packets(), *syns])))
    ((unanswered, at_ns),) = [one for one in found if one[0].kind == "connection_unanswered"]
    assert isinstance(unanswered.fact, ConnectionChange)
    assert (unanswered.fact.sender, unanswered.fact.receiver) == (1, 2)
    assert START + 20 * SECOND < at_ns < START + 23 * SECOND


@pytest.mark.parametrize("file", captures.CLEAR if EVERY else ["s4-64k-canon-0.18.1.pcap"])
def test_packets_one_by_one_tell_the_same_as_files(file: str) -> None:
    of_file = [event for event, _ in told_of(file)]
    assert described(events(captures.packets(file))) == described(of_file)


def described(found: Iterable[ClusterEvent]) -> list[tuple[object, ...]]:
    return [(one.kind, one.place, str(one.fact) if one.kind != "diagnostic" else "") for one in found]


@pytest.mark.parametrize("refusals", [0, 1])
def test_a_transfer_that_is_slow_is_not_said_to_have_failed(refusals: int) -> None:
    """The old leader goes on until the target has its votes, and one voter may refuse."""
    script = handed_over(led()).ask(2, 1, 3, disrupt=1).ask(2, 3, 3, disrupt=1)
    for _ in range(refusals):
        script.wait(1).vote(1, 2, 3, 0)
    for _ in range(8):
        script.wait(100).append(1, 3, 2, (1, 1)).result(3, 1, 2, 1)
    script.vote(3, 2, 3, 1).append(2, 3, 3, (1, 1))
    outcomes = [event.fact.outcome for event in events(script.packets()) if event.kind == "transfer_ended"]
    assert outcomes == ["done"]


@pytest.mark.parametrize("file", ["s2-cowsql-0.22.1.pcap", "s5-canon-0.18.1.pcap"])
def test_what_a_packet_proves_is_told_within_a_second(file: str) -> None:
    proven = {"term_change", "leader", "rejection", "election_begun", "transfer_begun", "configuration", "restart"}
    late = [event for event, at_ns in told_of(file) if event.kind in proven and at_ns - event.place.time_ns > SECOND]
    assert not late


@pytest.mark.parametrize("seed", range(4) if EVERY else range(1))
@pytest.mark.parametrize("file", ["s2-cowsql-0.22.1.pcap", *(["s5-canon-0.18.1.pcap", "s6-canon-0.18.1.pcap"] * EVERY)])
def test_nothing_is_told_twice_where_packets_are_missing(file: str, seed: int) -> None:
    """What is held back behind a hole can prove something again, with an earlier packet."""
    chances = random.Random(seed)
    packets = [packet for packet in captures.packets(file) if chances.random() > 0.05]
    once: Counter[tuple[object, ...]] = Counter()
    over: set[tuple[object, ...]] = set()
    for event in events(InBlocks(packets)):
        fact = event.fact
        if isinstance(fact, TermChange):
            once["term", fact.server, fact.new] += 1
        elif isinstance(fact, Leadership):
            reign = "leader", fact.term, fact.leader
            once[reign] += event.kind == "leader"
            assert (reign in over) == (event.kind == "leader_returned")
            (over.add if event.kind == "leader_ended" else over.discard)(reign)
    assert set(once.values()) == {1}


@pytest.mark.parametrize("milliseconds", [0, 80])
def test_a_leader_is_told_once_where_its_followers_answer_slowly(milliseconds: int) -> None:
    """Until then, in a capture that began later, it may be two leaders on one host; beats come at any moment."""
    packets = captures.packets("s1-mid-cowsql-0.22.1.mid.pcap")[:800]
    hosts = Counter(packet.data[IPV4_SOURCE] for packet in packets if len(packet.data) > 100)
    ((leader, _),) = hosts.most_common(1)
    shift_ns, way_ns = milliseconds * 1_000_000, 30_000_000
    times = (packet.time_ns + shift_ns + way_ns * (packet.data[IPV4_SOURCE] != leader) for packet in packets)
    slow = by_time([packet._replace(time_ns=time) for packet, time in zip(packets, times, strict=True)])
    assert [event.kind for event in events(numbered(slow)) if event.kind == "leader"] == ["leader"]
