"""A fault that turns into another: a shutdown, a power cycle, or a hang that ends with a kill.

The captures are from `health --write` on encrypted go-dqlite clusters. A power cycle discards all sockets of a host.
"""

from raft_dissect import analyze
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA


def test_a_host_that_was_shut_down_is_not_said_to_refuse_connections():
    """At the leader. 10.77.0.2 stops, and loses its link 4 s later."""
    (finding,) = _alarms("host-shut-down")
    assert "its host refused connections, and its address has been unreachable" in finding.text
    line = run("health", _path("host-shut-down")).out
    assert "server 10.77.0.2 stopped, and its host is now unreachable" in line
    assert "start it" not in line
    assert "process not running" not in run("report", _path("host-shut-down")).out


def test_a_power_cycle_is_no_firewall():
    """At the leader. 10.77.0.2 is off for 9 s, and resets a retransmission 3 s after its first packet."""
    assert [(found.kind, bool(found.ended)) for found in _alarms("power-cycle.at-leader")] == [("server_gone", True)]


def test_a_power_cycle_behind_a_stateful_firewall_is_no_flapping_link():
    """At the leader of an LXD cluster whose hosts drop invalid packets, as ufw does. Server 1 is off for 15 s."""
    assert [found.kind for found in _alarms("power-cycle.stateful")] == ["server_gone"]


def test_a_firewall_that_drops_only_the_old_connections_of_a_rebooted_host_has_no_closed_port():
    """At the new leader. With `nf_conntrack_tcp_loose=0`, its old connection to 10.77.0.3 is never reset."""
    kinds = {found.kind for found in _alarms("power-cycle.strict")}
    assert kinds == {"no_leader", "server_gone", "server_down", "connections_dropped"}


def test_a_forgotten_connection_that_still_retransmits_does_not_cut_off_a_follower():
    """10.77.0.3 has followed again for 18 s when a former client connection retransmits, just before the end."""
    assert run("health", _path("power-cycle.strict")).out.startswith("healthy")


def test_a_period_without_a_leader_that_is_over_does_not_read_as_current():
    assert "; earlier, no leader for" in run("health", _path("power-cycle.strict")).out


def test_a_late_reset_of_an_old_connection_shows_no_running_process():
    """At a follower. The host of 10.77.0.3 is back after 17 s, but nothing starts the server."""
    assert ("server_down", "10.77.0.3") in {(f.kind, f.servers[0]) for f in _alarms("power-cycle.not-started")}


def test_a_member_that_was_only_overheard_is_back_once_it_sends_a_request():
    """At a follower, which saw the leader's flooded attempts. 10.77.0.2 restarts, and asks it for the leader."""
    assert [(found.kind, bool(found.ended)) for found in _alarms("power-cycle.bystander")] == [("server_gone", True)]


def test_a_host_that_sends_between_two_overheard_outages_has_no_blocked_link():
    """At a follower. 10.77.0.2 is off twice for 9 s."""
    assert [(found.kind, bool(found.ended)) for found in _alarms("power-cycle.twice")] == [("server_gone", True)]


def test_a_hang_stays_reported_after_the_process_was_killed():
    """At the leader. 10.77.0.2 is paused for 12 s."""
    found = {(finding.kind, bool(finding.ended)) for finding in _alarms("hung-then-killed")}
    assert found == {("silent_follower", True), ("server_down", False)}


def test_a_kill_does_not_resolve_a_hang():
    ends = [e for e in run("events", "--json", _path("hung-then-killed")).records if e["event"] == "finding_ended"]
    assert [event["superseded_by"] for event in ends] == ["server_down"]


def _path(name):
    return str(TEST_DATA / f"services/{name}.pcapng.xz")


def _alarms(name):
    return [finding for finding in analyze(_path(name)).findings if finding.severity != "note"]
