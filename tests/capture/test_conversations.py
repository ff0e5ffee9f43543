"""Which of a traced process's older connections are recognized, and how soon."""

import pytest

from raft_dissect.capture.processes.conversations import Conversations
from raft_dissect.capture.processes.finding import Ends
from raft_dissect.capture.processes.packets import Packets
from raft_dissect.capture.processes.program import ExistingSocket, Kind, SocketEvent

UNIX, TCP, PROCESS = 1, 2, 7
AROUND_RECORD = 22
"""The overhead of a record in TLS 1.3."""


def header(words):
    return words.to_bytes(4, "little") + bytes([5, 0, 0, 0])


def is_recognized(*turns):
    """A proxy forwards each turn: the calls of a request, and then a response."""
    packets = Packets({}, 101)
    found = Conversations(packets, lambda _: 0, lambda *_, **__: None, lambda ns: ns, lambda *_: None, clients=True)
    found.register(ExistingSocket(UNIX, PROCESS, None))
    found.register(ExistingSocket(TCP, PROCESS, Ends(("10.0.0.1", 9000), ("10.0.0.2", 40000))))
    for *request, response in turns:
        for source, destination, data in (*((TCP, UNIX, call) for call in request), (UNIX, TCP, response)):
            for socket, kind in ((source, Kind.READ), (destination, Kind.WRITTEN)):
                size, shown = (len(data), data) if socket == UNIX else (len(data) + AROUND_RECORD, b"")
                found.feed(SocketEvent(10**9, socket, 0, kind, PROCESS, PROCESS, socket, len(shown), size, shown))
    return bool(packets.count)


@pytest.mark.parametrize(("announced", "expected"), [(12, True), (13, False)])
def test_one_statement_of_the_go_client_identifies_its_connection(announced, expected):
    """It writes each header separately, and prepares a statement before it executes it."""
    turn = header(announced), b"x" * 96, header(2) + b"y" * 16
    assert is_recognized(turn, turn) == expected
