"""What a leader and a follower go on to say to each other, as `steady.py` explains; apart from it to be compiled."""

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
    from raft_dissect.cluster.leadership.leader_term import Reign
    from raft_dissect.cluster.network.traffic import Flow
    from raft_dissect.cluster.replication.extents import Words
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


class Beginning(NamedTuple):
    """The message that begins a conversation."""

    preamble: Preamble
    template: Template
    term: int
    since: Place
    """An earlier packet would tell something new."""
    flow: Flow


class Conversation:
    """What one server goes on to say to another on one stream, in one term."""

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

    def __init__(self, beginning: Beginning, logs: Logs, sender: Server, since: Place, pair: Exchange) -> None:
        self.name = MESSAGE_NAMES[beginning.preamble.type]
        self.template = beginning.template
        self.term = beginning.term
        self.flow = beginning.flow
        self.sender = sender
        self.since = since
        self.since_ns = since.time_ns
        self.pair = pair
        self.sent = pair.sent
        self.pending = pair.pending
        self.progress = pair.progress
        self.progress.log.ask_anew()
        self.logs = logs
        self.log = logs.of(sender)
        self.order = 0
        """Counts the messages of all conversations up to its last one."""
        self.rows = 0
        """Messages that the flow was not told of."""
        self.size = 0
        """Their bytes, preambles included."""
        self.seen_ns, self.seen_frame, self.seen_file = since

    def takes(self, batch: MessageBatch, row: int, order: int) -> bool:
        """Take a row of a batch if it is steady, and say whether it was; `order` counts those of all conversations."""
        raise NotImplementedError

    def continues(self, batch: MessageBatch, row: int) -> bool:
        """Whether a row tells nothing new by its fields, nor by its place."""
        if not self.template.fits(batch, row):
            return False
        return batch.times[row] > self.since_ns or batch.place(row) >= self.since

    def tell(self) -> Place:
        """Tell the trackers what they were not told message by message, and give the last of those messages."""
        self.flow.add(self.name, self.rows, self.size)
        self.rows = self.size = 0
        sender, seen = self.sender, Place(self.seen_ns, self.seen_frame, self.seen_file)
        if sender.last_seen is None or seen > sender.last_seen:
            sender.last_seen = seen
        return seen

    def count(self, batch: MessageBatch, row: int, file: int, order: int) -> None:
        """Count a row, which is from a file."""
        self.order = order
        self.rows += 1
        self.size += _PREAMBLE_LENGTH + batch.size(row) + max(batch.payloads[row], 0)
        time_ns, frame, latest_ns = batch.times[row], batch.frames[row], self.seen_ns
        if time_ns > latest_ns or (time_ns == latest_ns and (frame, file) > (self.seen_frame, self.seen_file)):
            self.seen_ns = time_ns
            self.seen_frame = frame
            self.seen_file = file


class Appends(Conversation):
    """The AppendEntries of a leader to one follower."""

    __slots__ = ("elections", "follower", "fresh", "reign", "stale")

    def __init__(self, trackers: Analysis, beginning: Beginning, reign: Reign, follower: Server) -> None:
        leader = reign.leader
        pair = trackers.replication.pair(leader, follower)
        super().__init__(beginning, trackers.logs, leader, max(beginning.since, reign.first), pair)
        self.reign = reign
        self.follower = follower
        self.elections = trackers.elections
        self.fresh = leader.wrote(shape_of(beginning.preamble, False))
        """Whether messages whose unused bytes are zero tell nothing about releases."""
        self.stale = leader.wrote(shape_of(beginning.preamble, True))
        """Whether those whose unused bytes are not zero do not, either."""

    def takes(self, batch: MessageBatch, row: int, order: int) -> bool:
        if not self.continues(batch, row):
            return False
        size, at, file, data, whole = batch.size(row), batch.headers[row], batch.file, batch.buffer, True
        if at < 0:
            message = batch.message(row)
            at, file, data, whole = 0, message.place.file, message.header, message.missing == 0
            if len(data) != size or message.changes:
                return False
        end = at + size
        if whole and not (self.fresh if data[end - 8 : end] == _NOT_STALE else self.stale):
            return False
        self.count(batch, row, file, order)
        time_ns, frame = batch.times[row], batch.frames[row]
        self.reign.heard(time_ns, frame, file)
        index = batch.word1[row]
        entries = batch.word4[row]
        words: Sequence[Words] = ()
        if entries == 1:
            words = (_unpack_entry(data, at + _APPEND_LENGTH),)
        elif entries:
            words = tuple(entry_words(data[at:end], entries))
        term, previous_term = self.term, batch.word2[row]
        self.logs.extend(self.log, index, previous_term, words)
        self.sent.remember(index, term)
        self.progress.append(term, index, previous_term, batch.word3[row], words, time_ns, frame, file)
        return True

    def tell(self) -> Place:
        seen = super().tell()
        self.elections.heard(self.follower, self.sender, seen)
        return seen


class Results(Conversation):
    """The AppendEntriesResult messages of a follower to its leader that are no rejections."""

    __slots__ = ("answered_file", "answered_frame", "answered_ns", "elections", "leader", "led", "replication")

    def __init__(self, trackers: Analysis, beginning: Beginning, follower: Server, leader: Server) -> None:
        pair = trackers.replication.pair(leader, follower)
        super().__init__(beginning, trackers.logs, follower, beginning.since, pair)
        self.leader = leader
        self.led = trackers.leaders.leads(leader, self.term)
        self.elections = trackers.elections
        self.replication = trackers.replication
        self.answered_ns, self.answered_frame, self.answered_file = beginning.since

    def takes(self, batch: MessageBatch, row: int, order: int) -> bool:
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

    def tell(self) -> Place:
        seen = super().tell()
        if self.led:
            answered = Place(self.answered_ns, self.answered_frame, self.answered_file)
            self.elections.followed(self.sender, self.leader, answered)
        return seen


def take_rows(
    conversations: dict[Stream | None, Conversation], batch: MessageBatch, row: int, end: int, order: int
) -> int:
    """Take rows before `end` while they are steady, give the first that is not; `order` messages were taken before."""
    while row < end:
        conversation = conversations.get(batch.streams[row])
        order += 1
        if conversation is None or not conversation.takes(batch, row, order):
            break
        row += 1
    return row
