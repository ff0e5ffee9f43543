"""Decide whether the cluster really had no leader in a period, or the leader was just not visible in the capture."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.facts import Leaderless, LeaderUnknown
from raft_dissect.cluster.intervals import between
from raft_dissect.cluster.state.links import is_lossy
from raft_dissect.cluster.state.quorum import quorum, shortages
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import Absence, ClusterFacts, ServerName
    from raft_dissect.cluster.network.evidence import Evidence


def settled(facts: ClusterFacts, last: Leaderless | None, evidence: Evidence | None = None) -> ClusterFacts:
    """Assign each period without a visible leader to `leaderless` or `leader_unknown`; `last` is the latest one.

    Invariant: a period that counts as leaderless while it lasts still does after it has ended.
    """
    own = _absences_of_observers(facts)
    hidden = [gap for gap in facts.leaderless if _observer_was_missing(facts, gap, own) or _is_stall(facts, gap)]
    is_open = last is not None and last.ended_by == "capture_end"
    verdict = _verdict(facts, last, evidence) if last is not None and is_open else None
    if last is not None and is_open and not verdict and _awaits_election(facts, last, evidence):
        verdict = True
    if last is not None and verdict is False and last in facts.leaderless and last not in hidden:
        hidden.append(last)
    unknown = [*facts.leader_unknown, *(LeaderUnknown(gap.first, gap.last, "one_place") for gap in hidden)]
    ended = [gap for gap in unknown if last is None or not is_open or gap.first != last.first]
    originals = {gap.first: gap for gap in hidden}
    proven = {gap.first: originals.get(gap.first, gap) for gap in _past_outages(facts, ended, evidence)}
    if last is not None and verdict:
        proven[last.first] = _since_sole_voter_stopped(facts, last)
    if not hidden and not proven:
        return facts
    leaderless = {gap.first: gap for gap in facts.leaderless if gap.first not in originals} | proven
    return facts._replace(
        leaderless=tuple(sorted(leaderless.values())),
        leader_unknown=tuple(sorted(gap for gap in unknown if gap.first not in proven)),
    )


def _since_sole_voter_stopped(facts: ClusterFacts, gap: Leaderless) -> Leaderless:
    """Omit the time for which the only voter ran: it leads without sending anything."""
    members = quorum(facts, gap.last)
    if len(members.voters) == 1 and members.missing and members.missing[0].begun > gap.first:
        return gap._replace(first=members.missing[0].begun, begins=False)
    return gap


def _past_outages(facts: ClusterFacts, ended: list[LeaderUnknown], evidence: Evidence | None) -> Iterator[Leaderless]:
    """Yield those of the ended periods that were leaderless, judged as of the last moment without a quorum."""
    gaps = sorted(gap for gap in ended if gap.cause not in ("unseen_leader", "unreadable"))
    for shortage in shortages(facts) if gaps else ():
        for gap in gaps:
            last = min(gap.last, shortage.ended or gap.last)
            if last.time_ns - max(gap.first, shortage.first).time_ns < thresholds.TOGETHER_NS:
                continue
            whole = _as_leaderless(facts, gap)
            if _verdict(facts, whole._replace(last=Place(last.time_ns - 1, 0)), evidence):
                yield whole


def _awaits_election(facts: ClusterFacts, gap: Leaderless, evidence: Evidence | None) -> bool:
    """Whether a cluster was leaderless until enough voters returned, and has not had the time to elect a leader."""
    since_ns = max(gap.last.time_ns - facts.timing.election_ns, gap.first.time_ns + thresholds.TOGETHER_NS)
    if not any(absence.ended is not None and absence.ended.time_ns >= since_ns for absence in facts.absences):
        return False
    if any(other.first == gap.first and other.cause != "one_place" for other in facts.leader_unknown):
        return False  # the capture might not show the new leader
    ends = [shortage.ended.time_ns for shortage in shortages(facts) if shortage.ended is not None]
    return bool(ends and ends[-1] >= since_ns and _verdict(facts, gap._replace(last=Place(ends[-1] - 1, 0)), evidence))


def _as_leaderless(facts: ClusterFacts, gap: LeaderUnknown) -> Leaderless:
    before, after = facts.leader_at(gap.first), facts.leader_at(gap.last)
    is_same = before is not None and after is not None and (before.leader, before.term) == (after.leader, after.term)
    return Leaderless(
        first=gap.first,
        last=gap.last,
        cause="connection_lost" if before is not None and before.ended_by == "connection_lost" else "unknown",
        ended_by="returned" if is_same else "elected",
        elections=sum(not election.pre_vote for election in between(facts.elections, gap.first, gap.last)),
        begins=before is None,
    )


def _absences_of_observers(facts: ClusterFacts) -> list[Absence]:
    """Return the absences that may have hidden cluster traffic from the capture point."""
    observers = _observers(facts)
    return [absence for absence in facts.absences if absence.server in observers or absence.evidence == "isolated"]


def _observer_was_missing(facts: ClusterFacts, gap: Leaderless, absences: list[Absence]) -> bool:
    """Whether the capturing server itself had failed, so that the other servers may have had a leader."""
    before = facts.leader_at(gap.first)
    is_brief = gap.last.time_ns - gap.first.time_ns <= facts.election_timeout_seconds * 2e9
    exempt = before.leader if before is not None and (is_brief or facts.vantage is None) else None
    was_missing = any(
        absence.overlaps(gap.first, gap.last) and (absence.server != exempt or absence.evidence == "isolated")
        for absence in absences
    )
    return was_missing and not _others_kept_campaigning(facts, gap)


def _others_kept_campaigning(facts: ClusterFacts, gap: Leaderless) -> bool:
    """Whether a healthy server requested votes in round after round, up to the end of the period."""
    missing = {absence.server for absence in facts.absences if absence.overlaps(gap.first, gap.last)}
    rounds: dict[ServerName, list[int]] = {}
    for election in between(facts.elections, gap.first, gap.last):
        if election.candidate not in missing and election.candidate != facts.vantage:
            rounds.setdefault(election.candidate, []).append(election.place.time_ns)
    # Requests that waited in a queue arrive together, and count as one round.
    return any(
        len({time_ns // thresholds.TOGETHER_NS for time_ns in times}) > thresholds.MIN_REFUSALS
        and gap.last.time_ns - times[-1] <= 2e9 * facts.election_timeout_seconds
        for times in rounds.values()
    )


def _observers(facts: ClusterFacts) -> set[ServerName]:
    """Return the servers at which the capture may have been taken."""
    if facts.vantage is not None:
        return {facts.vantage}
    configuration = facts.configuration
    seen = {server.name for server in facts.servers if server.first_seen is not None}
    return seen if len(seen) == 2 and (configuration is None or len(configuration.servers) > 2) else set()


def _is_stall(facts: ClusterFacts, gap: Leaderless) -> bool:
    """Whether packet loss may merely have delayed the heartbeats of a server that remained the leader."""
    leader = facts.leader_at(gap.first) if gap.ended_by == "returned" else None
    losses = (fault for fault in facts.link_faults if fault.kind == "loss")
    return leader is not None and is_lossy(losses, {leader.leader}, gap.first, gap.last)


def _no_connected_quorum(facts: ClusterFacts, gap: Leaderless, evidence: Evidence | None) -> bool:
    """Whether server failures and blocked links together leave no voter that can reach a majority."""
    blocked = {
        frozenset((fault.sender, fault.receiver))
        for fault in facts.link_faults
        if fault.ended is None and fault.kind in ("rejected", "filtered", "blocked") and not fault.raft_flows
    }
    members = quorum(facts, gap.last)
    if not blocked or not facts.confirmed or not members.shows_all:
        return False
    failed = {absence.server for absence in members.missing if absence.kind in ("down", "gone", "hung")}
    if not members.all_vote:
        # If a leader steps down after losing just two servers, both were voters, and the cluster had at most four.
        leader = facts.leader_at(gap.first)
        lost = failed | {name for link in blocked if facts.vantage in link for name in link if name != facts.vantage}
        is_long = gap.last.time_ns - gap.first.time_ns >= facts.timing.election_ns
        return leader is not None and leader.leader == facts.vantage and bool(failed) and len(lost) == 2 and is_long
    running = [name for name in members.voters if name not in failed]
    reach = (sum(frozenset((name, other)) not in blocked for other in running) for name in running)
    are_all = members.is_known or (evidence is not None and _addressed_all(facts, gap, evidence))
    return are_all and max(reach, default=0) < members.needed


def _addressed_all(facts: ClusterFacts, gap: Leaderless, evidence: Evidence) -> bool:
    """Whether all voters are known, because a leader, a candidate or a client seeking the leader contacted them all."""
    if facts.vantage is not None and any(leadership.leader == facts.vantage for leadership in facts.leaders):
        return True
    voters, since_ns = set(quorum(facts, gap.last).voters), gap.first.time_ns + thresholds.TOGETHER_NS
    if any(listener not in voters for _, listener, _ in evidence.contacts):
        return False
    tried = {(failure.sender, failure.receiver) for failure in facts.unreached if failure.place.time_ns >= since_ns}

    def has_contacted(name: ServerName, other: ServerName) -> bool:
        return (name, other) in tried or evidence.at_port(other, "sent", name).first_from(since_ns) is not None

    return any(all(has_contacted(name, other) for other in voters - {name}) for name in voters)


def _is_flooded(facts: ClusterFacts, gap: Leaderless) -> bool:
    """Whether the capture only appears to be taken at the last leader, because of unicast flooding by a switch.

    A switch floods the packets addressed to a vanished host. A capture taken at the leader would also contain that
    host's responses up to the failure.
    """
    leader = facts.leader_at(gap.first)
    return leader is not None and any(
        absence.kind == "gone"
        and facts.last_seen(absence.server) is None
        and abs(absence.begun.time_ns - gap.first.time_ns) <= facts.timing.campaign_ns
        and absence.begun.time_ns - leader.first.time_ns >= facts.timing.campaign_ns
        for absence in facts.absences
    )


def _is_witnessed(facts: ClusterFacts, gap: Leaderless, evidence: Evidence | None) -> bool:
    """Whether the capture would show a new leader. A capture at a dead leader shows only refused connections."""
    leader = facts.leader_at(gap.first)
    down = {absence.server for absence in facts.absences if absence.kind == "down" and absence.ended is None}
    since_ns = gap.first.time_ns + facts.timing.following_ns
    active = [server.name for server in facts.servers if server.last_seen and server.last_seen.time_ns > since_ns]
    is_active = any(evidence is None or _reaches_a_peer(name, since_ns, facts, evidence) for name in active)
    return leader is None or leader.leader not in down or is_active or not _was_captured_at(leader.leader, facts)


def _reaches_a_peer(name: ServerName, since_ns: int, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether a server sent Raft traffic to a running peer. A switch floods the packets for an unreachable one."""
    failed = {absence.server for absence in facts.absences if absence.kind in ("down", "gone") and not absence.ended}
    peers = {link.receiver for link in evidence.links(name) if link.sender == name} - failed
    return any(evidence.raft_from(name, peer).first_from(since_ns) for peer in peers)


def _was_captured_at(name: ServerName, facts: ClusterFacts) -> bool:
    """Whether a server refused connections from several hosts, which is visible only on its own interface."""
    return (
        len({failure.sender for failure in facts.unreached if failure.receiver == name and failure.kind == "refused"})
        > 1
    )


def _verdict(facts: ClusterFacts, gap: Leaderless, evidence: Evidence | None) -> bool | None:
    """Decide whether the cluster is leaderless at the end of a period.

    Return True if no leader is possible, False if the capture cannot show whether there is one, and None if the
    servers' absences are inconclusive.
    """
    members = quorum(facts, gap.last)
    stopped = tuple(absence for absence in members.missing if absence.evidence in ("refused", "exited"))
    if (members.is_known and members._replace(missing=stopped).lacking) or _no_connected_quorum(facts, gap, evidence):
        return True  # a refusal is a response, so no fault at the capture point can explain it
    is_blind = _observer_was_missing(facts, gap, _absences_of_observers(facts))
    if is_blind or not facts.confirmed or _is_flooded(facts, gap):
        return False
    if not (members.all_vote and members.lacking) and not _is_witnessed(facts, gap, evidence):
        return False
    kinds = {absence.kind for absence in members.missing}
    if members.surplus_voters >= 0:
        # dqlite has three voters by default, so two missing servers explain a long wait where the roles are unknown.
        is_long = gap.last.time_ns - gap.first.time_ns >= facts.timing.election_ns
        if not members.all_vote and len(members.missing) > 1 and is_long and facts.leaders:
            return True
        sees_two = sum(server.first_seen is not None for server in facts.servers) <= 2
        # The observer may be the only one that lost the leader, unless another voter is campaigning too.
        others_ask = any(e.candidate != facts.vantage for e in facts.elections if e.place >= gap.first)
        is_alone = facts.vantage is not None and not others_ask and not members.missing
        return False if is_alone or (sees_two and _observers(facts)) else None
    if kinds == {"unresponsive"} and facts.vantage is not None:
        return False  # the others may have a quorum without the observer
    missing = {absence.server for absence in members.missing}
    # Two visible servers may not be the whole cluster. Only their vote requests would reveal further voters, and a
    # request to an unreachable voter shows only once the connection attempt has failed.
    until_ns = gap.last.time_ns - thresholds.BLOCKED_NS
    asking = {e.candidate for e in facts.elections if e.place >= gap.first and e.place.time_ns <= until_ns}
    return members.shows_all or bool(asking - missing)
