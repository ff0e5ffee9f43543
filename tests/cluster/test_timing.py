"""The diagnosis follows the cluster's timers: dqlite sends heartbeats every 1.5 latencies, and times out after 15."""

from __future__ import annotations

from random import Random

import pytest

from raft_dissect import analyze
from raft_dissect.results.condition import conditions
from tests.support.build.scripts import Script, command
from tests.support.build.tls_captures import TLS_1_3, Sealing, sealed

LATENCIES_MS = [20, 500, 700, 2000]


def report(script, *, tls):
    return analyze(sealed(script.packets(), None, Sealing(TLS_1_3)) if tls else script.packets(), ports=[9001])


def led(latency_ms, seconds, *, writes_ms=0, silent_from_ms=None):
    """Server 1 leads. Its timer sends a heartbeat unless it has sent entries within the last interval."""
    script, interval, index, sent = Script(), latency_ms * 3 // 2, 1, None
    ticks = [(time, False) for time in range(0, seconds * 1000, interval)]
    writes = [(time, True) for time in range(writes_ms + 7, seconds * 1000, writes_ms)] if writes_ms else []
    for time, is_write in sorted(ticks + writes):
        if is_write or sent is None or time - sent >= interval:
            for follower in (2, 3):
                script.at(time).append(1, follower, 1, (1, index), *[command(1, 200)] * is_write)
                if follower == 3 or silent_from_ms is None or time < silent_from_ms:
                    script.at(time + 1).result(follower, 1, 1, index + is_write)
            index, sent = index + is_write, time
    return script


@pytest.mark.parametrize("tls", [False, True])
@pytest.mark.parametrize("writes_ms", [0, 2300, 5000])
@pytest.mark.parametrize("latency_ms", LATENCIES_MS)
def test_a_healthy_cluster_is_healthy_with_any_latency_setting(latency_ms, writes_ms, tls):
    found = report(led(latency_ms, 6 if latency_ms < 100 else 40, writes_ms=writes_ms), tls=tls)
    assert [finding.text for finding in found.findings if finding.severity != "note"] == []
    assert conditions(found)[0].state == "healthy"


@pytest.mark.parametrize("tls", [False, True])
@pytest.mark.parametrize("latency_ms", LATENCIES_MS)
def test_a_silent_follower_is_missing_with_any_latency_setting(latency_ms, tls):
    seconds = 6 if latency_ms < 100 else 40
    (facts,) = report(led(latency_ms, seconds, silent_from_ms=seconds * 400), tls=tls).all_clusters
    assert [(absence.server, absence.ended) for absence in facts.absences] == [("10.0.0.2" if tls else 2, None)]
    assert facts.timing.heartbeat_ns == pytest.approx(latency_ms * 1.5e6, rel=0.1)


def test_a_candidate_with_fast_timers_is_not_taken_for_a_leader():
    """With a latency of 20 ms, it requests pre-votes about as often as a default leader sends heartbeats."""
    script, random = Script(), Random(1)
    for _ in range(20):
        script.wait(random.randrange(300, 600)).request_vote(2, 3, 2, pre=1).wait(1).vote(3, 2, 1, 0, pre=1)
    assert [leader for facts in report(script, tls=True).all_clusters for leader in facts.leaders] == []


@pytest.mark.parametrize("tls", [False, True])
@pytest.mark.parametrize("bursts", [1, 2, 4])
def test_a_pause_between_writes_is_no_outage_until_heartbeats_show_the_timers(bursts, tls):
    """With a latency of 2 s, no heartbeat is due within the 3.2 s between these bursts of writes."""
    script, index = Script(), 1
    for time in (burst * 5000 + offset for burst in range(bursts) for offset in range(0, 2000, 200)):
        for follower in (2, 3):
            script.at(time).append(1, follower, 1, (1, index), command(1, 200)).result(follower, 1, 1, index + 1)
        index += 1
    script.at(bursts * 5000).result(2, 1, 1, index)
    assert [finding.text for finding in report(script, tls=tls).findings if finding.severity != "note"] == []


def test_followers_that_outlast_a_fast_leader_stay_in_the_report_after_they_return():
    """The leader steps down 0.3 s after both followers fall silent, and requests pre-votes for 9 s."""
    script = led(20, 2)
    for time in range(2300, 11_000, 450):
        script.at(time).request_vote(1, 2, 2, pre=1).request_vote(1, 3, 2, pre=1)
    script.at(11_000).vote(2, 1, 2, 1, pre=1).vote(3, 1, 2, 1, pre=1)
    (facts,) = report(script, tls=False).all_clusters
    assert [absence.seconds for absence in facts.absences] == [pytest.approx(9, abs=0.1)] * 2


def test_a_leader_whose_requests_pause_often_but_briefly_stays_the_leader():
    """Heartbeats show default timers. For 8 s, a busy leader then sends two requests every 1.6 s."""
    script = led(333, 10)
    for time in [*(t + d for t in range(11_000, 19_000, 1600) for d in (0, 100)), *range(19_000, 23_000, 500)]:
        script.at(time).append(1, 2, 1, (1, 1)).append(1, 3, 1, (1, 1)).result(2, 1, 1, 1).result(3, 1, 1, 1)
    (facts,) = report(script, tls=True).all_clusters
    assert (len(facts.leaders), facts.leaderless, facts.leader_unknown) == (1, (), ())
