"""The health of clusters in the output format of a Nagios plugin."""

from __future__ import annotations

from enum import Enum
from typing import TYPE_CHECKING

from raft_dissect.report.health import worst

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from raft_dissect.cluster.state.health import HealthState
    from raft_dissect.results.condition import Condition


class Status(Enum):
    """The status of a check. The values are the plugin's exit codes."""

    OK = 0
    WARNING = 1
    CRITICAL = 2
    UNKNOWN = 3


STATUS: dict[HealthState, Status] = {
    "healthy": Status.OK,
    "degraded": Status.WARNING,
    "no_leader": Status.CRITICAL,
    "unknown": Status.UNKNOWN,
}


def status_line(status: Status, text: str) -> str:
    return f"RAFT {status.name} - {_without_pipes(text)}"


def plugin_lines(conditions: Sequence[Condition], lines: Iterable[str]) -> list[str]:
    """Return the worst cluster's line, with performance data for all clusters, followed by the other lines."""
    state, others = worst(conditions), list(lines)
    first = status_line(STATUS[state], others.pop([condition.state for condition in conditions].index(state)))
    data = [
        f"cluster{number}_{value}" if len(conditions) > 1 else value
        for number, condition in enumerate(conditions, start=1)
        for value in _performance_data(condition)
    ]
    return [f"{first} | {' '.join(data)}" if data else first, *map(_without_pipes, others)]


def _performance_data(condition: Condition) -> Iterator[str]:
    """Yield the known values as `label=value;warning;critical;minimum;maximum`."""
    members = condition.members
    is_decided = condition.state == "no_leader" or (condition.state != "unknown" and condition.leader is not None)
    sees_voters = is_decided and condition.local in (None, condition.leader)
    if members is not None and sees_voters:
        yield f"voters_up={members.up};;;0;{len(members.voters)}"
        if members.may_fail is not None:
            yield f"may_fail={members.may_fail};;;0"
    if condition.term is not None:
        yield f"term={condition.term}"


def _without_pipes(text: str) -> str:
    """Replace pipe characters, which can occur in names and which Nagios reads as the start of performance data."""
    return text.replace("|", "/")
