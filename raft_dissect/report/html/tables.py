"""The HTML tables of facts. Each row includes the frame that shows its fact."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.report.formatters import families
from raft_dissect.report.html.context import NOTHING
from raft_dissect.report.html.markup import append, element
from raft_dissect.report.sections import ESTIMATED, SECTIONS, TOPICS
from raft_dissect.report.words import LEADER_UNKNOWN, losses
from raft_dissect.util.units import counted, size

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from xml.etree.ElementTree import Element

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.report.html.context import Context
    from raft_dissect.report.html.markup import Child
    from raft_dissect.results.model import CaptureFacts

_MAX_ROWS = 300
"""Maximum rows per table; the JSON report has all."""
_MAX_NOTES = 100
"""Maximum notes per table."""
_MAX_UNSCROLLED_ROWS = 12
"""Tables with more rows than this get their own scroll area."""
_TIMES = ("time", "first seen", "last seen")
"""Titles of columns that hold times of day."""


class TablePart(NamedTuple):
    key: str
    title: str
    content: list[Element]


_Row = tuple["Child", ...]


def _kind(title: str) -> str | None:
    """Return the CSS class of a column: numbers are right-aligned, and numbers and times never wrap."""
    return "number" if title.startswith("#") else "time" if title in _TIMES else None


def table(titles: Sequence[str], rows: Sequence[_Row], caption: str) -> Element:
    """Return a table. A `#` before a title marks a numeric column, and each row's first cell is the row header."""
    kinds = [_kind(title) for title in titles]
    heads = (
        element("th", title.lstrip("#~"), scope="col", class_=kind) for title, kind in zip(titles, kinds, strict=True)
    )
    head = element("tr", *heads)
    body = element("tbody")
    for row in rows[:_MAX_ROWS]:
        cells = element("tr")
        for number, (kind, content) in enumerate(zip(kinds, row, strict=True)):
            tag, scope = ("td", None) if number else ("th", "row")
            append(cells, [element(tag, content, scope=scope, class_=kind)])
        append(body, [cells])
    made = element("table", element("caption", caption, class_="hidden"), element("thead", head), body)
    if len(rows) <= _MAX_UNSCROLLED_ROWS:
        return element("div", made, class_="scroll")
    # tabindex makes the scroll area accessible by keyboard.
    return element("div", made, class_="scroll long", tabindex=0, role="region", aria_label=caption)


class Tables:
    def __init__(self, facts: ClusterFacts, context: Context) -> None:
        self._facts = facts
        self._context = context

    def sections(self) -> Iterator[TablePart]:
        """Yield the non-empty tables, ordered by topic."""
        shown = ESTIMATED if self._facts.estimated else SECTIONS
        sections = sorted(shown.items(), key=lambda item: TOPICS.index(item[1].topic))
        for key, section in sections:
            every = section.rows(self._facts)
            # This also assigns the rows' anchors.
            titles, rows, legend = section.table(every[:_MAX_ROWS], self._context, self._facts, is_html=True)
            content = [table(titles, rows, section.title)] if rows else []
            if len(every) > _MAX_ROWS:
                note = f"and {len(every) - _MAX_ROWS:,} more; report --json lists all"
                content.append(element("p", note, class_="note"))
            if legend:
                content.append(element("p", " ".join(legend), class_="note"))
            content += (element("p", *parts, class_="note") for parts in self._notes(key))
            if content:
                yield TablePart(key, section.title, content)

    def _notes(self, key: str) -> Iterator[list[Child]]:
        """Return the notes below a table. They are shown even if the table has no rows."""
        notes = {"servers": self._releases, "leaders": self._unseen, "leaderless": self._unknown}.get(key)
        return iter(()) if notes is None else notes()

    def _unseen(self) -> Iterator[list[Child]]:
        context = self._context
        for fact in self._facts.unseen_leaders[:_MAX_NOTES]:
            text = (
                f"Server {context.server(fact.leader)} was leader in term {fact.term}, but its messages are not in "
                f"the capture. Followers responded to it from {context.time(fact.first)} to "
                f"{context.time(fact.last)}, first in frame "
            )
            yield [text, context.frame(fact.first)]

    def _unknown(self) -> Iterator[list[Child]]:
        context = self._context
        for fact in self._facts.leader_unknown[:_MAX_NOTES]:
            yield [
                f"The leader is unknown from {context.time(fact.first)} for "
                f"{context.between(fact.first, fact.last)}: {LEADER_UNKNOWN[fact.cause]}."
            ]

    def _releases(self) -> Iterator[list[Child]]:
        if len(known := families(self._facts)) == 1:
            yield [f"Family: {known[0]}."]
        for releases, servers in self._facts.releases.items():
            names = [self._context.server(server) for server in servers]
            yield [
                f"Wire format of server{'s' * (len(names) > 1)} {', '.join(names)}: {releases.replace(', ', ' or ')}."
            ]


def missing(facts: CaptureFacts, context: Context) -> Iterator[Element]:
    """Yield the reasons why the report may be incomplete."""
    sentences, (diagnosed, diagnostics) = [], losses(facts)
    if facts.unread_beside_raft:
        sentences.append(f"{counted(facts.unread_beside_raft, 'TLS connection')} to Raft ports could not be decrypted")
    if facts.partial:
        sentences.append(f"{counted(facts.partial, 'message')} only partly captured")
    if facts.cut_packets:
        sentences.append(f"{counted(facts.cut_packets, 'packet')} truncated by the snaplen; use tcpdump -s 0")
    sentences += [f"{counted(count, 'diagnostic')} of kind {kind}" for kind, count in diagnosed.items()]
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
        for diagnostic in diagnostics
    ]
    if rows:
        yield table(("time", "kind", "connection", "#size", "detail", "#frame"), rows, "Missing data")
    if len(rows) > _MAX_ROWS:
        yield element("p", f"and {len(rows) - _MAX_ROWS:,} more", class_="note")
