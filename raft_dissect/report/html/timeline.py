"""The timeline: one swim lane per server, with cluster-wide rows above and below."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.diagnosis.findings import SEVERITIES
from raft_dissect.report.html.lanes import Mark, Stretch, links
from raft_dissect.report.html.markup import append, element, figure
from raft_dissect.report.html.overlaps import bars, group_marks, short_count
from raft_dissect.report.html.scale import LEFT, TimeScale
from raft_dissect.report.names import addresses_of
from raft_dissect.util.units import counted, duration, size

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence
    from xml.etree.ElementTree import Element

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.cluster.facts import Leaderless, ServerName
    from raft_dissect.report.html.context import Context
    from raft_dissect.report.html.lanes import Lane, Link
    from raft_dissect.report.html.overlaps import Bar
    from raft_dissect.report.html.scale import Layout
    from raft_dissect.values import Diagnostic

_AXIS = 26
_ROW = 20
_LANE = 60
_BAND = 22
_NAME = 14
"""The height of a name above its lane or row."""
_SNAPSHOT = 12
_FAULT = 16
_MAX_FAULTS = 4
"""Maximum number of rows for findings, or for one server's link faults. Further items share the last row."""
_GAP = 14
_APART = 14
"""Minimum distance between marks, in pixels."""
_MAX_LINKS = 16
"""If there are more arrows between lanes than this, none is drawn, because they would hide the lanes."""
_MAX_MARK_GROUPS = 26
"""Maximum number of marks per row. Above this limit, marks are grouped."""
_STORM_ROUNDS = 20
"""The number of adjacent rounds from one candidate at which they are drawn as an election storm."""
_TERM_APART = 4
_MAX_TERMS = 60
"""If there are more term boundaries than this, none is drawn. `_TERM_APART` is their minimum spacing in pixels."""
_MIN_LABEL = 8
"""A bar gets a label only if it has room for at least this many characters."""
_MAX_NAME_LINE = 44
"""Maximum characters of a name and an address above a lane."""
_CHARACTER = 6.3
"""The approximate width of one character in a label, in pixels."""

_MARKS: dict[str, tuple[str, str]] = {
    "won": ("election won", "M0-6L6 5H-6Z"),
    "lost": ("election not won", "M0-5L5 4.5H-5Z"),
    "pre-vote": ("pre-vote started", "M-5 3L0-3L5 3"),
    "granted": ("vote or pre-vote granted", "M-5 0L-1.5 4L5-4"),
    "refused": ("vote or pre-vote refused", "M-4-4L4 4M4-4L-4 4"),
    "transfer": ("leadership transfer", "M-6-2.5H0V-6L6 0L0 6V2.5H-6Z"),
    "restart": ("restart", "M3.5-4A5 5 0 1 0 5 1M5-6V-2.5H1.5"),
    "rejected": ("entries or snapshot rejected", "M-5-5H5V5H-5ZM-5-5L5 5"),
    "truncated": ("log truncated", "M-6 0H6M-2-5V5M2-5V5"),
    "configuration": ("configuration seen", "M0-6L6 0L0 6L-6 0Z"),
    "gap": ("gap in the capture", "M-6 0H-2M2 0H6M-3.5-5L-.5 5M.5-5L3.5 5"),
}
"""The legend text and SVG path of each kind of mark. Paths are centred on the origin, and 12 pixels wide."""
_STRETCHES: dict[str, str] = {
    "leader": "leader",
    "candidate": "candidate",
    "seen": "follower",
    "unseen": "silent",
    "leaderless": "no leader",
    "snapshot": "receiving a snapshot",
    "absent": "server missing",
    "fault": "link fault",
    "incident problem": "problem",
    "incident warning": "warning",
    "incident note": "note",
}
_ESTIMATED_STRETCHES = _STRETCHES | {
    "leader": "leader (estimated)",
    "seen": "active (estimated)",
    "unseen": "not seen in this capture",
    "leaderless": "no leader (estimated)",
}


class History(NamedTuple):
    """The content of a timeline."""

    facts: ClusterFacts
    lanes: Mapping[ServerName, Lane]
    findings: Sequence[Stretch]
    diagnostics: Sequence[Diagnostic]


def definitions() -> Element:
    """Return the shared SVG shapes and patterns, which must appear once per page."""
    symbols = [element("path", id=f"mark-{kind}", d=path) for kind, (_, path) in _MARKS.items()]
    return element(
        "svg",
        element(
            "defs",
            *symbols,
            _hatch("hatch-leaderless", 8, 45),
            _hatch("hatch-candidate", 5, -45),
            element(
                "marker",
                element("path", d="M0 0L8 4L0 8Z"),
                id="arrow",
                viewBox="0 0 8 8",
                refX="8",
                refY="4",
                markerWidth="8",
                markerHeight="8",
                orient="auto-start-reverse",
            ),
        ),
        width=0,
        height=0,
        class_="definitions",
        aria_hidden="true",
    )


def _hatch(name: str, size_: int, angle: int) -> Element:
    line = element("line", x1=0, y1=0, x2=0, y2=size_)
    return element(
        "pattern",
        line,
        id=name,
        width=size_,
        height=size_,
        patternUnits="userSpaceOnUse",
        patternTransform=f"rotate({angle})",
    )


def time_axis(scale: TimeScale, context: Context, y: float, height: float) -> Element:
    """Return a time axis at `y`, with grid lines that extend `height` pixels down."""
    axis = element("g", class_="axis")
    for at, label in scale.ticks(context.clock):
        half = len(label) * _CHARACTER / 2
        append(axis, [element("line", x1=at, x2=at, y1=y, y2=y + height, class_="grid")])
        if max(scale.left - 20, 0) <= at - half and at + half <= scale.right + 12:
            append(axis, [element("text", label, x=at, y=y - 7, text_anchor="middle", class_="tick")])
    return axis


class Timeline:
    def __init__(self, history: History, context: Context, layout: Layout, first_ns: int, last_ns: int) -> None:
        self._facts, self._lanes, self._findings, self._diagnostics = history
        self._context = context
        self._layout = layout
        self._x = TimeScale(first_ns, last_ns, layout.left, layout.right)
        self._used: set[str] = {"seen", "unseen"}
        self._grouped = 0
        self._paler = False
        self._bands: dict[ServerName, float] = {}
        """The y coordinate of each server's band."""

    def figure(self, caption: str) -> Element:
        """Return the drawing with its legend and `caption`."""
        layout = self._layout
        hint = "Hover over an item for details, or click it" if layout.has_margin else "Tap an item"
        captions = [f"{caption} {hint} to jump to its table row."]
        parts = list(self._parts())
        description = (
            f"One lane for each of {counted(len(self._lanes), 'server')}, from {self._context.time(self._x.first_ns)} "
            f"to {self._context.time(self._x.last_ns)}. The tables below list the same events."
        )
        if self._grouped:
            text = f"{self._grouped:,} overlapping events are grouped"
            paler = " A pale bar is a state that held for only part of that time." if self._paler else ""
            captions.append(f"{text}, with their count.{paler}")
        below: list[Element | str] = [self._legend(), *captions]
        return figure("timeline", "Cluster timeline", parts, self._y, below, self._context, description, layout)

    def _parts(self) -> Iterator[Element]:
        self._y: float = _AXIS
        top = list(self._cluster())
        middle = [self._lane(server, lane) for server, lane in self._lanes.items()]
        bottom = self._capture() if self._diagnostics else None
        yield self._leaderless()
        yield time_axis(self._x, self._context, _AXIS, self._y - _AXIS)
        yield from top
        yield self._links()  # behind all marks
        yield from middle
        if bottom is not None:
            yield bottom
        self._y += 4

    # Cluster-wide rows

    def _cluster(self) -> Iterator[Element]:
        if self._facts.leaderless:
            if self._layout.has_margin:  # otherwise the legend explains the shading
                yield self._row("no leader", "")
            self._y += _ROW
        if self._facts.configurations:
            group = self._row("configuration", "row")
            marks = []
            for fact in self._facts.configurations:
                change = f", {fact.change}" if fact.change else ""
                text = f"configuration at index {fact.conf_index}{change}: {counted(len(fact.servers), 'server')}"
                marks.append(Mark("configuration", text, fact.place))
            append(group, self._marks(marks, self._y + _ROW / 2))
            yield group
            self._y += _ROW
        if self._findings:
            group = self._row("findings", "row")
            append(group, self._stacked(self._findings, "incident", self._y + 2))
            yield group
            self._y += _stack_height(self._findings) + 2
        self._y += 6

    def _row(self, name: str, class_: str) -> Element:
        """Start a row with its name."""
        if self._layout.has_margin:
            label = element("text", name, x=LEFT - 10, y=self._y + _ROW / 2 + 4, text_anchor="end", class_="minor")
        else:
            label = element("text", name, x=self._x.left, y=self._y + _NAME - 3, class_="minor")
            self._y += _NAME
        return element("g", label, class_=class_)

    def _leaderless(self) -> Element:
        """Shade the leaderless periods across all lanes, and label each with its duration if there is room."""
        group = element("g", class_="leaderless")
        stretches = [
            Stretch(interval.first.time_ns, interval.last.time_ns, interval, interval.first, _leaderless_text)
            for interval in self._facts.leaderless
        ]
        height = self._y - _AXIS
        for bar in bars(stretches, self._x, 0.5, 1):
            self._used.add("leaderless")
            width = bar.right - bar.left
            text = "; ".join(stretch.text for stretch in bar.stretches[:3])
            if len(bar.stretches) > 1:
                self._grouped += len(bar.stretches)
                text = f"{len(bar.stretches):,} leaderless periods: {text}"
            title = element("title", self._context.described(text, bar.stretches[0].place))
            rect = element("rect", x=bar.left, y=_AXIS, width=width, height=height, fill_opacity=self._share(bar))
            hatch = element("rect", x=bar.left, y=_AXIS, width=width, height=height, class_="hatch")
            label = duration(bar.stretches[0].seconds)
            append(group, [self._context.link(bar.stretches[0].place, title, rect, hatch)])
            if len(bar.stretches) == 1 and len(label) * _CHARACTER + 4 < width:
                middle = (bar.left + bar.right) / 2
                append(group, [element("text", label, x=middle, y=_AXIS + 14, text_anchor="middle", class_="label")])
        return group

    def _capture(self) -> Element:
        self._y += 4
        group = self._row("capture", "row")
        marks = []
        for diagnostic in self._diagnostics:
            amount = "" if diagnostic.size is None else f" {size(diagnostic.size)}:"
            where = f" on {diagnostic.stream.source} > {diagnostic.stream.destination}" if diagnostic.stream else ""
            text = f"{diagnostic.kind}{where}:{amount} {diagnostic.detail}"
            marks.append(Mark("gap", text, diagnostic.place))
        append(group, self._marks(marks, self._y + _ROW / 2))
        self._y += _ROW
        return group

    # Lanes

    def _lane(self, server: ServerName, lane: Lane) -> Element:
        faults = _LANE + (_SNAPSHOT if lane.snapshots else 0)
        height = faults + _stack_height(lane.faults)
        name = self._context.server(server)
        above = 0 if self._layout.has_margin else _NAME + 4
        top = self._y + above
        band = top + 18
        self._bands[server] = band
        group = element("g", class_="lane", role="group", aria_label=f"server {name}", data_server=str(server))
        background = element(
            "rect", x=0, y=self._y, width=self._layout.width, height=above + height, class_="lane-background"
        )
        append(group, [background, *self._server_label(server, name, band)])
        width = self._x.right - self._x.left
        append(
            group,
            [element("rect", x=self._x.left, y=band + 0.5, width=width, height=_BAND - 1, class_="unseen", rx=2)],
        )
        append(group, self._roles(lane, band))
        append(group, self._terms(lane, band))
        append(group, self._marks(lane.did, top + 9))
        append(group, self._marks(lane.answered, band + _BAND + 9))
        append(group, self._bars(lane.snapshots, "snapshot", top + _LANE - 1, _SNAPSHOT - 3, 4))
        append(group, self._stacked(lane.faults, "fault", top + faults))
        self._y = top + height + (_GAP if self._layout.has_margin else _GAP / 2)
        return group

    def _server_label(self, server: ServerName, name: str, band: float) -> Iterator[Element]:
        fact = self._facts.server(server)
        address = "" if fact is None else "".join(addresses_of(fact)[-1:])
        lines = [f"server {name}" if isinstance(server, int) else name, address]
        if address == name:
            del lines[1]
        if not self._layout.has_margin:
            shown = _cut(lines[0], self._x.right - self._x.left)
            rest = "".join(f" {line}" for line in lines[1:] if len(shown + line) <= _MAX_NAME_LINE)
            yield element(
                "text",
                element("tspan", shown, class_="server"),
                element("tspan", rest, dx=4, class_="minor"),
                x=self._x.left,
                y=band - 22,
            )
            return
        for number, line in enumerate(lines):
            shown = line if len(line) <= 18 else line[:17] + "\N{HORIZONTAL ELLIPSIS}"
            class_ = "minor" if number else "server"
            text = element("text", shown, x=LEFT - 10, y=band + 9 + 14 * number, text_anchor="end", class_=class_)
            if shown != line:
                append(text, [element("title", line)])
            yield text

    def _roles(self, lane: Lane, band: float) -> Iterator[Element]:
        yield from self._bars(lane.seen, "seen", band, _BAND)
        yield from self._bars(lane.candidate, "candidate", band, _BAND, 3)
        yield from self._bars(lane.leader, "leader", band, _BAND, 2)
        yield from self._labelled(lane.missing, "absent", band + _BAND + 2, _FAULT - 2)

    def _stacked(self, stretches: Sequence[Stretch], kind: str, y: float) -> Iterator[Element]:
        """Draw possibly overlapping stretches, one per row."""
        for row in range(min(len(stretches), _MAX_FAULTS)):
            own = stretches[row:] if row == _MAX_FAULTS - 1 else [stretches[row]]
            yield from self._labelled(own, kind, y + row * _FAULT, _FAULT - 2)

    def _labelled(self, stretches: Sequence[Stretch], kind: str, y: float, height: float) -> Iterator[Element]:
        """Draw bars with as much of their text as fits. A single bar's text goes beside it if there is more room."""
        ordered = sorted(stretches, key=lambda stretch: stretch.first_ns)
        yield from self._bars(ordered, kind, y, height, 3)
        for bar in bars(ordered, self._x, 0.5, 3):
            text = bar.stretches[0].text
            places = [
                (bar.right - bar.left - 8, bar.left + 4, "start", f"on-fault in-{bar.stretches[0].severity or kind}")
            ]
            if len(ordered) == 1 and kind != "absent" and len(text) * _CHARACTER > places[0][0]:
                places.append((self._x.right - bar.right - 4, bar.right + 4, "start", "on-fault label"))
                places.append((bar.left - self._x.left - 4, bar.left - 4, "end", "on-fault label"))
            room, x, anchor, class_ = max(places)
            if len(bar.stretches) == 1 and room >= _MIN_LABEL * _CHARACTER:
                yield element("text", _cut(text, room), x=x, y=y + height - 3, text_anchor=anchor, class_=class_)

    def _bars(
        self, stretches: Sequence[Stretch], kind: str, y: float, height: float, least: float = 1
    ) -> Iterator[Element]:
        for bar in bars(stretches, self._x, 0.5, least):
            class_ = _class_of(bar, kind)
            self._used.add(class_)
            first = bar.stretches[0]
            text = first.text
            if len(bar.stretches) > 1:
                self._grouped += len(bar.stretches) if kind == "snapshot" else 0
                text = f"{len(bar.stretches):,} times, first: {text}"
            title = element("title", self._context.described(text, first.place))
            left, width = bar.left, bar.right - bar.left
            # A server remains candidate between a few retries. In a storm, others lead in between.
            lasts = kind == "seen" or (kind == "candidate" and len(bar.stretches) < _STORM_ROUNDS)
            share = None if lasts else self._share(bar)
            rx = min(2, width / 2)
            parts = [element("rect", x=left, y=y, width=width, height=height, rx=rx, fill_opacity=share, class_=class_)]
            if kind == "candidate":
                hatch = element("rect", x=left, y=y, width=width, height=height, fill_opacity=share, class_="hatch")
                parts.append(hatch)
            yield self._context.link(first.place, title, *parts)

    def _share(self, bar: Bar) -> float | None:
        share = bar.share(self._x)
        self._paler |= share is not None
        return share

    def _terms(self, lane: Lane, band: float) -> Iterator[Element]:
        """Label the leader's bars, then mark term boundaries and label them where there is room."""
        taken: list[tuple[float, float]] = []

        def free(left: float, right: float) -> bool:
            return right <= self._x.right and all(right <= begin or left >= end for begin, end in taken)

        for bar in bars(lane.leader, self._x, 0.5, 2):
            term = f"term {bar.stretches[0].term}"
            for label in ("leader (estimated)", "leader?") if self._facts.estimated else (f"leader, {term}", term):
                width = len(label) * _CHARACTER + 12
                if len(bar.stretches) == 1 and width < bar.right - bar.left:
                    taken.append((bar.left, bar.left + width))
                    yield element("text", label, x=bar.left + 6, y=band + 15, class_="label on-leader")
                    break
        edges = [self._x(mark.place.time_ns) for mark in lane.terms]
        leading = [(self._x(stretch.first_ns) - 4, self._x(stretch.last_ns)) for stretch in lane.leader]
        columns = {round(edge / _TERM_APART): edge for edge in edges}
        for at in columns.values() if len(columns) <= _MAX_TERMS else ():
            yield element("line", x1=at, x2=at, y1=band, y2=band + _BAND, class_="term")
        for number, (mark, left) in enumerate(zip(lane.terms, edges, strict=True)):
            following = edges[number + 1] if number + 1 < len(edges) else self._x.right
            label = f"term {mark.text}"
            width = len(label) * _CHARACTER + 8
            if left + width > following or any(begin <= left < end for begin, end in leading):
                continue
            if free(left, left + width) and all(left + width <= begin or left >= end for begin, end in leading):
                taken.append((left, left + width))
                yield element("text", label, x=left + 4, y=band + 15, class_="label")

    # Marks

    def _marks(self, marks: Sequence[Mark], y: float) -> Iterator[Element]:
        apart = _APART
        while len(found := group_marks(marks, self._x, apart)) > _MAX_MARK_GROUPS and any(
            len(c.marks) > 1 for c in found
        ):
            apart *= 2
        for mark_group in found:
            main = [mark for mark in mark_group.marks if mark.kind != "pre-vote"] or mark_group.marks
            if (len(main) == 1 and main[0].kind in ("won", "lost")) or len(mark_group.marks) == 1:
                yield self._single(mark_group.x, main[0], mark_group.marks, y)
            else:
                yield self._mark_group(mark_group.x, mark_group.marks, y)

    def _single(self, x: float, mark: Mark, marks: Sequence[Mark], y: float) -> Element:
        """Draw a single mark, or an election together with its pre-votes."""
        self._used.add(mark.kind)
        text = "; ".join(self._timed(each) for each in marks)
        title = element("title", self._context.described(text, mark.place))
        use = element("use", href=f"#mark-{mark.kind}", x=x, y=y, class_=f"mark {mark.kind}")
        target = element("rect", x=x - 7, y=y - 8, width=14, height=16, class_="target")
        return self._context.link(mark.place, title, target, use)

    def _mark_group(self, x: float, marks: Sequence[Mark], y: float) -> Element:
        self._grouped += len(marks)
        label = short_count(len(marks))
        width = len(label) * _CHARACTER + 8
        kinds = Counter(_MARKS[mark.kind][0] for mark in marks)
        several = ", ".join(f"{count:,} \N{MULTIPLICATION SIGN} {kind}" for kind, count in kinds.items())
        times = f"{self._context.time(marks[0].place)} to {self._context.time(marks[-1].place)}"
        lines = [f"{several}, {times}", *(self._timed(mark) for mark in marks[:6])]
        if len(marks) > 6:
            lines.append(f"and {len(marks) - 6:,} more")
        title = element("title", self._context.described("; ".join(lines), marks[0].place))
        kind = marks[0].kind if len(kinds) == 1 else ""
        left = min(x - 7, self._x.right + 12 - width)
        rect = element("rect", x=left, y=y - 8, width=width, height=16, rx=8, class_=f"crowd {kind}".rstrip())
        text = element("text", label, x=left + width / 2, y=y + 4, text_anchor="middle", class_="count")
        return self._context.link(marks[0].place, title, rect, text)

    def _timed(self, mark: Mark) -> str:
        return f"{self._context.time(mark.place)} {mark.text}"

    def _links(self) -> Element:
        group = element("g", class_="links")
        found = [link for link in links(self._facts, self._context) if self._drawable(link)]
        shown: dict[tuple[int, ServerName, ServerName], Link] = {}
        for link in found:
            shown.setdefault((round(self._x(link.place.time_ns) / 6), link.source, link.target), link)
        for link in shown.values() if len(shown) <= _MAX_LINKS else ():
            x = self._x(link.place.time_ns)
            begin, end = self._bands[link.source], self._bands[link.target]
            below = _LANE - 18 + (_SNAPSHOT if link.kind == "snapshot" else 0)
            y1, y2 = (begin + _BAND + 18, end - 18) if end > begin else (begin - 18, end + below)
            line = element("line", x1=x, x2=x, y1=y1, y2=y2, marker_end="url(#arrow)", class_=f"link {link.kind}")
            title = element("title", self._context.described(link.text, link.place))
            append(group, [self._context.link(link.place, title, line)])
        return group

    def _drawable(self, link: Link) -> bool:
        return link.source in self._bands and link.target in self._bands and link.source != link.target

    # Legend

    def _legend(self) -> Element:
        meanings = _ESTIMATED_STRETCHES if self._facts.estimated else _STRETCHES
        items = [_swatch(kind, text) for kind, text in meanings.items() if kind in self._used]
        items += [_glyph(kind, text) for kind, (text, _) in _MARKS.items() if kind in self._used]
        if self._grouped:
            sample = element(
                "svg",
                element("rect", x=1, y=1, width=22, height=16, rx=8, class_="crowd"),
                element("text", "12", x=12, y=13, text_anchor="middle", class_="count"),
                **_SAMPLE,
            )
            items.append(element("li", sample, "several events"))
        return element("ul", *items, class_="legend", aria_label="Legend")


_SAMPLE: dict[str, str | float] = {"viewBox": "0 0 24 18", "width": 24, "height": 18, "aria-hidden": "true"}


def _class_of(bar: Bar, kind: str) -> str:
    """Return a bar's CSS classes. A bar of findings has the colour of the most severe one."""
    severities = {stretch.severity for stretch in bar.stretches}
    return next((f"{kind} {severity}" for severity in SEVERITIES if severity in severities), kind)


def _cut(text: str, pixels: float) -> str:
    """Truncate a label to a width, after a whole word if possible."""
    room = int(pixels / _CHARACTER)
    if len(text) <= room:
        return text
    return (text[:room].rpartition(" ")[0].rstrip(",:") or text[: room - 1]) + "\N{HORIZONTAL ELLIPSIS}"


def _stack_height(stretches: Sequence[Stretch]) -> int:
    return min(len(stretches), _MAX_FAULTS) * _FAULT


def _leaderless_text(interval: Leaderless) -> str:
    return f"no leader for {duration(interval.seconds)}"


def _swatch(kind: str, text: str) -> Element:
    parts = [element("rect", x=1, y=2, width=22, height=14, rx=2, class_=kind)]
    if kind in ("candidate", "leaderless"):
        parts = [
            element("rect", x=1, y=2, width=22, height=14, class_=kind),
            element("rect", x=1, y=2, width=22, height=14, class_="hatch"),
        ]
    sample = element("svg", element("g", *parts, class_=kind), **_SAMPLE)
    return element("li", sample, text)


def _glyph(kind: str, text: str) -> Element:
    use = element("use", href=f"#mark-{kind}", x=12, y=9, class_=f"mark {kind}")
    return element("li", element("svg", use, **_SAMPLE), text)
