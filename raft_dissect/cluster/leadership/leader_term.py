"""The mutable state of one leadership. This module is compiled, because every leader message updates that state."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.values import Place

if TYPE_CHECKING:
    from raft_dissect.cluster.servers.registry import Server

_LONG_NS = 1_000_000_000
"""A pause that is longer than any heartbeat interval of a connected leader."""
_AT_ONCE_NS = 50_000_000
"""Queued messages arrive within this time of each other. Heartbeats are further apart."""
_NO_PAUSES: list[tuple[Place, Place]] = []
"""Shared by all leader terms without pauses, to save memory in an election storm. It must stay empty."""


class LeaderTerm:
    __slots__ = (
        "_last",
        "back_ns",
        "before",
        "closed",
        "first",
        "last_file",
        "last_frame",
        "last_ns",
        "leader",
        "longest_ns",
        "missed",
        "over",
        "pauses",
        "succeeded",
        "term",
    )

    def __init__(self, term: int, leader: Server, place: Place) -> None:
        self.term = term
        self.leader = leader
        self.first = place
        self.last_ns, self.last_frame, self.last_file = place
        self._last = place
        """Cached value of `last`."""
        self.longest_ns = 0
        """The longest gap between two of the leader's messages."""
        self.closed: Place | None = None
        """When one of the leader's connections ended, if that was after its last message."""
        self.over: Place | None = None
        """When the leader was seen to have stepped down, by using a later term or requesting votes."""
        self.missed = False
        """Whether the leader's current silence has caused a follower to start an election."""
        self.pauses = _NO_PAUSES
        """The silences that caused an election, each as (last message before, first message after)."""
        self.succeeded = False
        """Whether another server leads a later term."""
        self.before: Place | None = None
        """The leader's last message before its latest long silence."""
        self.back_ns = 0
        """When the latest long silence ended."""

    @property
    def last(self) -> Place:
        place = self._last
        if place.time_ns != self.last_ns or place.frame != self.last_frame or place.file != self.last_file:
            place = self._last = Place(self.last_ns, self.last_frame, self.last_file)
        return place  # several facts share this object

    @property
    def shown(self) -> Place:
        """The latest message that proves that the server was still the leader when it was captured.

        Messages that TCP had queued arrive in one burst, possibly long after their sender was deposed.
        """
        is_over = self.succeeded or self.over is not None
        if is_over and self.before is not None and self.last_ns - self.back_ns < _AT_ONCE_NS:
            return self.before
        return self.last

    def record_message(self, time_ns: int, frame: int, file: int) -> None:
        """Record a message that the server sent as leader."""
        silence = time_ns - self.last_ns
        if silence < 0 or (not silence and (frame, file) <= (self.last_frame, self.last_file)):
            if self.before is not None and self.before.time_ns < time_ns < self.back_ns:
                self._split_silence(self.before, Place(time_ns, frame, file))
            return
        if silence >= _LONG_NS or self.missed:
            if self.succeeded:
                return  # a delayed message from before its successor's term
            self.before, self.back_ns = self.last, time_ns
        if silence > self.longest_ns:
            self.longest_ns = silence
        if self.missed:
            self.missed = False
            if not self.pauses:
                self.pauses = []
            self.pauses.append((self.last, Place(time_ns, frame, file)))
        self.last_ns = time_ns
        self.last_frame = frame
        self.last_file = file
        self.closed = None

    def _split_silence(self, before: Place, place: Place) -> None:
        """Keep the longer part of the latest silence. A message behind a hole in the capture is delivered late."""
        is_early = place.time_ns - before.time_ns < self.back_ns - place.time_ns
        if self.pauses and self.pauses[-1][0] == before:
            self.pauses[-1] = (place, self.pauses[-1][1]) if is_early else (before, place)
        if is_early:
            self.before = place
        else:
            self.back_ns = place.time_ns
