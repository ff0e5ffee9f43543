"""A `live` process in a test network: its lines, their arrival times, and the delay that is tolerated."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import threading
import time
from bisect import bisect_right
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from tests.support.drive.command import COMMAND, environment
from tests.support.paths import ROOT
from tests.support.rig.waiting import TIMEOUT, wait_for

if TYPE_CHECKING:
    from collections.abc import Callable
    from types import TracebackType

    from tests.support.rig import Network

Line = dict[str, Any]
_SAMPLE_SECONDS = 0.02
STOP_SECONDS = 60
"""Timeout for its exit on a busy machine. The tests of termination have their own bounds."""


class TimedLine(NamedTuple):
    """A line and its arrival time."""

    text: str
    came_ns: int
    """Nanoseconds since the epoch."""


class _Waited:
    """A thread's run-queue wait time as Linux counts it, sampled over time."""

    def __init__(self, task: Path) -> None:
        self._file = task / "schedstat"
        self._times = [0]
        self._waited = [0]

    def sample(self) -> None:
        """Take one sample."""
        with suppress(OSError, ValueError):  # it has exited
            self._waited.append(int(self._file.read_text().split()[1]))
            self._times.append(time.time_ns())

    def between(self, begin_ns: int, end_ns: int) -> int:
        """The wait in nanoseconds between two times, rounded up to the surrounding samples."""
        begin = max(bisect_right(self._times, begin_ns) - 1, 0)
        end = min(bisect_right(self._times, end_ns), len(self._waited) - 1)
        return self._waited[end] - self._waited[begin]


class Live:
    """A `live` process that captures during the `with` block, and is stopped at its end.

    `allowed_ns` is the extra delay that a line is allowed on a busy machine: the time for which the process, or the
    thread that reads its lines, was runnable but had no CPU.
    """

    def __init__(
        self, network: Network, *arguments: str, host: int = 0, json_lines: bool = True, code: Path = ROOT
    ) -> None:
        """`host` is where it runs, 0 for the hub. `code` is the folder that contains the package."""
        self.printed: list[TimedLine] = []
        self.code: int | None = None
        # If the tests run under nohup, they ignore SIGHUP, and their children would inherit that.
        before = [*network.command(host), "env", "--default-signal=HUP"]
        command = [*before, *COMMAND, "live", *arguments, *(["--json"] if json_lines else [])]
        self._command = command
        self._stays_root = "root" in arguments
        self._environment = environment({"PYTHONPATH": str(code)})
        self._reader = threading.Thread(target=self._read)
        self._watcher = threading.Thread(target=self._watch)

    def __enter__(self) -> Live:
        self._process = subprocess.Popen(
            self._command,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env=self._environment,
        )
        with suppress(PermissionError):  # otherwise a busy machine starves it until the kernel drops packets
            os.setpriority(os.PRIO_PROCESS, self.pid, -10)
        self._waits = [_Waited(Path(f"/proc/{self.pid}"))]
        self._reader.start()
        self._watcher.start()
        wait_for("the beginning of live", self._begun, STOP_SECONDS)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self.code is None:
            with suppress(ProcessLookupError):
                self._process.kill()
            self._collect()

    @property
    def pid(self) -> int:
        """The process id. `ip netns exec` execs the command, so it is that of `live`."""
        return self._process.pid

    @property
    def status(self) -> dict[str, str]:
        """The fields of /proc/PID/status."""
        text = Path(f"/proc/{self.pid}/status").read_text()
        return {key: value.strip() for key, _, value in (line.partition(":") for line in text.splitlines())}

    @property
    def lines(self) -> list[Line]:
        """Its `--json` lines so far."""
        return [json.loads(line.text) for line in self.printed]

    def wait_for(self, what: str, ask: Callable[[list[Line]], Any], timeout: float = TIMEOUT) -> Any:
        """Wait until `ask` returns a true value for its lines."""
        return wait_for(what, lambda: ask(self.lines) or None, timeout)

    def end(self, number: signal.Signals = signal.SIGTERM) -> None:
        """End it by a signal, and wait until it has ended."""
        self._process.send_signal(number)
        self.wait()

    def pause(self) -> None:
        """Stop it with SIGSTOP, so that the kernel has to buffer the packets."""
        self._process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        """Resume it."""
        self._process.send_signal(signal.SIGCONT)

    def wait(self, timeout: float = STOP_SECONDS) -> None:
        """Wait until it ends by itself."""
        self._process.wait(timeout)
        self._collect()

    def allowed_ns(self, begin_ns: int, end_ns: int) -> int:
        """The extra delay allowed for a line that was due at `begin_ns` and arrived at `end_ns`."""
        return sum(wait.between(begin_ns, end_ns) for wait in self._waits)

    def _begun(self) -> bool:
        """Whether it is capturing: its sockets are open, and it has dropped its privileges."""
        if self._process.poll() is not None:
            self._collect()
            raise OSError(f"live did not begin: {self.errors}")
        with suppress(OSError):
            rows = [line.split() for line in Path(f"/proc/{self.pid}/net/packet").read_text().splitlines()[1:]]
            sockets = {f"socket:[{row[8]}]" for row in rows if row[3] == "0003"}  # all sockets of the namespace
            own = {str(link.readlink()) for link in Path(f"/proc/{self.pid}/fd").iterdir()}
            is_open = bool(sockets & own) or "--process" in self._command
            return is_open and (self.status["NoNewPrivs"] == "1" or self._stays_root)
        return False

    def _collect(self) -> None:
        self.code = self._process.wait()
        self._reader.join()
        self._watcher.join()
        assert self._process.stderr is not None
        with self._process.stderr as errors:
            self.errors = errors.read().decode()

    def _read(self) -> None:
        self._waits.append(_Waited(Path(f"/proc/self/task/{threading.get_native_id()}")))
        assert self._process.stdout is not None
        with self._process.stdout as stream:
            for line in stream:
                self.printed.append(TimedLine(line.decode().rstrip("\n"), time.time_ns()))

    def _watch(self) -> None:
        while self._process.poll() is None:
            for wait in list(self._waits):
                wait.sample()
            time.sleep(_SAMPLE_SECONDS)
