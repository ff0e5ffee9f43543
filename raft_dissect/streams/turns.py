"""How long dqlite's clients wait for answers, and how often their database is locked, without a look at what they ask.

A client and its server take turns. So it is enough to know when the other side began to speak, and how.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.values import ClientWait

if TYPE_CHECKING:
    from raft_dissect.streams.directions import Direction
    from raft_dissect.values import Endpoint

_LONG_WAIT = 100_000_000
"""Nanoseconds."""
_TYPE_AT, _CODE_AT = 4, 8
"""Where in a response its type stands, and in a FAILURE the code."""
_FAILURE, _BUSY = 0, 5
_BUSY_WORDS = 4
"""Words of the code and the message of SQLITE_BUSY."""


def _is_busy(data: bytes, at: int) -> bool:
    """Whether a FAILURE says that the database is locked. That of a query can begin with the number of columns."""
    words = int.from_bytes(data[at : at + _TYPE_AT], "little")
    if words <= _BUSY_WORDS:
        return data[at + _CODE_AT] == _BUSY
    end = at + _CODE_AT + 8 * words
    return end <= len(data) and data.startswith(b"database is locked", end - 8 * (_BUSY_WORDS - 1))


class Turns:
    """Takes note of who speaks on connections that carry no Raft."""

    __slots__ = ("_long_wait", "_next_locked", "are_taken", "locked", "waits")

    def __init__(self) -> None:
        self.begin_anew()

    def begin_anew(self) -> None:
        """Forget what was until now."""
        self.are_taken = False
        """Whether anybody has spoken."""
        self._long_wait = _LONG_WAIT
        self._next_locked = 1
        self.locked: Counter[Endpoint] = Counter()
        """How many answers of each server said that a database is locked."""
        self.waits: list[ClientWait] = []
        """Each was twice as long as the one before, or found a database locked for the 1st, 10th, 100th time."""

    def speak(self, direction: Direction, data: bytes, at: int) -> None:
        """Take note that a side says something, which stands at a place of `data`."""
        if direction.speaks:
            return
        direction.speaks = self.are_taken = True
        peer = direction.peer
        if not peer.speaks:
            return
        peer.speaks = False
        is_long = direction.last_ns - peer.last_ns >= self._long_wait
        if is_long or (len(data) > at + _CODE_AT and data[at + _TYPE_AT] == _FAILURE and _is_busy(data, at)):
            self._answered(direction, peer, is_long)

    def _answered(self, direction: Direction, peer: Direction, is_long: bool) -> None:
        connection = direction.connection
        if connection.kind != "dqlite_client" or connection.port != direction.stream.source.port:
            return
        if is_long:
            self._long_wait = 2 * (direction.last_ns - peer.last_ns)
        else:
            self.locked[direction.stream.source] += 1
            if self.locked.total() < self._next_locked:
                return
            self._next_locked *= 10
        self.waits.append(ClientWait(direction.stream, peer.last, direction.last, not is_long))
