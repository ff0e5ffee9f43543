"""Tracks a leader's log: when each entry was first sent, and the bounds of its commit latency."""

from __future__ import annotations

from array import array
from typing import TYPE_CHECKING, cast

from raft_dissect.cluster.replication.stalls import CommitStalls
from raft_dissect.util.percentiles import Histogram
from raft_dissect.util.quorum import majority
from raft_dissect.values import Place
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect import wire
    from raft_dissect.cluster.replication.decisions import Decisions
    from raft_dissect.cluster.replication.extents import EntrySignature, Extent
    from raft_dissect.cluster.replication.progress import Progress
    from raft_dissect.cluster.servers.registry import Server

_FIRST_CAPACITY = 64
_MAX_CAPACITY = 65536
"""Maximum number of entries per leader whose send times and sizes are retained. The oldest are overwritten."""
_MAX_CONFIGURATIONS = 64
_STALL_NS = 500_000_000
_NO_VOTERS: frozenset[int] = frozenset()


def _column(room: int) -> list[int]:
    return cast("list[int]", array("q", bytes(8 * room)))  # a list would take five times the memory


class Voters:
    """The voters in the current configuration, valid only while the capture proves that there is no later one."""

    __slots__ = ("_known", "covered", "last")

    def __init__(self) -> None:
        self._known: list[tuple[int, int | None, frozenset[int]]] = []  # (index, term, voter ids), in log order
        self.last = -1
        """The index of the last configuration; -1 when none is known."""
        self.covered = -1
        """All entries from `last` up to this index were captured, so no configuration in between was missed."""

    def snapshot(self, conf_index: int, last_index: int, servers: Sequence[wire.ConfigurationServer]) -> None:
        """Record a snapshot's configuration, which is current as of `last_index`."""
        if last_index > self.covered:
            self._known = [(conf_index, None, _voters(servers))]
            self.last = conf_index
            self.covered = last_index

    def entries(self, index: int, words: Sequence[EntrySignature]) -> None:
        """Record the entries that follow `index`. They may overwrite a configuration."""
        end = index + len(words)
        while index < self.last <= end and self._known[-1][1] not in (None, words[self.last - index - 1][0]):
            self._known.pop()
            self.last = self._known[-1][0] if self._known else -1
            self.covered = end if self._known else -1
        if index <= self.covered < end:
            self.covered = end

    def change(self, index: int, term: int, end: int, servers: Sequence[wire.ConfigurationServer]) -> None:
        """Record a configuration entry at `index`, in a message whose entries reach `end`."""
        if index <= self.last:
            return
        if index > self.covered:
            self._known.clear()
            self.covered = end
        self._known.append((index, term, _voters(servers)))
        del self._known[:-_MAX_CONFIGURATIONS]
        self.last = index

    def at(self, end: int) -> frozenset[int]:
        """Return the voter ids for a leader whose log ends at `end`; empty if they are unknown."""
        if end > self.covered:
            return _NO_VOTERS
        for index, _, ids in reversed(self._known):
            if index <= end:
                return ids
        return _NO_VOTERS


def _voters(servers: Sequence[wire.ConfigurationServer]) -> frozenset[int]:
    return frozenset(server.id for server in servers if server.role == table.VOTER)


class LeaderLog:
    """One leader's log in its latest term, reconstructed from its requests."""

    __slots__ = (
        "_acknowledged",
        "_base",
        "_count",
        "_done",
        "_follower_count",
        "_ids",
        "_mask",
        "_needed",
        "_others",
        "_own",
        "_sent_ns",
        "_sizes",
        "_sum",
        "_times",
        "_voting",
        "_waiting_ns",
        "at_least",
        "at_most",
        "commit_index",
        "decisions",
        "end",
        "followers",
        "holding",
        "leader",
        "majority",
        "stalls",
        "term",
        "voters",
    )

    def __init__(self, leader: Server, holding: Extent, voters: Voters, decisions: Decisions) -> None:
        self.leader = leader
        self.holding = holding
        """The entries that this server is known to have, from any term or role."""
        self.voters = voters
        self.decisions = decisions
        self.followers: list[Progress] = []
        self.at_least = Histogram()
        """Nanoseconds from first sending an entry to the last evidence that it was still uncommitted."""
        self.at_most = Histogram()
        """Nanoseconds from first sending an entry to the first evidence of its commit, possibly the next heartbeat."""
        self._mask = _FIRST_CAPACITY - 1
        self._times = _column(_FIRST_CAPACITY)
        self._acknowledged = _column(_FIRST_CAPACITY)  # when each entry reached a majority; 0 if unknown
        self._sizes = _column(_FIRST_CAPACITY)
        self.stalls: CommitStalls | None = None
        """None until a commit has stalled."""
        self.begin(0)

    def begin(self, term: int) -> None:
        """Reset the state for a new term."""
        self.term = term
        self.end = -1
        """The last index that the leader is known to have; -1 before its first message."""
        self.majority = -1
        """The last index that a quorum acknowledged. The entry is committed once the leader has persisted it too."""
        self.commit_index = -1
        """The highest `leader_commit` that the leader has sent."""
        self._base = -1
        """Send times and sizes are known for the entries after this index. Those entries are numbered from 1."""
        self._count = 0
        self._done = 0  # number of the last entry known to be committed
        self._sent_ns = 0  # when the last message was sent
        self._waiting_ns = 0  # since when the commit index has stayed behind an entry of this term
        self._own = -1
        """The first entry of this term.

        Earlier entries cannot be committed by counting replicas (Raft paper, section 5.4.2).
        """
        self._sum = 0
        self._ids = _NO_VOTERS
        self._follower_count = 0
        self._others = 0
        self._needed = 0
        self._voting: list[Progress] = []

    def sent(
        self, index: int, term: int, commit: int, words: Sequence[EntrySignature], time_ns: int, frame: int, file: int
    ) -> None:
        """Record an AppendEntries request whose previous log entry has the given `index` and `term`."""
        changed = commit > self.commit_index
        if changed:
            self._committed(commit, time_ns)
            self.commit_index = commit
            if self.stalls is not None:
                self.stalls.committed(self._waiting_ns, Place(time_ns, frame, file))
            self._waiting_ns = 0
        if index > commit or (words and index + len(words) > commit):
            self._wait(words[-1][0] if words else term, commit, not words, time_ns, frame, file)
        self._sent_ns = time_ns
        if index > self.end:
            changed = True
            self.holding.holds(index, term)
            self._base = self.end = index
            self._count = self._done = 0
            self._sizes[0] = self._sum
        if words:
            self.voters.entries(index, words)
            end = self.end
            if index == end:
                self._extend(words, time_ns)
            elif index + len(words) > end:
                self._extend(words[end - index :], time_ns)
            if self.commit_index > end:
                changed = True
        if changed and self.commit_index >= self.decisions.awaited:
            self.decisions.settle(self, Place(time_ns, frame, file))

    def _wait(self, term: int, commit: int, is_heartbeat: bool, time_ns: int, frame: int, file: int) -> None:
        """Record a request that reaches beyond its commit index, and ends with an entry from `term`.

        An entry of an earlier term may wait indefinitely, and a commit index of 0 is one that is not known yet.
        """
        if term != self.term or commit != self.commit_index or not commit:
            return
        if not self._waiting_ns:
            self._waiting_ns = time_ns
        elif is_heartbeat and time_ns - self._waiting_ns >= _STALL_NS:
            self.stalls = self.stalls or CommitStalls()
            self.stalls.heartbeat(self, self._waiting_ns, Place(time_ns, frame, file))

    def _extend(self, words: Sequence[EntrySignature], time_ns: int) -> None:
        index = self.end
        self.holding.put(index, words)
        count = self._count
        if count + len(words) > self._mask and self._mask < _MAX_CAPACITY - 1:
            self._grow(count + len(words))
        for word in words:
            count += 1
            slot = count & self._mask
            self._sum += word[2]
            self._times[slot] = time_ns
            self._sizes[slot] = self._sum
            if self._own < 0 and word[0] == self.term:
                self._own = self._base + count
        self._count = count
        self.end = index + len(words)

    def _grow(self, needed: int) -> None:
        room = self._mask + 1
        while room <= needed and room < _MAX_CAPACITY:
            room *= 2
        times, sizes, acknowledged = _column(room), _column(room), _column(room)
        for number in range(max(0, self._count - self._mask), self._count + 1):
            times[number & room - 1] = self._times[number & self._mask]
            sizes[number & room - 1] = self._sizes[number & self._mask]
            acknowledged[number & room - 1] = self._acknowledged[number & self._mask]
        self._mask, self._times, self._sizes, self._acknowledged = room - 1, times, sizes, acknowledged

    def bytes_after(self, index: int) -> int | None:
        """Return the total size of the entries sent after `index`; None if it is unknown."""
        if index < self._base or self.end - index > self._mask:
            return None
        return self._sum - self._sizes[index - self._base & self._mask]

    def first_sent_ns(self, index: int) -> int:
        """Return the time at which an entry was first sent to any follower; 0 if that is no longer known."""
        number = index - self._base
        if number < 1 or self._count - number > self._mask:
            return 0
        return self._times[number & self._mask]

    def invalidate_voters(self) -> None:
        """Discard the cached list of voting followers, because a server may have been identified."""
        self._ids = _NO_VOTERS

    def _prepare(self, ids: frozenset[int]) -> None:
        self._ids = ids
        self._follower_count = len(self.followers)
        self._others = len(ids) - (self.leader.id in ids)
        self._needed = majority(len(ids)) - (self.leader.id in ids)
        self._voting = [follower for follower in self.followers if follower.follower.id in ids]

    def acknowledged(self, index: int, time_ns: int) -> None:
        """Record that a follower has all entries up to `index`, and advance `majority`."""
        if index <= self.majority or self._own < 0:
            return
        ids = self.voters.at(self.end)
        if not ids:
            return
        if ids is not self._ids or len(self.followers) != self._follower_count:
            self._prepare(ids)
        needed = self._needed
        matches = [follower.match for follower in self._voting if follower.term == self.term]
        if needed <= 0 or len(matches) < needed:
            return
        matches.sort(reverse=True)
        stored = matches[needed - 1]
        if stored > self.majority and stored >= self._own:
            # A voter outside the capture may have completed the majority earlier.
            seen_ns = time_ns if len(matches) == self._others else 0
            first = max(self.majority - self._base, 0, self._count - self._mask - 1) + 1
            for number in range(first, stored - self._base + 1):
                self._acknowledged[number & self._mask] = seen_ns
            self.majority = stored

    def _committed(self, index: int, time_ns: int) -> None:
        """Record the first message that shows the entries up to `index` as committed."""
        last = self._count if index >= self.end else max(index, self._base) - self._base
        acknowledged = max(self.majority - self._base, 0)
        mask = self._mask
        for number in range(max(self._done, self._count - mask - 1) + 1, last + 1):
            sent = self._times[number & mask]
            if time_ns >= sent:
                pending = self._sent_ns
                if number <= acknowledged and self._acknowledged[number & mask] > pending:
                    pending = self._acknowledged[number & mask]
                self.at_least.add((pending if pending < time_ns else time_ns) - sent)
                self.at_most.add(time_ns - sent)
        self._done = max(self._done, last)
