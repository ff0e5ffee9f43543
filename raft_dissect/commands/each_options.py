"""The batch options of `audit` and `health`. They are implemented in `each.py`, which is imported lazily."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING

from raft_dissect.capture.source import is_pipe
from raft_dissect.commands.exits import usage

if TYPE_CHECKING:
    from collections.abc import Iterable


def add_each(command: argparse.ArgumentParser) -> None:
    many = command.add_argument_group("many captures")
    many.add_argument(
        "--each",
        action="store_true",
        help="treat each FILE, or folder of files, as a separate capture; print one row for each, worst first",
    )
    many.add_argument("--csv", action="store_true", help="with --each: print CSV instead of text")
    where = many.add_mutually_exclusive_group()
    where.add_argument("--jobs", type=_jobs, metavar="N", help="with --each: use N processes (default: 1)")
    where.add_argument(
        "--scheduler",
        metavar="ADDRESS",
        help="with --each: use this Dask cluster, whose workers must see the same paths",
    )


def wants_each(options: argparse.Namespace, excluded: Iterable[str]) -> bool:
    """Return whether `--each` is given. Exits on a usage error, such as `--each` with an `excluded` option."""
    if not options.each:
        if options.csv or options.jobs or options.scheduler:
            usage("--csv, --jobs and --scheduler require --each")
        return False
    for name in ("--follow", *excluded):
        if getattr(options, "seconds" if name == "--for" else name.removeprefix("--").replace("-", "_")):
            usage(f"--each cannot be combined with {name}")
    if options.csv and options.json:
        usage("--csv cannot be combined with --json")
    if not options.files or "-" in options.files:
        usage("--each requires files or folders, and cannot read standard input")
    if options.tls_keys and is_pipe(options.tls_keys) and (len(options.files) > 1 or options.scheduler):
        usage("--each reads --tls-keys once for each capture, so it must be a file and not a pipe")
    if options.scheduler and any(map(is_pipe, options.files)):
        usage("the workers of --scheduler cannot read a pipe; save the capture to a file")
    return True


def _jobs(text: str) -> int:
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"not a positive number: {text}")
    return int(text)
