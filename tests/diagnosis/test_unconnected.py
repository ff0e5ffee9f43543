"""A spare gets no Raft traffic, so only its connections show a leader that it is there. Server 1 leads."""

import pytest

from raft_dissect import analyze
from raft_dissect.commands.expectations import awaits_spare, needs_long_watch
from raft_dissect.commands.referral import with_probe_hint
from raft_dissect.results.condition import conditions
from tests.support.build.heartbeats import beat
from tests.support.build.hosts import RUNNING, THREE, host, write_inspected
from tests.support.build.scripts import Script, address
from tests.support.drive.command import run
from tests.support.drive.health import health
from tests.support.paths import TEST_DATA

_VOTERS = address(2), address(3)


def _check(path):
    """Whether the live check would continue, its state and its remarks."""
    report = analyze(path)
    found = conditions(report)
    (hinted,) = with_probe_hint(report, found)
    return awaits_spare(report, found), hinted.state, "; ".join(hinted.remarks)


@pytest.mark.parametrize(
    ("fields", "seconds", "continues", "is_mentioned"),
    [
        pytest.param({"peers": _VOTERS}, 10, True, True, id="unconnected"),
        pytest.param({"peers": _VOTERS}, 40, False, True, id="go-dqlite would have tried it"),
        pytest.param({"peers": (*_VOTERS, address(4))}, 10, False, False, id="connected"),
        pytest.param({"peers": (*_VOTERS, address(4)), "idle_spares": (address(4),)}, 10, True, False, id="idle"),
        pytest.param({"peers": _VOTERS, "callers": ("192.0.2.1:40000",)}, 10, False, False, id="perhaps behind NAT"),
        pytest.param({"peers": _VOTERS, "callers": ("127.0.0.1:40000",)}, 10, False, False, id="perhaps by a proxy"),
    ],
)
def test_a_leader_is_watched_until_it_tries_a_spare(tmp_path, fields, seconds, continues, is_mentioned):
    facts = host(1, (*THREE, "spare"), process=RUNNING._replace(**fields))
    path = write_inspected(tmp_path, facts, beat(Script(), 0, 1000 * seconds, 2, 3).packets(), seconds)
    is_awaiting, state, remarks = _check(path)
    assert (is_awaiting, state, "the leader has no connection with" in remarks) == (continues, "healthy", is_mentioned)


def test_a_new_connection_with_an_idle_spare_ends_the_watch():
    """go-dqlite with two healthy members. The spare's application runs no statement."""
    assert _check(TEST_DATA / "services/idle-spare.pcapng.xz")[:2] == (False, "healthy")


def test_one_refusal_by_a_spare_is_reported_and_ends_the_watch():
    """go-dqlite with two members. The spare was killed."""
    is_awaiting, state, remarks = _check(TEST_DATA / "services/spare-refuses-once.pcapng.xz")
    assert (is_awaiting, state, "refused the leader's connection" in remarks) == (False, "healthy", True)


def test_a_spare_that_accepts_the_leaders_connection_but_opens_none_is_mentioned():
    """go-dqlite with two members. The spare's firewall drops its outbound connections, so all its writes fail."""
    is_awaiting, _, remarks = _check(TEST_DATA / "services/spare-never-connects.pcapng.xz")
    assert (is_awaiting, "reaches server 10.77.0.2, but has seen no connection from there" in remarks) == (True, True)


def test_the_fault_of_a_standby_does_not_end_the_watch_while_a_voter_is_unexplained():
    """go-dqlite with four members. The leader's link to the stand-by is blocked, and a voter was killed afterwards."""
    report = analyze(TEST_DATA / "services/voter-refuses-once.pcapng.xz")
    (found,) = conditions(report)
    assert (found.state, needs_long_watch(report, (found,))) == ("degraded", True)


def test_a_voter_is_missing_if_the_leaders_kernel_keeps_retransmitting_to_it():
    """The follower's link went down 3 s before the check, whose trace cannot be matched to the retransmissions."""
    line = run("health", str(TEST_DATA / "services/follower-just-unplugged.pcapng.xz")).out
    assert line.startswith("degraded: server 10.77.0.3 is leader (term 1); 2/3 voters up")
    assert "server 10.77.0.2 is unresponsive" in line


def test_an_offline_mark_does_not_end_the_watch_while_the_connection_to_that_voter_is_stuck():
    """LXD with three members. The link between the leader and one follower has been blocked for half a minute."""
    report = analyze(TEST_DATA / "services/marked-and-stuck.pcapng.xz")
    (found,) = conditions(report)
    assert (found.state, needs_long_watch(report, (found,))) == ("degraded", True)


def test_an_only_voter_without_any_connection_is_not_healthy():
    """go-dqlite with two members. The voter has been in the wrong VLAN for 40 s, and all writes at the spare fail."""
    done = run("health", str(TEST_DATA / "services/only-voter-cut-off.pcapng.xz"))
    assert (done.code, "it has no connection with server 10.77.0.2; check its link" in done.out) == (12, True)


def test_the_writes_of_an_only_voter_are_judged_while_it_fails_to_reach_its_spare():
    """go-dqlite with two members. The spare rejects connections, and the logs show that all writes succeed."""
    record = health(str(TEST_DATA / "services/only-voter.spare-firewalled.pcapng.xz"))
    assert (record["writes_succeed"], "no write was seen" in record["remarks"]) == (True, False)
