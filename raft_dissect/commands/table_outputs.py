"""The options `--csv` and `--parquet`, which write a command's result as typed tables."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Any

from raft_dissect.commands.arguments import add_json
from raft_dissect.commands.exits import MISSING, complain
from raft_dissect.commands.outputs import PARQUET_KEY, add_force, check_targets, whole_file

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterable

    from raft_dissect.commands.arguments import Options
    from raft_dissect.commands.run import Run
    from raft_dissect.report.tabular.schema import Schema, Table

_BLOCK = 500
"""Lines per write when the input is a complete file."""


def add_csv(formats: Options) -> None:
    formats.add_argument("--csv", action="store_true", help="print CSV instead of text")


def add_parquet(formats: Options, written: str) -> None:
    """Add `--parquet`; `written` describes its files in the help."""
    formats.add_argument("--parquet", metavar="DIR", help=f"write {written} (requires pyarrow)")


def add_table_formats(command: argparse.ArgumentParser, table: str) -> None:
    """Add the mutually exclusive `--json`, `--csv` and `--parquet` to a command whose result is one table."""
    formats = command.add_mutually_exclusive_group()
    add_json(formats)
    add_csv(formats)
    add_parquet(formats, f"DIR/{table}.parquet instead of text")
    add_force(command)


def prepare_parquet(options: argparse.Namespace, tables: Iterable[str]) -> None:
    """Create the folder of `--parquet`. Exit early if pyarrow is missing or a file must not be overwritten."""
    if options.parquet is None:
        return
    from raft_dissect.report.tabular.records import require_pyarrow  # imported lazily: start-up time

    try:
        require_pyarrow()
    except ImportError as error:
        raise SystemExit(complain(f"--parquet: {error}", MISSING)) from None
    os.makedirs(options.parquet, exist_ok=True)
    check_targets([_path(options, table) for table in tables], options)


def export_table(options: argparse.Namespace, run: Run, name: str, table: Table) -> None:
    """Write a table to the `--parquet` directory, or print it as CSV if that option is not set."""
    if options.parquet is not None:
        from raft_dissect.report.tabular.arrow import arrow_batches  # imported lazily: start-up time

        export_batches(options, name, table.schema, arrow_batches(table))
        return
    from raft_dissect.commands.message_filter import Printer
    from raft_dissect.report.as_csv import csv_lines
    from raft_dissect.report.times import Clock

    with Printer(_BLOCK if run.reads_files else 1) as printer:
        for line in csv_lines(table, Clock(options.tz)):
            printer.print(line)


def export_batches(options: argparse.Namespace, name: str, schema: Schema, batches: Iterable[Any]) -> None:
    """Write Arrow batches into the folder of `--parquet`."""
    from raft_dissect.report.tabular.arrow import write_parquet  # imported lazily: start-up time

    with whole_file(_path(options, name)) as file:
        write_parquet(file.buffer, schema, batches, {PARQUET_KEY: name})


def _path(options: argparse.Namespace, table: str) -> str:
    return os.path.join(options.parquet, f"{table}.parquet")
