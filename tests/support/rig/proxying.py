"""Two processes that communicate like LXD's: data from a UNIX socket goes over TCP in TLS-like records.

As a program it prints both process ids, the connecting one first. It then sends each line of standard input, in
hexadecimal, as one piece. An empty line closes the connection.
"""

from __future__ import annotations

import os
import socket
import subprocess
import sys
import threading
from contextlib import contextmanager
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator

AROUND = bytes(22)
"""The overhead of a TLS 1.3 record, whose content does not matter here."""
CLOSING = bytes(24)
"""As long as a TLS `close_notify` alert."""
_LARGEST = 32768


class ProcessPair:
    """Both processes."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._process = process
        assert process.stdout is not None
        self.connecting, self.accepting = process.stdout.readline().split()

    def send(self, *pieces: bytes) -> None:
        """Send pieces, and return when they have arrived."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        for piece in pieces:
            print(piece.hex(), file=self._process.stdin, flush=True)
            assert self._process.stdout.readline() == f"{len(piece)}\n"

    def close(self) -> None:
        """Close the connection from the connecting side, and end both processes."""
        assert self._process.stdin is not None
        self._process.stdin.close()
        self._process.wait(timeout=60)


@contextmanager
def process_pair() -> Iterator[ProcessPair]:
    pipe = subprocess.PIPE
    with subprocess.Popen([sys.executable, __file__], stdin=pipe, stdout=pipe, text=True) as process:
        try:
            yield ProcessPair(process)
        finally:
            process.kill()


def _connect(address: tuple[str, int]) -> None:
    """Send what is read from standard input through a UNIX socket and then through TCP."""
    first = sys.stdin.readline()
    with socket.create_connection(address) as outer:
        outer.getsockname()  # as Go does
        inner, engine = socket.socketpair()
        while piece := bytes.fromhex(first):
            os.write(engine.fileno(), piece)
            os.write(outer.fileno(), os.read(inner.fileno(), _LARGEST) + AROUND)
            first = sys.stdin.readline()
        engine.close()
        os.read(inner.fileno(), _LARGEST)
        os.write(outer.fileno(), CLOSING)
        inner.close()


def _accept(listener: socket.socket) -> None:
    """Forward data from TCP to a UNIX socket, and print how much was read from that."""
    outer, _ = listener.accept()
    outer.getsockname()
    inner, engine = socket.socketpair()
    reader = threading.Thread(target=_read, args=(engine,))
    reader.start()
    while len(record := os.read(outer.fileno(), _LARGEST + len(AROUND))) > len(CLOSING):
        os.write(inner.fileno(), record[: -len(AROUND)])
    inner.shutdown(socket.SHUT_WR)
    reader.join()
    os.read(inner.fileno(), _LARGEST)
    inner.close()
    outer.close()


def _read(engine: socket.socket) -> None:
    while piece := os.read(engine.fileno(), _LARGEST):
        print(len(piece), flush=True)
    engine.close()


def _main() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        connecting = os.getpid()
        accepting = os.fork()
        if accepting:
            print(connecting, accepting, flush=True)
            _connect(listener.getsockname())
            os.waitpid(accepting, 0)
        else:
            _accept(listener)


if __name__ == "__main__":
    _main()
