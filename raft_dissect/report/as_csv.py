"""Tables as CSV."""

from __future__ import annotations

import csv
from io import StringIO
from typing import TYPE_CHECKING

from raft_dissect.report.tables import TABLES
from raft_dissect.report.tabular.facts import fact_records
from raft_dissect.util.escape import cell

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from typing import TextIO

    from raft_dissect.report.tabular.schema import Table
    from raft_dissect.report.times import Clock
    from raft_dissect.results.model import Report


def write_table(report: Report, clock: Clock, name: str, file: TextIO) -> None:
    """Write one table of `TABLES` with its header.

    Times are in ISO 8601 format in the clock's time zone, and durations are in seconds.
    """
    head = [column for column in TABLES[name] if column != "file" or len(report.capture.files) > 1]
    head = head if name in ("findings", "diagnostics") else ["cluster", *head]
    writer = csv.writer(file, lineterminator="\n")
    writer.writerow(head)
    writer.writerows(
        [cell(record[column]) for column in head] for record in fact_records(report, clock, name, clock.iso)
    )


def csv_lines(table: Table, clock: Clock) -> Iterator[str]:
    """Yield the header and rows of a typed table, without line endings. `clock` only supplies the time zone."""
    times = [type_ == "time" for type_ in table.schema.values()]
    text = StringIO()
    writer = csv.writer(text, lineterminator="")

    def line(values: Iterable[object]) -> str:
        text.seek(0)
        text.truncate()
        writer.writerow(values)
        return text.getvalue()

    yield line(table.schema)
    for row in table.rows:
        cells = zip(times, row, strict=True)
        yield line([clock.iso(value) if is_time and value is not None else cell(value) for is_time, value in cells])
