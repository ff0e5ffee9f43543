"""The audit's fast path: steady-state messages bypass the rules, because their outcome is already known.

A message is steady if it continues the previous one on its connection (`values/steady.py`): an AppendEntries with at
most one new command entry, or an acknowledgement of entries that were sent. It must have the same outcome as the last
evaluated message of its kind, so that outcome is counted again.

The last steady message on each connection is evaluated before any other event, and at the end of each batch, which
keeps the rule groups up to date. Groups decide which pauses end the fast path. A leader's messages are also evaluated
while its follower, or a majority, does not respond.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.audit.group import overriding
from raft_dissect.audit.knowledge.log import LARGEST
from raft_dissect.audit.talks import NONE, STALE, JudgedAppends, JudgedResults, Lead, Talk, take_rows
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


class QuietMessages:
    """Consumes one cluster's steady messages, and passes only the last of each run to the rules."""

    def __init__(
        self,
        knowledge: Knowledge,
        judge: Judge,
        groups: Sequence[Group],
        told: Callable[[Message], None],
        going_on: frozenset[str] | None,
    ) -> None:
        """`evaluate` is called with each message that must still go through the rules.

        `steady_fields` are the fields that every group lets vary; None if a group needs every message.
        """
        self._knowledge = knowledge
        self._judge = judge
        self._patient = overriding(groups, "patience_ns")
        self._counting = overriding(groups, "passed")
        self._leaking = overriding(groups, "passed_leaks")
        self._told = told
        self._going_on = going_on
        self._talks: dict[Stream | None, Talk] = {}
        self._ready: dict[Stream | None, tuple[Step, int, Sample, Talk | None]] = {}
        """Each connection's last message, with its kind, its outcome and the stream's previous state.

        A `SteadyStream` is built only once a second message follows. In an election storm, that rarely happens.
        """
        self._leads: dict[tuple[int | None, int | None], Lead] = {}  # by leader and term
        self._expected: tuple[int, Sample] | None = None
        """The kind and outcome that the message being evaluated had in its original position.

        Later messages on other connections have been recorded by now, so evaluating it can give a different kind.
        """

    def take_rows(self, batch: MessageBatch, row: int, end: int) -> int:
        """Consume steady rows from `row` up to `end`, and return the first row that is not steady.

        The bypassed rows are recorded in bulk, and then the last row of each connection is evaluated.
        """
        stream = batch.streams[row]
        if (stream in self._ready or (self._ready and stream in self._talks)) and batch.shapes[row] & 0xFF in _STEADY:
            self._go_on()
        if not self._talks:
            return row
        first = take_rows(self._talks, self._judge.due_ns, batch, row, end)
        if first > row:
            self._tell(batch)
        return first

    def _tell(self, batch: MessageBatch) -> None:
        talks = sorted((talk for talk in self._talks.values() if talk.row >= 0), key=lambda talk: talk.row)
        for talk in talks:
            if talk.passed:
                talk.learn(batch)
                self._count(batch, talk)
        waiting = [(talk.row, talk.kind, talk.samples[talk.kind]) for talk in talks]
        rows = [talk.row for talk in talks]
        for lead in self._leads.values():
            lead.learn(batch, rows)
        for talk in talks:
            talk.row, talk.passed = -1, 0
        for row, kind, sample in waiting:
            self._expected = kind, sample
            self._told(batch.shared(row))
            self._expected = None

    def _count(self, batch: MessageBatch, talk: Talk) -> None:
        for kind, sample in talk.samples.items():
            if talk.counts[kind]:
                self._judge.repeat(sample, talk.counts[kind])
                talk.counts[kind] = 0
        for group in self._counting:
            group.passed(talk.step, talk.passed)
        if talk.leaked or talk.padded:
            row = talk.leaked_row
            last = batch.place(row)
            for group in self._leaking:
                group.passed_leaks(talk.step, "entry", talk.padded, last)
                group.passed_leaks(talk.step, "trailer", talk.leaked, last)
            talk.leaked, talk.padded = {}, {}

    def end(self) -> None:
        """Leave the fast path on all connections, because something other than a steady message happened."""
        if self._ready or self._leads:  # streams exist only together with a leader
            self._ready.clear()
            self._talks.clear()
            self._leads.clear()

    def kind(self, step: Step) -> int:
        """Classify a message by what determines its outcome, before it is recorded; `NONE` if it is not steady."""
        if step.type not in _STEADY:
            return NONE
        if step.message.stream in self._ready:
            self._go_on()
        line, fields = step.line, step.fields
        if step.type == _APPEND_ENTRIES:
            reign = step.reign
            if reign is None or step.ends is None or line.ends.term != step.term or not _is_plain(step):
                return NONE
            entries = fields["n_entries"]
            kind = entries * 4 + 2 * (fields.get("leader_commit", -1) > reign.commit)
            kind += STALE * (_is_stale(step.message.header, entries))
            return kind + (step.ends > reign.end) + 8 * (step.ends <= reign.commit) if entries else kind
        if line.matched.term != step.term or "last_log_index" not in fields:
            return NONE
        return int(fields["last_log_index"] > line.matched.index)

    def may_go_on(self, step: Step, kind: int) -> bool:
        """Whether steady messages can follow this one, so that its outcome is worth sampling."""
        return kind != NONE or self._expected is not None or step.message.stream in self._talks

    def hears(self, step: Step, kind: int, sample: Sample | None) -> None:
        """Note an evaluated message. If its outcome was sampled, the messages after it can take the fast path."""
        if step.type not in _STEADY:
            self.end()
            return
        if self._expected is not None and self._expected[0] != kind and sample is not None:
            self._judge.repeat(sample, -1)
            self._judge.repeat(self._expected[1], 1)
            kind = NONE
        stream = step.message.stream
        known = self._talks.pop(stream, None)
        if sample is not None and (kind != NONE or known is not None):
            self._ready[stream] = step, kind, sample, known
        elif known is not None:
            self.end()
        else:
            lead = self._leads.get((step.sender, step.term))
            if lead is not None:
                lead.follow()

    def _go_on(self) -> None:
        """Start the fast path on all ready connections, now that one of them has a second message."""
        ready, self._ready = self._ready, {}
        for stream, (step, kind, sample, known) in ready.items():
            talk = self._begin(step)
            if talk is not None:
                if known is not None and known.lead is talk.lead and known.template.equals(talk.template):
                    talk.samples, talk.kinds = known.samples, known.kinds
                if kind != NONE:
                    talk.samples[kind] = sample
                    talk.kinds |= 1 << kind
                self._talks[stream] = talk
            elif known is not None:
                self.end()
                return

    def _begin(self, step: Step) -> Talk | None:
        """Return the fast-path state for the messages after `step`; None if they must all be evaluated."""
        if self._going_on is None:
            return None
        fields, message = step.fields, step.message
        if step.sender is None or step.receiver is None or step.term is None or not step.whole or message.changes:
            return None
        if message.missing or max(fields.values()) >= LARGEST:
            return None
        asks = step.type == _APPEND_ENTRIES
        if not asks and (step.type != _APPEND_ENTRIES_RESULT or fields["rejected"]):
            return None
        leader, follower = (step.sender, step.receiver) if asks else (step.receiver, step.sender)
        lead = self._lead(leader, step.term)
        pair = self._knowledge.pairs.of(leader, follower)
        sent = self._knowledge.reigns.sent(leader, follower, step.term)
        if lead is None or pair is None or sent is None or step.line.highest_term != step.term:
            return None
        if max(sent.highest, pair.acked(step.term)) >= LARGEST:
            return None
        patience_ns = self._patience_ns(step)
        if patience_ns is None:
            return None
        same, intervals = template(message, self._going_on), self._knowledge.timers.of(leader)
        if same is None or intervals is None:
            return None
        if not asks:
            return JudgedResults(step, same, lead, patience_ns, sent, pair)
        return JudgedAppends(step, same, lead, patience_ns, sent, pair, intervals)

    def _patience_ns(self, step: Step) -> int | None:
        """Return the longest pause after which a message can still be bypassed; None if none can."""
        patience_ns = NEVER_NS
        for group in self._patient:
            of_group = group.patience_ns(step)
            if of_group is None:
                return None
            patience_ns = min(patience_ns, of_group)
        return patience_ns

    def _lead(self, leader: int, term: int) -> Lead | None:
        knowledge = self._knowledge
        reign, latest = knowledge.reigns.of(leader, term), knowledge.configurations.latest
        if reign is None or max(reign.end, reign.commit) >= LARGEST:
            return None
        if knowledge.terms.highest > term or (latest and latest.conf_index > reign.commit):
            return None
        lead = self._leads.get((leader, term))
        if lead is None:
            lead = self._leads[leader, term] = Lead(reign, knowledge)
        lead.follow()
        return lead


def _is_plain(step: Step) -> bool:
    """Whether an AppendEntries has no entries, or one command."""
    entries = step.entries
    if len(entries) != step.fields["n_entries"] or len(entries) > 1:
        return False
    return not entries or entries[0].type == _COMMAND


def _is_stale(header: bytes, entries: int) -> bool:
    """Whether an AppendEntries header with at most one entry has nonzero unused bytes."""
    return header[-_WORD:] != _NOTHING or (entries > 0 and header[-15:-12] != _NOTHING[:3])
