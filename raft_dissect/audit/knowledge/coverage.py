"""How completely each connection was captured. Rules need this to prove that a message was not sent."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.audit.judge import GRACE_NS
from raft_dissect.util.units import NEVER_NS
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterable

    from raft_dissect.audit.knowledge.terms import ShownTerms
    from raft_dissect.audit.knowledge.votes import Asked
    from raft_dissect.audit.step import Step
    from raft_dissect.audit.verdicts import Reason
    from raft_dissect.values import Place, Stream, StreamEnd

_MAX_OVER = 64
"""Closed connections retained per sender and receiver."""
_MAX_UNKNOWN = 4096
"""Connections retained while their sender or receiver is unidentified."""
_BEFORE_ALL_NS = -(2**63)
_SYNCHRONOUS = 2
"""Consecutive messages after which the message boundaries are trusted."""


class Peak:
    """The highest value of an index field in a connection's latest term."""

    __slots__ = ("index", "place", "term")

    def __init__(self, place: Place) -> None:
        self.term: int | None = None
        self.index = -1
        self.place = place

    def rise(self, term: int | None, index: int, place: Place) -> None:
        if term != self.term or index > self.index:
            self.term, self.index, self.place = term, index, place


class Coverage:
    """The captured part of one stream."""

    __slots__ = (
        "appended_ns",
        "asked",
        "commit",
        "end",
        "ends",
        "first",
        "first_term",
        "framed",
        "from_start",
        "highest_place",
        "highest_term",
        "last",
        "lost",
        "lowest_place",
        "lowest_term",
        "matched",
        "messages",
        "next_offset",
        "number",
        "reason",
        "receiver",
        "resent",
        "sender",
        "stream",
        "unbroken",
        "voted",
    )

    def __init__(self, stream: Stream, place: Place) -> None:
        self.stream = stream
        self.number = stream.number
        self.sender: int | None = None
        self.receiver: int | None = None
        self.from_start = stream.handshake is not None
        """Whether the handshake was captured, which identifies the sender and the first message."""
        self.next_offset = None if stream.handshake is None else stream.handshake.length
        """The stream offset at which the next message must start; None if unknown."""
        self.framed = 0 if stream.handshake is None else _SYNCHRONOUS
        """The current run of consecutive messages. A handshake counts as a long enough run."""
        self.unbroken = stream.handshake is not None
        """Whether there has been no gap since the handshake."""
        self.first = place
        self.last = place
        """The latest packet that completed a message. Everything before it was captured, or is covered by `lost`."""
        self.lost: Place | None = None
        """The last place at which messages may be missing."""
        self.resent: Place | None = None
        """The last TCP retransmission."""
        self.first_term: int | None = None
        self.highest_term = 0
        """The highest term sent on this stream, not counting pre-votes."""
        self.highest_place = place
        self.appended_ns = 0
        """When the last AppendEntries was completed."""
        self.lowest_term: int | None = None
        """The lowest term sent on this stream, not counting pre-votes."""
        self.lowest_place = place
        self.matched = Peak(place)
        """The peak last_log_index in acknowledgements."""
        self.commit = Peak(place)
        """The peak leader_commit. Its term is that of the last AppendEntries."""
        self.ends = Peak(place)
        """The peak of prev_log_index plus the entry count."""
        self.messages = 0
        self.asked: list[Asked | None] = []
        """The vote requests in order; None for one that is truncated or has an unknown sender."""
        self.voted = 0
        """The number of vote responses."""
        self.end: Place | None = None
        self.reason: StreamEnd | None = None

    @property
    def is_framed(self) -> bool:
        """Whether the boundary of the last message was already trusted."""
        return self.framed > _SYNCHRONOUS

    def shows(self, term: int, place: Place) -> None:
        """Record the term of the latest message, which must not be a pre-vote."""
        if self.messages == 1:
            self.first_term = term
        if term > self.highest_term or self.messages == 1:
            self.highest_term, self.highest_place = term, place
        if self.lowest_term is None or term < self.lowest_term:
            self.lowest_term, self.lowest_place = term, place

    def synchronous(self, offset: int | None) -> bool:
        """Whether a message must start at this stream offset, so that invalid bytes there are the sender's fault."""
        return self.framed >= _SYNCHRONOUS and (offset is None or offset == self.next_offset)


_NONE: dict[int, list[Coverage]] = {}


class ClusterCoverage:
    """All connections of a cluster."""

    def __init__(self) -> None:
        self._lines: dict[int, Coverage] = {}
        self._between: dict[int, dict[int, list[Coverage]]] = {}  # by sender and receiver
        self._unknown: dict[int, Coverage] = {}  # those with an unidentified sender or receiver
        self._forgotten_ns: dict[tuple[int, int], int] = {}  # by server pair: when its last evicted connection closed
        self._forgotten_unknown_ns = _BEFORE_ALL_NS  # when the last evicted unidentified connection closed
        self.changes = 0
        """Incremented whenever the set of connections between two servers changes."""
        self.unordered_ns = 0
        """The largest backward step of timestamps within one connection."""

    def line(self, stream: Stream, place: Place, sender: int | None, receiver: int | None) -> Coverage:
        """Get or create the coverage of a stream, and update its sender and receiver."""
        line = self._lines.get(stream.number)
        if line is None:
            line = self._lines[stream.number] = self._unknown[stream.number] = Coverage(stream, place)
            if len(self._unknown) > _MAX_UNKNOWN:
                self._forget_unknown()
        if (line.sender, line.receiver) != (sender, receiver):
            self._join(line, sender, receiver)
        return line

    def _join(self, line: Coverage, sender: int | None, receiver: int | None) -> None:
        if line.sender is not None and line.receiver is not None:
            self._between[line.sender][line.receiver].remove(line)
        self.changes += 1
        line.sender, line.receiver = sender, receiver
        if sender is not None and receiver is not None:
            self._unknown.pop(line.number, None)
            lines = self._between.setdefault(sender, {}).setdefault(receiver, [])
            lines.append(line)
            if len(lines) > _MAX_OVER:
                self._forget((sender, receiver), lines)

    def _forget(self, pair: tuple[int, int], lines: list[Coverage]) -> None:
        """Evict the oldest closed connection."""
        for line in lines:
            if line.end is not None:
                lines.remove(line)
                self._lines.pop(line.number, None)
                self._forgotten_ns[pair] = max(line.end.time_ns, self._forgotten_ns.get(pair, _BEFORE_ALL_NS))
                return

    def _forget_unknown(self) -> None:
        """Evict the oldest closed unidentified connection. If all are open, stop tracking the oldest."""
        number, line = next(
            ((number, line) for number, line in self._unknown.items() if line.end is not None),
            next(iter(self._unknown.items())),
        )
        del self._unknown[number]
        if line.end is None:
            self._forgotten_unknown_ns = NEVER_NS
        else:
            del self._lines[number]
            self._forgotten_unknown_ns = max(line.end.time_ns, self._forgotten_unknown_ns)

    def nameless(self) -> list[Coverage]:
        return list(self._unknown.values())

    def known(self, stream: Stream) -> Coverage | None:
        return self._lines.get(stream.number)

    def between(self, sender: int, receiver: int) -> list[Coverage]:
        """Return the connections from `sender` to `receiver`, including closed ones."""
        return self._between.get(sender, _NONE).get(receiver, [])

    def of(self, sender: int) -> list[Coverage]:
        """Return the connections from `sender` to all servers, including closed ones."""
        return [line for lines in self._between.get(sender, _NONE).values() for line in lines]

    def said(self, line: Coverage, step: Step) -> None:
        place, term = step.place, step.term if step.real else None
        message = step.message
        offset, size = message.offset, message.payload_length
        line.messages += 1
        if offset is not None and offset == line.next_offset and size is not None:
            line.framed += 1
            line.next_offset = offset + table.PREAMBLE_LENGTH + message.preamble.header_length + size
        else:
            self._begins_elsewhere(line, step)
        if place >= line.last:
            line.last = place
        elif line.messages > 1:
            self.unordered_ns = max(self.unordered_ns, line.last.time_ns - place.time_ns, 1)
        if term is not None and (term != line.highest_term or not term):
            line.shows(term, place)
        if step.type == table.APPEND_ENTRIES:
            line.appended_ns = place.time_ns
            line.commit.rise(step.term, step.commit, place)
            if step.ends is not None:
                line.ends.rise(step.term, step.ends, place)
        elif step.type == table.APPEND_ENTRIES_RESULT and step.fields.get("rejected") == 0:
            line.matched.rise(step.term, step.fields.get("last_log_index", -1), place)

    def _begins_elsewhere(self, line: Coverage, step: Step) -> None:
        """Handle a message that does not start where the previous one ended, or whose offsets are unknown."""
        if _passes_over(line, step):
            self.unheard(line, step.place)
        _frames(line, step)

    def lost(self, line: Coverage, place: Place) -> None:
        """Record that messages may be missing before `place`, and that the framing is lost."""
        self.unheard(line, place)
        line.framed, line.unbroken = 0, False

    def resent(self, stream: Stream, place: Place) -> None:
        """Record a TCP retransmission."""
        line = self._lines.get(stream.number)
        if line is not None:
            line.resent = place

    def unheard(self, line: Coverage, place: Place) -> None:
        """Record a message that was missed or could not be used."""
        line.lost = place if line.lost is None else max(line.lost, place)

    def lost_everywhere(self, place: Place) -> None:
        """Record damage to the capture itself, which affects every open connection."""
        for line in self._lines.values():
            if line.end is None:
                self.lost(line, place)

    def closed(self, line: Coverage, place: Place, reason: StreamEnd) -> None:
        """Record the end of a connection, or of its capture."""
        if reason == "limit":
            self.lost(line, place)
        if reason != "capture_end":
            line.end, line.reason = place, reason
            if None in (line.sender, line.receiver) and line.number not in self._unknown:
                self._lines.pop(line.number, None)

    def misses(self, sender: int, receiver: int, began_ns: int, until: Place) -> Reason | None:
        """Return why messages from `sender` to `receiver` in this period may be missing, or None if none is.

        A connection must be open at the end of the period. Otherwise another one may have escaped the capture.
        """
        if self.forgets(sender, receiver, began_ns):
            return "forgotten"
        lines = [line for line in self.between(sender, receiver) if line.end is None or line.end.time_ns >= began_ns]
        reasons = [_hides(line, None, began_ns, until) for line in lines]
        if not any(line.last.time_ns > until.time_ns and line.first.time_ns <= until.time_ns for line in lines):
            reasons.append("other_direction" if not lines else "capture_end")
        return next((reason for reason in reasons if reason is not None), None)

    def misses_any(self, senders: Iterable[int], receiver: int, since: Place, until: Place) -> Reason | None:
        """Like `misses`, for several senders and starting `GRACE_NS` before `since`."""
        reasons = (self.misses(sender, receiver, since.time_ns - GRACE_NS, until) for sender in senders)
        return next((reason for reason in reasons if reason is not None), None)

    def forget_past(self) -> None:
        self.changes += 1
        for of_sender in self._between.values():
            for lines in of_sender.values():
                for line in [line for line in lines if line.end is not None]:
                    lines.remove(line)
                    self._lines.pop(line.number, None)

    def hides(self, terms: ShownTerms, sender: int, receiver: int, term: int, until: Place) -> Reason | None:
        """Return why messages from `sender` to `receiver` in `term` before `until` may be missing, or None.

        Completeness requires three things: the sender was seen in a lower term or as this term's candidate; no
        connection has had a gap since; and each has a later packet, which proves that its tail is not missing.
        """
        if not self.between(sender, receiver):
            return "other_direction"
        if terms.forgotten(sender, term):
            return "forgotten"
        if not terms.began(sender, term):
            return "begun_midway"
        began = terms.first(sender, term)
        began_ns = until.time_ns if began is None else began.time_ns
        return self._hidden(sender, receiver, began_ns, until, term)

    def hides_answers(self, terms: ShownTerms, sender: int, leader: int, term: int, until: Place) -> Reason | None:
        """Return why responses to `leader` in `term` before `until` may be missing, or None.

        All such responses follow the leader's candidacy for that term.
        """
        stood = terms.first(leader, term) if terms.stood(leader, term) and not terms.forgotten(leader, term) else None
        if stood is None:
            return self.hides(terms, sender, leader, term, until)
        return self.hides_since(sender, leader, stood, until)

    def hides_since(self, sender: int, receiver: int, since: Place, until: Place) -> Reason | None:
        """Return why messages from `sender` to `receiver` between two places may be missing, or None."""
        return self._hidden(sender, receiver, since.time_ns, until, None)

    def apart(self, one: int, other: int, since: Place) -> bool:
        """Whether two servers had captured connections in both directions, which all closed before `since`."""
        for pair in ((one, other), (other, one)):
            lines = self.between(*pair)
            if not lines or any(line.end is None or line.end >= since for line in lines):
                return False
            if self.forgets(*pair, since.time_ns) or self._may_be_others(*pair, since.time_ns):
                return False
        return True

    def _hidden(self, sender: int, receiver: int, began_ns: int, until: Place, term: int | None) -> Reason | None:
        if self.forgets(sender, receiver, began_ns):
            return "forgotten"
        lines = self.between(sender, receiver)
        alive = [line for line in lines if line.end is None or line.end.time_ns >= began_ns]
        if not alive:
            return "other_direction"
        for line in alive:
            reason = _hides(line, term, began_ns, until)
            if reason is not None:
                return reason
        # A server uses one connection per peer, so one that stayed open rules out others.
        if any(line.first.time_ns <= began_ns and (line.end is None or line.end >= until) for line in alive):
            return "unknown_server" if self._forgotten_unknown_ns >= began_ns else None
        return "unknown_server" if self._may_be_others(sender, receiver, began_ns) else None

    def forgets(self, sender: int, receiver: int, began_ns: int = _BEFORE_ALL_NS) -> bool:
        """Whether a connection from `sender` to `receiver` that was open after `began_ns` has been evicted."""
        until_ns = self._forgotten_ns.get((sender, receiver))
        return until_ns is not None and until_ns >= began_ns

    def _may_be_others(self, sender: int, receiver: int, began_ns: int) -> bool:
        """Whether an unidentified connection could be one from `sender` to `receiver`."""
        return self._forgotten_unknown_ns >= began_ns or any(
            line.sender in (None, sender)
            and line.receiver in (None, receiver)
            and (line.end is None or line.end.time_ns >= began_ns)
            for line in self._unknown.values()
        )


def _passes_over(line: Coverage, step: Step) -> bool:
    """Whether messages around this one may be missing. Snaplen truncation does not show as a gap in the stream."""
    message = step.message
    if message.offset is None:
        return message.partial
    behind = line.next_offset is not None and message.offset > line.next_offset
    return behind or message.payload_length is None


def _frames(line: Coverage, step: Step) -> None:
    message = step.message
    follows = message.offset is None or message.offset == line.next_offset
    line.framed = line.framed + 1 if follows else 1
    line.unbroken = line.unbroken and follows
    size = message.payload_length
    if size is None:
        line.framed, line.unbroken, line.next_offset = 0, False, None
    elif message.offset is not None:
        line.next_offset = message.offset + table.PREAMBLE_LENGTH + message.preamble.header_length + size


def _hides(line: Coverage, term: int | None, began_ns: int, until: Place) -> Reason | None:
    if line.lost is not None and line.lost.time_ns >= began_ns:
        return "gap"
    if not line.from_start and (
        line.first.time_ns > began_ns if term is None else line.first_term is None or line.first_term >= term
    ):
        return "begun_midway"
    if line.last.time_ns > until.time_ns or line.first.time_ns > until.time_ns:
        return None
    return None if line.reason == "fin" else "capture_end"
