"""What each server is known to have on disk of what is committed: it can never lose this again."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.util.bounded import put, put_highest
from raft_dissect.wire import table
from raft_dissect.wire.releases import COWSQL, Versions, layouts_of

if TYPE_CHECKING:
    from raft_dissect.audit.knowledge.committed import Committed
    from raft_dissect.audit.knowledge.log import ClusterLog
    from raft_dissect.audit.step import Step
    from raft_dissect.values import Place

VERIFYING = layouts_of(Versions(COWSQL, "v0.20.0"))
"""Layouts of the releases that acknowledge no more than a leader has sent (protocol document section 7.5)."""


class Acknowledged(NamedTuple):
    """Up to where a server acknowledged the log of a leader."""

    log_index: int
    place: Place
    sure: bool


class Durable:
    """The entries that servers acknowledged, as far as these are known to be committed.

    An acknowledgement of a term was given before anything that the same server does in a later one, and whatever a
    leader of the same term or of one before said to be committed stays in all logs that have it. So terms alone say
    what a server must have: the order of packets does not matter. Of a server whose term has fallen they say nothing.
    """

    def __init__(self, log: ClusterLog) -> None:
        self._log = log
        self._acknowledged: dict[int, dict[int, Acknowledged]] = {}  # by server and term
        self._fallen: dict[int, None] = {}  # servers that have shown a lower term after a higher one

    def message(self, step: Step) -> None:
        """Learn from a result, before its connection does.

        Releases that acknowledge all that they have on disk may have entries there that the leader has not. What grows
        from one acknowledgement to the next in the same term came from this leader.
        """
        fields = step.fields
        if step.real and step.sender is not None and step.term is not None and step.term < step.line.highest_term:
            put(self._fallen, step.sender, None)
            self._acknowledged.pop(step.sender, None)
        if step.sender in self._fallen:
            return
        if step.type != table.APPEND_ENTRIES_RESULT or fields.get("rejected") != 0 or "last_log_index" not in fields:
            return
        sent, last, line = step.sent, fields["last_log_index"], step.line
        if sent is None or step.sender is None or step.term is None or last > sent.highest:
            return
        if not (step.layouts and step.layouts <= VERIFYING) and not (
            line.matched.term == step.term and line.matched.index < last
        ):
            return
        self._accepts(step.sender, step.term, Acknowledged(last, step.place, step.sure))

    def passed(self, step: Step, last: int, place: Place) -> None:
        """Results behind one that was told have acknowledged more, up to an index at a place."""
        if step.sender is not None and step.term is not None and step.sender not in self._fallen:
            self._accepts(step.sender, step.term, Acknowledged(last, place, step.sure))

    def _accepts(self, server: int, term: int, acknowledged: Acknowledged) -> None:
        terms = self._acknowledged.setdefault(server, {})
        known = terms.get(term)
        if known is None or acknowledged.log_index > known.log_index:
            put_highest(terms, term, acknowledged)

    def acknowledged(self, server: int, term: int) -> Acknowledged | None:
        """Up to where a server is known to have acknowledged the log of the leader of a term."""
        return self._acknowledged.get(server, {}).get(term)

    def has(self, server: int, term: int) -> tuple[Committed, Acknowledged] | None:
        """The last committed entry that a server is known to have before it reached a term; None if none is known."""
        best: tuple[Committed, Acknowledged] | None = None
        for reached, acknowledged in reversed(self._acknowledged.get(server, {}).items()):
            if reached >= term:
                continue
            committed = self._log.committed_before(reached + 1)
            if committed is None or (best is not None and committed.log_index < best[0].log_index):
                break  # leaders of earlier terms have called even less committed
            if committed.log_index > acknowledged.log_index:
                committed = self._log.committed(acknowledged.log_index)
            if committed is None or committed.leader_term > reached:
                continue
            if best is None or committed.log_index >= best[0].log_index:
                best = committed, acknowledged
        return best
