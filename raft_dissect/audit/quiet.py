"""The many messages that tell rules nothing new are not told to them: it is known how they would end.

A message is quiet when it continues the one before it on its connection (`values/steady.py`): AppendEntries with at
most one entry, a command, behind the last one; or an acknowledgement of what was sent. Nothing in it, nor in what it
adds to what is known, can make a rule end otherwise than for the last such message that was told: that one is repeated
in the tallies. Of each connection the last quiet message is told after all before anything else happens, and at the end
of each batch, so that every group goes on from the present. After which pauses a message is told is up to the groups. A
leader's messages are also told while nobody, or no majority, answers it.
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
    """Takes the quiet messages of one cluster, and tells the groups of the last ones."""

    def __init__(
        self,
        knowledge: Knowledge,
        judge: Judge,
        groups: Sequence[Group],
        told: Callable[[Message], None],
        going_on: frozenset[str] | None,
    ) -> None:
        """`told` is called with messages that are to be told after all, to `groups` and others.

        `going_on` are the fields that all of these give up; None if one of them must be told every message.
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
        """The last messages of connections, with their kinds, how the rules ended for them, and what went on before.

        In a storm of elections nothing follows most of them: only what does is worth the work that a `Talk` takes.
        """
        self._leads: dict[tuple[int | None, int | None], Lead] = {}  # by leader and term
        self._expected: tuple[int, Sample] | None = None
        """What decides how the rules end for the message that is told after all, and how.

        What came behind it on other connections is known by now, so that may be another kind than in its place.
        """

    def take_rows(self, batch: MessageBatch, row: int, end: int) -> int:
        """Take rows of a batch from `row` on, before `end`, while they are quiet; give the first that is not.

        Of each connection the last of them is told, once what was passed over is learned from.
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
        """Something happens that is not quiet: what was known of all connections is known no more."""
        if self._ready or self._leads:  # without a lead there is no talk
            self._ready.clear()
            self._talks.clear()
            self._leads.clear()

    def kind(self, step: Step) -> int:
        """What decides how the rules end for a message that could be quiet, before anything is learned from it."""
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
        """Whether quiet messages may follow one, so that it matters how the rules end for it."""
        return kind != NONE or self._expected is not None or step.message.stream in self._talks

    def hears(self, step: Step, kind: int, sample: Sample | None) -> None:
        """A message was told: what follows it may be quiet, if it is known how the rules ended for it."""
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
        """A message follows one after which there may be quiet ones: so it will be on the other connections."""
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
        """What may go on quietly behind a message; None if nothing may."""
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
        """After how long the next message must be told in any case; None if every one must."""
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
    """Whether AppendEntries have no more than a command."""
    entries = step.entries
    if len(entries) != step.fields["n_entries"] or len(entries) > 1:
        return False
    return not entries or entries[0].type == _COMMAND


def _is_stale(header: bytes, entries: int) -> bool:
    """Whether bytes without a meaning are not zero in the header of AppendEntries with at most one entry."""
    return header[-_WORD:] != _NOTHING or (entries > 0 and header[-15:-12] != _NOTHING[:3])
