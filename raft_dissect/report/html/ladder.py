"""The message ladder of the HTML page: a sequence diagram that covers a few seconds."""

from __future__ import annotations

from itertools import groupby
from typing import TYPE_CHECKING

from raft_dissect.report.html.markup import WIDTH, append, element, figure
from raft_dissect.util.units import counted

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from xml.etree.ElementTree import Element

    from raft_dissect.cluster.facts import ServerName
    from raft_dissect.report.html.context import Context
    from raft_dissect.report.html.excerpt import Excerpt, Sighting
    from raft_dissect.values import Place

_TIME = 118
_FRAME = 180
_LINES = 225
_MAX_LINES_WIDTH = 500
_TOP = 40
_ROW = 18
_LONG_RUN = 12
"""Runs of at least this many routine messages are collapsed into one row."""
_BEGIN = 4
"""A collapsed run keeps its first `_BEGIN` and last `_END` messages."""
_END = 2
_CHARACTER = 6.5


class MessageLadder:
    def __init__(self, ladder: Excerpt, servers: Sequence[ServerName], context: Context) -> None:
        self._ladder = ladder
        self._context = context
        involved = {name for sighting in ladder.sightings for name in (sighting.sender, sighting.receiver)}
        names = [name for name in servers if name in involved]
        names += sorted(involved.difference(names), key=str)
        step = min(120.0, _MAX_LINES_WIDTH / max(len(names) - 1, 1))
        self._x = {name: _LINES + step * number for number, name in enumerate(names)}
        self._text = _LINES + step * (len(names) - 1) + 34
        self._collapsed = 0

    def figure(self) -> Element:
        rows = list(self._rows())
        height = _TOP + _ROW * len(rows) + 10
        body = element("g")
        for number, row in enumerate(rows):
            y = _TOP + _ROW * (number + 0.5) + 4
            append(body, [self._quiet(row, y) if len(row) > 1 else self._message(row[0], y)])
        return figure(
            "ladder", "Message ladder", (self._lifelines(height), body), height, self._sentences(), self._context
        )

    def _rows(self) -> Iterator[list[Sighting]]:
        """Yield the messages of each row: either a single message or a collapsed run.

        In an interval that the user selected, only heartbeats and successful responses are collapsed.
        """
        asked = self._ladder.asked_for
        for steady, group in groupby(self._ladder.sightings, lambda s: s.quiet if asked else s.steady):
            run = list(group)
            if not steady or len(run) < _LONG_RUN:
                yield from ([sighting] for sighting in run)
                continue
            self._collapsed += len(run) - _BEGIN - _END
            yield from ([sighting] for sighting in run[:_BEGIN])
            yield run[_BEGIN:-_END]
            yield from ([sighting] for sighting in run[-_END:])

    def _sentences(self) -> Iterator[str]:
        ladder, time = self._ladder, self._context.time
        yield (
            f"{counted(len(ladder.sightings), 'message')} from {time(ladder.first_ns, 6)} "
            f"to {time(ladder.last_ns, 6)}, in capture order. Each arrow is drawn at the last packet of its message."
        )
        if not ladder.asked_for:
            yield "This is the most eventful interval. Select another with --ladder-from TIME and --ladder-to TIME."
        if self._collapsed:
            what = "heartbeats and responses" if ladder.asked_for else "AppendEntries and responses"
            yield f"{self._collapsed:,} routine {what} are collapsed."
        if ladder.left_out:
            yield f"{counted(ladder.left_out, 'later message')} omitted. Choose a shorter interval to see them."

    def _lifelines(self, height: float) -> Element:
        heads = element("g", class_="heads")
        append(heads, [element("text", "time", x=12, y=24, class_="minor")])
        append(heads, [element("text", "frame", x=_FRAME, y=24, text_anchor="end", class_="minor")])
        append(heads, [element("text", "message", x=self._text, y=24, class_="minor")])
        for name, x in self._x.items():
            label = self._context.server(name)
            text = element("text", label, x=x, y=24, text_anchor="middle", class_="server")
            append(heads, [text, element("line", x1=x, x2=x, y1=_TOP - 8, y2=height - 6, class_="lifeline")])
        return heads

    def _message(self, sighting: Sighting, y: float) -> Element:
        text = f"{sighting.name}, {sighting.details}"
        begin, end = self._x[sighting.sender], self._x[sighting.receiver]
        room = int((WIDTH - self._text) / _CHARACTER)
        name = element("tspan", sighting.name, class_="name")
        details = f"  {sighting.details}"
        if len(details) + len(sighting.name) > room:
            details = details[: room - len(sighting.name) - 1] + "\N{HORIZONTAL ELLIPSIS}"
        arrow: Element
        if sighting.diagnostic:
            arrow = element("use", href="#mark-gap", x=(begin + end) / 2, y=y - 4, class_="mark gap")
        else:
            towards = end - 1 if end > begin else end + 1
            arrow = element("line", x1=begin, x2=towards, y1=y - 4, y2=y - 4, marker_end="url(#arrow)")
        target = element("rect", x=0, y=y - 13, width=WIDTH, height=_ROW, class_="target")
        caption = element("text", name, details, x=self._text, y=y)
        return self._row(sighting.place, text, y, target, arrow, caption, _kind(sighting))

    def _row(
        self, place: Place, text: str, y: float, target: Element | None, line: Element, caption: Element, class_: str
    ) -> Element:
        context = self._context
        frame = f"{place.file + 1}:" if context.several else ""
        return context.link(
            place,
            element("title", context.described(text, place)),
            target,
            element("text", context.time(place, 6), x=12, y=y, class_="time"),
            element("text", f"{frame}{place.frame}", x=_FRAME, y=y, text_anchor="end", class_="time"),
            line,
            caption,
            class_=f"message {class_}",
        )

    def _quiet(self, run: Sequence[Sighting], y: float) -> Element:
        last = run[-1].place
        text = (
            f"{len(run):,} {'heartbeat' if self._ladder.asked_for else 'replication'} messages "
            f"until {self._context.time(last, 6)}, frame {last.frame}"
        )
        left, right = min(self._x.values()), max(self._x.values())
        line = element("line", x1=left, x2=right, y1=y - 4, y2=y - 4)
        caption = element("text", text, x=self._text, y=y)
        return self._row(run[0].place, text, y, None, line, caption, "quiet together")


def _kind(sighting: Sighting) -> str:
    if sighting.diagnostic:
        return "hole"
    if sighting.refusal:
        return "refusal"
    return "quiet" if sighting.quiet else sighting.name.lower()
