"""The entries that leaders sent, by index and term, and which of them are committed."""

from __future__ import annotations

from array import array
from typing import TYPE_CHECKING, NamedTuple, cast

from raft_dissect.audit.knowledge.committed import CommittedEntry, LastCommitted
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Iterable

    from raft_dissect.wire import EntryHeader

COMPILED = not __file__.endswith(".py")
_FIRST_CAPACITY = 256
_MAX_CAPACITY = 65_536
"""The maximum size of the ring buffer. If two indexes map to the same slot, the higher index is kept."""
_MAX_REPLACED = 1024
"""Maximum number of overwritten entries to retain."""
LARGEST = 2**62
"""Indexes and terms at or above this value are implausible, and are not recorded."""
_UNKNOWN = -1


class LogEntry(NamedTuple):
    """One log entry, as a leader sent it."""

    log_index: int
    term: int
    type: int | None
    """The entry's type; None if the entry is known only from a prev_log_term."""
    size: int | None
    digest: int | None
    """The CRC-32 of the entry's data; None if it was not hashed."""
    leader: int
    """The leader that first sent this entry."""
    leader_term: int
    """That leader's term."""
    place: Place


def _column(room: int, value: int = 0, code: str = "q") -> list[int]:
    return cast("list[int]", array(code, [value]) * room) if COMPILED else [value] * room


class _Entries:
    """A ring buffer of entries, stored as columns."""

    __slots__ = ("digest", "file", "frame", "index", "kind", "leader", "leader_term", "room", "term", "time_ns")

    def __init__(self, room: int) -> None:
        self.room = room
        self.index = _column(room, _UNKNOWN)
        self.term = _column(room)
        self.kind = _column(room)
        """The entry's type in the upper 32 bits and its size in the lower 32 bits; -1 if unknown."""
        self.digest = _column(room)
        """The CRC-32 of the data; -1 if unknown."""
        self.leader = _column(room, 0, "Q")  # ids have 64 bits
        self.leader_term = _column(room)
        self.time_ns = _column(room)
        self.frame = _column(room)
        self.file = _column(room)

    def copy(self, slot: int, other: _Entries, to: int) -> None:
        other.index[to] = self.index[slot]
        other.term[to] = self.term[slot]
        other.kind[to] = self.kind[slot]
        other.digest[to] = self.digest[slot]
        other.leader[to] = self.leader[slot]
        other.leader_term[to] = self.leader_term[slot]
        other.time_ns[to] = self.time_ns[slot]
        other.frame[to] = self.frame[slot]
        other.file[to] = self.file[slot]

    def entry(self, slot: int) -> LogEntry:
        kind, digest = self.kind[slot], self.digest[slot]
        return LogEntry(
            self.index[slot],
            self.term[slot],
            None if kind < 0 else kind >> 32,
            None if kind < 0 else kind & 0xFFFFFFFF,
            None if digest < 0 else digest,
            self.leader[slot],
            self.leader_term[slot],
            Place(self.time_ns[slot], self.frame[slot], self.file[slot]),
        )


class ClusterLog:
    """The cluster's log, including entries that were sent but never committed."""

    def __init__(self) -> None:
        self._sent = _Entries(_FIRST_CAPACITY)
        self._committed = _Entries(_FIRST_CAPACITY)
        self._replaced: dict[tuple[int, int], LogEntry] = {}
        self.forgotten = 0
        """Sent entries up to this index may have been evicted."""
        self.committed_forgotten = 0
        """Committed entries up to this index may have been evicted."""
        self.highest_committed = 0
        """The highest committed index whose term is known; 0 if there is none."""
        self._last = LastCommitted()

    def entry(self, index: int, term: int) -> LogEntry | None:
        slot = index % self._sent.room
        if self._sent.index[slot] == index and self._sent.term[slot] == term:
            return self._sent.entry(slot)
        return self._replaced.get((index, term))

    def term(self, index: int) -> int | None:
        """Return the term of the entry last sent at `index`; None if unknown."""
        slot = index % self._sent.room
        return self._sent.term[slot] if self._sent.index[slot] == index else None

    def committed(self, index: int) -> CommittedEntry | None:
        ring, slot = self._committed, index % self._committed.room
        if ring.index[slot] != index:
            return None
        place = Place(ring.time_ns[slot], ring.frame[slot], ring.file[slot])
        return CommittedEntry(index, ring.term[slot], ring.leader[slot], ring.leader_term[slot], place)

    def committed_term(self, index: int) -> int | None:
        """Return the term of the committed entry at `index`; None if unknown."""
        ring, slot = self._committed, index % self._committed.room
        return ring.term[slot] if ring.index[slot] == index else None

    def committed_before(self, term: int) -> CommittedEntry | None:
        """Return the last entry committed by leaders of lower terms; None if none is known."""
        return self._last.before(term)

    def learn(self, entry: LogEntry) -> None:
        """Record a sent entry. If the entry is already recorded, only its unknown fields are filled in."""
        if entry.log_index >= LARGEST or entry.term >= LARGEST or entry.leader_term >= LARGEST:
            return
        slot = self._slot(entry.log_index)
        ring = self._sent
        if ring.index[slot] > entry.log_index:
            return
        if ring.index[slot] == entry.log_index:
            if ring.term[slot] == entry.term:
                self._complete(slot, entry)
                return
            self._replace(ring.entry(slot))
        elif ring.index[slot] > self.forgotten:
            self.forgotten = ring.index[slot]
        ring.index[slot] = entry.log_index
        ring.term[slot] = entry.term
        ring.leader[slot] = entry.leader
        ring.leader_term[slot] = entry.leader_term
        ring.time_ns[slot], ring.frame[slot], ring.file[slot] = entry.place
        ring.kind[slot] = ring.digest[slot] = _UNKNOWN
        self._complete(slot, entry)

    def _complete(self, slot: int, entry: LogEntry) -> None:
        ring = self._sent
        if ring.kind[slot] < 0 and entry.type is not None and entry.size is not None:
            ring.kind[slot] = entry.type << 32 | entry.size
        if ring.digest[slot] < 0 and entry.digest is not None:
            ring.digest[slot] = entry.digest

    def _replace(self, entry: LogEntry) -> None:
        self._replaced[entry.log_index, entry.term] = entry
        if len(self._replaced) > _MAX_REPLACED:
            first = next(iter(self._replaced))
            del self._replaced[first]
            self.forgotten = max(self.forgotten, first[0])

    def _slot(self, index: int) -> int:
        ring = self._sent
        slot = index % ring.room
        while ring.room < _MAX_CAPACITY and ring.index[slot] >= 0 and ring.index[slot] != index:
            self._sent = ring = _grown(ring)
            slot = index % ring.room
        return slot

    def same(
        self,
        first: int,
        entries: Iterable[tuple[EntryHeader, int | None]],
        leader: int,
        leader_term: int,
        place: Place,
    ) -> tuple[int, int] | None:
        """Return how many of a message's entries match a committed entry, and how many match one sent earlier.

        Return None if any entry differs from its recorded copy, or if that copy may have been evicted. `entries` has
        the same format as in `learn_run`.
        """
        if first <= max(self.forgotten, self.committed_forgotten):
            return None
        sent, log = self._sent, self._committed
        time_ns, frame, file = place
        were_committed = were_sent = 0
        for index, ((term, type_, size), digest) in enumerate(entries, first):
            slot = index % log.room
            if log.index[slot] == index and log.leader_term[slot] <= leader_term:
                if log.term[slot] != term:
                    return None
                were_committed += 1
            slot = index % sent.room
            if sent.index[slot] != index or sent.term[slot] != term:
                if (index, term) in self._replaced:
                    return None
                continue
            kind, known = sent.kind[slot], sent.digest[slot]
            if kind < 0 or (
                sent.leader[slot] == leader
                and sent.frame[slot] == frame
                and sent.time_ns[slot] == time_ns
                and sent.file[slot] == file
            ):
                continue
            if kind != type_ << 32 | size or (digest is not None and known >= 0 and digest != known):
                return None
            were_sent += 1
        return were_committed, were_sent

    def learn_run(
        self,
        first: int,
        entries: Iterable[tuple[EntryHeader, int | None]],
        leader: int,
        leader_term: int,
        place: Place,
    ) -> None:
        """Record consecutive entries starting at index `first`, each given with the CRC-32 of its data."""
        time_ns, frame, file = place
        for index, ((term, type_, size), digest) in enumerate(entries, first):
            kind, known = type_ << 32 | size, _UNKNOWN if digest is None else digest
            if not self.holds(index, term, kind, known) and not self.append(
                index, term, kind, known, leader, leader_term, time_ns, frame, file
            ):
                self.learn(LogEntry(index, term, type_, size, digest, leader, leader_term, place))

    def append(
        self,
        index: int,
        term: int,
        kind: int,
        digest: int,
        leader: int,
        leader_term: int,
        time_ns: int,
        frame: int,
        file: int,
    ) -> bool:
        """Store an entry that is given as column values.

        Return False if the caller must use `learn` instead, because the ring must grow or an entry must be overwritten.
        """
        ring = self._sent
        slot = index % ring.room
        known = ring.index[slot]
        if known >= index or (known >= 0 and ring.room < _MAX_CAPACITY):
            return False
        self.forgotten = max(self.forgotten, known)
        ring.index[slot] = index
        ring.term[slot] = term
        ring.kind[slot] = kind
        ring.digest[slot] = digest
        ring.leader[slot] = leader
        ring.leader_term[slot] = leader_term
        ring.time_ns[slot] = time_ns
        ring.frame[slot] = frame
        ring.file[slot] = file
        return True

    def holds(self, index: int, term: int, kind: int, digest: int) -> bool:
        """Whether an identical entry is already stored."""
        ring = self._sent
        slot = index % ring.room
        return (
            ring.index[slot] == index
            and ring.term[slot] == term
            and ring.kind[slot] == kind
            and ring.digest[slot] == digest
        )

    def commit_run(self, first: int, last: int, term: int, leader: int, leader_term: int, place: Place) -> None:
        """Mark entries `first` to `last`, all of one term, as committed."""
        index = self.mark(first, last - 1, term, leader, leader_term, place.time_ns, place.frame, place.file)
        while index <= last:
            self.commit(CommittedEntry(index, term, leader, leader_term, place))
            index += 1

    def mark(
        self, first: int, last: int, term: int, leader: int, leader_term: int, time_ns: int, frame: int, file: int
    ) -> int:
        """Like `commit_run`, but do not update the last committed entry. Return the first index that was not marked."""
        ring = self._committed
        index = first
        while index <= last:
            slot = index % ring.room
            known = ring.index[slot]
            if known > index or (known >= 0 and known != index and ring.room < _MAX_CAPACITY):
                break
            if known != index or ring.leader_term[slot] > leader_term:
                if known != index:
                    self.committed_forgotten = max(self.committed_forgotten, known)
                ring.index[slot] = index
                ring.term[slot] = term
                ring.leader[slot] = leader
                ring.leader_term[slot] = leader_term
                ring.time_ns[slot] = time_ns
                ring.frame[slot] = frame
                ring.file[slot] = file
            index += 1
        return index

    def commit(self, committed: CommittedEntry) -> None:
        """Mark an entry as committed. If several leaders commit it, the earliest leader term is recorded."""
        index = committed.log_index
        if index >= LARGEST or committed.term >= LARGEST or committed.leader_term >= LARGEST:
            return
        ring, slot = self._committed, index % self._committed.room
        while ring.room < _MAX_CAPACITY and ring.index[slot] >= 0 and ring.index[slot] != index:
            self._committed = ring = _grown(ring)
            slot = index % ring.room
        known = ring.index[slot]
        if known > index or (known == index and ring.leader_term[slot] <= committed.leader_term):
            return
        if known != index:
            self.committed_forgotten = max(self.committed_forgotten, known)
        ring.index[slot] = index
        ring.term[slot] = committed.term
        ring.leader[slot] = committed.leader
        ring.leader_term[slot] = committed.leader_term
        ring.time_ns[slot], ring.frame[slot], ring.file[slot] = committed.place
        self.highest_committed = max(self.highest_committed, index)
        self._last.put(committed)


def _grown(ring: _Entries) -> _Entries:
    """Return a copy of the ring with four times the capacity."""
    grown = _Entries(ring.room * 4)
    for slot in range(ring.room):
        if ring.index[slot] >= 0:
            ring.copy(slot, grown, ring.index[slot] % grown.room)
    return grown
