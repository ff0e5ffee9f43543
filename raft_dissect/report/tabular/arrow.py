"""Typed tables as Arrow batches and Parquet files. Call `require_pyarrow` before importing this module."""

from __future__ import annotations

from array import array
from itertools import accumulate, islice
from typing import TYPE_CHECKING, Any

import pyarrow as pa

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence
    from typing import BinaryIO

    from raft_dissect.report.tabular.schema import ColumnType, Schema, Table

TYPES: dict[ColumnType, Any] = {
    "text": pa.string(),
    "int": pa.int64(),
    "uint": pa.uint64(),
    "float": pa.float64(),
    "bool": pa.bool_(),
    "time": pa.timestamp("ns", "UTC"),
}
_ROWS = 8192
"""The number of rows per batch. This limits how many Python objects are in memory at once."""
_INTEGERS = {"int": (-(2**63), 2**63 - 1), "time": (-(2**63), 2**63 - 1), "uint": (0, 2**64 - 1)}
"""The value range of each integer type. Sums of lengths in a malicious capture can exceed these ranges."""
_CODES = {"int": "q", "time": "q", "uint": "Q", "float": "d"}


def arrow_schema(schema: Schema) -> Any:
    return pa.schema([(name, TYPES[type_]) for name, type_ in schema.items()])


def arrow_array(values: Sequence[Any], type_: ColumnType) -> Any:
    """Build an Arrow array. An out-of-range integer becomes null, and text that is not valid UTF-8 is escaped.

    The array is built from buffers, because `pyarrow.array` imports pandas if it is installed, and that import takes
    longer than most exports.
    """
    if fitting := _INTEGERS.get(type_):
        values = [value if value is not None and fitting[0] <= value <= fitting[1] else None for value in values]
    if type_ == "text":
        texts = [(value or "").encode(errors="backslashreplace") for value in values]
        data = [pa.py_buffer(array("i", accumulate(map(len, texts), initial=0))), pa.py_buffer(b"".join(texts))]
    elif type_ == "bool":
        data = [_bitmap(map(bool, values))]
    else:
        data = [pa.py_buffer(array(_CODES[type_], [value or 0 for value in values]))]
    return pa.Array.from_buffers(TYPES[type_], len(values), [_bitmap(value is not None for value in values), *data])


def _bitmap(bits: Iterable[bool]) -> Any:
    flags = bytes(bits)
    return pa.Array.from_buffers(pa.uint8(), len(flags), [None, pa.py_buffer(flags)]).cast(pa.bool_()).buffers()[1]


def arrow_batches(table: Table) -> Iterator[Any]:
    """Yield the rows as `pyarrow.RecordBatch` objects."""
    rows, schema = iter(table.rows), arrow_schema(table.schema)
    while block := list(islice(rows, _ROWS)):
        columns = zip(zip(*block, strict=True), table.schema.values(), strict=True)
        yield pa.RecordBatch.from_arrays([arrow_array(*column) for column in columns], schema=schema)


def write_parquet(file: BinaryIO, schema: Schema, batches: Iterable[Any], metadata: dict[str, str]) -> None:
    """Write each batch as a row group."""
    import pyarrow.parquet as pq  # imported lazily: `Records` does not need it

    # Times, frames, offsets and indexes grow in small steps; text repeats.
    deltas = {name: "DELTA_BINARY_PACKED" for name, type_ in schema.items() if type_ in _INTEGERS}
    texts = [name for name, type_ in schema.items() if type_ == "text"]
    described = arrow_schema(schema).with_metadata(metadata)
    with pq.ParquetWriter(file, described, compression="zstd", use_dictionary=texts, column_encoding=deltas) as writer:
        for batch in batches:
            writer.write_batch(batch)
