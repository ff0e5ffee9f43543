"""What a member's own host proves outranks what its traffic and its probes suggest."""

from functools import partial
from io import BytesIO

import pytest

from raft_dissect.api import analyze
from raft_dissect.capture.encoding import pcapng_file
from raft_dissect.results.condition import conditions
from raft_dissect.values.host import Load
from tests.support.build.hosts import FOLLOWING, LEADING, RUNNING, SECOND, host, inspected, write_inspected
from tests.support.build.packets import START
from tests.support.build.scripts import address
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA


@pytest.fixture
def capture(tmp_path):
    return partial(write_inspected, tmp_path)


def named(facts, *resolved):
    """The same facts, in a cluster whose members have DNS names that resolve to these hosts."""
    pairs = zip(facts.members, resolved, strict=True)
    members = tuple(m._replace(address=f"node{m.id}.test:9001", resolved=(f"10.0.0.{n}",)) for m, n in pairs)
    probes = tuple(probe._replace(address=m.address) for probe, m in zip(facts.probes, members, strict=True))
    return facts._replace(members=members, own=members[facts.own.id - 1], probes=probes)


def test_a_stopped_member_with_the_address_of_another_does_not_blame_it_for_its_own_refusal(capture):
    facts = host(1, probes={2: "refused"}, process=None, has_address=False, address_instead=address(2))
    line = run("health", capture(facts)).out
    assert "has the data of server node1, but the address of server node2" in line
    assert "refuses" not in line
    assert "quorum is probably lost" not in line
    assert "restore" not in line  # another host may have it


def test_swapped_dns_records_are_named_although_the_member_has_connections(capture):
    facts = named(host(1, probes={}, has_address=False, address_instead="node2.test:9001"), 2, 1, 3)
    line = run("health", capture(facts)).out
    assert "resolves to 10.0.0.2, which its host does not have, while the name of server node2 resolves to" in line
    assert "check DNS" in line


@pytest.mark.parametrize(
    ("probes", "fields", "is_named"),
    [
        (None, {}, True),
        ({1: "stalled"}, {}, True),
        ({}, {}, False),
        ({1: "stalled"}, {"load": Load(waiting_percent=60)}, False),
        ({1: "stalled"}, {"open_files": 64, "max_open_files": 64}, False),
    ],
)
def test_a_stuck_listen_queue_is_a_fault_unless_something_else_explains_it(capture, probes, fields, is_named):
    process = RUNNING._replace(listen_queue=15, load=Load())._replace(**fields)
    line = run("health", capture(host(1, ("voter",), probes, process=process))).out
    assert ("server node1 has stopped accepting connections (15 in its listen queue)" in line) == is_named


def test_one_long_wait_in_the_listen_queue_is_only_a_doubt():
    waiting = host(1, process=RUNNING._replace(listen_queue=1, load=Load()))
    items = [inspected(host(1)), *LEADING, inspected(host(1), 9.9), inspected(waiting, 10)]
    (found,) = conditions(analyze(BytesIO(b"".join(pcapng_file(items, 1)))))
    assert (found.state, found.has_doubts) == ("unknown", True)
    assert "slow to accept" in found.reason


def test_a_stopped_member_whose_port_is_taken_is_not_told_to_start(capture):
    line = run("health", capture(host(1, process=None, is_port_taken=True))).out
    assert "another program listens at its address" in line
    assert "start it" not in line


@pytest.mark.parametrize(
    ("voters", "when"),
    [(1, "the database may be unavailable"), (2, "the database may be unavailable"), (3, "can tolerate that")],
)
def test_the_advice_to_restart_a_voter_waits_only_for_a_tolerance_that_can_exist(capture, voters, when):
    process = RUNNING._replace(listen_queue=15, load=Load())
    assert when in run("health", capture(host(1, ("voter",) * voters, process=process))).out


@pytest.mark.parametrize(("age", "hint"), [(20, True), (200, False)])
def test_a_healthy_line_mentions_a_recent_start(capture, age, hint):
    done = run("health", capture(host(1, ("voter",), process=RUNNING._replace(started_ns=START - age * SECOND))))
    assert (done.code, "the process of server node1 started only" in done.out) == (0, hint)


def recorded(name):
    return run("health", str(TEST_DATA / f"services/{name}.pcapng.xz")).out


def test_a_leader_whose_firewall_sends_resets_is_not_said_to_lack_a_listener():
    """LXD's node1 rejects SYNs with `--reject-with tcp-reset`, so node3 cannot finish its restart."""
    line = recorded("leader-resets-syns")
    assert "server node1 listens, but its host resets the connections from server node3: check its firewall" in line
    assert "not listening" not in line


@pytest.mark.parametrize("name", ["lock-held.at-follower", "lock-held.at-spare", "failing-leader.at2"])
def test_a_member_whose_encrypted_statements_fail_does_not_report_that_all_is_well(name):
    """Another member holds a transaction open, or the leader cannot create a segment. Every write fails."""
    line = recorded(name)
    assert line.startswith("unknown: server ")
    assert "statements seem to have been failing" in line


def test_the_empty_results_of_lxd_are_not_taken_for_failures():
    """They have the same size. The leader's disk is slow, and no statement fails."""
    assert "failing" not in recorded("idle-slow-leader.at2")


def test_a_quorum_that_needs_a_lagging_voter_does_not_seem_to_work():
    """Server 2 is stopped, and the path to server 3 drops large packets. Every write times out."""
    assert "2/3 voters up, 1 lagging; commits wait for a lagging voter" in recorded("mtu-and-down")


@pytest.mark.parametrize(("role", "state"), [("voter", "degraded"), ("spare", "unknown")])
def test_two_names_with_one_address_are_named(capture, role, state):
    """A spare degrades no cluster, but the responses from that host may be its own."""
    roles = "voter", "voter", "voter", role
    line = run("health", capture(named(host(1, roles, {}), 1, 2, 3, 3), LEADING)).out
    assert "server node1 resolves node3.test:9001 and node4.test:9001 to the same host, 10.0.0.3" in line
    assert line.startswith(state)


def test_a_name_that_resolves_to_this_host_is_not_taken_for_a_second_address(capture):
    facts = named(host(1, probes={}, shadowed=("node3.test:9001",)), 1, 2, 1)
    line = run("health", capture(facts, LEADING)).out
    assert "to the same host, 10.0.0.1" in line
    assert "`ip address`" not in line


def test_a_failed_probe_of_a_name_shows_the_address_that_it_tried(capture):
    facts = named(host(2, probes={3: "timeout"}), 1, 2, 77)
    assert "and that 10.0.0.77 is its address" in run("health", capture(facts, FOLLOWING)).out


def test_a_paused_sole_voter_is_named_once(capture):
    line = run("health", capture(host(1, ("voter", "spare"), process=RUNNING._replace(is_paused=True)))).out
    assert ("is paused" in line, "is hung" in line) == (True, False)


def test_a_follower_that_its_own_list_calls_a_spare_does_not_vouch_for_the_cluster(capture):
    """The list is from the time of its join, and lacks the third voter."""
    line = run("health", capture(host(2, ("voter", "spare"), configuration_index=None), FOLLOWING)).out
    assert line.startswith("unknown: server node2 follows the leader, server node1, but its member list has it as a")


@pytest.mark.parametrize(("refusing", "kinds"), [((2,), []), ((2, 3), ["down", "down"])])
def test_a_spare_cannot_tell_why_one_voter_refuses_while_the_others_respond(capture, refusing, kinds):
    facts = host(4, ("voter", "voter", "voter", "spare"), dict.fromkeys(refusing, "refused"))
    assert [absence.kind for absence in analyze(capture(facts)).all_clusters[0].absences] == kinds


def test_a_member_that_gets_no_cpu_time_names_that_before_it_refers_to_the_others():
    """LXD's node3 led, until its cgroup was limited to 0.1 % of a CPU."""
    assert recorded("cpu-quota").startswith("unknown: a thread of server node3 waits for a CPU")
