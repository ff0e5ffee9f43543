"""Helpers for the pyshark tests: skip conditions, process resources, and captures of heartbeats."""

from __future__ import annotations

import gc
import os
import shutil
import socket
import threading
from contextlib import suppress
from functools import cache
from importlib.util import find_spec
from pathlib import Path

import pytest

from raft_dissect import wire
from raft_dissect.wire import table
from raft_dissect.wireshark import pyshark_setup
from tests.support.build.packets import Address, Connection, capture
from tests.support.drive.wireshark import write

needs_pyshark = pytest.mark.skipif(
    find_spec("pyshark") is None or shutil.which("tshark") is None, reason="pyshark or tshark is not installed"
)


prepared_once = cache(pyshark_setup._prepare)
"""Replaces the check before each capture, because tshark takes a second to confirm the dissector."""


def children() -> set[int]:
    """The PIDs of this process's children that have not been reaped."""
    found: set[int] = set()
    for thread in Path("/proc/self/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):  # a thread stays listed for a moment after join()
            found.update(map(int, (thread / "children").read_text().split()))
    return found


def open_files() -> int:
    return len(os.listdir("/proc/self/fd"))


def memory() -> int:
    """The memory use of this process, in bytes."""
    gc.collect()
    return int(Path("/proc/self/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def heartbeat(index: int) -> bytes:
    fields = {"term": 2, "prev_log_index": index, "prev_log_term": 2, "leader_commit": index}
    return wire.encode_message(table.APPEND_ENTRIES, fields)


def heartbeats(connections: int) -> tuple[list[bytes], int]:
    """Connections of 100 packets and 60 heartbeats each, and the total number of heartbeats.

    Some packets hold two heartbeats and some only half of one; each is acknowledged. prev_log_index counts from 1.
    """
    frames: list[bytes] = []
    sent = 0
    for number in range(connections):
        connection = Connection(Address("10.0.0.1", 20000 + number), Address("10.0.0.2", 9001))
        frames += connection.opening()
        frames.append(connection.data(0, _HANDSHAKE))
        offset = len(_HANDSHAKE)
        for _ in range(6):
            for piece in _pieces(sent):
                frames.append(connection.data(offset, piece))
                offset += len(piece)
                frames.append(connection.ack(offset))
            sent += 10
    return frames, sent


_HANDSHAKE = wire.encode_handshake("raft", 1, "10.0.0.1:9001")


def _pieces(sent: int) -> list[bytes]:
    """The next ten heartbeats, for eight packets."""
    each = [heartbeat(sent + place) for place in range(1, 11)]
    halves = [each[7][:30], each[7][30:]]
    return [*each[:3], b"".join(each[3:5]), b"".join(each[5:7]), *halves, b"".join(each[8:])]


def write_heartbeats(path: Path, connections: int) -> int:
    """Write such a capture, and return the number of heartbeats."""
    frames, sent = heartbeats(connections)
    assert len(frames) == 100 * connections
    write(path, capture(frames))
    return sent


class Votes(threading.Thread):
    """Periodically opens a connection to port 9001 and requests a vote, each time for a new term.

    Wireshark assigns some ephemeral ports, such as 44818, to other protocols.
    """

    def __init__(self) -> None:
        super().__init__()
        self.stop = threading.Event()

    def run(self) -> None:
        with socket.create_server(("127.0.0.1", 9001)) as server:
            for term in range(1, 1000):
                source = "127.0.0.1", 40000 + term
                with (
                    socket.create_connection(server.getsockname(), source_address=source) as client,
                    server.accept()[0],
                ):
                    vote = wire.encode_message(table.REQUEST_VOTE, {"term": term, "candidate_id": 7})
                    client.sendall(wire.encode_handshake("raft", 7, "127.0.0.1:9001") + vote)
                if self.stop.wait(0.05):
                    return

    def __enter__(self) -> Votes:
        self.start()
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.stop.set()
        self.join()
