"""The command `databases`: rebuilds the replicated SQLite databases."""

from __future__ import annotations

import json
import os
from typing import TYPE_CHECKING

from raft_dissect.commands.arguments import add_command, add_json, moment_of
from raft_dissect.commands.exits import MISSING, complain
from raft_dissect.commands.members import load_members
from raft_dissect.commands.outputs import write_private
from raft_dissect.commands.run import Run

if TYPE_CHECKING:
    import argparse
    from collections.abc import Sequence

    from raft_dissect.commands.arguments import Commands
    from raft_dissect.content import Content, Database


def add(commands: Commands) -> None:
    command = add_command(commands, "databases", "the databases that dqlite's servers replicate", run)
    add_json(command)
    command.add_argument(
        "--at", metavar="TIME", help="show the databases as of this time (same format as report --from)"
    )
    command.add_argument(
        "--extract",
        metavar="DIR",
        help="write each complete database into DIR, with mode 0600; creates DIR, and never overwrites a file",
    )


def run(options: argparse.Namespace) -> int:
    from raft_dissect.content import ContentBuilder  # imported lazily: start-up time
    from raft_dissect.report.databases import database_records, databases_text

    load_members(options)
    at = moment_of(options.at, options) if options.at else None
    if options.extract is not None and not os.path.isdir(options.extract):
        os.mkdir(options.extract)
    run: Run  # assigned below; the builder reads its start time only after the first packet
    builder = ContentBuilder((lambda time_ns: time_ns > at.nanoseconds(run.begin_ns)) if at is not None else None)
    run = Run(options, analyzes=True, **builder.reading)
    for batch in run.batches():
        builder.feed(batch)
    contents = builder.contents()
    written = {} if options.extract is None else _extract(contents, options.extract)
    if options.json:
        for record in database_records(contents, written, run.files if len(run.files) > 1 else (), run.clock):
            print(json.dumps(record))
    else:
        for line in databases_text(contents, written, run.clock, run.style, run.width):
            print(line)
    found = [database for content in contents if content is not None for database in content.databases]
    if not contents:
        run.explain_empty_output(0)
    elif not any(contents):
        run.remark("no databases found: no entry is known to be committed by that time")
    elif not found:
        run.remark("no databases found: the captured entries contain no database pages")
    code = run.finish()
    existing = sum(not database.is_deleted for database in found)
    return code or (MISSING if options.extract is not None and len(written) < existing else code)


def _extract(contents: Sequence[Content | None], folder: str) -> dict[tuple[int, str], str]:
    """Write the complete databases, and return their paths by cluster and name."""
    written = {}
    for number, content in enumerate(contents):
        for database in content.databases if content is not None else ():
            cluster = f"{number + 1}-" if len(contents) > 1 else ""
            path = os.path.join(folder, cluster + _file_name(database))
            if not database.is_deleted and _write(database, path):
                written[number, database.name] = path
    return written


def _write(database: Database, path: str) -> bool:
    """Write a database and return True, or report why it cannot be written."""
    from raft_dissect.report.databases import state  # imported lazily: start-up time

    if not database.is_whole:
        complain(f"{database.name} was not extracted: {state(database)}")
    elif os.path.lexists(path):
        complain(f"{path} already exists, and was not overwritten")
    else:
        try:
            write_private(path, database.content())
        except OSError as error:
            complain(f"{database.name} was not extracted: {error.strerror}")
        else:
            return True
    return False


def _file_name(database: Database) -> str:
    """Percent-encode a database name, so that it cannot escape the output folder."""
    from urllib.parse import quote  # imported lazily: start-up time

    name = quote(database.name, safe=" +,=@")
    return name.replace(".", "%2E") if name in (".", "..") else name
