"""The work for a capture grows linearly with the number of hosts that are not members."""

from __future__ import annotations

import cProfile
from typing import TYPE_CHECKING

import pytest

from raft_dissect import health, wire
from tests.support.build.client_scripts import LEADER, timed
from tests.support.build.packets import ACK, RST, Address, Connection

if TYPE_CHECKING:
    from collections.abc import Callable

    Timed = list[tuple[int, bytes]]


def unacknowledged(host: str, _: int) -> Timed:
    """As `tcpdump dst port 9001` shows a client."""
    connection = Connection(Address(host, 40000), LEADER)
    return [(0, connection.syn()), (0, connection.data(0, (1).to_bytes(8, "little")))]


def raft_handshake(host: str, number: int) -> Timed:
    connection = Connection(Address(host, 40000), LEADER)
    handshake = wire.encode_handshake("raft", 100 + number, f"{host}:9001")
    return [(0, frame) for frame in (*connection.opening(), connection.data(0, handshake))]


def refused(host: str, _: int) -> Timed:
    connection = Connection(Address(host, 40000), LEADER)
    frames = connection.syn(), connection.reply(-1, b"", RST | ACK)
    return [(ms, frame) for ms in (0, 1100, 2200) for frame in frames]


def scanned(host: str, _: int) -> Timed:
    attempt = Connection(LEADER._replace(port=40000), Address(host, LEADER.port)).syn()
    return [(ms, attempt) for ms in (0, 1000, 3000)]


@pytest.mark.parametrize("traffic", [unacknowledged, raft_handshake, refused, scanned])
def test_twice_as_many_hosts_take_twice_the_function_calls(traffic: Callable[[str, int], Timed]) -> None:
    def work(hosts: int) -> int:
        frames = ((n + ms, frame) for n in range(hosts) for ms, frame in traffic(f"10.1.{n >> 8}.{n & 255}", n))
        packets = timed(*frames)
        with cProfile.Profile() as profile:
            health(packets)
        return sum(entry.callcount for entry in profile.getstats())

    work(3)  # imports modules
    assert work(200) < 2.15 * work(100)
