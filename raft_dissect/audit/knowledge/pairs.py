"""The requests and responses between each leader and follower, across all terms."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.audit.knowledge.indexes import Indexes
from raft_dissect.audit.knowledge.order import SLACK_NS
from raft_dissect.audit.knowledge.sightings import AckedIndex, SeenIndex, TermIndex
from raft_dissect.util.bounded import get_or_create, put_highest, put_last
from raft_dissect.wire import table

if TYPE_CHECKING:
    from raft_dissect.audit.knowledge.sightings import Span
    from raft_dissect.audit.step import Step
    from raft_dissect.values import Place

MAX_PAIRS = 512
"""Maximum number of leader-follower pairs to retain; those of the earliest leaders are evicted first."""
_MAX_RECENT = 256
"""The number of recent acknowledgements and commit indexes to retain per pair."""


class MissingEntry(NamedTuple):
    """A rejection, which shows that the follower lacked an entry."""

    log_index: int
    place: Place


class Pair:
    """A leader and one follower. Responses are recorded even if their request was not captured."""

    __slots__ = (
        "acked_last",
        "acks",
        "commits",
        "empty_prefix_term",
        "entry_prev_indexes",
        "forgotten_acks",
        "lowest_term",
        "prev_indexes",
        "refusals",
        "truncated_request",
        "truncated_response",
    )

    def __init__(self) -> None:
        self.prev_indexes = Indexes()
        """Recent values of prev_log_index, and of last_index in snapshots."""
        self.entry_prev_indexes = Indexes()
        """Recent values of prev_log_index in requests with entries."""
        self.empty_prefix_term: int | None = None
        """The lowest term of an open request with prev_log_index 0, whose rejection looks like an acknowledgement."""
        self.lowest_term: int | None = None
        """The lowest term of any request."""
        self.acks: dict[int, int] = {}
        """The highest acknowledged index, by term."""
        self.forgotten_acks = -1
        """The highest term evicted from `acks`."""
        self.acked_last: list[AckedIndex] = []
        self.commits: list[TermIndex] = []
        """Recent increases of the commit index."""
        self.refusals: dict[int, MissingEntry] = {}
        """The rejection with the lowest index, by term."""
        self.truncated_request: Place | None = None
        """The last request with truncated fields."""
        self.truncated_response: Place | None = None

    def acked(self, term: int) -> int:
        """Return the highest index acknowledged in `term`; -1 if none."""
        return self.acks.get(term, -1)

    def add_request_run(self, previous: Span, *, has_entries: bool) -> None:
        """Record a run of AppendEntries with these values of prev_log_index."""
        self.prev_indexes.put_run(previous)
        if has_entries:
            self.entry_prev_indexes.put_run(previous)

    @property
    def forgotten(self) -> bool:
        """Whether any request has been evicted."""
        return self.prev_indexes.forgets or self.entry_prev_indexes.forgets

    def add_commit(self, term: int, commit: int, place: Place) -> None:
        """Record the commit index of a message, or of the last message in a run."""
        last = self.commits[-1] if self.commits else None
        if last is None or (term, commit) > (last.term, last.log_index):
            put_last(self.commits, TermIndex(term, commit, place), _MAX_RECENT)

    def accepts(self, term: int, last: int, place: Place) -> None:
        """Record a run of acknowledgements from the fast path, ending with index `last`."""
        since_ns = self.acked_last[-1].time_ns if self.acked_last else place.time_ns
        self._accepts(AckedIndex(term, last, place, since_ns))

    def _accepts(self, acknowledged: AckedIndex) -> None:
        put_last(self.acked_last, acknowledged, _MAX_RECENT)
        term, last = acknowledged.term, acknowledged.log_index
        if term == self.empty_prefix_term and 0 < self.acks.get(term, 0) < last:
            self.empty_prefix_term = None  # replication has moved on
        if last > self.acks.get(term, -1):
            forgotten = put_highest(self.acks, term, last)
            if forgotten is not None:
                self.forgotten_acks = max(forgotten, self.forgotten_acks)

    def request(self, step: Step) -> None:
        fields, place = step.fields, step.place
        index = fields.get("prev_log_index" if step.type == table.APPEND_ENTRIES else "last_index")
        if index is None or step.term is None or (step.type == table.APPEND_ENTRIES and "n_entries" not in fields):
            self.truncated_request = place if self.truncated_request is None else max(self.truncated_request, place)
            return
        named = SeenIndex(index, place)
        self.prev_indexes.put(named)
        if fields.get("n_entries"):
            self.entry_prev_indexes.put(named)
        if not index and (self.empty_prefix_term is None or step.term < self.empty_prefix_term):
            self.empty_prefix_term = step.term
        if self.lowest_term is None or step.term < self.lowest_term:
            self.lowest_term = step.term
        if step.commit >= 0:
            self.add_commit(step.term, step.commit, place)

    def response(self, step: Step) -> None:
        fields, place = step.fields, step.place
        last = fields.get("last_log_index")
        if last is None or step.term is None or "rejected" not in fields:
            self.truncated_response = place if self.truncated_response is None else max(self.truncated_response, place)
            return
        if fields["rejected"]:
            self._refuses(step.term, fields["rejected"], place)
        else:
            self._accepts(AckedIndex(step.term, last, place, place.time_ns))

    def _refuses(self, term: int, index: int, place: Place) -> None:
        known = self.refusals.get(term)
        if known is None or index <= known.log_index:
            put_highest(self.refusals, term, MissingEntry(index, place))

    def first_commit(self, term: int, index: int) -> Place | None:
        """Return the first retained request whose commit index covers `index`."""
        return next(
            (commit.place for commit in self.commits if commit.term == term and commit.log_index >= index), None
        )

    def acked_by(self, term: int, index: int, until_ns: int | None, slack_ns: int = SLACK_NS) -> bool:
        """Whether the follower may have acknowledged `index` by `until_ns`, or at any time if that is None.

        The answer is False if the follower acknowledged a lower index after `until_ns`, or if it first acknowledged
        `index` more than `slack_ns` after `until_ns`.
        """
        acked = self.acked_last
        first = next((ack for ack in acked if ack.term == term and ack.log_index >= index), None)
        if until_ns is None or first is None or (first is acked[0] and len(acked) == _MAX_RECENT):
            return self.acked(term) >= index
        return first.since_ns <= until_ns + slack_ns and not self.lacked(term, index, until_ns)

    def lacked(self, term: int, index: int, since_ns: int) -> bool:
        """Whether the follower acknowledged a lower index after `since_ns`, without having acknowledged `index`."""
        for ack in self.acked_last:
            if ack.term != term or not ack.log_index:
                continue  # 0 is the response to a snapshot that the follower already has
            if ack.log_index >= index:
                return False
            if ack.time_ns > since_ns:
                return True
        return False


class Pairs:
    def __init__(self) -> None:
        self._pairs: dict[tuple[int, int], Pair] = {}

    @property
    def forgets(self) -> bool:
        """Whether a pair may have been evicted."""
        return len(self._pairs) >= MAX_PAIRS

    def of(self, leader: int, follower: int) -> Pair | None:
        return self._pairs.get((leader, follower))

    def message(self, step: Step) -> None:
        if step.sender is None or step.receiver is None:
            return
        if step.type in (table.APPEND_ENTRIES, table.INSTALL_SNAPSHOT):
            key = step.sender, step.receiver
            if step.sent is None and key in self._pairs:  # a new term protects the pair from eviction
                self._pairs[key] = self._pairs.pop(key)
            (self._pairs.get(key) or get_or_create(self._pairs, key, Pair, MAX_PAIRS)).request(step)
        elif step.type == table.APPEND_ENTRIES_RESULT:
            key = step.receiver, step.sender
            (self._pairs.get(key) or get_or_create(self._pairs, key, Pair, MAX_PAIRS)).response(step)
