"""The command `sql`: the statements that dqlite clients executed."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from raft_dissect.commands.argument_types import count
from raft_dissect.commands.arguments import add_command, add_statement_selection, selection_of
from raft_dissect.commands.exits import usage
from raft_dissect.commands.members import load_members
from raft_dissect.commands.message_filter import Printer
from raft_dissect.commands.run import Run
from raft_dissect.commands.table_outputs import add_table_formats, export_table, prepare_parquet

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterable

    from raft_dissect.clients import Statement
    from raft_dissect.commands.arguments import Commands
    from raft_dissect.values.clients import ClientGap

_TOP = 20
"""Default of `--limit`."""
_KEPT_ROWS = 10
"""Result rows per query that `--values` shows."""
_BLOCK = 500
"""Lines per write when the input is a complete file."""


def add(commands: Commands) -> None:
    command = add_command(commands, "sql", "one line for each SQL statement that clients sent", run)
    command.add_argument(
        "--top", action="store_true", help="group statements that differ only in their values, sorted by total time"
    )
    command.add_argument(
        "--limit",
        type=count,
        default=_TOP,
        metavar="N",
        help=f"with --top: show at most N groups, or all with 0 (default: {_TOP})",
    )
    command.add_argument(
        "--values",
        action="store_true",
        help="show database content: literals, parameters and the first result rows",
    )
    add_table_formats(command, "statements")
    add_statement_selection(command)


def run(options: argparse.Namespace) -> int:
    from raft_dissect.commands.statements import Statements  # imported lazily: start-up time

    if options.top and options.parquet is not None:
        usage("--parquet writes individual statements, and cannot be combined with --top")
    load_members(options)
    prepare_parquet(options, ["statements"])
    run = Run(options, prints_lines=not (options.top or options.parquet), clients=True)
    statements = Statements(run, selection_of(options), _KEPT_ROWS if options.values else 0)
    if options.top:
        _print_top(options, run, statements)
    elif options.parquet is not None:
        _write_parquet(options, run, statements)
    else:
        _print_each(options, run, statements)
    statements.explain_empty_output()
    return run.finish()


def _write_parquet(options: argparse.Namespace, run: Run, statements: Iterable[Statement | ClientGap]) -> None:
    from raft_dissect.clients import Statement  # imported lazily: start-up time
    from raft_dissect.report.tabular.statements import statement_table

    found = (item for item in statements if isinstance(item, Statement))
    export_table(options, run, "statements", statement_table(found, run.files, run.clock, values=options.values))


def _print_each(options: argparse.Namespace, run: Run, statements: Iterable[Statement | ClientGap]) -> None:
    from raft_dissect.clients import Statement  # imported lazily: start-up time
    from raft_dissect.report.clients.keys import ClientRecords, csv_line
    from raft_dissect.report.clients.text import StatementLines

    records = ClientRecords(run.files, run.clock, values=options.values)
    lines = StatementLines(
        run.names, run.clock, run.style, run.width, several=len(run.files) > 1, values=options.values
    )
    head = csv_line(records.names) if options.csv else None if options.json else lines.head()
    is_unbounded = options.values and options.json  # values are not truncated, so lines can be huge
    with Printer(_BLOCK if run.reads_files and not is_unbounded else 1) as printer:
        for item in statements:
            if head is not None:
                printer.print(head)
                head = None
            if not isinstance(item, Statement):
                if not (options.json or options.csv):
                    printer.print(lines.gap(item))
            elif options.json:
                printer.print(json.dumps(records.statement(item)))
            elif options.csv:
                printer.print(csv_line(records.statement(item).values()))
            else:
                printer.print(lines.line(item))


def _print_top(options: argparse.Namespace, run: Run, statements: Iterable[Statement | ClientGap]) -> None:
    from raft_dissect.clients import Statement  # imported lazily: start-up time
    from raft_dissect.clients.groups import Groups
    from raft_dissect.report.clients.keys import GROUP, csv_line, group_record
    from raft_dissect.report.clients.text import top_lines, waited_for

    groups = Groups()
    for item in statements:
        if isinstance(item, Statement):
            groups.add(item)
    found = groups.by_time()
    shown = found[: options.limit or None]
    if options.json:
        print(json.dumps([group_record(group) for group in shown], indent=2))
    elif options.csv:
        print(csv_line(GROUP))
        for group in shown:
            print(csv_line(group_record(group).values()))
    elif found:
        for line in (*top_lines(found, options.limit, run.style, run.width), *waited_for(groups, run.names, run.width)):
            print(line)
