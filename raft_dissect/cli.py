"""The entry point: parses the arguments, runs a command from `commands/`, and maps errors to exit codes."""

from __future__ import annotations

import atexit
import gc
import os
import re
import sys
from importlib import import_module
from io import TextIOWrapper
from itertools import pairwise
from typing import TYPE_CHECKING

from raft_dissect.commands.exits import USAGE, usage

if TYPE_CHECKING:
    from argparse import ArgumentParser
    from collections.abc import Collection, Sequence

_GC_THRESHOLD = 50_000
"""Threshold of the garbage collector, in allocations.

Modules and analysis state have few reference cycles, and the default threshold costs up to a quarter of the run time.
"""
_COMMANDS = (
    "messages",
    "events",
    "report",
    "health",
    "disk",
    "audit",
    "explain",
    "ladder",
    "sql",
    "databases",
    "anonymize",
    "live",
    "record",
    "wireshark",
)
"""Each command has a module of the same name in `commands/`, and a description with examples in `commands/guide.py`."""
_NEGATIVE_OFFSET = r"-\d\d?:?\d*"
_EMPTY_OPTION = re.compile(r"--[\w-]+=")


def main(arguments: Sequence[str] | None = None) -> int:
    given = sys.argv[1:] if arguments is None else arguments
    # Checked before parsing, which may fail. Like argparse, this accepts abbreviations.
    if any(argument.startswith("--nag") and "--nagios".startswith(argument) for argument in given):
        from raft_dissect.commands.nagios import run_as_plugin

        return run_as_plugin(lambda: _guarded(given))
    return _guarded(given)


def _guarded(arguments: Sequence[str]) -> int:
    try:
        return _run(arguments)
    except KeyboardInterrupt:
        return 130
    except Exception as error:
        from raft_dissect.commands.exits import internal_error

        return internal_error(error)


def _run(arguments: Sequence[str]) -> int:
    gc.set_threshold(_GC_THRESHOLD)
    atexit.register(gc.freeze)  # the interpreter's last collections would only free memory that the exit frees anyway
    # Imported here and in `_parser`, so that Ctrl-C is handled during the imports, which dominate a short run.
    from raft_dissect.capture import CaptureError
    from raft_dissect.capture.errors import UnavailableError
    from raft_dissect.commands.exits import FINE, MISSING, complain, drop_output, unavailable

    if sys.stderr is None:
        sys.stderr = open(os.devnull, "w")  # noqa: SIM115 - stays open until exit
    if sys.stdout is None:
        return complain("standard output is closed", MISSING)
    for output in (sys.stdout, sys.stderr):
        if isinstance(output, TextIOWrapper):
            output.reconfigure(errors="backslashreplace")  # file names may not be encodable
    try:
        code = _dispatch(arguments)
        sys.stdout.flush()
    except UnavailableError as error:
        return unavailable(error)
    except CaptureError as error:
        return complain(str(error))
    except BrokenPipeError:
        drop_output()  # the reader, such as `head`, has exited
        return FINE
    except KeyboardInterrupt:
        drop_output()  # the reader may have been interrupted too
        raise
    except OSError as error:
        drop_output()
        name = f"{error.filename}: " if isinstance(error.filename, str) else ""
        return complain(f"cannot write output: {name}{error.strerror or error}", MISSING)
    return code


def _dispatch(arguments: Sequence[str]) -> int:
    """Parse the arguments, run the command, and return its exit code."""
    argv = normalized_argv(arguments, (*_COMMANDS, "completion"))
    parser = _parser(*argv[:1])
    try:
        options = parser.parse_args(argv)
    except SystemExit:
        sys.stdout.flush()  # the help may not have been written yet
        raise
    if not hasattr(options, "run"):
        parser.print_help(sys.stderr)
        return USAGE
    if hasattr(options, "layout") and any(map(os.path.isdir, getattr(options, "files", ()))):
        from raft_dissect.commands.bundle_input import open_bundles  # imported lazily: start-up time

        open_bundles(options)
    code: int = options.run(options)
    return code


def _parser(wanted: str | None = None) -> ArgumentParser:
    """Build the parser. If `wanted` names a command, add only that command, to avoid importing the others."""
    from argparse import SUPPRESS

    from raft_dissect.commands.arguments import CommandParser, ProgramParser, Version

    parser = ProgramParser(
        prog="raft-dissect",
        usage="%(prog)s [-h] [--version] COMMAND ...",
        description="Dissect and diagnose the Raft traffic of dqlite, cowsql, LXD, Incus, MicroK8s and Juju clusters.",
        color=False,  # argparse would colour only its own sections of the help
    )
    parser.add_argument(
        "--version", action=Version, nargs=0, help="show the version and whether it is compiled, and exit"
    )
    kind: type[ArgumentParser] = CommandParser
    commands = parser.add_subparsers(prog=parser.prog, help=SUPPRESS, metavar="COMMAND", parser_class=kind)
    for name in [wanted] if wanted in _COMMANDS else _COMMANDS:
        import_module(f"raft_dissect.commands.{name}").add(commands)
    if wanted not in _COMMANDS:
        from raft_dissect.commands import completion

        completion.add(commands, parser)
    return parser


def normalized_argv(arguments: Sequence[str], commands: Collection[str]) -> list[str]:
    """Insert the default command `report`, and protect a negative `--tz` offset from argparse.

    An empty argument exits with code 2, because it usually comes from an unset shell variable.
    """
    for before, argument in pairwise(["", *arguments]):
        if argument == "" or _EMPTY_OPTION.fullmatch(argument):
            name = argument.rstrip("=") or (before if before.startswith("-") else "an argument")
            usage(f"{name} is empty; is a shell variable unset?")
    found = [*arguments]
    if "--tz" in found[:-1] and re.fullmatch(_NEGATIVE_OFFSET, found[found.index("--tz") + 1]):
        at = found.index("--tz")
        found[at : at + 2] = [f"--tz={found[at + 1]}"]  # otherwise argparse takes it for an option
    if found and found[0] not in commands and _implies_report(found[0]):
        found.insert(0, "report")
    return found


def _implies_report(first: str) -> bool:
    """Whether the first argument is a file or a command option, which implies the default command `report`."""
    if first.startswith("-") and first != "-":
        return not any(option.startswith(first) for option in ("-h", "--help", "--version"))
    return first == "-" or "." in first or os.path.exists(first)
