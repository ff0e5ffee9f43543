"""Recent restarts, slow writes and lag keep an inspected member from reporting `healthy`. Server 1 leads."""

import re
from functools import partial

import pytest

from raft_dissect.values.host import ServerProcess
from tests.support.build.absences import refused, without_server_2
from tests.support.build.heartbeats import beat
from tests.support.build.hosts import FOLLOWING, LEADING, RUNNING, SECOND, THREE, host, write_inspected
from tests.support.build.packets import START
from tests.support.build.scripts import Script, command
from tests.support.build.tcp_fields import sent_at
from tests.support.build.transformations import by_time, numbered
from tests.support.drive.command import run
from tests.support.drive.health import health, states


@pytest.fixture
def capture(tmp_path):
    return partial(write_inspected, tmp_path)


def _restarted(seconds, stop=1000):
    """The traffic at the leader. Server 2 stops at `stop` ms, refuses one connection, and is back after a second."""
    script = without_server_2(beat(Script(), 0, stop, 2, 3).at(stop).kill(2), stop, stop + 1000)
    beat(script, stop + 1000, seconds * 1000, 2, 3)
    return numbered(by_time([*script.packets(), *sent_at(*refused(stop + 500))]))


@pytest.mark.parametrize(
    ("stop", "doubt"), [(0, "refused connections"), (1000, "restarted")], ids=["down at the start", "restarted"]
)
def test_a_voter_that_has_just_returned_rules_out_healthy_until_it_has_stayed(capture, stop, doubt):
    file = capture(host(1, probes={}), _restarted(5, stop), seconds=5)
    done = run("health", file)
    assert (done.code, f"server node2 {doubt}" in done.out) == (12, True)
    assert run("health", "--local", file).code == 0
    assert run("health", capture(host(1, probes={}), _restarted(13, stop), seconds=13)).code == 0


def test_a_voter_that_has_just_closed_its_connection_rules_out_healthy(capture):
    """It is too early for an absence, and the voter's last response is still recent."""
    script = beat(Script(), 0, 4000, 2, 3).at(4000).kill(2)
    line = run("health", capture(host(1), script.packets(), seconds=4.1)).out
    assert line.startswith("unknown: ")
    assert "but server node2 restarted or disconnected" in line


@pytest.mark.parametrize(
    ("at", "roles", "packets"),
    [(1, THREE, LEADING), (2, THREE, FOLLOWING), (1, ("voter",), ()), (4, (*THREE, "spare"), ())],
    ids=["leader", "follower", "single member", "spare"],
)
def test_a_process_that_has_just_started_may_be_in_a_restart_loop(capture, at, roles, packets):
    def started(seconds):
        return capture(host(at, roles, process=ServerProcess(START + seconds * SECOND)), packets)

    young = run("health", "--local", started(4))
    assert (young.code, "started only 6 s ago" in young.out) == (12, True)
    assert not re.search("^healthy|no fault", run("health", started(4)).out)
    assert run("health", "--local", started(-1)).code == 0


def _writes(followers, *latencies, together=1):
    """Every second, the leader sends `together` entries, 20 ms apart. A latency of None is never over."""
    script, last, stored = Script(), 1, 1
    for number, latency in enumerate((5, 5, 5, 5, *latencies)):
        for step in range(together):
            time, previous, last = 1000 * number + 20 * step, (2 if last > 1 else 1, last), last + 1
            for follower in followers:
                script.at(time).append(1, follower, 2, previous, command(2, 4096))
        for step in range(together * (latency is not None)):
            stored += 1
            for follower in followers:
                script.at(1000 * number + latency + 20 * step).result(follower, 1, 2, stored)
        for follower in followers:
            script.at(1000 * number + 900).append(1, follower, 2, (2, last)).result(follower, 1, 2, stored)
    return numbered(by_time(script.packets()))


@pytest.mark.parametrize(
    ("latencies", "together", "text", "is_blamed"),
    [
        ((679,), 1, "but one write took 67", False),
        ((679,), 5, "but one write took 67", False),  # one stall delays all writes in flight
        ((None,), 1, "but a request has been waiting for", False),
        ((679, 679), 1, "but its latest writes took 67", True),
        ((679, 5, 5, 5), 1, "no fault found", False),
    ],
)
def test_a_follower_suspects_its_disk_only_from_the_second_slow_write(capture, latencies, together, text, is_blamed):
    file = capture(host(2, probes={}), _writes([2], *latencies, together=together), seconds=4.1 + len(latencies))
    line = run("health", file).out
    assert (text in line, "disk" in line) == (True, is_blamed)


@pytest.mark.parametrize(("at", "followers"), [(1, [2, 3]), (2, [2])], ids=["leader", "follower"])
@pytest.mark.parametrize(("count", "code"), [(0, 0), (1, 12), (5, 10)])
def test_local_is_not_healthy_while_its_writes_are_slow(capture, at, followers, count, code):
    assert run("health", "--local", capture(host(at), _writes(followers, *[679] * count), 4 + count)).code == code


def test_a_stand_by_that_has_rejected_entries_is_named_until_it_has_caught_up(capture):
    script = beat(Script(), 0, 3000, 2, 3)
    script.at(3000).append(1, 4, 2, (1, 1)).result(4, 1, 2, 0, rejected=1)
    record = health(capture(host(1, (*THREE, "standby")), script.packets(), seconds=3))
    assert (record["state"], record["catching_up"], states(record)[3]) == ("healthy", [4], "lagging")


@pytest.mark.parametrize("reads_requests", [True, False])
@pytest.mark.parametrize(
    ("seconds", "text"), [(4, "unknown: .* server node4 has been lagging"), (8, "healthy: .* still catching up")]
)
def test_a_stand_by_that_is_far_behind_rules_out_healthy_until_it_is_named(capture, reads_requests, seconds, text):
    """It acknowledges entries that were sent long before. A capture that begins within a request cannot read those."""
    script = Script()
    for number in range(4 * seconds):
        for follower in (2, 3, 4)[: 2 + reads_requests]:
            script.at(250 * number).append(1, follower, 2, (2, 100 + number), command(2))
        script.result(2, 1, 2, 101 + number).result(3, 1, 2, 101 + number).result(4, 1, 2, 40 + number // 2)
    assert re.match(text, run("health", capture(host(1, (*THREE, "standby")), script.packets(), seconds)).out)


@pytest.mark.parametrize(("at", "packets"), [(1, LEADING), (2, FOLLOWING)], ids=["leader", "follower"])
@pytest.mark.parametrize(("stalls", "state"), [((700,), "unknown"), ((700, 700), "degraded")])
def test_a_host_names_its_disk_only_from_the_second_blocked_write(capture, at, packets, stalls, state):
    line = run("health", capture(host(at, process=RUNNING._replace(slow_appends_ms=stalls)), packets)).out
    assert (line.startswith(state), "disk" in line, "no fault" in line) == (True, state == "degraded", False)


def test_a_stand_by_that_has_just_returned_leaves_the_cluster_healthy(capture):
    third_voter = Script()
    for time in range(0, 5000, 100):
        third_voter.at(time).append(1, 4, 2, (1, 1)).result(4, 1, 2, 1)
    packets = numbered(by_time([*_restarted(5), *third_voter.packets()]))
    assert run("health", capture(host(1, ("voter", "standby", "voter", "voter")), packets, seconds=5)).code == 0
