"""Findings about slow disks and slow networks, checked against the write latencies that real clusters logged."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import pytest

from raft_dissect.api import analyze
from raft_dissect.cluster.facts import Absence, Lag, Roster
from raft_dissect.diagnosis import Finding, diagnose
from raft_dissect.diagnosis.latency import slow_writes
from raft_dissect.util.percentiles import Spread
from tests.support.build.facts import NOTHING, PATH, REPLICATION, at
from tests.support.drive.command import run
from tests.support.paths import SITUATIONS, TEST_DATA

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import PathFact, ReplicationFact

KINDS = {"slow_leader_disk", "slow_disks", "slow_follower", "distant_servers"}
WIRE = tuple(
    PATH._replace(sender=a, receiver=b, retransmissions=0, round_trip_seconds=Spread(100, *[0.0002] * 5))
    for a, b in ((1, 2), (2, 1), (1, 3), (3, 1))
)
"""The paths of a fast network without loss."""


def found(name: str) -> list[Finding]:
    """The latency findings for the capture of a situation."""
    return [finding for finding in analyze(SITUATIONS / f"{name}.pcap").findings if finding.kind in KINDS]


def time_in(text: str, before: str) -> float:
    """The time in milliseconds that follows these words."""
    number, unit = text.partition(before)[2].split()[:2]
    assert unit.startswith("ms")
    return float(number)


def test_slow_disks_of_all_servers_are_a_problem() -> None:
    """According to the logs, commits take 509 ms, and the followers persist entries in 482 and 461 ms."""
    (finding,) = found("all-disks-slow")
    assert (finding.severity, finding.kind) == ("problem", "slow_disks")
    assert {"10.77.0.1", "10.77.0.2", "10.77.0.3"} == set(finding.servers)
    assert time_in(finding.text, "Writes take about ") == pytest.approx(509, rel=0.2)
    assert time_in(finding.text, "server 10.77.0.2: ") == pytest.approx(482, rel=0.2)
    assert time_in(finding.text, "server 10.77.0.3: ") == pytest.approx(461, rel=0.2)


def test_slow_disk_of_one_follower_is_found_despite_quick_heartbeats() -> None:
    """According to the logs, server 1 persists entries in 461 ms and server 3 in 2.6 ms; commits take 3 ms."""
    (finding,) = found("one-follower-disk-slow")
    assert (finding.severity, finding.kind, finding.servers[0]) == ("warning", "slow_follower", "10.77.0.1")
    assert time_in(finding.text, "Server 10.77.0.1 takes ") == pytest.approx(461, rel=0.2)
    assert time_in(finding.text, "server 10.77.0.3: ") == pytest.approx(2.6, rel=0.2)


def test_slow_disk_of_the_leader_is_a_problem_though_followers_are_quick() -> None:
    """According to the logs, commits take 386 ms, and the followers respond in 0.3 and 0.4 ms."""
    (finding,) = found("leader-disk-slow")
    assert (finding.severity, finding.kind, finding.servers) == ("problem", "slow_leader_disk", (1,))
    assert time_in(finding.text, "Writes take about ") == pytest.approx(386, rel=0.2)


def test_a_long_round_trip_is_neither_a_problem_nor_a_slow_disk() -> None:
    """Each packet takes 30 ms."""
    (finding,) = found("healthy-slow-way")
    assert (finding.severity, finding.kind) == ("note", "distant_servers")
    assert time_in(finding.text, " is ") == pytest.approx(60, rel=0.2)


def test_delay_until_the_next_heartbeat_is_not_commit_latency() -> None:
    """According to the logs, commits take 0.4 ms; the next heartbeat comes 180 ms later."""
    report = analyze(SITUATIONS / "commit-time-healthy.pcap")
    fact = report.clusters[0].replication[0]
    assert fact.commit_seconds is None
    assert fact.commit_at_least_seconds is not None
    assert fact.commit_at_most_seconds is not None
    assert fact.commit_at_least_seconds.p50 <= 0.0004 <= fact.commit_at_most_seconds.p50
    assert not found("commit-time-healthy")


def test_hung_process_is_not_reported_as_a_slow_disk() -> None:
    assert not found("hung-leader")
    assert not found("hung-follower")


def findings_of(
    *pairs: ReplicationFact, paths: tuple[PathFact, ...] = WIRE, absences: tuple[Absence, ...] = ()
) -> list[Finding]:
    """The latency findings for these facts alone."""
    return list(slow_writes(NOTHING._replace(replication=pairs, paths=paths, absences=absences, end=at(24))))


def same(seconds: float) -> Spread:
    """A spread of 100 equal samples."""
    return Spread(100, *[seconds] * 5)


def test_one_late_acknowledgement_is_not_a_high_round_trip_time() -> None:
    """Traffic that is read inside a process has no ACKs, except when a connection ends."""
    quick = REPLICATION._replace(
        ack_seconds=same(0.008),
        store_seconds=same(0.008),
        commit_seconds=None,
        commit_at_least_seconds=same(0.0),
        commit_at_most_seconds=same(0.25),
    )
    end = PATH._replace(sender=quick.follower, receiver=quick.leader, round_trip_seconds=Spread(1, *[7.9] * 5))
    found = diagnose((NOTHING._replace(replication=(quick,), paths=(end,)),))
    assert [item.kind for item in found if item.kind in KINDS] == []


def test_slow_disks_are_reported_when_only_heartbeats_show_commits() -> None:
    """Both followers take 300 ms; the dqlite leader sends its next message after 500 ms."""
    slow = REPLICATION._replace(
        ack_seconds=same(0.3),
        store_seconds=same(0.3),
        commit_seconds=None,
        commit_at_least_seconds=same(0.0),
        commit_at_most_seconds=same(0.5),
    )
    (finding,) = findings_of(slow, slow._replace(follower=3))
    assert (finding.severity, finding.kind) == ("problem", "slow_disks")
    assert "at least 300 ms" in finding.text
    assert "500 ms" not in finding.text


def test_slow_follower_delays_writes_when_no_other_follower_is_left() -> None:
    """The other voter no longer responds, so the leader commits only when the slow one has persisted the entry."""
    slow = REPLICATION._replace(
        ack_seconds=same(0.2),
        store_seconds=same(0.2),
        commit_at_least_seconds=same(0.2),
        commit_at_most_seconds=same(0.25),
    )
    gone = slow._replace(follower=3, answered=0, ack_seconds=None, store_seconds=None)
    (finding,) = findings_of(slow, gone)
    assert (finding.kind, finding.action) == ("slow_disks", "check the disk of server 2 with `iostat -x`")


@pytest.mark.parametrize("name", ["healthy.pcapng.xz", "packet-loss.pcapng.xz", "catching-up.pcapng.gz"])
def test_real_dqlite_cluster_with_healthy_disks_has_no_latency_finding(name: str) -> None:
    assert not KINDS & {finding.kind for finding in analyze(TEST_DATA / "latency" / name).findings}


def test_follower_that_works_off_a_backlog_is_catching_up() -> None:
    """Server 1 returned about 7,800 entries behind."""
    findings = analyze(TEST_DATA / "latency" / "catching-up.pcapng.gz").findings
    (finding,) = [finding for finding in findings if finding.kind == "lagging_follower"]
    assert finding.text.startswith("Server 1 is catching up:")
    assert "needs about 3" in finding.text
    assert "disk" not in finding.text + finding.advice


def follower(name: int, fastest: float, usual: float, heartbeat: float = 0.001) -> ReplicationFact:
    """A follower of server 1 that acknowledges entries after these seconds; only heartbeats show the commits."""
    return REPLICATION._replace(
        follower=name,
        ack_seconds=Spread(100, min(heartbeat, fastest), usual, usual, usual, usual),
        store_seconds=Spread(100, fastest, usual, usual, usual, usual),
        commit_seconds=None,
        commit_at_least_seconds=same(0.0),
        commit_at_most_seconds=same(0.9),
        lag=(),
    )


FAST = follower(2, 0.001, 0.002)


@pytest.mark.parametrize(
    ("fastest", "usual", "severities"),
    [(0.001, 0.03, []), (0.001, 0.2, ["note"]), (0.001, 0.4, ["warning"]), (0.1, 0.12, ["warning"])],
)
def test_follower_is_a_warning_only_if_it_is_very_slow_or_always_slow(
    fastest: float, usual: float, severities: list[str]
) -> None:
    assert [finding.severity for finding in findings_of(FAST, follower(3, fastest, usual))] == severities


def test_overloaded_machine_is_only_a_note() -> None:
    (finding,) = findings_of(follower(2, 0.002, 0.15), follower(3, 0.002, 0.2))
    assert (finding.severity, finding.kind) == ("note", "slow_disks")


def test_time_lost_to_retransmissions_or_an_outage_is_not_blamed_on_a_disk() -> None:
    lossy = tuple(path._replace(retransmissions=30) for path in WIRE)
    outage = (Absence(3, "hung", at(5), at(3), at(15)),)
    assert not findings_of(FAST, follower(3, 0.001, 0.6), paths=lossy)
    assert not findings_of(follower(2, 0.001, 0.6), follower(3, 0.001, 0.6), paths=lossy)
    assert not findings_of(FAST, follower(3, 0.001, 0.6), absences=outage)
    assert findings_of(FAST, follower(3, 0.4, 0.6), absences=outage), "an outage does not slow down every write"


@pytest.mark.parametrize(("heartbeat", "severity"), [(0.4, "note"), (0.001, "warning")])
def test_without_round_trip_times_only_quick_heartbeats_rule_out_the_network(heartbeat: float, severity: str) -> None:
    (finding,) = findings_of(FAST, follower(3, 0.4, 0.5, heartbeat), paths=())
    assert finding.severity == severity
    assert ("network" in finding.advice) == (severity == "note")


def test_follower_behind_a_slow_link_is_named_with_the_network() -> None:
    paths = tuple(path._replace(round_trip_seconds=same(0.2)) if path.receiver == 3 else path for path in WIRE)
    (finding,) = findings_of(FAST, follower(3, 0.2, 0.21, 0.2), paths=paths)
    assert (finding.kind, finding.servers) == ("slow_follower", (3, 1))
    assert "network between server 1 and server 3" in finding.advice


def test_slow_follower_whose_lag_grows_is_not_catching_up() -> None:
    lag = tuple(Lag(at(second), 300 * second, None) for second in range(20))
    assert findings_of(FAST, follower(3, 0.4, 0.5)._replace(lag=lag))


def test_latency_of_a_short_burst_is_no_finding() -> None:
    assert not findings_of(FAST, follower(3, 0.4, 0.5)._replace(last=at(1)))


@pytest.mark.parametrize(("measured", "severities"), [(0.7, ["problem"]), (0.06, ["note"]), (0.02, [])])
def test_the_latency_that_clients_saw_overrules_the_estimate(measured: float, severities: list[str]) -> None:
    (facts,) = analyze(SITUATIONS / "all-disks-slow.pcap").clusters
    findings = list(slow_writes(facts._replace(client_latencies=((facts.leaders[0].leader, measured),))))
    assert [finding.severity for finding in findings] == severities
    assert all(time_in(finding.text, "Clients wait ") == pytest.approx(1000 * measured) for finding in findings)


def test_the_latency_of_clients_is_measured() -> None:
    """The writes of this cluster take about 45 ms."""
    (facts,) = analyze(TEST_DATA / "clients" / "control-healthy.inside.pcapng.xz").clusters
    assert dict(facts.client_latencies) == {"10.66.0.11": pytest.approx(0.045, rel=0.25)}


def test_a_slow_statement_during_packet_loss_is_an_effect_of_the_loss() -> None:
    printed = run("report", "--json", str(TEST_DATA / "latency" / "packet-loss.pcapng.xz")).out
    causes = [finding for finding in json.loads(printed)["findings"] if finding.get("caused_by") is None]
    (cause,) = [finding for finding in causes if finding["severity"] != "note"]
    assert cause["kind"] == "retransmissions"
    assert "long_wait" in [effect["kind"] for effect in cause["effects"]]


@pytest.mark.parametrize("rosters", [(), (Roster(None, (1, 2, 3), (4, 5, 6)),)], ids=["unknown roles", "member list"])
@pytest.mark.parametrize(("voter_seconds", "kind"), [(0.4, "slow_disks"), (0.002, "slow_leader_disk")])
def test_fast_stand_bys_do_not_make_the_leader_the_bottleneck(rosters, voter_seconds, kind):
    """Commits take 400 ms. Servers 2 and 3 vote, and the three stand-bys persist an entry in 2 ms."""
    slow = REPLICATION._replace(commit_at_least_seconds=same(0.4), commit_at_most_seconds=same(0.4))
    pairs = tuple(
        slow._replace(follower=name, store_seconds=same(seconds), ack_seconds=same(seconds))
        for name, seconds in enumerate([voter_seconds] * 2 + [0.002] * 3, 2)
    )
    facts = NOTHING._replace(replication=pairs, paths=WIRE, rosters=rosters, end=at(24))
    assert [finding.kind for finding in slow_writes(facts)] == [kind]
