"""The fast path for steady-state messages: a known leader's AppendEntries, and its followers' successful results.

A message is steady if it continues the previous one on its stream (`values/steady.py`) and changes no tracker:

- `Identities`, `Membership`, `Transfers`: it is AppendEntries without a configuration, or AppendEntriesResult.
- `SecondAddresses`: it no longer tries to identify the sender.
- `Terms`: an earlier packet proved its term as the sender's highest, and the receiver has proven or received it.
- `Leaders`: the AppendEntries belongs to an ongoing leadership.
- `Server.seen`: the sender has sent this message shape before, and was seen in an earlier packet.

A `SteadyStream` then only updates counters, log ends and last-seen times. It tracks all variable fields except
`capacity`, which no tracker uses. Any other event invalidates its assumptions: all steady streams are then flushed to
the trackers and discarded, and later messages start new ones.
"""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING

from raft_dissect.cluster.replication.steady_streams import Appends, Results, SteadyStream, StreamStart, take_rows
from raft_dissect.cluster.servers.registry import shape_of
from raft_dissect.values.steady import STEADY_FIELDS, template
from raft_dissect.wire.table import APPEND_ENTRIES, APPEND_ENTRIES_RESULT

if TYPE_CHECKING:
    from raft_dissect.cluster.analysis import Analysis
    from raft_dissect.cluster.servers.registry import Server
    from raft_dissect.values import Message, Stream
    from raft_dissect.values.batches import MessageBatch


class SteadyState:
    def __init__(self, trackers: Analysis) -> None:
        self._trackers = trackers
        self._streams: dict[Stream | None, SteadyStream] = {}
        self._order = 0

    def take_rows(self, batch: MessageBatch, row: int, end: int) -> int:
        """Consume steady-state messages from `row` up to `end`, and return the first row that was not consumed."""
        while True:
            if self._streams:
                first = take_rows(self._streams, batch, row, end, self._order)
                self._order += first - row
                row = first
            if row == end or batch.streams[row] in self._streams or not self._start(batch.shared(row)):
                return row

    def flush(self) -> None:
        """Pass the steady streams' accumulated state to the trackers. Must be called before querying the trackers."""
        active = [steady for steady in self._streams.values() if steady.order]
        for steady in sorted(active, key=attrgetter("order")):
            steady.flush()
            steady.order = 0

    def end(self) -> None:
        """Flush and reset the fast-path state of all streams, because another event may change the trackers."""
        if self._streams:
            self.flush()
            self._streams.clear()

    def _start(self, message: Message) -> bool:
        """Start a steady stream with this message, and return whether that was possible."""
        preamble = message.preamble
        if preamble.type not in (APPEND_ENTRIES, APPEND_ENTRIES_RESULT):
            return False
        if len(message.header) != preamble.header_length or message.fields.get("rejected"):
            return False
        servers = self._trackers.servers
        if message.stream.handshake is None:
            servers.second_addresses.connected(message.stream, message.place)
            if servers.second_addresses.is_pending(message.stream):
                return False
        identified = servers.identified
        sender, receiver = servers.sender(message.stream), servers.receiver(message.stream)
        if servers.identified != identified:
            self.end()
        steady = self._between(message, sender, receiver)
        if steady is None:
            return False
        self._streams[message.stream] = steady
        servers.mark_open(message.stream, message.first)
        self._trackers.paths.stream(message.stream, message.first)
        return True

    def _between(self, message: Message, sender: Server, receiver: Server) -> SteadyStream | None:
        trackers, terms, term = self._trackers, self._trackers.terms, message.fields["term"]
        proven = terms.proven_at(sender, term)
        if proven is None or sender.first_seen is None:
            return None
        if term != terms.current(sender) or not terms.reached(receiver, term):
            return None
        leader_term = trackers.leaders.current(sender) if message.type == APPEND_ENTRIES else None
        if message.type == APPEND_ENTRIES and (leader_term is None or leader_term.term != term):
            return None
        same = template(message, STEADY_FIELDS)
        if same is None:
            return None
        flow = trackers.flows.of(message, sender, receiver)
        start = StreamStart(message.preamble, same, term, max(proven, sender.first_seen), flow)
        if leader_term is not None:
            return Appends(trackers, start, leader_term, receiver)
        if not sender.has_sent_shape(shape_of(message.preamble, False)):
            return None
        return Results(trackers, start, sender, receiver)
