"""Missing servers: the behaviour of their hosts shows whether they crashed, hung, are gone or are cut off."""

from __future__ import annotations

import pytest

from raft_dissect import analyze, wire
from raft_dissect.diagnosis import diagnose
from tests.support import captures
from tests.support.build.absences import (
    RETRIES,
    TO_SERVER_2,
    Timed,
    facts,
    missing,
    opened,
    refused,
    replaced,
    unacknowledged,
    without_server_2,
)
from tests.support.build.heartbeats import beat, ms
from tests.support.build.notices import arp, icmp
from tests.support.build.packets import ACK, RST, Address, Connection
from tests.support.build.scenarios import scenario
from tests.support.build.scripts import STANDBY, VOTER, Script, address, change
from tests.support.build.tcp_fields import numbered, windowed
from tests.support.build.tls_captures import TLS_1_3, Sealing, sealed
from tests.support.drive.command import run
from tests.support.paths import PCAPS, SITUATIONS, TEST_DATA


def test_no_server_is_missing_while_all_respond() -> None:
    assert missing(facts(beat(Script(), 0, 5000, 2, 3))) == []


def test_a_server_whose_host_refuses_connections_is_down_until_it_reconnects() -> None:
    script = without_server_2(beat(Script(), 0, 1000, 2, 3).at(1000).kill(2), 1000, 6000)
    beat(script, 6000, 7000, 2, 3)
    assert missing(facts(script, *refused(1500, 2500, 3500, 4500))) == [(2, "down", 1000, 6000)]


@pytest.mark.parametrize(
    ("others", "term", "expected"),
    [(VOTER, 2, []), (VOTER, 3, [(1, "down")]), (STANDBY, 2, [(1, "down")])],
    ids=["same term", "new term", "sole voter"],
)
def test_a_leader_that_continues_its_term_has_not_restarted(others: int, term: int, expected: list[object]) -> None:
    """A firewall resets its connections for a moment. After a restart, only a sole voter needs no election."""
    script = Script().append(1, 2, 2, (1, 1), change(2, {1: VOTER, 2: others, 3: others})).result(2, 1, 2, 2)
    for time in (*range(100, 1000, 100), *range(1500, 4000, 100)):
        now = 2 if time < 1000 else term
        script.at(time).append(1, 2, now, (2, 2)).append(1, 3, now, (2, 2)).result(2, 1, now, 2).result(3, 1, now, 2)
        if time == 900:
            script.at(1000).kill(1)
    assert [found[:2] for found in missing(facts(script, *refused(1100, 1200, 1300, by=1, to=2)))] == expected


def test_two_crashes_are_separate_outages() -> None:
    """It is back after a second, and crashes for good one second later."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3).at(1000).kill(2), 1000, 2000)
    script = without_server_2(beat(script, 2000, 3000, 2, 3).at(3000).kill(2), 3000, 8000)
    found = missing(facts(script, *refused(1200, 1500, 1800, 3500, 4500, 5500)))
    assert found == [(2, "down", 1000, 2000), (2, "down", 3000, None)]


def test_an_outage_is_not_backdated_to_the_crash_of_a_peer() -> None:
    """Server 2 crashes, is back after a second, loses server 3 at 4 s, and crashes again at 8 s."""
    script = beat(Script(), 0, 1000, 2, 3).request_vote(2, 3, 2, pre=1).at(1000).kill(2)
    script = beat(without_server_2(script, 1000, 2000), 2000, 4000, 2, 3).request_vote(2, 3, 2, pre=1).at(4000).kill(3)
    beat(script, 4000, 8000, 2).at(8000).kill(2)
    found = missing(facts(script, *refused(1200, 1400, 1600, *range(8200, 11_000, 200))))
    assert [absence for absence in found if absence[0] == 2] == [(2, "down", 1000, 2000), (2, "down", 8000, None)]


@pytest.mark.parametrize("handshakes", [True, False])
def test_a_server_that_changed_its_port_is_not_down_at_the_old_one(handshakes: bool) -> None:
    """It restarts on port 9002. The leader finds it there, while server 3 keeps trying 9001."""
    script = without_server_2(beat(Script(handshakes=handshakes), 0, 1000, 2, 3).at(1000).kill(2), 1000, 1500)
    beat(script.listen(2, 2, 9002).with_handshakes(), 1500, 25_000, 2, 3)
    found = facts(script, *refused(*range(15_000, 25_000, 500), to=3))
    assert missing(found) == []
    assert [failure.elsewhere for failure in found.unreached] == [handshakes]


def test_a_moved_server_is_down_when_it_is_killed_at_its_new_address() -> None:
    """Server 3 keeps trying the old port, and is refused before and after the kill."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3).at(1000).kill(2), 1000, 1500)
    beat(script.listen(2, 2, 9002), 1500, 15_000, 2, 3)
    without_server_2(script.at(15_000).kill(2), 15_000, 25_000)
    assert missing(facts(script, *refused(*range(12_200, 25_000, 500), to=3))) == [(2, "down", 15_000, None)]


def test_a_server_is_gone_while_its_host_acknowledges_nothing() -> None:
    """Its last packet is its answer to the heartbeat at 900 ms."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 9000)
    found = facts(script, *opened(500), *unacknowledged(1000), (7201, TO_SERVER_2.ack(100)))
    assert missing(found) == [(2, "gone", 902, 7201)]


def test_a_gone_server_that_returns_before_the_next_retransmission_is_not_cut_off() -> None:
    """It is back at 5500 ms, and the segment is retransmitted 1700 ms later."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 5500)
    beat(script, 5500, 9000, 2, 3)
    found = facts(script, *opened(500), *unacknowledged(1000), (7201, TO_SERVER_2.ack(100)))
    assert [(absence.server, absence.kind) for absence in found.absences] == [(2, "gone")]


def test_a_gone_server_can_return_despite_an_icmp_unreachable_error() -> None:
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 9000)
    error = icmp(3, 1, TO_SERVER_2.data(0, bytes(100))[14:])
    found = facts(script, *opened(500), *unacknowledged(1000), (5000, error), (7201, TO_SERVER_2.ack(100)))
    assert missing(found) == [(2, "gone", 902, 7201)]


def test_a_server_that_sends_but_acknowledges_nothing_is_cut_off() -> None:
    """Its packets arrive, but the leader's do not."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 9000)
    for time in range(2000, 9000, 500):
        script.at(time).request_vote(2, 3, 2, pre=1)
    assert missing(facts(script, *opened(500), *unacknowledged(1000))) == [(2, "cut_off", 1000, None)]


def test_a_server_that_one_peer_cannot_reach_is_not_gone_while_it_responds_to_others() -> None:
    """Five attempts of the leader have failed so far, and server 3 gets a response all the time."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 4500)
    for time in range(1000, 4500, 100):
        script.at(time).request_vote(3, 2, 2, pre=1).vote(2, 3, 2, 0, pre=1)
    assert missing(facts(script, *opened(500), *unacknowledged(1000, times=5))) == [(2, "cut_off", 1000, None)]


def test_a_server_is_not_gone_after_failed_arp_requests_while_it_responds_to_others() -> None:
    """The leader's fourth failed ARP request shows that the server had not just returned when it last sent."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 5000)
    for time in range(1000, 5000, 100):
        script.at(time).request_vote(3, 2, 2, pre=1).vote(2, 3, 2, 0, pre=1)
    asked = [(time, arp(1, "10.0.0.1", "10.0.0.2")) for time in (1100, 2100, 3100, 4100)]
    assert missing(facts(script, *asked)) == [(2, "cut_off", 1100, None)]


@pytest.mark.parametrize("speaks", [True, False])
def test_an_abandoned_arp_request_does_not_make_a_running_server_gone(speaks: bool) -> None:
    """Linux sends three ARP requests. The target either sends to server 3, or its own ARP requests fail too."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 9000)
    for time in range(1000, 9000, 200) if speaks else ():
        script.at(time).request_vote(2, 3, 2, pre=1)
    asked = [(time, arp(1, "10.0.0.1", "10.0.0.2")) for time in (1100, 2100, 3100)]
    asked += [] if speaks else [(time, arp(1, "10.0.0.2", "10.0.0.1")) for time in (1050, 2050, 3050)]
    assert "gone" not in {absence.kind for absence in facts(script, *asked).absences}


def test_a_server_is_gone_from_the_first_unanswered_syn_until_it_responds() -> None:
    """Linux retransmits a SYN after 1, 3 and 7 seconds (RFC 6298); the last one is answered."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 10_000)
    asking = Connection(Address("10.0.0.1", 50000), Address("10.0.0.2", 9001))
    syns = [(1000 + wait, numbered(asking.syn(), 10 + wait)) for wait in (0, 1000, 3000, 7000)]
    answer = (8001, numbered(asking.opening()[1], 77))
    assert missing(facts(script, *syns[:3]))[0][1:] == ("gone", 902, None)
    found = facts(script, *syns, answer)
    assert missing(found) == [(2, "gone", 902, 8001)]
    assert [(failure.kind, failure.times) for failure in found.unreached] == [("unanswered", 4)]


def zero_window(*times: int) -> list[Timed]:
    """Server 2's host answers the leader's probes with a zero window (RFC 9293, section 3.8.6.1)."""
    closed = windowed(TO_SERVER_2.ack(0), 0)
    return [(time, numbered(closed, 10 + number)) for number, time in enumerate(times)]


def test_a_server_that_hung_before_the_capture_is_missing_until_it_sends() -> None:
    script = without_server_2(Script(), 0, 6000)
    assert missing(facts(script, *zero_window(1000, 2500, 5500))) == [("10.0.0.2", "hung", 1000, None)]
    beat(script, 6000, 7000, 2, 3)
    assert missing(facts(script, *zero_window(1000, 2500, 5500))) == [(2, "hung", 1000, 6002)]


def test_a_brief_zero_window_is_no_absence() -> None:
    script = beat(without_server_2(Script(), 0, 2000), 2000, 7000, 2, 3)
    assert missing(facts(script, *zero_window(1000, 1500))) == []


def test_an_isolated_former_leader_is_cut_off_and_the_other_servers_are_not() -> None:
    script = beat(Script(), 0, 1000, 2, 3)
    for time in range(1000, 9000, 100):
        script.at(time).append(3, 2, 3, (1, 1)).result(2, 3, 3, 1)
    back = Connection(Address("10.0.0.3", 50000), Address("10.0.0.1", 9001))
    segment = back.data(0, bytes(100))
    vain = [(1200 + wait, numbered(segment, 10 + number)) for number, wait in enumerate(RETRIES[:6])]
    tries = [(500, frame) for frame in back.opening()]
    found = missing(facts(script, *opened(500), *unacknowledged(1000), *tries, *vain))
    assert found == [(1, "cut_off", 1000, None)]


def test_a_cut_off_server_is_not_gone_when_arp_fails_too() -> None:
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 30_000)
    for time in range(2000, 30_000, 500):
        script.at(time).request_vote(2, 3, 2, pre=1)
    asked = [(time, arp(1, "10.0.0.1", "10.0.0.2")) for time in (12_000, 13_000, 14_000)]
    assert missing(facts(script, *opened(500), *unacknowledged(1000), *asked)) == [(2, "cut_off", 1000, None)]


def test_a_server_stays_cut_off_during_tcp_backoff() -> None:
    """The next retransmission would come after 25.4 seconds."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 25_000)
    for time in range(2000, 25_000, 500):
        script.at(time).request_vote(2, 3, 2, pre=1)
    assert missing(facts(script, *opened(500), *unacknowledged(1000, times=7))) == [(2, "cut_off", 1000, None)]


def test_a_cut_off_server_is_back_when_it_accepts_a_connection() -> None:
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 16_000)
    for time in range(2000, 16_000, 500):
        script.at(time).request_vote(2, 3, 2, pre=1)
    again = Connection(Address("10.0.0.1", 50001), Address("10.0.0.2", 9001))
    handshake = again.data(0, wire.encode_handshake("raft", 1, address(1)))
    later = [(15_000, frame) for frame in (*again.opening(), handshake)]
    found = facts(script, *opened(500), *unacknowledged(1000, times=7), *later)
    assert missing(found) == [(2, "cut_off", 1000, 15_000)]


def test_a_cut_off_server_is_back_when_the_next_leader_reaches_it() -> None:
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 4000)
    for time in range(2000, 4000, 500):
        script.at(time).request_vote(2, 3, 2, pre=1)
    for time in range(4000, 10_000, 100):
        for follower in (1, 2):
            script.at(time).append(3, follower, 3, (1, 1)).result(follower, 3, 3, 1)
    found = facts(script, *opened(500), *unacknowledged(1000, times=4))
    assert missing(found) == [(2, "cut_off", 1000, 4000)]


@pytest.mark.parametrize(("seconds", "kinds"), [(1.4, []), (2.5, ["gone"])])
def test_an_unplugged_leader_is_not_reported_as_hung_before_tcp_retransmits(seconds: float, kinds: list[str]) -> None:
    """The run's log has the cable pulled at 24.8 s. The server was asked for its vote at 26.02 s."""
    packets = captures.packets(SITUATIONS / "cable-pulled.pcap")
    asked_ns = 1797752726_024622325
    soon = [packet for packet in packets if packet.time_ns <= asked_ns + seconds * 1e9]
    (found,) = analyze(soon).clusters
    assert [absence.kind for absence in found.absences] == kinds


@pytest.mark.parametrize(("acks", "kind"), [((), "unresponsive"), (range(1001, 6000, 500), "hung")])
def test_a_silent_server_is_hung_only_if_its_host_is_seen_to_acknowledge(acks: range, kind: str) -> None:
    """Its last response is to the heartbeat at 900 ms."""
    script = beat(beat(beat(Script(), 0, 1000, 2, 3), 1000, 6000, 3), 6000, 7000, 2, 3)
    acknowledged = [(time, numbered(TO_SERVER_2.ack(0), time)) for time in acks]
    assert missing(facts(script, *acknowledged)) == [(2, kind, 1000, 6002)]


def test_a_cluster_is_leaderless_from_the_first_refused_connection_of_its_only_server() -> None:
    """Server 1 starts alone, server 2 starts after 20 s, and server 3 never does."""
    script = Script().at(20_000).request_vote(1, 2, 2).vote(2, 1, 2, 1)
    for time in range(20_010, 23_000, 100):
        script.at(time).append(1, 2, 2, (1, 1)).result(2, 1, 2, 1)
    found = facts(script, *refused(*range(0, 20_000, 300)), *refused(*range(0, 23_000, 300), by=3))
    (gap,) = found.leaderless
    assert (ms(gap.first.time_ns), ms(gap.last.time_ns), gap.cause, gap.begins) == (0, 20_010, "start", True)


def test_a_new_member_does_not_inherit_the_outage_of_its_predecessor_at_the_address() -> None:
    """Server 2 is already dead when the capture begins, so its id is unknown."""
    script = replaced(without_server_2(Script(handshakes=False), 0, 9000), 4)
    found = facts(script, *refused(*range(1500, 9000, 500)))
    assert missing(found) == [("10.0.0.2", "down", 1500, 9002)]


def test_traffic_to_a_new_member_is_not_attributed_to_its_predecessor() -> None:
    script = replaced(without_server_2(beat(Script(), 0, 1000, 2, 3).at(1000).kill(2), 1000, 9000), 4)
    found = facts(script, *refused(*range(1500, 9000, 500)))
    assert missing(found) == [(2, "down", 1000, 9002)]
    assert [(path.receiver, path.opened, path.refused) for path in found.paths if path.sender == 1] == [
        (2, 1, 15),
        (3, 1, 0),
        (4, 1, 0),
    ]


# Reachability


def test_consecutive_refused_attempts_are_one_period() -> None:
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 9000)
    (unreached,) = facts(script, *refused(1500, 2500, 3500)).unreached
    assert (unreached.sender, unreached.receiver, unreached.kind, unreached.times) == (1, 2, "refused", 3)
    assert (ms(unreached.place.time_ns), ms(unreached.last.time_ns)) == (1500, 3500)


def test_an_unacknowledged_segment_has_its_size_and_the_last_packet_of_the_receiver() -> None:
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 9000)
    (unreached,) = facts(script, *opened(500), *unacknowledged(1000)).unreached
    assert (unreached.kind, unreached.address, unreached.size, unreached.times, unreached.alive) == (
        "unacknowledged",
        "10.0.0.2:9001",
        100,
        6,
        False,
    )
    assert unreached.heard is not None
    assert ms(unreached.heard.time_ns) == 902


def test_failures_of_unrelated_hosts_are_ignored() -> None:
    client = Connection(Address("10.0.0.50", 50000), Address("10.0.0.2", 9001))
    attempt = [(100, client.syn()), (100, client.reply(-client.server_isn - 1, b"", RST | ACK))]
    asked = [(200 + 1000 * turn, arp(1, "10.0.0.1", "10.0.0.60")) for turn in range(4)]
    assert facts(beat(Script(), 0, 5000, 2, 3), *attempt, *asked).unreached == ()


def test_a_former_leader_may_have_returned_unseen_if_no_captured_server_contacts_it() -> None:
    script = beat(Script(), 0, 1000, 2, 3).at(1000).kill(1)
    for time in range(2000, 8000, 100):
        script.at(time).append(2, 3, 3, (1, 1)).result(3, 2, 3, 1)
    (closed,) = facts(script).absences
    (refusing,) = facts(script, *refused(2500, 4500, 6500, by=1, to=3)).absences
    assert (closed.server, closed.kind, ms(closed.begun.time_ns), closed.is_current) == (1, "down", 1000, False)
    assert (refusing.server, refusing.kind, ms(refusing.begun.time_ns), refusing.ended) == (1, "down", 1000, None)


def test_a_host_that_is_switched_off_after_a_clean_stop_is_gone() -> None:
    script = beat(Script(), 0, 1000, 2, 3).at(1000).kill(1)
    for time in range(2000, 15_000, 100):
        script.at(time).append(2, 3, 3, (1, 1)).result(3, 2, 3, 1)
    asking = Connection(Address("10.0.0.2", 50000), Address("10.0.0.1", 9001))
    syns = [(3000 + wait, numbered(asking.syn(), 10 + wait)) for wait in (0, 1000, 3000, 7000)]
    assert [(found.server, found.kind) for found in facts(script, *syns).absences if found.is_current] == [(1, "gone")]


def test_a_leader_is_not_down_when_both_its_followers_go_down() -> None:
    script = beat(Script(), 0, 1000, 2, 3).at(1000).kill(2).kill(3)
    attempts = [*refused(1200, 2200, 3200), *refused(1300, 2300, 3300, by=3)]
    assert [server for server, *_ in missing(facts(script, *attempts))] == [2, 3]


def test_a_former_leader_stays_down_without_attempts_while_there_is_no_leader() -> None:
    """Server 3 is elected 3.6 s after server 1 was killed, and connects to it just after its restart."""
    script = beat(Script(), 0, 1000, 2, 3).at(1000).kill(1)
    script.at(4600).request_vote(3, 2, 3).vote(2, 3, 3, 1)
    for time in range(4601, 6000, 100):
        for follower in (1, 2):
            script.at(time).append(3, follower, 3, (1, 1)).result(follower, 3, 3, 1)
    assert missing(facts(script)) == [(1, "down", 1000, 4601)]


@pytest.mark.parametrize(
    "file",
    [
        "lo-cowsql-0.22.1.pcap",
        "s2-cowsql-0.22.1.pcap",
        "s9-upgrade-canon0.9.25-to-0.18.1.pcap",
        # Proxies accept connections for servers that are not running.
        "s4-ipv6-cowsql-0.22.1.pcap",
        "tls13-cowsql-0.22.1.dsb.pcapng",
    ],
)
def test_servers_are_down_from_the_kill_until_their_next_message(file: str) -> None:
    """A restarted server takes up to 1.5 s to send. A kill in the last second is not reported."""
    log = captures.truth(captures.run_of(file))["orchestrator_events"]
    (found,) = analyze(PCAPS / file).clusters
    assert found.end is not None
    killed = [(e["node"], e["t"]) for e in log if e["what"] == "kill" and e["t"] < found.end.time_ns / 1e9 - 1]
    assert [(absence.server, absence.kind) for absence in found.absences] == [(node, "down") for node, _ in killed]
    for absence, (node, time) in zip(found.absences, killed, strict=True):
        assert absence.begun.time_ns / 1e9 == pytest.approx(time, abs=0.1)
        started = [e["t"] for e in log if e["what"] == "start" and e["node"] == node and e["t"] > time]
        assert (absence.ended is not None) == bool(started)
        if absence.ended is not None:
            assert started[0] < absence.ended.time_ns / 1e9 < started[0] + 1.5


def test_a_server_that_loses_its_only_peer_is_not_down() -> None:
    """TLS leaves only the connections visible. According to the run's log, server 3 ran throughout."""
    report = analyze(PCAPS / "tls13-cowsql-0.22.1.pcap")
    found = [(absence.kind, absence.server, absence.ended is None) for absence in report.estimated[0].absences]
    assert found == [("down", "10.77.77.1", False), ("down", "10.77.77.2", True)]


def test_followers_are_not_down_when_their_only_peer_goes_down() -> None:
    """Followers are connected only to the leader, so its exit ends all their connections."""
    script = beat(Script(), 0, 3000, 2, 3).at(3000).kill(1)
    for time in range(5000, 8000, 100):
        script.at(time).append(2, 3, 3, (1, 1)).result(3, 2, 3, 1)
    (found,) = analyze(sealed(script.packets(), None, Sealing(TLS_1_3))).estimated
    assert {absence.server for absence in found.absences} <= {"10.0.0.1"}


def test_a_server_that_comes_back_behind_a_firewall_is_cut_off_from_then_on() -> None:
    """The run's log has it stopped for 0.1 s. Its next sign of life is the connection that it opens."""
    (found,) = analyze(SITUATIONS / "firewall-reject.pcap").clusters
    assert [(absence.server, absence.kind, absence.ended is None) for absence in found.absences] == [
        (2, "down", False),
        (2, "cut_off", True),
    ]


def test_a_server_is_not_down_from_when_a_peer_exited_just_before_it() -> None:
    """Server 2 exits at 1000 ms; its leader sends one more heartbeat to server 3, and exits at 1150 ms."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3).at(1000).kill(2), 1100, 1150).at(1150).kill(1)
    script.at(3000).request_vote(3, 2, 3, pre=1)
    assert [absence[2] for absence in missing(facts(script)) if absence[0] == 1] == [1150]


def test_a_leader_that_was_replaced_during_a_short_stall_was_hung() -> None:
    """According to the run's log, leader 2 was stopped for 2.5 s."""
    first = analyze(PCAPS / "s7-stall-canon-0.18.1.pcap").clusters[0].absences[0]
    assert (first.server, first.kind, first.seconds) == (2, "hung", pytest.approx(2.5, abs=0.1))


def test_a_cluster_is_degraded_just_after_a_servers_second_crash() -> None:
    """Server 2 is down for 6 s, up for 2 s, down for 6 s, and has been up for 2 s when the capture ends."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3).at(1000).kill(2), 1000, 7000)
    script = without_server_2(beat(script, 7000, 9000, 2, 3).at(9000).kill(2), 9000, 15_000)
    found = facts(beat(script, 15_000, 17_000, 2, 3), *refused(*range(1500, 7000, 1000), *range(9500, 15_000, 1000)))
    assert [finding.ended for finding in diagnose([found]) if finding.kind == "server_down"] == [None]


def test_a_former_spare_that_persists_its_backlog_is_not_hung() -> None:
    """Server 2 is promoted again at 10 s, responds until the leader has found its last entry, and then needs 5 s."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 10_000)
    beat(beat(beat(script, 10_000, 10_800, 2, 3), 10_800, 15_800, 3), 15_800, 17_000, 2, 3)
    acknowledged = [(time, numbered(TO_SERVER_2.ack(0), time)) for time in range(10_801, 15_800, 500)]
    assert [kind for _, kind, _, _ in missing(facts(script, *acknowledged))] == ["unresponsive"]


@pytest.mark.parametrize(("end", "kind"), [(15_800, "unresponsive"), (19_000, "hung")])
def test_a_former_spare_is_hung_only_once_a_backlog_cannot_explain_its_silence(end: int, kind: str) -> None:
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 10_000)
    beat(beat(script, 10_000, 10_800, 2, 3), 10_800, end, 3)
    acknowledged = [(time, numbered(TO_SERVER_2.ack(0), time)) for time in range(10_801, end, 500)]
    assert [found[1] for found in missing(facts(script, *acknowledged))] == [kind]


def test_a_voter_that_elected_the_leader_and_rejected_nothing_has_no_backlog() -> None:
    """Server 3 falls silent after the first request of leader 1, and its host keeps acknowledging."""
    packets = scenario(
        """
        cluster 1 2 3 release cowsql-0.22.1
        at 0ms..400ms every 100ms  2 -> 1,3  AppendEntries term=3 prev=9/2 commit=9
        at 1ms..401ms every 100ms  1,3 -> 2  AppendEntriesResult term=3 last=9
        at 460ms  kill 2
        at 3002ms 1 -> 3    RequestVote term=4 last=9/2
        at 3003ms 3 -> 1    RequestVoteResult term=4 granted
        at 3004ms 1 -> 3    AppendEntries term=4 prev=9/2 commit=9
        at 3005ms 3 -> 1    AppendEntriesResult term=4 last=9
        at 3200ms..6200ms every 500ms  1 -> 3  AppendEntries term=4 prev=9/2 commit=9
        at 6300ms silence
        """
    ).packets
    assert [absence.kind for absence in analyze(packets).clusters[0].absences if absence.server == 3] == ["hung"]


def test_a_server_that_is_still_starting_is_not_hung() -> None:
    """Server 2 accepts its leader's connection at 6 s, and has not responded when the capture ends at 12 s."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3).at(1000).kill(2), 1000, 6000)
    beat(script, 6000, 12_000, 3)
    acknowledged = [(time, numbered(TO_SERVER_2.ack(0), time)) for time in range(6050, 12_000, 100)]
    found = missing(facts(script, *refused(1500, 2500, 3500, 4500), *opened(5900), *acknowledged))
    assert [kind for _, kind, _, _ in found] == ["down", "unresponsive"]


def test_an_outage_counts_although_tracing_of_the_server_began_with_its_restart() -> None:
    """Server 10.77.0.3 is killed at 14.3 s, and `--process NAME` finds it when it starts again at about 30 s."""
    (found,) = analyze(TEST_DATA / "reported" / "follower-traced-after-restart.inside.pcapng.xz").clusters
    (absence,) = found.absences
    assert (absence.kind, found.server(absence.server).host) == ("down", "10.77.0.3")


def test_servers_that_send_from_second_addresses_are_not_unresponsive() -> None:
    """A healthy cluster, traced at its leader. The members listen on 10.77.0.N, and send from 10.77.0.10N."""
    report = analyze(TEST_DATA / "reported" / "second-addresses.inside.pcapng.gz")
    assert [cluster.absences for cluster in report.all_clusters] == [()]


def test_a_follower_whose_requests_are_only_system_calls_is_not_hung() -> None:
    """Large packets to 10.77.0.2 are dropped. The leader's first connection to it has no packets in the capture."""
    (cluster,) = analyze(TEST_DATA / "reported" / "mtu-standby.inside.pcapng.xz").all_clusters
    assert [absence.kind for absence in cluster.absences] == ["unresponsive", "cut_off"]


def test_a_connection_with_selective_acks_has_not_lost_its_state() -> None:
    """Large packets to a follower are dropped, and the leader's retransmissions were stored at half their size."""
    (cluster,) = analyze(TEST_DATA / "reported" / "mtu-follower.inside.pcapng.xz").all_clusters
    assert [fault.kind for fault in cluster.link_faults] == ["mtu"]


def test_a_cluster_size_of_two_is_not_claimed_while_a_third_server_is_being_dialled() -> None:
    """Another host takes the address of a follower, one of three voters, which then reaches neither of its peers."""
    shown = run("events", str(TEST_DATA / "reported" / "duplicate-address.inside.pcapng.xz")).out
    assert "Another host took over the address of server 10.77.0.2" in shown
    assert "2 of the 2 servers" not in shown


def test_a_connection_opened_after_a_firewall_rule_was_removed_proves_no_mtu_fault() -> None:
    """10.77.0.4 drops all packets for 19 s. It accepts a connection before the next retransmission of a large write."""
    (cluster,) = analyze(TEST_DATA / "reported" / "firewall-ends.wire.pcap.xz").all_clusters
    assert [fault.kind for fault in cluster.link_faults] == ["blocked"]


def test_an_outage_that_began_before_the_capture_is_reported_after_it_ends() -> None:
    script = beat(beat(Script(handshakes=False), 0, 9000, 3), 9000, 12_000, 2, 3)
    assert missing(facts(script)) == [("10.0.0.2", "unresponsive", 0, pytest.approx(9000, abs=5))]


def test_responses_to_a_leader_whose_requests_are_not_yet_readable_are_not_unanswered_requests() -> None:
    """A trace that attaches during a long message shows the responses for some seconds before any request."""
    script = Script(handshakes=False)
    for time in range(0, 6000, 400):
        script.at(time).result(2, 1, 2, 1)
    assert missing(facts(beat(script, 6000, 12_000, 2), *opened(100))) == []


def test_a_refusing_server_is_down_although_other_servers_on_its_host_keep_sending() -> None:
    """Server 2 stopped before the capture. Server 3 runs on the same host, at another port."""
    voters = change(2, {1: VOTER, 2: VOTER, 3: VOTER}, {3: "10.0.0.2:9002"})
    script = Script().listen(3, 2, 9002).append(1, 3, 2, (1, 1), voters)
    found = missing(facts(without_server_2(script, 100, 9000), *refused(*range(1000, 9000, 1000))))
    assert [kind for _, kind, *_ in found] == ["down"]


def test_two_connections_that_recover_in_the_same_round_trip_show_no_firewall():
    """The host is unplugged from 3 s to 10.2 s, and TCP retransmits next at 15.6 s. The round-trip time is 5 ms."""
    other = Connection(Address("10.0.0.1", 50001), Address("10.0.0.2", 9001))
    timed = [(10_200, TO_SERVER_2.ack(0))]
    for delay, connection in enumerate((TO_SERVER_2, other)):
        segment = connection.data(0, bytes(100))
        timed += [(100, frame) for frame in connection.opening()]
        timed += [(3000 + wait + delay, numbered(segment, 10 + number)) for number, wait in enumerate(RETRIES)]
        timed += [(3000 + RETRIES[-1] + 5, connection.ack(100))]
    script = beat(without_server_2(beat(Script(), 0, 3000, 2, 3), 3000, 15_700), 15_700, 20_000, 2, 3)
    found = facts(script, *timed)
    assert (found.link_faults, [absence.kind for absence in found.absences]) == ((), ["gone"])
