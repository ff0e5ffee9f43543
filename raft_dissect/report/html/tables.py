"""The facts as tables; each row names the frame that proves it."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.report.html.context import NOTHING
from raft_dissect.report.html.markup import append, element
from raft_dissect.report.sections import ESTIMATED, SECTIONS, TOPICS
from raft_dissect.report.words import LEADER_UNKNOWN
from raft_dissect.util.units import counted, size

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from xml.etree.ElementTree import Element

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.report.html.context import Context
    from raft_dissect.report.html.markup import Child
    from raft_dissect.report.sections import Section
    from raft_dissect.results.model import CaptureFacts

_MOST_ROWS = 300
"""Rows of one table; the JSON report has them all."""
_MOST_NOTES = 100
"""Sentences below one table; the JSON report has them all."""
_LONG = 12
"""Rows from which on a table scrolls in a window of its own."""
_TIMES = ("time", "first seen", "last seen")
"""Titles of columns that hold times of day."""


class TablePart(NamedTuple):
    key: str
    title: str
    content: list[Element]


_Row = tuple["Child", ...]


def _kind(title: str) -> str | None:
    """The class of a column's cells: numbers stand at the right, and neither they nor times are broken into lines."""
    return "number" if title.startswith("#") else "time" if title in _TIMES else None


def table(titles: Sequence[str], rows: Sequence[_Row], caption: str) -> Element:
    """A table; `#` before a title marks numbers, and the first cell of each row is its header."""
    kinds = [_kind(title) for title in titles]
    heads = (
        element("th", title.lstrip("#~"), scope="col", class_=kind) for title, kind in zip(titles, kinds, strict=True)
    )
    head = element("tr", *heads)
    body = element("tbody")
    for row in rows[:_MOST_ROWS]:
        cells = element("tr")
        for number, (kind, content) in enumerate(zip(kinds, row, strict=True)):
            tag, scope = ("td", None) if number else ("th", "row")
            append(cells, [element(tag, content, scope=scope, class_=kind)])
        append(body, [cells])
    made = element("table", element("caption", caption, class_="hidden"), element("thead", head), body)
    if len(rows) <= _LONG:
        return element("div", made, class_="scroll")
    # A long table is a window that the keyboard can scroll, too.
    return element("div", made, class_="scroll long", tabindex=0, role="region", aria_label=caption)


class Tables:
    def __init__(self, facts: ClusterFacts, context: Context) -> None:
        self._facts = facts
        self._context = context

    def sections(self) -> Iterator[TablePart]:
        """All tables that have rows, topic by topic."""
        shown = ESTIMATED if self._facts.estimated else SECTIONS
        sections = sorted(shown.items(), key=lambda item: TOPICS.index(item[1].topic))
        filled = [(key, section, *self._rows(section)) for key, section in sections]  # rows take frames before notes do
        for key, section, rows, more in filled:
            title = section.title
            content = [table([head for _, head, _ in section.columns if head], rows, title)] if rows else []
            if more:
                note = f"and {more:,} more; report --json lists all"
                content.append(element("p", note, class_="note"))
            if rows and section.html_note:
                content.append(element("p", section.html_note, class_="note"))
            content += (element("p", *parts, class_="note") for parts in self._notes(key))
            if content:
                yield TablePart(key, title, content)

    def _rows(self, section: Section) -> tuple[list[_Row], int]:
        """The rows that there is room for, and how many more there are."""
        cells = [cell for _, title, cell in section.columns if title]
        facts = section.rows(self._facts)
        shown = facts[:_MOST_ROWS]
        rows = [tuple(cell(fact, self._context, self._facts) for cell in cells) for fact in shown]
        return rows, len(facts) - len(rows)

    def _notes(self, key: str) -> Iterator[list[Child]]:
        """What else stands below a table, also when it has no rows."""
        notes = {"servers": self._releases, "leaders": self._unseen, "leaderless": self._unknown}.get(key)
        return iter(()) if notes is None else notes()

    def _unseen(self) -> Iterator[list[Child]]:
        context = self._context
        for fact in self._facts.unseen_leaders[:_MOST_NOTES]:
            text = (
                f"Server {context.server(fact.leader)} was leader in term {fact.term}, but its messages are not in "
                f"the capture. Followers responded to it from {context.time(fact.first)} to "
                f"{context.time(fact.last)}, first in frame "
            )
            yield [text, context.frame(fact.first)]

    def _unknown(self) -> Iterator[list[Child]]:
        context = self._context
        for fact in self._facts.leader_unknown[:_MOST_NOTES]:
            yield [
                f"The leader is unknown from {context.time(fact.first)} for "
                f"{context.between(fact.first, fact.last)}: {LEADER_UNKNOWN[fact.cause]}."
            ]

    def _releases(self) -> Iterator[list[Child]]:
        for releases, servers in self._facts.releases.items():
            names = [self._context.server(server) for server in servers]
            yield [
                f"Wire format of server{'s' * (len(names) > 1)} {', '.join(names)}: {releases.replace(', ', ' or ')}."
            ]


def missing(facts: CaptureFacts, context: Context) -> Iterator[Element]:
    """What keeps the report from being complete."""
    sentences = []
    if facts.partial:
        sentences.append(f"{counted(facts.partial, 'message')} only partly captured")
    if facts.cut_packets:
        sentences.append(f"{counted(facts.cut_packets, 'packet')} truncated by the snaplen; use tcpdump -s 0")
    sentences += [f"{counted(count, 'diagnostic')} of kind {kind}" for kind, count in facts.diagnosed.items()]
    if sentences:
        yield element("ul", *(element("li", sentence) for sentence in sentences))
    else:
        yield element("p", "None: the capture has no gaps, truncated packets or partial messages.")
    rows: list[_Row] = [
        (
            context.time(diagnostic.place),
            diagnostic.kind,
            f"{diagnostic.stream.source} > {diagnostic.stream.destination}" if diagnostic.stream else NOTHING,
            NOTHING if diagnostic.size is None else size(diagnostic.size),
            diagnostic.detail,
            context.frame(diagnostic.place),
        )
        for diagnostic in facts.diagnostics
    ]
    if rows:
        yield table(("time", "kind", "connection", "#size", "detail", "#frame"), rows, "Missing data")
    if len(rows) > _MOST_ROWS:
        yield element("p", f"and {len(rows) - _MOST_ROWS:,} more", class_="note")
