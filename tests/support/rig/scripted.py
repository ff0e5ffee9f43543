"""A process that makes the socket calls of a server, statement by statement."""

from __future__ import annotations

import subprocess
import sys
from contextlib import contextmanager
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator

SERVER = """
import socket, sys
def listen(host, port=0):
    global listener
    listener = socket.create_server((host, port))
    listener.getsockname()  # as Go does
def dial(host, port, timeout=5, kind=socket.SOCK_STREAM):
    with socket.socket(type=kind) as attempt:
        attempt.settimeout(timeout)
        if not attempt.connect_ex((host, port)):
            attempt.getsockname()
for line in sys.stdin:
    exec(line)
    print(flush=True)
"""


class Server:
    """A process that executes statements."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._process = process
        self.pid = str(process.pid)

    def do(self, *statements: str) -> None:
        assert self._process.stdout is not None
        for statement in statements:
            print(statement, file=self._process.stdin, flush=True)
            assert self._process.stdout.readline()

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()


@contextmanager
def server(*statements: str, program: str = sys.executable) -> Iterator[Server]:
    command = [program, "-S", "-c", SERVER]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        started = Server(process)
        started.do("pass", *statements)
        yield started
