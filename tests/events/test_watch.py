"""`Watch` emits every fact once, at the packet that proves it, however the packets are batched."""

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
from tests.support.drive.events import SECOND, emitted, emitted_from, events
from tests.support.drive.runs import InBlocks
from tests.support.effort import EVERY
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from collections.abc import Iterable

    from raft_dissect.events import ClusterEvent

IPV4_SOURCE = slice(26, 30)
"""The offsets assume an Ethernet header."""


def places(found: Iterable[ClusterEvent], kind: str) -> Counter[object]:
    return Counter(event.place for event in found if event.kind == kind)


FILES = captures.CLEAR if EVERY else ["s2-cowsql-0.22.1.pcap", "s4-64k-canon-0.18.1.pcap", "s5-canon-0.18.1.pcap"]
"""Kills, a snapshot, transfers."""


@pytest.mark.parametrize("file", FILES)
def test_each_fact_of_the_report_is_emitted_once_at_its_packet_and_stays_true(file: str) -> None:
    """The exception: a round that its candidate has abandoned can still get late refusals."""
    found = [event for event, _ in emitted_from(file)]
    clusters = analyze(PCAPS / file).clusters
    assert bool(found) == bool(clusters)
    for kind, facts in (
        ("term_change", [change.place for cluster in clusters for change in cluster.term_changes]),
        ("leader", [leadership.first for cluster in clusters for leadership in cluster.leaders]),
        ("rejection", [rejection.place for cluster in clusters for rejection in cluster.rejections]),
        ("snapshot_begun", [snapshot.started for cluster in clusters for snapshot in cluster.snapshots]),
        ("transfer_begun", [transfer.place for cluster in clusters for transfer in cluster.transfers]),
        ("election_begun", [election.place for cluster in clusters for election in cluster.elections]),
        ("configuration", [configuration.place for cluster in clusters for configuration in cluster.configurations]),
        ("restart", [place for cluster in clusters for server in cluster.servers for place in server.restarts]),
    ):
        assert places(found, kind) == Counter(facts), kind
    elections = {
        (election.place, election.pre_vote): election.outcome for cluster in clusters for election in cluster.elections
    }
    snapshots = {snapshot.started: snapshot.outcome for cluster in clusters for snapshot in cluster.snapshots}
    for fact in [event.fact for event in found if event.kind.endswith("_ended")]:
        if isinstance(fact, Election) and fact.outcome != "abandoned":
            assert elections[fact.place, fact.pre_vote] == fact.outcome
        if isinstance(fact, Snapshot):
            assert snapshots[fact.started] == fact.outcome


def test_a_lost_leadership_ends_as_soon_as_another_begins() -> None:
    """A term has at most one leader (Raft paper, section 5.2), so there is no need to wait for the previous one."""
    script = Script().append(1, 2, 2, (1, 1), command(2)).append(1, 3, 2, (1, 1), command(2))
    script.result(2, 1, 2, 2).result(3, 1, 2, 2).kill(1).wait(200)
    script.request_vote(2, 3, 3, (2, 2)).vote(3, 2, 3, 1).append(2, 3, 3, (2, 2))
    assert leader_events(script) == [("leader", 2, 1), ("leader", 3, 2), ("leader_ended", 2, 1)]


def test_a_leader_that_sends_just_before_its_successor_has_not_returned() -> None:
    script = Script().append(1, 2, 2, (1, 1), command(2)).result(2, 1, 2, 2)
    script.at(2010).append(1, 2, 2, (2, 2)).request_vote(3, 2, 3, (2, 2)).vote(2, 3, 3, 1).append(3, 2, 3, (2, 2))
    assert leader_events(script) == [("leader", 2, 1), ("leader", 3, 3), ("leader_ended", 2, 1)]


def test_a_queued_heartbeat_of_a_former_leader_starts_no_leadership() -> None:
    """Its message was queued for a connection."""
    script = Script().append(2, 3, 3, (1, 1)).result(3, 2, 3, 1).at(500).append(1, 3, 2, (1, 1))
    assert leader_events(script) == [("leader", 3, 2)]


def test_a_retransmitted_response_to_a_former_leader_lowers_no_term_and_hides_no_leader() -> None:
    script = Script().append(2, 3, 3, (1, 1)).result(3, 2, 3, 1).at(5000).result(3, 1, 2, 1)
    found = events(script.at(5100).append(2, 3, 3, (1, 1)).result(3, 2, 3, 1).packets())
    assert {event.fact.new for event in found if isinstance(event.fact, TermChange)} == {3}
    assert "unseen_leader" not in [finding.kind for finding in analyze(script.packets()).findings]


def leader_events(script: Script) -> list[tuple[object, ...]]:
    return sorted(
        (event.kind, event.fact.term, event.fact.leader)
        for event in events(script.packets())
        if isinstance(event.fact, Leadership)
    )


@pytest.mark.parametrize("is_dropped", [False, True])
def test_a_leader_whose_packets_were_dropped_is_not_silent(is_dropped: bool) -> None:
    """Nothing is captured for four seconds: either nothing was sent, or the kernel reported dropped packets."""
    script = Script()
    for turn in (*range(20), *range(60, 100)):
        script.at(100 * turn).append(1, 2, 2, (1, 1)).result(2, 1, 2, 1)
    packets: list[Packet | CaptureProblem] = [*script.packets()]
    if is_dropped:
        detail = "the kernel dropped 80 packets"
        packets.insert(20, CaptureProblem("dropped", 0, 20, 0, detail, 80, START + 6 * SECOND))
    kinds = Counter(event.kind for event in events(cast("list[Packet]", packets)))
    assert (kinds["leader_ended"], kinds["leader_returned"]) == ((0, 0) if is_dropped else (1, 1))


def test_the_end_of_a_connection_is_emitted_although_its_first_messages_were_held_back() -> None:
    """The first data of a connection that is older than the capture is held back for a second."""
    script = Script(handshakes=False)
    for _ in range(2):
        script.append(1, 2, 2, (1, 1)).result(2, 1, 2, 1)
    found = [event.fact.event for event in events(script.kill(1).packets()) if isinstance(event.fact, ConnectionChange)]
    assert [(event.kind, event.place.frame, event.stream) for event in found] == [("reset", 5, 0), ("reset", 6, 2)]


def test_a_server_is_emitted_once_although_an_older_connection_reveals_an_earlier_message() -> None:
    """The first data of such a connection is held back for a second."""
    before = Script(handshakes=False).append(1, 2, 2, (1, 1)).result(2, 1, 2, 1).at(1500).append(1, 2, 2, (1, 1))
    since = Script().at(100).append(1, 3, 2, (1, 1)).result(3, 1, 2, 1)
    found = events(numbered(by_time([*before.packets(), *since.packets()])))
    names = Counter(event.fact.name for event in found if isinstance(event.fact, ServerFact))
    assert names[1] == 1
    assert set(names.values()) == {1}


def test_a_server_that_answers_no_connection_attempt_is_reported_while_it_is_silent() -> None:
    """The program gave up after five seconds, as Go programs do. Further SYNs would have come after 7 and 15."""
    script = Script().append(1, 2, 2, (1, 1), command(2)).result(2, 1, 2, 2)
    for turn in range(300):
        script.at(100 * turn).append(1, 3, 2, (2, 2)).result(3, 1, 2, 2)
    asking = Connection(Address("10.0.0.1", 50000), Address("10.0.0.2", 9001)).syn()
    syns = [Packet(asking, START + second * SECOND, 1, len(asking), 1) for second in (5, 6, 8)]
    found = emitted(numbered(by_time([*script.packets(), *syns])))
    ((unanswered, at_ns),) = [event for event in found if event[0].kind == "connection_unanswered"]
    assert isinstance(unanswered.fact, ConnectionChange)
    assert (unanswered.fact.sender, unanswered.fact.receiver) == (1, 2)
    assert START + 20 * SECOND < at_ns < START + 23 * SECOND


@pytest.mark.parametrize("file", captures.CLEAR if EVERY else ["s4-64k-canon-0.18.1.pcap"])
def test_single_packets_give_the_same_events_as_files(file: str) -> None:
    of_file = [event for event, _ in emitted_from(file)]
    assert described(events(captures.packets(file))) == described(of_file)


def described(found: Iterable[ClusterEvent]) -> list[tuple[object, ...]]:
    return [(event.kind, event.place, str(event.fact) if event.kind != "diagnostic" else "") for event in found]


@pytest.mark.parametrize("refusals", [0, 1])
def test_a_slow_transfer_is_not_reported_as_failed(refusals: int) -> None:
    """The old leader keeps sending until the target has its votes, and one voter may refuse."""
    script = handed_over(led()).request_vote(2, 1, 3, disrupt=1).request_vote(2, 3, 3, disrupt=1)
    for _ in range(refusals):
        script.wait(1).vote(1, 2, 3, 0)
    for _ in range(8):
        script.wait(100).append(1, 3, 2, (1, 1)).result(3, 1, 2, 1)
    script.vote(3, 2, 3, 1).append(2, 3, 3, (1, 1))
    outcomes = [event.fact.outcome for event in events(script.packets()) if event.kind == "transfer_ended"]
    assert outcomes == ["done"]


@pytest.mark.parametrize("file", ["s2-cowsql-0.22.1.pcap", "s5-canon-0.18.1.pcap"])
def test_an_event_is_emitted_within_a_second_of_its_packet(file: str) -> None:
    proven = {"term_change", "leader", "rejection", "election_begun", "transfer_begun", "configuration", "restart"}
    late = [
        event for event, at_ns in emitted_from(file) if event.kind in proven and at_ns - event.place.time_ns > SECOND
    ]
    assert not late


@pytest.mark.parametrize("seed", range(4) if EVERY else range(1))
@pytest.mark.parametrize("file", ["s2-cowsql-0.22.1.pcap", *(["s5-canon-0.18.1.pcap", "s6-canon-0.18.1.pcap"] * EVERY)])
def test_no_event_is_emitted_twice_when_packets_are_missing(file: str, seed: int) -> None:
    """Data held back behind a gap can prove the same fact again, with an earlier packet."""
    chances = random.Random(seed)
    packets = [packet for packet in captures.packets(file) if chances.random() > 0.05]
    once: Counter[tuple[object, ...]] = Counter()
    over: set[tuple[object, ...]] = set()
    for event in events(InBlocks(packets)):
        fact = event.fact
        if isinstance(fact, TermChange):
            once["term", fact.server, fact.new] += 1
        elif isinstance(fact, Leadership):
            tenure = "leader", fact.term, fact.leader
            once[tenure] += event.kind == "leader"
            assert (tenure in over) == (event.kind == "leader_returned")
            (over.add if event.kind == "leader_ended" else over.discard)(tenure)
    assert set(once.values()) == {1}


@pytest.mark.parametrize("milliseconds", [0, 80])
def test_a_leader_is_emitted_once_when_its_followers_respond_slowly(milliseconds: int) -> None:
    """Until the followers respond, a late capture may show two leaders on one host. A tick can fall at any moment."""
    packets = captures.packets("s1-mid-cowsql-0.22.1.mid.pcap")[:800]
    hosts = Counter(packet.data[IPV4_SOURCE] for packet in packets if len(packet.data) > 100)
    ((leader, _),) = hosts.most_common(1)
    shift_ns, way_ns = milliseconds * 1_000_000, 30_000_000
    times = (packet.time_ns + shift_ns + way_ns * (packet.data[IPV4_SOURCE] != leader) for packet in packets)
    slow = by_time([packet._replace(time_ns=time) for packet, time in zip(packets, times, strict=True)])
    assert [event.kind for event in events(numbered(slow)) if event.kind == "leader"] == ["leader"]
