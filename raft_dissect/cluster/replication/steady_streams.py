"""The per-stream part of the fast path that `steady.py` describes. It is a separate module so that it is compiled."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.servers.registry import shape_of
from raft_dissect.values.messages import Place
from raft_dissect.wire import MESSAGE_NAMES
from raft_dissect.wire.codec import APPEND_ENTRIES_HEAD, ENTRY_STRUCT, entry_words
from raft_dissect.wire.table import PREAMBLE_LENGTH as _PREAMBLE_LENGTH

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.cluster.analysis import Analysis
    from raft_dissect.cluster.leadership.leader_term import LeaderTerm
    from raft_dissect.cluster.network.traffic import Flow
    from raft_dissect.cluster.replication.extents import EntrySignature
    from raft_dissect.cluster.replication.logs import Logs
    from raft_dissect.cluster.replication.tracker import Exchange
    from raft_dissect.cluster.servers.registry import Server
    from raft_dissect.values.batches import MessageBatch
    from raft_dissect.values.messages import Stream
    from raft_dissect.values.steady import Template
    from raft_dissect.wire import Preamble

_NOT_STALE = bytes(8)
_APPEND_LENGTH = APPEND_ENTRIES_HEAD.size
_unpack_entry = ENTRY_STRUCT.unpack_from
_new_tuple = tuple.__new__  # twice as fast as the constructor of a named tuple


class StreamStart(NamedTuple):
    """The properties of the message that starts a steady stream."""

    preamble: Preamble
    template: Template
    term: int
    since: Place
    """A packet before this position would change a tracker's state, so it does not count as steady."""
    flow: Flow


class SteadyStream:
    """The steady-state messages on one stream, in one term."""

    __slots__ = (
        "flow",
        "log",
        "logs",
        "name",
        "order",
        "pair",
        "pending",
        "progress",
        "rows",
        "seen_file",
        "seen_frame",
        "seen_ns",
        "sender",
        "sent",
        "since",
        "since_ns",
        "size",
        "template",
        "term",
    )

    def __init__(self, start: StreamStart, logs: Logs, sender: Server, since: Place, pair: Exchange) -> None:
        self.name = MESSAGE_NAMES[start.preamble.type]
        self.template = start.template
        self.term = start.term
        self.flow = start.flow
        self.sender = sender
        self.since = since
        self.since_ns = since.time_ns
        self.pair = pair
        self.sent = pair.sent
        self.pending = pair.pending
        self.progress = pair.progress
        self.progress.log.invalidate_voters()
        self.logs = logs
        self.log = logs.of(sender)
        self.order = 0
        """The sequence number of its latest message, counted across all steady streams."""
        self.rows = 0
        """Messages that have not been added to `flow` yet."""
        self.size = 0
        """The total size of those messages in bytes, including preambles."""
        self.seen_ns, self.seen_frame, self.seen_file = since

    def take(self, batch: MessageBatch, row: int, order: int) -> bool:
        """Consume a row if it is steady, and return whether it was.

        `order` is its sequence number across all streams.
        """
        raise NotImplementedError

    def continues(self, batch: MessageBatch, row: int) -> bool:
        """Whether a row matches the template, and is not older than `since`."""
        if not self.template.fits(batch, row):
            return False
        return batch.times[row] > self.since_ns or batch.place(row) >= self.since

    def flush(self) -> Place:
        """Pass the accumulated state to the trackers, and return the packet position of the latest message."""
        self.flow.add(self.name, self.rows, self.size)
        self.rows = self.size = 0
        sender, seen = self.sender, _new_tuple(Place, (self.seen_ns, self.seen_frame, self.seen_file))
        if sender.last_seen is None or seen > sender.last_seen:
            sender.last_seen = seen
        return seen

    def count(self, batch: MessageBatch, row: int, file: int, order: int) -> None:
        """Count a row from capture file number `file`."""
        self.order = order
        self.rows += 1
        self.size += _PREAMBLE_LENGTH + batch.size(row) + max(batch.payloads[row], 0)
        time_ns, frame, latest_ns = batch.times[row], batch.frames[row], self.seen_ns
        if time_ns > latest_ns or (time_ns == latest_ns and (frame, file) > (self.seen_frame, self.seen_file)):
            self.seen_ns = time_ns
            self.seen_frame = frame
            self.seen_file = file


class Appends(SteadyStream):
    """A leader's AppendEntries to one follower."""

    __slots__ = ("elections", "follower", "fresh", "leader_term", "stale")

    def __init__(self, trackers: Analysis, start: StreamStart, leader_term: LeaderTerm, follower: Server) -> None:
        leader = leader_term.leader
        pair = trackers.replication.pair(leader, follower)
        super().__init__(start, trackers.logs, leader, max(start.since, leader_term.first), pair)
        self.leader_term = leader_term
        self.follower = follower
        self.elections = trackers.elections
        self.fresh = leader.has_sent_shape(shape_of(start.preamble, False))
        """Whether the leader has already sent AppendEntries with zeros in the unused bytes."""
        self.stale = leader.has_sent_shape(shape_of(start.preamble, True))
        """Whether the leader has already sent AppendEntries with non-zero values in the unused bytes.

        The first such message would narrow down the leader's release.
        """

    def take(self, batch: MessageBatch, row: int, order: int) -> bool:
        if not self.continues(batch, row):
            return False
        size, at, file, data, whole = batch.size(row), batch.headers[row], batch.file, batch.buffer, True
        if at < 0:
            message = batch.message(row)
            at, file, data, whole = 0, message.place.file, message.header, message.missing == 0
            if len(data) != size or message.changes:
                return False
        end = at + size
        if whole and not (self.fresh if data.endswith(_NOT_STALE, 0, end) else self.stale):
            return False
        self.count(batch, row, file, order)
        time_ns, frame = batch.times[row], batch.frames[row]
        self.leader_term.record_message(time_ns, frame, file)
        index = batch.word1[row]
        entries = batch.word4[row]
        words: Sequence[EntrySignature] = ()
        if entries == 1:
            words = (_unpack_entry(data, at + _APPEND_LENGTH),)
        elif entries:
            words = tuple(entry_words(data[at:end], entries))
        term, previous_term = self.term, batch.word2[row]
        self.logs.extend(self.log, index, previous_term, words)
        self.sent.remember(index, term)
        self.progress.append(term, index, previous_term, batch.word3[row], words, time_ns, frame, file)
        return True

    def flush(self) -> Place:
        seen = super().flush()
        self.elections.record_request(self.follower, self.sender, seen)
        return seen


class Results(SteadyStream):
    """A follower's successful AppendEntriesResult messages to its leader."""

    __slots__ = ("answered_file", "answered_frame", "answered_ns", "elections", "leader", "led", "replication")

    def __init__(self, trackers: Analysis, start: StreamStart, follower: Server, leader: Server) -> None:
        pair = trackers.replication.pair(leader, follower)
        super().__init__(start, trackers.logs, follower, start.since, pair)
        self.leader = leader
        self.led = trackers.leaders.leads(leader, self.term)
        self.elections = trackers.elections
        self.replication = trackers.replication
        self.answered_ns, self.answered_frame, self.answered_file = start.since

    def take(self, batch: MessageBatch, row: int, order: int) -> bool:
        if self.progress.is_silent or not self.continues(batch, row):
            return False
        file, message = batch.file, None
        if batch.headers[row] < 0 or self.pending:
            message = batch.message(row)
            file = message.place.file
            if len(message.header) != message.preamble.header_length:
                return False
        self.count(batch, row, file, order)
        time_ns, frame = batch.times[row], batch.frames[row]
        self.answered_ns = time_ns
        self.answered_frame = frame
        self.answered_file = file
        index = batch.word2[row]
        if message is None:
            self.progress.success(self.term, index, time_ns, time_ns, frame, file)
        else:
            self.replication.success(message, self.sender, self.pair)
        self.logs.acknowledge(self.log, index)
        return True

    def flush(self) -> Place:
        seen = super().flush()
        if self.led:
            answered = _new_tuple(Place, (self.answered_ns, self.answered_frame, self.answered_file))
            self.elections.record_response(self.sender, self.leader, answered)
        return seen


def take_rows(streams: dict[Stream | None, SteadyStream], batch: MessageBatch, row: int, end: int, order: int) -> int:
    """Consume steady rows up to `end`, and return the first non-steady row.

    `order` is the number of rows consumed before this call.
    """
    while row < end:
        steady = streams.get(batch.streams[row])
        order += 1
        if steady is None or not steady.take(batch, row, order):
            break
        row += 1
    return row
