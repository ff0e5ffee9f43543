"""Tracks the periods in which a follower does not respond to its leader."""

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
        names = progress.follower.name, progress.leader.name
        return Silence(*names, self.term, seconds, self.place, self.ended, self.since_ns)


class Silences:
    def __init__(self) -> None:
        self._ongoing: list[SilentFollower] = []
        self._ended: list[SilentFollower] = []
        self._facts: list[Silence] = []  # cached facts for a prefix of `_ended`
        self._identified = 0

    def begin(self, progress: Progress, since_ns: int, place: Place) -> None:
        progress.is_silent = True
        self._ongoing.append(SilentFollower(progress, since_ns, place))

    def on_message(self, message: Message, server: Server, _receiver: Server) -> None:
        if not self._ongoing:
            return
        for silence in [silence for silence in self._ongoing if silence.progress.follower.resolved is server.resolved]:
            silence.progress.is_silent = False
            silence.ended = message.place
            self._ongoing.remove(silence)
            if message.place.time_ns >= silence.place.time_ns:  # an older one only waited behind a gap in the capture
                self._ended.append(silence)

    def forget(self, before_ns: int) -> None:
        self._ended = [
            silence for silence in self._ended if silence.ended is not None and silence.ended.time_ns >= before_ns
        ]
        self._facts.clear()

    def facts(self, identified: int) -> tuple[Silence, ...]:
        """Return all silences in chronological order. `identified` changes whenever a server is renamed."""
        if not self._ended and not self._ongoing:
            return ()
        if identified != self._identified:
            self._identified, self._facts = identified, []
        self._facts += [silence.fact() for silence in self._ended[len(self._facts) :]]
        return tuple(sorted(self._facts + [silence.fact() for silence in self._ongoing], key=attrgetter("place")))
