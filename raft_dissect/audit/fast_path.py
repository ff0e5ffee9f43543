"""The audit's fast path: steady-state messages bypass the rules, because their outcome is already known.

A message is steady if it continues the previous message on its connection (`values/steady.py`). It is either an
AppendEntries with at most one new command entry, or an acknowledgement of entries that were sent. The rules would give
it the same outcome as the last evaluated message of its kind, so that outcome is simply counted again.

To keep the rule groups up to date, the last steady message on each connection is evaluated before any other event, and
at the end of each batch. Each group decides how long a pause between messages can be before the fast path ends. A
leader's messages are also evaluated in full while the follower, or a majority of the voters, is not responding.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.audit.group import overriding
from raft_dissect.audit.knowledge.log import LARGEST
from raft_dissect.audit.steady_streams import (
    NONE,
    STALE,
    SteadyAppends,
    SteadyLeader,
    SteadyResults,
    SteadyStream,
    take_rows,
)
from raft_dissect.util.units import NEVER_NS
from raft_dissect.values.steady import template
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from raft_dissect.audit.group import Group
    from raft_dissect.audit.judge import Judge, Sample
    from raft_dissect.audit.knowledge import Knowledge
    from raft_dissect.audit.step import Step
    from raft_dissect.values import Message, Stream
    from raft_dissect.values.batches import MessageBatch

_WORD = 8
_NOTHING = bytes(8)
_COMMAND = table.COMMAND
_APPEND_ENTRIES = table.APPEND_ENTRIES
_APPEND_ENTRIES_RESULT = table.APPEND_ENTRIES_RESULT
_STEADY = _APPEND_ENTRIES, _APPEND_ENTRIES_RESULT
_SETUP_COST = 2
"""Setting up a stream costs about as much as evaluating this many messages."""
_MAX_BALANCE = 128
_MIN_PAUSE, _MAX_PAUSE = 64, 2048
"""Bounds on the number of messages for which the fast path is paused when it does not pay off.

A pause starts once setup costs exceed the savings by `_MAX_BALANCE`. Each repeated pause is twice as long.
"""


class FastPath:
    """Consumes one cluster's steady messages, and passes only the last message of each run to the rules."""

    def __init__(
        self,
        knowledge: Knowledge,
        judge: Judge,
        groups: Sequence[Group],
        evaluate: Callable[[Message], None],
        steady_fields: frozenset[str] | None,
    ) -> None:
        """`evaluate` is called with each message that must still go through the rules.

        `steady_fields` are the fields that all groups allow to change between bypassed messages. It is None if some
        group needs to see every message.
        """
        self._knowledge = knowledge
        self._judge = judge
        self._limiting = overriding(groups, "max_bypass_ns")
        self._counting = overriding(groups, "bypassed")
        self._leaking = overriding(groups, "bypassed_leaks")
        self._evaluate = evaluate
        self._steady_fields = steady_fields
        self._streams: dict[Stream | None, SteadyStream] = {}
        self._ready: dict[Stream | None, tuple[Step, int, Sample, SteadyStream | None]] = {}
        """Each connection's last message, with its kind, its outcome and the stream's previous state.

        A `SteadyStream` is built only once a second message follows. In an election storm, that rarely happens.
        """
        self._leaders: dict[tuple[int | None, int | None], SteadyLeader] = {}  # by leader and term
        self._expected: tuple[int, Sample] | None = None
        """The kind and outcome that the message now being evaluated had when the fast path first consumed it.

        Later messages on other connections have been recorded since then, so classifying the message again could give a
        different kind.
        """
        self._balance = _MAX_BALANCE
        """The number of bypassed messages minus the setup costs.

        The value is capped, so that a long steady phase does not delay a pause once conditions change.
        """
        self._paused_rows = 0
        self._next_pause = _MIN_PAUSE

    def paused_until(self, row: int, end: int) -> int:
        """Return the row at which the fast path may resume; `row` if it is not paused.

        Earlier rows should be evaluated without sampling. The fast path is paused when frequent reconnects or
        membership changes end each steady run before its setup has paid off.
        """
        if self._balance < -_MAX_BALANCE:
            self._balance, self._paused_rows = 0, self._next_pause
            self._next_pause = min(2 * self._next_pause, _MAX_PAUSE)
        elif self._balance == _MAX_BALANCE:
            self._next_pause = _MIN_PAUSE
        rows = min(self._paused_rows, end - row)
        self._paused_rows -= rows
        return row + rows

    def take_rows(self, batch: MessageBatch, row: int, end: int) -> int:
        """Consume steady rows from `row` up to `end`, and return the first row that is not steady.

        The bypassed rows are recorded in bulk, and then the last row of each connection is evaluated.
        """
        stream = batch.streams[row]
        if (stream in self._ready or (self._ready and stream in self._streams)) and batch.shapes[row] & 0xFF in _STEADY:
            self._start()
        if not self._streams:
            return row
        first = take_rows(self._streams, self._judge.due_ns, batch, row, end)
        if first > row:
            self._flush(batch)
        return first

    def _flush(self, batch: MessageBatch) -> None:
        streams = sorted(
            (steady for steady in self._streams.values() if steady.row >= 0), key=lambda steady: steady.row
        )
        for steady in streams:
            if steady.bypassed:
                self._balance = min(self._balance + steady.bypassed, _MAX_BALANCE)
                steady.learn(batch)
                self._count(batch, steady)
        waiting = [(steady.row, steady.kind, steady.samples[steady.kind]) for steady in streams]
        rows = [steady.row for steady in streams]
        for steady_leader in self._leaders.values():
            steady_leader.learn(batch, rows)
        for steady in streams:
            steady.row, steady.bypassed = -1, 0
        for row, kind, sample in waiting:
            self._expected = kind, sample
            self._evaluate(batch.shared(row))
            self._expected = None

    def _count(self, batch: MessageBatch, steady: SteadyStream) -> None:
        for kind, sample in steady.samples.items():
            if steady.counts[kind]:
                self._judge.repeat(sample, steady.counts[kind])
                steady.counts[kind] = 0
        for group in self._counting:
            group.bypassed(steady.step, steady.bypassed)
        if steady.leaked or steady.padded:
            row = steady.leaked_row
            last = batch.place(row)
            for group in self._leaking:
                group.bypassed_leaks(steady.step, "entry", steady.padded, last)
                group.bypassed_leaks(steady.step, "trailer", steady.leaked, last)
            steady.leaked, steady.padded = {}, {}

    def end(self) -> None:
        """Leave the fast path on all connections, because an event other than a steady message has occurred."""
        if self._ready or self._leaders:  # without a leader there are no steady streams
            self._ready.clear()
            self._streams.clear()
            self._leaders.clear()

    def kind(self, step: Step) -> int:
        """Classify a message by the properties that determine its outcome; `NONE` if it is not steady.

        Call this before the message is recorded.
        """
        if step.type not in _STEADY:
            return NONE
        if step.message.stream in self._ready:
            self._start()
        coverage, fields = step.coverage, step.fields
        if step.type == _APPEND_ENTRIES:
            leadership = step.leadership
            if leadership is None or step.ends is None or coverage.ends.term != step.term or not _is_plain(step):
                return NONE
            entries = fields["n_entries"]
            kind = entries * 4 + 2 * (fields.get("leader_commit", -1) > leadership.commit)
            kind += STALE * (_is_stale(step.message.header, entries))
            return kind + (step.ends > leadership.end) + 8 * (step.ends <= leadership.commit) if entries else kind
        if coverage.matched.term != step.term or "last_log_index" not in fields:
            return NONE
        return int(fields["last_log_index"] > coverage.matched.index)

    def may_continue(self, step: Step, kind: int) -> bool:
        """Whether steady messages can follow this one, so that its outcome is worth sampling."""
        return kind != NONE or self._expected is not None or step.message.stream in self._streams

    def note_evaluated(self, step: Step, kind: int, sample: Sample | None) -> None:
        """Record that a message was evaluated. If its outcome was sampled, later messages can take the fast path."""
        if step.type not in _STEADY:
            self.end()
            return
        if self._expected is not None and self._expected[0] != kind and sample is not None:
            self._judge.repeat(sample, -1)
            self._judge.repeat(self._expected[1], 1)
            kind = NONE
        stream = step.message.stream
        known = self._streams.pop(stream, None)
        if sample is not None and (kind != NONE or known is not None):
            self._ready[stream] = step, kind, sample, known
        elif known is not None:
            self.end()
        else:
            steady_leader = self._leaders.get((step.sender, step.term))
            if steady_leader is not None:
                steady_leader.follow()

    def _start(self) -> None:
        """Start the fast path on all ready connections, now that one of them has carried a second steady message."""
        ready, self._ready = self._ready, {}
        self._balance -= _SETUP_COST * len(ready)
        for stream, (step, kind, sample, known) in ready.items():
            steady = self._begin(step)
            if steady is not None:
                if (
                    known is not None
                    and known.steady_leader is steady.steady_leader
                    and known.template.equals(steady.template)
                ):
                    steady.samples, steady.kinds = known.samples, known.kinds
                if kind != NONE:
                    steady.samples[kind] = sample
                    steady.kinds |= 1 << kind
                self._streams[stream] = steady
            elif known is not None:
                self.end()
                return

    def _begin(self, step: Step) -> SteadyStream | None:
        """Return the fast-path state for the messages after `step`; None if they must all be evaluated."""
        if self._steady_fields is None:
            return None
        fields, message = step.fields, step.message
        if step.sender is None or step.receiver is None or step.term is None or not step.whole or message.changes:
            return None
        if message.missing or max(fields.values()) >= LARGEST:
            return None
        is_request = step.type == _APPEND_ENTRIES
        if not is_request and (step.type != _APPEND_ENTRIES_RESULT or fields["rejected"]):
            return None
        leader, follower = (step.sender, step.receiver) if is_request else (step.receiver, step.sender)
        steady_leader = self._leader(leader, step.term)
        pair = self._knowledge.pairs.of(leader, follower)
        sent = self._knowledge.leader_terms.sent(leader, follower, step.term)
        if steady_leader is None or pair is None or sent is None or step.coverage.highest_term != step.term:
            return None
        if not sent.has_history or max(sent.highest, pair.acked(step.term)) >= LARGEST:
            return None
        max_bypass_ns = self._max_bypass_ns(step)
        if max_bypass_ns is None:
            return None
        same, intervals = template(message, self._steady_fields), self._knowledge.timers.of(leader)
        if same is None or intervals is None:
            return None
        if not is_request:
            return SteadyResults(step, same, steady_leader, max_bypass_ns, sent, pair)
        return SteadyAppends(step, same, steady_leader, max_bypass_ns, sent, pair, intervals)

    def _max_bypass_ns(self, step: Step) -> int | None:
        """Return the longest pause after which a message can still be bypassed; None if bypassing is not allowed."""
        max_bypass_ns = NEVER_NS
        for group in self._limiting:
            of_group = group.max_bypass_ns(step)
            if of_group is None:
                return None
            max_bypass_ns = min(max_bypass_ns, of_group)
        return max_bypass_ns

    def _leader(self, leader: int, term: int) -> SteadyLeader | None:
        knowledge = self._knowledge
        leadership, latest = knowledge.leader_terms.of(leader, term), knowledge.configurations.latest
        if leadership is None or max(leadership.end, leadership.commit) >= LARGEST:
            return None
        if knowledge.terms.highest > term or (latest and latest.conf_index > leadership.commit):
            return None
        steady_leader = self._leaders.get((leader, term))
        if steady_leader is None:
            steady_leader = self._leaders[leader, term] = SteadyLeader(leadership, knowledge)
        steady_leader.follow()
        return steady_leader


def _is_plain(step: Step) -> bool:
    """Whether an AppendEntries carries either no entries or a single command entry."""
    entries = step.entries
    if len(entries) != step.fields["n_entries"] or len(entries) > 1:
        return False
    return not entries or entries[0].type == _COMMAND


def _is_stale(header: bytes, entries: int) -> bool:
    """Whether an AppendEntries header with at most one entry has nonzero unused bytes."""
    return header[-_WORD:] != _NOTHING or (entries > 0 and header[-15:-12] != _NOTHING[:3])
