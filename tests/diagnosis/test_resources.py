"""Servers that run, but lack CPU time, disk throughput or bandwidth. The captures are from real `health --write`."""

import pytest

from raft_dissect import analyze
from raft_dissect.commands.expectations import awaits_write, began_late, sees_all_it_can
from raft_dissect.observed.activity import Activity
from raft_dissect.observed.leader_requests import LeaderRequests
from raft_dissect.observed.observations import Observations, ObservedConnection, TlsRecord
from raft_dissect.results.condition import conditions
from raft_dissect.values import Endpoint, Place
from raft_dissect.values.host import Load
from tests.support.build.heartbeats import beat
from tests.support.build.hosts import FOLLOWING, LEADING, RUNNING, host, write_inspected
from tests.support.build.scripts import Script
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA


def line(name):
    return run("health", str(TEST_DATA / f"services/{name}.pcapng.xz")).out


@pytest.mark.parametrize("member", [1, 2, 3])
def test_every_member_names_the_server_whose_event_loop_is_blocked(member):
    """LXD's node1 executes an endless query. Its TLS proxy still responds to probes, and node2 has replaced it."""
    (record,) = run("health", "--json", str(TEST_DATA / f"services/endless-query.at{member}.pcapng.xz")).records
    assert (record["state"], [found["server"] for found in record["missing"]]) == ("degraded", ["10.77.0.1"])
    assert ("expensive statements" in record["next_step"]) == (member == 1)


def test_a_spare_does_not_take_a_tls_handshake_for_a_working_voter():
    """The only voter's file system is frozen, and every write fails."""
    assert line("frozen-sole-voter").startswith("unknown: server 10.77.0.1 completes TLS handshakes, but does not")


@pytest.mark.parametrize(("seconds_apart", "expected"), [(0.001, 1), (10, 0)])
def test_the_pongs_of_an_event_websocket_are_no_unanswered_request(seconds_apart, expected):
    """In LXD 5.0.2, each pong is a TLS record of 32 bytes, like each of the three writes of a new dqlite client."""
    ends = Endpoint("10.0.0.3", 43306), Endpoint("10.0.0.1", 8443)
    connection, requests = ObservedConnection(Observations(), *ends, Activity(), Activity()), LeaderRequests()
    connection.accepted = Place(1, 1)
    connection.served.note(2, 2, 0)
    places = (Place(int((1 + number * seconds_apart) * 1e9), 3 + number) for number in range(3))
    requests.take_records(TlsRecord(connection, True, 32, place, True) for place in places)
    assert len(requests.unanswered()) == expected


def test_both_voters_with_frozen_file_systems_are_named():
    said = line("frozen-followers")
    assert said.startswith("no leader: 1/3 voters up; quorum needs 2; servers 10.77.0.2 and 10.77.0.3 are hung: bring")


def test_a_leader_that_is_saturated_by_reads_is_not_healthy():
    """Three clients repeat a query of 1 s. Transactions time out after 3 s, although each commit is fast."""
    assert line("slow-queries").startswith("unknown: server node1 is leader, but statements repeatedly waited")


def test_a_starved_lxd_is_not_taken_for_one_with_slow_timers():
    """The only voter has a CPU quota of 0.3 %, and every write fails."""
    assert line("starved-sole-voter").startswith("unknown: server node1 is leader, but its heartbeats paused")


def test_a_stopped_voter_does_not_hide_the_slow_disk_of_another():
    """Server 3 is killed, and the disk of server 2 is limited to 3 IOPS."""
    said = line("slow-and-down")
    assert "server 10.77.0.3 is down" in said
    assert "check the disks and the load of servers 10.77.0.2" in said


def test_a_saturated_link_is_not_taken_for_a_slow_disk():
    """The leader can send 1 Mbit/s, and each write has 30 kB."""
    said = line("saturated-link")
    assert "bandwidth" in said
    assert "persist" not in said


@pytest.mark.parametrize(
    ("fields", "hint"),
    [
        ({"process": RUNNING._replace(load=Load(waiting_percent=60))}, "waits for a CPU 60 %"),
        ({"process": RUNNING._replace(load=Load(running_percent=95))}, "uses 95 % of a CPU"),
        ({"process": RUNNING._replace(load=Load(major_faults=500))}, "500 major page faults"),
        ({"process": RUNNING._replace(snapshot_bytes=200 << 20)}, "snapshot of 200 MiB"),
        ({"free_bytes": 10 << 20}, "only 10 MiB"),
    ],
)
def test_load_explains_trouble_but_is_no_fault(tmp_path, fields, hint):
    assert hint in run("health", write_inspected(tmp_path, host(1, probes={1: "stalled"}, **fields))).out
    working = run("health", write_inspected(tmp_path, host(1, **fields), LEADING))
    assert (working.code, hint in working.out) == (0, False)


def test_a_sole_voter_that_hardly_gets_a_cpu_is_not_healthy(tmp_path):
    facts = host(1, ("voter",), process=RUNNING._replace(load=Load(waiting_percent=99)))
    assert run("health", write_inspected(tmp_path, facts)).code == 12


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        # The leader gets SIGSTOP for 4 s in every 7 s.
        ("paused-leader", "server 10.77.0.3 was paused"),
        # Only the leader's disk is limited, to 4 IOPS.
        ("slow-leader-disk", "check the disk and the load of server 10.77.0.1"),
        # Clients hold the write lock for 5 s, one after another.
        ("long-transactions", "database is locked"),
        # At the leader, anonymized. The disk of member 3 is limited to 3 IOPS, so it acknowledges in batches, 4 s late.
        ("steady-lag", "has been lagging for at least 5.1 s; check the disk"),
        # At a follower. All members write snapshots of 57 MiB at 8 MB/s.
        ("snapshot-stall", "snapshot of 57"),
    ],
)
def test_intermittent_trouble_is_named_although_writes_succeed_in_between(name, expected):
    said = line(name)
    assert said.startswith("unknown: ")
    assert expected in said


@pytest.mark.parametrize(
    ("facts", "packets", "continues"),
    [(host(1), LEADING, True), (host(2, log_idle_seconds=3), FOLLOWING, True), (host(2), FOLLOWING, False)],
)
def test_a_check_without_a_write_continues_at_the_leader_and_with_lxd(tmp_path, facts, packets, continues):
    report = analyze(write_inspected(tmp_path, facts, packets))
    assert awaits_write(report, conditions(report)) == continues


def test_a_healthy_line_says_if_no_write_has_tested_the_disks(tmp_path):
    assert "no write was seen" in run("health", write_inspected(tmp_path, host(1), LEADING)).out
    assert "no write was seen" not in line("recent-election")


def test_a_check_continues_while_the_local_follower_has_not_responded():
    """Its Raft instance has stopped, while the process still reads heartbeats."""
    report = analyze(TEST_DATA / "services/unavailable-follower.pcapng.xz")
    assert not sees_all_it_can(report, conditions(report), object(), needs_write=False)


def test_a_follower_points_out_that_its_id_is_not_the_listed_one():
    assert "another id at this member's address" in line("wrong-id")


def test_a_voter_that_was_down_before_the_check_is_not_dated_to_its_start():
    assert line("sole-voter-down").startswith("no leader: ")


def test_a_spare_cannot_tell_whether_the_only_voter_is_off_or_leads_behind_a_partition():
    said = line("sole-voter-off")
    assert said.startswith("unknown: server 10.77.0.2 gets no response from server 10.77.0.1, so quorum is lost unless")
    assert "force no recovery until you know that it is off" in said


def test_a_check_ends_once_a_write_has_succeeded():
    report = analyze(TEST_DATA / "services/recent-election.pcapng.xz")
    assert conditions(report)[0].state == "healthy"
    assert not awaits_write(report, conditions(report))


@pytest.mark.parametrize("member", [1, 2])
def test_a_pause_between_slow_writes_is_no_recovery(member):
    """An idle LXD whose leader may write 4 KiB/s. Each commit took 2 to 3 s, the last one over 15 s ago."""
    said = line(f"idle-slow-leader.at{member}")
    assert said.startswith("unknown: ")
    assert "check the disk and the load of server node1" in said


@pytest.mark.parametrize(("first_ms", "is_late"), [(0, False), (3000, True)])
def test_a_check_continues_if_its_first_heartbeat_was_late(tmp_path, first_ms, is_late):
    report = analyze(write_inspected(tmp_path, host(1), beat(Script(), first_ms, 5000, 2, 3).packets(), seconds=5))
    assert began_late(report, conditions(report)) == is_late


def test_steady_lock_failures_rule_out_healthy():
    """Other clients keep holding the lock for 100 ms, so that half of the lease renewals fail."""
    assert line("short-transactions").startswith("unknown: server 10.77.0.1 is leader, but at least a third")


def test_lock_failures_still_count_between_the_attempts_of_periodic_writers():
    """Two voters are limited to 8 IOPS. Leases are renewed every 2.4 s, and 10 of the leader's 13 renewals failed."""
    assert line("periodic-writers").startswith("unknown: server 10.77.0.1 is leader, but at least a third")


def test_a_follower_reports_that_its_encrypted_statements_wait():
    """Another client repeats a query that blocks the leader for more than 2 s."""
    assert "of its statements waited up to 2." in line("slow-queries.at2")


def test_a_healthy_line_mentions_a_proxy_between_the_members(tmp_path):
    said = run("health", write_inspected(tmp_path, host(1, process=RUNNING._replace(has_proxy=True)), LEADING)).out
    assert said.startswith("healthy")
    assert "NO_PROXY" in said


def test_a_standby_reports_its_own_restart_during_the_check():
    assert "server 10.77.0.3 restarted" in line("standby-restarted")


def test_a_former_leader_is_hung_although_its_proxy_completes_handshakes():
    """The file system of 10.88.0.11 is frozen."""
    assert "server 10.88.0.11 is hung" in line("frozen-disk.at-successor")


def test_a_starved_leader_does_not_suspect_the_disk_of_a_follower():
    """A quota gives 10.77.0.2 0.2 % of a CPU, so it reads the responses late."""
    assert "check the disk and the load of server 10.77.0.2;" in line("starved-leader.slow-writes")


def test_a_leader_times_the_statements_that_it_cannot_read():
    """Each of its two calls that write an entry is delayed by 400 ms, and a third of the writes fail."""
    assert "but a recent statement waited for 803 ms" in line("slow-encrypted-statement")


def test_a_follower_is_not_lagging_in_the_first_millisecond_of_a_term():
    """The starved leader has just been replaced. 10.77.0.3 lacks one entry, and the check ends at its rejection."""
    found = line("starved-leader.replaced")
    assert "server 10.77.0.2 does not respond" in found
    assert "10.77.0.3" not in found


@pytest.mark.parametrize("name", ["starved.campaigning", "starved.stand-by"])
def test_a_starved_member_that_misses_heartbeats_names_its_cpu_and_no_blocked_link(name):
    """At a member of four whose CPU quota is 0.2 %."""
    found = line(name)
    assert "waits for a CPU 100 % of the time" in found
    assert "cut off" not in found


def test_a_follower_that_leaves_its_own_handshakes_unanswered_is_in_doubt():
    """At member 2, each of whose reads is delayed by 3 s."""
    assert "a handshake with server 10.77.0.2 gets no response" in line("slow-reads")
