"""Derive server, link and cluster state from the evidence, whether from plaintext, undecrypted TLS or `--process`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.facts import LeaderUnknown
from raft_dissect.cluster.state.absences import absences
from raft_dissect.cluster.state.addressing import rebindings, with_sought_members
from raft_dissect.cluster.state.backlogs import backlogs, is_congested
from raft_dissect.cluster.state.exclusion import without_exclusions
from raft_dissect.cluster.state.host_doubts import with_host_doubts
from raft_dissect.cluster.state.host_views import host_views, without_refuted_restarts
from raft_dissect.cluster.state.leaderless import settled
from raft_dissect.cluster.state.links import link_faults
from raft_dissect.cluster.state.merged_files import is_seen_only_by_peers, latest_file_ns
from raft_dissect.cluster.state.newcomers import newcomers
from raft_dissect.cluster.state.observable import capture_point, is_one_way, observable_attempts
from raft_dissect.cluster.state.outages import outages, responses_are_stuck, without_listen_overflows
from raft_dissect.cluster.state.rosters import with_inspected_roster, with_rosters
from raft_dissect.cluster.state.strangers import without_strangers
from raft_dissect.cluster.state.writes import with_client_writes

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.cluster.facts import ClusterFacts, Leaderless, Unreached
    from raft_dissect.cluster.inspected import Inspected
    from raft_dissect.cluster.network.evidence import Evidence


def concluded(
    facts: ClusterFacts,
    evidence: Evidence,
    gaps: Sequence[Leaderless],
    inspected: Inspected | None,
    since_ns: int | None = None,
) -> ClusterFacts:
    """Return the facts extended by the state of each link, each server and the cluster.

    `gaps` are the periods without a visible leader. With `since_ns`, faults that ended long before that time
    may be omitted.
    """
    recent_ns = 0 if since_ns is None else since_ns - thresholds.RECENT_NS
    if inspected is not None:
        facts = without_strangers(facts, evidence, inspected)
    if facts.unresolved:
        facts = with_sought_members(facts, evidence)
    facts = with_rosters(facts._replace(rebindings=rebindings(facts, evidence, inspected)), evidence)
    if inspected is not None:
        facts = with_inspected_roster(facts, evidence.directory, inspected)
        facts = facts._replace(hosts=host_views(facts, evidence, inspected), confirmed=True)
        facts = without_refuted_restarts(facts)
    evidence.vantage = capture_point(facts, evidence)
    leadership = facts.current_leader
    only_at_followers = leadership is not None and is_seen_only_by_peers(leadership.leader, evidence)
    facts = facts._replace(
        vantage=evidence.vantage,
        sees_tcp=evidence.sees_tcp,
        only_at_followers=only_at_followers,
        latest_file_ns=latest_file_ns(evidence),
    )
    facts = facts._replace(confirmed=facts.confirmed or bool(facts.rosters), newcomers=(*newcomers(facts, evidence),))
    if is_one_way(facts, evidence):
        return _without_silence(facts, gaps)
    facts = observable_attempts(facts, evidence)
    failures = [lost for lost in facts.unreached if not _is_explained(lost, facts)]
    failures = without_exclusions(failures, facts, evidence)
    current = facts._replace(unreached=without_listen_overflows(failures, evidence))
    failed = outages(current, evidence)
    silences = tuple(silence for silence in facts.silences if not responses_are_stuck(silence, failed, facts.timing))
    current = current._replace(silences=silences, link_faults=link_faults(current, failed, evidence))
    missing = absences(current, failed, evidence, recent_ns)
    facts = facts._replace(silences=silences, link_faults=current.link_faults, absences=missing)
    facts = settled(facts._replace(backlogs=backlogs(facts, evidence)), gaps, evidence)
    if facts.current_leader != leadership:  # the host has shown an only voter to lead
        facts = with_client_writes(facts, evidence)
    return with_host_doubts(facts, evidence) if facts.hosts else facts


def _without_silence(facts: ClusterFacts, gaps: Sequence[Leaderless]) -> ClusterFacts:
    """Return the facts of a one-way capture, in which no missing response or heartbeat proves anything."""
    unknown = tuple(LeaderUnknown(gap.first, gap.last, "one_way") for gap in gaps)
    return facts._replace(one_way=True, leaderless=(), leader_unknown=unknown, silences=(), unreached=(), backlogs=())


def _is_explained(failure: Unreached, facts: ClusterFacts) -> bool:
    """Whether a former address, congestion or a failed address resolution explains why attempts failed."""
    if failure.elsewhere or failure.sender == failure.receiver:
        return True
    return failure.kind in ("unanswered", "unacknowledged") and (
        is_congested(facts, failure.sender, failure.receiver, failure.place) or _is_sender_unresolved(failure, facts)
    )


def _is_sender_unresolved(failure: Unreached, facts: ClusterFacts) -> bool:
    """Whether the receiver could not respond, because its ARP or NDP requests for the sender went unanswered."""
    return any(
        (asked.kind, asked.sender, asked.receiver) == ("unresolved", failure.receiver, failure.sender)
        and asked.place.time_ns - thresholds.RETRY_NS <= failure.place.time_ns
        and asked.last.time_ns + thresholds.RETRY_NS >= failure.last.time_ns
        for asked in facts.unreached
    )
