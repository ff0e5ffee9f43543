"""An editable transcript of the messages in a capture, which can be written back as packets.

    dialogue = transcript("s1-canon-0.18.1.pcap")
    second = dialogue.find("AppendEntries", 1, sender=3, entries=1)
    second.set(prev_log_term=9)
    analyze(dialogue.packets()), dialogue.frame(second)

A transcript keeps every payload byte, and the time at which each message was completed. The TCP layer is regenerated:
each connection is opened, acknowledged and closed as in the original. Retransmissions and other traffic are dropped.
"""

from __future__ import annotations

import struct
from bisect import bisect_right
from functools import lru_cache
from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect import wire
from raft_dissect.dissection import Dissection
from raft_dissect.values import Endpoint, Message, Packet, StreamOpened, TransportEvent
from raft_dissect.wire import table
from tests.support import captures
from tests.support.build.capture_files import pcap
from tests.support.build.packets import ACK, ETHERNET, FIN, RST, SECOND, Address, Connection, pieces
from tests.support.build.transformations import Flows, numbered, tcp_of

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence
    from pathlib import Path

    from raft_dissect.values import Stream

SEGMENT = 1448
"""Bytes in a full segment: an MTU of 1500 without the headers and the timestamps of TCP."""
DELAY = 50_000
"""Nanoseconds from a packet to its TCP reply."""
_ENTRY = struct.Struct("<QB3sI")


class EntryBytes(NamedTuple):
    """An entry of AppendEntries with all of its bytes."""

    term: int
    type: int
    data: bytes
    unused: bytes = bytes(3)


class Ending(NamedTuple):
    """How a connection ended."""

    kind: Literal["fin", "rst"]
    time_ns: int
    by_client: bool


class Channel:
    """A TCP connection of a transcript. `client` is the side that sends Raft messages."""

    __slots__ = ("client", "ending", "number", "opened_ns", "receiver", "sender", "server")

    def __init__(self, client: Endpoint, server: Endpoint, number: int, opened_ns: int | None) -> None:
        self.client = client
        self.server = server
        self.number = number
        """Unique within the transcript."""
        self.opened_ns = opened_ns
        """When the client sent its SYN; None when the connection begins before the capture."""
        self.ending: Ending | None = None
        self.sender: int | None = None
        """The client's server id; None if unknown."""
        self.receiver: int | None = None
        """The server id of the other side; None if unknown."""

    def copy(self) -> Channel:
        other = Channel(self.client, self.server, self.number, self.opened_ns)
        other.ending, other.sender, other.receiver = self.ending, self.sender, self.receiver
        return other


class Utterance:
    """The opening bytes of a connection, or one message. `data` holds all its bytes, which need not be valid."""

    __slots__ = ("backwards", "captured", "channel", "data", "opening", "time_ns")

    def __init__(
        self, channel: Channel, time_ns: int, data: bytes, *, opening: bool = False, backwards: bool = False
    ) -> None:
        self.channel = channel
        self.time_ns = time_ns
        """When its last byte was captured."""
        self.data = data
        self.opening = opening
        """Whether it precedes the first message: a handshake, possibly after an HTTP header."""
        self.backwards = backwards
        """Whether the connection's server side sends it."""
        self.captured = True
        """Whether the capture has its packets."""

    def __repr__(self) -> str:
        try:
            what = "opening" if self.opening else f"{self.name} {self.fields}"
        except ValueError:
            what = f"{self.name} of {len(self.data)} bytes"
        return f"<{what} {self.sender} -> {self.receiver}>"

    # Reading

    @property
    def sender(self) -> int | None:
        """The sender's id; None if unknown."""
        return self.channel.receiver if self.backwards else self.channel.sender

    @property
    def receiver(self) -> int | None:
        """The receiver's id; None if unknown."""
        return self.channel.sender if self.backwards else self.channel.receiver

    @property
    def type(self) -> int:
        return self.data[0]

    @property
    def name(self) -> str:
        return wire.MESSAGE_NAMES.get(self.type, str(self.type))

    @property
    def version(self) -> int:
        return self.data[2]

    @property
    def header_length(self) -> int:
        return int.from_bytes(self.data[8:16], "little")

    @property
    def header(self) -> bytes:
        return self.data[16 : 16 + self.header_length]

    @property
    def payload(self) -> bytes:
        return self.data[16 + self.header_length :]

    @property
    def decoded(self) -> wire.Header:
        return wire.decode_header(self.type, self.version, self.header)

    @property
    def fields(self) -> dict[str, int]:
        return self.decoded.fields

    @property
    def entries(self) -> list[EntryBytes]:
        """The entries of AppendEntries with their data and unused bytes."""
        start, end = self._middle("entries")
        found = []
        position = 0
        for term, type_, unused, size in _ENTRY.iter_unpack(self.data[start:end]):
            found.append(EntryBytes(term, type_, self.payload[position : position + size], unused))
            position += size
        return found

    @property
    def configuration(self) -> tuple[wire.ConfigurationServer, ...]:
        """The configuration of InstallSnapshot."""
        start, end = self._middle("configuration")
        return wire.decode_configuration(self.data[start:end])

    @property
    def handshake(self) -> wire.Handshake:
        """The handshake of an opening. Raises ValueError if it has none."""
        return _handshake(self.data)[1]

    # Editing: each method returns the utterance itself.

    def patch(self, offset: int, data: bytes) -> Utterance:
        """Overwrite raw bytes. Offset 0 is the message type, and negative offsets count from the end."""
        start = offset if offset >= 0 else len(self.data) + offset
        if not 0 <= start <= len(self.data) - len(data):
            raise IndexError(f"{len(data)} bytes at {offset} are not within the {len(self.data)} of {self!r}")
        self.data = self.data[:start] + data + self.data[start + len(data) :]
        return self

    def set(self, **fields: int) -> Utterance:
        """Set fields by their documented names. All other bytes stay, including layout and version.

        Raises KeyError for a field that this form does not have. Setting a length or a count does not change the data
        that it describes.
        """
        for name, value in fields.items():
            offset, field = self._field(name)
            if field.kind == "bits":
                bit = field.bits.index(name)
                word = int.from_bytes(self.data[offset : offset + field.size], "little") & ~(1 << bit)
                value = word | bool(value) << bit
            self.patch(offset, int(value).to_bytes(field.size, "little"))
        return self

    def set_entries(self, entries: Iterable[EntryBytes]) -> Utterance:
        """Replace the entries of an AppendEntries, keeping the trailer."""
        entries = list(entries)
        start, end = self._middle("entries")
        packed = b"".join(_ENTRY.pack(each.term, each.type, each.unused, len(each.data)) for each in entries)
        self._put(start, end, packed, b"".join(each.data for each in entries))
        return self.set(n_entries=len(entries))

    def set_entry(
        self, position: int, *, term: int | None = None, type: int | None = None, data: bytes | None = None
    ) -> Utterance:
        """Change one entry of AppendEntries; `data` may be `wire.encode_configuration(...)`."""
        entries = self.entries
        old = entries[position]
        entries[position] = EntryBytes(
            old.term if term is None else term,
            old.type if type is None else type,
            old.data if data is None else data,
            old.unused,
        )
        return self.set_entries(entries)

    def set_configuration(self, configuration: Iterable[wire.ConfigurationServer] | bytes) -> Utterance:
        """Replace the configuration of an InstallSnapshot, with servers or raw bytes."""
        start, end = self._middle("configuration")
        packed = configuration if isinstance(configuration, bytes) else wire.encode_configuration(configuration)
        self._put(start, end, packed, self.payload)
        return self.set(conf_length=len(packed))

    def set_snapshot(self, data: bytes) -> Utterance:
        """Replace the data of an InstallSnapshot."""
        self.data = self.data[: 16 + self.header_length] + data
        return self.set(data_length=len(data))

    def set_handshake(
        self, *, id: int | None = None, address: str | None = None, kind: wire.handshake.HandshakeKind | None = None
    ) -> Utterance:
        """Write another handshake into an opening."""
        start, old = _handshake(self.data)
        new = wire.encode_handshake(
            kind or old.kind, old.id if id is None else id, old.address if address is None else address, old.protocol
        )
        self.data = self.data[:start] + new + self.data[start + old.length :]
        return self

    def _middle(self, kind: str) -> tuple[int, int]:
        """Where the entries or the configuration begin and end."""
        for start, end, field in self._spans():
            if field.kind == kind:
                return start, end
        raise KeyError(f"{self.name} has no {kind}")

    def _field(self, name: str) -> tuple[int, table.Field]:
        """The offset of the field with this name, or of the field that has this bit."""
        for start, _, field in self._spans():
            if name == field.name or name in field.bits:
                return start, field
        raise KeyError(f"this {self.name} has no field {name}")

    def _spans(self) -> Iterator[tuple[int, int, table.Field]]:
        """Each field of the message's form, with its first byte and the one after its last."""
        start = 16
        value = 0
        for field in self._form().fields:
            size = value * table.ENTRY_LENGTH if field.kind == "entries" else field.size
            size = value if field.kind == "configuration" else size
            yield start, start + size, field
            value = int.from_bytes(self.data[start : start + size], "little") if field.size else 0
            start += size

    def _form(self) -> table.Form:
        """The newest form of this version and length."""
        forms = next(message.forms for message in table.MESSAGES if message.number == self.type)
        if any(not field.size for field in forms[-1].fields):
            return forms[-1]
        for form in reversed(forms):
            if form.version == self.version and sum(field.size for field in form.fields) == self.header_length:
                return form
        raise KeyError(f"no release writes {self.name} with version {self.version} and {self.header_length} bytes")

    def _put(self, start: int, end: int, middle: bytes, payload: bytes) -> None:
        header = self.data[16:start] + middle + self.data[end : 16 + self.header_length]
        self.data = self.data[:8] + len(header).to_bytes(8, "little") + header + payload


def _handshake(data: bytes) -> tuple[int, wire.Handshake]:
    """The handshake of an opening, and where it begins."""
    start = 0
    opening = wire.recognise(data)
    while opening.kind in ("http", "upgrade") and opening.length:
        start += opening.length
        opening = wire.recognise(data[start:])
    if opening.handshake is None:
        raise ValueError(f"no handshake in {data!r}")
    return start, opening.handshake


class Written(NamedTuple):
    """A transcript as packets."""

    packets: list[Packet]
    frames: dict[Utterance, int]
    """The frame that completes each utterance."""


class Transcript:
    """All utterances in time order."""

    def __init__(self, channels: Sequence[Channel] = (), utterances: Sequence[Utterance] = ()) -> None:
        self.channels = list(channels)
        self.utterances = list(utterances)
        self.others: list[tuple[int, bytes]] = []
        """Frames that carry no Raft, with their times; none when it was read from a capture."""

    def copy(self) -> Transcript:
        """An independent copy."""
        channels = {channel: channel.copy() for channel in self.channels}
        utterances = [
            Utterance(channels[each.channel], each.time_ns, each.data, opening=each.opening, backwards=each.backwards)
            for each in self.utterances
        ]
        for copy, each in zip(utterances, self.utterances, strict=True):
            copy.captured = each.captured
        dialogue = Transcript(list(channels.values()), utterances)
        dialogue.others = list(self.others)
        return dialogue

    @property
    def messages(self) -> list[Utterance]:
        """The utterances other than openings."""
        return [each for each in self.utterances if not each.opening]

    @property
    def openings(self) -> list[Utterance]:
        return [each for each in self.utterances if each.opening]

    def all(
        self,
        name: str | None = None,
        *,
        sender: int | None = None,
        receiver: int | None = None,
        entries: int | None = None,
        after: Utterance | None = None,
        where: Callable[[Utterance], bool] | None = None,
        **fields: int,
    ) -> list[Utterance]:
        """The messages that match a name, a sender and receiver, a number of entries and field values."""
        if entries is not None:
            name, fields["n_entries"] = "AppendEntries", entries
        start = 0 if after is None else self.utterances.index(after) + 1
        return [
            each
            for each in self.utterances[start:]
            if not each.opening
            and name in (None, each.name)
            and sender in (None, each.sender)
            and receiver in (None, each.receiver)
            and (not fields or fields.items() <= each.fields.items())
            and (where is None or where(each))
        ]

    def find(
        self,
        name: str | None = None,
        nth: int = 0,
        *,
        sender: int | None = None,
        receiver: int | None = None,
        entries: int | None = None,
        after: Utterance | None = None,
        where: Callable[[Utterance], bool] | None = None,
        **fields: int,
    ) -> Utterance:
        """The nth message that `all` returns, from 0, or from the end if negative.

        Raises LookupError if there are too few.
        """
        found = self.all(name, sender=sender, receiver=receiver, entries=entries, after=after, where=where, **fields)
        if not -len(found) <= nth < len(found):
            raise LookupError(
                f"there are {len(found)} messages {name} {sender} -> {receiver} {fields}, no number {nth}"
            )
        return found[nth]

    def opening(self, sender: int, receiver: int, nth: int = 0) -> Utterance:
        """The opening bytes of one of the connections between two servers."""
        return [each for each in self.openings if (each.sender, each.receiver) == (sender, receiver)][nth]

    def insert(
        self,
        data: bytes,
        sender: int,
        receiver: int,
        *,
        after: Utterance | None = None,
        time_ns: int | None = None,
        opening: bool = False,
        backwards: bool = False,
    ) -> Utterance:
        """Insert a message from one server to another, at a given time or right after another utterance.

        `data` can come from `wire.encode_message`. It uses the connection from `sender` to `receiver` that is open
        then, or with `backwards` the one from `receiver` to `sender`. The dissector treats backward bytes as Raft only
        if they start with a handshake, an `opening`. Raises LookupError if there is no such connection.
        """
        if time_ns is None:
            if after is None:
                raise ValueError("neither a time nor an utterance says when")
            time_ns = after.time_ns
        channel = self._open_channel((receiver, sender) if backwards else (sender, receiver), time_ns)
        return self._add(Utterance(channel, time_ns, data, opening=opening, backwards=backwards), after)

    def send(self, channel: Channel, data: bytes, time_ns: int) -> Utterance:
        """Add bytes from the client of a connection."""
        return self._add(Utterance(channel, time_ns, data), None)

    def connect(
        self, sender: int, receiver: int, client: Endpoint, server: Endpoint, time_ns: int, handshake: bytes | None
    ) -> Channel:
        """Open another connection, with its handshake at this time. Without a handshake it predates the capture.

        The transcript identifies the two servers by these ids from now on.
        """
        number = 1 + max((channel.number for channel in self.channels), default=-1)
        channel = Channel(client, server, number, None if handshake is None else time_ns - 2 * DELAY)
        channel.sender, channel.receiver = sender, receiver
        self.channels.append(channel)
        if handshake is not None:
            self._add(Utterance(channel, time_ns, handshake, opening=True), None)
        return channel

    def drop(self, utterance: Utterance) -> None:
        """Remove an utterance, as if it had never been sent."""
        self.utterances.remove(utterance)

    def lose(self, utterance: Utterance) -> None:
        """Mark an utterance as sent but not captured, so that it has no frame."""
        utterance.captured = False

    def duplicate(
        self, utterance: Utterance, *, delay_ns: int = 0, sender: int | None = None, receiver: int | None = None
    ) -> Utterance:
        """Repeat an utterance, optionally with another sender or receiver."""
        time_ns = utterance.time_ns + delay_ns
        if sender is None and receiver is None:
            copy = Utterance(utterance.channel, time_ns, utterance.data, backwards=utterance.backwards)
            return self._add(copy, utterance)
        sender = utterance.sender if sender is None else sender
        receiver = utterance.receiver if receiver is None else receiver
        if sender is None or receiver is None:
            raise LookupError(f"it is not known between whom {utterance!r} is")
        return self.insert(utterance.data, sender, receiver, after=utterance, time_ns=time_ns)

    def move(self, utterance: Utterance, time_ns: int) -> None:
        """Move an utterance to another time, which can reorder it within its connection."""
        utterance.time_ns = time_ns
        self._sort()

    def keep(self, begin_ns: int, end_ns: int) -> None:
        """Keep only the utterances in this period, on connections that are opened just before it."""
        self.utterances = [
            each for each in self.utterances if each.time_ns <= end_ns and (each.opening or each.time_ns >= begin_ns)
        ]
        for channel in self.channels:
            if channel.opened_ns is not None:
                channel.opened_ns = max(channel.opened_ns, begin_ns - 2 * DELAY)
            if channel.ending is not None and channel.ending.time_ns < begin_ns:
                self.utterances = [each for each in self.utterances if each.channel is not channel]
            elif channel.ending is not None and channel.ending.time_ns > end_ns:
                channel.ending = None
        for opening in self.openings:
            opening.time_ns = max(opening.time_ns, begin_ns)

    def written(self) -> Written:
        """The packets, and the frame that completes each utterance."""
        return _written(self)

    def packets(self) -> list[Packet]:
        return self.written().packets

    def frame(self, utterance: Utterance) -> int:
        """The frame that completes an utterance in the packets as they would be now."""
        return self.written().frames[utterance]

    def write(self, path: Path) -> None:
        """Write a capture file; its times are microseconds."""
        path.write_bytes(pcap(*self.packets()))

    def _open_channel(self, ends: tuple[int, int], time_ns: int) -> Channel:
        between = [channel for channel in self.channels if (channel.sender, channel.receiver) == ends]
        for channel in between:
            begun = min((each.time_ns for each in self.utterances if each.channel is channel), default=0)
            if begun <= time_ns and (channel.ending is None or time_ns <= channel.ending.time_ns):
                return channel
        raise LookupError(f"none of {len(between)} connections from {ends[0]} to {ends[1]} is open then")

    def _add(self, utterance: Utterance, after: Utterance | None) -> Utterance:
        if after is None or utterance.time_ns != after.time_ns:
            times = [each.time_ns for each in self.utterances]
            self.utterances.insert(bisect_right(times, utterance.time_ns), utterance)
        else:
            self.utterances.insert(self.utterances.index(after) + 1, utterance)
        return utterance

    def _sort(self) -> None:
        self.utterances.sort(key=lambda each: each.time_ns)


# --- Reading ---


@lru_cache(maxsize=8)
def _read(file: str, seconds: float | None) -> Transcript:
    packets = captures.packets(file)
    if seconds is not None:
        packets = [packet for packet in packets if packet.time_ns < packets[0].time_ns + seconds * SECOND]
    return transcript_of(packets)


def transcript(file: str, seconds: float | None = None) -> Transcript:
    """An editable transcript of a capture in `pcaps/`, or of its first seconds."""
    return _read(file, seconds).copy()


def transcript_of(packets: Sequence[Packet]) -> Transcript:
    """The transcript of an unencrypted capture. Incomplete messages are omitted."""
    packets = numbered(packet._replace(file=0) for packet in packets)
    reader = _Reader(packets)
    for event in Dissection(packets, keep_payload=True):
        if isinstance(event, StreamOpened):
            reader.open(event)
        elif isinstance(event, Message):
            reader.send(event)
        elif isinstance(event, TransportEvent):
            reader.end(event)
    return reader.transcript()


class _Reader:
    """Builds a transcript from the events of a capture."""

    def __init__(self, packets: Sequence[Packet]) -> None:
        self._packets = packets
        self._flows = Flows(packets)
        self._channels: dict[int, Channel] = {}
        self._clients: dict[Channel, bytes] = {}
        """The direction key of each connection's client."""
        self._handshakes: dict[Channel, wire.Handshake] = {}
        self._utterances: list[Utterance] = []
        self._last: dict[Stream, int] = {}

    def open(self, event: StreamOpened) -> None:
        handshake = event.stream.handshake
        assert handshake is not None
        channel = self._channel(event.stream, event.place.frame)
        self._handshakes[channel] = handshake
        self._add(event.stream, event.place.time_ns, self._opening(event.place.frame, handshake), opening=True)

    def send(self, message: Message) -> None:
        if message.payload is None or message.partial:
            return
        preamble = wire.encode_preamble(message.type, message.preamble.version, message.preamble.header_length)
        self._channel(message.stream, message.first.frame)
        self._add(message.stream, message.place.time_ns, preamble + message.header + message.payload)

    def end(self, event: TransportEvent) -> None:
        channel = self._channels.get(event.stream.number // 2)
        if channel is None or event.kind not in ("closed", "reset"):
            return
        by_client = self._flows.of_frame[event.place.frame].key == self._clients[channel]
        channel.ending = Ending("fin" if event.kind == "closed" else "rst", event.place.time_ns, by_client)

    def transcript(self) -> Transcript:
        channels = list(self._channels.values())
        for channel, handshake in self._handshakes.items():
            channel.sender = handshake.id
        ids = self._ids()
        for channel in channels:
            channel.sender = channel.sender or ids.get(channel.client.host)
            channel.receiver = ids.get(str(channel.server)) or ids.get(channel.server.host)
        return Transcript(channels, sorted(self._utterances, key=lambda each: each.time_ns))

    def _ids(self) -> dict[str, int]:
        """Server ids by advertised address, and by host for servers that are alone on theirs."""
        found: dict[str, set[int]] = {}
        for channel, handshake in self._handshakes.items():
            for name in (handshake.address, channel.client.host):
                found.setdefault(name, set()).add(handshake.id)
        return {name: ids.pop() for name, ids in found.items() if len(ids) == 1}

    def _channel(self, stream: Stream, frame: int) -> Channel:
        """The connection of a stream, of which a packet is known."""
        channel = self._channels.get(stream.number // 2)
        if channel is None:
            opened = None if stream.opening is None else stream.opening.asked.time_ns
            channel = Channel(stream.source, stream.destination, stream.number // 2, opened)
            self._channels[channel.number] = channel
            self._clients[channel] = self._flows.of_frame[frame].key
        return channel

    def _add(self, stream: Stream, time_ns: int, data: bytes, *, opening: bool = False) -> None:
        """Add an utterance. Within a stream, byte order takes precedence over timestamps."""
        time_ns = self._last[stream] = max(time_ns, self._last.get(stream, time_ns))
        channel = self._channels[stream.number // 2]
        backwards = stream.source != channel.client
        self._utterances.append(Utterance(channel, time_ns, data, opening=opening, backwards=backwards))

    def _opening(self, frame: int, handshake: wire.Handshake) -> bytes:
        """The bytes up to the end of the handshake; with zero padding where the SYN was not captured."""
        made = wire.encode_handshake(handshake.kind, handshake.id, handshake.address, handshake.protocol)
        flow = self._flows.of_frame[frame]
        if flow.origin is None:
            return made
        stream = bytearray()
        for start, _, number in sorted(flow.pieces):
            if start > len(stream):
                break
            segment = tcp_of(self._packets[number - 1])
            assert segment is not None
            stream[start:] = segment.data
            if len(stream) > len(made) + wire.handshake.MAX_HTTP_HEAD:
                break
        start, found = _handshake(bytes(stream))
        return bytes(stream[: start + found.length])


# --- Writing ---


class _Frame(NamedTuple):
    time_ns: int
    rank: int
    """The order of frames with the same time."""
    data: bytes
    completes: Utterance | None = None


def _written(dialogue: Transcript) -> Written:
    sent_items: dict[Channel, list[tuple[int, Utterance]]] = {channel: [] for channel in dialogue.channels}
    for rank, utterance in enumerate(sorted(dialogue.utterances, key=lambda each: each.time_ns)):
        sent_items[utterance.channel].append((rank, utterance))
    frames = [frame for channel, ranked in sent_items.items() if ranked for frame in _carried(channel, ranked)]
    frames += [_Frame(time_ns, len(dialogue.utterances), data) for time_ns, data in dialogue.others]
    frames.sort(key=lambda frame: frame[:2])
    packets = [
        Packet(frame.data, frame.time_ns, ETHERNET, len(frame.data), number) for number, frame in enumerate(frames, 1)
    ]
    completed = {frame.completes: number for number, frame in enumerate(frames, 1) if frame.completes is not None}
    return Written(packets, completed)


def _carried(channel: Channel, ranked: Sequence[tuple[int, Utterance]]) -> Iterator[_Frame]:
    """The packets of one connection. Those with the same time stay in the given order."""
    # Connections between the same ports need other sequence numbers, or they would be the same connection.
    isn = (channel.number + 1) * 10_000_019
    connection = Connection(Address(*channel.client), Address(*channel.server), client_isn=isn, server_isn=isn + 5000)
    (first_rank, first), (last_rank, last) = ranked[0], ranked[-1]
    end_ns = None if channel.ending is None else max(channel.ending.time_ns, last.time_ns)
    if channel.opened_ns is not None:
        opened_ns = min(channel.opened_ns, first.time_ns)
        answered_ns = min(opened_ns + DELAY, first.time_ns)
        yield _Frame(opened_ns, first_rank, connection.syn())
        yield _Frame(answered_ns, first_rank, connection.syn_ack())
        yield _Frame(answered_ns, first_rank, connection.data(0, b""))
    sent = {False: 0, True: 0}
    for rank, utterance in ranked:
        backwards, start = utterance.backwards, sent[utterance.backwards]
        sent[backwards] += len(utterance.data)
        for offset, piece in pieces(utterance.data, (SEGMENT,)):
            send = connection.reply if backwards else connection.data
            last_one = offset + len(piece) == len(utterance.data)
            data = send(start + offset, piece)
            if utterance.captured:
                yield _Frame(utterance.time_ns, rank, data, utterance if last_one else None)
        if not backwards:
            answered_ns = utterance.time_ns + DELAY
            answered_ns = answered_ns if end_ns is None else min(answered_ns, end_ns)
            yield _Frame(answered_ns, rank, connection.reply(sent[True], b"", received=sent[False]))
    if channel.ending is not None and end_ns is not None:
        yield from _ended(connection, channel.ending, end_ns, last_rank, sent[False], sent[True])


def _ended(
    connection: Connection, ending: Ending, end_ns: int, rank: int, by_client: int, by_server: int
) -> Iterator[_Frame]:
    """The FINs of both sides, or a RST, after the given number of bytes from each."""
    if ending.kind == "rst":
        reset = connection.rst(by_client) if ending.by_client else connection.reply(by_server, b"", RST)
        yield _Frame(end_ns, rank, reset)
        return
    client = connection.fin(by_client)
    server = connection.reply(by_server, b"", FIN | ACK, received=by_client)
    first, second = (client, server) if ending.by_client else (server, client)
    yield _Frame(end_ns, rank, first)
    yield _Frame(end_ns + DELAY, rank, second)
