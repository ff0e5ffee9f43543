"""Value types for individual packets, streams, messages and diagnostics."""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect import wire
from raft_dissect.util.percentiles import Histogram
from raft_dissect.util.reprs import brief
from raft_dissect.values.members import MemberList

if TYPE_CHECKING:
    from raft_dissect.observed.observations import ObservedConnection
    from raft_dissect.values.host import HostFacts

_MAX_CACHED_LENGTH = 64
"""Maximum length in bytes of a header whose decoding is cached."""
_decode_once = lru_cache(maxsize=16)(wire.decode_header)
"""A cached header decoder. Servers broadcast identical headers, so most votes and AppendEntries hit the cache."""


class Packet(NamedTuple):
    """One captured packet, from a file, a pipe or an interface.

    `link_type` is a LINKTYPE_ number of the pcap link-layer header registry (1 is Ethernet).
    """

    data: bytes
    """The captured bytes, from the link-layer header on."""
    time_ns: int
    """Capture time in nanoseconds since the Unix epoch, UTC; 0 if the capture has no timestamp.

    Times are within 2**62 ns (146 years) of the epoch.
    """
    link_type: int
    original_length: int
    """Length on the wire in bytes. It exceeds `len(data)` if the snaplen truncated the packet."""
    frame: int
    """Frame number within its file, 1-based as in Wireshark."""
    file: int = 0
    """Index of the file within the capture's list of files."""

    def __repr__(self) -> str:
        return brief(self, "frame", "time_ns", "link_type", bytes=len(self.data))


class CaptureProblem(NamedTuple):
    """A problem with the capture itself. All packets before the problem were read.

    - `file_damaged`, `file_truncated`: after damage, reading resumes at the next valid record (see `detail`).
    - `dropped`: the kernel dropped packets because its buffer was full.
    - `interface_down`, `interface_gone`: an interface stopped delivering packets, temporarily or permanently.
    - `not_written`: packets of a live capture are missing from its output file.
    - `clock_set`: the capture clock was set back, or forward again.
    - `clocks_differ`: the timestamps of a file were corrected for clock skew.
    - `limit`: a live capture has fallen behind and is skipping payloads.
    """

    kind: Literal[
        "file_damaged",
        "file_truncated",
        "dropped",
        "interface_down",
        "interface_gone",
        "not_written",
        "clock_set",
        "clocks_differ",
        "limit",
    ]
    file: int
    """Index of the file or interface within the capture's list of files."""
    frame: int
    """Frame number of the last complete packet; 0 if there was none."""
    offset: int
    """Byte offset of the damage within the (decompressed) file; 0 for an interface."""
    detail: str
    """A one-line description of the problem."""
    size: int | None = None
    """Number of dropped packets; None for other kinds."""
    time_ns: int | None = None
    """When the problem was noticed, in nanoseconds since the epoch; None means the time of the last packet.

    For `dropped`, this is the end of the interval in which the drops occurred.
    """
    duration_ns: int = 0
    """For `dropped`, the length of the interval in which the drops occurred."""


class ClockDifference(NamedTuple):
    """Capture files whose clock is skewed against the other files. Their timestamps are corrected on reading."""

    files: tuple[int, ...]
    """Indexes within the capture's list of files."""
    ahead_ns: int
    """The skew in nanoseconds; negative if the clock is behind."""
    host: str | None
    """The host on which the files were captured; None if the packets do not show it."""
    place: Place
    """A packet in one of these files that also appears in another file."""


class TimePassed(NamedTuple):
    """A watermark for idle periods: no packet older than this time will follow."""

    time_ns: int
    """Nanoseconds since the Unix epoch, UTC."""


class TlsSecrets(NamedTuple):
    """TLS secrets embedded in a capture file, for the packets that follow them."""

    lines: bytes
    """Lines in the NSS key log format."""


class Place(NamedTuple):
    """The time, frame number and file index of a packet, with which it can be found in Wireshark."""

    time_ns: int
    """Nanoseconds since the Unix epoch, UTC."""
    frame: int
    file: int = 0


class ClientWait(NamedTuple):
    """A dqlite client waited for a response."""

    stream: Stream
    """From the server to the client."""
    asked: Place
    """The first packet of the request."""
    answered: Place
    """The first packet of the response."""
    is_refused: bool = False
    """Always False; kept for compatibility."""


class Undecrypted(NamedTuple):
    """The point from which one direction of a TLS connection can no longer be decrypted."""

    key: bytes
    """The addresses and ports of this direction, packed in the same format as a segment's key."""
    before: Place
    """The last packet before the missing part."""
    place: Place
    """The first packet after the missing part."""
    reason: str
    """A short description of the cause."""


class Endpoint(NamedTuple):
    """One end of a TCP connection."""

    host: str
    """IPv4 or IPv6 address in its usual text form."""
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


class ConnectionOpening(NamedTuple):
    """The three-way handshake of a TCP connection."""

    asked: Place
    """The first SYN."""
    answered: Place
    """The SYN-ACK or, if it was not captured, the first packet that shows that the connection was accepted."""
    attempts: int
    """Number of SYNs sent, excluding packets that were captured twice."""
    is_seen: bool = True
    """Whether the SYN-ACK itself was captured."""


class Stream:
    """One direction of one TCP connection."""

    __slots__ = (
        "destination",
        "handshake",
        "number",
        "observed",
        "opening",
        "round_trips",
        "segments",
        "source",
        "synthesized",
    )

    def __init__(self, number: int, source: Endpoint, destination: Endpoint) -> None:
        self.number = number
        """Index of this direction among all TCP connections, from 0. `number // 2` is Wireshark's tcp.stream."""
        self.source = source
        self.destination = destination
        self.handshake: wire.Handshake | None = None
        """The Raft handshake, with the sender's id and address; None until it has been seen."""
        self.opening: ConnectionOpening | None = None
        """The TCP handshake, on the stream of the connecting side; None if it was not captured."""
        self.segments = 0
        """Number of data segments so far, excluding packets that were captured twice."""
        self.round_trips: Histogram | None = None
        """Round-trip times from a data segment to its ACK, in nanoseconds; None until there is a sample.

        Retransmitted segments are excluded (Karn's algorithm, RFC 6298, section 3). One segment is timed at a time, and
        samples start at least 20 ms apart.
        """
        self.observed: ObservedConnection | None = None
        """The stream's connection in the capture's `Observations`; None before the first packet."""
        self.synthesized = False
        """True while the packets are synthesized from a process's system calls alone, as with `live --process`.

        Such a stream has no real ACKs, retransmissions, windows or round-trip times. The flag is cleared once packets
        from an interface are matched to the connection.
        """

    def __repr__(self) -> str:
        return brief(self, "number", "source", "destination")

    def __reduce__(self) -> tuple[object, ...]:
        """Pickle without `observed` and `round_trips`, which are working state and reference the whole capture."""
        state = {name: getattr(self, name) for name in ("handshake", "opening", "segments", "synthesized")}
        return Stream, (self.number, self.source, self.destination), (None, state)

    def count_round_trip(self, elapsed_ns: int) -> None:
        """Record one round-trip time sample."""
        if self.round_trips is None:
            self.round_trips = Histogram()
            if self.observed is not None and self.observed.client == self.source:
                self.observed.round_trips = self.round_trips
        self.round_trips.add(elapsed_ns)


class StreamOpened(NamedTuple):
    """A Raft handshake was seen on a stream."""

    stream: Stream
    place: Place
    offset: int | None = None
    """Byte offset of the handshake in the stream; None when the start of the stream was not seen."""


STREAM_KINDS: dict[str, str] = {
    "raft": "Raft",
    "dqlite_client": "dqlite's client protocol",
    "http": "HTTP",
    "upgrade": "HTTP",
    "tls": "TLS",
    "unknown": "an unknown protocol",
    "empty": "no data",
}
"""The protocols that a connection can carry, each with its description for output."""

StreamEnd = Literal["fin", "rst", "reused", "capture_end", "limit"]


class StreamClosed(NamedTuple):
    """A Raft stream ended.

    The reason `reused` means that a new connection took over the same addresses and ports. `limit` means that the
    stream was evicted because too many connections were open.
    """

    stream: Stream
    place: Place
    reason: StreamEnd


TransportEventKind = Literal[
    "refused",
    "unanswered",
    "asking",
    "answered",
    "closed",
    "reset",
    "retransmission",
    "zero_window",
    "unacknowledged",
    "acknowledged",
    "unheard",
    "untaken",
]


class TransportEvent(NamedTuple):
    """A TCP-level event on a connection.

    These kinds are reported for all connections:

    - `refused`: a SYN was answered with RST.
    - `unanswered`: a SYN had gone unanswered for at least 1 s when its connection was evicted or the capture ended.
    - `asking`: a SYN has been retransmitted for at least 4 s. Repeated for each retransmission, until `answered`.
    - `unacknowledged`: a non-SYN segment has been retransmitted for at least 1 s. Repeated until `acknowledged`.
    - `unheard`: an acknowledged segment was retransmitted after 1 s, so the ACK did not reach the sender.
    - `untaken`: the receiver advertises a zero window on a connection that has carried no data in this capture.

    These kinds are reported for Raft connections only:

    - `closed`, `reset`: the first FIN or RST from either side.
    - `retransmission`: a segment whose bytes had all been sent before.
    - `zero_window`: the receiver advertises a zero window.
    """

    stream: Stream
    """The affected direction. Its sender is the side that connects, retransmits, or is blocked by the zero window."""
    kind: TransportEventKind
    place: Place
    last: Place
    """The last related packet (the latest SYN or retransmission, or the reply to it); `place` if there is none."""
    attempts: int = 1
    """Number of SYNs, of transmissions of the segment, or of zero windows since the receiver last accepted data.

    Packets that were captured twice are counted once.
    """
    size: int | None = None
    """Payload bytes in the unacknowledged segment."""
    heard_ns: int | None = None
    """The time at which the unresponsive host was last seen on any connection."""
    back: Place | None = None
    """The first packet from the unresponsive host after its silence.

    It may come long before the `acknowledged` event.
    """


HostNoticeKind = Literal["unresolved", "unreachable", "rejected", "too_big"]


class HostNotice(NamedTuple):
    """ARP or ICMP evidence that a host cannot be reached.

    - `unresolved`: repeated requests for the host's hardware address went unanswered.
    - `unreachable`: an ICMP error reports that a TCP connection cannot reach the host.
    - `rejected`: an ICMP error reports that a firewall rejected the connection.
    - `too_big`: an ICMP error reports that a packet exceeds the path MTU.
    """

    kind: HostNoticeKind
    host: str
    port: int | None
    """The port of the TCP connection; None for `unresolved`."""
    asker: str
    """The host that is trying to reach `host`."""
    by: str
    """The host that sent the notice."""
    place: Place
    last: Place
    """For `unresolved`, the last request. Otherwise equal to `place`."""
    times: int
    mtu: int | None
    """For `too_big`, the path MTU in bytes."""
    heard_ns: int | None = None
    """For `unresolved`, the last time at which the host was seen before the second-to-last request.

    The host may have come back since then.
    """
    is_expired: bool = False
    """For `unreachable`, whether the packet's TTL ran out in transit."""


ProcessEventKind = Literal["attached", "started", "exited", "connect_failed", "inspected"]
ConnectError = Literal["refused", "timeout", "unreachable", "prohibited"]


class ProcessEvent(NamedTuple):
    """A lifecycle event or failed connection attempt of a traced process, as recorded by `live --process`.

    - `attached`: recording began on a running process.
    - `started`: a traced program was started during the recording.
    - `exited`: the process ended, for any reason.
    - `connect_failed`: one of its TCP connection attempts failed.
    - `inspected`: its host was inspected. A `Dissection` keeps these events, and does not yield them.
    """

    kind: ProcessEventKind
    place: Place
    hosts: tuple[str, ...]
    """The known IP addresses of the process, taken from the local ends of its TCP sockets.

    Loopback addresses are included only if the process has no other address.
    """
    peer: Endpoint | None = None
    """The destination of `connect_failed`."""
    error: ConnectError | None = None
    """The cause of `connect_failed`. `timeout` includes attempts that the process abandoned after its own timeout."""
    facts: HostFacts | None = None
    """The result of `inspected`."""
    is_followed: bool = False
    """With `exited`: whether the program was given by name, so that its next start would be recorded."""

    @property
    def source(self) -> str | None:
        """The host that stands for the process; None if it has no known address.

        The peer's address is chosen last: a host that has taken over another member's address connects to itself.
        """
        return min(self.hosts, key=lambda host: self.peer is not None and host == self.peer.host, default=None)

    @property
    def time_ns(self) -> int:
        """Nanoseconds since the Unix epoch, UTC."""
        return self.place.time_ns

    def shifted(self, by_ns: int) -> ProcessEvent:
        """Return a copy of the event that is `by_ns` nanoseconds later."""
        return self._replace(place=self.place._replace(time_ns=self.place.time_ns + by_ns))


class Message:
    """One Raft RPC message, found in a stream.

    The header is decoded on first access to `fields`, `entries` or `configuration`.
    """

    __slots__ = (
        "_decoded",
        "_fields",
        "changes",
        "digests",
        "first",
        "header",
        "layout",
        "missing",
        "offset",
        "payload",
        "payload_length",
        "payload_sha256",
        "place",
        "preamble",
        "stream",
    )

    def __init__(
        self,
        stream: Stream,
        offset: int | None,
        first: Place,
        preamble: wire.Preamble,
        layout: str | None = None,
    ) -> None:
        self.stream = stream
        self.offset = offset
        """Byte offset in the stream, handshake included; None when the start of the stream was not seen."""
        self.first = first
        """The packet with the first byte of the message."""
        self.place = first
        """The packet that completed the message."""
        self.preamble = preamble
        self.layout = layout
        self.header = b""
        """The header, as far as it was captured."""
        self.payload_length: int | None = None
        """Payload length in bytes; None if the header fields that determine it were not captured."""
        self.missing: int | None = 0
        """Number of bytes of the message that were not captured; None if unknown."""
        self.payload: bytes | None = None
        """The payload, if it is complete and the caller asked to keep payloads."""
        self.payload_sha256: str | None = None
        """Hexadecimal SHA-256 of the payload, if hashes were requested and the payload is complete."""
        self.changes: dict[int, bytes] = {}
        """The data of each completely captured configuration entry, by its position in `entries`."""
        self.digests: tuple[int | None, ...] | None = None
        """If digests were requested, the CRC-32 of each entry's data or of the snapshot; None for incomplete data."""
        self._decoded: wire.Header | None = None
        self._fields: dict[str, int] | None = None

    def __repr__(self) -> str:
        stream = self.stream
        where = {"frame": self.place.frame, "source": stream.source, "destination": stream.destination}
        return brief(self, "name", term=self.fields.get("term"), **where, partial=self.partial or None)

    @property
    def type(self) -> int:
        """The message type number from the preamble."""
        return self.preamble.type

    @property
    def name(self) -> str:
        """The message's name, such as AppendEntries."""
        return wire.MESSAGE_NAMES[self.preamble.type]

    @property
    def partial(self) -> bool:
        """Whether a gap or a short snaplen truncated the message."""
        return self.missing != 0

    @property
    def decoded(self) -> wire.Header:
        """The decoded header. Messages with identical headers may share this object."""
        if self._decoded is None:
            (type_, version, length, _), header = self.preamble, self.header
            decode = _decode_once if len(header) <= _MAX_CACHED_LENGTH else wire.decode_header
            self._decoded = decode(type_, version, header, length, self.layout)
        return self._decoded

    @property
    def fields(self) -> dict[str, int]:
        """The header fields by their documented names. Fields that were not captured are absent."""
        if self._fields is None:
            self._fields = self.decoded.fields.copy()
        return self._fields

    @property
    def entries(self) -> tuple[wire.EntryHeader, ...]:
        """The entries of AppendEntries."""
        return self.decoded.entries

    @property
    def configuration(self) -> tuple[wire.ConfigurationServer, ...] | None:
        """The configuration of InstallSnapshot."""
        return self.decoded.configuration

    def keep_change(self, number: int, data: bytes) -> None:
        """Store the data of the configuration entry at position `number`."""
        self.changes[number] = data

    def change(self, number: int) -> tuple[wire.ConfigurationServer, ...] | None:
        """Return the configuration in the entry at position `number`; None if it is absent, incomplete or invalid."""
        data = self.changes.get(number)
        if data is None:
            return None
        try:
            return wire.decode_configuration(data)
        except wire.MalformedError:
            return None


class Arrival(NamedTuple):
    """A message whose payload is still being received."""

    message: Message
    """The part of the message received so far. Its `place` is the latest packet that carried part of it."""
    received: int
    """Payload bytes transferred so far, including those that were not captured."""


DiagnosticKind = Literal[
    "gap",
    "resync",
    "malformed",
    "unfinished",
    "limit",
    "file_damaged",
    "file_truncated",
    "not_raft",
    "dropped",
    "interface_down",
    "interface_gone",
    "not_written",
    "clock_set",
    "clocks_differ",
]


GapCost = Literal["partial", "framing", "unframed", "handshake"]


class Gap(NamedTuple):
    """Details of a gap in a stream: the surrounding packets, and what was lost."""

    before: Place
    """The stream's last packet before the gap. The diagnostic's own `place` is the first packet after it."""
    cost: GapCost
    """The extent of the loss.

    - `partial`, `handshake`: only part of one message, or of the handshake.
    - `framing`: the message boundary, and possibly whole messages, until the stream was resynchronized.
    - `unframed`: the message boundary, and the stream was not resynchronized.
    """
    message: str | None
    """The name of the message that the gap truncated, if it is emitted as a partial message."""
    message_offset: int | None
    """The stream offset of the truncated message."""
    passed_over: int | None
    """Bytes skipped between the gap and the next message; None if no resynchronization was needed."""


MalformedPart = Literal["protocol", "address", "preamble", "header", "configuration"]


class Malformed(NamedTuple):
    """Details of malformed data, which no Raft release would send."""

    part: MalformedPart
    """The malformed part: the handshake's `protocol` or `address`, or a message's preamble, header or configuration."""
    preamble: wire.Preamble | None
    """The preamble that was found at the expected message boundary; None for a handshake."""


class Diagnostic(NamedTuple):
    """A defect or limitation of the capture that affects how far the results can be trusted."""

    kind: DiagnosticKind
    place: Place
    stream: Stream | None
    offset: int | None
    """Byte offset in the stream, or in the file for `file_damaged` and `file_truncated`."""
    size: int | None
    """Number of bytes affected, or of packets for `dropped`; None if unknown."""
    detail: str
    message: Message | None = None
    """For `unfinished`: the captured part of the message."""
    gap: Gap | None = None
    """For `gap`: the surrounding packets, and what was lost."""
    malformed: Malformed | None = None
    """For `malformed`: the part that is malformed."""

    def __repr__(self) -> str:
        return brief(self, "kind", "size", frame=self.place.frame, detail=self.detail)


Event = Message | Diagnostic | StreamOpened | StreamClosed | TransportEvent | HostNotice | ProcessEvent | MemberList
"""The events that the stream engine emits, in the order in which they are detected."""
