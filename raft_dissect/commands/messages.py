"""The command `messages`: one line for each message."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.commands.arguments import add_command, add_selection, selection_of
from raft_dissect.commands.members import load_members
from raft_dissect.commands.message_filter import MessageFilter, Printer
from raft_dissect.commands.run import Run
from raft_dissect.commands.table_outputs import add_table_formats, export_batches, export_table, prepare_parquet

if TYPE_CHECKING:
    import argparse

    from raft_dissect.commands.arguments import Commands
    from raft_dissect.report.records import MessageRecords
    from raft_dissect.values.selection import Selection

_BLOCK = 500
"""Lines per write when the input is a complete file."""


def add(commands: Commands) -> None:
    command = add_command(commands, "messages", "one line for each RPC message", run)
    add_table_formats(command, "messages")
    command.add_argument("--hash", action="store_true", help="with --json: add the SHA-256 of each payload")
    add_selection(command)


def run(options: argparse.Namespace) -> int:
    from raft_dissect.report.records import MessageRecords
    from raft_dissect.report.text.lines import MessageLines  # imported lazily: start-up time

    load_members(options)
    selection = selection_of(options)
    prepare_parquet(options, ["messages"])
    run = Run(options, hash_payload=options.hash and options.json, prints_lines=options.parquet is None)
    records = MessageRecords(run.files, run.clock)
    if options.csv or options.parquet is not None:
        _export(options, run, records, selection)
        return run.finish()
    lines = MessageLines(records.identities, run.names, run.clock, run.style, run.width, several=len(run.files) > 1)
    line = records.line if options.json else lines.line
    matching = MessageFilter(selection, run, records)
    with Printer(_BLOCK if run.reads_files else 1) as printer:
        for event in matching.events():
            if matching.chosen == 1 and not options.json:
                printer.print(lines.head(event))
            printer.print(line(event))
    matching.explain_empty_output()
    return run.finish()


def _export(options: argparse.Namespace, run: Run, records: MessageRecords, selection: Selection) -> None:
    from raft_dissect.report.tabular.messages import MESSAGES, message_table  # imported lazily: start-up time

    if options.csv or any(selection):
        matching = MessageFilter(selection, run, records)
        export_table(options, run, "messages", message_table(matching.events(), records, run.files))
        matching.explain_empty_output()
        return
    from raft_dissect.report.tabular.message_columns import message_batches

    export_batches(options, "messages", MESSAGES, message_batches(run.batches(), records, run.files))
    if not run.dissection.statistics.streams["raft"]:
        run.explain_empty_output(0)
