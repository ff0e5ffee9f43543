"""Reconstruct the committed log of one cluster from AppendEntries and snapshots, which may arrive in any order."""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.content.databases import Databases
    from raft_dissect.content.payloads import Payloads
    from raft_dissect.values import Message, Place
    from raft_dissect.wire.dqlite import Command

_COMMAND = 1
_NEEDED = frozenset(("term", "prev_log_index", "prev_log_term", "leader_commit"))
_RECREATED_NS = 3_000_000_000
"""If a connection to an empty server opens this long after the last commit, the cluster may have been re-created."""


class _Entry(NamedTuple):
    term: int
    type: int
    data: bytes | Command


class ReplicatedLog:
    """Follows the log across leader changes, and applies the committed entries.

    Entries are buffered until they are known to be committed. Only entries in the latest leader's log are kept, because
    all others will be overwritten.
    """

    def __init__(self, machine: Databases, payloads: Payloads, is_over: Callable[[int], bool] | None = None) -> None:
        """Commits are ignored if `is_over` returns true for their time, in nanoseconds since the epoch."""
        self.commit = 0
        """The highest index that is known to be committed."""
        self.committed: Place | None = None
        """The packet of the message that showed `commit` to be committed."""
        self._machine = machine
        self._payloads = payloads
        self._is_over = is_over
        self._applied = Indexes()
        self._last = 0
        self._leader = 0  # the latest leader's term
        self._waiting: dict[int, _Entry] = {}
        self._waiting_indexes: list[int] = []  # the keys of `_waiting`, sorted

    def missing(self) -> tuple[int, int] | None:
        """Return the last inclusive range of committed indexes that could not be applied, if any."""
        return self._applied.missing(self.commit) if self.commit else None

    def is_succeeded_by(self, message: Message) -> bool:
        """Whether a message belongs to a re-created cluster, whose log starts over.

        In a re-created cluster, the leader connects to an empty server, and its commit index is lower than one that was
        seen long before. A false positive is harmless, because the leader sends the whole log to an empty server.
        """
        if message.type != table.APPEND_ENTRIES or self.committed is None or not message.entries:
            return False
        fields, opening = message.fields, message.stream.opening
        if fields["prev_log_index"] or fields["leader_commit"] >= self.commit or opening is None:
            return False
        return opening.asked.time_ns - self.committed.time_ns > _RECREATED_NS

    def message(self, message: Message) -> None:
        """Process a message with its payload."""
        if message.type == table.APPEND_ENTRIES and message.fields.keys() >= _NEEDED:
            self._append(message)
        elif message.type == table.INSTALL_SNAPSHOT and (message.payload or message in self._payloads):
            self._restore(message, message.fields["last_index"])

    def _append(self, message: Message) -> None:
        fields = message.fields
        term, before, commit = fields["term"], fields["prev_log_index"], fields["leader_commit"]
        if term > self._leader:
            self._follow(term, before, fields["prev_log_term"])
        self._learn(commit, message.place)
        # Leader Completeness: every later leader has the entries that this one has committed.
        commit = self.commit if term == self._leader else min(commit, self.commit)
        entries = zip(message.entries, self._payloads.entries(message), strict=False)  # no data if bytes are missing
        for index, (entry, data) in enumerate(entries, before + 1):
            if index <= commit:
                self._apply(index, entry.type, data)
            elif term == self._leader:
                if index not in self._waiting:
                    insort(self._waiting_indexes, index)
                self._waiting[index] = _Entry(entry.term, entry.type, data)
        n_committed = bisect_right(self._waiting_indexes, self.commit)
        for index in self._waiting_indexes[:n_committed]:
            _, type_, data = self._waiting.pop(index)
            self._apply(index, type_, data)
        del self._waiting_indexes[:n_committed]

    def _restore(self, message: Message, index: int) -> None:
        files = self._payloads.snapshot(message)
        self._learn(index, message.place)
        if index <= self.commit and self._applied.missing(index) is not None and files is not None:
            self._machine.restore(index, files)
            self._applied.add(1, index)
            self._last = max(self._last, index)

    def _learn(self, commit: int, place: Place) -> None:
        if commit > self.commit and (self._is_over is None or not self._is_over(place.time_ns)):
            self.commit, self.committed = commit, place

    def _follow(self, term: int, index: int, previous_term: int) -> None:
        """Switch to a new leader.

        Keep the buffered entries up to `index` only if the entry there has `previous_term`.
        """
        self._leader = term
        previous = self._waiting.get(index)
        matches = previous is not None and previous.term == previous_term
        while self._waiting_indexes and (not matches or self._waiting_indexes[-1] > index):
            del self._waiting[self._waiting_indexes.pop()]

    def _apply(self, index: int, type_: int, data: bytes | Command) -> None:
        if index in self._applied:
            return
        if type_ != _COMMAND or self._machine.apply(index, data, latest=index > self._last):
            self._applied.add(index, index)
            self._last = max(self._last, index)


class Indexes:
    """A set of indexes, stored as ranges."""

    __slots__ = ("_bounds",)

    def __init__(self) -> None:
        self._bounds: list[int] = []  # start and exclusive end of each range, alternating

    def __contains__(self, index: int) -> bool:
        return bisect_right(self._bounds, index) % 2 == 1

    def add(self, first: int, last: int) -> None:
        """Add the indexes from `first` to `last`, inclusive."""
        end = last + 1
        begins, ends = bisect_left(self._bounds, first), bisect_right(self._bounds, end)
        self._bounds[begins:ends] = [first] * (begins % 2 == 0) + [end] * (ends % 2 == 0)

    def missing(self, last: int) -> tuple[int, int] | None:
        """Return the highest inclusive range of missing indexes up to `last`; None if none is missing."""
        at = bisect_right(self._bounds, last)
        if at % 2 == 0:
            return (self._bounds[at - 1] if at else 1), last
        end = self._bounds[at - 1] - 1
        return ((self._bounds[at - 2] if at > 1 else 1), end) if end else None
