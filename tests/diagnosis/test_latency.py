"""What is said of slow disks and long ways: real clusters whose own logs say how long writes took."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from raft_dissect.api import analyze
from raft_dissect.diagnosis import Finding, diagnose
from raft_dissect.util.percentiles import Spread
from tests.support.build.facts import NOTHING, PATH, REPLICATION
from tests.support.paths import SITUATIONS

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import ReplicationFact

KINDS = {"slow_leader_disk", "slow_disks", "slow_follower", "distant_servers"}


def found(name: str) -> list[Finding]:
    """What is said of latency in the capture of a situation."""
    return [finding for finding in analyze(SITUATIONS / f"{name}.pcap").findings if finding.kind in KINDS]


def time_in(text: str, before: str) -> float:
    """The time in milliseconds behind these words."""
    number, unit = text.partition(before)[2].split()[:2]
    assert unit.startswith("ms")
    return float(number)


def test_slow_disks_of_all_servers_are_a_problem() -> None:
    """By the logs commits take 509 ms, and the followers store entries after 482 and 461 ms."""
    (finding,) = found("all-disks-slow")
    assert (finding.severity, finding.kind) == ("problem", "slow_disks")
    assert {"10.77.0.1", "10.77.0.2", "10.77.0.3"} == set(finding.servers)
    assert time_in(finding.text, "Writes take about ") == pytest.approx(509, rel=0.2)
    assert time_in(finding.text, "server 10.77.0.2 after ") == pytest.approx(482, rel=0.2)
    assert time_in(finding.text, "server 10.77.0.3 after ") == pytest.approx(461, rel=0.2)


def test_slow_disk_of_one_follower_is_found_behind_quick_heartbeats() -> None:
    """By the logs server 1 stores entries after 461 ms, server 3 after 2.6 ms, and commits take 3 ms."""
    (finding,) = found("one-follower-disk-slow")
    assert (finding.severity, finding.kind, finding.servers[0]) == ("warning", "slow_follower", "10.77.0.1")
    assert time_in(finding.text, "only after ") == pytest.approx(461, rel=0.2)
    assert time_in(finding.text, "server 10.77.0.3 after ") == pytest.approx(2.6, rel=0.2)


def test_slow_disk_of_the_leader_is_a_problem_though_followers_are_quick() -> None:
    """By the logs commits take 386 ms, and the followers answer in 0.3 and 0.4 ms."""
    (finding,) = found("leader-disk-slow")
    assert (finding.severity, finding.kind, finding.servers) == ("problem", "slow_leader_disk", (1,))
    assert time_in(finding.text, "Writes take about ") == pytest.approx(386, rel=0.2)


def test_long_way_is_no_problem_and_no_slow_disk() -> None:
    """Each packet takes 30 ms."""
    (finding,) = found("healthy-slow-way")
    assert (finding.severity, finding.kind) == ("note", "distant_servers")
    assert time_in(finding.text, "takes ") == pytest.approx(60, rel=0.2)


def test_heartbeat_that_shows_a_commit_is_not_its_time() -> None:
    """By the logs commits take 0.4 ms; the next heartbeat comes 180 ms later."""
    report = analyze(SITUATIONS / "commit-time-healthy.pcap")
    fact = report.clusters[0].replication[0]
    assert fact.commit_seconds is None
    assert fact.commit_at_least_seconds is not None
    assert fact.commit_at_most_seconds is not None
    assert fact.commit_at_least_seconds.p50 <= 0.0004 <= fact.commit_at_most_seconds.p50
    assert not found("commit-time-healthy")


def test_process_that_stood_still_has_no_slow_disk() -> None:
    assert not found("hung-leader")
    assert not found("hung-follower")


def said_of(*pairs: ReplicationFact) -> list[Finding]:
    """What is said of latency when this is all that is known."""
    findings = diagnose((NOTHING._replace(replication=pairs),))
    return [finding for finding in findings if finding.kind in KINDS]


def same(seconds: float) -> Spread:
    """Hundred times the same."""
    return Spread(100, *[seconds] * 5)


def test_one_late_acknowledgement_makes_no_long_way() -> None:
    """What is read inside a process has none, but for those of the end of its connections."""
    quick = REPLICATION._replace(
        ack_seconds=same(0.008),
        store_seconds=same(0.008),
        commit_seconds=None,
        commit_at_least_seconds=same(0.0),
        commit_at_most_seconds=same(0.25),
    )
    end = PATH._replace(sender=quick.follower, receiver=quick.leader, round_trip_seconds=Spread(1, *[7.9] * 5))
    found = diagnose((NOTHING._replace(replication=(quick,), paths=(end,)),))
    assert [one.kind for one in found if one.kind in KINDS] == []


def test_slow_disks_are_told_of_when_only_heartbeats_show_commits() -> None:
    """Both followers take 300 ms; the leader of dqlite speaks again after 500 ms."""
    slow = REPLICATION._replace(
        ack_seconds=same(0.3),
        store_seconds=same(0.3),
        commit_seconds=None,
        commit_at_least_seconds=same(0.0),
        commit_at_most_seconds=same(0.5),
    )
    (finding,) = said_of(slow, slow._replace(follower=3))
    assert (finding.severity, finding.kind) == ("problem", "slow_disks")
    assert "up to 500 ms" in finding.text


def test_slow_follower_is_one_that_writes_wait_for_when_no_other_is_left() -> None:
    """The other voter answers nothing any more, and the leader commits when the slow one has stored the entry."""
    slow = REPLICATION._replace(
        ack_seconds=same(0.2),
        store_seconds=same(0.2),
        commit_at_least_seconds=same(0.2),
        commit_at_most_seconds=same(0.25),
    )
    gone = slow._replace(follower=3, answered=0, ack_seconds=None, store_seconds=None)
    (finding,) = said_of(slow, gone)
    assert finding.kind == "slow_disks"
