"""The first findings for clusters with one fault each. The README beside the captures describes the faults."""

from __future__ import annotations

from functools import cache
from ipaddress import IPv4Address
from typing import TYPE_CHECKING

import pytest

from raft_dissect import analyze
from raft_dissect.capture import open_capture
from raft_dissect.results.condition import conditions
from raft_dissect.values import Packet
from tests.support.build.heartbeats import beat
from tests.support.build.scripts import PORT, Script
from tests.support.build.tls_captures import sealed
from tests.support.build.transformations import numbered
from tests.support.paths import PCAPS, SITUATIONS

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect import Report

EXPECTED_TEXT = {
    "firewall-one-way": ("lost_one_way", "from server 10.77.0.2 to server 1", "other direction works"),
    "cut-one-way": ("lost_one_way", "from server 10.77.0.1 to server 2", "have not been", "other direction works"),
    "old-backup": ("lost_entries", "Server 2", "without 64 entries"),
    "firewall-reject": ("firewall", "to server 2", "A firewall has rejected", "ICMP errors from 10.77.0.2"),
    "unplugged-same-network": ("server_gone", "10.77.0.2", "acknowledges nothing", "ARP", "loses quorum"),
    "unplugged-other-network": (
        "server_gone",
        "10.78.3.3",
        "acknowledges nothing",
        "10.77.0.9 reports",
        "loses quorum",
    ),
    "unplugged-other-network-silent": ("server_gone", "10.78.3.3", "acknowledges nothing", "loses quorum"),
    "dead-member-half-open": ("server_gone", "10.77.0.2", "acknowledges nothing", "loses quorum"),
    "cable-pulled": ("no_leader", "1.66 s", "leader 1 was unreachable for 8.28 s", "Server 3 then became leader"),
    "mtu": ("large_packets_lost", "10.77.0.1 to server 2", "1.41 KiB", "smaller ones arrive"),
    "far-apart": ("slow_votes", "310 ms", "Elections time out"),
    "hung-leader": ("no_leader", "process of leader 10.77.0.2 hung for 8", "Server 1 then became leader"),
    "lxd-leader-killed": ("server_down", "Server 1 has been down", "loses quorum"),
    "crash-loop": ("restart_loop", "Server 2", "5 restarts", "about 1"),
    "snapshot-loop": ("repeated_snapshots", "takes 7.2", "resends it after 80", "16 (938 KiB)", "installed: 1"),
    "other-history": ("silent_follower", "Server 2", "last index 24", "still sends TCP ACKs"),
    "two-voters": ("server_down", "Server 1 has been down", "refuses connections"),
    "four-voters": ("no_leader", "servers 1 and 3 are down", "A quorum needs 3 of the 4 servers"),
    "quorum-lost-known-voters": ("no_leader", "servers 1 and 2 are down", "needs 2 of the 3 voters", "4 and 5"),
    "one-of-three-alone": (
        "peers_down",
        "No leader is visible from server 10.77.0.1",
        "10.77.0.2 and 10.77.0.3 are down",
    ),
    "tls-two-of-three-down": ("no_leader", "2 of the 3", "servers 10.77.0.1 and 10.77.0.3 are down"),
    "tls-unplugged": ("server_gone", "10.77.0.2", "acknowledges nothing", "loses quorum"),
    "joint-restarts": ("no_leader", "2 of the 3", "servers 1 and 2 were down", "Server 3 then became leader"),
    "same-id": ("two_hosts", "server 1", "10.77.0.1", "10.77.0.4"),
    "member-moved.leader": ("server_moved", "Server 2", "at 10.77.0.22:9000", "to 10.77.0.2:9000", "nothing responds"),
    "member-moved.moved": ("server_moved", "Server 2", "at 10.77.0.22:9000", "to 10.77.0.2:9000", "nothing responds"),
    "handover": ("server_down", "10.77.0.2", "loses quorum"),
    "leader-removed": ("no_leader", "(server 10.77.0.1) was removed at index 20"),
    "leader-demotes-itself": ("no_leader", "(server 1) was demoted to non-voter at index 15"),
}
"""By capture: the kind of the first finding, and what it must name."""


@cache
def report(name: str) -> Report:
    (file,) = SITUATIONS.glob(f"{name}.pcap*")
    return analyze(file)


@pytest.mark.parametrize("name", EXPECTED_TEXT)
def test_the_first_finding_names_the_cause(name: str) -> None:
    kind, *words = EXPECTED_TEXT[name]
    first = report(name).findings[0]
    assert first.kind == kind
    assert [word for word in words if word not in first.text] == []


def test_an_ongoing_outage_is_listed_before_a_finished_election() -> None:
    down, election = report("lxd-leader-killed").root_causes[:2]
    assert (down.kind, down.ended, election.kind) == ("server_down", None, "no_leader")
    assert election.text == "No leader for 6.08 s: leader 1 went down. Server 3 then became leader in term 2."


@pytest.mark.parametrize("name", [name for name in EXPECTED_TEXT if name != "lxd-leader-killed"])
def test_effects_are_not_listed_as_further_root_causes(name: str) -> None:
    cluster = [cause for cause in report(name).root_causes if cause.severity != "note"]
    assert len(cluster) == 1


def test_a_server_that_hung_and_deposed_the_leader_is_reported_for_both() -> None:
    hung, unseated = report("hung-follower").findings[:2]
    assert "Server 2 was hung for 7.9 s" in hung.text
    assert "server 2 rejoined after 7.9 s and requested votes, which disrupted leader 1" in unseated.text
    assert "pre-vote" in unseated.advice


def test_a_frozen_host_is_back_when_it_sends_and_not_when_tcp_reaches_it_again() -> None:
    """It was frozen for 9.01 s, and its leader had sent a heartbeat up to 0.1 s before."""
    (absence,) = report("paused-machine").clusters[0].absences
    assert absence.seconds == pytest.approx(9.01, abs=0.2)
    gone, unseated = report("paused-machine").findings[:2]
    assert (gone.kind, unseated.kind) == ("server_gone", "no_leader")
    assert "requested votes, which disrupted leader 2" in unseated.text


def test_leaderless_periods_are_detected_inside_tls() -> None:
    """Each runs from the last heartbeat, up to 0.1 s before the leader was stopped, to the next logged election."""
    facts = report("tls-leader-stalls").estimated[0]
    found = [(item.leader, time.seconds) for item, time in zip(facts.leaders, facts.leaderless, strict=False)]
    assert found == [("10.77.0.2", pytest.approx(3.2, abs=0.1)), ("10.77.0.3", pytest.approx(3.13, abs=0.1))]
    assert [cause.kind for cause in report("tls-leader-stalls").root_causes] == ["no_leader"] * 2


def test_a_snaplen_that_keeps_the_record_headers_is_enough_for_tls() -> None:
    """The truncated bytes are encrypted anyway."""
    with open_capture([str(SITUATIONS / "tls-leader-stalls.pcap")]) as capture:
        cut = [item._replace(data=item.data[:128]) for item in capture if isinstance(item, Packet)]
    assert [finding.text for finding in analyze(cut).findings] == [
        finding.text for finding in report("tls-leader-stalls").findings
    ]


def test_a_forward_clock_jump_is_not_a_leaderless_period_inside_tls() -> None:
    with open_capture([str(SITUATIONS / "tls-joined-late.pcap")]) as capture:
        packets = [item for item in capture if isinstance(item, Packet)]
    middle, hour = packets[len(packets) // 2].time_ns, 3600 * 10**9
    found = analyze([packet._replace(time_ns=packet.time_ns + hour * (packet.time_ns > middle)) for packet in packets])
    assert {leader.leader.host for leader in found.sealed[0].leaders} == {"10.77.0.1"}
    assert found.findings == ()


def part_of(name: str, is_captured: Callable[[bytes], bool]) -> Report:
    """The report for a subset of the packets."""
    with open_capture([str(SITUATIONS / f"{name}.pcap")]) as capture:
        return analyze(numbered([item for item in capture if isinstance(item, Packet) and is_captured(item.data)]))


def at_host(name: str, host: str) -> Report:
    """The report for a capture taken on one host."""
    address = IPv4Address(host).packed
    return part_of(name, lambda data: address in (data[26:30], data[30:34]))


@pytest.mark.parametrize(
    ("name", "host", "expected"),
    [
        ("quorum-lost-known-voters", "10.77.0.3", "servers 1 and 2 are down. A quorum needs 2 of the 3 voters"),
        ("four-voters", "10.77.0.2", "servers 1 and 3 are down. A quorum needs 3 of the 4 servers"),
    ],
)
def test_the_last_running_server_shows_that_no_leader_is_possible(name: str, host: str, expected: str) -> None:
    assert expected in at_host(name, host).findings[0].text


@pytest.mark.parametrize(("name", "host"), [("mtu", "10.77.0.2"), ("tls-unplugged", "10.77.0.2")])
def test_a_follower_without_heartbeats_does_not_prove_that_there_is_no_leader(name: str, host: str) -> None:
    """It sees two of the three servers, and the other two keep working."""
    assert "no_leader" not in [finding.kind for finding in at_host(name, host).findings]


def test_a_capture_of_only_the_packets_to_servers_blames_no_firewall() -> None:
    """As with `tcpdump dst port 9000`, the resets of a host that refuses connections are not captured."""
    port = (9000).to_bytes(2, "big")
    broken, one_way = part_of("crash-loop", lambda data: data[36:38] == port).findings
    assert (broken.kind, one_way.kind) == ("broken_connections", "one_way")
    assert "In between, server 1 could not connect to server 2" in broken.text
    assert "log of server 2" in broken.advice
    assert "firewall" not in broken.advice


def test_inside_tls_a_capture_of_only_the_packets_to_servers_gives_no_verdict() -> None:
    port = (9443).to_bytes(2, "big")
    report = part_of("tls-two-of-three-down", lambda data: data[36:38] == port)
    assert [finding.kind for finding in report.findings] == ["one_way"]
    assert [found.state for found in conditions(report)] == ["unknown"]


def test_inside_tls_undisturbed_heartbeats_are_healthy_without_their_acks() -> None:
    packets = sealed(beat(Script(), 0, 10_000, 2, 3).packets(), None)
    port, begin_ns = PORT.to_bytes(2, "big"), packets[0].time_ns + 1_000_000_000
    kept = [packet for packet in packets if packet.data[36:38] == port and packet.time_ns > begin_ns]
    assert [found.state for found in conditions(analyze(numbered(kept)))] == ["healthy"]


@pytest.mark.parametrize("name", ["tls-unplugged", "crash-loop"])
@pytest.mark.parametrize("field", [slice(26, 30), slice(30, 34)], ids=["src host", "dst host"])
def test_a_capture_of_only_the_packets_from_or_to_one_host_gives_no_verdict(name: str, field: slice) -> None:
    report = part_of(name, lambda data: data[field] == IPv4Address("10.77.0.1").packed)
    assert "one_way" in [finding.kind for finding in report.findings]
    assert not report.all_clusters[0].absences
    assert [(found.state, found.next_step) for found in conditions(report)] == [("unknown", "capture both directions")]


@pytest.mark.parametrize("name", ["healthy-restart", "healthy-slow-way", "commit-time-healthy"])
def test_a_healthy_cluster_has_no_findings(name: str) -> None:
    assert {finding.severity for finding in report(name).findings} <= {"note"}


def test_the_placeholder_address_of_the_first_lxd_server_is_not_a_move() -> None:
    assert "server_moved" not in {finding.kind for finding in report("lxd-leader-killed").findings}


def test_a_link_that_is_blocked_after_all_partitions_have_healed_is_a_finding_of_its_own() -> None:
    """According to the run's log, server 2 dropped server 1's packets three seconds after the last partition."""
    findings = analyze(PCAPS / "s7-canon-0.18.1-pv.pcap").root_causes
    assert [finding.servers for finding in findings if finding.kind == "lost_one_way"] == [(2, 1)]
