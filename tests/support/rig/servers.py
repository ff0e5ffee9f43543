"""The processes of a cluster: start, pause, kill and clean-up."""

from __future__ import annotations

import json
import signal
import socket
import subprocess
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from tests.support.rig.waiting import TIMEOUT, wait_for

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence
    from pathlib import Path

Record = dict[str, Any]


class ServerError(Exception):
    """A server failed to start, or to carry out a command."""


class Program:
    """A program that is started in a namespace, and that ends when its standard input does."""

    def __init__(self, command: Sequence[str], folder: Path) -> None:
        """`folder` belongs to the program. It holds its `log`, and its standard output in `output`."""
        self.command = command
        self.folder = folder
        self.paused = False
        """Whether it was stopped by SIGSTOP."""
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def running(self) -> bool:
        """Whether the process exists, even if paused."""
        return self._process is not None and self._process.poll() is None

    @property
    def pid(self) -> int:
        """The id of the most recently started process."""
        assert self._process is not None
        return self._process.pid

    @property
    def output(self) -> str:
        """Its standard output and error over all runs."""
        path = self.folder / "output"
        return path.read_text() if path.exists() else ""

    def log(self) -> Iterable[Record]:
        """Its log records over all runs."""
        data = (self.folder / "log").read_bytes()
        for line in data[: data.rfind(b"\n") + 1].splitlines():
            yield json.loads(line)

    def start(self) -> None:
        """Start it, and wait until it is ready.

        Its standard input is a pipe from this process, so it exits whenever this process does. Raises ServerError if it
        exits immediately.
        """
        assert not self.running
        self.forget()
        with (self.folder / "output").open("ab") as output:
            self._process = subprocess.Popen(
                self.command, stdin=subprocess.PIPE, stdout=output, stderr=output, start_new_session=True
            )
        wait_for("the start of a server", self._started)

    def forget(self) -> None:
        """Clear the leftovers of the previous run."""

    def ready(self) -> bool:
        """Whether it can do its work."""
        raise NotImplementedError

    def kill(self) -> None:
        """Kill it with SIGKILL, and wait for it to exit."""
        if self._process is not None:
            self._process.kill()
            self._reap(self._process)

    def stop(self, timeout: float = TIMEOUT) -> None:
        """Stop it with SIGTERM. Raises ServerError if it does not exit cleanly."""
        assert self._process is not None
        self.resume()
        self._process.terminate()
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(timeout)
        code = self._process.poll()
        if code != 0:
            raise ServerError(f"a server did not end as it should: {self.condition()}")
        self._reap(self._process)

    def pause(self) -> None:
        """Stop it with SIGSTOP, so that it does nothing and answers nothing."""
        assert self._process is not None
        self.paused = True
        self._process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        """Resume it."""
        assert self._process is not None
        self.paused = False
        self._process.send_signal(signal.SIGCONT)

    def condition(self) -> str:
        """Describe the server's state, for error messages."""
        code = None if self._process is None else self._process.poll()
        return f"{'running' if self.running else f'exit code {code}'}, it said: {self.output.strip()[-2000:]}"

    def _started(self) -> bool:
        if not self.running:
            raise ServerError(f"a server did not start: {self.condition()}")
        return self.ready()

    def _reap(self, process: subprocess.Popen[bytes]) -> None:
        assert process.stdin is not None
        process.stdin.close()
        process.wait()
        self.paused = False


class Server(Program):
    """A program that takes commands through a UNIX-domain socket: lines of text, answered with lines of JSON."""

    @property
    def control(self) -> Path:
        """The control socket. Sockets with a path work across network namespaces."""
        return self.folder / "control"

    def forget(self) -> None:
        """Remove the socket that a killed server leaves behind."""
        self.control.unlink(missing_ok=True)

    def ready(self) -> bool:
        """Whether it accepts commands."""
        with socket.socket(socket.AF_UNIX) as client, suppress(OSError):
            client.connect(str(self.control))
            return True
        return False

    def do(self, command: str, timeout: float = TIMEOUT) -> Record:
        """Run a command, and return its response. Raises ServerError if it fails."""
        try:
            with socket.socket(socket.AF_UNIX) as client:
                client.settimeout(timeout)
                client.connect(str(self.control))
                client.sendall(f"{command}\n".encode())
                with client.makefile() as lines:
                    line = lines.readline()
        except OSError as error:
            raise ServerError(f"{command}: {error!r}; {self.condition()}") from error
        if not line:
            raise ServerError(f"{command}: no answer; {self.condition()}")
        answer: Record = json.loads(line)
        if not answer["ok"]:
            raise ServerError(f"{command}: {answer}")
        return answer
