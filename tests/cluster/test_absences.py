"""Servers that are missing: what their machines still do tells whether they crashed, hang, are gone or are cut off."""

from __future__ import annotations

import pytest

from raft_dissect import analyze, wire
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
from tests.support.build.scripts import Script, address
from tests.support.build.tcp_fields import numbered, windowed
from tests.support.build.tls_captures import TLS_1_3, Sealing, sealed
from tests.support.paths import PCAPS, SITUATIONS


def test_nobody_is_missing_while_all_answer() -> None:
    assert missing(facts(beat(Script(), 0, 5000, 2, 3))) == []


def test_a_server_whose_machine_refuses_connections_is_down_until_it_connects_again() -> None:
    script = without_server_2(beat(Script(), 0, 1000, 2, 3).at(1000).kill(2), 1000, 6000)
    beat(script, 6000, 7000, 2, 3)
    assert missing(facts(script, *refused(1500, 2500, 3500, 4500))) == [(2, "down", 1000, 6000)]


def test_a_server_that_crashes_again_is_not_down_in_between() -> None:
    """It is back after a second, and after another one it crashes for good."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3).at(1000).kill(2), 1000, 2000)
    script = without_server_2(beat(script, 2000, 3000, 2, 3).at(3000).kill(2), 3000, 8000)
    found = missing(facts(script, *refused(1200, 1500, 1800, 3500, 4500, 5500)))
    assert found == [(2, "down", 1000, 2000), (2, "down", 3000, None)]


def test_a_server_is_not_down_again_from_when_another_one_died() -> None:
    """Server 2 crashes, is back after a second, loses server 3 at 4 s, and crashes again at 8 s."""
    script = beat(Script(), 0, 1000, 2, 3).ask(2, 3, 2, pre=1).at(1000).kill(2)
    script = beat(without_server_2(script, 1000, 2000), 2000, 4000, 2, 3).ask(2, 3, 2, pre=1).at(4000).kill(3)
    beat(script, 4000, 8000, 2).at(8000).kill(2)
    found = missing(facts(script, *refused(1200, 1400, 1600, *range(8200, 11_000, 200))))
    assert [one for one in found if one[0] == 2] == [(2, "down", 1000, 2000), (2, "down", 8000, None)]


@pytest.mark.parametrize("handshakes", [True, False])
def test_a_server_that_listens_at_another_port_is_not_down_where_it_was(handshakes: bool) -> None:
    """It is started again at port 9002, the leader finds it there, and server 3 looks for it at 9001."""
    script = without_server_2(beat(Script(handshakes=handshakes), 0, 1000, 2, 3).at(1000).kill(2), 1000, 1500)
    beat(script.listen(2, 2, 9002).opens_anew(), 1500, 25_000, 2, 3)
    found = facts(script, *refused(*range(15_000, 25_000, 500), to=3))
    assert missing(found) == []
    assert [one.elsewhere for one in found.unreached] == [handshakes]


def test_a_server_that_has_moved_is_down_when_it_is_killed_there() -> None:
    """Server 3, which looks for it at its old port, is refused before and after that."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3).at(1000).kill(2), 1000, 1500)
    beat(script.listen(2, 2, 9002), 1500, 15_000, 2, 3)
    without_server_2(script.at(15_000).kill(2), 15_000, 25_000)
    assert missing(facts(script, *refused(*range(12_200, 25_000, 500), to=3))) == [(2, "down", 15_000, None)]


def test_a_server_whose_machine_acknowledges_nothing_is_gone_until_it_does() -> None:
    """Its last packet is its answer to the heartbeat at 900 ms."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 9000)
    found = facts(script, *opened(500), *unacknowledged(1000), (7201, TO_SERVER_2.ack(100)))
    assert missing(found) == [(2, "gone", 902, 7201)]


def test_a_server_that_was_gone_is_not_called_cut_off_because_it_speaks_before_tcp_tries_again() -> None:
    """It is back at 5500 ms, and the segment comes again 1700 ms later."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 5500)
    beat(script, 5500, 9000, 2, 3)
    found = facts(script, *opened(500), *unacknowledged(1000), (7201, TO_SERVER_2.ack(100)))
    assert [(one.server, one.kind) for one in found.absences] == [(2, "gone")]


def test_a_server_that_was_gone_is_back_although_a_router_said_that_it_cannot_be_reached() -> None:
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 9000)
    error = icmp(3, 1, TO_SERVER_2.data(0, bytes(100))[14:])
    found = facts(script, *opened(500), *unacknowledged(1000), (5000, error), (7201, TO_SERVER_2.ack(100)))
    assert missing(found) == [(2, "gone", 902, 7201)]


def test_a_server_that_speaks_while_it_acknowledges_nothing_is_cut_off() -> None:
    """What it sends arrives, and what the leader sends does not."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 9000)
    for time in range(2000, 9000, 500):
        script.at(time).ask(2, 3, 2, pre=1)
    assert missing(facts(script, *opened(500), *unacknowledged(1000))) == [(2, "cut_off", 1000, None)]


def test_who_speaks_to_others_is_not_gone_because_one_of_them_reaches_it_no_more() -> None:
    """Five attempts of the leader have failed so far, and server 3 gets a response all the time."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 4500)
    for time in range(1000, 4500, 100):
        script.at(time).ask(3, 2, 2, pre=1).vote(2, 3, 2, 0, pre=1)
    assert missing(facts(script, *opened(500), *unacknowledged(1000, times=5))) == [(2, "cut_off", 1000, None)]


def test_who_speaks_to_others_is_not_gone_because_one_of_them_finds_no_machine_at_its_address() -> None:
    """The leader's fourth request in vain (ARP) shows that it was not just back when it was heard."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 5000)
    for time in range(1000, 5000, 100):
        script.at(time).ask(3, 2, 2, pre=1).vote(2, 3, 2, 0, pre=1)
    asked = [(time, arp(1, "10.0.0.1", "10.0.0.2")) for time in (1100, 2100, 3100, 4100)]
    assert missing(facts(script, *asked)) == [(2, "cut_off", 1100, None)]


@pytest.mark.parametrize("speaks", [True, False])
def test_who_is_there_is_not_gone_because_another_gave_up_to_ask_for_its_machine(speaks: bool) -> None:
    """Linux asks three times (ARP); the other one speaks to server 3, or asks for the first in vain as well."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 9000)
    for time in range(1000, 9000, 200) if speaks else ():
        script.at(time).ask(2, 3, 2, pre=1)
    asked = [(time, arp(1, "10.0.0.1", "10.0.0.2")) for time in (1100, 2100, 3100)]
    asked += [] if speaks else [(time, arp(1, "10.0.0.2", "10.0.0.1")) for time in (1050, 2050, 3050)]
    assert "gone" not in {one.kind for one in facts(script, *asked).absences}


def test_a_server_is_gone_while_somebody_still_asks_it_for_a_connection_and_until_it_answers() -> None:
    """Linux sends a SYN again after 1, 3 and 7 seconds (RFC 6298); the last one is answered."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 10_000)
    asking = Connection(Address("10.0.0.1", 50000), Address("10.0.0.2", 9001))
    syns = [(1000 + wait, numbered(asking.syn(), 10 + wait)) for wait in (0, 1000, 3000, 7000)]
    answer = (8001, numbered(asking.opening()[1], 77))
    assert missing(facts(script, *syns[:3]))[0][1:] == ("gone", 902, None)
    found = facts(script, *syns, answer)
    assert missing(found) == [(2, "gone", 902, 8001)]
    assert [(one.kind, one.times) for one in found.unreached] == [("unanswered", 4)]


def takes_nothing(*times: int) -> list[Timed]:
    """The machine of server 2 answers the leader's probes: the window is zero (RFC 9293, section 3.8.6.1)."""
    closed = windowed(TO_SERVER_2.ack(0), 0)
    return [(time, numbered(closed, 10 + number)) for number, time in enumerate(times)]


def test_a_server_that_hung_before_the_capture_began_is_missing_until_it_speaks() -> None:
    script = without_server_2(Script(), 0, 6000)
    assert missing(facts(script, *takes_nothing(1000, 2500, 5500))) == [("10.0.0.2", "hung", 1000, None)]
    beat(script, 6000, 7000, 2, 3)
    assert missing(facts(script, *takes_nothing(1000, 2500, 5500))) == [(2, "hung", 1000, 6002)]


def test_a_server_that_takes_nothing_for_a_moment_is_not_missing() -> None:
    script = beat(without_server_2(Script(), 0, 2000), 2000, 7000, 2, 3)
    assert missing(facts(script, *takes_nothing(1000, 1500))) == []


def test_a_leader_of_before_that_reaches_nobody_is_cut_off_and_not_those_that_follow_the_next_one() -> None:
    script = beat(Script(), 0, 1000, 2, 3)
    for time in range(1000, 9000, 100):
        script.at(time).append(3, 2, 3, (1, 1)).result(2, 3, 3, 1)
    back = Connection(Address("10.0.0.3", 50000), Address("10.0.0.1", 9001))
    segment = back.data(0, bytes(100))
    vain = [(1200 + wait, numbered(segment, 10 + number)) for number, wait in enumerate(RETRIES[:6])]
    tries = [(500, frame) for frame in back.opening()]
    found = missing(facts(script, *opened(500), *unacknowledged(1000), *tries, *vain))
    assert found == [(1, "cut_off", 1000, None)]


def test_who_is_cut_off_is_not_gone_when_its_leader_finds_no_machine_at_the_address_either() -> None:
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 30_000)
    for time in range(2000, 30_000, 500):
        script.at(time).ask(2, 3, 2, pre=1)
    asked = [(time, arp(1, "10.0.0.1", "10.0.0.2")) for time in (12_000, 13_000, 14_000)]
    assert missing(facts(script, *opened(500), *unacknowledged(1000), *asked)) == [(2, "cut_off", 1000, None)]


def test_who_is_cut_off_stays_so_while_tcp_waits_longer_and_longer_to_try_again() -> None:
    """It would send the segment again after 25.4 seconds."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 25_000)
    for time in range(2000, 25_000, 500):
        script.at(time).ask(2, 3, 2, pre=1)
    assert missing(facts(script, *opened(500), *unacknowledged(1000, times=7))) == [(2, "cut_off", 1000, None)]


def test_who_was_cut_off_is_back_when_a_connection_is_opened_to_it() -> None:
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 16_000)
    for time in range(2000, 16_000, 500):
        script.at(time).ask(2, 3, 2, pre=1)
    again = Connection(Address("10.0.0.1", 50001), Address("10.0.0.2", 9001))
    handshake = again.data(0, wire.encode_handshake("raft", 1, address(1)))
    later = [(15_000, frame) for frame in (*again.opening(), handshake)]
    found = facts(script, *opened(500), *unacknowledged(1000, times=7), *later)
    assert missing(found) == [(2, "cut_off", 1000, 15_000)]


def test_who_was_cut_off_from_a_leader_is_back_with_the_next_one_that_reaches_it() -> None:
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 4000)
    for time in range(2000, 4000, 500):
        script.at(time).ask(2, 3, 2, pre=1)
    for time in range(4000, 10_000, 100):
        for follower in (1, 2):
            script.at(time).append(3, follower, 3, (1, 1)).result(follower, 3, 3, 1)
    found = facts(script, *opened(500), *unacknowledged(1000, times=4))
    assert missing(found) == [(2, "cut_off", 1000, 4000)]


@pytest.mark.parametrize(("seconds", "kinds"), [(1.4, []), (2.5, ["gone"])])
def test_a_leader_whose_cable_is_pulled_is_not_taken_to_hang_before_tcp_tells_it(
    seconds: float, kinds: list[str]
) -> None:
    """Its cable was pulled at 24.8 s, by the log of who did it; it was asked for its vote at 26.02 s."""
    packets = captures.packets(SITUATIONS / "cable-pulled.pcap")
    asked_ns = 1797752726_024622325
    soon = [packet for packet in packets if packet.time_ns <= asked_ns + seconds * 1e9]
    (found,) = analyze(soon).clusters
    assert [one.kind for one in found.absences] == kinds


@pytest.mark.parametrize(("acks", "kind"), [((), "unresponsive"), (range(1001, 6000, 500), "hung")])
def test_a_silent_server_is_hung_only_if_its_host_is_seen_to_acknowledge(acks: range, kind: str) -> None:
    """Its last response is to the heartbeat at 900 ms."""
    script = beat(beat(beat(Script(), 0, 1000, 2, 3), 1000, 6000, 3), 6000, 7000, 2, 3)
    acknowledged = [(time, numbered(TO_SERVER_2.ack(0), time)) for time in acks]
    assert missing(facts(script, *acknowledged)) == [(2, kind, 1000, 6002)]


def test_a_cluster_has_no_leader_from_when_its_only_server_looked_in_vain_for_the_others() -> None:
    """Server 1 starts alone, server 2 is there after 20 s, and server 3 never is."""
    script = Script().at(20_000).ask(1, 2, 2).vote(2, 1, 2, 1)
    for time in range(20_010, 23_000, 100):
        script.at(time).append(1, 2, 2, (1, 1)).result(2, 1, 2, 1)
    found = facts(script, *refused(*range(0, 20_000, 300)), *refused(*range(0, 23_000, 300), by=3))
    (gap,) = found.leaderless
    assert (ms(gap.first.time_ns), ms(gap.last.time_ns), gap.cause, gap.begins) == (0, 20_010, "start", True)


def test_a_new_member_was_not_down_when_the_one_before_at_its_address_was() -> None:
    """The capture begins when server 2 is dead, so that nothing tells its id."""
    script = replaced(without_server_2(Script(handshakes=False), 0, 9000), 4)
    found = facts(script, *refused(*range(1500, 9000, 500)))
    assert missing(found) == [("10.0.0.2", "down", 1500, 9002)]


def test_what_is_sent_to_a_new_member_is_not_put_down_to_the_one_before_at_its_address() -> None:
    script = replaced(without_server_2(beat(Script(), 0, 1000, 2, 3).at(1000).kill(2), 1000, 9000), 4)
    found = facts(script, *refused(*range(1500, 9000, 500)))
    assert missing(found) == [(2, "down", 1000, 9002)]
    assert [(one.receiver, one.opened, one.refused) for one in found.paths if one.sender == 1] == [
        (2, 1, 15),
        (3, 1, 0),
        (4, 1, 0),
    ]


# --- Who could not be reached ---


def test_attempts_that_are_refused_one_after_the_other_are_one_time() -> None:
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 9000)
    (one,) = facts(script, *refused(1500, 2500, 3500)).unreached
    assert (one.sender, one.receiver, one.kind, one.times) == (1, 2, "refused", 3)
    assert (ms(one.place.time_ns), ms(one.last.time_ns)) == (1500, 3500)


def test_what_is_not_acknowledged_names_its_size_and_when_the_other_was_heard_last() -> None:
    script = without_server_2(beat(Script(), 0, 1000, 2, 3), 1000, 9000)
    (one,) = facts(script, *opened(500), *unacknowledged(1000)).unreached
    assert (one.kind, one.address, one.size, one.times, one.alive) == ("unacknowledged", "10.0.0.2:9001", 100, 6, False)
    assert one.heard is not None
    assert ms(one.heard.time_ns) == 902


def test_hosts_that_are_no_servers_are_no_concern_of_a_cluster() -> None:
    client = Connection(Address("10.0.0.50", 50000), Address("10.0.0.2", 9001))
    attempt = [(100, client.syn()), (100, client.reply(-client.server_isn - 1, b"", RST | ACK))]
    asked = [(200 + 1000 * turn, arp(1, "10.0.0.1", "10.0.0.60")) for turn in range(4)]
    assert facts(beat(Script(), 0, 5000, 2, 3), *attempt, *asked).unreached == ()


def test_a_leader_that_is_gone_may_be_back_where_nobody_who_was_captured_tries_to_reach_it() -> None:
    script = beat(Script(), 0, 1000, 2, 3).at(1000).kill(1)
    for time in range(2000, 8000, 100):
        script.at(time).append(2, 3, 3, (1, 1)).result(3, 2, 3, 1)
    assert missing(facts(script)) == []
    assert missing(facts(script, *refused(2500, 4500, 6500, by=1, to=3))) == [(1, "down", 1000, None)]


def test_while_nobody_leads_nobody_need_try_to_reach_a_leader_that_is_down() -> None:
    """Server 3 is elected 3.6 s after server 1 was killed, and connects to it, which has just been started again."""
    script = beat(Script(), 0, 1000, 2, 3).at(1000).kill(1)
    script.at(4600).ask(3, 2, 3).vote(2, 3, 3, 1)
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
        # Proxies take the connections of servers that do not run.
        "s4-ipv6-cowsql-0.22.1.pcap",
        "tls13-cowsql-0.22.1.dsb.pcapng",
    ],
)
def test_servers_are_down_from_when_they_were_killed_until_they_speak_again(file: str) -> None:
    """They need up to 1.5 s for that when they are started; who was killed in the last second is not told of."""
    log = captures.truth(captures.run_of(file))["orchestrator_events"]
    (found,) = analyze(PCAPS / file).clusters
    assert found.end is not None
    killed = [(e["node"], e["t"]) for e in log if e["what"] == "kill" and e["t"] < found.end.time_ns / 1e9 - 1]
    assert [(one.server, one.kind) for one in found.absences] == [(node, "down") for node, _ in killed]
    for absence, (node, time) in zip(found.absences, killed, strict=True):
        assert absence.begun.time_ns / 1e9 == pytest.approx(time, abs=0.1)
        started = [e["t"] for e in log if e["what"] == "start" and e["node"] == node and e["t"] > time]
        assert (absence.ended is not None) == bool(started)
        if absence.ended is not None:
            assert started[0] < absence.ended.time_ns / 1e9 < started[0] + 1.5


def test_who_loses_its_only_connections_to_a_server_that_goes_down_is_not_down() -> None:
    """Inside TLS only connections are to be seen; server 3 ran all the time, by the log of who started and killed."""
    report = analyze(PCAPS / "tls13-cowsql-0.22.1.pcap")
    found = [(one.kind, one.server, one.ended is None) for one in report.estimated[0].absences]
    assert found == [("down", "10.77.77.1", False), ("down", "10.77.77.2", True)]


def test_followers_are_not_down_when_their_only_peer_goes_down() -> None:
    """Followers are connected with the leader alone, so its death ends all their connections."""
    script = beat(Script(), 0, 3000, 2, 3).at(3000).kill(1)
    for time in range(5000, 8000, 100):
        script.at(time).append(2, 3, 3, (1, 1)).result(3, 2, 3, 1)
    (found,) = analyze(sealed(script.packets(), None, Sealing(TLS_1_3))).estimated
    assert {absence.server for absence in found.absences} <= {"10.0.0.1"}


def test_a_server_that_comes_back_behind_a_firewall_is_cut_off_from_then_on() -> None:
    """By the log of what was done it was stopped for 0.1 s; its next sign is the connection that it opens."""
    (found,) = analyze(SITUATIONS / "firewall-reject.pcap").clusters
    assert [(one.server, one.kind, one.ended is None) for one in found.absences] == [
        (2, "down", False),
        (2, "cut_off", True),
    ]


def test_a_server_is_not_down_from_when_a_peer_exited_just_before_it() -> None:
    """Server 2 exits at 1000 ms; its leader sends one more heartbeat to server 3, and exits at 1150 ms."""
    script = without_server_2(beat(Script(), 0, 1000, 2, 3).at(1000).kill(2), 1100, 1150).at(1150).kill(1)
    script.at(3000).ask(3, 2, 3, pre=1)
    assert [absence[2] for absence in missing(facts(script)) if absence[0] == 1] == [1150]


def test_a_leader_that_was_replaced_during_a_short_stall_was_hung() -> None:
    """By the log of the run, leader 2 was stopped for 2.5 s."""
    first = analyze(PCAPS / "s7-stall-canon-0.18.1.pcap").clusters[0].absences[0]
    assert (first.server, first.kind, first.seconds) == (2, "hung", pytest.approx(2.5, abs=0.1))
