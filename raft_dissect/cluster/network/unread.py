"""Tracks streams that continued after a gap, but could no longer be decoded."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from raft_dissect.cluster.facts import CatchUp, ServerName
    from raft_dissect.cluster.servers.registry import Server
    from raft_dissect.values import Diagnostic, Place, Stream


class Unread(NamedTuple):
    """A period in which the messages from one server to another could not be decoded."""

    sender: ServerName
    receiver: ServerName
    first_ns: int
    last_ns: int
    """The end of the period. Like `first_ns`, it is in nanoseconds since the epoch."""


class UnreadStreams:
    """Collects the gaps after which no message boundary was found, and records when the affected streams end."""

    def __init__(self) -> None:
        self._open: dict[Stream, tuple[Server, Server, int]] = {}
        self._over: list[tuple[Server, Server, int, int]] = []

    def gap(self, gap: Diagnostic, sender: Server, receiver: Server) -> None:
        """Record a gap in a stream."""
        if gap.gap is not None and gap.gap.cost == "unframed" and gap.stream is not None:
            self._open.setdefault(gap.stream, (sender, receiver, gap.gap.before.time_ns))

    def closed(self, stream: Stream, place: Place) -> None:
        """Record the end of a stream."""
        if stream in self._open:
            self._over.append((*self._open.pop(stream), place.time_ns))

    def forget(self, before_ns: int) -> None:
        """Drop the periods that ended before `before_ns`."""
        self._over = [span for span in self._over if span[-1] >= before_ns]

    def facts(self, end_ns: int) -> Iterator[Unread]:
        """Yield all undecodable periods. For a stream that is still open, the period ends at `end_ns`."""
        for sender, receiver, first_ns, last_ns in self._over:
            yield Unread(sender.name, receiver.name, first_ns, last_ns)
        for sender, receiver, first_ns in self._open.values():
            yield Unread(sender.name, receiver.name, first_ns, end_ns)


def mark_unread(catch_ups: Iterable[CatchUp], unread: Sequence[Unread]) -> tuple[CatchUp, ...]:
    """Return the catch-ups, with `unread` set on those that may have finished in undecodable traffic."""
    if not unread:
        return tuple(catch_ups)
    hidden = {frozenset((span.sender, span.receiver)): span.last_ns for span in unread}
    return tuple(
        catch_up._replace(
            unread=catch_up.unread
            or (
                catch_up.finished is None
                and hidden.get(frozenset((catch_up.leader, catch_up.follower)), 0) > catch_up.place.time_ns
            )
        )
        for catch_up in catch_ups
    )
