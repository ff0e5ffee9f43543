"""What probes add to the traffic: members that run but do not replicate, or that have left."""

import pytest

from raft_dissect.capture.encoding import pcapng_file
from raft_dissect.values import Member
from raft_dissect.values.host import Load, Probe
from tests.support.build.absences import refused, without_server_2
from tests.support.build.heartbeats import beat
from tests.support.build.hosts import FOLLOWING, LEADING, RUNNING, THREE, address, host, inspected
from tests.support.build.scripts import Script, command
from tests.support.build.tcp_fields import sent_at
from tests.support.build.transformations import by_time, numbered
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA

WITH_STANDBY, WITH_SPARE = (*THREE, "standby"), (*THREE, "spare")


@pytest.fixture
def health(tmp_path):
    def line(facts, packets=(), seconds=10):
        path = tmp_path / "host.pcapng"
        path.write_bytes(b"".join(pcapng_file([inspected(facts), *packets, inspected(facts, seconds)], 1)))
        return run("health", str(path)).out

    return line


def test_the_leader_names_a_stand_by_that_runs_but_does_not_respond_to_it(health):
    line = health(host(1, WITH_STANDBY, {}), LEADING)
    assert line.startswith("healthy: ")
    assert "server node4, a stand-by, is running but does not respond to the leader: " in line


def test_a_stand_by_with_a_connection_but_no_messages_says_so(health):
    line = health(host(4, WITH_STANDBY, {}))
    assert line.startswith("unknown: server node4, a stand-by, receives no Raft messages")
    assert "MTU" in line


@pytest.mark.parametrize(
    ("facts", "packets", "seconds"),
    [
        pytest.param(host(1, WITH_STANDBY, {}), beat(Script(), 0, 10_000, 2, 3, 4).packets(), 10, id="it responds"),
        pytest.param(host(1, WITH_SPARE, {}), LEADING, 10, id="a spare gets no messages"),
        pytest.param(host(2, WITH_STANDBY, {}), FOLLOWING, 10, id="a follower cannot see it"),
        pytest.param(host(1, WITH_STANDBY, {}), beat(Script(), 0, 1000, 2, 3).packets(), 1, id="too short, leader"),
        pytest.param(host(4, WITH_STANDBY, {}), (), 2, id="too short, stand-by"),
        pytest.param(host(4, WITH_STANDBY, {1: "refused", 2: "refused"}), (), 10, id="no quorum"),
    ],
)
def test_a_silent_stand_by_is_named_only_where_its_messages_would_be_seen(health, facts, packets, seconds):
    assert "a stand-by" not in health(facts, packets, seconds)


def test_a_stopped_stand_by_is_to_be_checked_rather_than_removed(health):
    line = health(host(1, WITH_STANDBY, {4: "refused"}), LEADING)
    assert "run `sudo raft-dissect health` there" in line
    assert "remove" not in line


@pytest.mark.parametrize("outcome", ["refused", "timeout"])
def test_only_an_absent_non_voter_may_have_left(health, outcome):
    assert "remove this spare from the cluster if it has left" in health(host(1, WITH_SPARE, {4: outcome}), LEADING)
    assert "remove" not in health(host(2, THREE, {3: outcome}), FOLLOWING)


def test_a_peer_that_is_down_is_to_be_inspected(health):
    """Its daemon may run outside the cluster, or be unable to start."""
    packets = numbered(
        by_time([*without_server_2(Script(), 0, 10_000).packets(), *sent_at(*refused(1000, 5000, 9000))])
    )
    assert "node2 is down: start it, or run `sudo raft-dissect health` there" in health(host(1), packets)


def test_a_duplicate_address_is_not_simply_to_be_restored(health):
    line = health(host(2, has_address=False, is_duplicate=True))
    assert "because duplicate address detection failed; find the other host" in line
    assert "restore" not in line


def test_a_joining_server_names_the_firewall_that_keeps_it_out(health):
    facts = host(2, members=(Member(address(1), None),), configuration_index=None, is_joining=True)
    line = health(facts._replace(probes=(Probe(address(1), "rejected"),)))
    assert "server 10.0.0.1 cannot be reached from server 10.0.0.2: open port 9001 in the firewall" in line
    assert "old member" not in line


def rejecting(*entries, last):
    """For 4 s, server 3 rejects every request, and leader 1 does not go back."""
    script = Script()
    for time in range(0, 4001, 500):
        script.at(time).append(1, 2, 2, (2, 57)).result(2, 1, 2, 57)
        script.append(1, 3, 2, (2, 56), *entries).result(3, 1, 2, last, rejected=56)
    return script.packets()


def test_the_leader_names_a_member_that_was_reinstalled_without_being_removed(health):
    line = health(host(1, THREE, {}), rejecting(command(2), last=0), 4)
    assert "server node3 has an empty log, and is not catching up: check whether it was reinstalled" in line
    assert "2/3 voters up; one more failure loses quorum" in line


def test_a_follower_that_rejects_only_heartbeats_may_be_installing_a_snapshot(health):
    line = health(host(1, THREE, {}), rejecting(last=0), 4)
    assert "server node3 is not up to date: if that lasts, check its disk" in line


def test_a_follower_with_a_full_disk_is_not_told_to_wait(health):
    line = health(host(3, THREE, {}, free_bytes=0), rejecting(command(2), last=50), 4)
    assert line.rstrip().endswith("free some space, but delete nothing in the data directory")


@pytest.mark.parametrize(("outcome", "is_taken"), [("stalled", True), ("refused", False)])
def test_a_stopped_server_is_told_if_its_port_is_in_use(health, outcome, is_taken):
    line = health(host(1, ("voter",), {1: outcome}, process=None, has_address=True))
    assert ("another program listens at its address: run `ss -tlnp`" in line) == is_taken


def _slow_voter():
    """Server 3 acknowledges each of three entries after 800 ms."""
    script = Script()
    for index in range(1, 4):
        script.at(1000 * index).append(1, 2, 2, (2, index), command(2)).append(1, 3, 2, (2, index), command(2))
        script.result(2, 1, 2, index + 1).at(1000 * index + 800).result(3, 1, 2, index + 1)
        for follower in (2, 3):
            script.append(1, follower, 2, (2, index + 1)).result(follower, 1, 2, index + 1)
    return script.packets()


def test_a_leader_that_is_short_of_cpu_time_calls_no_voter_slow(health):
    starved = RUNNING._replace(load=Load(waiting_percent=60))
    assert "per write" not in health(host(1, THREE, {}, process=starved), _slow_voter(), 4)


def test_a_voter_that_is_repeatedly_slow_is_named(health):
    line = health(host(1, THREE, {}), _slow_voter(), 4)
    milliseconds = line.partition("server node3 takes ")[2].partition(" ms per write: check its disk")[0]
    assert float(milliseconds) == pytest.approx(800, abs=10)


def recorded(name):
    return run("health", str(TEST_DATA / f"services/{name}.pcapng.xz")).out


def test_a_server_that_accepts_a_connection_after_a_refused_probe_is_no_longer_down():
    """The only voter is in a restart loop, and listens again 1.2 s after the last probe of this spare."""
    line = recorded("back-after-probe")
    assert line.startswith("unknown: server 10.77.0.2 restarted")
    assert "quorum" not in line


def test_a_leader_that_has_lost_both_followers_says_that_it_cannot_commit():
    """One follower is paused and the other unplugged. With a network latency of 2 s, it steps down after a minute."""
    assert "10.77.0.1 is leader, but too few voters respond for it to commit" in recorded("leader-without-voters")
