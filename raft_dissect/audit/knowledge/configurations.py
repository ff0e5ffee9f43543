"""The configurations that were seen, and who votes according to them."""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect import wire
from raft_dissect.cluster.replication.commits import Voters
from raft_dissect.util.bounded import put
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.audit.step import Step
    from raft_dissect.values import Place

_MAX_CONFIGURATIONS = 256
"""Configurations that are remembered; those that were learned first are forgotten first."""


class Configured(NamedTuple):
    """A configuration, in an entry or in a snapshot."""

    conf_index: int
    """Of the entry that holds it."""
    term: int | None
    """Of that entry; None when it was seen in a snapshot only."""
    servers: tuple[wire.ConfigurationServer, ...]
    leader: int | None
    """Who sent it first."""
    leader_term: int | None
    place: Place
    in_snapshot: bool
    """Whether a snapshot brought it, so that it is committed."""

    @property
    def voters(self) -> frozenset[int]:
        return frozenset(server.id for server in self.servers if server.role == table.VOTER)

    @property
    def roles(self) -> dict[int, int]:
        """Role of each server by its id, as the wire table numbers them."""
        return {server.id: server.role for server in self.servers}


class Configurations:
    def __init__(self) -> None:
        self._seen: dict[tuple[int, int | None, tuple[wire.ConfigurationServer, ...]], Configured] = {}
        self._entries: dict[tuple[int, int], Configured] = {}  # by index and term
        self._voters = Voters()
        self._since = Voters()  # the same since the last election: a leader is all that it then knows of itself
        self.elected_term = -1
        """Of the last election that it was told."""
        self.latest: Configured | None = None
        """The known configuration with the highest index."""

    def __iter__(self) -> Iterator[Configured]:
        return iter(self._seen.values())

    def snapshot(self, step: Step) -> None:
        """Learn from InstallSnapshot."""
        servers = step.message.configuration
        if servers:
            index, last = step.fields["conf_index"], step.fields["last_index"]
            self._voters.snapshot(index, last, servers)
            self._add(Configured(index, None, servers, step.sender, step.term, step.place, True))

    def passed(self, index: int, end: int, term: int) -> None:
        """Entries behind an index were seen, none of which is a change."""
        for voters in (self._voters, self._since):
            voters.entries(index, ((term, table.COMMAND, 0),) * (end - index))

    def entries(self, step: Step) -> None:
        """Learn from the entries of AppendEntries."""
        index = step.fields["prev_log_index"]
        self._voters.entries(index, step.entries)
        self._since.entries(index, step.entries)
        for number in sorted(step.message.changes):
            servers, term = step.message.change(number), step.entries[number].term
            if servers is None:
                self._since = Voters()
                continue
            at = index + 1 + number
            for voters in (self._voters, self._since):
                voters.change(at, term, index + len(step.entries), servers)
            self._add(Configured(at, term, servers, step.sender, step.term, step.place, False))

    def _add(self, configured: Configured) -> None:
        key = configured.conf_index, configured.term, configured.servers
        put(self._seen, key, self._seen.get(key, configured), _MAX_CONFIGURATIONS)
        if configured.term is not None:
            entry = configured.conf_index, configured.term
            put(self._entries, entry, self._entries.get(entry, configured), _MAX_CONFIGURATIONS)
        if self.latest is None or configured.conf_index > self.latest.conf_index:
            self.latest = configured

    def voters(self, end: int) -> frozenset[int]:
        """The ids of those that vote for a leader whose log reaches to an index; empty when they are not known."""
        return self._voters.at(end)

    def elected(self, leader: int, term: int, last: int) -> None:
        """A server leads a term; its log ended at an index when it asked for votes."""
        if term > self.elected_term:
            self.elected_term, self._since = term, Voters()
            self._since.snapshot(last, last, (wire.ConfigurationServer(leader, "", table.VOTER),))

    def unchanged(self, leader: int, term: int, end: int) -> bool:
        """Whether the log of a leader is known from its election up to an index, and changes no configuration there."""
        return self.elected_term == term and self._since.at(end) == {leader}

    def entry(self, index: int, term: int) -> Configured | None:
        return self._entries.get((index, term))

    def before(self, index: int) -> Configured | None:
        """The latest known configuration before an index; there may be others between them that were not seen."""
        before = (seen for seen in self._seen.values() if seen.conf_index < index)
        return max(before, default=None, key=attrgetter("conf_index"))
