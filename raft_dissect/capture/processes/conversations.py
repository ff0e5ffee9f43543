"""Finds the Raft connections among a process's reads and writes, and turns their plaintext into packets.

LXD and similar programs copy data between a TLS connection and a UNIX socket that leads to dqlite. One thread reads
from one socket and then writes to the other, and the TLS record is a fixed number of bytes longer than its plaintext.
This pattern identifies the two sockets as a pair. The UNIX socket carries the plaintext.
"""

from __future__ import annotations

import errno
import struct
from collections import Counter, deque
from typing import TYPE_CHECKING, Literal, Protocol

from raft_dissect import wire
from raft_dissect.capture.processes.finding import Ends, socket_address
from raft_dissect.capture.processes.packets import ACK, AROUND_RECORD, FIN, PUSH, RST, SYN, OnWire
from raft_dissect.capture.processes.program import Kind
from raft_dissect.util.bounded import put, trim

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.capture.processes.finding import Address
    from raft_dissect.capture.processes.packets import Packets
    from raft_dissect.capture.processes.program import ExistingSocket, SocketEvent

_ALERT = 2
"""The plaintext size of a TLS close_notify alert."""
_FORWARD_NS = 1_000_000_000
"""A write counts as forwarding a read only if it follows the read within this time."""
_MAX_INTERNAL_CALLS = 30
"""A UNIX socket is classified as dqlite's own end after this many calls by threads that never use TCP."""
_CLIENT_MESSAGES = 4
"""A stream is classified as a dqlite client after this many messages, which are those of one prepared statement."""
_IDENTIFY_NS = 30_000_000_000
"""How long to wait for a stream that predates the capture to look like Raft; it may be inside a large message."""
_BULK_READ = 32768
"""The buffer size of Go's `io.Copy`, which a read fills only if more data is waiting."""
_MAX_HELD = 4 << 20
"""Maximum bytes buffered per UNIX socket until its TCP connection is known."""
_MAX_HELD_TOTAL = 16 << 20
_EVENT_BYTES = 400
"""The memory overhead of a buffered event in bytes, excluding its data."""
_MAX_SEGMENT = 65_000
"""The maximum payload of one IP packet, in bytes."""
_MAX_SOCKETS = 65536
"""Maximum sockets per process, equal to the kernel-side limit. It can be exceeded only if close events are lost."""
_MAX_CANDIDATES = 256
_MAX_UNPAIRED_CALLS = 1000
"""A TCP socket that is still unpaired after this many calls is assumed not to carry Raft."""
_MAX_CONVERSATIONS = _MAX_FORGOTTEN = 4096
_REQUEST = struct.Struct("<I2xH")
_OPENING_SIZE = 512
"""The number of initial bytes that identify a stream's protocol."""
_LOCAL, _REMOTE = 0, 1
_MATCHES = 3
"""The matches needed to pair a client's sockets, and also the factor by which they must outnumber other matches."""
_Kind = Literal["raft", "client", "other"]
_KINDS: dict[str, _Kind | None] = {"handshake": "raft", "dqlite_client": "client", "more": None}
"""Maps the results of `wire.recognise` to stream kinds; None means that more bytes are needed."""


class Mute(Protocol):
    def __call__(self, socket: int, *, except_close: bool = False) -> None: ...


class _Conversation:
    """A TCP connection that carries Raft. If both ends are traced, only one of them emits its packets."""

    def __init__(self, ends: Ends, origin: _UnixSocket, tcp: _TcpSocket, interface: int) -> None:
        self.ends = ends
        self.origin = origin
        self.tcp = tcp
        self.interface = interface
        """The interface number of the emitting process."""
        self.next = [0, 0]
        """The offset of the next byte sent by the local end, and of the next byte sent by the remote end."""
        self.ended_ns = 0


class _TcpSocket:
    """A TCP socket."""

    def __init__(
        self, number: int, ends: Ends | None = None, *, connect_ns: int = 0, was_accepted: bool = False
    ) -> None:
        self.number = number
        self.local: Address | None = None if ends is None else ends.local
        self.remote: Address | None = None if ends is None else ends.remote
        self.connect_ns = self.established_ns = connect_ns
        """When the connection was requested and established; 0 if that was before tracing began."""
        self.was_accepted = was_accepted
        self.calls = 0
        self.transferred = [0, 0]
        """Bytes read and written since tracing began."""
        self.conversation: _Conversation | None = None


class _UnixSocket:
    """A UNIX socket."""

    def __init__(self, number: int, *, is_new: bool) -> None:
        self.number = number
        self.is_new = is_new
        self.kind: _Kind | None = None
        """Its protocol, once that is known."""
        self.matches: Counter[_TcpSocket] = Counter()
        """For each TCP socket, how often a thread has forwarded data between that socket and this one."""
        self.messages = 0
        """The number of calls that each ended with a message of the client protocol."""
        self.missing: int | None = None
        """The bytes that the latest call lacked of such a message, if it began with a header."""
        self.begin = b""
        self.since_ns = 0
        """The time of its first call, or of its latest call during a period in which events were dropped."""
        self.internal_calls = 0
        """The number of consecutive calls by threads that have never used TCP."""
        self.held: deque[SocketEvent] = deque()
        self.held_bytes = 0
        self.tcp: _TcpSocket | None = None
        self.writes = 0
        self._balances: dict[tuple[int, int, int], None] = {}
        """After recent writes: a TCP socket, a TLS overhead, and the bytes read there but not written here."""

    def balances(self, tcp: _TcpSocket, write: SocketEvent) -> bool:
        """Whether all that a TCP socket has read since an earlier write has been written here, one record at a time.

        No single read matches a write if long messages arrive in pieces that end inside TLS records.
        """
        surplus = tcp.transferred[Kind.READ] - write.offset - write.whole
        now = [(tcp.number, around, surplus - around * self.writes) for around in AROUND_RECORD]
        is_repeated = any(balance in self._balances for balance in now)
        self._balances |= dict.fromkeys(now)
        trim(self._balances, _MAX_CANDIDATES)
        return is_repeated


class _Backlog:
    """Buffers the events of UNIX sockets whose TCP connection is not known yet. Drops the oldest events when full."""

    def __init__(self) -> None:
        self._sockets: dict[_UnixSocket, None] = {}
        self._bytes = 0

    def add(self, unix: _UnixSocket, event: SocketEvent) -> None:
        self._sockets[unix] = None
        unix.held.append(event)
        self._count(unix, event.size + _EVENT_BYTES)
        while unix.held_bytes > _MAX_HELD:
            self._count(unix, -unix.held.popleft().size - _EVENT_BYTES)
        while self._bytes > _MAX_HELD_TOTAL:
            self.take(next(iter(self._sockets)))

    def take(self, unix: _UnixSocket) -> list[SocketEvent]:
        held = list(unix.held)
        unix.held.clear()
        self._count(unix, -unix.held_bytes)
        self._sockets.pop(unix, None)
        return held

    def most_transferred(self) -> int:
        """Return the most bytes that the buffered calls of one socket have moved, including skipped payloads."""
        return max((sum(event.whole for event in unix.held) for unix in self._sockets), default=0)

    def _count(self, unix: _UnixSocket, size: int) -> None:
        unix.held_bytes += size
        self._bytes += size


class _Read:
    """A thread's last read, and how much of it has not been forwarded yet."""

    def __init__(self, event: SocketEvent, socket: _TcpSocket | _UnixSocket) -> None:
        self.socket = socket
        self.to: _TcpSocket | _UnixSocket | None = None
        self.time_ns = event.time_ns
        self.writes = 0
        self.left = [event.whole] * len(AROUND_RECORD)
        """Remaining bytes for each possible TLS overhead. A read may hold several records, or be split into several."""

    def is_forwarded(self, event: SocketEvent, to: _TcpSocket | _UnixSocket) -> bool:
        """Account for a write, and return whether the whole read has now been forwarded to one socket."""
        self.to = self.to or to
        self.writes += 1
        sign = 1 if isinstance(to, _UnixSocket) else -1
        self.left = [left - event.whole - sign * around for left, around in zip(self.left, AROUND_RECORD, strict=True)]
        return self.to is to and 0 in self.left and event.time_ns - self.time_ns < _FORWARD_NS


class _Process:
    def __init__(self, interface: int) -> None:
        self.interface = interface
        self.sockets: dict[int, _TcpSocket | _UnixSocket] = {}
        self.threads: dict[int, _Read] = {}
        self.tcp_threads: set[int] = set()
        """The threads that have used TCP; dqlite's own threads never do."""


class Conversations:
    def __init__(
        self,
        packets: Packets,
        interface_of: Callable[[int], int],
        mute: Mute,
        clock_ns: Callable[[int], int],
        serves: Callable[[int, int], None],
        *,
        clients: bool = False,
    ) -> None:
        """`interface_of` returns the interface number of a process.

        `mute` stops the kernel from reporting events for a socket. `clock_ns` converts an event's time to the time
        since the epoch. `serves` is called with the process and the time whenever a conversation begins. With
        `clients`, the connections of dqlite's clients are emitted too.
        """
        self._packets = packets
        self._interface_of = interface_of
        self._mute = mute
        self._clock_ns = clock_ns
        self._serves = serves
        self._clients = clients
        self.is_lossy = False
        """Whether events are being dropped. During drops, sockets are not abandoned for being unidentified."""
        self._backlog = _Backlog()
        self._processes: dict[int, _Process] = {}
        self._conversations: dict[frozenset[Address], _Conversation] = {}
        self._forgotten: dict[int, None] = {}
        """Muted sockets, whose earlier events may still be in the ring."""

    @property
    def has_begun(self) -> bool:
        """Whether any conversation has been found."""
        return bool(self._conversations)

    def register(self, found: ExistingSocket) -> None:
        """Register a socket that was open before tracing began."""
        self._of(found.process).sockets[found.socket] = (
            _UnixSocket(found.socket, is_new=False) if found.ends is None else _TcpSocket(found.socket, found.ends)
        )

    def feed(self, event: SocketEvent) -> None:
        process = self._of(event.process)
        found = process.sockets.get(event.socket)
        if event.socket in self._forgotten:
            self._mute(event.socket)  # another socket may have replaced this one in the kernel's table
            return
        if found is None:
            found = process.sockets[event.socket] = _new_socket(event)
            if len(process.sockets) > _MAX_SOCKETS:
                del process.sockets[next(number for number, old in process.sockets.items() if not _is_in_use(old))]
        if event.kind == Kind.CLOSED:
            process.sockets.pop(event.socket, None)
        if isinstance(found, _TcpSocket):
            self._feed_tcp(process, found, event)
        else:
            self._feed_unix(process, found, event)

    def exited(self, process: int, time_ns: int) -> None:
        """End the connections of a process that has exited."""
        if process in self._processes:
            for peer in self._processes.pop(process).sockets.values():
                if isinstance(peer, _TcpSocket):
                    self._end(peer, time_ns, _LOCAL)

    def _of(self, process: int) -> _Process:
        known = self._processes.get(process)
        if known is None:
            known = self._processes[process] = _Process(self._interface_of(process))
        return known

    def _feed_tcp(self, process: _Process, tcp: _TcpSocket, event: SocketEvent) -> None:
        kind = event.kind
        if kind == Kind.LOCAL:
            tcp.local = socket_address(event.data)
            if tcp.connect_ns and not tcp.was_accepted:
                tcp.established_ns = event.time_ns  # Go calls getsockname() as soon as it is connected
        elif kind == Kind.REMOTE:
            tcp.remote = socket_address(event.data)
        elif kind == Kind.CLOSED:
            self._end(tcp, event.time_ns, _REMOTE if event.whole - _ALERT in AROUND_RECORD else _LOCAL)
        elif kind == Kind.BROKEN:  # with any other error, the local kernel gave up, and the peer sent nothing
            self._end(tcp, event.time_ns, _REMOTE if event.offset == errno.ECONNRESET else _LOCAL, flags=RST)
        elif kind == Kind.READ and not event.whole:
            self._end(tcp, event.time_ns, _REMOTE)
        elif kind in (Kind.READ, Kind.WRITTEN):
            process.tcp_threads.add(event.thread)
            tcp.calls += not self.is_lossy
            if tcp.conversation is None:
                self._pair(process, tcp, event)
            else:
                process.threads.pop(event.thread, None)  # this call consumes the thread's previous read
            tcp.transferred[event.kind] = event.offset + event.whole
            if tcp.calls > _MAX_UNPAIRED_CALLS and tcp.conversation is None:
                self._give_up(process, tcp)

    def _give_up(self, process: _Process, tcp: _TcpSocket) -> None:
        """Stop tracing a TCP socket. It may still carry a long Raft message, if a UNIX socket has as much data."""
        least = min(sum(tcp.transferred) // 2, _MAX_HELD // 4)
        if tcp.local is not None and tcp.remote is not None and self._backlog.most_transferred() < least:
            self._packets.rule_out(tcp.local, tcp.remote)
        self._forget(process, tcp)

    def _feed_unix(self, process: _Process, unix: _UnixSocket, event: SocketEvent) -> None:
        if not event.whole:
            if unix.tcp is not None and event.kind in (Kind.READ, Kind.FINISHED):
                self._end(unix.tcp, event.time_ns, _LOCAL if event.kind == Kind.READ else _REMOTE)
            return
        if event.kind not in (Kind.READ, Kind.WRITTEN):
            return
        conversation = None if unix.tcp is None else unix.tcp.conversation
        if conversation is not None and conversation.origin is unix:
            process.threads.pop(event.thread, None)  # this call consumes the thread's previous read
            self._emit(conversation, event)
            return
        unix.since_ns = event.time_ns if self.is_lossy else unix.since_ns or event.time_ns
        if unix.kind is None:
            unix.kind = _kind_of(unix, event)
            if unix.kind == "other" or (unix.kind == "client" and not self._clients):
                self._forget(process, unix)
                return
        self._backlog.add(unix, event)
        unix.writes += event.kind == Kind.WRITTEN
        self._pair(process, unix, event)
        self._release(process, unix)
        unix.internal_calls = 0 if event.thread in process.tcp_threads else unix.internal_calls + 1
        if unix.tcp is None and unix.internal_calls > _MAX_INTERNAL_CALLS:
            self._forget(process, unix)  # this is dqlite's end of the UNIX socket, not the proxy's

    def _pair(self, process: _Process, now: _TcpSocket | _UnixSocket, event: SocketEvent) -> None:
        """Pair two sockets if a thread writes to one of them the data that it has just read from the other."""
        if event.kind == Kind.READ:
            process.threads[event.thread] = _Read(event, now)
            return
        before = process.threads.get(event.thread)
        if before is None:
            return
        if isinstance(now, _TcpSocket) and isinstance(before.socket, _UnixSocket) and self._is_bulk(before.socket, now):
            before.socket.kind = "raft"
        elif not (before.is_forwarded(event, now) or _is_received_raft(before.socket, now, event)):
            return
        if isinstance(now, _UnixSocket) and isinstance(before.socket, _TcpSocket):
            unix, tcp = now, before.socket
        elif isinstance(now, _TcpSocket) and isinstance(before.socket, _UnixSocket):
            unix, tcp = before.socket, now
        else:
            return
        if unix.tcp is None and tcp.conversation is None and self._belong_together(process, unix, tcp):
            unix.tcp = tcp
            # After a read was forwarded in several writes, the TCP socket's count is past the start of that read.
            self._release(process, unix, is_placed=now is unix or before.writes == 1)

    def _is_bulk(self, unix: _UnixSocket, tcp: _TcpSocket) -> bool:
        """Whether a process forwards a long Raft message that began before the tracing, such as a snapshot.

        No header identifies it, and partial writes hide the record sizes. But only Raft sends that much from the
        connecting side without a response. If the real packets are captured too, they show the transfer.
        """
        if unix.kind is not None or unix.is_new or tcp.connect_ns or self._packets.needs_wire_offsets:
            return False
        is_outgoing = tcp.local is not None and tcp.remote is not None and tcp.local[1] > tcp.remote[1]
        is_large = bool(unix.held) and all(held.kind == Kind.READ and held.whole >= _BULK_READ for held in unix.held)
        return is_outgoing and is_large and not tcp.transferred[Kind.READ]

    def _belong_together(self, process: _Process, unix: _UnixSocket, tcp: _TcpSocket) -> bool:
        """Whether two sockets belong to one conversation.

        One match is enough for Raft, whose message lengths vary. Client messages often have equal lengths, and Go moves
        goroutines between threads, so clients need several matches, and far more than with any other socket.
        """
        if not self._clients or unix.kind == "raft":
            return True
        matches = unix.matches
        if len(matches) > _MAX_CANDIDATES:
            matches.clear()
        matches[_accepted(process, tcp)] += 1
        (most, times), *others = matches.most_common(2)
        return times >= _MATCHES and times >= _MATCHES * sum(count for _, count in others) and most is tcp

    def _release(self, process: _Process, unix: _UnixSocket, *, is_placed: bool = True) -> None:
        """Emit a socket's buffered data as soon as its protocol and its addresses are known.

        `is_placed` means that the TCP socket's byte counts give the wire position of the latest event.
        """
        tcp = unix.tcp
        if tcp is None or unix.kind is None or not unix.held:
            return
        if tcp.conversation is None:
            if tcp.local is None or tcp.remote is None:
                self._forget(process, unix)  # the event with its address was dropped
                return
            self._serves(unix.held[0].process, unix.held[0].time_ns)
            self._begin(process, unix, tcp, Ends(tcp.local, tcp.remote))
        held = self._backlog.take(unix)
        if tcp.conversation is not None and tcp.conversation.origin is unix:
            for event in held:
                self._emit(tcp.conversation, event, is_now=is_placed and event is held[-1])
        else:
            self._forget(process, unix)

    def _begin(self, process: _Process, unix: _UnixSocket, tcp: _TcpSocket, ends: Ends) -> None:
        """Start a conversation, unless it is already being emitted for the process at the other end."""
        known = self._conversations.get(frozenset(ends))
        if known is None or 0 < known.ended_ns < tcp.connect_ns:
            known = _Conversation(ends, unix, tcp, process.interface)
            self._conversations[frozenset(ends)] = known
            if tcp.connect_ns:
                self._open(known, tcp)
            trim(self._conversations, _MAX_CONVERSATIONS)
        tcp.conversation = known
        if not self._packets.needs_wire_offsets:
            self._mute(tcp.number, except_close=True)

    def _open(self, conversation: _Conversation, tcp: _TcpSocket) -> None:
        client, server = reversed(conversation.ends) if tcp.was_accepted else conversation.ends
        put, interface = self._packets.put, conversation.interface
        put(interface, self._clock_ns(tcp.connect_ns), client, server, SYN, 0)
        put(interface, self._clock_ns(tcp.established_ns), server, client, SYN | ACK, 0, acknowledgement=1)

    def _emit(self, conversation: _Conversation, event: SocketEvent, *, is_now: bool = True) -> None:
        if conversation.ended_ns:
            return
        side = _LOCAL if event.kind == Kind.READ else _REMOTE
        source, destination = conversation.ends[side], conversation.ends[1 - side]
        time_ns, sequence = self._clock_ns(event.time_ns), 1 + event.offset
        put, interface = self._packets.put, conversation.interface
        missing = event.whole - event.size if event.data and event.whole <= _MAX_SEGMENT else 0
        if event.data:
            on_wire = _on_wire(conversation.tcp, event) if is_now and self._packets.needs_wire_offsets else None
            put(
                interface,
                time_ns,
                source,
                destination,
                PUSH,
                sequence,
                data=event.data,
                missing=missing,
                on_wire=on_wire,
            )
        if event.offset != conversation.next[side]:  # acknowledge the dropped bytes, so that reassembly does not wait
            answer = 1 + conversation.next[1 - side]
            put(interface, time_ns, destination, source, ACK, answer, acknowledgement=sequence)
        conversation.next[side] = event.offset + len(event.data) + missing

    def _end(self, tcp: _TcpSocket, at_ns: int, side: int, flags: int = FIN) -> None:
        """Emit the first close or reset of a connection. The other side's response is ignored."""
        conversation = tcp.conversation
        if conversation is None or conversation.ended_ns:
            return
        conversation.ended_ns = at_ns
        if tcp.local != conversation.ends.local:
            side = 1 - side
        source, destination = conversation.ends[side], conversation.ends[1 - side]
        time_ns, sequence = self._clock_ns(at_ns), 1 + conversation.next[side]
        put, interface = self._packets.put, conversation.interface
        if flags & FIN:
            put(interface, time_ns, source, destination, FIN, sequence)
        put(interface, time_ns, source, destination, RST, sequence + (flags & FIN))

    def _forget(self, process: _Process, socket: _TcpSocket | _UnixSocket) -> None:
        self._mute(socket.number)
        process.sockets.pop(socket.number, None)
        if isinstance(socket, _UnixSocket):
            self._backlog.take(socket)
        put(self._forgotten, socket.number, None, _MAX_FORGOTTEN)


def _is_received_raft(source: _TcpSocket | _UnixSocket, to: _TcpSocket | _UnixSocket, write: SocketEvent) -> bool:
    if not (isinstance(source, _TcpSocket) and isinstance(to, _UnixSocket)):
        return False
    return to.kind == "raft" and to.balances(source, write)


def _accepted(process: _Process, tcp: _TcpSocket) -> _TcpSocket:
    """If a process is connected to itself, return the server's end of that connection.

    The same threads serve both ends, and requests and responses may have equal lengths, so either end could match.
    """
    others = [peer for peer in process.sockets.values() if isinstance(peer, _TcpSocket)]
    ends = (tcp.remote, tcp.local)
    other = next((peer for peer in others if peer is not tcp and (peer.local, peer.remote) == ends), None)
    if other is None or other.local is None:
        return tcp
    shared = sum(peer.local is not None and peer.local[1] == other.local[1] for peer in others)
    return other if shared > 1 else tcp


def _on_wire(tcp: _TcpSocket, event: SocketEvent) -> OnWire:
    """Return the wire position of a call. Data written to the UNIX socket was first read from the TCP connection."""
    read, written = tcp.transferred
    return OnWire(read, True, written) if event.kind == Kind.WRITTEN else OnWire(written, False, read)


def _new_socket(event: SocketEvent) -> _TcpSocket | _UnixSocket:
    """Create the state for a socket that was just opened, or whose open event was dropped."""
    is_new = event.kind == Kind.OPENED
    if event.is_unix:
        return _UnixSocket(event.socket, is_new=is_new)
    return _TcpSocket(event.socket, connect_ns=event.time_ns * is_new, was_accepted=bool(event.whole))


def _kind_of(unix: _UnixSocket, event: SocketEvent) -> _Kind | None:
    """Return whether a stream carries Raft, client traffic or something else; None while that is unknown."""
    if event.offset > len(unix.begin):
        unix.is_new = False  # the socket's first bytes were dropped
    if unix.is_new:
        unix.begin = (unix.begin + event.data)[:_OPENING_SIZE]
        return _KINDS.get(wire.recognise(unix.begin).kind, "other")
    preamble = wire.decode_preamble(event.data)
    if preamble is not None and preamble.reserved_zero and wire.is_plausible(*preamble[:3]):
        return "raft"
    # The Go client writes a header and its body in separate calls.
    unix.missing = 0 if event.whole == unix.missing else _missing_bytes(event)
    unix.messages += unix.missing == 0
    if unix.messages == _CLIENT_MESSAGES:
        return "client"
    return "other" if event.time_ns - unix.since_ns >= _IDENTIFY_NS else None


def _missing_bytes(event: SocketEvent) -> int | None:
    """Return how much a call lacks of one message of dqlite's client protocol; None if it begins with no header."""
    if event.size < _REQUEST.size:
        return None
    words, nothing = _REQUEST.unpack_from(event.data)
    return None if nothing else _REQUEST.size + 8 * words - event.whole


def _is_in_use(socket: _TcpSocket | _UnixSocket) -> bool:
    """Whether a socket belongs to a connection that is being read."""
    return (socket.conversation if isinstance(socket, _TcpSocket) else socket.tcp) is not None
