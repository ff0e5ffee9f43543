"""The options that several commands share, and the parsers that format the help."""

from __future__ import annotations

import argparse
import os
import stat
from contextlib import suppress
from datetime import UTC
from functools import partial
from typing import TYPE_CHECKING, Any, NoReturn

from raft_dissect import __version__
from raft_dissect.commands import argument_types
from raft_dissect.commands.exits import usage
from raft_dissect.commands.members import add_members
from raft_dissect.values.selection import Moment, Selection
from raft_dissect.wire import LAYOUTS

if TYPE_CHECKING:
    from collections.abc import Callable

    Commands = argparse._SubParsersAction[argparse.ArgumentParser]
    Options = argparse.ArgumentParser | argparse._ArgumentGroup

_EPILOG = """\
FILE is a pcap or pcapng file, plain or compressed (gzip, xz, bzip2, zstd, lz4). Several files are merged into one
capture: parts of a rotation, or several capture points of one cluster."""


_INPUT_OPTIONS = ("members", "tls_keys")
"""The options that name an input file."""


class CommandParser(argparse.ArgumentParser):
    """A parser that reports unknown arguments with the command's usage line instead of the top-level one."""

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> tuple[Any, list[str]]:
        found, unknown = super().parse_known_args(args, namespace)
        if unknown:
            self.error(f"unrecognized arguments: {' '.join(unknown)}")
        for name in _INPUT_OPTIONS:
            if getattr(found, name, None) == "-":
                setattr(found, name, "/dev/stdin")
        _check_pipes(found)
        return found, unknown

    def format_help(self, formatter: argparse.HelpFormatter | None = None) -> str:
        from raft_dissect.commands.guide import (
            examples_text,
            exit_codes_text,
        )  # imported lazily: start-up time

        command = self.prog.split()[-1]
        return super().format_help(formatter) + exit_codes_text(command, _help_width()) + examples_text(command)


def _check_pipes(options: argparse.Namespace) -> None:
    """Exit if two inputs are the same pipe. The first would consume it, and the second would seem empty."""
    named = (*getattr(options, "files", ()), *(getattr(options, name, None) for name in _INPUT_OPTIONS))
    seen: dict[tuple[int, int], str] = {}
    for path in filter(None, named):
        with suppress(OSError, ValueError):  # opening it reports the error
            status = os.fstat(0) if path == "-" else os.stat(path)
            first = seen.get((status.st_dev, status.st_ino))
            if stat.S_ISFIFO(status.st_mode) and first is not None and (first, path) != ("-", "-"):
                usage(f"{first} and {path} are the same pipe, which can be read only once")
            seen[status.st_dev, status.st_ino] = path


def _help_width() -> int:
    from shutil import get_terminal_size

    return max(get_terminal_size().columns - 2, 40)


class ProgramParser(argparse.ArgumentParser):
    """The top-level parser, whose help groups the commands by task."""

    def format_help(self, formatter: argparse.HelpFormatter | None = None) -> str:
        from raft_dissect.commands.guide import commands_text, examples_text  # imported lazily: start-up time
        from raft_dissect.commands.interface import summaries_of

        return super().format_help(formatter) + commands_text(summaries_of(self), _help_width()) + examples_text("")

    def error(self, message: str) -> NoReturn:
        super().error(f"{message}; see `{self.prog} --help`")


class Version(argparse.Action):
    """Prints the version, and whether the hot path is compiled."""

    def __call__(self, parser: argparse.ArgumentParser, *_: object) -> NoReturn:
        from raft_dissect.form import describe, module_names  # imported lazily: start-up time

        print(f"raft-dissect {__version__} ({describe(module_names())})")
        parser.exit()


def add_command(
    commands: Commands, name: str, summary: str, run: Callable[[argparse.Namespace], int], *, needs_files: bool = True
) -> argparse.ArgumentParser:
    """Add a command that reads capture files, with the options common to all such commands."""
    command = commands.add_parser(name, help=summary, description=f"Print {summary}.", epilog=_EPILOG)
    command.set_defaults(run=run)
    nargs = "+" if needs_files else "*"
    command.add_argument("files", nargs=nargs, metavar="FILE", help='capture files; "-" is standard input')
    add_reading(command)
    command.add_argument(
        "--follow",
        action="store_true",
        help="keep reading one uncompressed FILE as it grows, until it is removed or Ctrl-C is pressed",
    )
    command.add_argument(
        "--via-tshark",
        action="store_true",
        help="unwrap unsupported link types and tunnels with tshark (default: only if the first packets need it)",
    )
    command.add_argument("--no-progress", action="store_true", help="do not show progress on standard error")
    command.add_argument("--quiet", action="store_true", help="print only errors on standard error")
    return command


def add_reading(command: argparse.ArgumentParser, *, decrypts: bool = True) -> None:
    """Add the options that control decoding, the time zone and server names.

    Without `decrypts`, `--tls-keys` is hidden but still parsed, so that the command can explain why it is refused.
    """
    command.add_argument(
        "--port",
        action="extend",
        type=argument_types.ports,
        metavar="N[,N|-N]",
        help="TCP ports that carry Raft, such as 9001-9003 (default: detect Raft by content)",
    )
    command.add_argument(
        "--layout",
        choices=[layout.label for layout in LAYOUTS],
        metavar="LABEL",
        help="wire format version to assume when a message is ambiguous",
    )
    command.add_argument(
        "--tls-keys",
        metavar="FILE",
        help="decrypt TLS with this key log (SSLKEYLOGFILE); requires tshark. Keys embedded in a pcapng file are used "
        "automatically"
        if decrypts
        else argparse.SUPPRESS,
    )
    command.add_argument(
        "--tz",
        type=argument_types.zone,
        default=UTC,
        metavar="ZONE",
        help="time zone for input and output, such as Europe/Rome or +01:00 (default: UTC)",
    )
    command.add_argument(
        "--name",
        action="extend",
        type=argument_types.named_servers,
        default=[],
        metavar="ID=NAME[,...]",
        help="name the server with this id, host or address; comma-separated, repeatable",
    )
    add_members(command)


def add_json(command: Options) -> None:
    command.add_argument("--json", action="store_true", help="print JSON instead of text")


def add_selection(command: argparse.ArgumentParser) -> None:
    """Add the filters for Raft messages."""
    filters = command.add_argument_group("filters")
    add_server(filters, "only messages sent or received by this server")
    _add_peer(filters, "only messages with this server at the other end")
    filters.add_argument(
        "--term",
        action="extend",
        type=argument_types.terms,
        default=[],
        metavar="N[-M]",
        help="only these terms, such as 3, 3-5 or 3-; comma-separated",
    )
    add_period(filters)
    filters.add_argument(
        "--type",
        action="extend",
        type=argument_types.kinds,
        default=[],
        metavar="NAME[,NAME]",
        help="only these message types or diagnostics, such as RequestVote or gap; comma-separated",
    )


def add_statement_selection(command: argparse.ArgumentParser) -> None:
    """Add the filters for SQL statements."""
    filters = command.add_argument_group("filters")
    add_server(filters, "only statements of this client or server")
    _add_peer(filters, "only statements with this client or server at the other end")
    add_period(filters)
    command.set_defaults(term=[], type=[])


def add_server(filters: Options, text: str) -> None:
    """Add `--server`; `text` describes what it filters."""
    text += " (id, host, address or name); comma-separated"
    filters.add_argument(
        "--server", action="extend", type=argument_types.names, default=[], metavar="ID[,ID]", help=text
    )


def _add_peer(filters: Options, text: str) -> None:
    filters.add_argument("--peer", action="extend", type=argument_types.names, default=[], metavar="ID[,ID]", help=text)


def add_period(filters: Options) -> None:
    """Add `--from` and `--to`."""
    filters.add_argument(
        "--from",
        dest="begin",
        metavar="TIME",
        help="start at this time: 2026-11-23T04:46:26.2, 04:46:26.2, or seconds since the capture start or the epoch",
    )
    filters.add_argument("--to", dest="end", metavar="TIME", help="end before this time")


def selection_of(options: argparse.Namespace) -> Selection:
    """Build the message filter from the options, resolving any server names defined by `--name`."""
    begin, end = period_of(options)
    by_name = {name: server for server, name in options.name}
    servers, peers = ([by_name.get(name, name) for name in names] for names in (options.server, options.peer))
    return Selection(servers, peers, options.term, begin, end, options.type)


def period_of(options: argparse.Namespace) -> tuple[Moment | None, Moment | None]:
    """Parse `--from` and `--to`."""
    begin, end = (None if text is None else moment_of(text, options) for text in (options.begin, options.end))
    return begin, end


def _last_time(options: argparse.Namespace) -> int | None:
    from raft_dissect.capture.reader import last_time  # imported lazily: start-up time

    return None if options.follow else last_time(options.files)


def moment_of(text: str, options: argparse.Namespace) -> Moment:
    """Parse the time given in an option. Exits with code 2 if the time is invalid."""
    try:
        return Moment(text, options.tz, partial(_last_time, options))
    except ValueError as error:
        usage(str(error))
