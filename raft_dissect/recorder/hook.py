"""Runs the `--on-incident` program for each new bundle, in the background and without a shell."""

from __future__ import annotations

import os
import signal
import subprocess
import time
from contextlib import suppress
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from pathlib import Path

_TIMEOUT_SECONDS = 300
_EXIT_SECONDS = 1.0


class Hook:
    """Runs the hook programs; call `poll` regularly. The recorder does not kill running programs when it exits."""

    def __init__(self, command: Sequence[str], log: Callable[[str], object]) -> None:
        self._command, self._log = command, log
        self._deadlines: dict[subprocess.Popen[bytes], float] = {}

    def run(self, bundle: Path) -> None:
        try:
            process = subprocess.Popen([*self._command, bundle], stdin=subprocess.DEVNULL, start_new_session=True)
        except OSError as error:
            self._log(f"--on-incident: cannot run {self._command[0]}: {error.strerror}")
        else:
            self._deadlines[process] = time.monotonic() + _TIMEOUT_SECONDS

    def poll(self) -> None:
        """Report programs that failed, and kill those that hang."""
        for process, deadline in list(self._deadlines.items()):
            code = process.poll()
            if code is not None:
                del self._deadlines[process]
                if code:
                    reason = f"was killed by signal {-code}" if code < 0 else f"exited with code {code}"
                    self._log(f"--on-incident: {self._command[0]} {reason}")
            elif time.monotonic() > deadline:
                with suppress(OSError):
                    os.killpg(process.pid, signal.SIGKILL)

    def close(self) -> None:
        """Wait briefly for running programs, because a service manager kills them once the recorder has exited."""
        deadline = time.monotonic() + _EXIT_SECONDS
        while self._deadlines and time.monotonic() < deadline:
            time.sleep(0.02)
            self.poll()
