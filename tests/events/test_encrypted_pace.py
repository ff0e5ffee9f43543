"""An idle encrypted cluster is polled rarely, and its events are the same as with a poll every second."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from raft_dissect.cluster import Analysis, Clusters
from raft_dissect.dissection import Dissection
from raft_dissect.events import Watch, gate
from raft_dissect.events.driver import WatchDriver
from raft_dissect.events.watch import TICK_NS
from raft_dissect.values import Packet
from tests.support.build.packets import MILLISECOND, SECOND, START, Address, Connection
from tests.support.build.tcp_fields import sent_at
from tests.support.build.transformations import by_time, numbered
from tests.support.drive.runs import InBlocks

if TYPE_CHECKING:
    from collections.abc import Iterator

IDLE = 30
"""Seconds before anything happens."""
REQUEST, RESPONSE = 81, 65


@pytest.fixture(autouse=True)
def _soon_idle(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raft_dissect.events.encrypted._IDLE_NS", 4 * SECOND)


def rounds(fault: str, seconds: int) -> Iterator[tuple[int, int, int, int]]:
    """Milliseconds, sender, receiver and size of each TLS record of a cluster of two followers."""
    for time in range(0, seconds * 1000, 500):
        is_faulty = IDLE * 1000 <= time < (IDLE + 8) * 1000
        leader = 2 if fault == "transfer" and time >= IDLE * 1000 else 1
        for follower in sorted({1, 2, 3} - {leader}):
            if not (is_faulty and fault == "silence"):
                size = 40_000 if is_faulty and fault == "surplus" and follower == 3 else REQUEST
                yield from (
                    (time + 3 * follower, leader, follower, min(size, 16_000)) for _ in range(1 + size // 16_000)
                )
            if not (is_faulty and (fault == "silence" or (fault == "hang" and follower == 3))):
                yield time + 3 * follower + 1, follower, leader, RESPONSE


def encrypted(fault: str, seconds: int = IDLE + 14) -> list[Packet]:
    packets: list[Packet] = []
    offsets: dict[tuple[int, int], int] = {}
    for time, sender, receiver, size in rounds(fault, seconds):
        connection = Connection(Address(f"10.0.0.{sender}", 40_000 + receiver), Address(f"10.0.0.{receiver}", 9001))
        offset = offsets.get((sender, receiver), 0)
        offsets[sender, receiver] = offset + 5 + size
        record = b"\x17\x03\x03" + size.to_bytes(2, "big") + bytes(size)
        for frame in (connection.data(offset, record), connection.ack(offset + 5 + size)):
            packets.append(Packet(frame, START + (time + 230) * MILLISECOND, 1, len(frame), len(packets) + 1))
    return packets


def watching(packets: list[Packet], ports: list[int] | None = None) -> tuple[Dissection, Clusters[Analysis], Watch]:
    dissection, clusters = Dissection(InBlocks(packets), ports=ports, watch_sealed=True), Clusters(Analysis)
    return dissection, clusters, Watch(clusters, dissection)


def from_file(packets: list[Packet], ports: list[int] | None = None) -> list[tuple[int, object]]:
    dissection, clusters, watch = watching(packets, ports)
    following = WatchDriver(clusters, watch, dissection)
    polled = (poll for beat in dissection.beats(TICK_NS, together=True) for poll in following.take(*beat))
    return [(now_ns, event) for now_ns, events in polled for event in events]


def live(packets: list[Packet]) -> Iterator[tuple[int, list, Watch]]:
    dissection, _, watch = watching(packets)
    for batch, tick_ns in dissection.beats(TICK_NS):
        watch.note(batch)
        if tick_ns is not None:
            yield tick_ns, watch.poll(tick_ns), watch


@pytest.mark.parametrize("fault", ["hang", "silence", "transfer", "surplus"])
def test_a_fault_after_a_long_idle_time_is_reported_without_delay(fault: str, monkeypatch: pytest.MonkeyPatch) -> None:
    packets = encrypted(fault)
    found = from_file(packets)
    monkeypatch.setattr("raft_dissect.events.encrypted._IDLE_NS", 1000 * SECOND)
    assert found == [(now_ns, event) for now_ns, events, _ in live(packets) for event in events]
    assert found[-1][0] > START + IDLE * SECOND


def test_ten_idle_minutes_take_few_polls(monkeypatch: pytest.MonkeyPatch) -> None:
    polls: list[object] = []
    diagnose = gate.diagnose_cluster
    monkeypatch.setattr(gate, "diagnose_cluster", lambda *arguments: polls.append(None) or diagnose(*arguments))
    assert len(from_file(encrypted("none", 600))) == 1  # the leader
    assert 4 < len(polls) < 30


def test_live_views_have_current_facts_between_the_polls() -> None:
    *_, (now_ns, _, watch) = live(encrypted("none", IDLE))
    (facts,) = watch.estimated.facts.values()
    assert all(now_ns - server.last_seen.time_ns < 2 * SECOND for server in facts.servers)


def with_clients(packets: list[Packet]) -> list[Packet]:
    """Add a client that connects to the leader once a second."""
    times = range(0, (packets[-1].time_ns - START) // MILLISECOND, 1000)
    leader = Address("10.0.0.1", 9001)
    clients = ((time, Connection(Address("10.0.1.1", 2000 + time // 1000), leader)) for time in times)
    timed = [(time, frame) for time, client in clients for frame in client.opening()]
    return numbered(by_time([*packets, *sent_at(*timed)]))


def test_a_cluster_with_busy_clients_is_polled_less_often_but_a_hang_is_not_delayed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    packets, polls, diagnose = with_clients(encrypted("hang")), [], gate.diagnose_cluster
    monkeypatch.setattr(gate, "diagnose_cluster", lambda *arguments: polls.append(None) or diagnose(*arguments))
    found, n_polls = from_file(packets), len(polls)
    assert found == [(now_ns, event) for now_ns, events, _ in live(packets) for event in events]
    monkeypatch.setattr("raft_dissect.events.encrypted._IDLE_NS", 1000 * SECOND)
    polls.clear()
    assert found == from_file(packets)
    assert "server_missing" in [event.kind for _, event in found]
    assert n_polls < len(polls)


def test_naming_the_port_does_not_make_clients_cause_more_polls(monkeypatch: pytest.MonkeyPatch) -> None:
    """With a port, each finished connection that did not carry Raft yields a diagnostic."""
    clients = {time: Connection(Address("10.0.1.1", 2000 + time), Address("10.0.0.1", 9001)) for time in range(IDLE)}
    visits = [(time, (*one.opening(), one.data(0, b"\x16\x03\x01" * 4), one.rst(12))) for time, one in clients.items()]
    timed = [(1000 * time, frame) for time, frames in visits for frame in frames]
    packets = numbered(by_time([*encrypted("none", IDLE), *sent_at(*timed)]))
    polls, diagnose = [], gate.diagnose_cluster
    monkeypatch.setattr(gate, "diagnose_cluster", lambda *given: polls.append(given[0].end) or diagnose(*given))
    from_file(packets)
    without_port, polls[:] = polls[:], []
    from_file(packets, [9001])
    assert polls == without_port
