"""Set the time, window and IP identification of a packet."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.support.build.packets import (
    MILLISECOND,
    START,
    capture,
)

if TYPE_CHECKING:
    from raft_dissect.values import Packet


def numbered(frame: bytes, identification: int) -> bytes:
    """An Ethernet and IPv4 packet with another identification."""
    return frame[:18] + identification.to_bytes(2, "big") + frame[20:]


def windowed(frame: bytes, window: int) -> bytes:
    """An Ethernet and IPv4 packet with another window."""
    return frame[:48] + window.to_bytes(2, "big") + frame[50:]


def sent_at(*timed: tuple[int, bytes]) -> list[Packet]:
    """A capture of packets with the milliseconds at which they were sent."""
    frames = capture([frame for _, frame in timed])
    return [packet._replace(time_ns=START + ms * MILLISECOND) for packet, (ms, _) in zip(frames, timed, strict=True)]
