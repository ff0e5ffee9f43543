"""The command `disk`: reads data directories, and predicts whether their servers will start."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from raft_dissect.commands.arguments import add_json
from raft_dissect.commands.exits import FAILED, FINE, HEALTH, ignore_broken_pipe

if TYPE_CHECKING:
    import argparse

    from raft_dissect.commands.arguments import Commands

_EXIT_CODES = {"sound": FINE, "damaged": FAILED, "unknown": HEALTH["unknown"]}


def add(commands: Commands) -> None:
    summary = "whether a server will start from its data directory, and which member has the newest log"
    command = commands.add_parser("disk", help=summary, description=f"Print {summary}. Nothing is changed.")
    command.set_defaults(run=run)
    command.add_argument(
        "paths",
        nargs="*",
        metavar="DIR",
        help='a Raft data directory, a folder above one or several, or a tar archive ("-" is standard input) '
        "(default: the directories on this host)",
    )
    command.add_argument(
        "--library",
        choices=("raft", "dqlite", "cowsql"),
        help="the Raft library to assume: canonical/raft, the one built into dqlite, or cowsql/raft as in Incus "
        "(default: inferred from the files and the path)",
    )
    add_json(command)


def run(options: argparse.Namespace) -> int:
    from raft_dissect.commands.run import screen  # imported lazily: start-up time
    from raft_dissect.disk.analysis import analyze_directories
    from raft_dissect.report.disk import disk_record, disk_text

    report = analyze_directories(options.paths, options.library)
    with ignore_broken_pipe():
        print(json.dumps(disk_record(report), indent=2) if options.json else "\n".join(disk_text(report, *screen())))
    return _EXIT_CODES[report.state]
