"""Split the byte stream of one direction into its handshake and messages, and record the packets that carried them."""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect import wire
from raft_dissect.streams.buffer import Buffer
from raft_dissect.streams.directions import (
    LOST,
    MESSAGES,
    MIDWAY,
    OPENING,
    OTHER,
    PAYLOAD,
    UNCONFIRMED,
    UNKNOWN,
    FramerState,
)
from raft_dissect.streams.gaps import Gaps, Hole
from raft_dissect.streams.payload import Samples, sink_for
from raft_dissect.streams.plausibility import (
    acceptable,
    confirms_handshake,
    is_suspicious,
    message_starts_at,
    other_kind,
)
from raft_dissect.streams.search import Search
from raft_dissect.values import Diagnostic, Malformed, Message, StreamClosed, StreamOpened
from raft_dissect.wire import table

if TYPE_CHECKING:
    from raft_dissect.streams.payload import LargePayloads
    from raft_dissect.streams.reassembly import Chunk
    from raft_dissect.values import Event, MalformedPart, Place, Stream, StreamEnd

_PREAMBLE = table.PREAMBLE_LENGTH
_MAX_OPENING = 8192
"""Maximum handshake size in bytes, for a stream that began before the capture."""
_MAX_REMAINING = 2**64 - 1
"""Cap on the remaining bytes of a message. No real stream would reach the end of a longer message."""
_END_TEXTS: dict[StreamEnd, str] = {
    "fin": "the connection was closed",
    "rst": "the connection was reset",
    "reused": "a new connection replaced it",
    "capture_end": "the capture ends",
    "limit": "it was dropped to make room for newer connections",
}
_MAX_CACHED_OPENING = 128
_recognise_once = lru_cache(maxsize=64)(wire.recognise)
"""A server sends the same handshake on each of its connections."""


class FramerOptions(NamedTuple):
    """Options that apply to every message."""

    layout: str | None
    """The wire layout to assume when a message is ambiguous."""
    keep_payload: int
    """Maximum size in bytes of a payload that is kept."""
    hash_payload: bool
    digest_data: bool
    samples: Samples
    clients: bool = False
    """Whether dqlite's client protocol is parsed too."""
    by_position: bool = False
    """Whether offsets are TCP positions, which are known even if the start of the stream was not captured."""
    large_payloads: LargePayloads | None = None
    """Returns the consumer of a payload that is larger than `keep_payload`."""


class Framer(FramerState):
    """Finds the messages of one stream.

    It first identifies the protocol. In a Raft stream messages are contiguous, so each one gives the start of the next.
    If that chain breaks (a gap outside a payload, a capture that starts mid-stream, malformed bytes), a `Search`
    resynchronizes.
    """

    __slots__ = (
        "_accepted_until",
        "_buffer",
        "_events",
        "_gaps",
        "_held",
        "_judged",
        "_must_verify",
        "_options",
        "_quiet",
        "_sought",
        "kind",
        "stream",
    )

    def __init__(self, stream: Stream, options: FramerOptions, events: list[Event]) -> None:
        super().__init__()
        self.stream = stream
        self.kind = "unknown"
        """The detected protocol: raft, dqlite_client, http, upgrade, tls or unknown."""
        self._options = options
        self._events = events
        self._buffer = Buffer()
        self._sought: Search | None = None
        self._accepted_until = 0  # messages before this position are accepted even if suspicious
        self._must_verify = False  # whether the next message must be verified before it is parsed
        self._judged = 0  # header bytes of that message that have been checked
        self._held = False  # whether the current message awaits confirmation by what follows
        self._gaps = Gaps(stream, events)
        self._quiet = False  # whether framing was lost only to snaplen truncation
        if options.by_position:
            self.origin = 0

    @property
    def is_raft(self) -> bool:
        """Whether a handshake or a confirmed message was found."""
        return self.kind == "raft"

    @property
    def _search(self) -> Search:
        """The resynchronization search. It is created lazily, because most streams never need it."""
        if self._sought is None:
            self._sought = Search(self._buffer, self._gaps)
        return self._sought

    @property
    def allows_fast_path(self) -> bool:
        """Whether the fast path can process the next in-order bytes."""
        if self.state == OTHER:
            return True
        if self._buffer.content or self._options.hash_payload:
            return False
        if self.state == PAYLOAD:
            message = self.message
            ordinary = message is None or (message.payload_length is not None and message.type not in table.RESERVED)
            return ordinary and not self._held
        return self.state == MESSAGES

    @property
    def arriving(self) -> Message | None:
        """The message whose payload is being received; None if there is none, or it is unconfirmed."""
        message = self.message
        if self.state != PAYLOAD or self._held or message is None or message.payload_length is None:
            return None
        return message

    @property
    def buffered(self) -> int:
        """Number of buffered bytes."""
        return len(self._buffer.content)

    def give_up(self) -> None:
        """Drop the buffered bytes. The stream loses framing as a result."""
        if self.state == OPENING:
            self._ignore()
        elif self._buffer:
            self._lose(cut=False)

    def start(self, position: int) -> None:
        if not self._options.by_position:
            self.origin = position

    def midway(self) -> None:
        """Record that the SYN was not captured, so that only a handshake or a message can identify the stream."""
        if self.state == OPENING:
            self.state = MIDWAY

    def recognise_tls(self) -> None:
        """Stop searching for Raft messages in a mid-stream capture that has turned out to be TLS."""
        if self.kind == "unknown" and self.state in (MIDWAY, LOST):
            self.kind = "tls"
            self._ignore()

    def data(self, chunk: Chunk) -> bool:
        """Process the next bytes, and return whether they look corrupted.

        If they do, the caller must call `accept` or `retract` next.
        """
        if self.state == OTHER:
            return False
        if self.kind == "unknown" and self.state in (MIDWAY, LOST):
            self.kind = other_kind(self._buffer.content, chunk.data) or "unknown"
            if self.kind != "unknown":
                self._ignore()
                return False
        taken = 0
        if self.state == PAYLOAD and not self._buffer:
            taken = min(self.remaining, len(chunk.data))
            self._pass_payload(chunk.data[:taken], chunk.order, chunk.place)
        if taken < len(chunk.data):
            self._buffer.add(chunk, taken)
        while self._step():
            pass
        return self._must_verify

    def accept(self) -> None:
        """Accept the suspicious bytes as genuine, and continue."""
        self._must_verify = False
        self._accepted_until = self._buffer.position + 1
        while self._step():
            pass

    def retract(self, position: int) -> int:
        """Discard the corrupted bytes from `position` on, and return the position of the next expected byte."""
        self._must_verify = False
        return self._buffer.retract(position)

    def hole(self, position: int, size: int, before: Place, place: Place, cut: bool) -> None:
        if self.state == OTHER:
            return
        self._search.cut_end = position + size if cut else -1
        self._decide(size)
        hole = None if cut else Hole(self._offset(position), size, before, place)
        if self.state == MESSAGES and len(self._buffer) >= _PREAMBLE:
            self._begin_cut_message(hole)
        if self.state == PAYLOAD:
            self._hole_in_payload(size, cut, hole)
        elif self.state != OTHER:
            self._lose(cut, hole)

    def mark_undecryptable(self, before: Place, place: Place, reason: str) -> None:
        """Record that the rest of the stream cannot be decrypted. The loss starts between `before` and `place`."""
        if self.state == OTHER:
            return
        self._search.cut_end = -1
        self._decide(0)
        hole = Hole(None, None, before, place, reason)
        if self.state == MESSAGES and len(self._buffer) >= _PREAMBLE:
            self._begin_cut_message(hole)
        if self.state == PAYLOAD and not self._held and self.message is not None:
            hole.message = self.message
            if self.message.missing is not None:
                self.message.missing += self.remaining
            self._emit(self.message)
        self._gaps.outside(hole, self._search.skipped + len(self._buffer))
        self._gaps.not_found(self._search.skipped + len(self._buffer))
        self._ignore()

    def end(self, place: Place, reason: StreamEnd) -> None:
        """End the stream, and report any unfinished message."""
        if self._sought is not None or self._buffer.content or self.state not in (OPENING, MESSAGES, OTHER):
            self._report_remains(place, reason)
        if self.is_raft:
            self._events.append(StreamClosed(self.stream, place, reason))
        self._ignore()

    def _report_remains(self, place: Place, reason: StreamEnd) -> None:
        """Decide on the buffered bytes, pending gaps and partial message of a stream that ends."""
        self._search.cut_end = -1
        self._decide(0)
        if self.state == PAYLOAD and self._held and self.message is not None:
            # No bytes follow that could contradict the held message.
            self._held = False
            self._found(self.message.first, self.message.offset, PAYLOAD)
        self._gaps.not_found(self._search.skipped + len(self._buffer))
        if self.is_raft:
            self._report_unfinished(place, reason)

    def _step(self) -> bool:
        """Make one step of progress on the buffer, and return whether more progress may be possible."""
        if not self._buffer.content and self.state != UNCONFIRMED:
            return False
        if self.state == MESSAGES:
            return self._next_message()
        if self.state == PAYLOAD:
            return self._payload_from_buffer()
        if self.state == LOST:
            return self._resynchronize(final=False)
        if self.state == UNCONFIRMED:
            return self._confirm(final=False)
        if self.state == MIDWAY:
            return self._open_midway(final=False)
        return self.state == OPENING and self._open(0)

    def _decide(self, missing: int) -> None:
        """Force a decision on the buffered bytes. The next `missing` bytes were sent, but were not captured."""
        if self.state == OPENING and self._buffer:
            self._open(missing, final=True)
        if self.state == MIDWAY and self._buffer:
            self._open_midway(final=True)
        while (self.state == UNCONFIRMED and self._confirm(final=True)) or (
            self.state == LOST and self._buffer and self._resynchronize(final=True)
        ):
            while self._step():
                pass

    # Identifying the protocol

    def _open(self, missing: int, final: bool = False) -> bool:
        data = bytes(self._buffer.content)
        opening = (_recognise_once if len(data) <= _MAX_CACHED_OPENING else wire.recognise)(data, missing)
        if opening.handshake is not None:
            self._introduce(opening.handshake)
            return True
        if opening.kind == "more":
            return False
        if opening.kind != "unknown":
            self.kind = opening.kind
        if opening.kind in ("unknown", "dqlite_client"):
            return self._open_broken(final)
        if opening.kind == "http":
            # The dqlite protocol may follow an HTTP upgrade.
            self._buffer.drop(opening.length)
            return True
        self._ignore()
        return False

    def _open_broken(self, final: bool) -> bool:
        """Accept a malformed handshake if a message follows. A handshake with an id such as 1 resembles a client's."""
        broken = wire.broken_handshake(bytes(self._buffer.content[:_MAX_OPENING]))
        follows: bool | None = broken is not None
        if broken is not None:
            follows = None if broken == "more" else message_starts_at(self._buffer.content, broken.length)
        if follows is None and not final:
            return False
        if broken is None or broken == "more" or not follows:
            self._ignore()
            return False
        self._recognised()
        self._report_malformed(f"handshake: {broken.detail}", broken.part, None)
        self._skip_opening(broken.length)
        return True

    def _open_midway(self, final: bool) -> bool:
        """Parse a handshake at the start of the buffer if there is one, or else search for a message."""
        preamble = wire.decode_preamble(self._buffer.content)
        if preamble is None and not final:
            return False
        # The first bytes of an AppendEntries can look like a handshake. A plausible preamble takes precedence.
        message = preamble is not None and wire.is_plausible(preamble.type, preamble.version, preamble.header_length)
        opening = wire.recognise(bytes(self._buffer.content[:_MAX_OPENING]))
        if not message and opening.handshake is not None:
            is_confirmed = confirms_handshake(opening.handshake, self._buffer.content)
            if is_confirmed is None and not final:
                return False
            if is_confirmed:
                self._introduce(opening.handshake)
            else:
                self._seek(cut=False)
        elif not message and opening.kind == "more" and not final and len(self._buffer) < _MAX_OPENING:
            return False
        else:
            self._seek(cut=False)
        return True

    def _introduce(self, handshake: wire.Handshake) -> None:
        self._recognised()
        self.stream.handshake = handshake
        if self.stream.observed is not None:
            self.stream.observed.hello = None  # Raft starts like a dqlite client, but gets no response
        self._events.append(StreamOpened(self.stream, self._buffer.last, self._offset(self._buffer.position)))
        self._skip_opening(handshake.length)

    def _skip_opening(self, length: int) -> None:
        """Skip the handshake. If it is truncated, its remainder is skipped like a payload."""
        self.state = MESSAGES
        cut = length - len(self._buffer)
        self._buffer.drop(min(length, len(self._buffer)))
        if cut > 0:
            self.message, self.remaining, self.state = None, cut, PAYLOAD

    def _recognised(self) -> None:
        """Mark the stream as Raft, so that its gaps are reported."""
        self.kind = "raft"
        self._gaps.is_raft = True

    def _ignore(self) -> None:
        self.state = OTHER
        self.message = None
        self.sink = None
        self._buffer.clear()

    # Parsing consecutive messages

    def _next_message(self) -> bool:
        preamble = wire.decode_preamble(self._buffer.content)
        if preamble is None:
            return False
        if self._buffer.position >= self._accepted_until and self._is_suspicious(preamble):
            self._must_verify = True
            return False
        if self._rejects(preamble):
            return True
        if len(self._buffer) < _PREAMBLE + preamble.header_length:
            return False
        self._take(preamble, held=False)
        return True

    def _rejects(self, preamble: wire.Preamble) -> bool:
        """Whether the preamble is invalid. If so, report it and start resynchronizing."""
        if acceptable(preamble):
            return False
        detail = f"no message: type {preamble.type}, header of {preamble.header_length} bytes"
        self._malformed(detail, "preamble", preamble)
        return True

    def _is_suspicious(self, preamble: wire.Preamble) -> bool:
        """Whether the next message is suspicious. A partial header is rechecked only when it has doubled in size."""
        available = min(len(self._buffer) - _PREAMBLE, preamble.header_length)
        if available < min(preamble.header_length, self._judged * 2):
            return False
        self._judged = available
        return is_suspicious(preamble, self._buffer.content)

    def _take(self, preamble: wire.Preamble, held: bool) -> None:
        """Begin the message at the start of the buffer. Its header must be complete."""
        size = _PREAMBLE + preamble.header_length
        self._judged = 0
        message = self._new_message(preamble)
        message.header = bytes(self._buffer.content[_PREAMBLE:size])
        try:
            message.payload_length = wire.payload_length(preamble.type, message.header)
        except wire.MalformedError as error:
            self._malformed(f"{message.name}: {error.detail}", "header", preamble)
            return
        if message.type in table.RESERVED:
            message.payload_length = None
        if message.type == table.INSTALL_SNAPSHOT and message.configuration is None:
            detail = "InstallSnapshot: the configuration does not decode"
            self._report_malformed(detail, "configuration", preamble)
        self._begin(message, size, message.payload_length or 0, held)

    def _cut_message(self) -> Message | None:
        """Return the next message, whose header is truncated; None if it is malformed."""
        preamble = wire.decode_preamble(self._buffer.content)
        assert preamble is not None
        if self._rejects(preamble):
            return None
        message = self._new_message(preamble)
        message.header = bytes(self._buffer.content[_PREAMBLE:])
        try:
            message.payload_length = message.decoded.payload_length
        except wire.MalformedError as error:
            self._malformed(f"{message.name}: {error.detail}", "header", preamble)
            return None
        return message

    def _begin_cut_message(self, hole: Hole | None) -> None:
        message = self._cut_message()
        if message is None:
            return
        if hole is not None:
            hole.message = message
        remaining = 0
        if message.payload_length is not None:
            remaining = message.preamble.header_length - len(message.header) + message.payload_length
        self._begin(message, len(self._buffer), remaining, held=False)
        self.sink = None

    def _new_message(self, preamble: wire.Preamble) -> Message:
        offset = self._offset(self._buffer.position)
        return Message(self.stream, offset, self._buffer.place, preamble, self._options.layout)

    def _begin(self, message: Message, size: int, remaining: int, held: bool) -> None:
        """Consume the `size` buffered bytes of a message, and expect `remaining` more."""
        self.message = message
        self._held = held
        self.last_order = -1
        for order, place in self._buffer.packets(size):
            self._needs(order, place)
        self._buffer.drop(size)
        options = self._options
        keep = options.keep_payload or (message.payload_length or 0) * options.samples.take(message)
        self.sink = sink_for(message, keep, options.hash_payload, options.digest_data, options.large_payloads)
        self.remaining = min(remaining, _MAX_REMAINING)
        self.state = PAYLOAD
        if not remaining:
            self._complete()

    def _payload_from_buffer(self) -> bool:
        while self.remaining and self._buffer:
            chunk = self._buffer.take(self.remaining)
            self._pass_payload(chunk.data, chunk.order, chunk.place)
        return bool(self._buffer)

    def _pass_payload(self, content: bytes, order: int, place: Place) -> None:
        self.remaining -= len(content)
        self._needs(order, place)
        if self.sink is not None:
            self.sink.feed(content)
        if not self.remaining:
            self._complete()

    def _needs(self, order: int, place: Place) -> None:
        """Record that a packet carries part of the current message. The latest such packet completes the message."""
        if self.message is not None and order > self.last_order:
            self.last_order = order
            self.message.place = place

    def _hole_in_payload(self, size: int, cut: bool, hole: Hole | None) -> None:
        """Count missing bytes against the payload, so that framing continues after it."""
        message = self.message
        taken = min(size, self.remaining)
        self.remaining -= taken
        if hole is not None:
            self._report_hole_in_payload(hole, size == taken)
        if message is not None and message.missing is not None:
            message.missing += taken
        if self.sink is not None:
            self.sink.skip(taken)
        if not self.remaining:
            self._complete()
        if size > taken:
            self._decide(0)
            self._lose(cut, hole)

    def _report_hole_in_payload(self, hole: Hole, whole: bool) -> None:
        """Report a gap that starts in a payload. Framing is lost unless the `whole` gap lies within the payload."""
        message = self.message
        if not self._held:
            hole.message = message
            if whole:
                self._gaps.inside(hole, "partial" if message is not None else "handshake")
        elif whole and message is not None:
            # If the message is not confirmed, all of it will count as skipped.
            hole.message = message
            size = _PREAMBLE + len(message.header) + (message.payload_length or 0) - self.remaining
            self._gaps.outside(hole, self._search.skipped + size)

    def _complete(self) -> None:
        if self.sink is not None:
            self.sink.finish()
            self.sink = None
        if self._held:
            self.state = UNCONFIRMED
            return
        self.state = MESSAGES
        if self.message is not None:
            self._emit(self.message)

    def _emit(self, message: Message) -> None:
        self.message = None
        self._events.append(message)
        if message.type in table.RESERVED:
            # The payload length of a reserved type is unknown.
            self._seek(cut=True)
        elif message.payload_length is None:
            message.missing = None

    # Resynchronizing

    def _lose(self, cut: bool, hole: Hole | None = None) -> None:
        """Discard the buffer and start resynchronizing, after `hole` if there is one."""
        lost = self.state == LOST
        skipped = len(self._buffer) + (self._search.skipped if lost else 0)
        self._buffer.clear()
        self._seek(cut and (self._quiet or not lost), skipped)
        if hole is not None:
            self._gaps.outside(hole, skipped)

    def _seek(self, cut: bool, skipped: int = 0, known: int = 0) -> None:
        """Start searching for a message, after the first `known` bytes of the buffer."""
        self.message = None
        self._held = False
        self._judged = 0
        self._search.begin(skipped, known)
        self._quiet = cut
        self.state = LOST

    def _malformed(self, detail: str, part: MalformedPart, preamble: wire.Preamble) -> None:
        """Report the bytes at the start of the buffer as malformed, and resynchronize."""
        self._report_malformed(detail, part, preamble)
        self._seek(cut=False, known=1)

    def _resynchronize(self, final: bool) -> bool:
        """Search the buffer for a message. `final` means that no more bytes will follow it."""
        found = self._search.next(final)
        self._gaps.passed(self._search.skipped)
        if found is None:
            return False
        preamble, judgement = found
        if judgement in ("message", "cut"):
            self._found(self._buffer.place, self._offset(self._buffer.position))
        if judgement in ("message", "unconfirmed"):
            self._take(preamble, held=judgement == "unconfirmed")
        return True

    def _confirm(self, final: bool) -> bool:
        """Accept or reject the tentative message that has just ended, based on what follows it."""
        message = self.message
        assert message is not None
        follows = self._search.follows(message.type, 0, final)
        if follows is None:
            return False
        self._held = False
        if follows:
            self._found(message.first, message.offset)
            self._emit(message)
        else:
            skipped = self._search.skipped + _PREAMBLE + len(message.header) + (message.payload_length or 0)
            self._gaps.rejected(message)
            self._seek(self._quiet, skipped)
        return True

    def _found(self, place: Place, offset: int | None, state: int = MESSAGES) -> None:
        """Record that framing is restored, starting with the message at `place`."""
        if not self.is_raft:
            self._recognised()
        self._gaps.found(self._search.skipped, self.message)
        if self._search.skipped and not self._quiet:
            detail = "bytes skipped to find the next message"
            self._events.append(Diagnostic("resync", place, self.stream, offset, self._search.skipped, detail))
        self._search.skipped = 0
        self.state = state

    # Offsets and diagnostics

    def _offset(self, position: int) -> int | None:
        return None if self.origin == UNKNOWN else position - self.origin

    def _report_unfinished(self, place: Place, reason: StreamEnd) -> None:
        message = self.message
        size: int | None = self.remaining
        if message is not None and self.state == PAYLOAD and not self._held:
            message.missing = (message.missing or 0) + self.remaining
            total = _PREAMBLE + message.preamble.header_length + (message.payload_length or 0)
            detail = f"{message.name}: {total - self.remaining} of {total} bytes, then {_END_TEXTS[reason]}"
            offset = message.offset
        elif self.state == MESSAGES and self._buffer:
            size, offset = None, self._offset(self._buffer.position)
            message = self._cut_message() if len(self._buffer) >= _PREAMBLE else None
            name = message.name if message else "a preamble"
            detail = f"{name}: {len(self._buffer)} bytes of its header, then {_END_TEXTS[reason]}"
        else:
            return
        self._events.append(Diagnostic("unfinished", place, self.stream, offset, size, detail, message))

    def _report_malformed(self, detail: str, part: MalformedPart, preamble: wire.Preamble | None) -> None:
        place, offset = self._buffer.place, self._offset(self._buffer.position)
        malformed = Malformed(part, preamble)
        self._events.append(Diagnostic("malformed", place, self.stream, offset, None, detail, malformed=malformed))
