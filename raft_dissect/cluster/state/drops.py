"""Discard conclusions that may be artifacts of packets dropped by the capture itself.

Invariant: silence counts as evidence only where the capture was complete. A fault that overlaps capture drops is kept
only if a long stretch of the fault is free of drops. Refused connections, process exits and ICMP errors are observed
directly, so they are always kept.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import LeaderUnknown
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from raft_dissect.cluster.facts import Absence, Backlog, ClusterFacts, LinkFault
    from raft_dissect.cluster.network.evidence import Evidence

_FROM_SILENCE = ("unanswered", "unacknowledged", "untaken", "unresolved")
"""Kinds of `Unreached` that a single dropped response can cause or prolong."""


def without_dropped_responses(facts: ClusterFacts, evidence: Evidence) -> ClusterFacts:
    """Return the facts without the unanswered requests whose responses may have been dropped."""
    unreached = (
        failure
        for failure in facts.unreached
        if failure.kind not in _FROM_SILENCE or _observed(failure.place, failure.ended or failure.last, evidence)
    )
    silences = []
    for silence in facts.silences:
        last = silence.ended or evidence.end
        first = min(Place(last.time_ns - round(silence.seconds * 1e9), 0), silence.place)
        if observed := _observed(first, last, evidence):
            seconds = min(silence.seconds, (observed[1].time_ns - observed[0].time_ns) / 1e9)
            silences.append(silence._replace(seconds=seconds))
    return facts._replace(unreached=tuple(unreached), silences=tuple(silences))


def observed_faults(faults: Iterable[LinkFault], evidence: Evidence) -> tuple[LinkFault, ...]:
    """Return the link faults that capture drops cannot explain."""
    return tuple(fault for fault in faults if fault.kind == "rejected" or _observed(fault.place, fault.last, evidence))


def observed_absences(absences: Iterable[Absence], evidence: Evidence) -> Iterator[Absence]:
    """Yield the server outages that dropped packets do not explain, each trimmed to the observed period."""
    for absence in absences:
        period = absence.begun, absence.ended or evidence.end
        if absence.evidence in ("refused", "exited"):
            yield absence
        elif observed := _observed(*period, evidence):
            first, last = observed
            # A server counts as active throughout a gap in its stream, so a hung server would seem to be cut off.
            is_unclear = (absence.kind, absence.evidence) == ("cut_off", "silence") and observed != period
            kind = "unresponsive" if is_unclear else absence.kind
            yield absence._replace(
                kind=kind, place=max(absence.place, first), begun=first, ended=absence.ended and last
            )


def is_blind(evidence: Evidence) -> bool:
    """Whether the capture dropped packets in its last seconds, so that it cannot show the present state."""
    end_ns = evidence.end.time_ns
    return evidence.has_drops and evidence.drops.within(end_ns - evidence.timing.hung_ns, end_ns) is not None


def observed_backlogs(facts: ClusterFacts, evidence: Evidence) -> Iterator[Backlog]:
    """Yield the lagging followers, unless dropped acknowledgements can explain the lag. A rejection proves it."""
    is_complete, window_ns = not is_blind(evidence), facts.timing.following_ns
    rejecting = {catch_up.follower for catch_up in facts.catch_ups if catch_up.finished is None}
    waiting = ((pair.follower, pair.behind_since_ns) for pair in facts.replication)
    stuck_at_drop = {name for name, ns in waiting if ns is not None and evidence.drops.within(ns, ns + window_ns)}
    for backlog in facts.backlogs:
        is_artifact = backlog.evidence == "entries" and backlog.follower in stuck_at_drop
        if (is_complete and not is_artifact) or backlog.follower in rejecting:
            yield backlog


def with_observed_leaderless(facts: ClusterFacts, evidence: Evidence) -> ClusterFacts:
    """Return the facts, marking periods in which the capture may have dropped leader traffic as `leader_unknown`."""
    leaderless = []
    unknown = [
        gap if _observed(gap.first, gap.last, evidence) else gap._replace(cause="dropped")
        for gap in facts.leader_unknown
    ]
    for gap in facts.leaderless:
        observed = _observed(gap.first, gap.last, evidence)
        if observed is None:
            unknown.append(LeaderUnknown(gap.first, gap.last, "dropped"))
        else:
            last = gap.last if gap.ended_by == "capture_end" else observed[1]
            leaderless.append(gap._replace(first=observed[0], last=last))
    return facts._replace(leaderless=tuple(leaderless), leader_unknown=tuple(sorted(unknown)))


def _observed(first: Place, last: Place, evidence: Evidence) -> tuple[Place, Place] | None:
    """Trim a period so that it starts and ends with a long stretch without capture drops.

    Return None if the period contains drops and has no such stretch.
    """
    if not evidence.drops.within(first.time_ns, last.time_ns):
        return first, last
    complete = (
        (max(gap.since or first, first), min(gap.until or last, last))
        for gap in evidence.drops.gaps(first.time_ns, last.time_ns)
    )
    long = [(since, until) for since, until in complete if until.time_ns - since.time_ns >= evidence.timing.hung_ns]
    return (long[0][0], long[-1][1]) if long else None
