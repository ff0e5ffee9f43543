"""The leader timeline: one line with a segment for each leader, and the present at its right end."""

from __future__ import annotations

from itertools import groupby
from typing import TYPE_CHECKING

from rich.text import Text

from raft_dissect.live.screen.lines import name_of
from raft_dissect.util.units import SECOND_NS, duration

if TYPE_CHECKING:
    from raft_dissect.live.screen.picture import ClusterPicture, LeaderSpan

SPANS = (10, 30, 60, 120, 300, 600)
"""The selectable lengths of the timeline, in seconds."""
_LONGEST = 120
"""The maximum length of the timeline, unless the user selects a length."""
_COLOURS = ("black on green", "black on cyan", "black on yellow", "black on magenta", "white on blue")


def span(cluster: ClusterPicture, now_ns: int) -> int:
    """Return the default length in seconds: the shortest that covers the known history, up to two minutes."""
    known = (now_ns - cluster.leader_spans[0].begin_ns) / SECOND_NS
    return next((seconds for seconds in SPANS if known <= seconds or seconds == _LONGEST), _LONGEST)


def timeline(cluster: ClusterPicture, now_ns: int, seconds: int, width: int) -> Text:
    """Return the timeline. Each cell shows the leader at the end of its interval; segments are labelled if they fit."""
    cell_ns = seconds * SECOND_NS // width
    times = [now_ns - cell_ns * (width - 1 - cell) for cell in range(width)]
    text = Text(end="")
    for leader_span, cells in groupby(_covering(cluster.leader_spans, times)):
        size = len(list(cells))
        text.append(*_segment(cluster, leader_span, size))
    return text


def _covering(leader_spans: tuple[LeaderSpan, ...], times: list[int]) -> list[LeaderSpan | None]:
    """Return the span that covers each of the ascending times; None before the first span."""
    found: list[LeaderSpan | None] = []
    current, rest = None, list(leader_spans)
    for time in times:
        while rest and rest[0].begin_ns <= time:
            current = rest.pop(0)
        found.append(current)
    return found


def _segment(cluster: ClusterPicture, leader_span: LeaderSpan | None, size: int) -> tuple[str, str]:
    """Return a segment's text and style: blank before the capture, `?` if unknown, `.` without a leader."""
    if leader_span is None:
        return " " * size, ""
    if leader_span.leader is None:
        return ("?" * size, "yellow") if leader_span.is_unknown else ("." * size, "red")
    name = name_of(cluster, leader_span.leader)
    with_term = () if leader_span.term is None else (f"{name} term {leader_span.term}", f"{name} t{leader_span.term}")
    for label in (*with_term, name):
        if len(label) + 2 <= size:
            return f"[{label.center(size - 2, '=')}]", _colour(cluster, leader_span)
    return "=" * size if size > 1 else "|", _colour(cluster, leader_span)


def _colour(cluster: ClusterPicture, leader_span: LeaderSpan) -> str:
    names = [row.id for row in cluster.servers]
    return _COLOURS[names.index(leader_span.leader) % len(_COLOURS)] if leader_span.leader in names else "reverse"


def scale(seconds: int, width: int) -> str:
    """Return the time axis below the timeline."""
    left, right = f"^ {duration(seconds)} ago", "now ^"
    middle = f"^ {duration(seconds / 2)} ago"
    line = left.ljust(width // 2) + middle
    return line.ljust(width - len(right)) + right
