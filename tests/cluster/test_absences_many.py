"""Servers with very many outages, or with one so long that thousands of connections fail."""

from __future__ import annotations

import pytest

from raft_dissect.cluster.network import paths
from raft_dissect.diagnosis import diagnose
from tests.support.build.absences import facts, missing, refused, without_server_2
from tests.support.build.elections import elect
from tests.support.build.heartbeats import beat
from tests.support.build.scripts import Script


@pytest.fixture
def few_are_kept(monkeypatch):
    monkeypatch.setattr(paths, "MAX_EVENTS", 40)
    monkeypatch.setattr(paths, "FIRST_EVENTS", 5)


def crashing(times):
    """Server 2 is down for the second half of each four seconds, and the last time for good."""
    script = Script()
    for begin in range(0, 4000 * times, 4000):
        beat(script, begin, begin + 100, 2, 3).at(begin + 2000).kill(2)
    without_server_2(script, 4000 * times, 4000 * times + 100)
    return facts(script, *refused(*(4000 * number + late for number in range(times) for late in (2200, 3000))))


def test_hundreds_of_outages_are_all_detected():
    over = [(2, "down", begin, begin + 2000) for begin in range(2000, 2_078_000, 4000)]
    assert missing(crashing(520)) == [*over, (2, "down", 2_078_000, None)]


@pytest.mark.usefixtures("few_are_kept")
def test_beyond_the_limit_the_first_and_last_outages_are_kept_and_none_is_invented():
    found = crashing(60)
    *over, last = missing(found)
    assert (over[0], last) == ((2, "down", 2000, 4000), (2, "down", 238_000, None))
    assert {end - begin for _, _, begin, end in over} == {2000}
    texts = [each.text for finding in diagnose([found]) for each in (finding, *finding.effects)]
    assert f"Server 2 restarted at least {len(over)} times (down for up to 2 s)." in texts


@pytest.mark.usefixtures("few_are_kept")
def test_a_server_behind_a_proxy_is_down_however_many_connections_the_proxy_closes():
    script = beat(Script(), 0, 1000, 2, 3).at(1000).kill(2)
    for time in range(1500, 40_000, 500):
        script.at(time).append(1, 2, 2, (1, 1)).kill(2).append(1, 3, 2, (1, 1)).result(3, 1, 2, 1)
    assert missing(facts(beat(script, 40_000, 41_000, 2, 3))) == [(2, "down", 1000, 40_000)]


def test_two_crashes_are_not_merged_across_the_crash_of_a_peer():
    script = elect(elect(Script(), 3, 2), 2, 3).at(1000).kill(2)
    elect(script.at(2500), 3, 4).at(4000).kill(3)
    elect(script.at(5500), 2, 5).at(7000).kill(2)
    elect(script.at(8500), 3, 6)
    found = facts(script, *refused(1500, 7500, to=3), *refused(4500, by=3))
    assert [(absence[0], absence[2]) for absence in missing(found)] == [(2, 1000), (3, 4000), (2, 7000)]
