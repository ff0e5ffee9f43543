"""A typed table as an iterator of dictionaries. Data frame libraries can also read the table through Arrow."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from importlib import import_module
from typing import TYPE_CHECKING, Any
from weakref import finalize

from raft_dissect.util.installation import install_command
from raft_dissect.util.reprs import brief

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from raft_dissect.report.tabular.schema import Schema, Table

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def require_pyarrow() -> None:
    """Raise ImportError if pyarrow is missing. The error message includes the command that installs it."""
    try:
        import_module("pyarrow")
    except ImportError as error:
        raise ImportError(f"Arrow and Parquet require pyarrow: {install_command('pyarrow>=27')}") from error


class Records(Iterator[dict[str, Any]]):
    """The rows of one table, each with all of the table's columns. The rows can be read only once."""

    def __init__(
        self, table: Table, close: Callable[[], None] | None = None, batches: Callable[[], Iterable[Any]] | None = None
    ) -> None:
        """`close` releases the capture when the records are discarded, whether or not they were read.

        `batches` is a faster source of the same rows, as Arrow batches. It is used only if no row has been read yet.
        """
        if close is not None:
            finalize(self, close)
        self.types: Schema = dict(table.schema)
        """The columns with their types: `text`, `int`, `uint`, `float`, `bool` or `time`. Any value may be None."""
        self._table = table._replace(rows=iter(table.rows))
        self._batches = batches
        self._times = [name for name, type_ in table.schema.items() if type_ == "time"]

    def __repr__(self) -> str:
        return brief(self, columns=list(self.types))

    def __next__(self) -> dict[str, Any]:
        self._batches = None
        record = dict(zip(self._table.schema, next(iter(self._table.rows)), strict=True))
        for name in self._times:
            if record[name] is not None:
                record[name] = _EPOCH + timedelta(microseconds=record[name] // 1000)
        return record

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        """Implement the Arrow PyCapsule interface, which gives Polars, DuckDB and pyarrow the column types.

        Requires pyarrow.
        """
        require_pyarrow()
        import pyarrow as pa  # an optional package

        from raft_dissect.report.tabular.arrow import arrow_schema

        reader = pa.RecordBatchReader.from_batches(arrow_schema(self._table.schema), self._remaining_batches())
        return reader.__arrow_c_stream__(requested_schema)

    def _remaining_batches(self) -> Iterator[Any]:
        """Yield the remaining rows as Arrow batches.

        This is a generator so that nothing is consumed early: DuckDB opens one stream to get the schema, and another to
        read the data.
        """
        from raft_dissect.report.tabular.arrow import arrow_batches  # imported lazily: start-up time

        batches, self._batches = self._batches, None
        if batches is None:
            yield from arrow_batches(self._table)
        else:
            self._table = self._table._replace(rows=iter(()))
            yield from batches()
