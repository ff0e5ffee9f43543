"""Run a command with `--follow` on a file that grows."""

from __future__ import annotations

import subprocess
import threading
from contextlib import contextmanager
from typing import TYPE_CHECKING

from tests.support.drive.command import COMMAND, environment

if TYPE_CHECKING:
    from collections.abc import Iterator


@contextmanager
def following(*arguments: str) -> Iterator[subprocess.Popen[str]]:
    """A command that runs until the test ends it. It is killed if the test times out."""
    with subprocess.Popen(
        [*COMMAND, *arguments],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        env=environment(),
    ) as process:
        watchdog = threading.Timer(30, process.kill)
        watchdog.start()
        yield process
        watchdog.cancel()
