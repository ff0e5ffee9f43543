"""Infers a leader's last log index: AppendEntries carries all remaining entries, unless flow control limits it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.audit.knowledge.durable import VERIFYING
from raft_dissect.wire import table

if TYPE_CHECKING:
    from raft_dissect.audit.knowledge.leader_terms import LeaderTerms
    from raft_dissect.audit.knowledge.order import Order
    from raft_dissect.audit.knowledge.pairs import Pairs
    from raft_dissect.audit.knowledge.votes import Votes
    from raft_dissect.audit.step import Step

WINDOW = 32
"""Maximum number of entries that cowsql/raft v0.20.0 and later keep in flight to one follower."""


class LogEnds:
    def __init__(self, leader_terms: LeaderTerms, pairs: Pairs, votes: Votes, order: Order) -> None:
        self._by_term = leader_terms
        self._votes = votes
        self._pairs = pairs
        self._order = order

    def known(self, leader: int, term: int) -> int:
        """Return the leader's highest known index in `term`, from its requests as leader or as candidate."""
        leadership, round_ = self._by_term.of(leader, term), self._votes.round(leader, term)
        last = None if round_ is None else round_.last
        return max(-1 if leadership is None else leadership.end, -1 if last is None else last[1])

    def end(self, step: Step) -> int | None:
        """Return the leader's last index when it sent this AppendEntries; None if it may have withheld entries."""
        ends = step.ends
        if ends is None or step.type != table.APPEND_ENTRIES or step.sender is None or step.term is None:
            return None
        leadership = self._by_term.of(step.sender, step.term)
        if leadership is not None and any(ends < sent.end for sent in leadership.sent.values()):
            return None
        return ends if self.sends_all(step) or self._fits(step, ends) else None

    def is_beyond(self, step: Step) -> bool:
        """Whether the commit index of this AppendEntries is certainly beyond the end of the leader's log."""
        ends = step.ends
        return ends is not None and step.fields["leader_commit"] > ends and self.end(step) is not None

    def is_known(self, step: Step) -> bool:
        """Whether the leader is known to have the entry at this AppendEntries' commit index."""
        ends, leader, term = step.ends, step.sender, step.term
        if ends is None or leader is None or term is None or step.commit <= ends:
            return True
        return step.commit <= self.known(leader, term) and not self.is_beyond(step)

    def sends_all(self, step: Step) -> bool:
        """Whether the leader's release has no flow control."""
        return bool(step.layouts) and not step.layouts & VERIFYING

    def _fits(self, step: Step, ends: int) -> bool:
        """Whether the acknowledgements that the leader had read rule out that flow control withheld entries.

        The leader is assumed to have read the acknowledgements that were captured before its previous message on this
        connection. Heartbeats prove nothing, because a leader sends them without entries while a follower is
        unreachable.
        """
        coverage = step.coverage
        if (
            not step.fields["n_entries"]
            or step.sender is None
            or step.receiver is None
            or coverage.ends.term != step.term
        ):
            return False
        pair = self._pairs.of(step.sender, step.receiver)
        until_ns = self._order.known_ns(coverage.appended_ns, step.sender, step.receiver)
        if pair is None or until_ns is None:
            return False
        read = (ack.log_index for ack in pair.acked_last if ack.term == step.term and ack.time_ns <= until_ns)
        return ends - max(read, default=-WINDOW) < WINDOW
