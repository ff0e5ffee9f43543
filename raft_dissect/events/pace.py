"""When time alone may decide something: not while all go on speaking, and nothing is open that was told."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.events.kinds import BEGINNINGS
from raft_dissect.values import MemberList

if TYPE_CHECKING:
    from raft_dissect.values import Stream
    from raft_dissect.values.batches import MessageBatch

_OPEN_NS = 60_000_000_000
"""Nanoseconds after which what is open stays so until something new comes."""
_BEGINNINGS = frozenset(BEGINNINGS.values())
PAUSE_NS = 1_000_000_000
"""Nanoseconds without a message after which a silence may have begun; dqlite's leaders send two a second."""
_RETURN_NS = 5_000_000_000
"""Nanoseconds after which it is told who is heard again."""


class Pace:
    """Knows who speaks, what is open, and when anything but messages came last."""

    def __init__(self) -> None:
        self._spoke: dict[object, int] = {}
        self._open: dict[tuple[str, object], int] = {}
        self._stirred_ns = 0
        self.silent_ns = 0
        """When somebody was silent last, in nanoseconds since the epoch."""
        self.was_calm = False
        """What `is_calm` said last, if nothing but messages of those who speak has come since."""
        self.silent_from_ns = 0
        """When somebody will have been silent for `PAUSE_NS`, if nobody is and none of those who speak goes on."""

    def note(self, batch: MessageBatch, row: int) -> None:
        """Take note of who speaks in a batch from a row on, and of everything in it that is no message."""
        self.heard(batch, row, batch.rows)
        for _, event in batch.others:
            if not isinstance(event, MemberList):
                self._stir(event.place.time_ns)

    def heard(self, batch: MessageBatch, row: int, end: int) -> None:
        """Take note of who speaks in a batch from a row on, before `end`."""
        if row == end:
            return
        last_ns = batch.times[end - 1]
        speakers = {_speaker(stream) for stream in set(batch.streams[row:end])}
        if not speakers <= self._spoke.keys():
            self._stir(last_ns)
        self._spoke.update(dict.fromkeys(speakers, last_ns))

    def calm_until(self, batch: MessageBatch, row: int, end: int) -> int:
        """When somebody will first have been silent, if these messages come and no others."""
        streams, times = batch.streams[row:end], batch.times[row:end]
        last = {speaker: [time_ns] for speaker, time_ns in self._spoke.items()}
        lasts = {stream: last.get(_speaker(stream), []) for stream in set(streams)}  # those of one speaker are shared
        if not all(lasts.values()):
            return 0
        silences = []
        for stream, time_ns in zip(streams, times, strict=True):
            heard = lasts[stream]
            if time_ns - heard[0] >= PAUSE_NS:
                silences.append(heard[0])
            heard[0] = time_ns
        return min([*silences, *(heard for (heard,) in last.values())]) + PAUSE_NS

    def _stir(self, time_ns: int) -> None:
        self._stirred_ns = max(self._stirred_ns, time_ns)
        self.was_calm, self.silent_from_ns = False, 0

    def told(self, kind: str, about: object, now_ns: int) -> None:
        """An event was told; `about` is the same when something ends as when it began."""
        if kind in BEGINNINGS:
            self._open.pop((BEGINNINGS[kind], about), None)
        elif kind in _BEGINNINGS:
            self._open[kind, about] = now_ns
            self.was_calm = False

    def is_calm(self, now_ns: int) -> bool:
        """Whether time decides nothing: nobody is silent, and no connection began or ended for a minute."""
        self.silent_from_ns = min(self._spoke.values(), default=now_ns) + PAUSE_NS
        if now_ns >= self.silent_from_ns:
            self.silent_ns, self.silent_from_ns = now_ns, 0
            self._spoke = {speaker: time_ns for speaker, time_ns in self._spoke.items() if now_ns - time_ns < _OPEN_NS}
        if self._open:
            self._open = {key: time_ns for key, time_ns in self._open.items() if now_ns - time_ns < _OPEN_NS}
        self.was_calm = not (self._open or now_ns - self.silent_ns < _RETURN_NS or now_ns - self._stirred_ns < _OPEN_NS)
        return self.was_calm


def _speaker(stream: Stream | None) -> object:
    """What is the same on all connections that a server opens, and on no other; it may be one connection."""
    if stream is None or stream.source.host == stream.destination.host:
        return stream
    return stream.source.host, stream.destination.port
