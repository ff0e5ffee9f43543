"""Under sustained churn, polls are spaced out. Events are then up to ten seconds late, but none is lost."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from raft_dissect.cluster import Analysis, Clusters, analysis
from raft_dissect.dissection import Dissection
from raft_dissect.events import Watch
from raft_dissect.events.driver import WatchDriver
from raft_dissect.events.watch import TICK_NS
from tests.support.build.absences import refused
from tests.support.build.capture_files import pcap
from tests.support.build.heartbeats import ms
from tests.support.build.scripts import SPARE, STANDBY, VOTER, Script, change
from tests.support.build.tcp_fields import sent_at
from tests.support.build.transformations import by_time, numbered
from tests.support.drive.command import run
from tests.support.drive.events import SECOND, emitted

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    import pytest

    from raft_dissect.events import ClusterEvent


def churn(changes: int, interval_ms: int = 10) -> Script:
    """Server 3 changes its role repeatedly. Each change is two events: its proposal and its commit."""
    script = Script()
    for number in range(changes):
        fields = {"term": 2, "prev_log_term": 2, "prev_log_index": number + 1, "leader_commit": number + 1}
        entry = change(2, {1: VOTER, 2: VOTER, 3: VOTER if number % 2 else SPARE})
        script.wait(interval_ms).send(1, 2, "AppendEntries", fields, entries=[entry]).result(2, 1, 2, number + 2)
    return script


def heartbeats(script: Script, seconds: float, *, answered: bool = True) -> Script:
    for _ in range(round(2 * seconds)):
        script.wait(500).append(1, 2, 2, (2, 1))
        if answered:
            script.result(2, 1, 2, 1)
    return script


def polls(path: Path) -> Iterator[tuple[int, list[ClusterEvent]]]:
    """Poll as the `events` command does."""
    dissection, clusters = Dissection(path), Clusters(Analysis)
    watch = Watch(clusters)
    following = WatchDriver(clusters, watch, dissection)
    for batch, tick_ns in dissection.beats(TICK_NS, together=True):
        yield from following.take(batch, tick_ns)
    end_ns = dissection.statistics.last_ns or 0
    yield end_ns, watch.poll(end_ns, is_last=True)


def delays(script: Script, kind: str) -> list[int]:
    return [now_ns - event.place.time_ns for event, now_ns in emitted(script.packets()) if event.kind == kind]


def test_the_first_five_hundred_events_are_not_delayed() -> None:
    assert max(delays(churn(245), "configuration")) <= TICK_NS


def test_sustained_churn_is_polled_every_ten_seconds_and_loses_no_event(tmp_path: Path) -> None:
    path = tmp_path / "churn.pcap"
    path.write_bytes(pcap(*churn(500, 200).packets()))
    found = [(event, now_ns) for now_ns, events in polls(path) for event in events if event.kind == "configuration"]
    assert len(found) == 500
    assert max(now_ns - event.place.time_ns for event, now_ns in found) <= 10 * SECOND + TICK_NS
    assert len({now_ns for _, now_ns in found[-150:]}) <= 5  # in 30 seconds


def test_a_brief_silence_of_the_leader_is_reported_during_churn() -> None:
    script = heartbeats(heartbeats(churn(330), 1).wait(2500), 15)
    (delay,) = delays(script, "leader_ended")
    assert delay <= 2 * SECOND


def test_events_are_prompt_again_after_the_churn() -> None:
    script = heartbeats(heartbeats(churn(330), 110), 4, answered=False)
    (delay,) = delays(script, "follower_silent")
    assert delay <= SECOND


def test_a_recovery_is_emitted_before_its_loss_counts_as_lasting() -> None:
    """Otherwise the text output would show a brief outage, and fold its end away."""
    script = heartbeats(heartbeats(churn(330), 11, answered=False), 15)
    found = {event.kind: (event.place.time_ns, now_ns) for event, now_ns in emitted(script.packets())}
    assert found["follower_returned"][1] <= found["follower_silent"][0] + 10 * SECOND + TICK_NS


def test_skipping_ticks_does_not_change_when_events_are_emitted(tmp_path: Path) -> None:
    script = heartbeats(heartbeats(churn(330), 30).kill(2).wait(3000), 30)
    path = tmp_path / "churn.pcap"
    path.write_bytes(pcap(*script.packets()))
    assert [(event, now_ns) for now_ns, events in polls(path) for event in events] == emitted(path)


def test_churn_alone_is_not_diagnosed_but_a_server_that_dies_meanwhile_is(monkeypatch: pytest.MonkeyPatch) -> None:
    """Follower 3 is killed after 100 s. Until then, all servers keep sending."""
    script = Script()
    for number in range(650):
        fields = {"term": 2, "prev_log_term": 2, "prev_log_index": number + 1, "leader_commit": number + 1}
        entry = change(2, {1: VOTER, 2: VOTER, 3: VOTER, 4: STANDBY if number % 2 else SPARE})
        script.at(200 * number)
        for follower in (2, 3) if number < 500 else (2,):
            script.send(1, follower, "AppendEntries", fields, entries=[entry]).result(follower, 1, 2, number + 2)
        if number == 500:
            script.kill(3)
    packets = numbered(by_time([*script.packets(), *sent_at(*refused(*range(100_500, 130_000, 1000), by=3))]))
    concluded, times = analysis.concluded, []
    monkeypatch.setattr(analysis, "concluded", lambda facts, *rest: times.append(facts.end) or concluded(facts, *rest))
    (now_ns,) = [now_ns for event, now_ns in emitted(packets) if event.kind == "server_missing"]
    assert ms(now_ns) <= 112_100
    assert not [end for end in times if 70_000 < ms(end.time_ns) < 100_000]


def test_skipped_heartbeats_hide_no_silence_of_the_leader(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raft_dissect.cluster.clusters._MAX_EVENTS", 10)  # ticks are skipped only after that many
    monkeypatch.setattr("raft_dissect.events.throttle._BURST", 0)
    script = churn(50)
    for pause_ms in (700, 1200, 2500):
        heartbeats(script, 4).wait(pause_ms)
    path = tmp_path / "pauses.pcap"
    path.write_bytes(pcap(*heartbeats(script, 12).packets()))
    found = [(event, now_ns) for now_ns, events in polls(path) for event in events]
    assert "leader_returned" in [event.kind for event, _ in found]
    assert found == emitted(path)


def test_under_churn_the_summaries_leave_no_gap_and_count_at_most_ten_minutes(tmp_path: Path) -> None:
    """The leader is lost every six seconds, which is 100 times in ten minutes."""
    script, path = Script(), tmp_path / "flaps.pcap"
    for term in range(2, 340):
        leader = term % 3 + 1
        for follower in {1, 2, 3} - {leader}:
            script.request_vote(leader, follower, term, (1, 1)).vote(follower, leader, term, 1)
        for _ in range(10):
            for follower in {1, 2, 3} - {leader}:
                script.append(leader, follower, term, (1, 1)).result(follower, leader, term, 1)
            script.wait(500)
        script.kill(leader).at(6000 * (term - 1))
    path.write_bytes(pcap(*script.packets()))
    records = run("events", "--json", str(path)).records
    counts = re.findall(r"No leader (\d+) times", " ".join(record.get("text") or "" for record in records))
    assert int(counts[-1]) in (99, 100, 101)
    assert [record for record in records if record.get("kind") == "no_leader"][-1]["may_continue"]
    times = [record["time_ns"] for record in records if record.get("kind") == "no_leader"]
    assert max(begun - ended for ended, begun in zip(times[1:-1:2], times[2::2], strict=True)) <= 12 * SECOND
