"""A message with the context that rules need: its sender, its receiver, and how reliably they are identified."""

from __future__ import annotations

from itertools import repeat
from typing import TYPE_CHECKING, Protocol

from raft_dissect.audit.judge import Subject
from raft_dissect.audit.knowledge.votes import parse_request, parse_response
from raft_dissect.wire import table
from raft_dissect.wire.codec import APPEND_ENTRIES_HEAD

if TYPE_CHECKING:
    from collections.abc import Iterable

    from raft_dissect import wire
    from raft_dissect.audit.knowledge.coverage import Coverage
    from raft_dissect.audit.knowledge.leader_terms import LeaderTerm, SentState
    from raft_dissect.audit.knowledge.votes import VoteRequest, VoteResponse
    from raft_dissect.cluster.facts import KnownBy
    from raft_dissect.values import Message, Place

_FIRST_TYPE = APPEND_ENTRIES_HEAD.size + 8
"""The offset of the first entry's type in an AppendEntries header."""


class Party(Protocol):
    """The sender or receiver of a message."""

    @property
    def id(self) -> int | None: ...

    @property
    def known_by(self) -> KnownBy | None: ...

    @property
    def labels(self) -> frozenset[str]: ...


class Step:
    """One message from one server to another, with its context."""

    __slots__ = (
        "_runs",
        "commit",
        "consistent",
        "coverage",
        "ends",
        "entries",
        "fields",
        "idle",
        "layouts",
        "leadership",
        "message",
        "place",
        "real",
        "receiver",
        "sender",
        "sent",
        "sure",
        "synchronous",
        "term",
        "type",
        "version",
        "vote_request",
        "vote_response",
        "whole",
    )

    def __init__(self, message: Message, coverage: Coverage, sender: Party, receiver: Party) -> None:
        self.message = message
        self.coverage = coverage
        """The coverage of the connection that carried the message."""
        self.place: Place = message.place
        preamble = message.preamble
        type_ = preamble.type
        self.type: int = type_
        self.version: int = preamble.version
        header = message.decoded
        fields = header.fields
        self.fields: dict[str, int] = fields
        """The header fields; truncated fields are omitted."""
        self.entries: tuple[wire.EntryHeader, ...] = header.entries
        self.term: int | None = fields.get("term")
        self.ends: int | None = None
        """In AppendEntries: prev_log_index plus the entry count."""
        self.commit: int = -1
        """In AppendEntries: leader_commit; -1 if it is absent or beyond the leader's known log."""
        self.sender: int | None = sender.id
        self.receiver: int | None = receiver.id
        self.sure: bool = coverage.unbroken and sender.known_by in ("handshake", "configuration")
        """Whether a handshake or configuration identifies the sender, and the bytes are certainly a real message.

        After a gap in the connection, payload data can be mistaken for a message.
        """
        self.synchronous: bool = coverage.synchronous(message.offset)
        """Whether the message starts at a trusted boundary, so that encoding errors are the sender's fault."""
        self.whole: bool = len(message.header) >= preamble.header_length
        """Whether the whole header was captured, including all entry headers."""
        self.real: bool = True
        """Whether the sender has actually reached `term`. False for pre-votes and their responses."""
        self.layouts: frozenset[str] = sender.labels
        """The sender's possible wire formats, judging by its messages so far; empty if unknown."""
        self.vote_request: VoteRequest | None = None
        """In RequestVote: the parsed request; None if the sender is unknown or the message is truncated."""
        self.vote_response: VoteResponse | None = None
        """In RequestVoteResult: the parsed response; None if a server is unknown or the message is truncated."""
        self.consistent: bool = True
        """In AppendEntries: whether prev_log_term, the entries' terms and `term` form a non-decreasing sequence."""
        self.leadership: LeaderTerm | None = None
        """The leader's state before this message. The leader is the sender or, for a response, the receiver."""
        self.sent: SentState | None = None
        """A summary of that leader's earlier messages to this follower."""
        self.idle = False
        """In RequestVote: whether the sender is a non-voter. A non-voter cannot win, so its term is ignored."""
        self._runs: list[tuple[int, int, int]] | None = None
        if type_ == table.REQUEST_VOTE:
            self.real = not fields.get("pre_vote") and ("pre_vote" in fields or self.whole)
            self.vote_request = parse_request(self)
        elif type_ == table.REQUEST_VOTE_RESULT:
            self.real = "pre_vote" in fields and not fields["pre_vote"]
            self.vote_response = parse_response(self)
        elif type_ == table.APPEND_ENTRIES:
            self.commit = fields.get("leader_commit", -1)
            if "n_entries" in fields:
                self.ends = fields["prev_log_index"] + fields["n_entries"]
            self.consistent = self._in_order()

    @property
    def known(self) -> bool:
        """Whether the ids of both servers are known."""
        return self.sender is not None and self.receiver is not None

    def mark_non_voter(self) -> None:
        """Mark this vote request as coming from a non-voter."""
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

    @property
    def entry_types(self) -> bytes:
        """The type of each entry of an AppendEntries, read from the header without a loop."""
        return self.message.header[_FIRST_TYPE :: table.ENTRY_LENGTH][: len(self.entries)]

    def entries_between(self, first: int, last: int) -> Iterable[tuple[wire.EntryHeader, int | None]]:
        """Return the message's entries from index `first` to `last`, each with the CRC-32 of its data if known."""
        begin, digests = self.fields["prev_log_index"] + 1, self.message.digests
        if first == last and digests is not None:
            return ((self.entries[first - begin], digests[first - begin]),)
        part = slice(first - begin, last - begin + 1)
        return zip(self.entries[part], repeat(None) if digests is None else digests[part], strict=False)

    @property
    def runs(self) -> list[tuple[int, int, int]]:
        """The message's entries, grouped into runs with the same term: (first index, last index, term)."""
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
        """Return the subject for a finding about this message's sender."""
        return Subject(self.sender, self.receiver, self.term, index)
