"""Followers that leave their leader without an answer, until they are heard again."""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import Silence

if TYPE_CHECKING:
    from raft_dissect.cluster.replication.progress import Progress
    from raft_dissect.cluster.servers.registry import Server
    from raft_dissect.values import Message, Place


class SilentFollower:
    def __init__(self, progress: Progress, since_ns: int, place: Place) -> None:
        self.progress = progress
        self.term = progress.term
        self.since_ns = since_ns
        self.place = place
        self.ended: Place | None = None

    def fact(self) -> Silence:
        progress = self.progress
        until_ns = progress.last_ns if self.ended is None else self.ended.time_ns
        seconds = (until_ns - self.since_ns) / 1e9
        return Silence(progress.follower.name, progress.leader.name, self.term, seconds, self.place, self.ended)


class Silences:
    def __init__(self) -> None:
        self._now: list[SilentFollower] = []
        self._over: list[SilentFollower] = []
        self._facts: list[Silence] = []  # of the first of those
        self._identified = 0

    def begin(self, progress: Progress, since_ns: int, place: Place) -> None:
        progress.is_silent = True
        self._now.append(SilentFollower(progress, since_ns, place))

    def heard(self, message: Message, server: Server, _receiver: Server) -> None:
        if not self._now:
            return
        for quiet in [one for one in self._now if one.progress.follower.resolved is server.resolved]:
            quiet.progress.is_silent = False
            quiet.ended = message.place
            self._now.remove(quiet)
            self._over.append(quiet)

    def forget(self, before_ns: int) -> None:
        self._over = [one for one in self._over if one.ended is not None and one.ended.time_ns >= before_ns]
        self._facts.clear()

    def facts(self, identified: int) -> tuple[Silence, ...]:
        """All of them in their order; `identified` is another number whenever servers have other names."""
        if not self._over and not self._now:
            return ()
        if identified != self._identified:
            self._identified, self._facts = identified, []
        self._facts += [quiet.fact() for quiet in self._over[len(self._facts) :]]
        return tuple(sorted(self._facts + [quiet.fact() for quiet in self._now], key=attrgetter("place")))
