"""What one server asked of another as a leader, in whatever term, and what it was answered."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.audit.knowledge.indexes import Indexes
from raft_dissect.audit.knowledge.named import Acknowledged, Named, Told
from raft_dissect.audit.knowledge.order import SLACK_NS
from raft_dissect.util.bounded import kept, put_highest, put_last
from raft_dissect.wire import table

if TYPE_CHECKING:
    from raft_dissect.audit.knowledge.named import Span
    from raft_dissect.audit.step import Step
    from raft_dissect.values import Place

_MAX_RECENT = 256
"""Latest acknowledgements and commit indexes of one pair that are remembered one by one."""


class MissingEntry(NamedTuple):
    """A follower lacked an entry of its leader."""

    log_index: int
    place: Place


class Pair:
    """A leader and one follower. An answer counts whether or not the request was seen."""

    __slots__ = (
        "acked_last",
        "acks",
        "asked",
        "brought",
        "commits",
        "forgotten_acks",
        "from_nothing",
        "lowest_term",
        "refusals",
        "vague_answer",
        "vague_request",
    )

    def __init__(self) -> None:
        self.asked = Indexes()
        """The latest values of prev_log_index and of snapshots' last_index."""
        self.brought = Indexes()
        """The same of prev_log_index before entries alone."""
        self.from_nothing: int | None = None
        """The lowest term in which prev_log_index was 0: whoever refuses that says the same as who acknowledges."""
        self.lowest_term: int | None = None
        """Of all requests."""
        self.acks: dict[int, int] = {}
        """The highest index that was acknowledged, by term."""
        self.forgotten_acks = -1
        """The highest term of which that is forgotten."""
        self.acked_last: list[Acknowledged] = []
        self.commits: list[Told] = []
        """The latest commit indexes, where they grew."""
        self.refusals: dict[int, MissingEntry] = {}
        """The refusal of the lowest index, by term."""
        self.vague_request: Place | None = None
        """The last request of which fields are missing."""
        self.vague_answer: Place | None = None

    def acked(self, term: int) -> int:
        """The highest index that was acknowledged in a term; -1 if none was."""
        return self.acks.get(term, -1)

    def asks_run(self, previous: Span, *, brings: bool) -> None:
        """The leader sent AppendEntries with all these values of prev_log_index."""
        self.asked.put_run(previous)
        if brings:
            self.brought.put_run(previous)

    @property
    def forgotten(self) -> bool:
        """Whether there were more requests than are remembered."""
        return self.asked.forgets or self.brought.forgets

    def commits_run(self, term: int, commit: int, place: Place) -> None:
        """The leader said in one or several messages what is committed, in the last one up to `commit`."""
        last = self.commits[-1] if self.commits else None
        if last is None or (term, commit) > (last.term, last.log_index):
            put_last(self.commits, Told(term, commit, place), _MAX_RECENT)

    def accepts(self, term: int, last: int, place: Place) -> None:
        """The follower acknowledged in several messages that were not told one by one, in the last one up to `last`."""
        since_ns = self.acked_last[-1].time_ns if self.acked_last else place.time_ns
        self._accepts(Acknowledged(term, last, place, since_ns))

    def _accepts(self, acknowledged: Acknowledged) -> None:
        put_last(self.acked_last, acknowledged, _MAX_RECENT)
        term, last = acknowledged.term, acknowledged.log_index
        if last > self.acks.get(term, -1):
            forgotten = put_highest(self.acks, term, last)
            if forgotten is not None:
                self.forgotten_acks = max(forgotten, self.forgotten_acks)

    def request(self, step: Step) -> None:
        fields, place = step.fields, step.place
        index = fields.get("prev_log_index" if step.type == table.APPEND_ENTRIES else "last_index")
        if index is None or step.term is None or (step.type == table.APPEND_ENTRIES and "n_entries" not in fields):
            self.vague_request = place if self.vague_request is None else max(self.vague_request, place)
            return
        named = Named(index, place)
        self.asked.put(named)
        if fields.get("n_entries"):
            self.brought.put(named)
        if not index and (self.from_nothing is None or step.term < self.from_nothing):
            self.from_nothing = step.term
        if self.lowest_term is None or step.term < self.lowest_term:
            self.lowest_term = step.term
        if step.commit >= 0:
            self.commits_run(step.term, step.commit, place)

    def answer(self, step: Step) -> None:
        fields, place = step.fields, step.place
        last = fields.get("last_log_index")
        if last is None or step.term is None or "rejected" not in fields:
            self.vague_answer = place if self.vague_answer is None else max(self.vague_answer, place)
            return
        if fields["rejected"]:
            self._refuses(step.term, fields["rejected"], place)
        else:
            self._accepts(Acknowledged(step.term, last, place, place.time_ns))

    def _refuses(self, term: int, index: int, place: Place) -> None:
        known = self.refusals.get(term)
        if known is None or index <= known.log_index:
            put_highest(self.refusals, term, MissingEntry(index, place))

    def told(self, term: int, index: int) -> Place | None:
        """Where the leader first told the follower that an index is committed, as far as that is remembered."""
        return next((each.place for each in self.commits if each.term == term and each.log_index >= index), None)

    def acked_by(self, term: int, index: int, until_ns: int | None) -> bool:
        """Whether the follower may have acknowledged an index up to a time; None stands for any time.

        It has not where it acknowledged less after that, or the index only `SLACK_NS` later.
        """
        acked = self.acked_last
        first = next((each for each in acked if each.term == term and each.log_index >= index), None)
        if until_ns is None or first is None or (first is acked[0] and len(acked) == _MAX_RECENT):
            return self.acked(term) >= index
        return first.since_ns <= until_ns + SLACK_NS and not self.lacked(term, index, until_ns)

    def lacked(self, term: int, index: int, since_ns: int) -> bool:
        """Whether the follower acknowledged less than an index after a time, and did not acknowledge it before that."""
        for each in self.acked_last:
            if each.term != term or not each.log_index:
                continue  # 0 is the answer to a snapshot that is there already
            if each.log_index >= index:
                return False
            if each.time_ns > since_ns:
                return True
        return False


class Pairs:
    def __init__(self) -> None:
        self._pairs: dict[tuple[int, int], Pair] = {}

    def of(self, leader: int, follower: int) -> Pair | None:
        return self._pairs.get((leader, follower))

    def message(self, step: Step) -> None:
        if step.sender is None or step.receiver is None:
            return
        if step.type in (table.APPEND_ENTRIES, table.INSTALL_SNAPSHOT):
            asks = step.sender, step.receiver
            (self._pairs.get(asks) or kept(self._pairs, asks, Pair)).request(step)
        elif step.type == table.APPEND_ENTRIES_RESULT:
            asked = step.receiver, step.sender
            (self._pairs.get(asked) or kept(self._pairs, asked, Pair)).answer(step)
