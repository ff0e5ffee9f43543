"""Column definitions and cell formatters, shared by the text and HTML tables."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from raft_dissect.util import units

if TYPE_CHECKING:
    from collections.abc import Mapping

    from raft_dissect.report.writer import Writer


Cell = Callable[[Any, Any, Any], Any]
"""Formats a cell from a fact, a `Writer`, and the fact's `ClusterFacts`."""
Column = tuple[str, str, Cell]
"""A column's text title, HTML title and formatter. An empty title omits the column from that format.

A leading `#` in a title marks a column of right-aligned numbers. A leading `~` marks the column that is truncated first
in a narrow terminal.
"""


def column(titles: str, cell: Cell) -> Column:
    """Define a column. `titles` is one title for both formats, or `text|HTML`."""
    text, bar, html = titles.partition("|")
    return text, html if bar else text, cell


def text(name: str, shown: Callable[[Any], str] = str) -> Cell:
    """Format the attribute `name` with the function `shown`, or show a placeholder if the attribute is None."""

    def cell(fact: Any, writer: Writer, _: object) -> str:
        value = getattr(fact, name)
        return writer.nothing if value is None else shown(value)

    return cell


def count(name: str) -> Cell:
    return text(name, "{:,}".format)


def some(name: str) -> Cell:
    """Format a count that is usually zero, showing a placeholder instead of zero."""
    return lambda fact, writer, _: f"{getattr(fact, name):,}" if getattr(fact, name) else writer.nothing


def duration(name: str) -> Cell:
    """Format an attribute that holds a duration in seconds."""
    return text(name, units.duration)


def size(name: str) -> Cell:
    """Format an attribute that holds a size in bytes."""
    return lambda fact, writer, _: writer.unknown if getattr(fact, name) is None else units.size(getattr(fact, name))


def estimated(kind: Callable[[str], Cell]) -> Callable[[str], Cell]:
    """Wrap a formatter, so that it marks its values as estimates with `~`."""
    return lambda name: lambda *of: f"~{kind(name)(*of)}"


def part_of(spread: str) -> Callable[[str], Cell]:
    """Format one statistic, such as p50, of the distribution of durations in the attribute `spread`."""
    return lambda part: text(spread, lambda value: units.duration(getattr(value, part)))


def display_word(words: Mapping[str, str]) -> Callable[[str], Cell]:
    """Format an enum value with its display text in `words`."""
    return lambda name: text(name, words.__getitem__)


def server(name: str) -> Cell:
    return lambda fact, writer, _: writer.server(getattr(fact, name))


def pair(one: str, other: str) -> Cell:
    """Format two attributes that hold servers as `one > other`."""
    return lambda fact, writer, _: f"{writer.server(getattr(fact, one))} > {writer.server(getattr(fact, other))}"


def time(name: str) -> Cell:
    return lambda fact, writer, _: writer.time(getattr(fact, name))


def frame(name: str) -> Cell:
    return lambda fact, writer, _: writer.frame(getattr(fact, name))
