"""Runs a pipeline of programs, and ensures that they are terminated."""

from __future__ import annotations

import os
import select
import subprocess
import tempfile
import time
from typing import IO, TYPE_CHECKING

from raft_dissect.wireshark.errors import TsharkFailedError, TsharkMissingError

if TYPE_CHECKING:
    from collections.abc import Sequence

_CHUNK = 1 << 16
_KILL_AFTER = 3
"""Seconds between SIGTERM and SIGKILL."""
_NOISE = "Running as user"
"""The start of the warning that Wireshark's programs print when run as root."""


class Programs:
    """A context manager that runs a pipeline, and reads the last program's output.

    Raises TsharkMissingError if a program cannot be started.
    """

    def __init__(self, commands: Sequence[Sequence[str]]) -> None:
        self._running: list[subprocess.Popen[bytes]] = []
        self._stderr_files: list[IO[bytes]] = []
        self._closed = False
        try:
            for command in commands:
                self._start(command)
        except OSError as error:
            self.close()
            raise TsharkMissingError(f"cannot run {command[0]}: {error}") from error
        except BaseException:
            self.close()
            raise
        output = self._running[-1].stdout
        assert output is not None
        self._output = output
        self._poll = select.poll()
        self._poll.register(output, select.POLLIN)

    def __enter__(self) -> Programs:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def _start(self, command: Sequence[str]) -> None:
        before = self._running[-1].stdout if self._running else None
        # Send stderr to a file, because an unread pipe would fill up and block the program.
        stderr = tempfile.TemporaryFile()  # noqa: SIM115 - `close` closes it
        self._stderr_files.append(stderr)
        self._running.append(
            subprocess.Popen(
                command, bufsize=0, stdin=before or subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=stderr
            )
        )
        if before is not None:
            before.close()  # so that the previous program gets EPIPE when this one exits

    @property
    def closed(self) -> bool:
        """Whether `close` was called."""
        return self._closed

    @property
    def ids(self) -> list[int]:
        """The process ids."""
        return [process.pid for process in self._running]

    def read(self, deadline: float | None = None) -> bytes:
        """Return the next chunk of output, or empty bytes at its end.

        Raises TimeoutError if nothing arrives before `deadline`, a value of `time.monotonic()`.
        """
        wait = None if deadline is None else max(0.0, deadline - time.monotonic()) * 1000
        if not self._poll.poll(wait):
            raise TimeoutError
        return os.read(self._output.fileno(), _CHUNK)

    def finish(self) -> None:
        """Wait for the programs to exit. If one failed, raise TsharkFailedError with its error message."""
        codes = [process.wait() for process in self._running]
        for process, code, stderr in zip(self._running, codes, self._stderr_files, strict=True):
            if code:
                program = os.path.basename(os.fsdecode(process.args[0]))  # type: ignore[index, arg-type] # it is a list
                raise TsharkFailedError(_reason(program, code, stderr))

    def close(self) -> None:
        """Terminate the programs that are still running, and close their files."""
        self._closed = True
        for process in self._running:
            if process.stdout is not None:
                process.stdout.close()
            process.terminate()
        for process in self._running:
            try:
                process.wait(_KILL_AFTER)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
        for stderr in self._stderr_files:
            stderr.close()


def _reason(program: str, code: int, stderr: IO[bytes]) -> str:
    """Return the line of a failed program's standard error that best explains the failure."""
    stderr.seek(0)
    lines = stderr.read().decode(errors="replace").splitlines()
    messages = [line.strip() for line in lines if line.strip() and not line.startswith(_NOISE)]
    own = [line for line in messages if line.startswith(f"{program}: ")]
    return (own or messages or [f"{program} exited with code {code} and no error message"])[0]
