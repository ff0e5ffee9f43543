"""The steady state: a known leader's AppendEntries and its followers' successes, taken without asking every tracker.

A message is steady when it continues the one before it (`values/steady.py`) and tells nothing new to
- `Identities`, `Membership` and `Transfers`: it is AppendEntries without a whole change, or AppendEntriesResult;
- `Terms`: its term is the highest that its sender has proven, and was proven by an earlier packet; the receiver has
  proven it, too, or was seen to receive it;
- `Leaders`: AppendEntries belong to a reign that has begun and goes on;
- `Server.seen`: the sender has written messages of this shape before, and was seen in an earlier packet.
Then it only adds to what is counted, to how far logs reach and to who was heard from when, and that is all that a
conversation does. Of the fields that go on it follows all but `capacity`, at which no tracker looks. What a
conversation knows of the trackers holds until anything comes that is not steady: that ends all of them, they tell the
trackers what they have kept for themselves, and the next messages begin them anew.
"""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING

from raft_dissect.cluster.replication.steady_streams import Appends, Beginning, Conversation, Results, take_rows
from raft_dissect.cluster.servers.registry import shape_of
from raft_dissect.values.steady import GOING_ON, template
from raft_dissect.wire.table import APPEND_ENTRIES, APPEND_ENTRIES_RESULT

if TYPE_CHECKING:
    from raft_dissect.cluster.analysis import Analysis
    from raft_dissect.cluster.servers.registry import Server
    from raft_dissect.values import Message, Stream
    from raft_dissect.values.batches import MessageBatch


class Steady:
    def __init__(self, trackers: Analysis) -> None:
        self._trackers = trackers
        self._conversations: dict[Stream | None, Conversation] = {}
        self._order = 0

    def take_rows(self, batch: MessageBatch, row: int, end: int) -> int:
        """Take rows of a batch from `row` on, before `end`, while they are steady; give the first that is not."""
        while True:
            if self._conversations:
                first = take_rows(self._conversations, batch, row, end, self._order)
                self._order += first - row
                row = first
            if row == end or batch.streams[row] in self._conversations or not self._begins(batch.shared(row)):
                return row

    def tell(self) -> None:
        """Tell the trackers what the conversations have kept for themselves: somebody asks what is known."""
        told_anything = [one for one in self._conversations.values() if one.order]
        for conversation in sorted(told_anything, key=attrgetter("order")):
            conversation.tell()
            conversation.order = 0

    def end(self) -> None:
        """Something is seen that is not steady: what the conversations know of the trackers may hold no more."""
        if self._conversations:
            self.tell()
            self._conversations.clear()

    def _begins(self, message: Message) -> bool:
        """Begin a conversation with a message, if that is steady so far as the trackers know."""
        preamble = message.preamble
        if preamble.type not in (APPEND_ENTRIES, APPEND_ENTRIES_RESULT):
            return False
        if len(message.header) != preamble.header_length or message.fields.get("rejected"):
            return False
        servers = self._trackers.servers
        identified = servers.identified
        sender, receiver = servers.sender(message.stream), servers.receiver(message.stream)
        if servers.identified != identified:
            self.end()
        conversation = self._between(message, sender, receiver)
        if conversation is None:
            return False
        self._conversations[message.stream] = conversation
        servers.spoke(message.stream)
        self._trackers.paths.stream(message.stream, message.first)
        return True

    def _between(self, message: Message, sender: Server, receiver: Server) -> Conversation | None:
        trackers, terms, term = self._trackers, self._trackers.terms, message.fields["term"]
        proven = terms.proven_at(sender, term)
        if proven is None or sender.first_seen is None:
            return None
        if term != terms.current(sender) or not terms.reached(receiver, term):
            return None
        same = template(message, GOING_ON)
        if same is None:
            return None
        flow = trackers.flows.of(message, sender, receiver)
        beginning = Beginning(message.preamble, same, term, max(proven, sender.first_seen), flow)
        if message.type == APPEND_ENTRIES:
            reign = trackers.leaders.current(sender)
            return None if reign is None or reign.term != term else Appends(trackers, beginning, reign, receiver)
        if not sender.wrote(shape_of(message.preamble, False)):
            return None
        return Results(trackers, beginning, sender, receiver)
