"""An unencrypted cluster of three with steady heartbeats, and clients with timed requests."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect import wire
from raft_dissect.wire import table
from raft_dissect.wire.client_codec import encode_request, encode_response
from tests.support.build.client_scripts import FOLLOWERS, LEADER
from tests.support.build.clients import Dialogue
from tests.support.build.packets import Address, Connection

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Sequence

Timed = tuple[int, bytes]
"""A frame with its time in milliseconds."""
HEARTBEAT_MS = 500


def result(changed: int = 1) -> bytes:
    return encode_response("RESULT", {"last_insert_id": 1, "rows_affected": changed})


def failure(code: int, message: str) -> bytes:
    return encode_response("FAILURE", {"code": code, "message": message})


CHANGED = result()
LOCKED = failure(5, "database is locked")


class Client:
    """One connection; `frames` are its packets so far."""

    def __init__(self, address: Address, server: Address = LEADER, *, opened: bool = True) -> None:
        self._dialogue = Dialogue(opened=opened, connection=Connection(address, server))
        self.frames: list[Timed] = []
        self._stamp(0)

    def _stamp(self, ms: int) -> None:
        self.frames += [(ms, frame) for frame in self._dialogue.frames[len(self.frames) :]]

    def request(self, ms: int, request: bytes, response: bytes | None, took_ms: int = 1) -> Client:
        """Send a request, which may get no response."""
        self._dialogue.send(request)
        self._stamp(ms)
        if response is not None:
            self._dialogue.answer(response)
            self._stamp(ms + took_ms)
        return self

    def execute(self, ms: int, sql: str, response: bytes | None = CHANGED, took_ms: int = 1) -> Client:
        return self.request(ms, encode_request("EXEC_SQL", {"database": 0, "sql": sql}), response, took_ms)

    def repeat(self, times: Iterable[int], sql: str, response: bytes = CHANGED) -> Client:
        for ms in times:
            self.execute(ms, sql, response)
        return self

    def open(self, ms: int, database: str) -> Client:
        request = encode_request("OPEN", {"filename": database, "flags": 0, "vfs": ""})
        return self.request(ms, request, encode_response("DB", {"database": 0}))

    def close(self, ms: int) -> Client:
        self.frames.append((ms, self._dialogue.connection.rst(self._dialogue._sent)))
        return self


class _Link:
    def __init__(self, sender: Address, receiver: Address, ms: int, frames: list[Timed]) -> None:
        self._connection, self._frames, self._sent = (
            Connection(Address(sender.host, 50000 + ms % 9973), receiver),
            frames,
            0,
        )
        frames += [(ms, frame) for frame in self._connection.opening()]
        self.send(ms, wire.encode_handshake("raft", int(sender.host[-1]), f"{sender.host}:{sender.port}"))

    def send(self, ms: int, data: bytes) -> None:
        self._frames.append((ms, self._connection.data(self._sent, data)))
        self._sent += len(data)
        self._frames.append((ms, self._connection.ack(self._sent)))


def heartbeats(
    until_ms: int,
    *,
    entries: Collection[int] = (),
    since_ms: int = 0,
    term: int = 1,
    leader: Address = LEADER,
    followers: Sequence[Address] = FOLLOWERS,
    layout: str = table.LAYOUTS[-1].label,
) -> list[Timed]:
    """A leader's requests and their responses. The requests at the times in `entries` have a new entry."""
    frames: list[Timed] = []
    for follower in followers:
        out, back, index = _Link(leader, follower, since_ms, frames), _Link(follower, leader, since_ms, frames), 4
        for ms in range(since_ms, until_ms + 1, HEARTBEAT_MS):
            new = [(term, table.COMMAND, bytes(64))] * (ms in entries)
            fields = {"term": term, "prev_log_index": index, "prev_log_term": 1, "leader_commit": index}
            out.send(ms, wire.encode_message(table.APPEND_ENTRIES, fields, entries=new, layout=layout))
            index += len(new)
            stored = {"term": term, "last_log_index": index}
            back.send(ms + 1, wire.encode_message(table.APPEND_ENTRIES_RESULT, stored, layout=layout))
    return frames
