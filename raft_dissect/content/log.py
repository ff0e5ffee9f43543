"""The replicated log of one cluster: what is committed, from whichever messages bring it, and in whatever order."""

from __future__ import annotations

from bisect import bisect_right, insort
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.content.indexes import Indexes
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.content.databases import Databases
    from raft_dissect.content.payloads import Payloads
    from raft_dissect.values import Message, Place
    from raft_dissect.wire.dqlite import Command

_COMMAND = 1
_NEEDED = frozenset(("term", "prev_log_index", "prev_log_term", "leader_commit"))
_LIFE_NS = 3_000_000_000
"""Nanoseconds after which a connection to an empty server may be one of a cluster that was made anew."""


class _Entry(NamedTuple):
    term: int
    type: int
    data: bytes | Command


class ReplicatedLog:
    """Follows the log through all changes of leaders, and applies what is committed.

    Entries that are not known to be committed wait. Only those of the latest leader's log do: what an earlier one has
    beyond it will be replaced.
    """

    def __init__(self, machine: Databases, payloads: Payloads, is_over: Callable[[int], bool] | None = None) -> None:
        """`is_over` says of a time, in nanoseconds since the epoch, that what is committed then does not count."""
        self.commit = 0
        """The highest index that is known to be committed."""
        self.committed: Place | None = None
        """The message that said so."""
        self._machine = machine
        self._payloads = payloads
        self._is_over = is_over
        self._applied = Indexes()
        self._last = 0
        self._leader = 0  # its term
        self._waiting: dict[int, _Entry] = {}
        self._waiting_indexes: list[int] = []  # its keys, sorted

    def missing(self) -> tuple[int, int] | None:
        """The last committed entries of which it is not known what they did, from one index to another, if any."""
        return self._applied.missing(self.commit) if self.commit else None

    def is_succeeded_by(self, message: Message) -> bool:
        """Whether a message is of a cluster that was made anew, whose log begins from the start again.

        Its leader has committed less than was known long before it connected to an empty server. Should it be the old
        cluster after all, nothing is lost by forgetting: this server is sent everything.
        """
        if message.type != table.APPEND_ENTRIES or self.committed is None or not message.entries:
            return False
        fields, opening = message.fields, message.stream.opening
        if fields["prev_log_index"] or fields["leader_commit"] >= self.commit or opening is None:
            return False
        return opening.asked.time_ns - self.committed.time_ns > _LIFE_NS

    def message(self, message: Message) -> None:
        """Take a message with its payload."""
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
        # What one leader has committed all later ones have.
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

    def _follow(self, term: int, index: int, term_there: int) -> None:
        """A new leader speaks, whose log ends at an index: of what waits, it has what is before a matching entry."""
        self._leader = term
        there = self._waiting.get(index)
        matches = there is not None and there.term == term_there
        while self._waiting_indexes and (not matches or self._waiting_indexes[-1] > index):
            del self._waiting[self._waiting_indexes.pop()]

    def _apply(self, index: int, type_: int, data: bytes | Command) -> None:
        if index in self._applied:
            return
        if type_ != _COMMAND or self._machine.apply(index, data, latest=index > self._last):
            self._applied.add(index, index)
            self._last = max(self._last, index)
