"""Clusters with second addresses, NAT or asymmetric routes, in captures that begin after the handshakes."""

import socket

import pytest

from raft_dissect import analyze
from tests.drills.stored import Diagnosed
from tests.support.build import rewriting
from tests.support.build.absences import refused
from tests.support.build.hosts import host, write_inspected
from tests.support.build.notices import arp
from tests.support.build.scripts import Script
from tests.support.build.tcp_fields import sent_at
from tests.support.build.transformations import by_time, numbered
from tests.support.drive.command import run
from tests.support.paths import SITUATIONS, TEST_DATA

SERVICES = TEST_DATA / "services"


@pytest.mark.parametrize(
    ("name", "start"),
    [
        ("second-addresses.leader", "healthy: server 10.77.0.1 is leader (term 1); 3/3 voters up"),
        ("second-addresses.follower", "server 10.77.0.1 follows the leader, server 10.77.0.3;"),
        ("masquerade.follower", "server 10.77.0.1 follows the leader, server 10.77.0.3;"),
        ("masquerade.leader", "unknown: server 10.77.0.3 is leader, but Raft traffic comes from 10.77.0.254"),
    ],
)
def test_health_names_the_members_of_a_real_cluster_and_not_their_source_addresses(name, start):
    line = run("health", str(SERVICES / f"{name}.pcapng.xz")).out
    assert line.removeprefix("unknown: no fault found: ").startswith(start)


@pytest.mark.parametrize(
    ("sources", "addressed", "responding", "following"),
    [
        pytest.param({1: 101}, (2, 3), (2, 3), {2, 3}, id="leader"),
        pytest.param({2: 102}, (2, 3), (2, 3), {2, 3}, id="one follower"),
        pytest.param({2: 102, 3: 103}, (2, 3), (2, 3), set(), id="both followers"),
        pytest.param({2: 102}, (2, 3), (2,), set(), id="either follower may be the silent one"),
        pytest.param({2: 102}, (3,), (2,), set(), id="its requests are not captured"),
        pytest.param({}, (2, 3, 4), (2, 4), {2}, id="a new member is not the silent one"),
    ],
)
def test_responses_count_for_a_member_only_if_no_other_can_have_sent_them(
    tmp_path, sources, addressed, responding, following
):
    script = Script(handshakes=False)
    for server, source in sources.items():
        script.connect_from(server, source)
    for time in range(0, 10_000, 100):
        for follower in addressed:
            script.at(time).append(1, follower, 2, (1, 1))
        for follower in responding:
            script.at(time + 1).result(follower, 1, 2, 1)
    (record,) = run("health", "--json", write_inspected(tmp_path, host(1), script.packets())).records
    states = {member["name"]: member["state"] for member in record["members"]}
    assert states["node1"] == "leader"
    assert {number for number in (2, 3) if states[f"node{number}"] == "follower"} == following


ATTEMPTS = range(0, 10_000, 1000)


@pytest.mark.parametrize(
    "failures",
    [
        pytest.param(refused(*ATTEMPTS, by=3), id="its host refuses connections"),
        pytest.param([(time, arp(1, "10.0.0.1", "10.0.0.3")) for time in ATTEMPTS], id="its host is off"),
    ],
)
def test_a_follower_at_a_second_address_is_recognized_while_the_other_voter_is_down(tmp_path, failures):
    script = Script(handshakes=False).connect_from(2, 102)
    for time in range(0, 10_000, 100):
        script.at(time).append(1, 2, 2, (1, 1)).at(time + 1).result(2, 1, 2, 1)
    packets = numbered(by_time([*script.packets(), *sent_at(*failures)]))
    (record,) = run("health", "--json", write_inspected(tmp_path, host(1), packets)).records
    states = {member["name"]: member["state"] for member in record["members"]}
    assert (states["node2"], record["state"]) == ("follower", "degraded")


def test_a_follower_whose_packets_arrive_on_another_interface_is_not_blamed(tmp_path):
    """The leader never retransmits, so the follower's ACKs do reach it."""
    healthy = SITUATIONS / "tls-joined-late.pcap"
    (facts,) = analyze(healthy).all_clusters
    follower = next(server.host for server in facts.servers if server.name != facts.leaders[0].leader)
    blocks = [block for block in rewriting.read(healthy) if block.body[26:30] != socket.inet_aton(follower)]
    (record,) = run("health", "--json", str(rewriting.write(blocks, tmp_path / "asymmetric.pcapng"))).records
    assert (record["state"], record["missing"]) == ("unknown", [])


def test_a_member_notices_its_firewall_although_its_peers_connect_from_second_addresses():
    assert "inbound_failed" in Diagnosed(35623, "at1.probe.late").health["findings"]


@pytest.mark.parametrize(
    ("view", "clause"),
    [("35625-*/at2.probe.*", "10.77.0.1 refused connections"), ("35629-*/at2.probe.*", "unless a restart was planned")],
)
def test_one_exit_of_a_restart_loop_is_mentioned_once(view, clause):
    (capture,) = (TEST_DATA / "drills").glob(view)
    assert run("health", str(capture)).out.count(clause) == 1


def test_the_second_address_of_a_stopped_member_is_not_the_host_of_another():
    """10.77.0.2 also has 10.77.0.102, and is stopped. Large encrypted packets are left out."""
    findings = analyze(SERVICES / "second-addresses.restart.pcapng.xz").findings
    assert "address_conflict" not in [finding.kind for finding in findings]
    assert ("server_down", "10.77.0.2") in [(finding.kind, *finding.servers[:1]) for finding in findings]
