"""Follower lag at the end of the capture: its size, its trend, and whether the follower is catching up."""

from __future__ import annotations

from itertools import takewhile
from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.facts import Backlog
from raft_dissect.cluster.replication.recoveries import LONG_BEHIND_NS
from raft_dissect.cluster.state.observable import is_blind
from raft_dissect.util.units import SECOND_NS
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, Lag, ReplicationFact, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.observed.observations import ObservedConnection
    from raft_dissect.observed.saturation import BulkTransfer

_FAR_BEHIND = 1000
"""Lag in entries that counts as a backlog. Under load, a healthy follower lags by a few entries."""
_RETURNED_BEHIND = 100
_BEYOND_PIPELINE = 20
_REPEATED = 2
_LARGE_BYTES = 1 << 20
"""Minimum size of a backlog in bytes. Smaller ones build up during ordinary TCP stalls."""
_TRANSFER_NS = 30 * SECOND_NS
"""On a slow link, a follower with a large backlog may need this long to receive one request and to respond."""
_IN_TRANSIT_NS = 3 * SECOND_NS
"""A message that takes this long to send is a snapshot, or a long part of the log."""
_TREND_NS = 30 * SECOND_NS
_MIN_TREND_NS = 2 * SECOND_NS
_NOISE = 0.05
"""Changes in lag below this fraction of its peak are noise, not a trend."""


def backlogs(facts: ClusterFacts, evidence: Evidence) -> tuple[Backlog, ...]:
    """Return the backlogs of the running followers, measured from acknowledgements or estimated from TLS traffic."""
    # A follower whose address leads elsewhere, or to which its leader cannot send, is not slow.
    ongoing = (found for found in facts.rebindings if not found.is_over)
    missing = facts.still_missing | {found.server for found in ongoing if found.is_proven or found.new_host}
    leading = (view for view in facts.hosts if facts.leaders and view.server == facts.leaders[-1].leader)
    missing |= {name for view in leading for name in (*view.unreachable, *view.attempts.unsent)}
    found = (*(backlog for backlog in facts.backlogs if not _follows_returns(backlog, facts)), *_acknowledged(facts))
    known = missing | {backlog.follower for backlog in found}
    transfers = {backlog.follower: backlog for backlog in _transfers(facts, evidence) if backlog.follower not in known}
    found = (*(backlog for backlog in found if backlog.follower not in missing), *transfers.values())
    return tuple(backlog for backlog in found if not evidence.has_drops or _is_observable(backlog, facts, evidence))


def _is_observable(backlog: Backlog, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether acknowledgements that the capture dropped cannot explain the lag. A rejection proves it."""
    if any(found.follower == backlog.follower and not (found.finished or found.unread) for found in facts.catch_ups):
        return True
    waits = [pair.behind_since_ns for pair in facts.replication if pair.follower == backlog.follower]
    waits.append(backlog.place.time_ns)
    # A stream is readable again only some seconds after a gap.
    is_lost = any(evidence.drops.within(ns - thresholds.RETRY_NS, ns + facts.timing.following_ns) for ns in waits if ns)
    return not is_blind(evidence) and not (is_lost and backlog.evidence == "entries")


def _transfers(facts: ClusterFacts, evidence: Evidence) -> Iterator[Backlog]:
    """Yield the hosts to which the leader has been sending one long message, whether or not they are known members.

    A member that joins or returns says nothing until its snapshot is complete, so a late capture shows only this.
    """
    if facts.current_leader is None:
        return
    leader, end_ns = facts.current_leader.leader, evidence.end.time_ns
    # Heartbeats wait behind a snapshot, so its receiver may request votes meanwhile, which is no response.
    for sent in (sent for sent in facts.snapshots[-1:] if (sent.leader, sent.outcome) == (leader, "in_progress")):
        since_ns = end_ns - _IN_TRANSIT_NS
        if sent.started.time_ns <= since_ns and evidence.raft_from(leader, sent.follower).first_from(since_ns):
            yield Backlog(sent.follower, leader, "transfer", sent.started)
    for receiver, route in ((to, route) for name, to, route in evidence.contacts if name == leader):
        responded = evidence.raft_from(receiver, leader).last_until(end_ns)
        if responded is not None and end_ns - responded.time_ns < _IN_TRANSIT_NS:
            continue
        for connection in route.open:
            backlog = _long_message(facts, evidence, leader, receiver, connection)
            since_ns = end_ns if backlog is None else backlog.place.time_ns
            is_unanswered = connection.served.last_ns < since_ns + thresholds.TOGETHER_NS
            if backlog is not None and end_ns - since_ns >= _IN_TRANSIT_NS and is_unanswered:
                yield backlog


def _long_message(
    facts: ClusterFacts, evidence: Evidence, leader: ServerName, receiver: ServerName, connection: ObservedConnection
) -> Backlog | None:
    """Return the transfer that is in progress on a connection, if there is one."""
    end_ns, run = evidence.end.time_ns, connection.saturation
    # A process writes to a full socket only in bursts.
    recently_ns = end_ns - (_IN_TRANSIT_NS if connection.is_synthesized else facts.timing.following_ns)
    if connection.end is not None or connection.sent.last_ns < recently_ns:
        return None
    # With slow timers, the idle time after a short message can be as long as a transfer.
    if run is not None and run.last_ns >= max(recently_ns, run.first.time_ns + thresholds.TOGETHER_NS):
        return Backlog(receiver, leader, "transfer", run.first, bytes=run.bytes)
    # Keys or a trace may reveal only some connections. A switch can flood those between two other hosts.
    if facts.estimated or (connection.is_encrypted and not any(map(evidence.is_traced, (leader, receiver)))):
        return None
    if responded := evidence.raft_from(receiver, leader).last_until(end_ns):
        return Backlog(receiver, leader, "transfer", responded) if evidence.is_bulk(leader, receiver) else None
    # Only the payload of a message that began before the capture is neither Raft nor a request that gets a response.
    is_unread = connection.found is not None and evidence.raft_from(leader, receiver).last_until(end_ns) is None
    first = connection.sent.timeline().first_from(0) if is_unread and not connection.served.last_ns else None
    is_flowing = first is not None and connection.sent.last_ns - first.time_ns >= _IN_TRANSIT_NS // 2
    return Backlog(receiver, leader, "transfer", first) if first is not None and is_flowing else None


def finished_transfers(
    facts: ClusterFacts, evidence: Evidence
) -> Iterator[tuple[ServerName, ServerName, BulkTransfer]]:
    """Yield the leader, the follower and the latest bulk transfer of each link that has caught up since."""
    behind = {backlog.follower for backlog in facts.backlogs}
    for leader in dict.fromkeys(found.leader for found in facts.leaders):
        latest = {
            follower: transfer
            for follower, transfer in sorted(evidence.finished_transfers(leader), key=lambda found: found[1].ended)
            if follower not in behind and not _was_interrupted({leader, follower}, transfer, facts, evidence)
            if not _could_not_respond(follower, leader, transfer, evidence)
        }
        yield from ((leader, *found) for found in latest.items())


def _could_not_respond(follower: ServerName, leader: ServerName, transfer: BulkTransfer, evidence: Evidence) -> bool:
    """Whether the follower's first response needed a new connection. Until then, the leader repeats its entries."""
    since_ns, until_ns = transfer.first.time_ns + thresholds.TOGETHER_NS, transfer.ended.time_ns
    response = evidence.raft_from(follower, leader).within(transfer.first.time_ns, until_ns) or transfer.ended
    links = (link.connections for link in evidence.links(follower) if link[:2] == (follower, leader))
    opened = (timeline.first_from(since_ns) for group in links for timeline in group.timelines("accepted"))
    return any(place is not None and place <= response for place in opened)


def _was_interrupted(ends: set[ServerName], transfer: BulkTransfer, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether an outage or a gap in the capture falls into a transfer, or rejections show it as a catch-up already.

    A stall inside a message looks like a transfer. A saturated link loses packets too, but only while that lasts.
    """
    # The acknowledgements are readable again only some seconds after a gap, and until then seem to be overdue.
    begun_ns = transfer.first.time_ns
    if transfer.bytes is None and evidence.drops.within(begun_ns - thresholds.RECENT_NS, begun_ns):
        return True
    first, last = Place(begun_ns + thresholds.TOGETHER_NS, 0), transfer.ended
    settled = Place(last.time_ns + thresholds.TOGETHER_NS, 0)
    own = (fault for fault in facts.link_faults if {fault.sender, fault.receiver} == ends)
    catch_ups = (found for found in facts.catch_ups if {found.leader, found.follower} == ends)
    faults = (fault for fault in own if fault.kind != "loss" or (fault.ended or settled) >= settled)
    return (
        not evidence.is_complete(first, last)
        or any(facts.absences_of(name, first, last) for name in ends)
        or any(found.place <= last and (found.finished or last) >= first for found in catch_ups)
        or any(fault.place <= last and (fault.ended or last) >= first for fault in faults)
    )


def _follows_returns(backlog: Backlog, facts: ClusterFacts) -> bool:
    """Whether apparently repeated snapshots are separate catch-ups, one for each promotion, outage or stall."""
    since_ns = backlog.place.time_ns - thresholds.LOSSY_STALL_NS
    ends = [absence.ended for absence in facts.absences if absence.server == backlog.follower]
    ends += [first for name, first in facts.newcomers if name == backlog.follower]
    returns = sum(ended is not None and ended.time_ns >= since_ns for ended in ends)
    is_lossy = any((fault.sender, fault.receiver) == (backlog.leader, backlog.follower) for fault in facts.link_faults)
    return backlog.evidence == "snapshots" and (
        (backlog.times or 0) - returns < _REPEATED or (is_lossy and (backlog.bytes or 0) < _LARGE_BYTES)
    )


def is_congested(facts: ClusterFacts, sender: ServerName, receiver: ServerName, since: Place) -> bool:
    """Whether a bulk transfer has saturated the link between two servers, which delays and drops packets."""
    return any(
        backlog.evidence == "saturated"
        and {sender, receiver} == {backlog.leader, backlog.follower}
        and backlog.place.time_ns <= since.time_ns + thresholds.TOGETHER_NS
        for backlog in facts.backlogs
    )


def _acknowledged(facts: ClusterFacts) -> Iterator[Backlog]:
    leader = facts.newest_leader
    if leader is None or facts.end is None:
        return
    for pair in facts.replication:
        if pair.behind is None or pair.behind_since_ns is None or pair.leader != leader.leader or not pair.responded:
            continue
        seen = facts.last_seen(pair.follower)
        # Entries that were sent during an outage are due only after the return.
        returns = (found.ended.time_ns for found in facts.absences if found.server == pair.follower and found.ended)
        is_large = pair.behind.entries >= _RETURNED_BEHIND or (pair.behind.bytes or 0) >= _LARGE_BYTES
        patience_ns = _TRANSFER_NS if is_large else facts.timing.campaign_ns
        responds = seen is not None and facts.end.time_ns - seen.time_ns <= patience_ns
        measured = max((pair.last, *(lag.place for lag in pair.lag[-1:])))
        is_long = measured.time_ns - max((pair.behind_since_ns, *returns)) >= LONG_BEHIND_NS
        if pair.behind.entries >= _FAR_BEHIND or (responds and is_long and leader.ended_by == "capture_end"):
            lags = _since_up_to_date(facts, pair)
            first = lags[0].place if lags else pair.behind.place
            yield Backlog(
                pair.follower, pair.leader, "entries", first, pair.behind.entries, _trend(lags), pair.behind.bytes
            )


def from_responses(pairs: Iterable[tuple[ServerName, ServerName, Sequence[Lag]]], end: Place) -> Iterator[Backlog]:
    """Yield the backlogs for which measured lag is the only evidence; `pairs` are (leader, follower)."""
    for leader, follower, lags in pairs:
        behind = _still_behind(lags, end)
        if behind and behind[-1].place.time_ns - behind[0].place.time_ns >= LONG_BEHIND_NS:
            first, last = behind[0], behind[-1]
            yield Backlog(follower, leader, "entries", first.place, last.entries, _trend(behind), last.bytes)


def unproven_lag_seconds(lags: Sequence[Lag], end: Place) -> float | None:
    """Return how long a follower has been seen to be behind, if that is notable. It need not have a backlog."""
    behind = _still_behind(lags, end)
    span_ns = behind[-1].place.time_ns - behind[0].place.time_ns if behind else 0
    return span_ns / SECOND_NS if span_ns >= thresholds.JUST_NOW_NS else None


def _still_behind(lags: Sequence[Lag], end: Place) -> list[Lag]:
    """Return the latest samples, as far as they are recent and exceed the entries that are normally in flight."""
    behind = list(takewhile(lambda lag: lag.entries >= _BEYOND_PIPELINE, reversed(lags)))[::-1]
    return behind if behind and end.time_ns - behind[-1].place.time_ns <= thresholds.RETRY_NS else []


def worked_off_backlog(facts: ClusterFacts, pair: ReplicationFact) -> bool:
    """Whether a follower has been reducing a large lag, so that its response times do not reflect its disk."""
    peak = max(pair.lag, key=lambda lag: lag.entries, default=None)
    has_returned = any(catch_up.follower == pair.follower for catch_up in facts.catch_ups)
    if peak is None or peak.entries < (_RETURNED_BEHIND if has_returned else _FAR_BEHIND):
        return False
    lowest = min(lag.entries for lag in pair.lag if lag.place >= peak.place)
    margin = _NOISE * peak.entries
    return pair.lag[-1].entries <= min(peak.entries - margin, lowest + margin)


def _since_up_to_date(facts: ClusterFacts, pair: ReplicationFact) -> list[Lag]:
    """Return the lag samples since the follower was last up to date, or since it returned from an outage."""
    returns = [absence.ended for absence in facts.absences if absence.server == pair.follower and absence.ended]
    since = max([*returns, *(lag.place for lag in pair.lag if lag.entries <= 1)], default=None)
    return [lag for lag in pair.lag if since is None or lag.place > since]


def _trend(lags: Sequence[Lag]) -> float | None:
    """Return the lag trend in entries per second. A least-squares fit smooths the sawtooth caused by batching."""
    last_ns = lags[-1].place.time_ns if lags else 0
    recent = [lag for lag in lags if last_ns - lag.place.time_ns <= _TREND_NS]
    if not recent or last_ns - recent[0].place.time_ns < _MIN_TREND_NS:
        return None
    from statistics import linear_regression  # imported lazily: few captures have a backlog

    seconds = [(lag.place.time_ns - last_ns) / SECOND_NS for lag in recent]
    slope = linear_regression(seconds, [lag.entries for lag in recent]).slope
    return slope if abs(slope * seconds[0]) > _NOISE * max(lag.entries for lag in recent) else 0.0
