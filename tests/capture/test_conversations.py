"""Which of a traced process's older connections are recognized, and how soon."""

import errno

import pytest

from raft_dissect.capture.processes.conversations import Conversations
from raft_dissect.capture.processes.finding import Ends
from raft_dissect.capture.processes.packets import Packets
from raft_dissect.capture.processes.program import ExistingSocket, Kind, SocketEvent
from raft_dissect.streams.segments import RST
from tests.support.build.plaintext import LARGE

UNIX, TCP, PROCESS = 1, 2, 7
AROUND_RECORD = 22
"""The overhead of a record in TLS 1.3."""


def header(words):
    return words.to_bytes(4, "little") + bytes([5, 0, 0, 0])


def forwarded(packets, turns):
    """A proxy forwards each turn: the calls of a request, and then a response."""
    found = Conversations(packets, lambda _: 0, lambda *_, **__: None, lambda ns: ns, lambda *_: None, clients=True)
    found.register(ExistingSocket(UNIX, PROCESS, None))
    found.register(ExistingSocket(TCP, PROCESS, Ends(("10.0.0.1", 9000), ("10.0.0.2", 40000))))
    for *request, response in turns:
        for source, destination, data in (*((TCP, UNIX, call) for call in request), (UNIX, TCP, response)):
            for socket, kind in ((source, Kind.READ), (destination, Kind.WRITTEN)):
                size, shown = (len(data), data) if socket == UNIX else (len(data) + AROUND_RECORD, b"")
                found.feed(SocketEvent(10**9, socket, 0, kind, PROCESS, PROCESS, socket, len(shown), size, shown))
    return found


def is_recognized(*turns):
    packets = Packets({}, 101)
    forwarded(packets, turns)
    return bool(packets.count)


@pytest.mark.parametrize(("announced", "expected"), [(12, True), (13, False)])
def test_one_statement_of_the_go_client_identifies_its_connection(announced, expected):
    """It writes each header separately, and prepares a statement before it executes it."""
    turn = header(announced), b"x" * 96, header(2) + b"y" * 16
    assert is_recognized(turn, turn) == expected


@pytest.mark.parametrize(
    ("error", "host"),
    [(errno.ECONNRESET, "10.0.0.2"), (errno.ECONNABORTED, "10.0.0.1"), (errno.EHOSTUNREACH, "10.0.0.1")],
)
def test_only_a_reset_is_attributed_to_the_peer(error, host, monkeypatch):
    """`ss -K` aborts a connection on the traced host, and a timeout after an ICMP error is reported as that error."""
    packets, turn = Packets({}, 101), (header(12), b"x" * 96, header(2) + b"y" * 16)
    found, ends = forwarded(packets, (turn, turn)), []
    monkeypatch.setattr(packets, "put", lambda _interface, _ns, source, _to, flags, _: ends.append((source[0], flags)))
    found.feed(SocketEvent(10**9, TCP, error, Kind.BROKEN, PROCESS, PROCESS, TCP, 0, 0, b""))
    found.feed(SocketEvent(10**9, TCP, 0, Kind.READ, PROCESS, PROCESS, TCP, 0, 0, b""))
    assert ends == [(host, RST)]


@pytest.mark.parametrize(("extra", "expected"), [(0, True), (1, False)])
def test_long_raft_messages_are_recognized_although_every_read_ends_inside_a_record(extra, expected):
    """With `extra`, the TCP socket carries more than these messages, so it is another connection's."""
    packets, offsets = Packets({}, 101), {TCP: 0, UNIX: 0}
    found = forwarded(packets, ())
    first, second = LARGE[:12_000], LARGE[12_000:]
    wire = len(first + second) + 2 * AROUND_RECORD + extra
    for socket, size, data in [(TCP, 13_000, b""), (UNIX, 0, first), (TCP, wire - 13_000, b""), (UNIX, 0, second)] * 3:
        kind, whole = Kind.READ if socket == TCP else Kind.WRITTEN, size or len(data)
        found.feed(SocketEvent(10**9, socket, offsets[socket], kind, PROCESS, PROCESS, socket, len(data), whole, data))
        offsets[socket] += whole
    assert bool(packets.count) == expected
