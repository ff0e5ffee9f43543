"""Match client writes to their Raft entries, and find the time at which a quorum had stored them.

A leader executes writes one at a time, and responds to each once it is committed. The next write to be answered
therefore corresponds to the first unclaimed entry that was sent after its request. Entries from clients that are not in
the capture are skipped, because they were sent before that request.
"""

from __future__ import annotations

from bisect import insort
from collections import deque
from typing import TYPE_CHECKING

from raft_dissect.clients.statements import Write
from raft_dissect.util.bounded import trim
from raft_dissect.wire import table

if TYPE_CHECKING:
    from raft_dissect.clients.statements import Statement
    from raft_dissect.values import Message, Place, Stream
    from raft_dissect.values.batches import MessageBatch

_MAX_ENTRIES = 10_000
"""Maximum entries kept per leader until a statement claims them."""
_RESPONSE_NS = 2_000_000
"""Maximum time between the acknowledgement that a leader was waiting for and its response to the client."""


class _Entry:
    __slots__ = ("index", "sent", "size", "stored")

    def __init__(self, index: int, size: int, sent: Place) -> None:
        self.index = index
        self.size = size
        self.sent = sent
        self.stored: list[Place] = []  # the followers' acknowledgements, in time order


class _Leader:
    """The entries that one leader has sent to its followers."""

    def __init__(self) -> None:
        self.followers: set[str] = set()
        self.last_index = 0
        self.entries: dict[int, _Entry] = {}
        self.unclaimed: deque[_Entry] = deque()
        self._stored: dict[str, int] = {}  # match index by follower

    def sent(self, message: Message) -> None:
        index = message.fields["prev_log_index"]
        for entry in message.entries:
            index += 1
            known = self.entries.get(index)
            if known is not None:
                known.sent = min(known.sent, message.first)
            if index <= self.last_index:
                continue  # a copy for another follower, or a resend
            self.last_index = index
            if entry.type == table.COMMAND:
                self.entries[index] = _Entry(index, entry.size, message.first)
                self.unclaimed.append(self.entries[index])
        trim(self.entries, _MAX_ENTRIES)
        while len(self.unclaimed) > _MAX_ENTRIES:
            self.unclaimed.popleft()

    def stored(self, follower: str, last_index: int, place: Place) -> None:
        before = self._stored.get(follower, 0)
        if last_index <= before:
            return
        self._stored[follower] = last_index
        first = next(iter(self.entries), last_index)
        start, stop = max(before + 1, first), min(last_index, self.last_index) + 1
        is_sparse = stop - start > len(self.entries)  # indexes can jump by any amount
        for index in [at for at in self.entries if start <= at < stop] if is_sparse else range(start, stop):
            entry = self.entries.get(index)
            if entry is not None:
                insort(entry.stored, place)  # the followers' streams are processed with different delays

    def claim(self, begun_ns: int, ended_ns: int, most: int) -> list[_Entry]:
        """Remove and return up to `most` entries for a write that ran from `begun_ns` to `ended_ns`."""
        unclaimed = self.unclaimed
        while unclaimed and unclaimed[0].sent.time_ns < begun_ns:
            unclaimed.popleft()
        found: list[_Entry] = []
        while unclaimed and len(found) < most and unclaimed[0].sent.time_ns <= ended_ns:
            stored = unclaimed[0].stored
            if not stored or stored[0].time_ns > ended_ns:
                break  # this entry is not committed yet, so it belongs to another client
            found.append(unclaimed.popleft())
        return found

    def decided(self, entry: _Entry, ended_ns: int) -> Place | None:
        """Return the acknowledgement that the leader was waiting for: the last one shortly before its response.

        If no acknowledgement came shortly before the response, the leader was slower than its followers. In that case,
        return the acknowledgement that completed a quorum, counting the leader.
        """
        before = [place for place in entry.stored if place.time_ns <= ended_ns]
        if not before:
            return None
        if before[-1].time_ns >= ended_ns - _RESPONSE_NS:
            return before[-1]
        return before[min((len(self.followers) + 1) // 2, len(before)) - 1]


class Writes:
    """Tracks the entries that leaders replicate, to match them to client writes."""

    def __init__(self) -> None:
        self._leaders: dict[str, _Leader] = {}  # by address
        self._hosts: dict[str, _Leader | None] = {}  # by host; None where several servers share it
        self._senders: dict[Stream, _Leader] = {}

    def note(self, batch: MessageBatch) -> None:
        """Record the AppendEntries and their results in a batch."""
        shapes, rejected, last, count = batch.shapes, batch.word1, batch.word2, batch.word4
        for row in range(batch.rows):
            kind = shapes[row] & 0xFF
            if kind == table.APPEND_ENTRIES:
                stream = batch.streams[row]
                if stream is not None and (count[row] or stream not in self._senders):
                    self._sent(batch.message(row))
            elif kind == table.APPEND_ENTRIES_RESULT and not rejected[row]:
                stream = batch.streams[row]
                leader = self._leader_at(str(stream.destination), stream.destination.host) if stream else None
                if leader is not None and stream is not None:
                    leader.stored(_name(stream), last[row], batch.place(row))

    def of(self, statement: Statement, most: int) -> Write | None:
        """Claim up to `most` entries for a statement; None if no entry matches."""
        server = statement.stream.destination
        leader = self._leader_at(str(server), server.host)
        if leader is None or statement.ended is None:
            return None
        ended_ns = statement.ended.time_ns
        entries = leader.claim(statement.request.place.time_ns, ended_ns, most)
        if not entries:
            return None
        stored = leader.decided(entries[-1], ended_ns)
        return Write(len(entries), sum(entry.size for entry in entries), entries[0].sent, stored)

    def has_entry(self, statement: Statement) -> bool:
        """Whether `of` would find an entry for a statement; the entry stays unclaimed."""
        server = statement.stream.destination
        leader = self._leader_at(str(server), server.host)
        if leader is None or statement.ended is None:
            return False
        entries = leader.claim(statement.request.place.time_ns, statement.ended.time_ns, 1)
        leader.unclaimed.extendleft(entries)
        return bool(entries)

    def _sent(self, message: Message) -> None:
        leader = self._senders.get(message.stream)
        if leader is None:
            leader = self._senders[message.stream] = self._sender(message.stream)
            leader.followers.add(str(message.stream.destination))
        if message.entries and "prev_log_index" in message.fields:
            leader.sent(message)

    def _sender(self, stream: Stream) -> _Leader:
        host, name = stream.source.host, _name(stream)
        leader = self._leaders.get(name)
        if leader is None:
            leader = self._leaders[name] = _Leader()
            self._hosts[host] = None if host in self._hosts else leader
        return leader

    def _leader_at(self, address: str, host: str) -> _Leader | None:
        return self._leaders.get(address) or self._hosts.get(host)


def _name(stream: Stream) -> str:
    """Return the advertised address of a stream's sender, or its host if the address is unknown."""
    handshake = stream.handshake
    return handshake.address if handshake is not None and handshake.address else stream.source.host
