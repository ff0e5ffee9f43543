"""Log indexes with the packet that named them: there are more of these than of anything else in an audit."""

from __future__ import annotations

from raft_dissect.values import Place


class Seen:
    """Where something was seen. Derived classes set that themselves: a call would take longer than all they do."""

    __slots__ = ("file", "frame", "time_ns")

    def __init__(self, place: Place) -> None:
        self.time_ns, self.frame, self.file = place

    @property
    def place(self) -> Place:
        return Place(self.time_ns, self.frame, self.file)


class Named(Seen):
    """An index that somebody named."""

    __slots__ = ("log_index",)

    def __init__(self, log_index: int, place: Place) -> None:
        self.time_ns, self.frame, self.file = place
        self.log_index = log_index


class Told(Named):
    """An index that one server told another in a term."""

    __slots__ = ("term",)

    def __init__(self, term: int, log_index: int, place: Place) -> None:
        self.time_ns, self.frame, self.file = place
        self.log_index = log_index
        self.term = term


class Acknowledged(Told):
    """An index that a follower acknowledged to its leader."""

    __slots__ = ("since_ns",)

    def __init__(self, term: int, log_index: int, place: Place, since_ns: int) -> None:
        self.time_ns, self.frame, self.file = place
        self.log_index = log_index
        self.term = term
        self.since_ns = since_ns
        """When it was not acknowledged yet; that is the time of the message itself, unless that was passed over."""


class Span(Seen):
    """All indexes from one to another, named behind a packet or in it."""

    __slots__ = ("first", "last")

    def __init__(self, first: int, last: int, place: Place) -> None:
        self.time_ns, self.frame, self.file = place
        self.first = first
        self.last = last
