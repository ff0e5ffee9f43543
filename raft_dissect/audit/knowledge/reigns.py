"""What each leader revealed in each term: its log, its commit index, and what it sent to each follower."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

from raft_dissect.audit.knowledge.indexes import Ends, Indexes
from raft_dissect.audit.knowledge.named import Named
from raft_dissect.audit.knowledge.runs import Runs
from raft_dissect.util.bounded import of_term
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.audit.step import Step
    from raft_dissect.values import Place

_RECENT = 16
"""Leader terms that retain their request history; the oldest lose it first."""
_MAX_LEADERS = 64
"""Leaders retained per term. Even two are a violation."""


class Sent:
    """What one leader sent to one follower in its term."""

    __slots__ = ("acknowledged", "end", "end_place", "ends", "first", "heard", "matched", "previous", "snapshot")

    def __init__(self, place: Place) -> None:
        self.first = place
        self.end = -1
        """The highest prev_log_index plus entry count."""
        self.end_place: Place | None = None
        self.previous = Indexes()
        """Recent values of prev_log_index."""
        self.ends = Ends()
        """Recent values of prev_log_index plus entry count."""
        self.snapshot = -1
        """The highest last_index of any snapshot."""
        self.matched = -1
        """The highest index that the follower acknowledged."""
        self.acknowledged: Place | None = None
        """The packet with that acknowledgement."""
        self.heard: Place | None = None
        """The follower's last response in this term."""

    @property
    def highest(self) -> int:
        """The highest index that the follower can have received from this leader; -1 if none is known."""
        return self.end if self.end > self.snapshot else self.snapshot


class ShownReign:
    """One server's time as the leader of one term."""

    __slots__ = (
        "commit",
        "committed",
        "end",
        "end_place",
        "first",
        "last",
        "leader",
        "low",
        "low_place",
        "old",
        "own",
        "sent",
        "sure",
        "term",
        "terms",
    )

    def __init__(self, leader: int, term: int, place: Place) -> None:
        self.leader = leader
        self.term = term
        self.first = place
        """Its first message as leader."""
        self.last = place
        self.sure = False
        """Whether any of its messages has a certainly identified sender."""
        self.end = -1
        """The highest index known to be in its log."""
        self.end_place: Place | None = None
        self.commit = -1
        """Its highest leader_commit."""
        self.committed = -1
        """Its entries up to this index have been marked as committed in `ClusterLog`."""
        self.sent: dict[int, Sent] = {}
        """By follower."""
        self.terms = Runs()
        """The terms of the entries known to be in its log."""
        self.low: int | None = None
        """Its lowest leader_commit, an upper bound for the commit index that it inherited."""
        self.low_place = place
        self.old = -1
        """The highest index in its log known to have an earlier term."""
        self.own: int | None = None
        """The lowest index in its log known to have its own term."""

    def forget_indexes(self) -> None:
        for sent in self.sent.values():
            sent.previous.forget()
            sent.ends.forget()

    def allows(self, first: int, last: int, term: int) -> bool:
        """Whether these entries keep the log in order, with earlier terms before the leader's own."""
        if term == self.term:
            return first >= self.old
        return self.own is None or last <= self.own

    def has(self, first: int, last: int, term: int) -> None:
        """Record entries `first` to `last`, all of one term, as part of its log."""
        self.terms.put_run(first, last, term)
        if term < self.term:
            self.old = max(self.old, last)
        elif self.own is None or first < self.own:
            self.own = first


_NONE: dict[int, ShownReign] = {}


class Reigns:
    def __init__(self) -> None:
        self._reigns: dict[int, dict[int, ShownReign]] = {}  # by term and leader
        self._recent: deque[ShownReign] = deque()

    def of(self, leader: int, term: int) -> ShownReign | None:
        return self._reigns.get(term, _NONE).get(leader)

    def recall(self, step: Step) -> None:
        """Attach the leader's state so far to a leader message or to its response."""
        answers = step.type == table.APPEND_ENTRIES_RESULT
        leader, follower = (step.receiver, step.sender) if answers else (step.sender, step.receiver)
        if leader is not None and step.term is not None:
            step.reign = self._reigns.get(step.term, _NONE).get(leader)
        if step.reign is not None and follower is not None:
            step.sent = step.reign.sent.get(follower)

    def in_term(self, term: int) -> Iterator[ShownReign]:
        """Return all leaders of a term. More than one violates Election Safety."""
        return iter(self._reigns.get(term, _NONE).values())

    def first(self, term: int) -> ShownReign | None:
        """Return the first leader seen in a term."""
        return next(self.in_term(term), None)

    @property
    def end(self) -> int:
        """The highest index of any retained leader; -1 if none is known."""
        return max((reign.end for reigns in self._reigns.values() for reign in reigns.values()), default=-1)

    def sent(self, leader: int | None, follower: int | None, term: int | None) -> Sent | None:
        if leader is None or follower is None or term is None:
            return None
        reign = self.of(leader, term)
        return None if reign is None else reign.sent.get(follower)

    def message(self, step: Step) -> None:
        if step.sender is None or step.receiver is None or step.term is None:
            return
        if step.type == table.APPEND_ENTRIES:
            self._append(step)
        elif step.type == table.INSTALL_SNAPSHOT:
            self._snapshot(step)
        elif step.type == table.TIMEOUT_NOW:
            self._reign(step, step.fields.get("last_log_index", -1))
        elif step.type == table.APPEND_ENTRIES_RESULT:
            self._result(step)

    def _reign(self, step: Step, index: int) -> ShownReign:
        assert step.sender is not None
        assert step.term is not None
        place = step.place
        reign = step.reign or self._begun(step.sender, step.term, place)
        if place > reign.last:
            reign.last = place
        elif place < reign.first:
            reign.first = place
        reign.sure = reign.sure or step.sure
        if index > reign.end:
            reign.end, reign.end_place = index, place
        return reign

    def _begun(self, leader: int, term: int, place: Place) -> ShownReign:
        reigns, forgotten = of_term(self._reigns, term)
        reign = reigns.get(leader)
        if reign is None:
            reign = ShownReign(leader, term, place)
            if len(reigns) < _MAX_LEADERS and forgotten != term:
                reigns[leader] = reign
                self._remember(reign)
        return reign

    def _remember(self, reign: ShownReign) -> None:
        self._recent.append(reign)
        if len(self._recent) > _RECENT:
            self._recent.popleft().forget_indexes()

    def _sent(self, step: Step, reign: ShownReign) -> Sent:
        assert step.receiver is not None
        sent = reign.sent.get(step.receiver)
        if sent is None:
            sent = reign.sent[step.receiver] = Sent(step.place)
        return sent

    def _append(self, step: Step) -> None:
        ends = step.ends
        reign = self._reign(step, -1 if ends is None else ends)
        sent = step.sent or self._sent(step, reign)
        if ends is not None:
            sent.previous.put(Named(step.fields["prev_log_index"], step.place))
            sent.ends.put(ends, step.place)
            if ends > sent.end:
                sent.end, sent.end_place = ends, step.place
        commit = step.commit
        if commit >= 0 and (reign.low is None or commit < reign.low):
            reign.low, reign.low_place = commit, step.place
        if commit > reign.commit:
            reign.commit = commit

    def _snapshot(self, step: Step) -> None:
        index = step.fields.get("last_index", -1)
        reign = self._reign(step, index)
        sent = step.sent or self._sent(step, reign)
        sent.snapshot = max(sent.snapshot, index)

    def _result(self, step: Step) -> None:
        fields = step.fields
        sent = step.sent or self.sent(step.receiver, step.sender, step.term)
        if sent is not None and (sent.heard is None or step.place > sent.heard):
            sent.heard = step.place
        if sent is None or "rejected" not in fields or "last_log_index" not in fields:
            return
        if not fields["rejected"] and fields["last_log_index"] > sent.matched:
            sent.matched, sent.acknowledged = fields["last_log_index"], step.place
