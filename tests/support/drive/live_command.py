"""Run `live` as a process and wait for its lines."""

from __future__ import annotations

import subprocess
from contextlib import contextmanager
from typing import TYPE_CHECKING

from tests.support.drive.command import COMMAND, environment

if TYPE_CHECKING:
    from collections.abc import Iterator


@contextmanager
def live(*arguments: str) -> Iterator[subprocess.Popen[str]]:
    """A running `live` with text output. It ends by itself if an expected line never comes."""
    command = [*COMMAND, "live", "--for", "120", *arguments]
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, env=environment()
    ) as process:
        assert process.stderr is not None
        assert "capturing on" in process.stderr.readline()
        try:
            yield process
        finally:
            process.terminate()


def line_with(process: subprocess.Popen[str], word: str) -> str:
    """The next line of a running command that contains `word`."""
    assert process.stdout is not None
    return next(line for line in process.stdout if word in line)
