"""Messages and diagnostics as JSON records or lines."""

from __future__ import annotations

import json
from collections import deque
from typing import TYPE_CHECKING, Any, Final

from raft_dissect.cluster import Identities
from raft_dissect.report.server_ids import with_id_strings
from raft_dissect.values import Diagnostic, Message
from raft_dissect.wire import EntryHeader, table
from raft_dissect.wire.codec import entry_words, plain_head

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from raft_dissect import wire
    from raft_dissect.report.times import Clock
    from raft_dissect.values import Event, Gap, Place, Stream

Record = dict[str, Any]
_encode = json.JSONEncoder().encode
AHEAD = 1000
"""How many events to look ahead in a file, so that a receiver is identified before its messages are written."""
_MAX_AHEAD_BYTES = 8 << 20
"""Maximum total size of the headers in the lookahead buffer. A header grows with its number of entries."""
_MAX_TEMPLATES = 1024
"""Size of the template cache. In a long capture, most cached streams have ended."""


class MessageRecords:
    """Builds the records of `messages --json`. A record includes its file name if there are several `files`.

    Every event must be passed to `learn`, including events that are filtered out, because handshakes and configurations
    identify the servers.
    """

    def __init__(self, files: Sequence[str], clock: Clock) -> None:
        self.identities = Identities()
        self.learn = self.identities.learn
        self._files = files if len(files) > 1 else ()
        self._encoded_files = [_encode(file) for file in self._files]
        self._clock = clock
        self._templates: dict[Stream, Template] = {}
        self._changes = 0

    def ahead(self, events: Iterable[Event], *, at_once: bool = False) -> Iterator[Event]:
        """Learn from each event, and yield it `AHEAD` events later, by which time its receiver may be identified."""
        waiting: deque[Event] = deque()
        size, ahead = 0, 0 if at_once else AHEAD
        for event in events:
            self.learn(event)
            waiting.append(event)
            size += _size_of(event)
            while len(waiting) > ahead or size > _MAX_AHEAD_BYTES:
                next_ = waiting.popleft()
                size -= _size_of(next_)
                yield next_
        yield from waiting

    def line(self, event: Message | Diagnostic) -> str:
        """Return a message or diagnostic as a line of JSON, without a newline."""
        return self._message_line(event) if isinstance(event, Message) else _encode(self.diagnostic(event))

    def _message_line(self, message: Message) -> str:
        if self._changes != self.identities.changes:
            self._changes = self.identities.changes
            self._templates.clear()
        template = self._templates.get(message.stream)
        if template is None or not template.fits(message):
            record = self.message(message)
            if is_plain(message):
                if len(self._templates) >= _MAX_TEMPLATES:
                    self._templates.clear()
                self._templates[message.stream] = Template(message, record)
            return _encode(record)
        place = message.place
        time_ns = place.time_ns
        file = self._encoded_files[place.file] if self._encoded_files else None
        return template.line(message, place.frame, file, self._clock.iso(time_ns), time_ns)

    def message(self, message: Message) -> Record:
        record = self._place(message.place)
        record.update(
            self.ends(message.stream),
            offset=message.offset,
            message=message.name,
            dialect=message.decoded.dialect,
            version=message.preamble.version,
            header_length=message.preamble.header_length,
            payload_length=message.payload_length,
        )
        record.update(message.fields)
        if message.type == table.APPEND_ENTRIES and "n_entries" in message.fields:
            record["entries"] = _entries(message)
        if message.configuration is not None:
            record["configuration"] = configuration_record(message.configuration)
        if message.payload_sha256 is not None:
            record["payload_sha256"] = message.payload_sha256
        if message.partial:
            record.update(partial=True, missing=message.missing)
        return with_id_strings(record, "candidate_id")

    def ends(self, stream: Stream) -> Record:
        """Return the keys that describe a stream and its servers, as currently identified."""
        sender, receiver = self.identities.sender(stream), self.identities.receiver(stream)
        record = {
            "src": str(stream.source),
            "dst": str(stream.destination),
            "stream": stream.number,
            "sender_id": sender.id,
            "sender_address": sender.address,
            "receiver_id": receiver.id,
            "sender_known_by": sender.known_by,
            "handshake": stream.handshake.kind if stream.handshake is not None else None,
        }
        return with_id_strings(record, "sender_id", "receiver_id")

    def diagnostic(self, diagnostic: Diagnostic) -> Record:
        stream = diagnostic.stream
        record = self._place(diagnostic.place)
        record["diagnostic"] = diagnostic.kind
        if stream is not None:
            record.update(src=str(stream.source), dst=str(stream.destination), stream=stream.number)
        record.update(offset=diagnostic.offset, size=diagnostic.size, detail=diagnostic.detail)
        if diagnostic.gap is not None:
            record.update(self._gap(diagnostic.gap))
        return {key: value for key, value in record.items() if value is not None}

    def _gap(self, gap: Gap) -> Record:
        return {
            "previous_frame": gap.before.frame or None,
            "previous_file": self._files[gap.before.file] if self._files else None,
            "cost": gap.cost,
            "cut_message": gap.message,
            "cut_message_offset": gap.message_offset,
            "passed_over": gap.passed_over,
        }

    def _place(self, place: Place) -> Record:
        return place_record(place, self._files, self._clock)


def _size_of(event: Event) -> int:
    return len(event.header) if isinstance(event, Message) else 0


def place_record(place: Place, files: Sequence[str], clock: Clock) -> Record:
    """Return the frame and time of a packet, and its file unless `files` is empty."""
    record: Record = {"frame": place.frame or None}
    if files:
        record["file"] = files[place.file]
    record.update(time=clock.iso(place.time_ns), time_ns=clock.nanoseconds(place.time_ns))
    return record


def is_plain(message: Message) -> bool:
    """Whether a message is complete and has only integer fields, so that a `Template` can format it."""
    if message.missing != 0 or message.changes or message.payload_sha256 is not None:
        return False
    return is_plain_shape(message.preamble)


def is_plain_shape(preamble: wire.Preamble) -> bool:
    """Whether a header with this preamble has only integer fields.

    RequestVote does not qualify, because its candidate id is also written as a string.
    """
    type_, version, length, _ = preamble
    return type_ != table.REQUEST_VOTE and plain_head(type_, version, length) is not None


class Template:
    """A format string for the JSON lines of plain messages with the same stream and type."""

    __slots__ = ("_entries", "_preamble", "_text", "_unpack")

    def __init__(self, message: Message, record: Record) -> None:
        """Build the template from a message and its record."""
        preamble = message.preamble
        head = plain_head(preamble.type, preamble.version, preamble.header_length)
        assert head is not None, "the message must be plain"
        self._unpack = head.unpack_from
        self._preamble = preamble
        self._entries = preamble.type == table.APPEND_ENTRIES
        self._text = _format_string(record, {**_PLACEHOLDERS, **dict.fromkeys(message.fields, "%d")})

    def fits(self, message: Message) -> bool:
        """Whether this template can format another message of the same stream."""
        if message.missing != 0 or message.changes or message.payload_sha256 is not None:
            return False
        preamble = message.preamble
        if preamble == self._preamble:
            return True
        return self._entries and preamble.type == table.APPEND_ENTRIES and preamble.version == self._preamble.version

    def line(self, message: Message, frame: int, file: str | None, time: str, time_ns: int) -> str:
        """Format a message that `fits`. `file` is the JSON-encoded file name, or None to omit it."""
        header = message.header
        words: tuple[Any, ...] = self._unpack(header)
        if self._entries:
            words = (message.preamble.header_length, message.payload_length, *words, _entries_text(header, words))
        else:
            words = (message.preamble.header_length, message.payload_length, *words)
        offset = "null" if message.offset is None else message.offset
        if file is None:
            return self._text % (frame, time, time_ns, offset, *words)
        return self._text % (frame, file, time, time_ns, offset, *words)


_PLACEHOLDERS: Final = {
    "frame": "%d",
    "file": "%s",
    "time": '"%s"',
    "time_ns": "%d",
    "offset": "%s",
    "header_length": "%d",
    "payload_length": "%d",
    "entries": "[%s]",
}
"""Placeholders other than the message's own fields, in the order in which `Template.line` fills them."""
_ENTRY_PLACEHOLDERS: Final = {"index": "%d", "term": "%d", "size": "%d"}


def _format_string(record: Record, placeholders: Mapping[str, str]) -> str:
    """Return a record as a %-format string, with placeholders for the keys of `placeholders`."""
    items = [
        f"{_encode(key)}: {placeholders.get(key) or _encode(value).replace('%', '%%')}" for key, value in record.items()
    ]
    return "{" + ", ".join(items) + "}"


_ENTRY_TEXTS: Final[dict[int, str]] = {}
"""Format string of an entry's record, by entry type."""


def _entry_text(type_: int) -> str:
    text = _ENTRY_TEXTS.get(type_)
    if text is None:
        text = _ENTRY_TEXTS[type_] = _format_string(_entry_record(0, EntryHeader(0, type_, 0)), _ENTRY_PLACEHOLDERS)
    return text


def _entries_text(header: bytes, words: tuple[int, ...]) -> str:
    """Return the entries of a header as JSON, without the enclosing brackets."""
    _, index, _, _, n_entries = words
    if not n_entries:
        return ""
    texts = []
    for term, type_, size in entry_words(header, n_entries):
        index += 1
        texts.append(_entry_text(type_) % (index, term, size))
    return ", ".join(texts)


def _entry_record(index: int, entry: EntryHeader) -> Record:
    return {"index": index, "term": entry.term, "type": entry.type_name, "size": entry.size}


def _entries(message: Message) -> list[Record]:
    index = message.fields["prev_log_index"]
    records = []
    for number, entry in enumerate(message.entries):
        record = _entry_record(index + 1 + number, entry)
        configuration = message.change(number) if entry.type == table.CHANGE else None
        if configuration is not None:
            record["configuration"] = configuration_record(configuration)
        records.append(record)
    return records


def configuration_record(servers: Sequence[wire.ConfigurationServer]) -> list[Record]:
    return [
        with_id_strings({"id": server.id, "address": server.address, "role": server.role_name}, "id")
        for server in servers
    ]
