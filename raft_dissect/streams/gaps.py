"""Track the gaps of one stream, and report each once its consequences are known."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.values import Diagnostic, Gap

if TYPE_CHECKING:
    from raft_dissect.values import Event, GapCost, Message, Place, Stream

MAX_PASSED = 1024 * 1024
"""Bytes skipped during resynchronization before a gap is reported without waiting for the outcome."""
_MAX_WAITING = 100
"""Maximum pending gaps. Further ones are dropped while the stream is not known to be Raft."""
_INDEXES = (("prev_log_index", "entries after index"), ("last_index", "up to index"), ("last_log_index", "last index"))


class Hole:
    """A gap whose consequences may still be unknown."""

    __slots__ = ("before", "message", "offset", "place", "reason", "size", "skipped")

    def __init__(
        self, offset: int | None, size: int | None, before: Place, place: Place, reason: str | None = None
    ) -> None:
        self.offset = offset
        """Offset in the stream; None if the start of the stream was not captured."""
        self.size = size
        """Size in bytes; None if the gap extends to the end of the stream."""
        self.reason = reason
        """Why the rest of the stream is unreadable, if it is."""
        self.before = before
        """The stream's last packet before the gap."""
        self.place = place
        """The first packet after the gap."""
        self.message: Message | None = None
        """The message that the gap truncated."""
        self.skipped = 0
        """Bytes that resynchronization had already skipped when the gap occurred."""


class Gaps:
    __slots__ = ("_events", "_stream", "_waiting", "is_raft")

    def __init__(self, stream: Stream, events: list[Event]) -> None:
        self._stream = stream
        self._events = events
        self._waiting: tuple[Hole, ...] = ()
        self.is_raft = False
        """Whether the stream is known to be Raft. Gaps in other streams are not reported."""

    def inside(self, hole: Hole, cost: GapCost = "partial") -> None:
        """Report a gap that lies within one message or the handshake, and therefore does not break framing."""
        self._report(hole, cost)

    def outside(self, hole: Hole, skipped: int) -> None:
        """Record a gap that loses framing. `skipped` is the number of bytes skipped before it."""
        hole.skipped = skipped
        if len(self._waiting) >= _MAX_WAITING:
            if not self.is_raft:
                return
            self.not_found(skipped)
        self._waiting += (hole,)

    def found(self, skipped: int, message: Message | None = None) -> None:
        """Report the pending gaps, now that framing is restored. The end of `message` confirmed the framing."""
        waiting, self._waiting = self._waiting, ()
        for hole in waiting:
            if message is not None and hole.message is message:
                self._report(hole, "partial")
            else:
                self._report(hole, "framing", skipped - hole.skipped)

    def rejected(self, message: Message) -> None:
        """Record that a tentative message containing a gap was a false match."""
        for hole in self._waiting:
            if hole.message is message:
                hole.message = None

    def passed(self, skipped: int) -> None:
        """Record that `skipped` bytes have been skipped so far without restoring framing."""
        if self.is_raft and self._waiting and skipped - self._waiting[0].skipped > MAX_PASSED:
            self.not_found(skipped)

    def not_found(self, skipped: int) -> None:
        """Stop waiting for resynchronization, and report the pending gaps as unframed."""
        waiting, self._waiting = self._waiting, ()
        for hole in waiting:
            self._report(hole, "unframed", skipped - hole.skipped)

    def _report(self, hole: Hole, cost: GapCost, passed: int | None = None) -> None:
        if not self.is_raft:
            return
        message = hole.message
        name, offset = (None, None) if message is None else (message.name, message.offset)
        gap = Gap(hole.before, cost, name, offset, passed)
        detail = f"missing {_between(hole.before, hole.place)}, {_consequence(cost, message, passed)}"
        if hole.reason is not None:
            detail = f"not decrypted from frame {hole.place.frame} on: {hole.reason}; {_lost_from(message)}"
        self._events.append(Diagnostic("gap", hole.place, self._stream, hole.offset, hole.size, detail, gap=gap))


def _between(before: Place, after: Place) -> str:
    if before.file != after.file:
        return f"between frames {before.file + 1}:{before.frame} and {after.file + 1}:{after.frame}"
    return f"between frames {before.frame} and {after.frame}"


def _consequence(cost: GapCost, message: Message | None, passed: int | None) -> str:
    if cost == "handshake":
        return "inside the handshake: no message is lost"
    if cost == "partial":
        return f"inside {_described(message)}: it is partial, and no other message is lost"
    lost = _lost_from(message)
    if cost == "unframed":
        return f"{lost}: none was found in the {passed} bytes after the gap"
    if not passed:
        return f"{lost}: the next one starts right after the gap"
    return f"{lost}: {passed} bytes after the gap were skipped to reach the next one"


def _lost_from(message: Message | None) -> str:
    return "messages may be lost" if message is None else f"messages may be lost, starting inside {_described(message)}"


def _described(message: Message | None) -> str:
    if message is None:
        return "a message"
    fields = message.fields
    words = [message.name]
    if "term" in fields:
        words.append(f"of term {fields['term']}")
    for name, meaning in _INDEXES:
        if name in fields:
            words.append(f"with {meaning} {fields[name]}" if name == "prev_log_index" else f"{meaning} {fields[name]}")
            break
    return " ".join(words)
