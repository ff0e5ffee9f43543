"""Timed scripts of SQL clients and the cluster that serves them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from raft_dissect import wire
from tests.support.build.packets import MILLISECOND, Address, Connection, capture

if TYPE_CHECKING:
    from raft_dissect.values import Packet

LEADER, FOLLOWERS = Address("10.0.0.2", 9001), (Address("10.0.0.3", 9001), Address("10.0.0.4", 9001))
A, B = Address("10.0.0.8", 40000), Address("10.0.0.9", 40000)


def timed(*frames: tuple[int, bytes]) -> list[Packet]:
    """Packets at these milliseconds."""
    packets = capture([frame for _, frame in sorted(frames, key=lambda item: item[0])], step_ns=0)
    times = sorted(ms for ms, _ in frames)
    return [
        packet._replace(time_ns=packet.time_ns + ms * MILLISECOND) for ms, packet in zip(times, packets, strict=True)
    ]


def sends(ms: int, sender: Address, listener: Address, *, begun: int = 0, **message: Any) -> list[tuple[int, bytes]]:
    """A message between servers at `ms`, on a connection that was opened at `begun`."""
    connection = Connection(Address(sender.host, 50000 + ms), listener)
    hello = wire.encode_handshake("raft", int(sender.host[-1]), f"{sender.host}:{sender.port}")
    sent = wire.encode_message(**message)
    opening = [(begun, frame) for frame in (*connection.opening(), connection.data(0, hello))]
    return [*opening, (ms, connection.data(len(hello), sent))]
