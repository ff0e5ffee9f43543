"""The estimated election timeout, against the settings of the servers that ran."""

from __future__ import annotations

import pytest

from raft_dissect.api import analyze
from raft_dissect.cluster.leadership.timeouts import from_heartbeat
from tests.support.build.scripts import Script, command
from tests.support.captures import truth
from tests.support.drive.runs import COMPLETE, facts_of
from tests.support.paths import SITUATIONS, TEST_DATA


def configured(run: str) -> float:
    """Seconds of a run's election timeout: dqlite takes 15 network latencies, and C-Raft's default is 1 s."""
    settings = truth(run)["env"]
    return int(15 * settings["LAT"] if "LAT" in settings else settings.get("ETIMEOUT", 1000)) / 1000


@pytest.mark.parametrize("run", COMPLETE)
def test_estimate_is_near_the_configured_timeout_and_its_bounds_contain_it(run: str) -> None:
    facts, seconds = facts_of(f"{run}.pcap"), configured(run)
    assert facts.election_timeout_seconds == pytest.approx(seconds, rel=0 if seconds == 1 else 0.3)
    at_least, at_most = facts.election_timeout_bounds
    assert at_least <= seconds
    assert at_most is None or seconds <= at_most


@pytest.mark.parametrize(
    "situation", ["hung-follower", "hung-leader", "paused-machine", "cut-one-way", "firewall-one-way"]
)
def test_server_that_hung_or_missed_heartbeats_does_not_distort_the_estimate(situation: str) -> None:
    (facts,) = analyze(SITUATIONS / f"{situation}.pcap").clusters
    assert facts.election_timeout_seconds == 1
    assert 1 <= (facts.election_timeout_bounds[1] or 0) <= 2


def test_candidates_that_retry_show_a_short_timeout_despite_network_delay() -> None:
    (facts,) = analyze(SITUATIONS / "far-apart.pcap").clusters
    assert facts.election_timeout_seconds == pytest.approx(0.3, rel=0.3)


def test_lxd_has_the_default_of_dqlite() -> None:
    (facts,) = analyze(TEST_DATA / "content" / "lxd-midway.pcap.xz").clusters
    assert facts.election_timeout_seconds == 3


def test_busy_leader_that_pauses_longer_than_c_raft_allows_has_the_default_of_dqlite() -> None:
    """Without handshakes, the layouts of dqlite 1.11 are those of C-Raft."""
    script = Script("c-0.18.0", handshakes=False)
    for index in range(1, 20):
        script.at(400 * index).append(1, 2, 1, (index, 1), command(1))
    facts = script.facts()
    assert (facts.election_timeout_seconds, facts.election_timeout_bounds[1]) == (3, None)


@pytest.mark.parametrize("rounds_ms", [(0, 9000, 18000, 27000), (0, 4500, 13500)])
def test_isolated_server_with_long_pauses_has_the_default_of_dqlite(rounds_ms: tuple[int, ...]) -> None:
    script = Script("c-0.18.0", handshakes=False)
    for time in rounds_ms:
        script.at(time).request_vote(1, 2, 5, pre=1)
    assert script.facts().election_timeout_seconds == 3


@pytest.mark.parametrize(("heartbeat", "timeout"), [(0.1, 1), (0.104, 1), (0.5, 3), (0.51, 3), (0.03, 0.3), (1.5, 15)])
def test_heartbeat_interval_alone_gives_a_default_or_the_ratio_of_dqlite(heartbeat: float, timeout: float) -> None:
    estimate = from_heartbeat(heartbeat)
    assert estimate.seconds == pytest.approx(timeout)
    assert estimate.at_least < timeout
    assert estimate.at_most == pytest.approx(10 * heartbeat)


def test_a_latency_setting_of_300_ms_is_not_taken_for_the_default() -> None:
    """Heartbeats are then sent every 1.5 x 0.3 s, and the election timeout is 15 x 0.3 s."""
    assert from_heartbeat(0.45).seconds == pytest.approx(4.5)


def test_old_retransmissions_show_neither_a_leader_nor_its_timeout() -> None:
    """A heartbeat, a response and a vote request cross a broken link at once. The timeout is 0.3 s."""
    (capture,) = (TEST_DATA / "drills").glob("19024-*/at6.*")
    (facts,) = analyze(capture).clusters
    assert facts.leaders == ()
    assert facts.election_timeout_bounds == (0, None)
