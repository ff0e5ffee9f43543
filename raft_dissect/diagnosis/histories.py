"""What the kernel's totals for the Raft connections show about trouble that began before a check."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.facts.hosts import YOUNG_SECONDS
from raft_dissect.cluster.state.hosts import is_sending, voters_of
from raft_dissect.cluster.state.recurrence import LEAST_EPISODES
from raft_dissect.cluster.thresholds import LOOP_NS, MIN_LOSS_RATE, MIN_LOSSES, STABLE_NS, STARTING_NS
from raft_dissect.diagnosis.findings import Step
from raft_dissect.diagnosis.words import server, servers
from raft_dissect.util.units import SECOND_NS, counted, duration
from raft_dissect.values.host import STALLED_MS

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.values.host import PeerHistory

_STALLED_SHARE = 0.001
"""An outage of 10 s is mentioned until the connection is about three hours old."""


def past_trouble(facts: ClusterFacts, view: HostView, named: Collection[ServerName]) -> Iterator[Step]:
    """Yield hints about reconnections, stalls and packet loss. The servers in `named` already have a finding."""
    if view.server is None or view.facts.process is None:
        return
    histories = _raft_histories(facts, view)
    if not named:  # a known fault explains the promotion of another member
        is_leader = facts.current_leader is not None and facts.current_leader.leader == view.server
        least_ms = STABLE_NS / 1e6 if is_leader else 0  # younger connections are a doubt there
        older = {peer: age_ms for peer, age_ms in _ages_ms(facts, histories).items() if age_ms >= least_ms}
        yield from _reconnections(view, view.facts.process.started_ns, older)
    explained = {*named, *view.unacknowledging, *dict(view.slow_peers)}  # a late ACK causes a retransmission too
    unexplained = {peer: found for peer, found in histories.items() if peer not in explained}
    # A new connection starts from 0.
    dated = {peer for peer, _ in view.last_stalled if peer in histories and histories[peer].stalled_ms >= STALLED_MS}
    stalled = {peer: found for peer, found in unexplained.items() if peer in dated or _has_past_stalls(found)}
    yield from _past_stalls(view.server, stalled)
    yield from _past_losses(view.server, {peer: found for peer, found in unexplained.items() if peer not in stalled})


def unproven_paths(facts: ClusterFacts, view: HostView) -> Step | None:
    """Return the doubt about peers that have had trouble before the check, until they have worked for a while.

    A short check can fall between two restarts, or between two bursts of packet loss.
    """
    histories = _vital_histories(facts, view)
    end_ns = (facts.end or view.place).time_ns
    opened = {name: view.place.time_ns - age_ms * 1_000_000 for name, age_ms in _ages_ms(facts, histories).items()}
    if young := [name for name in opened if name in voters_of(facts) and end_ns - opened[name] < STABLE_NS]:
        action = "unless a start or an election was planned, check the logs; capture for longer"
        return Step(f"its connections with {servers(young)} were opened moments ago", action)
    if losing := [name for name, found in histories.items() if _has_past_losses(found) and _has_grown(found, view)]:
        return Step(f"the packet loss to {servers(losing)} continues", "check `ip -s link` on both hosts, and the path")
    is_short = end_ns - view.first.time_ns < STABLE_NS
    lossy = [name for name, history in histories.items() if _has_past_losses(history) or _has_past_stalls(history)]
    if is_short and lossy:
        return Step(f"the packet loss to {servers(lossy)} may recur", "capture for longer")
    return None


def _has_grown(history: PeerHistory, view: HostView) -> bool:
    """Whether the kernel has counted a retransmission since the recent inspections began."""
    earlier = (found for process in view.recent_processes for found in process.histories)
    return any(
        found.address == history.address and found.retransmissions < history.retransmissions for found in earlier
    )


def recent_stall(facts: ClusterFacts, view: HostView) -> Step | None:
    """Return the doubt about connections that have stalled during the check, too briefly for a finding.

    The kernel also counts the stalls of the clients' connections, and those that began before the capture.
    """
    histories, end_ns = _vital_histories(facts, view), (facts.end or view.place).time_ns
    quiet_ns = {name: end_ns - last.time_ns for name, last in view.last_stalled if name in histories}
    names = [name for name in quiet_ns if quiet_ns[name] < max(STABLE_NS, _recurrence_ns(histories[name]))]
    if view.server is None or not names:
        return None
    fault = "keep stalling" if any(_recurrence_ns(histories[name]) for name in names) else "stalled moments ago"
    return Step(f"the connections of {server(view.server)} with {servers(names)} {fault}", "capture for longer")


def expects_stall(facts: ClusterFacts, view: HostView) -> bool:
    """Whether a check is still too short to show that a series of outages before it has ended."""
    watched_ns = (facts.end or view.place).time_ns - view.first.time_ns
    return any(watched_ns < _recurrence_ns(history) for history in _vital_histories(facts, view).values())


def _recurrence_ns(history: PeerHistory) -> float:
    """Return the time in which two more outages should follow, up to a minute; 0 if there has been no series.

    The totals have no dates, so the outages may be more frequent than on average, or long past.
    """
    is_series = history.stalls >= LEAST_EPISODES and history.stalled_ms >= history.stalls * STALLED_MS
    return min(2e6 * history.quiet_ms / history.stalls, LOOP_NS) if is_series and _has_past_stalls(history) else 0


def _vital_histories(facts: ClusterFacts, view: HostView) -> dict[ServerName, PeerHistory]:
    """Return the histories with the voters. The only voter has just its stand-bys to show a fault of its own link."""
    voters, histories = voters_of(facts), _raft_histories(facts, view)
    return {name: history for name, history in histories.items() if name in voters or voters == [view.server]}


def _raft_histories(facts: ClusterFacts, view: HostView) -> dict[ServerName, PeerHistory]:
    """Return the histories of the connections with the latest leader, or at that leader with its peers."""
    latest = facts.current_leader or facts.last_active_leader
    leader = latest and latest.leader
    peers = (peer for peer in facts.listed if leader in (view.server, peer[0]) and peer[0] not in facts.still_missing)
    names = {member.address: name for name, member in peers}
    histories = () if view.facts.process is None else view.facts.process.histories
    return {names[history.address]: history for history in histories if history.address in names}


def _ages_ms(facts: ClusterFacts, histories: Mapping[ServerName, PeerHistory]) -> dict[ServerName, int]:
    """Return the ages of the Raft connections. With a silent peer, there may only be those of other protocols."""
    return {name: history.quiet_ms for name, history in histories.items() if is_sending(facts, name)}


def _reconnections(view: HostView, started_ns: int, ages_ms: Mapping[ServerName, int]) -> Iterator[Step]:
    """Describe the peers that reconnected shortly before the capture, but well after the last start or election."""
    settled = min((view.place.time_ns - started_ns) / SECOND_NS, view.facts.term_seconds or 0)
    watched = (view.place.time_ns - view.first.time_ns) / SECOND_NS
    oldest = min(settled - STARTING_NS / SECOND_NS, YOUNG_SECONDS)
    ages = {name: age for name, age_ms in ages_ms.items() if watched < (age := age_ms / 1000) <= oldest}
    if ages:
        yield Step(
            f"the Raft connections with {servers(list(ages))} are only {duration(max(ages.values()))} old",
            "unless that follows a promotion or a planned restart, run `health` there, then check the network",
        )


def _past_stalls(own: ServerName, stalled: Mapping[ServerName, PeerHistory]) -> Iterator[Step]:
    """Describe the outages that the connections have survived. The kernel does not date them."""
    if stalled:
        worst = max(stalled.values(), key=lambda history: history.stalled_ms)
        suspect = f"at {server(own)} first" if len(stalled) > 1 else "at both hosts and on the path"
        yield Step(
            f"TCP from {server(own)} to {servers(list(stalled))} has stalled for {duration(worst.stalled_ms / 1000)} "
            f"since it connected ({counted(worst.stalls, 'episode')})",
            f"check for outages and packet loss, {suspect}",
        )


def _has_past_stalls(history: PeerHistory) -> bool:
    """Whether a connection has awaited retransmissions for at least a second, and a noticeable share of its life."""
    return history.stalled_ms >= max(STALLED_MS, _STALLED_SHARE * history.quiet_ms)


def _past_losses(own: ServerName, histories: Mapping[ServerName, PeerHistory]) -> Iterator[Step]:
    """Describe the connections that have been lossy on average since they were opened."""
    if lossy := {name: history for name, history in histories.items() if _has_past_losses(history)}:
        share = sum(found.retransmissions for found in lossy.values()) / sum(found.segments for found in lossy.values())
        yield Step(
            f"{server(own)} has retransmitted {100 * share:.0f} % of the segments on its connections with "
            f"{servers(list(lossy))}",
            "check the network for intermittent loss",
        )


def _has_past_losses(history: PeerHistory) -> bool:
    """Whether the retransmissions are more than ordinary. The count of segments may have wrapped around."""
    return max(MIN_LOSSES, MIN_LOSS_RATE * history.segments) <= history.retransmissions < history.segments
