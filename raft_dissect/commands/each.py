"""`audit --each` and `health --each`: one row for each of many captures, the worst first."""

from __future__ import annotations

import json
import os
import shutil
import sys
from collections import Counter
from contextlib import closing
from functools import partial
from typing import TYPE_CHECKING, Any

from raft_dissect.checks import executors, rows
from raft_dissect.commands.exits import DAMAGED, FAILED, FINE, HEALTH, INTERNAL_ERROR, MISSING, ignore_broken_pipe
from raft_dissect.commands.members import load_members
from raft_dissect.commands.run import screen
from raft_dissect.report.server_ids import with_id_strings
from raft_dissect.report.tabular.schema import Table, row_of
from raft_dissect.report.text.terminal import table
from raft_dissect.util.units import counted

if TYPE_CHECKING:
    import argparse
    from collections.abc import Callable, Collection, Iterator, Sequence

    from raft_dissect.checks.rows import Checked
    from raft_dissect.report.tabular.schema import Schema

Record = dict[str, Any]

_PROBLEMS = {"damaged": DAMAGED, "unavailable": MISSING, "internal": INTERNAL_ERROR}
_CODES = (FAILED, HEALTH["no_leader"], INTERNAL_ERROR, MISSING, DAMAGED, HEALTH["unknown"], HEALTH["degraded"], FINE)
"""Exit codes, ordered from worst to best."""
_RESULTS = ("violation", "suspect", "warning", "unreadable", "no_raft", "note", "ok")
_STATES = ("no_leader", "unreadable", "unknown", "degraded", "healthy")
_BAR = 30
"""Characters of the progress bar."""


def audit_each(options: argparse.Namespace, off: Collection[str]) -> int:
    """Audit each capture, skipping the rules in `off`, and return the worst exit code."""

    def exit_code(checked: Checked) -> int:
        if checked.problem is not None and not checked.fails:
            return _PROBLEMS[checked.problem.kind]
        return FAILED if checked.fails or (options.require_raft and not checked.values["messages"]) else FINE

    reading = {**_reading(options), "members": load_members(options)}
    check = partial(rows.audit_row, reading=reading, off=off, fail_on=options.fail_on)
    records = _records(options, check, rows.AUDIT, exit_code)
    records.sort(key=lambda row: (*_rank(row, "result", _RESULTS), -(row["violations"] or 0), row["capture"]))
    _print(options, records, rows.AUDIT, list(rows.AUDIT))
    return int(records[0]["exit_code"])


def health_each(options: argparse.Namespace) -> int:
    """Check the health of each capture, and return the worst exit code."""

    def exit_code(checked: Checked) -> int:
        return HEALTH[checked.values["state"]] if checked.problem is None else _PROBLEMS[checked.problem.kind]

    reading = {**_reading(options), "members": load_members(options)}
    check = partial(
        rows.health_row, reading=reading, servers=options.servers, zone=options.tz, names=dict(options.name)
    )
    records = _records(options, check, rows.HEALTH, exit_code)
    records.sort(key=lambda row: (*_rank(row, "state", _STATES), row["capture"]))
    _print(options, records, rows.HEALTH, ["summary"])
    return int(records[0]["exit_code"])


def _reading(options: argparse.Namespace) -> dict[str, Any]:
    keys = options.tls_keys and os.path.abspath(options.tls_keys)
    return {"ports": options.port, "layout": options.layout, "tls_keys": keys, "via_tshark": options.via_tshark or None}


def _rank(record: Record, key: str, worst_first: Sequence[str]) -> tuple[int, int]:
    return _CODES.index(record["exit_code"]), worst_first.index(record[key])


def _records(
    options: argparse.Namespace,
    check: Callable[[Sequence[str]], Checked],
    schema: Schema,
    exit_code: Callable[[Checked], int],
) -> list[Record]:
    """Return one record per capture. If a capture yields no result, its first schema column is `unreadable`."""
    empty = {**dict.fromkeys(schema), next(iter(schema)): "unreadable"}
    return [
        {
            "capture": options.files[position],
            **(checked.values or empty),
            "error": checked.problem and checked.problem.text,
            "exit_code": exit_code(checked),
        }
        for position, checked in _results(options, partial(rows.check_capture, check))
    ]


def _results(options: argparse.Namespace, check: Callable[[str], Checked]) -> Iterator[tuple[int, Checked]]:
    paths = [os.path.abspath(path) for path in options.files]  # Dask workers have a different working directory
    if options.scheduler is not None:
        results = executors.on_dask(check, paths, options.scheduler)
    elif (options.jobs or 1) > 1:
        results = executors.in_pool(check, paths, options.jobs)
    else:
        results = executors.in_loop(check, paths)
    with closing(results):
        if not sys.stderr.isatty() or options.quiet or options.no_progress:
            yield from results
            return
        try:
            _show_progress(0, len(paths))
            for done, result in enumerate(results, start=1):
                _show_progress(done, len(paths))
                yield result
        finally:
            print("\r\x1b[K", end="", file=sys.stderr, flush=True)


def _show_progress(done: int, total: int) -> None:
    line = f"{done:>{len(f'{total:,}')},}/{total:,} captures [{'#' * (_BAR * done // total):<{_BAR}}]"
    print(f"\r{line[: shutil.get_terminal_size().columns - 1]}", end="", file=sys.stderr, flush=True)


def _print(options: argparse.Namespace, records: Sequence[Record], schema: Schema, shown: Sequence[str]) -> None:
    """Print the records; `shown` lists the columns to include in the text table."""
    lines: Iterator[str]
    if options.json:
        lines = (json.dumps(with_id_strings(record, "leader")) for record in records)
    elif options.csv:
        from raft_dissect.report.as_csv import csv_lines
        from raft_dissect.report.times import Clock

        whole: Schema = {"capture": "text", **schema, "error": "text", "exit_code": "int"}
        lines = csv_lines(Table(whole, (row_of(whole, record) for record in records)), Clock())
    else:
        lines = _text(records, schema, shown)
    with ignore_broken_pipe():
        for line in lines:
            print(line)


def _text(records: Sequence[Record], schema: Schema, shown: Sequence[str]) -> Iterator[str]:
    """Yield the table, untruncated so that paths can be copied. Errors are appended to the last column."""
    head, outcome = ["capture", *shown], next(iter(schema))
    body = []
    for record in records:
        *cells, last = (_cell(record[name]) for name in head)
        error = record["error"] and f"error: {record['error']}"
        body.append([*cells, "; ".join(filter(None, (last, error)))])
    numbers = frozenset(column for column, name in enumerate(head) if schema.get(name) == "int")
    yield from table(head, body, screen()[0], numbers, has_pairs=False)
    totals = Counter(record[outcome].replace("_", " ") for record in records)
    yield ""
    yield f"{counted(len(records), 'capture')}: {', '.join(f'{count:,} {name}' for name, count in totals.items())}"


def _cell(value: object) -> str:
    if isinstance(value, list):
        return " ".join(value)
    return "" if value is None else f"{value:,}" if isinstance(value, int) else str(value)
