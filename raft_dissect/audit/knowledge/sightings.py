"""Compact records of a log index and the packet that carried it. They are the audit's most numerous objects."""

from __future__ import annotations

from raft_dissect.values import Place


class Sighting:
    """The packet in which a value was seen. Subclasses set these fields directly, because `super()` is slow."""

    __slots__ = ("file", "frame", "time_ns")

    def __init__(self, place: Place) -> None:
        self.time_ns, self.frame, self.file = place

    @property
    def place(self) -> Place:
        return Place(self.time_ns, self.frame, self.file)


class SeenIndex(Sighting):
    """A log index in a message."""

    __slots__ = ("log_index",)

    def __init__(self, log_index: int, place: Place) -> None:
        self.time_ns, self.frame, self.file = place
        self.log_index = log_index


class TermIndex(SeenIndex):
    """A log index in a message, with the message's term."""

    __slots__ = ("term",)

    def __init__(self, term: int, log_index: int, place: Place) -> None:
        self.time_ns, self.frame, self.file = place
        self.log_index = log_index
        self.term = term


class AckedIndex(TermIndex):
    """An index that a follower acknowledged to its leader."""

    __slots__ = ("since_ns",)

    def __init__(self, term: int, log_index: int, place: Place, since_ns: int) -> None:
        self.time_ns, self.frame, self.file = place
        self.log_index = log_index
        self.term = term
        self.since_ns = since_ns
        """The earliest possible time of the acknowledgement. This is its packet time, unless it was bypassed."""


class Span(Sighting):
    """A range of indexes that were sent in a given packet or after it."""

    __slots__ = ("first", "last")

    def __init__(self, first: int, last: int, place: Place) -> None:
        self.time_ns, self.frame, self.file = place
        self.first = first
        self.last = last
