"""One server's time as leader of one term, which every message of the leader changes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.values import Place

if TYPE_CHECKING:
    from raft_dissect.cluster.servers.registry import Server

_LONG_NS = 1_000_000_000
"""Nanoseconds of silence that are longer than any pause of a leader that can be heard."""
_AT_ONCE_NS = 50_000_000
"""Nanoseconds in which all comes that waited for a connection; heartbeats are further apart."""
_NO_PAUSES: list[tuple[Place, Place]] = []
"""Those of all reigns without any, as nearly all are in a storm of elections; nothing is put into it."""


class Reign:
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
        """The last message when that was last asked for."""
        self.longest_ns = 0
        """The longest silence between two of its messages."""
        self.closed: Place | None = None
        """When a connection of the leader ended after its last message."""
        self.over: Place | None = None
        """When the leader showed that it leads no more: with a later term, or by asking for votes."""
        self.missed = False
        """Whether somebody asked for votes because nobody had heard of the leader since its last message."""
        self.pauses = _NO_PAUSES
        """The times in which it was missed, each up to its next message."""
        self.succeeded = False
        """Whether another server leads a later term."""
        self.before: Place | None = None
        """Its last message before the last long silence."""
        self.back_ns = 0
        """When that silence ended."""

    @property
    def last(self) -> Place:
        place = self._last
        if place.time_ns != self.last_ns or place.frame != self.last_frame or place.file != self.last_file:
            place = self._last = Place(self.last_ns, self.last_frame, self.last_file)
        return place  # several facts name it: it is made once for all of them

    @property
    def shown(self) -> Place:
        """The last message with which it showed that it leads.

        What waits in TCP for a lost connection comes all at once, when its sender may have long ceased to lead.
        """
        is_over = self.succeeded or self.over is not None
        if is_over and self.before is not None and self.last_ns - self.back_ns < _AT_ONCE_NS:
            return self.before
        return self.last

    def heard(self, time_ns: int, frame: int, file: int) -> None:
        """Take note of a message of the leader, which leads still."""
        silence = time_ns - self.last_ns
        if silence < 0 or (not silence and (frame, file) <= (self.last_frame, self.last_file)):
            return
        if silence >= _LONG_NS or self.missed:
            if self.succeeded:
                return  # it was sent before another one led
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
