"""Slices of batch columns as lists, which are fast to iterate."""

from __future__ import annotations


def values(column: list[int], begin: int, end: int) -> list[int]:
    """Return `column[begin:end]` as a list."""
    if isinstance(column, list):
        return column[begin:end]
    return memoryview(column)[begin:end].tolist()  # in the compiled build, columns are arrays
