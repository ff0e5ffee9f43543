"""Skipping ticks must give the same events, at the same times, as polling at every tick."""

from __future__ import annotations

from itertools import islice
from random import Random
from typing import TYPE_CHECKING

import pytest

from raft_dissect.capture.member_files import read_members
from raft_dissect.cluster import Analysis, Clusters
from raft_dissect.dissection import Dissection
from raft_dissect.events import Watch
from raft_dissect.events.driver import WatchDriver
from raft_dissect.events.watch import TICK_NS
from tests.support.build.capture_files import enhanced, interface, pcap, section
from tests.support.build.heartbeats import heartbeats
from tests.support.build.packets import MILLISECOND, START, Address, Connection
from tests.support.build.scripts import Script
from tests.support.build.tcp_fields import sent_at
from tests.support.drive.events import emitted
from tests.support.effort import EVERY
from tests.support.paths import TEST_DATA

if TYPE_CHECKING:
    from pathlib import Path

    from raft_dissect.diagnosis import Finding
    from raft_dissect.events import ClusterEvent


def followed(path: Path) -> tuple[list[tuple[ClusterEvent, int]], int]:
    """Like `emitted`, but skipping ticks. Also return the number of polls."""
    dissection, clusters = Dissection(path), Clusters(Analysis)
    watch = Watch(clusters)
    following = WatchDriver(clusters, watch, dissection)
    found, n_polls = [], 0
    for batch, tick_ns in dissection.beats(TICK_NS, together=True):
        for now_ns, events in following.take(batch, tick_ns):
            found += [(event, now_ns) for event in events]
            n_polls += 1
    end_ns = dissection.statistics.last_ns or 0
    return found + [(event, end_ns) for event in watch.poll(end_ns, is_last=True)], n_polls


def troubled(seed: int) -> Script:
    """Minutes of heartbeats, interrupted by random faults."""
    random, script, term = Random(seed), Script(), 2
    for _ in range(6):
        pace_ms = random.choice([40, 499, 499, 900, 1100])
        for _ in range(random.randint(20, 90_000 // pace_ms)):
            script.wait(pace_ms * random.uniform(0.9, 1.1)).append(1, 2, term, (1, 1)).result(2, 1, term, 1)
        happens = random.randint(1, 5)
        if happens == 1:
            script.wait(random.uniform(500, 30_000))
        elif happens == 2:
            for _ in range(random.randint(1, 20)):
                script.wait(500).append(1, 2, term, (1, 1))
        elif happens == 3:
            term += 1
            script.request_vote(1, 2, term).vote(2, 1, term, 1)
        elif happens == 4:
            script.kill(random.randint(1, 2)).wait(random.choice([10, 1500, 5000]))
        else:
            script.append(1, 2, term, (1, 1), (term, 1, b"12345678")).result(2, 1, term, 2)
    return script


@pytest.mark.parametrize("seed", range(12 if EVERY else 2))
def test_skipping_ticks_emits_the_same_events_at_the_same_ticks(seed: int, tmp_path: Path) -> None:
    path = tmp_path / "troubled.pcap"
    path.write_bytes(pcap(*troubled(seed).packets()))
    assert followed(path)[0] == emitted(path)


def test_a_steady_cluster_is_polled_at_few_ticks(tmp_path: Path) -> None:
    path = tmp_path / "calm.pcap"
    path.write_bytes(pcap(*heartbeats(1500).packets()))
    _, n_polls = followed(path)
    assert n_polls < 15_000 / 5


def test_few_ticks_are_polled_after_a_brief_connection_loss(tmp_path: Path) -> None:
    script = Script()
    for _ in range(2):
        for _ in range(120):
            script.wait(499).append(1, 2, 2, (1, 1)).result(2, 1, 2, 1)
        script.kill(2)
    path = tmp_path / "lost.pcap"
    path.write_bytes(pcap(*script.packets()))
    _, n_polls = followed(path)
    assert n_polls < 1200 / 5


def test_idle_ticks_are_omitted_except_for_timers_and_the_last_before_a_packet(tmp_path: Path) -> None:
    """The engine ends a connection one second after its reset."""
    connection = Connection(Address("10.0.0.1", 40_000), Address("10.0.0.2", 9001))
    timed = [*((0, frame) for frame in connection.opening()), (50, connection.rst(0)), (3050, connection.rst(0))]
    path = tmp_path / "idle.pcap"
    path.write_bytes(pcap(*sent_at(*timed)))
    dissection = Dissection(path)
    dissection.skip_idle_ticks(START + 2800 * MILLISECOND)
    ticks = [tick_ns for _, tick_ns in dissection.beats(TICK_NS, together=True) if tick_ns is not None]
    assert [(tick_ns - START) // MILLISECOND for tick_ns in ticks] == [1100, 2800, 2900, 3000]


def test_damage_before_the_first_packet_does_not_start_the_ticks_in_1970(tmp_path: Path) -> None:
    packets = heartbeats(1).packets()
    blocks = [enhanced(packet.data, packet.time_ns // 1000) for packet in packets]
    path = tmp_path / "damaged.pcapng"
    path.write_bytes(b"".join([section(), interface(), enhanced(bytes(60), 2**63), *blocks]))
    dissection, clusters = Dissection(path), Clusters(Analysis)
    following = WatchDriver(clusters, Watch(clusters), dissection)
    polls = (poll for beat in dissection.beats(TICK_NS, together=True) for poll in following.take(*beat))
    times = [now_ns for now_ns, _ in islice(polls, 1000)]
    assert packets[0].time_ns <= times[0]


def test_heartbeats_that_are_read_ahead_do_not_hide_a_hung_server() -> None:
    """The former leader hangs throughout, and the new one's heartbeats to it fill batches of many seconds."""
    path = TEST_DATA / "drills" / "0126-go-tls-3-hang-leader" / "at3.process.late.pcapng.gz"
    found, _ = followed(path)
    assert "server_missing" in [event.kind for event, _ in found]
    assert found == emitted(path)


def test_heartbeats_that_are_read_ahead_do_not_confirm_a_finding_early() -> None:
    """A removed server is recognized once the leader has sent heartbeats to the others for two more seconds."""
    path = TEST_DATA / "drills" / "3113-go-tls-4-removed-follower" / "at3.process.late.pcapng.xz"
    members = read_members(path.with_name("cluster.yaml"))

    def findings(*, together: bool) -> list[tuple[int, Finding]]:
        dissection, clusters = Dissection(path, members=members), Clusters(Analysis)
        driver = WatchDriver(clusters, Watch(clusters, dissection), dissection)
        polls = (poll for tick in dissection.beats(TICK_NS, together=together) for poll in driver.take(*tick))
        return [(now_ns, event.fact) for now_ns, events in polls for event in events if event.kind == "finding_begun"]

    tick_by_tick = findings(together=False)
    assert "former_member" in [finding.kind for _, finding in tick_by_tick]
    assert findings(together=True) == tick_by_tick
