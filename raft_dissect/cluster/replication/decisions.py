"""Decides whether each configuration entry was committed or overwritten."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.util.bounded import trim
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect import wire
    from raft_dissect.cluster.replication.commits import LeaderLog
    from raft_dissect.values import Message, Place

_BEYOND_ALL_INDEXES = 2**64
"""Larger than any log index."""
_MAX_WAITING = 256
"""Maximum undecided indexes. The oldest are dropped."""
_MAX_DECIDED = 4096
"""Maximum retained decisions. The oldest are dropped."""


def configurations_of(message: Message) -> Iterator[tuple[int, int, tuple[wire.ConfigurationServer, ...]]]:
    """Yield (index, term, servers) for each configuration entry in an AppendEntries message.

    Configurations before an unreadable one are omitted, because the last of them would seem to be in force.
    """
    found: list[tuple[int, int, tuple[wire.ConfigurationServer, ...]]] = []
    for number, entry in enumerate(message.entries):
        if entry.type != table.CHANGE:
            continue
        if (servers := message.change(number)) is None:
            found.clear()
        else:
            found.append((message.fields["prev_log_index"] + 1 + number, entry.term, servers))
    yield from found


class Decisions:
    """Tracks each index that held a configuration, until packets prove which entry was committed there.

    A leader never overwrites its own log. Once its `leader_commit` covers an index, the leader's entry at that index is
    therefore the committed one. That entry is known if the leader sent it in this term, or sent a later entry that
    implies it (log matching, Raft paper section 5.3). A different entry in a later leader's log proves nothing by
    itself (figure 8 of the paper).
    """

    def __init__(self) -> None:
        self.awaited = _BEYOND_ALL_INDEXES
        """The lowest undecided index."""
        self.changed: set[int] = set()
        """The indexes that were decided since the configuration facts were last rebuilt."""
        # By index, then by leader log: (leader's term, entry's term).
        self._waiting: dict[int, dict[LeaderLog, tuple[int, int]]] = {}
        self._decided: dict[int, tuple[int, Place]] = {}

    def sent(self, log: LeaderLog, leader_term: int, index: int, term: int, commit: int, place: Place) -> None:
        """Record that a leader sent a configuration entry, in a request whose commit index is `commit`."""
        if index in self._decided:
            return
        if commit >= index or (log.term == leader_term and log.commit_index >= index):
            self._decide(index, term, place)
            return
        self._waiting.setdefault(index, {})[log] = (leader_term, term)
        trim(self._waiting, _MAX_WAITING)
        self.awaited = min(self._waiting)

    def settle(self, log: LeaderLog, place: Place) -> None:
        """Decide the pending indexes that a leader's commit index and known log now cover."""
        for index in [index for index in self._waiting if index <= log.commit_index]:
            term = log.holding.term_at(index) if index <= log.end else None
            if term is None:
                sent_in, sent = self._waiting[index].get(log, (None, None))
                term = sent if sent_in == log.term else None
            if term is not None:
                self._decide(index, term, place)

    def _decide(self, index: int, term: int, place: Place) -> None:
        self._decided[index] = term, place
        self.changed.add(index)
        trim(self._decided, _MAX_DECIDED)
        self._waiting.pop(index, None)
        self.awaited = min(self._waiting, default=_BEYOND_ALL_INDEXES)

    def of(self, index: int, term: int | None) -> tuple[bool, Place] | None:
        """Return whether the entry with this index and term was committed, and the packet that proves it.

        Returns None if the entry is undecided.
        """
        if term is None or index not in self._decided:
            return None
        committed, place = self._decided[index]
        return committed == term, place
