"""Private network namespaces for tests, and helpers to send and capture packets in them."""

from __future__ import annotations

import ctypes
import os
import socket
import struct
import subprocess
import threading
import time
from contextlib import contextmanager
from typing import TYPE_CHECKING, NamedTuple

import pytest

from raft_dissect.values import CaptureProblem, Packet, TimePassed
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from raft_dissect.capture.interfaces import LiveCapture

_CLONE_NEWNET = 0x40000000
_LIBC = ctypes.CDLL(None, use_errno=True)
_TIMEOUT_SECONDS = 60
"""Timeout in seconds for something that must happen."""

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root may make network namespaces and capture")


@contextmanager
def new_namespace() -> Iterator[None]:
    """Enter a new network namespace with loopback up. Child processes inherit it."""
    with open("/proc/thread-self/ns/net", "rb") as before:
        assert _LIBC.unshare(_CLONE_NEWNET) == 0, os.strerror(ctypes.get_errno())
        try:
            ip("link set lo up")
            yield
        finally:
            assert _LIBC.setns(before.fileno(), _CLONE_NEWNET) == 0, os.strerror(ctypes.get_errno())


def ip(arguments: str) -> None:
    subprocess.run(["ip", *arguments.split()], check=True, timeout=_TIMEOUT_SECONDS)


def veth(name: str = "v0", peer: str = "v1") -> None:
    """Create a veth pair that sends no traffic of its own."""
    ip(f"link add {name} address 02:00:00:00:00:01 type veth peer name {peer} address 02:00:00:00:00:02")
    for each in (name, peer):
        ip(f"link set {each} addrgenmode none")
        ip(f"link set {each} up")


@contextmanager
def sender(device: str) -> Iterator[socket.socket]:
    """A raw socket that sends frames unchanged through a device."""
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0) as sending:
        sending.bind((device, 0))
        yield sending


def send(device: str, frames: Sequence[bytes]) -> None:
    with sender(device) as sending:
        for frame in frames:
            sending.send(frame)


def exchange(size: int, host: str = "127.0.0.1") -> int:
    """Send `size` bytes over a new TCP connection, close it, and return the server's port."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with socket.create_server((host, 0), family=family) as server:
        port: int = server.getsockname()[1]
        client = threading.Thread(target=_send_all, args=((host, port), size))
        client.start()
        connection, _ = server.accept()
        with connection:
            while connection.recv(1 << 20):
                pass
        client.join()
    return port


def _send_all(address: tuple[str, int], size: int) -> None:
    with socket.create_connection(address) as connection:
        connection.sendall(bytes(size))


Item = PacketBlock | CaptureProblem | TimePassed


class Captured(NamedTuple):
    packets: list[Packet]
    problems: list[CaptureProblem]
    interfaces: list[str]
    """The interface of each packet."""


def capture_until(capture: LiveCapture, enough: Callable[[Captured], bool]) -> Captured:
    """Read a capture until `enough` is true, and then to its end."""
    captured = Captured([], [], [])
    deadline = time.monotonic() + _TIMEOUT_SECONDS
    for item in capture.blocks():
        take(capture, item, captured)
        if enough(captured):
            capture.stop()
        assert time.monotonic() < deadline, f"it is not enough: {len(captured.packets)} packets, {captured.problems}"
    return captured


def take(capture: LiveCapture, item: Item, captured: Captured) -> None:
    """Add an item to what was captured."""
    if isinstance(item, PacketBlock):
        captured.packets.extend(item)
        numbers = getattr(item.columns, "interfaces")[item.begin : item.end]  # noqa: B009 - only live columns have it
        captured.interfaces.extend(capture.names[number].name for number in numbers)
    elif isinstance(item, CaptureProblem):
        captured.problems.append(item)


def packets_of(capture: LiveCapture, number: int) -> list[Packet]:
    """Read exactly `number` packets, and check that no other packet or problem follows."""
    captured = capture_until(capture, lambda so_far: len(so_far.packets) >= number)
    assert len(captured.packets) == number
    assert captured.problems == []
    return captured.packets


def wait_for(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + _TIMEOUT_SECONDS
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.01)


def tag(number: int, kind: int = 0x8100) -> bytes:
    """A tag of IEEE 802.1Q."""
    return struct.pack(">HH", kind, number)
