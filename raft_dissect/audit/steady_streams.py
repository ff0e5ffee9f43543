"""The per-connection state of the fast path. It is separate from `fast_path.py` because only this part is compiled."""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING
from zlib import crc32

from raft_dissect.audit.knowledge.log import LARGEST
from raft_dissect.audit.knowledge.sightings import Span
from raft_dissect.audit.knowledge.timers import SHORTEST_NS
from raft_dissect.util import octets
from raft_dissect.util.quorum import majority
from raft_dissect.util.units import NEVER_NS
from raft_dissect.values.batches import column
from raft_dissect.wire import table
from raft_dissect.wire.codec import APPEND_ENTRIES_HEAD

if TYPE_CHECKING:
    from collections.abc import Collection

    from raft_dissect.audit.judge import Sample
    from raft_dissect.audit.knowledge import Knowledge
    from raft_dissect.audit.knowledge.configurations import Configurations
    from raft_dissect.audit.knowledge.coverage import Coverage
    from raft_dissect.audit.knowledge.electorate import Electorate
    from raft_dissect.audit.knowledge.leader_terms import LeaderTerm, SentState
    from raft_dissect.audit.knowledge.log import ClusterLog
    from raft_dissect.audit.knowledge.pairs import Pair
    from raft_dissect.audit.knowledge.timers import Intervals
    from raft_dissect.audit.step import Step
    from raft_dissect.values import Place, Stream
    from raft_dissect.values.batches import MessageBatch
    from raft_dissect.values.steady import Template

COMPILED = not __file__.endswith(".py")
_LONGEST_NS = 10_000_000
"""How long unanswered requests can be bypassed. The limit exists because a response may never arrive."""
_CHECK_NS = 50_000_000
"""How often to look up a leader's election timeout while it is unknown."""
_SHORTEST_NS = SHORTEST_NS
_FIRST_ENTRY = APPEND_ENTRIES_HEAD.size
"""The offset of the first entry in an AppendEntries header: its term, then a type byte."""
_WORD = 8
NONE = -1
"""The kind assigned to a message that is not steady."""
_COMMAND = table.COMMAND
_PREAMBLE = table.PREAMBLE_LENGTH
_unpack_entry = struct.Struct("<QII").unpack_from
_unpack_word = struct.Struct("<Q").unpack_from
STALE = 16
"""The bit that is set in a message's kind if the message has nonzero unused bytes."""
_NONE, _STALE = NONE, STALE  # C constants in the compiled build
_KINDS = 32
"""An exclusive upper bound for all kinds."""


class Follower:
    """A follower's progress in a leader's term, including bypassed messages. -1 means unknown."""

    def __init__(self, response_ns: int) -> None:
        self.sent = -1
        """The highest index sent to the follower."""
        self.acknowledged = -1
        self.response_ns = response_ns
        """The time of the follower's last response."""
        self.request_ns = -1
        """The time of the first request since the follower's last response; -1 if there is none."""
        self.owed = 0
        """The number of requests that can still get a response."""

    def responded(self, time_ns: int) -> None:
        """Record a response."""
        self.response_ns = max(self.response_ns, time_ns)
        self.request_ns = -1


class SteadyLeader:
    """A leader's state in its term, including bypassed messages."""

    def __init__(self, leadership: LeaderTerm, knowledge: Knowledge) -> None:
        found = knowledge.electorate.voters(leadership.end, leadership.last.time_ns)
        voters = frozenset[int]() if found is None else found.ids
        self.known = found is not None and found.basis == "configuration"
        self.leadership = leadership
        self.log: ClusterLog = knowledge.log
        self.configurations: Configurations = knowledge.configurations
        self.electorate: Electorate = knowledge.electorate
        self.leader = leadership.leader
        self.term = leadership.term
        self.end = -1
        self.commit = -1
        self.committed = -1
        """The leader's entries up to this index have been marked as committed in `ClusterLog`."""
        self.own = LARGEST
        """All entries from this index on are from the leader's own term."""
        self.raised_row = -1
        """The last row that raised the leader's commit index."""
        self.durable = knowledge.durable
        self._timers = knowledge.timers
        self._followers: dict[int, Follower] = {}
        counted = voters if self.known else voters.union(leadership.sent)
        self._voters = [self.follower(voter) for voter in counted if voter != leadership.leader]
        self.needed = majority(len(voters)) - (leadership.leader in voters)
        """The number of acknowledgements that a commit needs; 0 if that cannot be checked."""
        if not voters or (not self.known and len(voters.difference(leadership.sent)) >= majority(len(voters))):
            self.needed = 0
        self._quorum_until_ns = -1
        """Until this time, a majority has certainly responded within an election timeout."""

    def follower(self, id_: int) -> Follower:
        follower = self._followers.get(id_)
        if follower is None:
            sent = self.leadership.sent.get(id_)
            responded_at = self.leadership.first if sent is None or sent.last_response is None else sent.last_response
            follower = self._followers[id_] = Follower(responded_at.time_ns)
        return follower

    def commits(self, batch: MessageBatch, row: int, index: int) -> None:
        """Raise the commit index to `index`, after marking the entries of the previous increase as committed."""
        before, leader, term = self.raised_row, self.leader, self.term
        if before >= 0:
            first, time_ns, frame = self.committed + 1, batch.times[before], batch.frames[before]
            first = self.log.mark(first, self.commit, term, leader, term, time_ns, frame, batch.file)
            if first <= self.commit:
                self.log.commit_run(first, self.commit, term, leader, term, batch.place(before))
            self.committed = self.commit
        self.commit = index
        self.raised_row = row

    def learn(self, batch: MessageBatch, waiting: Collection[int]) -> None:
        """Apply the last increase of the commit index, unless the row that raised it has yet to be evaluated."""
        row, leadership = self.raised_row, self.leadership
        if row >= 0 and row not in waiting:
            place = batch.place(row)
            self.log.commit_run(self.committed + 1, self.commit, self.term, self.leader, self.term, place)
            self.committed = self.commit
        leadership.committed = max(leadership.committed, self.committed)
        self.raised_row = -1

    def follow(self) -> None:
        """Update this object from the leader's state in `Knowledge`."""
        leadership = self.leadership
        self.end = max(self.end, leadership.end)
        self.commit = max(self.commit, leadership.commit)
        self.committed = leadership.committed
        begun = leadership.terms.begun(self.term)
        self.own = LARGEST if begun is None else begun

    def has_active_quorum(self, time_ns: int) -> bool:
        """Whether a majority has responded within an election timeout. True if the voters or timeout are unknown."""
        if time_ns > self._quorum_until_ns:
            self._quorum_until_ns = self._until(time_ns)
        return time_ns <= self._quorum_until_ns

    def _until(self, time_ns: int) -> int:
        if not self.known or self.needed <= 0:
            return NEVER_NS
        timeout = self._timers.election_ns(self.leader)
        if timeout is None:
            return time_ns + _CHECK_NS
        return sorted((follower.response_ns for follower in self._voters), reverse=True)[self.needed - 1] + timeout

    def may_commit(self, index: int) -> bool:
        """Whether a majority has acknowledged `index`, an entry of this term. True if the voters are unknown."""
        if self.committed + 1 < self.own:
            return False
        if self.needed <= 0:
            return True
        count = 0
        for follower in self._voters:
            if follower.acknowledged >= index:
                count += 1
        return count >= self.needed


class SteadyStream:
    """The fast-path state of one stream."""

    def __init__(self, step: Step, same: Template, steady_leader: SteadyLeader, max_bypass_ns: int) -> None:
        self.step = step
        """The last evaluated message."""
        self.coverage: Coverage = step.coverage
        self.template = same
        self.steady_leader = steady_leader
        self.term = steady_leader.term
        self.evaluated_ns = step.place.time_ns
        self.max_bypass_ns = max_bypass_ns
        self.last_ns = step.place.time_ns
        self.samples: dict[int, Sample] = {}
        """The outcome of the rules for each kind of message."""
        self.kinds = 0
        """A bit set of the kinds in `samples`."""
        self.counts = column(_KINDS)
        """The number of bypassed messages, by kind."""
        self.kind = 0
        """The kind of the pending row."""
        self.row = -1
        """The pending row: the last steady message, which has yet to be evaluated."""
        self.before = -1
        """The last bypassed row."""
        self.bypassed = 0
        """The number of bypassed messages."""
        self.leaked: dict[int, int] = {}
        """Counts of the nonzero values in the unused last word of bypassed headers."""
        self.padded: dict[int, int] = {}
        """Counts of the nonzero values in the padding after the entry type."""
        self.leaked_row = -1
        """The last bypassed row that contributed to `leaked` or `padded`."""

    def consume(self, batch: MessageBatch, row: int) -> bool:
        """Consume a row if it is steady, and return whether it was."""
        raise NotImplementedError

    def next(self, row: int, kind: int, time_ns: int) -> None:
        """Make a row the pending row, and bypass the previously pending row."""
        if self.row >= 0:
            self.counts[self.kind] += 1
            self.bypassed += 1
            self.before = self.row
        self.row = row
        self.kind = kind
        self.last_ns = time_ns

    def learn(self, batch: MessageBatch) -> None:
        """Record the bypassed messages in the connection's coverage."""
        row, coverage = self.before, self.coverage
        place = batch.place(row)
        coverage.messages += self.bypassed
        coverage.framed += self.bypassed
        coverage.last = max(coverage.last, place)
        if batch.offsets[row] >= 0:
            coverage.next_offset = batch.offsets[row] + _PREAMBLE + batch.size(row) + batch.payloads[row]
        self.record_effects(batch, row, place)

    def record_effects(self, batch: MessageBatch, row: int, place: Place) -> None:
        """Record the type-specific effects of the bypassed messages, the last of which is `row`."""
        raise NotImplementedError


class SteadyAppends(SteadyStream):
    """The AppendEntries from a leader to one follower."""

    def __init__(
        self,
        step: Step,
        same: Template,
        steady_leader: SteadyLeader,
        max_bypass_ns: int,
        sent: SentState,
        pair: Pair,
        intervals: Intervals,
    ) -> None:
        super().__init__(step, same, steady_leader, max_bypass_ns)
        fields = step.fields
        self.follower = steady_leader.follower(step.receiver or 0)
        self.sent = sent
        self.pair = pair
        self.ends = fields["prev_log_index"] + len(step.entries)
        self.begun = self.ends
        """The prev_log_index of the first bypassed message."""
        self.last_term = step.entries[-1].term if step.entries else fields["prev_log_term"]
        self.commit = fields["leader_commit"]
        self.trailer = self.padding = 0
        """The unused bytes of the pending row: its header's last word, and the padding after its entry type."""
        self.follower.sent = max(self.ends, self.follower.sent, sent.highest)
        self.follower.owed = sent.requests - sent.responses
        if self.follower.request_ns < 0:
            self.follower.request_ns = self.evaluated_ns
        self.idle = intervals.idle
        self.busy = intervals.busy
        self.elapsed_ns = 0
        """The time from the previous message to the pending row."""
        self.is_idle = False
        """Whether the pending row has no entries."""
        self.raises = False
        """Whether the pending row has a higher commit index than the previous message."""
        self.ended_row = self.raised_row = -1
        """The last bypassed row with entries, and the last one that raised the commit index."""

    def consume(self, batch: MessageBatch, row: int) -> bool:
        time_ns = batch.times[row]
        if not self._is_soon(time_ns):
            return False
        kind = self._kind(batch, row)
        if kind < 0 or not self.kinds >> kind & 1:
            return False
        entries, steady_leader = batch.word4[row], self.steady_leader
        index = self.ends + entries
        if entries and not self._has(batch, row, index):
            return False
        raises = batch.word3[row] > self.commit
        self.ends = index
        self.commit = batch.word3[row]
        if self.commit > steady_leader.commit:
            steady_leader.commits(batch, row, self.commit)
        self.follower.owed += 1
        if index > self.follower.sent:
            self.follower.sent = index
        if self.follower.request_ns < 0:
            self.follower.request_ns = time_ns
        if self.row >= 0:
            self._pass()
        self.elapsed_ns = time_ns - self.last_ns
        self.is_idle = not entries
        self.raises = raises
        self.trailer = self.padding = 0
        if kind >= _STALE:
            self.trailer = _trailer(batch, row)
            self.padding = _padding(batch, row) if entries else 0
        self.next(row, kind, time_ns)
        return True

    def _is_soon(self, time_ns: int) -> bool:
        """Whether a message at this time follows the previous one closely enough to be bypassed."""
        if not 0 <= time_ns - self.last_ns <= self.max_bypass_ns or not self.steady_leader.has_active_quorum(time_ns):
            return False
        request_ns = self.follower.request_ns
        return request_ns < 0 or time_ns - max(request_ns, self.evaluated_ns) <= _LONGEST_NS

    def _pass(self) -> None:
        """Count the interval and the leaked bytes of the pending row, which is being bypassed."""
        if self.elapsed_ns >= _SHORTEST_NS:
            (self.idle if self.is_idle else self.busy).add(self.elapsed_ns)
        if not self.is_idle:
            self.ended_row = self.row
        if self.raises:
            self.raised_row = self.row
        if self.trailer:
            self.leaked[self.trailer] = self.leaked.get(self.trailer, 0) + 1
            self.leaked_row = self.row
        if self.padding:
            self.padded[self.padding] = self.padded.get(self.padding, 0) + 1
            self.leaked_row = self.row

    def _kind(self, batch: MessageBatch, row: int) -> int:
        """Return the kind of a row that continues the previous one; -1 if it does not."""
        steady_leader, commit, entries = self.steady_leader, batch.word3[row], batch.word4[row]
        if entries > 1 or batch.word1[row] != self.ends or not self.template.fits(batch, row):
            return _NONE
        is_stale = _trailer(batch, row) or (entries and _padding(batch, row))
        stale = _STALE if is_stale else 0
        index = self.ends + entries
        if batch.word2[row] != self.last_term or not self.commit <= commit <= index:
            return _NONE
        rises = commit > steady_leader.commit
        if rises and not steady_leader.may_commit(commit):
            return _NONE
        if entries:
            return 4 + rises * 2 + (index > steady_leader.end) + 8 * (index <= steady_leader.commit) + stale
        return _NONE if batch.payloads[row] else rises * 2 + stale

    def _has(self, batch: MessageBatch, row: int, index: int) -> bool:
        """Record the row's entry if it is the next in the log, or else compare it with the recorded copy.

        Return False if the entry can be neither recorded nor matched.
        """
        if not batch.digest_entries:
            return False
        at = batch.headers[row]
        end = at + batch.size(row)
        at += _FIRST_ENTRY
        kept = batch.message(row) if batch.headers[row] < 0 else None
        if kept is not None:
            term, type_, size = _unpack_entry(kept.header, _FIRST_ENTRY)
        elif COMPILED:
            term = octets.u64le(batch.buffer, at)
            type_ = octets.u32le(batch.buffer, at + 8)
            size = octets.u32le(batch.buffer, at + 12)
        else:
            term, type_, size = _unpack_entry(batch.buffer, at)
        type_ &= 0xFF
        if term != self.term or type_ != _COMMAND or size != batch.payloads[row] or size & 7 or not size:
            return False
        if kept is None:
            digest = crc32(batch.buffer[end : end + size])
        else:
            known = kept.digests[0] if kept.digests else None
            if known is None:
                return False
            digest = known
        kind = type_ << 32 | size
        steady_leader = self.steady_leader
        if index <= steady_leader.end:
            if not steady_leader.log.holds(index, term, kind, digest):
                return False
        elif index != steady_leader.end + 1 or not steady_leader.log.append(
            index, term, kind, digest, steady_leader.leader, term, batch.times[row], batch.frames[row], batch.file
        ):
            return False
        else:
            steady_leader.end = index
        self.last_term = term
        return True

    def record_effects(self, batch: MessageBatch, row: int, place: Place) -> None:
        coverage, sent, leadership = self.coverage, self.sent, self.steady_leader.leadership
        commit, previous, entries = batch.word3[row], batch.word1[row], batch.word4[row]
        ends = previous + entries
        coverage.appended_ns = place.time_ns
        sent.requests += self.bypassed
        if self.raised_row >= 0:
            raised = batch.place(self.raised_row)
            coverage.commit.rise(self.term, commit, raised)
            self.pair.add_commit(self.term, commit, raised)
            leadership.commit = max(leadership.commit, commit)
        named = Span(self.begun, previous, self.step.place)
        sent.previous.put_run(named)
        sent.ends.put_run(self.begun, ends, self.step.place)
        self.pair.add_request_run(named, has_entries=ends > self.begun)
        self.begun = ends
        leadership.last = max(leadership.last, place)
        if self.ended_row >= 0:
            ended = batch.place(self.ended_row)
            coverage.ends.rise(self.term, ends, ended)
            if ends > sent.end:
                sent.end, sent.end_place = ends, ended
            if ends > leadership.end:
                leadership.terms.put_run(leadership.end + 1, ends, self.term)
                self.steady_leader.configurations.bypassed(leadership.end, ends, self.term)
                self.steady_leader.electorate.bypassed(leadership.end, ends)
                leadership.end, leadership.end_place = ends, ended
        self.ended_row = self.raised_row = -1


class SteadyResults(SteadyStream):
    """The acknowledgements from one follower."""

    def __init__(
        self, step: Step, same: Template, steady_leader: SteadyLeader, max_bypass_ns: int, sent: SentState, pair: Pair
    ) -> None:
        super().__init__(step, same, steady_leader, max_bypass_ns)
        self.follower = steady_leader.follower(step.sender or 0)
        self.sent = sent
        self.pair = pair
        self.last = step.fields["last_log_index"]
        self.rises = False
        """Whether the pending row acknowledges a higher index than the previous message."""
        self.risen_row = -1
        """The last bypassed row that raised the acknowledged index."""
        self.follower.acknowledged = max(self.last, pair.acked(steady_leader.term))
        self.follower.responded(self.evaluated_ns)
        self.follower.owed = sent.requests - sent.responses

    def consume(self, batch: MessageBatch, row: int) -> bool:
        time_ns = batch.times[row]
        if not 0 <= time_ns - self.last_ns <= self.max_bypass_ns or not self.template.fits(batch, row):
            return False
        last = batch.word2[row]
        most = self.follower.sent
        if most < 0 or last < self.last or last > most or self.follower.owed <= 0:
            return False
        kind = int(last > self.last)
        if not self.kinds >> kind & 1:
            return False
        if self.rises:
            self.risen_row = self.row
        self.rises = last > self.last
        self.last = last
        self.follower.acknowledged = last
        self.follower.responded(time_ns)
        self.follower.owed -= 1
        self.next(row, kind, time_ns)
        return True

    def record_effects(self, batch: MessageBatch, row: int, place: Place) -> None:
        coverage, sent, last = self.coverage, self.sent, batch.word2[row]
        risen = place if self.risen_row < 0 else batch.place(self.risen_row)
        coverage.matched.rise(self.term, last, risen)
        sent.responses += self.bypassed
        self.pair.accepts(self.term, last, risen)
        if self.risen_row >= 0:
            self.steady_leader.durable.bypassed(self.step, last, risen)
        if last > sent.matched:
            sent.matched, sent.acknowledged = last, risen
        self.risen_row = -1
        sent.last_response = place if sent.last_response is None else max(sent.last_response, place)


def take_rows(streams: dict[Stream | None, SteadyStream], due_ns: int, batch: MessageBatch, row: int, end: int) -> int:
    """Consume steady rows from `row` up to `end`, and return the first row that is not steady.

    Also stop at `due_ns`, the time at which a deferred check is due, in nanoseconds since the epoch.
    """
    while row < end and batch.is_whole(row):
        steady = streams.get(batch.streams[row])
        if steady is None or batch.times[row] >= due_ns or not steady.consume(batch, row):
            break
        row += 1
    return row


def _word(batch: MessageBatch, row: int, offset: int) -> int:
    """Return the 64-bit word at `offset` in a row's header."""
    at = batch.headers[row] + offset
    word: int
    if batch.headers[row] < 0:
        word = _unpack_word(batch.message(row).header, offset)[0]
    elif COMPILED:
        word = octets.u64le(batch.buffer, at)
    else:
        word = _unpack_word(batch.buffer, at)[0]
    return word


def _trailer(batch: MessageBatch, row: int) -> int:
    """Return the last word of a row's header."""
    return _word(batch, row, batch.size(row) - _WORD)


def _padding(batch: MessageBatch, row: int) -> int:
    """Return the three padding bytes after the type of a row's only entry."""
    return _word(batch, row, _FIRST_ENTRY + _WORD) >> 8 & 0xFFFFFF
