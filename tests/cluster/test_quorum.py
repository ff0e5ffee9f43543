"""Fault tolerance is claimed only where the voters are known, since a stand-by looks like a voter on the wire."""

import json

import pytest

from raft_dissect import analyze
from raft_dissect.results.condition import conditions
from tests.support.build.absences import refused
from tests.support.build.capture_files import pcap
from tests.support.build.scripts import Script
from tests.support.build.tcp_fields import sent_at
from tests.support.build.tls_captures import TLS_1_3, Sealing, sealed
from tests.support.build.transformations import by_time
from tests.support.drive.command import run
from tests.support.paths import SITUATIONS

VOTER, STANDBY, SPARE = 0, 1, 2


@pytest.fixture
def capture(tmp_path):
    """Five encrypted servers, of which the one on 10.0.0.2 is killed."""
    script = Script()
    for time in range(0, 10_000, 100):
        if time == 3000:
            script.at(time).kill(2)
        for follower in (2, 3, 4, 5) if time < 3000 else (3, 4, 5):
            script.at(time).append(1, follower, 2, (1, 1)).result(follower, 1, 2, 1)
    packets = [*sealed(script.packets(), None, Sealing(TLS_1_3)), *sent_at(*refused(*range(3500, 10_000, 1000)))]
    path = tmp_path / "five.pcap"
    path.write_bytes(pcap(*by_time(packets)))
    return str(path)


def test_without_roles_no_fault_tolerance_is_claimed(capture):
    found = json.loads(run("health", "--json", capture).out)
    assert (found["state"], found["may_fail"]) == ("degraded", None)


@pytest.mark.parametrize(
    ("voters", "state", "may_fail"),
    [((1, 2, 3), "degraded", 0), ((1, 3, 4), "healthy", 1), ((1, 2, 3, 4, 5), "degraded", 1)],
)
def test_a_member_list_decides_whether_the_missing_server_counts(capture, tmp_path, voters, state, may_fail):
    members = tmp_path / "cluster.yaml"
    roles = {number: VOTER if number in voters else STANDBY for number in range(1, 6)}
    members.write_text("".join(f"- Address: 10.0.0.{n}:9001\n  ID: {n}\n  Role: {role}\n" for n, role in roles.items()))
    found = json.loads(run("health", "--json", "--members", str(members), capture).out)
    assert (found["state"], found["may_fail"]) == (state, may_fail)


@pytest.mark.parametrize(("spare", "is_used"), [(2, True), (3, False)])
def test_a_list_is_out_of_date_if_its_spare_still_follows(capture, tmp_path, spare, is_used):
    """go-dqlite lists a new member as a spare for up to 30 s after its promotion. Server 2 no longer follows."""
    members = tmp_path / "cluster.yaml"
    roles = {number: SPARE if number == spare else VOTER for number in range(1, 6)}
    members.write_text("".join(f"- Address: 10.0.0.{n}:9001\n  ID: {n}\n  Role: {role}\n" for n, role in roles.items()))
    assert json.loads(run("health", "--json", "--members", str(members), capture).out)["voters_known"] is is_used


def test_a_cluster_without_a_leader_claims_no_fault_tolerance_although_all_voters_are_up():
    """A round trip takes 330 ms, and the election timeout is 300 ms."""
    (found,) = conditions(analyze(SITUATIONS / "far-apart.pcap"))
    assert (found.state, found.members.up, found.members.may_fail) == ("no_leader", 3, None)
