"""The command line run as a user runs it, into a pipe or on a terminal."""

from __future__ import annotations

import errno
import fcntl
import json
import os
import pty
import struct
import subprocess
import sys
import termios
import warnings
from concurrent.futures import ThreadPoolExecutor
from contextlib import chdir, suppress
from typing import TYPE_CHECKING, Any, NamedTuple
from unittest.mock import patch

from raft_dissect.cli import main
from tests.support.captures import SAMPLE
from tests.support.effort import EVERY
from tests.support.paths import PCAPS, ROOT

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

COMMAND = [sys.executable, "-m", "raft_dissect"]
SHOWN = (
    SAMPLE
    if EVERY
    else [
        "dq1-dqlite-1.18.6.node4.pcap",
        "noise-canon-0.18.1.pcap",
        "s1-snaplen96-canon-0.18.1.pcap",
        "s9-canon0.18.1+cowsql0.22.1.pcap",
        "tls13-cowsql-0.22.1.pcap",
    ]
)
"""Captures with much, little or nothing to show, for properties that every output must have."""


class Outcome(NamedTuple):
    """What a command printed, and its exit code."""

    out: str
    err: str
    code: int

    @property
    def lines(self) -> list[str]:
        return self.out.splitlines()

    @property
    def records(self) -> list[dict[str, Any]]:
        """The output as one JSON object for each line."""
        return [json.loads(line) for line in self.lines]


def environment(extra: Mapping[str, str] | None = None) -> dict[str, str]:
    unwanted = ("NO_COLOR", "COLUMNS", "LINES", "PYTHONUNBUFFERED")
    kept = {key: value for key, value in os.environ.items() if key not in unwanted}
    return {**kept, "PYTHONPATH": str(ROOT), "PYTHONWARNINGS": "error", **(extra or {})}


def run(*arguments: str, stdin: bytes | None = None, env: Mapping[str, str] | None = None) -> Outcome:
    """Run a command in the folder of the captures, with its output in a pipe.

    It runs in the test's process, which saves Python's start-up and the imports: most of the time of a short run. Do
    not use it for `live`, which drops privileges permanently.
    """
    if arguments[:1] == ("live",):
        return run_process(*arguments, stdin=stdin, env=env)
    return _run(arguments, os.pipe(), stdin, environment(env))


def run_on_terminal(*arguments: str, columns: int = 80, env: Mapping[str, str] | None = None) -> Outcome:
    """Run a command with standard output on a terminal, and standard error in a pipe."""
    ours, terminal = pty.openpty()
    fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("HHHH", 24, columns, 0, 0))
    done = _run(arguments, (ours, terminal), None, environment({"TERM": "xterm", **(env or {})}))
    return done._replace(out=done.out.replace("\r\n", "\n"))


def run_process(*arguments: str, stdin: bytes | None = None, env: Mapping[str, str] | None = None) -> Outcome:
    """Like `run`, in a separate process."""
    source: dict[str, Any] = {"stdin": subprocess.DEVNULL} if stdin is None else {"input": stdin}
    done = subprocess.run(
        [*COMMAND, *arguments], capture_output=True, cwd=PCAPS, env=environment(env), timeout=60, check=False, **source
    )
    return _without_crash(Outcome(done.stdout.decode(), done.stderr.decode(), done.returncode))


def _run(arguments: Sequence[str], output: tuple[int, int], stdin: bytes | None, env: Mapping[str, str]) -> Outcome:
    """Run a command in this process. `output` holds the reading and the writing end of its output."""
    encoding = env.get("PYTHONIOENCODING", "utf-8")
    (ours, theirs), (errors, complaints), (source, feed) = output, os.pipe(), os.pipe()
    with ThreadPoolExecutor() as others:
        out, err = others.submit(_read, ours), others.submit(_read, errors)
        others.submit(_write, feed, stdin or b"")
        with (
            open(source) as stdin_file,
            open(theirs, "w", encoding=encoding) as stdout,
            open(complaints, "w", encoding=encoding, errors="backslashreplace") as stderr,
            patch.multiple(sys, stdin=stdin_file, stdout=stdout, stderr=stderr, __stdout__=stdout),
            patch.object(sys, "unraisablehook", sys.__unraisablehook__),  # so that an unclosed file is reported
            patch.dict(os.environ, env, clear=True),
            chdir(PCAPS),
            warnings.catch_warnings(),
        ):
            warnings.simplefilter("error")
            try:
                code = main(arguments)
            except SystemExit as end:
                code = int(end.code or 0)
    return _without_crash(Outcome(out.result().decode(), err.result().decode(), code))


def _without_crash(done: Outcome) -> Outcome:
    """Fail on a traceback, also in a test that does not check the exit code."""
    assert "Traceback (most recent call last)" not in done.err, done.err
    return done


def _write(pipe: int, data: bytes) -> None:
    with suppress(BrokenPipeError), open(pipe, "wb") as file:
        file.write(data)


def _read(pipe: int) -> bytes:
    """Read a pipe or a terminal until all writers have closed it."""
    out = b""
    with open(pipe, "rb", buffering=0) as file:
        try:
            while data := file.read(65536):
                out += data
        except OSError as error:
            if error.errno != errno.EIO:  # Linux's end of file for a terminal
                raise
    return out


def one_line(text: str) -> str:
    """The only line of a text, such as standard error."""
    (line,) = text.splitlines()
    assert line.startswith("raft-dissect: ")
    return line
