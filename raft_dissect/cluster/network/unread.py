"""Connections on which nothing more could be read from some time on, although they went on."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from raft_dissect.cluster.facts import CatchUp, ServerName
    from raft_dissect.cluster.servers.registry import Server
    from raft_dissect.values import Diagnostic, Place, Stream


class Unread(NamedTuple):
    """What a server sent on one connection, and nobody knows."""

    sender: ServerName
    receiver: ServerName
    first_ns: int
    last_ns: int
    """Both in nanoseconds since the epoch."""


class UnreadStreams:
    """Takes the gaps behind which no message was found any more, and the ends of their streams."""

    def __init__(self) -> None:
        self._open: dict[Stream, tuple[Server, Server, int]] = {}
        self._over: list[tuple[Server, Server, int, int]] = []

    def gap(self, gap: Diagnostic, sender: Server, receiver: Server) -> None:
        """Take what is missing from a stream."""
        if gap.gap is not None and gap.gap.cost == "unframed" and gap.stream is not None:
            self._open.setdefault(gap.stream, (sender, receiver, gap.gap.before.time_ns))

    def closed(self, stream: Stream, place: Place) -> None:
        """Take the end of a stream."""
        if stream in self._open:
            self._over.append((*self._open.pop(stream), place.time_ns))

    def forget(self, before_ns: int) -> None:
        """Forget what was over before a time."""
        self._over = [one for one in self._over if one[-1] >= before_ns]

    def facts(self, end_ns: int) -> Iterator[Unread]:
        """All of them, at a time."""
        for sender, receiver, first_ns, last_ns in self._over:
            yield Unread(sender.name, receiver.name, first_ns, last_ns)
        for sender, receiver, first_ns in self._open.values():
            yield Unread(sender.name, receiver.name, first_ns, end_ns)


def seen(catch_ups: Iterable[CatchUp], unread: Sequence[Unread]) -> tuple[CatchUp, ...]:
    """The same, with those marked whose end may be in what could not be read."""
    if not unread:
        return tuple(catch_ups)
    hidden = {frozenset((one.sender, one.receiver)): one.last_ns for one in unread}
    return tuple(
        one._replace(
            unread=one.unread
            or (one.finished is None and hidden.get(frozenset((one.leader, one.follower)), 0) > one.place.time_ns)
        )
        for one in catch_ups
    )
