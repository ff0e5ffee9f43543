"""Finds the conversations of Raft among what processes read and write, and makes packets of them.

LXD and the other programs around dqlite copy between a TLS connection and a UNIX socket, at whose other end dqlite is.
The same thread reads from one and then writes to the other, and the TLS record is a few bytes longer than its content:
that shows which belong together. What the UNIX socket carries is the conversation in clear.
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

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.capture.processes.finding import Address
    from raft_dissect.capture.processes.packets import Packets
    from raft_dissect.capture.processes.program import Found, SocketEvent

_ALERT = 2
"""Bytes of the last record, by which a side says that it closes."""
_AT_ONCE_NS = 1_000_000_000
"""A thread that writes later than this has begun with something else meanwhile."""
_PATIENCE = 30
"""Pieces after which it is clear that a socket is dqlite's own end, and is of no interest."""
_MOST_REQUESTS = 4
"""Pieces that are each a whole message between dqlite and a client, after which the stream is known as theirs."""
_PATIENCE_NS = 30_000_000_000
"""How long a stream that had begun before may be in the middle of a large message, and so not look like Raft."""
_MOST_HELD = 4 << 20
"""Bytes of a UNIX socket that wait until it is known to which connection they belong."""
_MAX_HELD_TOTAL = 16 << 20
_EVENT_BYTES = 400
"""Memory of a held event, without its data."""
_MAX_SEGMENT = 65_000
"""Payload that fits into one IP packet."""
_MAX_SOCKETS = 65536
"""Of one process, and as many as the kernel tracks. Only lost close events can lead to more."""
_MAX_CANDIDATES = 256
_MOST_PIECES = 1000
"""Pieces of TCP after which it is clear that it does not carry Raft."""
_MOST_CONVERSATIONS = _MOST_FORGOTTEN = 4096
_REQUEST = struct.Struct("<I2xH")
_OPENING_SIZE = 512
"""Bytes that tell what a stream is."""
_HERE, _THERE = 0, 1
_MATCHES = 3
"""How often it takes to know which TCP socket a client's UNIX socket belongs to, and how many times the next best."""
_Kind = Literal["raft", "client", "other"]
_KINDS: dict[str, _Kind | None] = {"handshake": "raft", "dqlite_client": "client", "more": None}
"""By what the first bytes of a stream are."""


class LeaveOut(Protocol):
    def __call__(self, socket: int, *, but_its_end: bool = False) -> None: ...


class _Conversation:
    """A TCP connection that carries Raft, which is told by one of the processes at its ends."""

    def __init__(self, ends: Ends, teller: _Inner, outer: _Outer, interface: int) -> None:
        self.ends = ends
        self.teller = teller
        self.outer = outer
        self.interface = interface
        """The one that stands for the process which tells it."""
        self.next = [0, 0]
        """Offset of the next byte from here, and from there."""
        self.ended_ns = 0


class _Outer:
    """A TCP socket."""

    def __init__(self, number: int, ends: Ends | None = None, *, asked_ns: int = 0, was_accepted: bool = False) -> None:
        self.number = number
        self.here: Address | None = None if ends is None else ends.here
        self.there: Address | None = None if ends is None else ends.there
        self.asked_ns = self.answered_ns = asked_ns
        """When its connection was asked for, and made; 0 when that was before its process was followed."""
        self.was_accepted = was_accepted
        self.pieces = 0
        self.moved = [0, 0]
        """Bytes that were read, and written, since its process was followed."""
        self.conversation: _Conversation | None = None


class _Inner:
    """A UNIX socket."""

    def __init__(self, number: int, *, is_new: bool) -> None:
        self.number = number
        self.is_new = is_new
        self.kind: _Kind | None = None
        """What it carries, once that is known."""
        self.matches: Counter[_Outer] = Counter()
        """How often a thread has moved something between it and TCP sockets."""
        self.requests = 0
        """Pieces that were each a whole message of dqlite's clients, or to them."""
        self.begin = b""
        self.since_ns = 0
        """When its first piece came."""
        self.inward = 0
        """Its last pieces, as far as they were moved by threads that have not used TCP."""
        self.held: deque[SocketEvent] = deque()
        self.held_bytes = 0
        self.outer: _Outer | None = None


class _Backlog:
    """Holds the events of UNIX sockets whose TCP connection is not known yet; discards the oldest beyond a limit."""

    def __init__(self) -> None:
        self._sockets: dict[_Inner, None] = {}
        self._bytes = 0

    def add(self, inner: _Inner, event: SocketEvent) -> None:
        self._sockets[inner] = None
        inner.held.append(event)
        self._count(inner, event.size + _EVENT_BYTES)
        while inner.held_bytes > _MOST_HELD:
            self._count(inner, -inner.held.popleft().size - _EVENT_BYTES)
        while self._bytes > _MAX_HELD_TOTAL:
            self.take(next(iter(self._sockets)))

    def take(self, inner: _Inner) -> list[SocketEvent]:
        held = list(inner.held)
        inner.held.clear()
        self._count(inner, -inner.held_bytes)
        self._sockets.pop(inner, None)
        return held

    def _count(self, inner: _Inner, size: int) -> None:
        inner.held_bytes += size
        self._bytes += size


class _Step:
    """What a thread has read last, and what of it may still be passed on."""

    def __init__(self, event: SocketEvent, socket: _Outer | _Inner) -> None:
        self.socket = socket
        self.to: _Outer | _Inner | None = None
        self.time_ns = event.time_ns
        self.left = [event.whole] * len(AROUND_RECORD)
        """Bytes, for each kind of record: several may come at once, and a long piece leaves in several."""

    def passes_on(self, event: SocketEvent, to: _Outer | _Inner) -> bool:
        """Whether all of it has now been written to one other socket."""
        self.to = self.to or to
        sign = 1 if isinstance(to, _Inner) else -1
        self.left = [left - event.whole - sign * around for left, around in zip(self.left, AROUND_RECORD, strict=True)]
        return self.to is to and 0 in self.left and event.time_ns - self.time_ns < _AT_ONCE_NS


class _Process:
    def __init__(self, interface: int) -> None:
        self.interface = interface
        self.sockets: dict[int, _Outer | _Inner] = {}
        self.threads: dict[int, _Step] = {}
        self.outward: set[int] = set()
        """Threads that have used TCP, which those of dqlite never do."""


class Conversations:
    def __init__(
        self,
        packets: Packets,
        interface_of: Callable[[int], int],
        leave_out: LeaveOut,
        clock_ns: Callable[[int], int],
        serves: Callable[[int, int], None],
        *,
        clients: bool = False,
    ) -> None:
        """`interface_of` gives the number under which a process tells what it says.

        `leave_out` says of which sockets no more need be told; `clock_ns` gives the time of day for an event's.
        `serves` is called with the process and the time when a conversation begins. With `clients` the conversations of
        dqlite's clients are told, too.
        """
        self._packets = packets
        self._interface_of = interface_of
        self._leave_out = leave_out
        self._clock_ns = clock_ns
        self._serves = serves
        self._clients = clients
        self.is_lossy = False
        """Whether events are being dropped. No socket is given up then for failing to show what it carries."""
        self._backlog = _Backlog()
        self._processes: dict[int, _Process] = {}
        self._conversations: dict[frozenset[Address], _Conversation] = {}
        self._forgotten: dict[int, None] = {}
        """Sockets of which something may still be in the ring."""

    @property
    def has_begun(self) -> bool:
        """Whether any conversation has been found."""
        return bool(self._conversations)

    def know(self, found: Found) -> None:
        """Know a socket that was there before its process was followed."""
        self._of(found.process).sockets[found.socket] = (
            _Inner(found.socket, is_new=False) if found.ends is None else _Outer(found.socket, found.ends)
        )

    def feed(self, event: SocketEvent) -> None:
        process = self._of(event.process)
        found = process.sockets.get(event.socket)
        if event.socket in self._forgotten:
            self._leave_out(event.socket)  # another one may have taken its place in the kernel's list
            return
        if found is None:
            found = process.sockets[event.socket] = _new_socket(event)
            if len(process.sockets) > _MAX_SOCKETS:
                del process.sockets[next(number for number, old in process.sockets.items() if not _is_in_use(old))]
        if event.kind == Kind.CLOSED:
            process.sockets.pop(event.socket, None)
        if isinstance(found, _Outer):
            self._outer(process, found, event)
        else:
            self._inner(process, found, event)

    def exited(self, process: int, time_ns: int) -> None:
        """A process has ended, and the kernel closes all that it had."""
        if process in self._processes:
            for each in self._processes.pop(process).sockets.values():
                if isinstance(each, _Outer):
                    self._end(each, time_ns, _HERE)

    def _of(self, process: int) -> _Process:
        known = self._processes.get(process)
        if known is None:
            known = self._processes[process] = _Process(self._interface_of(process))
        return known

    def _outer(self, process: _Process, outer: _Outer, event: SocketEvent) -> None:
        kind = event.kind
        if kind == Kind.HERE:
            outer.here = socket_address(event.data)
            if outer.asked_ns and not outer.was_accepted:
                outer.answered_ns = event.time_ns  # Go asks for it as soon as it is connected
        elif kind == Kind.THERE:
            outer.there = socket_address(event.data)
        elif kind == Kind.CLOSED:
            self._end(outer, event.time_ns, _THERE if event.whole - _ALERT in AROUND_RECORD else _HERE)
        elif kind == Kind.BROKEN:  # after a timeout it is the local kernel that gave up; the peer sent nothing
            self._end(outer, event.time_ns, _HERE if event.offset == errno.ETIMEDOUT else _THERE, flags=RST)
        elif kind == Kind.READ and not event.whole:
            self._end(outer, event.time_ns, _THERE)
        elif kind in (Kind.READ, Kind.WRITTEN):
            process.outward.add(event.thread)
            outer.pieces += not self.is_lossy
            self._pair(process, outer, event)
            outer.moved[event.kind] = event.offset + event.whole
            if outer.pieces > _MOST_PIECES and outer.conversation is None:
                self._forget(process, outer)

    def _inner(self, process: _Process, inner: _Inner, event: SocketEvent) -> None:
        if not event.whole:
            if inner.outer is not None and event.kind in (Kind.READ, Kind.FINISHED):
                self._end(inner.outer, event.time_ns, _HERE if event.kind == Kind.READ else _THERE)
            return
        if event.kind not in (Kind.READ, Kind.WRITTEN):
            return
        conversation = None if inner.outer is None else inner.outer.conversation
        if conversation is not None and conversation.teller is inner:
            process.threads.pop(event.thread, None)  # what the thread had read before is passed on
            self._tell(conversation, event)
            return
        inner.since_ns = event.time_ns if self.is_lossy else inner.since_ns or event.time_ns
        if inner.kind is None:
            inner.kind = _kind_of(inner, event)
            if inner.kind == "other" or (inner.kind == "client" and not self._clients):
                self._forget(process, inner)
                return
        self._backlog.add(inner, event)
        self._pair(process, inner, event)
        self._pass_on(process, inner)
        inner.inward = 0 if event.thread in process.outward else inner.inward + 1
        if inner.outer is None and inner.inward > _PATIENCE:
            self._forget(process, inner)  # it is dqlite's own end

    def _pair(self, process: _Process, now: _Outer | _Inner, event: SocketEvent) -> None:
        """See whether a thread has written to one socket what it has just read from the other."""
        if event.kind == Kind.READ:
            process.threads[event.thread] = _Step(event, now)
            return
        before = process.threads.get(event.thread)
        if before is None or not before.passes_on(event, now):
            return
        if isinstance(now, _Inner) and isinstance(before.socket, _Outer):
            inner, outer = now, before.socket
        elif isinstance(now, _Outer) and isinstance(before.socket, _Inner):
            inner, outer = before.socket, now
        else:
            return
        if inner.outer is None and outer.conversation is None and self._belong_together(process, inner, outer):
            inner.outer = outer
            self._pass_on(process, inner)

    def _belong_together(self, process: _Process, inner: _Inner, outer: _Outer) -> bool:
        """Whether two sockets are those of one conversation.

        Once is enough where messages have many lengths. Those of clients often have the same, and Go moves its work
        from one thread to another, so there it takes several times, and many more than with any other socket.
        """
        if not self._clients or inner.kind == "raft":
            return True
        matches = inner.matches
        if len(matches) > _MAX_CANDIDATES:
            matches.clear()
        matches[_accepted(process, outer)] += 1
        (most, times), *others = matches.most_common(2)
        return times >= _MATCHES and times >= _MATCHES * sum(count for _, count in others) and most is outer

    def _pass_on(self, process: _Process, inner: _Inner) -> None:
        """Tell what a socket has carried, as soon as it is known that it is Raft, and between whom."""
        outer = inner.outer
        if outer is None or inner.kind is None or not inner.held:
            return
        if outer.conversation is None:
            if outer.here is None or outer.there is None:
                self._forget(process, inner)  # the event that said it was lost
                return
            self._serves(inner.held[0].process, inner.held[0].time_ns)
            self._begin(process, inner, outer, Ends(outer.here, outer.there))
        held = self._backlog.take(inner)
        if outer.conversation is not None and outer.conversation.teller is inner:
            for event in held:  # how much the connection had carried is known as it is now
                self._tell(outer.conversation, event, is_now=event is held[-1])
        else:
            self._forget(process, inner)

    def _begin(self, process: _Process, inner: _Inner, outer: _Outer, ends: Ends) -> None:
        """Begin a conversation, unless the process at its other end tells it already."""
        known = self._conversations.get(frozenset(ends))
        if known is None or 0 < known.ended_ns < outer.asked_ns:
            known = _Conversation(ends, inner, outer, process.interface)
            self._conversations[frozenset(ends)] = known
            if outer.asked_ns:
                self._open(known, outer)
            if len(self._conversations) > _MOST_CONVERSATIONS:
                del self._conversations[next(iter(self._conversations))]
        outer.conversation = known
        if not self._packets.asks_where:
            self._leave_out(outer.number, but_its_end=True)

    def _open(self, conversation: _Conversation, outer: _Outer) -> None:
        client, server = reversed(conversation.ends) if outer.was_accepted else conversation.ends
        put, interface = self._packets.put, conversation.interface
        put(interface, self._clock_ns(outer.asked_ns), client, server, SYN, 0)
        put(interface, self._clock_ns(outer.answered_ns), server, client, SYN | ACK, 0, acknowledgement=1)

    def _tell(self, conversation: _Conversation, event: SocketEvent, *, is_now: bool = True) -> None:
        if conversation.ended_ns:
            return
        side = _HERE if event.kind == Kind.READ else _THERE
        source, destination = conversation.ends[side], conversation.ends[1 - side]
        time_ns, sequence = self._clock_ns(event.time_ns), 1 + event.offset
        put, interface = self._packets.put, conversation.interface
        missing = event.whole - event.size if event.data and event.whole <= _MAX_SEGMENT else 0
        if event.data:
            on_wire = _on_wire(conversation.outer, event) if is_now and self._packets.asks_where else None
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
        if event.offset != conversation.next[side]:  # what is between was lost, and nobody must wait for it
            answer = 1 + conversation.next[1 - side]
            put(interface, time_ns, destination, source, ACK, answer, acknowledgement=sequence)
        conversation.next[side] = event.offset + len(event.data) + missing

    def _end(self, outer: _Outer, at_ns: int, side: int, flags: int = FIN) -> None:
        """One side has closed the connection, or broken it off; what the other one does then says nothing."""
        conversation = outer.conversation
        if conversation is None or conversation.ended_ns:
            return
        conversation.ended_ns = at_ns
        if outer.here != conversation.ends.here:
            side = 1 - side
        source, destination = conversation.ends[side], conversation.ends[1 - side]
        time_ns, sequence = self._clock_ns(at_ns), 1 + conversation.next[side]
        put, interface = self._packets.put, conversation.interface
        if flags & FIN:
            put(interface, time_ns, source, destination, FIN, sequence)
        put(interface, time_ns, source, destination, RST, sequence + (flags & FIN))

    def _forget(self, process: _Process, of: _Outer | _Inner) -> None:
        self._leave_out(of.number)
        process.sockets.pop(of.number, None)
        if isinstance(of, _Inner):
            self._backlog.take(of)
        self._forgotten[of.number] = None
        if len(self._forgotten) > _MOST_FORGOTTEN:
            del self._forgotten[next(iter(self._forgotten))]


def _accepted(process: _Process, outer: _Outer) -> _Outer:
    """Of a connection that a process has with itself, as a client of its own server, the end of the server.

    The same threads serve both ends, and what they ask and are answered may be as long, so either could be taken.
    """
    others = [one for one in process.sockets.values() if isinstance(one, _Outer)]
    ends = (outer.there, outer.here)
    other = next((one for one in others if one is not outer and (one.here, one.there) == ends), None)
    if other is None or other.here is None:
        return outer
    shared = sum(one.here is not None and one.here[1] == other.here[1] for one in others)
    return other if shared > 1 else outer


def _on_wire(outer: _Outer, event: SocketEvent) -> OnWire:
    """Where a piece went on the wire: what is written to the UNIX socket was read from the connection before."""
    read, written = outer.moved
    return OnWire(read, True, written) if event.kind == Kind.WRITTEN else OnWire(written, False, read)


def _new_socket(event: SocketEvent) -> _Outer | _Inner:
    """A socket that is opened, or one of which the opening was lost."""
    is_new = event.kind == Kind.OPENED
    if event.is_unix:
        return _Inner(event.socket, is_new=is_new)
    return _Outer(event.socket, asked_ns=event.time_ns * is_new, was_accepted=bool(event.whole))


def _kind_of(inner: _Inner, event: SocketEvent) -> _Kind | None:
    """Whether a stream is one between servers, or of a client; None when that is not known yet."""
    if event.offset > len(inner.begin):
        inner.is_new = False  # its first bytes were dropped
    if inner.is_new:
        inner.begin = (inner.begin + event.data)[:_OPENING_SIZE]
        return _KINDS.get(wire.recognise(inner.begin).kind, "other")
    preamble = wire.decode_preamble(event.data)
    if preamble is not None and preamble.reserved_zero and wire.is_plausible(*preamble[:3]):
        return "raft"
    inner.requests += _is_request(event)
    if inner.requests == _MOST_REQUESTS:
        return "client"
    return "other" if event.time_ns - inner.since_ns >= _PATIENCE_NS else None


def _is_request(event: SocketEvent) -> bool:
    """Whether a piece may be a whole message between dqlite and a client: its words, its type, and its body."""
    if event.size < _REQUEST.size:
        return False
    words, nothing = _REQUEST.unpack_from(event.data)
    return not nothing and event.whole == _REQUEST.size + 8 * words


def _is_in_use(socket: _Outer | _Inner) -> bool:
    """Whether a socket belongs to a connection that is being read."""
    return (socket.conversation if isinstance(socket, _Outer) else socket.outer) is not None
