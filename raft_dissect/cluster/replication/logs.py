"""Tracks the known end of each server's log."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.replication.recent import RecentTerms

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from raft_dissect.cluster.replication.extents import EntrySignature
    from raft_dissect.cluster.servers.registry import Server
    from raft_dissect.values import Message

_MIN_TERMS = 65536
"""Minimum number of recent log indexes whose term is retained."""


class ServerLog:
    __slots__ = ("highest", "last")

    def __init__(self) -> None:
        self.last: tuple[int, int] | None = None
        """(term, index) of the server's last known entry."""
        self.highest = 0
        """The highest index that the server ever acknowledged. Its log may have been truncated since."""


class Logs:
    """The last known log entry of each server, and the terms of recent entries."""

    def __init__(self) -> None:
        self._terms = RecentTerms(_MIN_TERMS)
        self._logs: dict[Server, ServerLog] = {}

    def of(self, server: Server) -> ServerLog:
        """Return a server's log state. Callers may hold on to the object."""
        log = self._logs.get(server)
        if log is None:
            log = self._logs[server] = ServerLog()
        return log

    def last(self, server: Server) -> tuple[int, int] | None:
        """Return (term, index) of a server's last known entry."""
        return self.of(server).last

    def highest(self, server: Server) -> int:
        """Return the highest index that a server ever acknowledged, or 0. Its log may have been truncated since."""
        return self.of(server).highest

    def has(self, server: Server, term: int, index: int) -> bool:
        """Whether a server is known to have had an entry.

        That is the case if the server acknowledged the entry, or had a later entry from the same term.
        """
        log = self.of(server)
        return log.highest >= index or (log.last is not None and log.last[0] == term and log.last[1] >= index)

    def advertised(self, server: Server, fields: Mapping[str, int]) -> None:
        """Record the end of a candidate's log from its vote request."""
        if "last_log_index" in fields and "last_log_term" in fields:
            self.of(server).last = (fields["last_log_term"], fields["last_log_index"])

    def sent(self, message: Message, leader: Server) -> None:
        fields = message.fields
        if "prev_log_term" in fields:
            self.extend(self.of(leader), fields["prev_log_index"], fields["prev_log_term"], message.entries)

    def extend(self, log: ServerLog, index: int, term: int, words: Iterable[EntrySignature]) -> None:
        """Record that a server has the entry with this `index` and `term`, followed by the entries in `words`."""
        known = self._terms
        known.remember(index, term)
        for word in words:
            index += 1
            term = word[0]
            known.remember(index, term)
        last = (term, index)
        if log.last is None or last > log.last:
            log.last = last

    def acknowledge(self, log: ServerLog, index: int) -> None:
        """Record that a server has persisted all entries up to `index`."""
        if index > log.highest:
            log.highest = index
        term = self._terms.term(index)
        if term is not None:
            log.last = (term, index)
