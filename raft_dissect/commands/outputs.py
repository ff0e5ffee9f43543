"""Output files: atomic writes, and protection against overwriting captures or other programs' files."""

from __future__ import annotations

import os
import re
import stat
import sys
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING

from raft_dissect.capture.formats import HEAD_SIZE, reader_class
from raft_dissect.commands.exits import usage

if TYPE_CHECKING:
    import argparse
    from collections.abc import Callable, Iterable, Iterator, Sequence
    from typing import TextIO

    from raft_dissect.report.times import Clock


_HEAD_BYTES = 4096
"""Leading bytes that are read to recognize a file written by this program."""
PARQUET_KEY = "raft_dissect.table"
"""The key in the metadata of our Parquet files; its value names the table."""
_FOOTER = 65536
"""Trailing bytes of a Parquet file that are searched for `PARQUET_KEY`."""
_OURS = rb"""(?sx)
    <!DOCTYPE\ html>\s<html\ lang="en">\s<head><meta\ charset="utf-8"><meta\ http-equiv="Content-Security-Policy"|
    \{"traceEvents":\ \[(?:\]|\{"ph":\ "M",\ "name":\ "process_name",)|
    \{\s*"\$schema":\ "[^"]*sarif[^"]*",.*"name":\ "raft-dissect"|
    <\?xml[^>]*>\s*<testsuites\ name="raft-dissect|
    \{"tag":\ "trace",\ "cluster":\ """
"""Matches the start of our HTML, trace, SARIF and JUnit files. CSV files are recognized by their header."""


class Output[R]:
    def __init__(self, writer: Callable[[R, Clock, TextIO], None], path: str | None, shows_all: bool = False) -> None:
        self.writer = writer
        self.path = path
        """None means standard output."""
        self.shows_all = shows_all
        """Whether the output includes every server, regardless of `--server`."""

    def write(self, result: R, clock: Clock) -> None:
        if self.path is None:
            self.writer(result, clock, sys.stdout)
            return
        with whole_file(self.path) as file:
            self.writer(result, clock, file)


def add_force(command: argparse.ArgumentParser | argparse._ArgumentGroup) -> None:
    """Add `--force`."""
    command.add_argument(
        "--force", action="store_true", help="overwrite files not created by raft-dissect (never captures)"
    )


def path_of(file: str) -> str | None:
    """Return the path in an output option, or None for standard output."""
    return None if file == "-" else file


@contextmanager
def whole_file(path: str) -> Iterator[TextIO]:
    """Open a text file that atomically replaces `path` once it is complete. An OSError names the path."""
    try:
        with _via_temporary(path) as file:
            yield file
    except OSError as error:
        if isinstance(error, BrokenPipeError):
            raise
        raise OSError(error.errno, error.strerror or str(error), path) from error


@contextmanager
def _via_temporary(path: str) -> Iterator[TextIO]:
    target = os.path.realpath(path)
    folder, name = os.path.split(target)
    status = os.stat(target) if os.path.exists(target) else None
    if (status is not None and not stat.S_ISREG(status.st_mode)) or not os.access(folder, os.W_OK):
        with open(target, "w", encoding="utf-8", newline="") as file:  # a device, or no temporary file is possible
            yield file
        return
    from tempfile import mkstemp  # imported lazily: start-up time

    descriptor, temporary = mkstemp(dir=folder, prefix=f".{name}.")
    try:
        with open(descriptor, "w", encoding="utf-8", newline="") as file:
            yield file
        os.chmod(temporary, _mode() if status is None else stat.S_IMODE(status.st_mode))
        os.replace(temporary, target)
    except BaseException:
        with suppress(OSError):
            os.unlink(temporary)
        raise


def _mode() -> int:
    """Return the permissions that the umask gives a new file."""
    mask = os.umask(0o077)
    os.umask(mask)
    return 0o666 & ~mask


def check_targets(paths: Iterable[str | None], options: argparse.Namespace) -> None:
    """Exit if an output would overwrite a capture, another program's file or another output.

    Called before the analysis, so that errors are reported without delay. Raises OSError if a folder does not exist.
    """
    seen: dict[str, str] = {}
    for path in paths:
        if path is None:
            continue
        os.stat(os.path.dirname(path) or os.curdir)
        real = os.path.realpath(path)
        if real in seen and (os.path.isfile(real) or not os.path.exists(real)):
            names = path if path == seen[real] else f"{seen[real]} and {path}"
            usage(f"two outputs would be written to the same file: {names}")
        seen[real] = path
        _check_target(path, options.files, force=options.force)


def _check_target(path: str, captures: Sequence[str], *, force: bool) -> None:
    if not os.path.isfile(path):
        return
    with open(path, "rb") as file:
        head = file.read(_HEAD_BYTES)
    if reader_class(head[:HEAD_SIZE]) or any(
        os.path.exists(name) and os.path.samefile(path, name) for name in captures
    ):
        usage(f"{path} is a capture, and captures are never overwritten")
    if head and not force and not _is_ours(head) and not _is_our_parquet(path):
        usage(f"{path} exists and was not created by raft-dissect; use --force to overwrite it")


def _is_our_parquet(path: str) -> bool:
    with open(path, "rb") as file:
        file.seek(max(os.path.getsize(path) - _FOOTER, 0))
        footer = file.read()
    return footer.endswith(b"PAR1") and PARQUET_KEY.encode() in footer


def _is_ours(head: bytes) -> bool:
    from raft_dissect.report.tables import TABLES  # imported lazily: start-up time

    columns = head.partition(b"\n")[0].decode(errors="replace").rstrip("\r").split(",")
    is_table = len(columns) > 2 and any(
        columns[0] in ("cluster", *table) and {*columns[1:3]} <= {*table} for table in TABLES.values()
    )
    return is_table or re.match(_OURS, head) is not None


def write_private(path: str, parts: Iterable[bytes], owner: tuple[int, int] | None = None) -> None:
    """Atomically create a file with mode 0600. Raises FileExistsError if the path exists.

    `owner` is the user id and group id to give it to.
    """
    from tempfile import NamedTemporaryFile  # imported lazily: start-up time

    with NamedTemporaryFile(dir=os.path.dirname(path) or os.curdir) as file:
        file.writelines(parts)
        file.flush()
        os.link(file.name, path)
        if owner is not None:
            with suppress(OSError):  # some file systems have no owners
                os.fchown(file.fileno(), *owner)
