"""What the kernel's totals for the Raft connections show about trouble that began before a check."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.facts.hosts import YOUNG_SECONDS
from raft_dissect.cluster.state.hosts import is_sending, voters_of
from raft_dissect.cluster.thresholds import MIN_LOSS_RATE, MIN_LOSSES, STABLE_NS, STARTING_NS
from raft_dissect.diagnosis.findings import Step
from raft_dissect.diagnosis.words import server, servers
from raft_dissect.util.units import SECOND_NS, counted, duration

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.values.host import PeerHistory

_STALLED_MS = 1000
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
        older = {peer: history for peer, history in histories.items() if history.quiet_ms >= least_ms}
        yield from _reconnections(view, view.facts.process.started_ns, older)
    explained = {*named, *view.unacknowledging, *dict(view.slow_peers)}  # a late ACK causes a retransmission too
    unexplained = {peer: found for peer, found in histories.items() if peer not in explained}
    yield from _past_stalls(
        view.server, {peer: found for peer, found in unexplained.items() if _has_past_stalls(found)}
    )
    yield from _past_losses(
        view.server, {peer: found for peer, found in unexplained.items() if not _has_past_stalls(found)}
    )


def unproven_paths(facts: ClusterFacts, view: HostView) -> Step | None:
    """Return the doubt about voters that have had trouble before the check, until they have worked for a while.

    A short check can fall between two restarts, or between two bursts of packet loss.
    """
    histories = {name: found for name, found in _raft_histories(facts, view).items() if name in voters_of(facts)}
    end_ns = (facts.end or view.place).time_ns
    opened = {name: view.place.time_ns - history.quiet_ms * 1_000_000 for name, history in histories.items()}
    if young := [name for name, opened_ns in opened.items() if end_ns - opened_ns < STABLE_NS]:
        action = "unless a start or an election was planned, check the logs; capture for longer"
        return Step(f"its connections with {servers(young)} were opened moments ago", action)
    is_short = end_ns - view.first.time_ns < STABLE_NS
    lossy = [name for name, history in histories.items() if _has_past_losses(history) or _has_past_stalls(history)]
    if is_short and lossy:
        return Step(f"the packet loss to {servers(lossy)} may recur", "capture for longer")
    return None


def _raft_histories(facts: ClusterFacts, view: HostView) -> dict[ServerName, PeerHistory]:
    """Return the histories of the connections with the leader, or at the leader with the servers that respond."""
    leader = facts.current_leader and facts.current_leader.leader
    peers = (peer for peer in facts.listed if leader in (view.server, peer[0]) and is_sending(facts, peer[0]))
    names = {member.address: name for name, member in peers}
    histories = () if view.facts.process is None else view.facts.process.histories
    return {names[history.address]: history for history in histories if history.address in names}


def _reconnections(view: HostView, started_ns: int, histories: Mapping[ServerName, PeerHistory]) -> Iterator[Step]:
    """Describe the peers that reconnected shortly before the capture, but well after the last start or election."""
    settled = min((view.place.time_ns - started_ns) / SECOND_NS, view.facts.term_seconds or 0)
    watched = (view.place.time_ns - view.first.time_ns) / SECOND_NS
    oldest = min(settled - STARTING_NS / SECOND_NS, YOUNG_SECONDS)
    ages = {name: age for name, history in histories.items() if watched < (age := history.quiet_ms / 1000) <= oldest}
    if ages:
        yield Step(
            f"the Raft connections with {servers(list(ages))} are only {duration(max(ages.values()))} old",
            "unless a promotion or a restart explains that, check the logs and the network",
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
    return history.stalled_ms >= max(_STALLED_MS, _STALLED_SHARE * history.quiet_ms)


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
