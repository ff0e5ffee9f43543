"""Plots of replication: follower lag, latencies and throughput."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.report.html.markup import WIDTH, append, element, figure
from raft_dissect.report.html.scale import LAYOUTS, LEFT, LogScale, TimeScale, rounded_up
from raft_dissect.report.html.timeline import time_axis
from raft_dissect.report.rates import leading_seconds, per_second, rate
from raft_dissect.util.units import counted, duration, size

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from xml.etree.ElementTree import Element

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.cluster.facts import Lag, Leadership, ReplicationFact, ServerName
    from raft_dissect.report.html.context import Context
    from raft_dissect.report.html.scale import Layout
    from raft_dissect.util.percentiles import Spread

_AXIS = 26
_LAG = 64
_LAG_GAP = 16
_LAG_TICKS = 48
"""The width of the labels on the lag's own axis."""
_ROW = 24
_MAX_PAIRS = 40
"""Maximum rows per plot."""
_TEXT = 900
"""The x coordinate of the text beside each row."""
_BROKEN = 0.03
"""Points further apart than this fraction of the time axis are not connected."""


def plots(facts: ClusterFacts, context: Context, first_ns: int, last_ns: int) -> Iterator[Element]:
    """Yield the plots of a capture that lasts from `first_ns` to `last_ns`."""
    sending = [fact for fact in facts.replication if fact.requests]
    pairs = sending[:_MAX_PAIRS]
    if len(sending) > _MAX_PAIRS:
        text = f"Only the first {_MAX_PAIRS} of {len(sending)} leader-follower pairs are plotted."
        yield element("p", text, class_="note")
    if any(fact.lag for fact in pairs):
        servers = [server.name for server in facts.servers]
        for layout in LAYOUTS:
            scale = TimeScale(first_ns, last_ns, max(layout.left, _LAG_TICKS), layout.right)
            yield _lag(pairs, servers, context, scale, layout)
    answers = [(fact, fact.ack_seconds, fact.network_seconds) for fact in pairs]
    text = "Response time of AppendEntries at the capture point. The diamond marks the network round-trip time."
    yield from _spreads("latency", "Acknowledgement latency", text, answers, context)
    stores = [(fact, fact.store_seconds, fact.network_seconds) for fact in pairs]
    text = "Response time of AppendEntries that carry new entries. It includes the follower's disk write."
    yield from _spreads("store", "Persistence latency", text, stores, context)
    commits = [(fact, fact.commit_seconds, None) for fact in pairs]
    text = "Time from when an entry is first sent until it is committed, accurate to 20 %."
    yield from _spreads("commit", "Commit latency", text, commits, context)
    heartbeats = [(fact, fact.heartbeat_seconds, None) for fact in pairs]
    text = "Time between consecutive AppendEntries messages to one follower."
    yield from _spreads("heartbeat", "Heartbeat interval", text, heartbeats, context)
    if any(fact.bytes for fact in pairs):
        yield _throughput([fact for fact in pairs if fact.bytes], facts.leaders, context)


def _figure(
    key: str,
    name: str,
    drawn: Sequence[Element],
    height: float,
    captions: Sequence[str],
    context: Context,
    layout: Layout | None = None,
) -> Element:
    drawing = figure(f"plot {key}", name, drawn, height, captions, context, layout=layout)
    drawing.insert(0, element("h3", name))
    return drawing


# Lag


def _lag(
    pairs: Sequence[ReplicationFact], servers: Sequence[ServerName], context: Context, scale: TimeScale, layout: Layout
) -> Element:
    by_follower: dict[ServerName, list[Lag]] = {
        name: [] for name in servers if any(fact.follower == name and fact.lag for fact in pairs)
    }
    for fact in pairs:
        if fact.lag:
            by_follower.setdefault(fact.follower, []).extend(fact.lag)
    most = rounded_up(max((lag.entries for lags in by_follower.values() for lag in lags), default=1))
    height = _AXIS + len(by_follower) * (_LAG + _LAG_GAP)
    drawn = [time_axis(scale, context, _AXIS, height - _AXIS - _LAG_GAP + 4)]
    for number, (follower, lags) in enumerate(by_follower.items()):
        bottom = _AXIS + number * (_LAG + _LAG_GAP) + _LAG
        name = context.server(follower)
        x, y, anchor = (
            (LEFT - 44, bottom - 4, "end") if layout.has_margin else (scale.left, bottom - _LAG + 10, "start")
        )
        label = f"server {name}" if isinstance(follower, int) else name
        drawn.append(element("text", label, x=x, y=y, text_anchor=anchor, class_="server"))
        drawn.append(_lag_row(follower, sorted(lags, key=lambda lag: lag.place), bottom, most, context, scale))
    captions = (
        "Maximum lag per interval: entries that the leader had sent to any follower, but that this one had not "
        "acknowledged. All rows use the same scale.",
    )
    return _figure("lag", "Follower lag", drawn, height, captions, context, layout)


def _lag_row(
    follower: ServerName, lags: Sequence[Lag], bottom: float, most: float, context: Context, scale: TimeScale
) -> Element:
    def y(entries: float) -> float:
        return bottom - entries / most * (_LAG - 14)

    name = context.server(follower)
    group = element("g", class_="lag-row", data_server=str(follower))
    for entries in (0.0, most):
        line = element(
            "line",
            x1=scale.left,
            x2=scale.right,
            y1=y(entries),
            y2=y(entries),
            class_="base" if not entries else "grid",
        )
        text = element("text", f"{entries:,.0f}", x=scale.left - 6, y=y(entries) + 4, text_anchor="end", class_="tick")
        append(group, [line, text])
    for run in _runs(lags, scale):
        points = [(scale(lag.place.time_ns), y(lag.entries)) for lag in run]
        path = " ".join(f"{'L' if number else 'M'}{x:.1f} {at:.1f}" for number, (x, at) in enumerate(points))
        area = f"{path} L{points[-1][0]:.1f} {bottom:.1f} L{points[0][0]:.1f} {bottom:.1f}Z"
        append(group, [element("path", d=area, class_="lag-area"), element("path", d=path, class_="lag-line")])
    for lag in lags:
        if not lag.entries:
            continue
        amount = "" if lag.bytes is None else f", {size(lag.bytes)}"
        words = f"{context.time(lag.place)} server {name} is {counted(lag.entries, 'entry')} behind{amount}"
        title = element("title", context.described(words, lag.place))
        dot = element("circle", cx=scale(lag.place.time_ns), cy=y(lag.entries), r=2.2, class_="lag-dot")
        append(group, [context.link(lag.place, title, dot)])
    return group


def _runs(lags: Sequence[Lag], scale: TimeScale) -> Iterator[list[Lag]]:
    """Split samples into runs that are close enough to connect with a line."""
    run: list[Lag] = []
    for lag in lags:
        if run and scale(lag.place.time_ns) - scale(run[-1].place.time_ns) > _BROKEN * (scale.right - scale.left):
            yield run
            run = []
        run.append(lag)
    if run:
        yield run


# Durations


def _spreads(
    key: str,
    name: str,
    text: str,
    rows: Sequence[tuple[ReplicationFact, Spread | None, float | None]],
    context: Context,
) -> Iterator[Element]:
    known = [(fact, spread, mark) for fact, spread, mark in rows if spread is not None]
    if not known:
        return
    least = max(min(min(spread.min, mark or spread.min) for _, spread, mark in known), 1e-6)
    scale = LogScale(least, max(least, *(spread.max for _, spread, _ in known)), LEFT, _TEXT - 30)
    height = _AXIS + len(known) * _ROW + 6
    drawn = [_log_axis(scale, height)]
    for number, (fact, spread, mark) in enumerate(known):
        drawn.append(_spread_row(fact, spread, mark, _AXIS + (number + 0.5) * _ROW, scale, context))
    legend = "Line: minimum to maximum. Bar: p50 to p95. Tick: p99."
    yield _figure(key, name, drawn, height, (text, legend), context)


def _log_axis(scale: LogScale, height: float) -> Element:
    axis = element("g", class_="axis")
    for x, seconds in scale.powers():
        label = duration(seconds)
        append(
            axis,
            [
                element("line", x1=x, x2=x, y1=_AXIS, y2=height, class_="grid"),
                element("text", label, x=x, y=_AXIS - 8, text_anchor="middle", class_="tick"),
            ],
        )
    return axis


def _spread_row(
    fact: ReplicationFact, spread: Spread, mark: float | None, y: float, scale: LogScale, context: Context
) -> Element:
    p50, p95, p99 = scale(spread.p50), scale(spread.p95), scale(spread.p99)
    words = f"p50 {duration(spread.p50)}, p99 {duration(spread.p99)}, max {duration(spread.max)}"
    parts = [
        element("line", x1=scale(spread.min), x2=scale(spread.max), y1=y, y2=y, class_="range"),
        element("rect", x=p50, y=y - 6, width=max(p95 - p50, 2), height=12, class_="bar"),
        element("line", x1=p99, x2=p99, y1=y - 6, y2=y + 6, class_="range"),
        element("text", f"{words}  ({spread.samples:,})", x=_TEXT, y=y + 4, class_="tick"),
    ]
    if mark is not None:
        parts.insert(-1, element("use", href="#mark-configuration", x=scale(mark), y=y, class_="mark network"))
    return _row(fact, f"{words}, {spread.samples:,} samples", y, parts, context)


# Throughput


def _throughput(pairs: Sequence[ReplicationFact], leaders: Sequence[Leadership], context: Context) -> Element:
    seconds = [leading_seconds(fact, leaders) for fact in pairs]
    rates = [per_second(fact.bytes, time) for fact, time in zip(pairs, seconds, strict=True)]
    room = (_TEXT - 60 - LEFT) / max(*(data or 0.0 for data in rates), 1)
    height = 6 + len(pairs) * _ROW
    drawn = [element("line", x1=LEFT, x2=LEFT, y1=0, y2=height, class_="base")]
    for number, (fact, time, data) in enumerate(zip(pairs, seconds, rates, strict=True)):
        y = 6 + (number + 0.5) * _ROW
        words = f"{size(fact.bytes)} in total"
        if data is not None:
            words = f"{size(round(data))}/s, {rate(per_second(fact.entries, time))} entries/s; {words}"
        bar = element("rect", x=LEFT, y=y - 7, width=max(room * (data or 0.0), 1), height=14, class_="bar")
        drawn.append(_row(fact, words, y, (bar, element("text", words, x=_TEXT - 40, y=y + 4, class_="tick")), context))
    text = "Entry data sent per second as leader, between the first and the last request to the follower."
    return _figure("throughput", "Throughput", drawn, height, (text,), context)


def _row(fact: ReplicationFact, words: str, y: float, drawn: Sequence[Element], context: Context) -> Element:
    """Return the row of one leader-follower pair: its label, tooltip and `drawn` elements."""
    pair = f"{context.server(fact.leader)} > {context.server(fact.follower)}"
    return context.link(
        fact.place,
        element("title", context.described(f"{pair}: {words}", fact.place)),
        element("rect", x=0, y=y - 12, width=WIDTH, height=_ROW, class_="target"),
        element("text", pair, x=LEFT - 10, y=y + 4, text_anchor="end", class_="server"),
        *drawn,
    )
