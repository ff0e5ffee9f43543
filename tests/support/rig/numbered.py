"""Numbered packets to send through real interfaces, and a tunnel to send them in."""

from __future__ import annotations

import fcntl
import os
import struct
from contextlib import contextmanager
from typing import TYPE_CHECKING

from raft_dissect.streams.segments import Segment, decode_segment
from tests.support.build.packets import (
    Connection,
)
from tests.support.rig.networks import ip

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.values import Packet


def numbered(count: int, size: int = 10, first: int = 0) -> list[bytes]:
    """Frames with consecutive sequence numbers, between nonexistent hosts so that nothing replies."""
    connection = Connection(client_isn=first - 1)
    return [connection.data(number, bytes(size)) for number in range(count)]


def numbers(packets: Sequence[Packet]) -> list[int]:
    return [segment(packet).sequence for packet in packets]


def segment(packet: Packet) -> Segment:
    found = decode_segment(packet)
    assert isinstance(found, Segment)
    return found


@contextmanager
def tunnel(name: str) -> Iterator[int]:
    """A TUN device, to which packets are written through a file."""
    file = os.open("/dev/net/tun", os.O_RDWR)
    try:
        fcntl.ioctl(file, 0x400454CA, struct.pack("16sH22x", name.encode(), 0x1001))  # TUNSETIFF: IFF_TUN, IFF_NO_PI
        ip(f"link set {name} addrgenmode none")
        ip(f"link set {name} up")
        yield file
    finally:
        os.close(file)
