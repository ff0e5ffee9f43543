"""One message as the rules see it: what it says, who said it to whom, and how well that is known."""

from __future__ import annotations

from itertools import repeat
from typing import TYPE_CHECKING, Protocol

from raft_dissect.audit.judge import Subject
from raft_dissect.audit.knowledge.votes import answer_of, asked_by
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterable

    from raft_dissect import wire
    from raft_dissect.audit.knowledge.coverage import Coverage
    from raft_dissect.audit.knowledge.reigns import Sent, ShownReign
    from raft_dissect.audit.knowledge.votes import Asked, VoteAnswer
    from raft_dissect.cluster.facts import KnownBy
    from raft_dissect.values import Message, Place


class Speaker(Protocol):
    """What a message needs to know of who sends or receives it."""

    @property
    def id(self) -> int | None: ...

    @property
    def known_by(self) -> KnownBy | None: ...

    @property
    def labels(self) -> frozenset[str]: ...


class Step:
    """One message of one server to another."""

    def __init__(self, message: Message, line: Coverage, sender: Speaker, receiver: Speaker) -> None:
        self.message = message
        self.line = line
        """The connection that it came on."""
        self.place: Place = message.place
        preamble = message.preamble
        self.type: int = preamble.type
        self.version: int = preamble.version
        header = message.decoded
        fields = header.fields
        self.fields: dict[str, int] = fields
        """As far as they were captured."""
        self.entries: tuple[wire.EntryHeader, ...] = header.entries
        self.term: int | None = fields.get("term")
        self.ends: int | None = None
        """Of AppendEntries: the index of the last entry that it brings, or of the one that it would follow."""
        self.commit: int = -1
        """What AppendEntries say to be committed; -1 where they do not, or where it cannot be so."""
        self.sender: int | None = sender.id
        self.receiver: int | None = receiver.id
        self.sure: bool = sender.known_by in ("handshake", "configuration") and line.from_start and line.unbroken
        """Whether the sender is known by a handshake or a configuration, and this is a message for sure.

        Behind a break in its connection what looks like a message may be what somebody stores.
        """
        self.synchronous: bool = line.synchronous(message.offset)
        """Whether a message must begin where it does, so that its mistakes are its sender's."""
        self.whole: bool = len(message.header) >= preamble.header_length
        """Whether all fields and the headers of all entries were captured."""
        self.real: bool = True
        """Whether its term is one that its sender has reached: that of a pre-vote, or of an answer to it, is not."""
        self.layouts: frozenset[str] = sender.labels
        """The layouts of which one is the sender's own, by what it wrote so far; empty if that tells nothing."""
        self.asked: Asked | None = None
        """Of RequestVote: what it asks, as far as that is known."""
        self.answer: VoteAnswer | None = None
        """The same of RequestVoteResult."""
        self.consistent: bool = True
        """Of AppendEntries: whether its terms, that of its leader the last one, are in an order that a log can have."""
        self.reign: ShownReign | None = None
        """What its leader has shown in its term before: who sends it or, if it is an answer, gets it."""
        self.sent: Sent | None = None
        """What that leader has sent before to the follower at the other end."""
        self.idle = False
        """Of RequestVote: whether its sender is no voter, so that it can win nothing, and its term is nobody's."""
        self._runs: list[tuple[int, int, int]] | None = None
        if self.type == table.REQUEST_VOTE:
            self.real = not fields.get("pre_vote") and ("pre_vote" in fields or self.whole)
            self.asked = asked_by(self)
        elif self.type == table.REQUEST_VOTE_RESULT:
            self.real = "pre_vote" in fields and not fields["pre_vote"]
            self.answer = answer_of(self)
        elif self.type == table.APPEND_ENTRIES:
            self.commit = fields.get("leader_commit", -1)
            if "n_entries" in fields:
                self.ends = fields["prev_log_index"] + fields["n_entries"]
            self.consistent = self._in_order()

    @property
    def known(self) -> bool:
        """Whether both servers are known by their ids."""
        return self.sender is not None and self.receiver is not None

    def stand_idle(self) -> None:
        """Its sender asks for votes and is no voter."""
        self.idle, self.real = True, False

    def _in_order(self) -> bool:
        before, index = self.fields.get("prev_log_term"), self.fields.get("prev_log_index")
        if before is None or index is None or self.term is None:
            return True
        if (before == 0) != (index == 0):
            return False
        for entry in self.entries:
            if entry.term < before:
                return False
            before = entry.term
        return before <= self.term

    def entries_between(self, first: int, last: int) -> Iterable[tuple[wire.EntryHeader, int | None]]:
        """Its entries from one index to another, each with the CRC-32 of its data, if that is known."""
        begin, digests = self.fields["prev_log_index"] + 1, self.message.digests
        if first == last and digests is not None:
            return ((self.entries[first - begin], digests[first - begin]),)
        part = slice(first - begin, last - begin + 1)
        return zip(self.entries[part], repeat(None) if digests is None else digests[part], strict=False)

    @property
    def runs(self) -> list[tuple[int, int, int]]:
        """Its entries as runs of the same term: first and last index of each, and the term."""
        if self._runs is None:
            self._runs = self._in_runs()
        return self._runs

    def _in_runs(self) -> list[tuple[int, int, int]]:
        runs: list[tuple[int, int, int]] = []
        entries, first = self.entries, self.fields["prev_log_index"] + 1
        if entries and self.consistent and entries[0].term == entries[-1].term:
            return [(first, first + len(entries) - 1, entries[0].term)]
        for index, entry in enumerate(entries, first):
            if runs and runs[-1][2] == entry.term:
                runs[-1] = runs[-1][0], index, entry.term
            else:
                runs.append((index, index, entry.term))
        return runs

    def subject(self, index: int | None = None) -> Subject:
        """The sender as whom a finding is about, with the receiver and the term."""
        return Subject(self.sender, self.receiver, self.term, index)
