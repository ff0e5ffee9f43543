"""What an inspected server's uptime and earlier restarts suggest. A check can fall between two exits of a slow loop."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.facts.hosts import YOUNG_SECONDS
from raft_dissect.cluster.state.recurrence import LEAST_EPISODES, may_recur
from raft_dissect.diagnosis.findings import Description, Step
from raft_dissect.diagnosis.words import server
from raft_dissect.util.units import SECOND_NS, duration
from raft_dissect.values.host import RECENT_SECONDS

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import ClusterFacts
    from raft_dissect.cluster.facts.hosts import HostView

_RELATED_SECONDS = 8 * 3600
"""Restarts that are further apart are taken for routine, such as daily updates."""


def restart_loop(view: HostView) -> Description | None:
    """Describe the local server's restart loop, if it is in one. The summary lacks its subject."""
    starts = view.facts.recent_starts
    if starts >= LEAST_EPISODES:
        return Description("is in a restart loop", f"it started {starts} times within {RECENT_SECONDS} s")
    if series := _series(view, YOUNG_SECONDS):
        return Description(f"is in a restart loop ({len(series)} restarts in {_span(view, series)})")
    if starts > 1:  # an operator who restarts a server that has just started looks the same
        return Description(f"started twice within {RECENT_SECONDS} s, and may be in a restart loop")
    return None


def past_restarts(view: HostView, *, is_troubled: bool) -> Iterator[Step]:
    """Yield a hint about restarts that are too rare for a loop, or about a single recent one.

    In a cluster that `is_troubled`, a single restart is more likely an attempt at a repair.
    """
    process = view.facts.process
    if view.server is None or process is None or view.facts.oom_kills or restart_loop(view):
        return
    action, uptime = "check its log, unless that was planned", _uptime_seconds(view)
    if series := _series(view, _RELATED_SECONDS):
        yield Step(f"{server(view.server)} has restarted {len(series)} times in {_span(view, series)}", action)
    elif process.restarts_ns and 0 < uptime <= YOUNG_SECONDS and view.young_seconds is None and not is_troubled:
        yield Step(f"{server(view.server)} restarted {duration(uptime)} ago", action)


def short_uptimes(facts: ClusterFacts) -> Iterator[str]:
    """Yield the inspected servers that started recently, and whose logs show no earlier process."""
    for view in facts.hosts:
        process, seconds = view.facts.process, _uptime_seconds(view)
        if view.server is None or process is None or process.restarts_ns or view.facts.oom_kills:
            continue
        if 0 < seconds <= YOUNG_SECONDS:
            yield f"the process of {server(view.server)} started only {duration(seconds)} ago"


def _uptime_seconds(view: HostView) -> float:
    return (view.place.time_ns - view.facts.process.started_ns) / SECOND_NS if view.facts.process else 0


def _series(view: HostView, longest_seconds: float) -> list[int]:
    """Return the latest restarts that were at most so far apart; none if they are few, or if two more are overdue."""
    series: list[int] = []
    for time_ns in sorted(view.facts.process.restarts_ns) if view.facts.process else ():
        series = [*series, time_ns] if series and time_ns - series[-1] <= longest_seconds * SECOND_NS else [time_ns]
    is_current = len(series) >= LEAST_EPISODES and may_recur([(at, at) for at in series], view.place.time_ns)
    return series if is_current else []


def _span(view: HostView, series: list[int]) -> str:
    return f"the last {duration((view.place.time_ns - series[0]) / SECOND_NS)}"
