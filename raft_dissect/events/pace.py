"""Decides when to poll. No poll is needed while all servers keep sending and no reported condition is ongoing."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.events.kinds import BEGINNINGS
from raft_dissect.values import Diagnostic, MemberList
from raft_dissect.values.steady import first_pause

if TYPE_CHECKING:
    from raft_dissect.values import Event, Stream
    from raft_dissect.values.batches import MessageBatch

_OPEN_NS = 60_000_000_000
"""An ongoing condition or a connection change stops triggering polls after this long."""
_BEGINNINGS = frozenset(BEGINNINGS.values())
PAUSE_NS = 1_000_000_000
"""A pause this long may be the start of a silence. A dqlite leader sends twice a second."""
_MISSING_NS = 2_000_000_000
"""A server that is missing for long enough to be reported has paused at least this long, or has failed to connect."""
_RETURN_NS = 5_000_000_000
"""Polling continues for this long after a silence, to report the server's return."""


class Pace:
    """Tracks the active senders, the ongoing conditions, and the latest event that was not a message."""

    def __init__(self, tick_ns: int) -> None:
        self._tick_ns = tick_ns
        self._last_message_ns: dict[object, int] = {}
        self._open: dict[tuple[str, object], int] = {}
        self._last_change_ns = 0
        self.silent_ns = 0
        """When a sender was last found silent, in nanoseconds since the epoch."""
        self._is_silent = False
        """Whether the latest poll found a silence, which lasts at least until the next message."""
        self._missed_ns = 0
        """When a sender last returned from a pause of `_MISSING_NS`."""
        self.was_steady = False
        """The latest result of `is_steady`. Any event other than a message from a known sender resets this flag."""
        self.due_ns = 0
        """When the set of senders must be checked again, if no more messages arrive: a silence begins or expires.

        The value is 0 if a poll is needed now.
        """

    def note(self, batch: MessageBatch, row: int) -> None:
        """Record a batch's messages starting at `row`, and all of the batch's other events."""
        self.record_messages(batch, row, batch.rows)
        if batch.others:
            changes = [
                event.place.time_ns
                for _, event in batch.others
                if not (isinstance(event, MemberList) or is_remark(event))
            ]
            if changes:
                self.note_change(max(changes))

    def record_messages(self, batch: MessageBatch, row: int, end: int, *, is_continuous: bool = False) -> None:
        """Record the senders of the messages from `row` up to `end`.

        `is_continuous` means that no sender has paused, although its preceding messages were not recorded.
        """
        if row == end:
            return
        if self._is_silent:
            self.due_ns = 0
        last_ns = batch.time_ns(end - 1)
        for sender in map(_sender_key, set(batch.streams[row:end])):
            previous_ns = self._last_message_ns.get(sender)
            if previous_ns is None:
                self.note_change(last_ns)
            if last_ns - (previous_ns or 0) >= _MISSING_NS and not is_continuous:
                self._missed_ns = last_ns
            self._last_message_ns[sender] = last_ns

    def steady_until(self, batch: MessageBatch, row: int, end: int, since_ns: int) -> int:
        """Return the time at which a sender's pause first reaches `PAUSE_NS`; 0 if a sender is new or silent.

        The result assumes that no messages arrive other than the given ones. Each sender's current pause counts from
        `since_ns` at the latest.
        """
        if self._is_silent:
            return 0
        numbers = {sender: number for number, sender in enumerate(self._last_message_ns)}
        last_ns = [min(time_ns, since_ns) for time_ns in self._last_message_ns.values()]
        paused_ns = first_pause(batch, row, end, lambda stream: numbers.get(_sender_key(stream)), last_ns, PAUSE_NS)
        return 0 if paused_ns is None else paused_ns + PAUSE_NS

    def note_change(self, time_ns: int) -> None:
        """Record something whose consequences may take a minute of polling to show."""
        self._last_change_ns = max(self._last_change_ns, time_ns)
        self.was_steady, self.due_ns = False, 0

    def record_event(self, kind: str, about: object, now_ns: int) -> None:
        """Record an emitted event. `about` must be the same for the start and the end of a condition."""
        if kind in BEGINNINGS:
            self._open.pop((BEGINNINGS[kind], about), None)
        elif kind in _BEGINNINGS:
            self._open[kind, about] = now_ns
            self.was_steady = False

    def has_missed_sender(self, now_ns: int) -> bool:
        """Whether a sender has been silent for `_MISSING_NS` within the last minute."""
        last_ns = min(self._last_message_ns.values(), default=0)
        return now_ns - last_ns >= _MISSING_NS or now_ns - self._missed_ns < _OPEN_NS

    def is_steady(self, now_ns: int) -> bool:
        """Whether polling can pause: no sender is silent, no condition is ongoing, and no connection just changed."""
        oldest_ns = min(self._last_message_ns.values()) if self._last_message_ns else now_ns
        if self._is_silent:  # a message at any earlier tick would have caused a poll
            self.silent_ns = max(self.silent_ns, now_ns - self._tick_ns)
        self._is_silent = now_ns >= oldest_ns + PAUSE_NS
        self.due_ns = oldest_ns + (_OPEN_NS if self._is_silent else PAUSE_NS)
        if self._is_silent:
            self.silent_ns = now_ns
        if now_ns - oldest_ns >= _OPEN_NS:
            self._last_message_ns = {
                sender: time_ns for sender, time_ns in self._last_message_ns.items() if now_ns - time_ns < _OPEN_NS
            }
        if self._open:
            self._open = {key: time_ns for key, time_ns in self._open.items() if now_ns - time_ns < _OPEN_NS}
        self.was_steady = not (
            self._open or now_ns - self.silent_ns < _RETURN_NS or now_ns - self._last_change_ns < _OPEN_NS
        )
        return self.was_steady


def is_remark(event: Event) -> bool:
    """Whether an event only names the protocol of a client's connection, which has usually ended minutes ago."""
    return isinstance(event, Diagnostic) and event.kind == "not_raft"


def _sender_key(stream: Stream | None) -> object:
    """Return a key shared by all of a server's connections, or the stream itself if both ends share a host."""
    if stream is None or stream.source.host == stream.destination.host:
        return stream
    return stream.source.host, stream.destination.port
