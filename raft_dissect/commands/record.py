"""The `record` command: defines its options, and dispatches to the recorder or to one of its actions."""

from __future__ import annotations

import argparse
import re
import shlex
from typing import TYPE_CHECKING

from raft_dissect.commands.arguments import add_reading
from raft_dissect.commands.capturing import add_sources
from raft_dissect.commands.exits import usage
from raft_dissect.commands.live import byte_size, metrics_address
from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    from raft_dissect.commands.arguments import Commands

DIRECTORY = "/var/lib/raft-dissect"
_DESCRIPTION = """\
Keep the last minutes of Raft traffic on disk, and save a bundle with a capture and reports for each incident.
Without -i or --process, the server on this host is detected."""
_EPILOG = """\
Exit codes: 0 success, 2 usage error, 3 no such interface, process or recording, 4 cannot write, or a permission is
missing, 70 internal error."""
_DURATION = re.compile(r"(\d{1,9}(?:\.\d+)?)([smhd]?)", re.ASCII)
_SECONDS = {"": 1, "s": 1, "m": 60, "h": 3600, "d": 86400}
_ONLY_WITH = {"last": "dump", "anonymize": "dump", "output": "dump", "json": "list"}


def add(commands: Commands) -> None:
    summary = "a flight recorder: keep recent traffic, and save each incident"
    command = commands.add_parser("record", help=summary, description=_DESCRIPTION, epilog=_EPILOG)
    command.set_defaults(run=run)
    command.add_argument(
        "action",
        nargs="?",
        choices=("list", "dump", "unit"),
        help="instead of recording: list the incidents, write the ring as a capture, or print a systemd unit that "
        "runs the recorder with the given options",
    )
    command.add_argument("--dir", default=DIRECTORY, help=f"the recorder's directory (default: {DIRECTORY})")
    add_sources(command)
    command.add_argument(
        "--clients", action="store_true", help="also capture the SQL statements of the server's clients"
    )
    add_reading(command, decrypts=False)
    command.add_argument(
        "--metrics",
        type=metrics_address,
        metavar="[ADDR]:PORT",
        help="serve Prometheus metrics (default ADDR: 127.0.0.1)",
    )
    _add_storage(command.add_argument_group("ring and incidents"))
    reading = command.add_argument_group("list and dump")
    reading.add_argument("--json", action="store_true", help="list: print JSON")
    reading.add_argument(
        "--last", type=_duration, metavar="TIME", help="dump: write only the most recent traffic, such as 5m"
    )
    reading.add_argument("--anonymize", action="store_true", help="dump: replace addresses and names with pseudonyms")
    reading.add_argument(
        "--output", metavar="FILE", help="dump: write FILE.pcapng or FILE.pcapng.gz (default: raft-TIME.pcapng.gz)"
    )


def _add_storage(group: argparse._ArgumentGroup) -> None:
    group.add_argument(
        "--keep",
        type=_duration,
        default="10m",
        metavar="TIME",
        help="how much recent traffic the ring buffer keeps (default: 10m)",
    )
    group.add_argument(
        "--max-size",
        type=byte_size,
        default="256M",
        metavar="SIZE",
        help="size limit of the directory; the ring buffer uses half (default: 256M)",
    )
    group.add_argument(
        "--max-incidents", type=_count, default=20, metavar="N", help="number of incident bundles to keep (default: 20)"
    )
    group.add_argument("--content", action="store_true", help="also store database pages and SQL values")
    group.add_argument(
        "--on-incident",
        type=_command,
        metavar="COMMAND",
        help="run COMMAND with the path of each new bundle, without a shell and without root",
    )


def run(options: argparse.Namespace) -> int:
    from raft_dissect.recorder.directory import MIN_SIZE  # imported lazily: start-up time

    for name, action in _ONLY_WITH.items():
        if getattr(options, name) and options.action != action:
            usage(f"--{name} requires `record {action}`")
    if options.max_size < MIN_SIZE:
        usage(f"--max-size must be at least {MIN_SIZE >> 20}M")
    if options.tls_keys is not None:
        usage("--tls-keys cannot be used: the ring soon loses the TLS handshakes; read the server with --process")
    if options.on_incident and options.user == "root":
        usage("--on-incident never runs as root; choose another --user")
    if options.action is None:
        from raft_dissect.commands.record_service import record

        return record(options)
    if options.action == "unit":
        from raft_dissect.commands.record_unit import print_unit

        return print_unit(options)
    from raft_dissect.commands import record_actions

    return record_actions.print_list(options) if options.action == "list" else record_actions.dump(options)


def _duration(text: str) -> int:
    """Parse a duration such as `90s` or `10m`, and return it in nanoseconds."""
    match = _DURATION.fullmatch(text)
    seconds = float(match[1]) * _SECONDS[match[2]] if match else 0
    if seconds < 1:
        raise argparse.ArgumentTypeError(f"not a duration of at least 1s, such as 90s, 10m or 2h: {text}")
    return round(seconds) * SECOND_NS


def _count(text: str) -> int:
    if not (text.isascii() and text.isdecimal() and int(text)):
        raise argparse.ArgumentTypeError(f"not a positive integer: {text}")
    return int(text)


def _command(text: str) -> list[str]:
    try:
        words = shlex.split(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(f"{str(error).lower()}: {text}") from None
    if not words:
        raise argparse.ArgumentTypeError("no program is named")
    return words
