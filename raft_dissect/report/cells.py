"""Columns of tables for people, and the kinds of their cells, such as a time or a server: for text and HTML."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from raft_dissect.util import units

if TYPE_CHECKING:
    from collections.abc import Mapping

    from raft_dissect.report.writer import Writer


Cell = Callable[[Any, Any, Any], Any]
"""Makes a cell from a fact, a `Writer`, and the `ClusterFacts` that the fact belongs to."""
Column = tuple[str, str, Cell]
"""The title of a column in text, its title in HTML, and what stands in it; without a title it is not there.

`#` before a title marks numbers, which stand at the right, and `~` the column that is cut first to fit a terminal.
"""


def column(titles: str, cell: Cell) -> Column:
    """A column with one title, or with `text|HTML`; it is not there where it has none."""
    text, bar, html = titles.partition("|")
    return text, html if bar else text, cell


def text(name: str, shown: Callable[[Any], str] = str) -> Cell:
    """The attribute of this name as text, if there is one."""

    def cell(fact: Any, writer: Writer, _: object) -> str:
        value = getattr(fact, name)
        return writer.nothing if value is None else shown(value)

    return cell


def count(name: str) -> Cell:
    return text(name, "{:,}".format)


def some(name: str) -> Cell:
    """How many there are of something that is seldom there."""
    return lambda fact, writer, _: f"{getattr(fact, name):,}" if getattr(fact, name) else writer.nothing


def duration(name: str) -> Cell:
    """How many seconds something took."""
    return text(name, units.duration)


def size(name: str) -> Cell:
    """How many bytes something has."""
    return lambda fact, writer, _: writer.unknown if getattr(fact, name) is None else units.size(getattr(fact, name))


def estimated(kind: Callable[[str], Cell]) -> Callable[[str], Cell]:
    """Cells of some kind whose numbers are estimates, and say so."""
    return lambda name: lambda *of: f"~{kind(name)(*of)}"


def part_of(spread: str) -> Callable[[str], Cell]:
    """Parts of a spread of durations, such as p50."""
    return lambda part: text(spread, lambda value: units.duration(getattr(value, part)))


def worded(words: Mapping[str, str]) -> Callable[[str], Cell]:
    """One of a closed set of words, as a person says it."""
    return lambda name: text(name, words.__getitem__)


def server(name: str) -> Cell:
    return lambda fact, writer, _: writer.server(getattr(fact, name))


def pair(one: str, other: str) -> Cell:
    """Two servers, the second of which is spoken to."""
    return lambda fact, writer, _: f"{writer.server(getattr(fact, one))} > {writer.server(getattr(fact, other))}"


def time(name: str) -> Cell:
    return lambda fact, writer, _: writer.time(getattr(fact, name))


def frame(name: str) -> Cell:
    return lambda fact, writer, _: writer.frame(getattr(fact, name))
