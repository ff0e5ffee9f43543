"""The command `report`: findings and facts as text, JSON, CSV, Parquet, HTML or a trace."""

from __future__ import annotations

import gc
import os
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING

from raft_dissect.capture.period import Period
from raft_dissect.commands.arguments import add_command, add_json, add_period, add_server, moment_of, period_of
from raft_dissect.commands.exits import ignore_broken_pipe, usage
from raft_dissect.commands.members import load_members
from raft_dissect.commands.outputs import Output, add_force, check_targets, path_of
from raft_dissect.commands.run import Run
from raft_dissect.commands.table_outputs import add_parquet, export_table, prepare_parquet
from raft_dissect.report.names import names_in
from raft_dissect.report.tables import TABLES

if TYPE_CHECKING:
    import argparse
    from collections.abc import Callable
    from typing import TextIO

    from raft_dissect.commands.arguments import Commands
    from raft_dissect.report import Report
    from raft_dissect.report.html import Watcher
    from raft_dissect.report.times import Clock

_PIECES = 10_000
"""JSON fragments per write. For an election storm, buffering all the JSON would take more memory than the analysis."""


def add(commands: Commands) -> None:
    command = add_command(commands, "report", "findings, leaders, elections and replication", run)
    add_json(command)
    filters = command.add_argument_group("filters")
    add_period(filters)
    add_server(filters, "only findings and rows about this server")
    length = command.add_mutually_exclusive_group()
    length.add_argument(
        "--short", action="store_true", help="print only the status and the findings (default on a terminal)"
    )
    length.add_argument("--full", action="store_true", help="also print all tables (default in a pipe or file)")
    command.add_argument(
        "--values", action="store_true", help="show database content: the most frequently written row of each table"
    )
    command.add_argument("--at", metavar="TIME", help="print only the leader at this time (same format as --from)")
    writing = command.add_argument_group(
        "output files", 'With "-" as FILE, the output replaces the report on standard output.'
    )
    writing.add_argument("--html", metavar="FILE", help="write an HTML page with a timeline, plots and all tables")
    writing.add_argument("--ladder-from", metavar="TIME", help="start the page's message ladder at this time")
    writing.add_argument(
        "--ladder-to", metavar="TIME", help="end the ladder before this time (default: the most eventful interval)"
    )
    writing.add_argument("--trace", metavar="FILE", help="write a timeline for ui.perfetto.dev")
    writing.add_argument(
        "--csv",
        metavar="WHERE",
        help=f"write one CSV file per table into this folder, or print one of these tables: {', '.join(TABLES)}",
    )
    add_parquet(writing, "one Parquet file per table into DIR")
    add_force(writing)


def run(options: argparse.Namespace) -> int:
    from raft_dissect.content.writes import SAMPLES  # imported lazily: start-up time

    members = load_members(options)
    watcher = _watcher(options)
    outputs = _outputs(options, watcher)
    prepare_parquet(options, TABLES)
    at = moment_of(options.at, options) if options.at else None
    period = Period(*period_of(options))
    samples = 0 if getattr(options, "is_redacted", False) else SAMPLES  # the recorder has zeroed the pages
    run = Run(options, watch_sealed=True, analyzes=True, period=period, samples=samples, waits=True, members=members)
    report = _report(run, watcher, with_rows=options.values)
    if outputs or options.json:
        gc.collect()  # free the analysis state before the output allocates memory
    filtered = _filtered(report, options, run)
    with ignore_broken_pipe():
        if at is not None:
            _print_leader(report, at.nanoseconds(run.begin_ns), options.json, run)
        elif all(output.path is not None for output in outputs):
            _print_report(filtered, report, options, run)
    for output in outputs:
        output.write(report if output.shows_all else filtered, run.clock)
    if options.html not in (None, "-") and run.width is not None:  # only a terminal has a width
        run.remark(f"wrote {options.html}")
    if options.parquet is not None:
        from raft_dissect.report.tabular.facts import fact_table

        for name in TABLES:
            export_table(options, run, name, fact_table(filtered, run.clock, name))
    return run.finish()


def _report(run: Run, watcher: Watcher | None, *, with_rows: bool) -> Report:
    from raft_dissect.results.builder import ReportBuilder  # imported lazily: start-up time

    builder = ReportBuilder(with_rows=with_rows)
    for batch in run.batches():
        builder.feed(batch)
        if watcher is not None:
            watcher.feed(batch, run.begin_ns)
    return builder.report(run.dissection)


def _filtered(report: Report, options: argparse.Namespace, run: Run) -> Report:
    """Apply `--server` to a report."""
    if not options.server:
        return report
    from raft_dissect.commands.server_filter import ServerFilter, filtered_report  # imported lazily: start-up time

    selected = ServerFilter(options)
    filtered = filtered_report(report, selected)
    if unknown := selected.unknown(names_in(report.all_clusters, run.given)):
        run.remark(unknown)
    return filtered


def _print_report(report: Report, whole: Report, options: argparse.Namespace, run: Run) -> None:
    """Print `report`, which may be a filtered part of `whole`."""
    if options.json:
        from raft_dissect.report.as_json import report_json  # imported lazily: start-up time

        pieces = report_json(report, run.clock)
        while text := "".join(islice(pieces, _PIECES)):
            print(text, end="")
        print()
        return
    from raft_dissect.report.text.as_text import report_text

    full = options.full or (run.width is None and not options.short)  # only a terminal has a width
    ports = options.port or ()
    for line in report_text(report, run.clock, run.style, run.width, run.given, full=full, whole=whole, ports=ports):
        print(line)


def _print_leader(report: Report, time_ns: int, as_json: bool, run: Run) -> None:
    from raft_dissect.report.text.moment import leader_record, leader_sentence
    from raft_dissect.report.text.terminal import wrapped

    if as_json:
        import json  # imported lazily: start-up time

        print(json.dumps(leader_record(report, time_ns, run.clock)))
    else:
        print("\n".join(wrapped(leader_sentence(report, time_ns, run.clock, run.given), run.width, "")))


def _watcher(options: argparse.Namespace) -> Watcher | None:
    begin, end = options.ladder_from, options.ladder_to
    if options.html is None:
        if begin or end:
            usage("--ladder-from and --ladder-to require --html")
        return None
    from raft_dissect.report.html import Watcher  # imported lazily: start-up time

    return Watcher(*(moment_of(text, options) if text else None for text in (begin, end)))


def _outputs(options: argparse.Namespace, watcher: Watcher | None) -> list[Output[Report]]:
    """Return the requested outputs. Usage errors exit before the capture is read."""
    outputs = []
    if options.trace is not None:
        outputs.append(Output(partial(_write_trace, options), path_of(options.trace)))
    if options.csv is not None:
        outputs += _tables(options.csv)
    if watcher is not None:
        outputs.append(Output(partial(_write_page, watcher, options), path_of(options.html), shows_all=True))
    printed = sum(output.path is None for output in outputs)
    if printed + bool(printed and (options.json or options.at)) > 1:
        usage(
            "only one output can go to standard output: choose one of --json, --at, --html -, --trace - and --csv TABLE"
        )
    check_targets([output.path for output in outputs], options)
    return outputs


def _tables(where: str) -> list[Output[Report]]:
    from raft_dissect.report.as_csv import write_table

    def writer(name: str) -> Callable[[Report, Clock, TextIO], None]:
        return lambda report, clock, file: write_table(report, clock, name, file)

    if where in TABLES:
        return [Output(writer(where), None)]
    if not os.path.isdir(where):
        if os.sep not in where:
            usage(
                f"--csv {where}: no such folder or table; use ./{where} to create the folder, or one of "
                f"{', '.join(TABLES)}"
            )
        os.mkdir(where)
    return [Output(writer(name), os.path.join(where, f"{name}.csv")) for name in TABLES]


def _write_page(watcher: Watcher, options: argparse.Namespace, report: Report, clock: Clock, file: TextIO) -> None:
    from raft_dissect.report.html import html_page

    file.writelines(html_page(report, clock, watcher.watched(report), dict(options.name), options.port or ()))


def _write_trace(options: argparse.Namespace, report: Report, clock: Clock, file: TextIO) -> None:
    from raft_dissect.report.as_trace import trace_json

    file.writelines(trace_json(report, clock, dict(options.name)))
    file.write("\n")
