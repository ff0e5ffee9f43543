"""The table of statements: the keys of `sql --json`."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from raft_dissect.report.clients.keys import STATEMENT, VALUES, ClientRecords
from raft_dissect.report.tabular.schema import PLACE, Table, placed, row_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from raft_dissect.clients import Statement
    from raft_dissect.report.tabular.schema import Row, Schema
    from raft_dissect.report.times import Clock

STATEMENTS: Schema = {**PLACE, **{name: key.type for name, key in STATEMENT.items()}}


def statement_table(
    statements: Iterable[Statement], files: Sequence[str], clock: Clock, *, values: bool = False
) -> Table:
    """Return the table of statements. `values` adds the columns with private content, with lists encoded as JSON."""
    schema = STATEMENTS | ({name: key.type for name, key in VALUES.items()} if values else {})
    records = ClientRecords(files, clock, values=values)

    def row(statement: Statement) -> Row:
        record = placed(records.statement(statement), files[statement.begun.file] if files else None)
        return row_of(
            schema, {name: json.dumps(value) if isinstance(value, list) else value for name, value in record.items()}
        )

    return Table(schema, map(row, statements))
