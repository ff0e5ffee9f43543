"""A leader that keeps its followers, but does not commit. Server 1 leads, and waits for entry 8."""

import json

import pytest

from raft_dissect.capture.encoding import pcapng_file
from tests.support.build.scripts import Script
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA


def capture(folder, stored, stalled_seconds=10, entry_term=2, seconds=10):
    """Only heartbeats. `stored` has each follower's last index until the entry is committed."""
    script = Script()
    for time in range(0, seconds * 1000, 500):
        is_over = time >= stalled_seconds * 1000
        fields = {"term": 2, "prev_log_term": entry_term, "prev_log_index": 8, "leader_commit": 7 + is_over}
        script.at(time)
        for follower, index in enumerate(stored, 2):
            script.send(1, follower, "AppendEntries", fields).result(follower, 1, 2, 8 if is_over else index)
    path = folder / "stall.pcapng"
    path.write_bytes(b"".join(pcapng_file(script.packets(), 1)))
    return str(path)


def stalls(file):
    report = json.loads(run("report", "--json", file).out)
    return [finding for finding in report["findings"] if finding["kind"] == "commits_stalled"]


@pytest.mark.parametrize(
    ("stored", "advice"),
    [
        ((8, 8), "Check the disk of server 1 "),
        ((7, 7), "Check the disks of servers 2 and 3 "),
        ((8,), "Run `sudo raft-dissect health` on server 1,"),
    ],
)
def test_a_stall_is_charged_to_the_servers_that_have_not_persisted_the_entry(tmp_path, stored, advice):
    file = capture(tmp_path, stored)
    (finding,) = stalls(file)
    assert finding["advice"].startswith(advice)
    assert run("health", file).code == 10


@pytest.mark.parametrize(("stored", "seconds", "is_named"), [((8, 8), 4, True), ((8, 8), 2, False), ((7, 7), 4, False)])
def test_a_stall_too_short_for_a_finding_points_to_the_leaders_disk(tmp_path, stored, seconds, is_named):
    line = run("health", capture(tmp_path, stored, seconds=seconds)).out
    assert line.startswith("unknown")
    assert ("check the disk and the load of server 1;" in line) == is_named


def test_a_follower_reports_no_stall_while_the_leader_may_still_step_down_for_lack_of_a_quorum(tmp_path):
    """That takes up to two election timeouts of 3 s. A commit shows that there was a quorum."""
    assert not stalls(capture(tmp_path, (8,), seconds=7))
    assert stalls(capture(tmp_path, (8,), stalled_seconds=6, seconds=7))


def test_a_sole_voter_waits_for_no_stand_by(tmp_path):
    members = tmp_path / "cluster.yaml"
    members.write_text("".join(f"- Address: 10.0.0.{n}:9000\n  ID: {n}\n  Role: {n - 1}\n" for n in (1, 2)))
    line = run("health", "--members", str(members), capture(tmp_path, (8,))).out
    assert "commits have stalled: check the disk of server 1 " in line


def test_a_stall_stays_reported_after_the_commit(tmp_path):
    file = capture(tmp_path, (8, 8), stalled_seconds=7)
    (finding,) = stalls(file)
    assert "could not commit entry 8 for 6.5 s" in finding["text"]
    assert run("health", file).code == 0


def test_an_entry_of_an_earlier_term_may_stay_uncommitted(tmp_path):
    """Raft paper, section 5.4.2."""
    assert run("health", capture(tmp_path, (8, 8), entry_term=1)).code == 0


def test_a_write_that_waits_for_the_disks_is_not_taken_for_an_open_transaction():
    """Each member writes a snapshot of 215 MB at 15 MB/s. The other clients get "database is locked"."""
    line = run("health", str(TEST_DATA / "services/stalled-commit.pcapng.xz")).out
    assert "commits have stalled: check the disk of server 10.77.0.1" in line
    assert "transaction" not in line


def test_an_entry_that_waits_in_the_leaders_uplink_does_not_implicate_the_followers_disks():
    """A transfer fills the outgoing queue of LXD's node3."""
    line = run("health", str(TEST_DATA / "services/saturated-uplink.stalled-commit.pcapng.xz")).out
    assert "commits have stalled: check the bandwidth from server node3 to servers node1 and node2" in line
    assert "disk" not in line


def test_a_leader_that_was_seen_paused_does_not_point_at_its_writers():
    """Its process runs only in short slices, so that most writes find the database locked."""
    line = run("health", str(TEST_DATA / "services/paused-leader.contended.pcapng.xz")).out
    assert "but the process of server 10.77.0.1 was paused moments ago" in line


def test_a_stand_by_does_not_charge_a_lost_quorum_to_the_leaders_disk():
    """Of six members, both following voters have failed. The stand-by sees only the leader, and dials one of them."""
    assert not stalls(str(TEST_DATA / "reported/quorum-lost.at-standby.pcap.xz"))


def test_a_leader_with_slow_timers_may_outlast_its_quorum_for_many_seconds():
    """Two of four voters hang. The writes hide that the election timeout is 10.5 s, and the leader is healthy."""
    assert not stalls(str(TEST_DATA / "reported/quorum-lost.slow-timers.pcapng.xz"))
