"""Derive server, link and cluster state from the evidence, whether from plaintext, undecrypted TLS or `--process`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.state.absences import absences
from raft_dissect.cluster.state.addressing import rebindings, with_sought_members
from raft_dissect.cluster.state.backlogs import backlogs, is_congested
from raft_dissect.cluster.state.forgotten import with_forgotten
from raft_dissect.cluster.state.leaderless import settled
from raft_dissect.cluster.state.links import blocked_links, lossy_links, outages, silent_links
from raft_dissect.cluster.state.newcomers import newcomers
from raft_dissect.cluster.state.observer import capture_point, observable
from raft_dissect.cluster.state.rosters import with_rosters
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.cluster.facts import ClusterFacts, Leaderless, LinkFault, Rebinding, Silence, Unreached
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.cluster.state.links import Outage
    from raft_dissect.cluster.timing import Timing

_FROM_SILENCE = ("unanswered", "unacknowledged", "untaken", "unresolved")
"""Kinds of `Unreached` that a single dropped response can cause or prolong."""


def concluded(
    facts: ClusterFacts, evidence: Evidence, gaps: Sequence[Leaderless], since_ns: int | None = None
) -> ClusterFacts:
    """Return the facts extended by the state of each link, each server and the cluster.

    `gaps` are the periods without a visible leader. With `since_ns`, faults that ended long before that time
    may be omitted.
    """
    recent_ns = 0 if since_ns is None else since_ns - thresholds.RECENT_NS
    if facts.unresolved:
        facts = with_sought_members(facts, evidence)
    facts = facts._replace(rebindings=rebindings(facts, evidence))
    evidence.vantage = capture_point(facts, evidence)
    facts = with_rosters(facts._replace(vantage=evidence.vantage, sees_tcp=evidence.sees_tcp), evidence)
    facts = facts._replace(confirmed=facts.confirmed or bool(facts.rosters), newcomers=(*newcomers(facts, evidence),))
    if evidence.has_drops:
        facts = _observable_attempts(facts, evidence)
    # Failed attempts at a server's former address do not show that it is missing.
    failures = (failure for failure in facts.unreached if not failure.elsewhere and not _is_congestion(failure, facts))
    current = facts._replace(unreached=tuple(failures))
    losses = [loss for loss in lossy_links(evidence) if not _is_overflow(loss, facts)]
    failed = outages(current.unreached, evidence)
    silences = tuple(silence for silence in facts.silences if not _responses_are_stuck(silence, failed, facts.timing))
    faults = (*losses, *blocked_links(current, failed, losses, evidence), *silent_links(current, evidence))
    rebound = facts.rebindings
    faults = tuple(fault for fault in faults if not any(_is_misaddressed(fault, found) for found in rebound))
    faults = with_forgotten(faults, current.unreached, evidence)
    current = current._replace(silences=silences, link_faults=tuple(sorted(faults, key=lambda fault: fault.place)))
    missing = absences(current, failed, rebound, evidence, recent_ns)
    facts = facts._replace(silences=silences, link_faults=current.link_faults, absences=missing)
    return settled(facts._replace(backlogs=backlogs(facts, evidence)), gaps, evidence)


def _observable_attempts(facts: ClusterFacts, evidence: Evidence) -> ClusterFacts:
    """Return the facts without the attempts whose responses the capture may have dropped."""
    unreached = (
        failure
        for failure in facts.unreached
        if failure.kind not in _FROM_SILENCE or observable(failure.place, failure.ended or failure.last, evidence)
    )
    silences = []
    for silence in facts.silences:
        last = silence.ended or evidence.end
        first = min(Place(last.time_ns - round(silence.seconds * 1e9), 0), silence.place)
        if seen := observable(first, last, evidence):
            silences.append(silence._replace(seconds=min(silence.seconds, (seen[1].time_ns - seen[0].time_ns) / 1e9)))
    catch_ups = (
        catch_up
        if catch_up.finished or observable(catch_up.place, evidence.end, evidence)
        else catch_up._replace(unread=True)
        for catch_up in facts.catch_ups
    )
    return facts._replace(unreached=tuple(unreached), silences=tuple(silences), catch_ups=tuple(catch_ups))


def _is_misaddressed(fault: LinkFault, rebinding: Rebinding) -> bool:
    is_involved = fault.sender in rebinding.servers or fault.receiver in rebinding.servers
    return is_involved and fault.place <= rebinding.last and fault.last >= rebinding.first


def _is_congestion(failure: Unreached, facts: ClusterFacts) -> bool:
    return failure.kind in ("unanswered", "unacknowledged") and is_congested(
        facts, failure.sender, failure.receiver, failure.place
    )


def _is_overflow(loss: LinkFault, facts: ClusterFacts) -> bool:
    """Whether the loss is due to queue overflow on a saturated link. Random loss this high would stall the transfer."""
    return (loss.loss_rate or 0) > 1 / 2 and is_congested(facts, loss.sender, loss.receiver, loss.place)


def _responses_are_stuck(silence: Silence, failed: Sequence[Outage], timing: Timing) -> bool:
    """Whether a silent follower did respond, but TCP could not deliver the responses to the leader."""
    link, shown_ns = (silence.follower, silence.leader), silence.place.time_ns
    if silence.ended is not None:  # if the requests were delayed too, the silence is visible only once it ends
        shown_ns = min(shown_ns, silence.ended.time_ns - round(silence.seconds * 1e9) + thresholds.RETRY_NS)
    first_ns = shown_ns - timing.hung_ns
    return any(
        outage[:2] == link and outage.overlaps(first_ns, shown_ns) and _is_first(outage, failed) for outage in failed
    )


def _is_first(outage: Outage, failed: Sequence[Outage]) -> bool:
    """Whether the opposite direction still worked when an outage began."""
    reverse = (other for other in failed if other[:2] == (outage.receiver, outage.sender))
    return not any(
        other.overlaps(0, outage.first.time_ns + thresholds.TOGETHER_NS) and other.ended is None for other in reverse
    )
