"""Decide whether the cluster really had no leader in a period, or the leader was just not visible in the capture."""

from __future__ import annotations

from functools import cached_property
from itertools import permutations
from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.facts import Leaderless, Leadership, LeaderUnknown
from raft_dissect.cluster.intervals import between
from raft_dissect.cluster.state.health import health
from raft_dissect.cluster.state.hosts import has_no_quorum, is_unreachable, sole_leader
from raft_dissect.cluster.state.losses import is_lossy
from raft_dissect.cluster.state.merged_files import is_in_all_files
from raft_dissect.cluster.state.observable import bypasses_capture, observable
from raft_dissect.cluster.state.out_of_reach import may_be_led_elsewhere
from raft_dissect.cluster.state.quorum import possible_successors, quorum, shortages
from raft_dissect.cluster.state.visibility import is_refused_for_leader
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import Absence, ClusterFacts, LeaderUnknownCause, Rebinding, ServerName
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.cluster.state.quorum import Quorum, Shortage


def settled(facts: ClusterFacts, gaps: Sequence[Leaderless], evidence: Evidence | None = None) -> ClusterFacts:
    """Assign each period without a visible leader to `leaderless` or `leader_unknown`.

    `facts.leader_unknown` has those of the `gaps` in which the messages alone do not rule out a leader.
    Invariant: a period that counts as leaderless while it lasts still does after it has ended.
    """
    if (sole := next(_silent_leaders(facts, evidence), None)) is not None:
        facts = facts._replace(leaders=_continued(facts.leaders, sole), estimated=False)
        gaps = [gap for gap in gaps if gap.ended_by != "capture_end"]
    doubts = {gap.first: gap.cause for gap in facts.leader_unknown}
    periods, leaderless, unknown = _Periods(facts, evidence), [], []
    for gap in gaps:
        seen = (gap.first, gap.last) if evidence is None else observable(gap.first, gap.last, evidence)
        found = "dropped" if seen is None else periods.judge(gap, doubts.get(gap.first))
        if not isinstance(found, Leaderless):
            unknown.append(LeaderUnknown(gap.first, gap.last, found, _kept_responding(gap, facts, evidence)))
        elif seen is not None and seen != gap[:2]:
            last = gap.last if gap.ended_by == "capture_end" else seen[1]
            leaderless.append(found._replace(first=max(found.first, seen[0]), last=last))
        else:
            leaderless.append(found)
    return facts._replace(leaderless=tuple(leaderless), leader_unknown=tuple(unknown))


def _kept_responding(gap: Leaderless, facts: ClusterFacts, evidence: Evidence | None) -> bool:
    """Whether a leader's messages kept arriving between its heartbeats, so that neither it nor the network stalled."""
    before, after = facts.leader_at(gap.first), facts.leader_at(gap.last)
    if evidence is None or before is None or after is None or before.leader != after.leader:
        return False
    pauses = evidence.raft_from(before.leader).gaps(gap.first.time_ns, gap.last.time_ns - 1)
    return all(since and until and until.time_ns - since.time_ns < facts.timing.hung_ns for since, until in pauses)


def _silent_leaders(facts: ClusterFacts, evidence: Evidence | None) -> Iterator[Leadership]:
    """Yield the leadership of a sole voter, which only a host can show."""
    for view in facts.hosts:
        leader = sole_leader(facts, view) if health(facts).leader is None else None
        if leader is not None and (leader == view.server or (evidence and _has_session(view, leader, evidence))):
            term = view.facts.term if leader == view.server else 0
            yield Leadership(term, leader, view.first, facts.end or view.place, "capture_end")


def _continued(leaders: Sequence[Leadership], sole: Leadership) -> tuple[Leadership, ...]:
    """Add a sole voter's leadership. It may have sent heartbeats in the same term, until its last replica stopped."""
    same = [found for found in leaders if sole.term and (found.term, found.leader) == (sole.term, sole.leader)]
    first = min(found.first for found in (*same, sole))
    return (*(found for found in leaders if found not in same), sole._replace(first=first))


def _has_session(view: HostView, voter: ServerName, evidence: Evidence) -> bool:
    """Whether a spare stays connected to its last known voter. Its list may be stale, so a probe proves no leader.

    Applications keep connections only to the leader. Without one, they keep dialling each other.
    """
    if view.server is None or not any(view.is_connected_to(probe) for name, probe in view.probes if name == voter):
        return False
    if voter in view.slow_to_answer or evidence.end.time_ns - view.first.time_ns < thresholds.UNANSWERED_NS:
        return False
    recently = evidence.end.time_ns - thresholds.STABLE_NS, evidence.end.time_ns
    opened = (evidence.at_port(to, "accepted", by).starts(*recently) for to, by in permutations((view.server, voter)))
    return any(len(places) <= thresholds.MIN_REFUSALS for places in opened)


class _Periods:
    def __init__(self, facts: ClusterFacts, evidence: Evidence | None) -> None:
        self._facts, self._evidence = facts, evidence
        observers = _observers(facts, evidence)
        self._blinding = [a for a in facts.absences if a.server in observers or a.evidence == "isolated"]
        """The absences during which the observer may have been at fault."""
        self._misaddressed = _misaddressed(facts, evidence)
        listeners = {listener for _, listener, _ in evidence.contacts} if evidence else ()
        self._lacks_a_sender = evidence is not None and any(bypasses_capture(name, evidence) for name in listeners)
        """Whether the capture would not show the heartbeats of some server."""

    def judge(self, gap: Leaderless, doubt: LeaderUnknownCause | None) -> Leaderless | LeaderUnknownCause:
        """Return the period if it was leaderless, and otherwise the reason why that is unknown."""
        is_open = gap.ended_by == "capture_end"
        if is_open and any(self._proves_no_quorum(view, gap) for view in self._facts.hosts):
            return _since_sole_voter_stopped(self._facts, gap)
        if self._lacks_a_sender:
            return doubt or "one_way"
        if doubt == "one_place" and _is_between_terms(self._facts, gap):
            return gap
        if is_open and self._is_written(gap):
            return doubt or "one_place"
        if is_open and any(view.is_outsider or is_unreachable(self._facts, view) for view in self._facts.hosts):
            # A member that has never heard from a leader lists itself as a voter, although the others may not.
            has_joined = all(view.facts.term or view.facts.configuration_index for view in self._facts.hosts)
            is_proven = has_joined and _no_connected_quorum(self._facts, self._unprobed(gap), gap, self._evidence)
            return gap if is_proven else doubt or "one_place"
        verdict = self._verdict(gap) if is_open else None
        if verdict:
            return _since_sole_voter_stopped(self._facts, gap)
        if doubt is None and verdict is None and self._is_observed(gap) and not _is_stall(self._facts, gap):
            return gap
        if not any(self._verdict(gap._replace(last=last)) for last in self._without_quorum(gap, doubt)):
            return doubt or "one_place"
        return _since_sole_voter_stopped(self._facts, gap) if is_open else gap

    def _is_written(self, gap: Leaderless) -> bool:
        """Whether a write has just succeeded, long into a period. An only voter commits without a Raft message."""
        since_ns = max(gap.first.time_ns + thresholds.RETRY_NS, gap.last.time_ns - thresholds.WRITING_NS)
        return self._evidence is not None and self._evidence.writes.within(since_ns, gap.last.time_ns) is not None

    def _proves_no_quorum(self, view: HostView, gap: Leaderless) -> bool:
        """Whether too few voters run. A host that no peer can reach may have missed their replacement."""
        facts = self._facts
        if not has_no_quorum(facts, view):
            return False
        return not (is_unreachable(facts, view) and _may_be_replaced(facts, quorum(facts, gap.last), gap))

    @cached_property
    def _shortages(self) -> list[Shortage]:
        return list(shortages(self._facts))

    def _without_quorum(self, gap: Leaderless, doubt: LeaderUnknownCause | None) -> Iterator[Place]:
        """Yield the last moment of each loss of quorum in a period, which decides about the whole period.

        An ongoing period counts only while the voters have not had the time to elect a leader that would be visible.
        """
        is_open = gap.ended_by == "capture_end"
        if doubt in ("unseen_leader", "unreadable") or (is_open and doubt not in (None, "one_place")):
            return
        since_ns = gap.last.time_ns - self._election_ns(gap) if is_open else 0
        for first, ended, _ in self._shortages:
            last_ns = min(gap.last, ended or gap.last).time_ns
            if last_ns >= max(since_ns, max(gap.first, first).time_ns + thresholds.TOGETHER_NS):
                yield Place(last_ns - 1, 0)

    def _election_ns(self, gap: Leaderless) -> int:
        """Return how long an election may take at the end of a period. An only voter elects itself at once."""
        return 0 if len(quorum(self._facts, gap.last).voters) == 1 else self._facts.timing.election_ns

    def _is_observed(self, gap: Leaderless) -> bool:
        """Whether the observer would have seen a leader: it was running and reachable, or other servers campaigned."""
        facts, before = self._facts, self._facts.leader_at(gap.first) if self._blinding else None
        is_brief = gap.last.time_ns - gap.first.time_ns <= facts.election_timeout_seconds * 2e9
        exempt = before.leader if before is not None and (is_brief or facts.vantage is None) else None
        is_blind = any(
            absence.overlaps(gap.first, gap.last) and (absence.server != exempt or absence.evidence == "isolated")
            for absence in self._blinding
        )
        is_blind |= any(found.first <= gap.last and gap.first <= found.last for found in self._misaddressed)
        # After an outage of the observer's own link, heartbeats wait in TCP's backoff, and old vote requests arrive.
        returns = (view.missing_routes.ended for view in facts.hosts if view.server == facts.vantage)
        is_blind |= any(
            back and gap.first.time_ns - thresholds.RETRY_NS <= back.time_ns <= gap.last.time_ns for back in returns
        )
        if gap.begins and self._evidence is not None:  # the capture may have dropped the observer's own outage
            is_blind |= bool(self._evidence.drops.within(gap.first.time_ns - thresholds.RETRY_NS, gap.first.time_ns))
        is_blind |= self._evidence is not None and not is_in_all_files(gap.first, gap.last, self._evidence)
        return not is_blind or _others_kept_campaigning(facts, gap, self._evidence)

    def _unprobed(self, gap: Leaderless) -> Quorum:
        """Return the voters at the end of a period, ignoring probes: Raft may continue on established connections."""
        members = quorum(self._facts, gap.last)
        return members._replace(missing=tuple(found for found in members.missing if found.evidence != "probe"))

    def _verdict(self, gap: Leaderless) -> bool | None:
        """Decide whether the cluster is leaderless at the end of a period.

        Return True if no leader is possible, False if the capture cannot show whether there is one, and None if the
        servers' absences are inconclusive.
        """
        facts, evidence = self._facts, self._evidence
        members = self._unprobed(gap)
        stopped = tuple(filter(_is_stop, members.missing))
        may_be_outdated = _may_lead_alone(facts, members, gap, evidence) or _may_have_handed_over(facts, members)
        if may_be_outdated and not _are_sought(members, gap, evidence):
            return False
        if members.is_known and members._replace(missing=stopped).lacking:
            return True
        if _no_connected_quorum(facts, members, gap, evidence):
            return True
        is_blind = not self._is_observed(gap) or _is_flooded(facts, gap) or _is_sole_witness(facts, members)
        if not facts.confirmed or is_blind or may_be_led_elsewhere(facts, members, evidence):
            return False
        if not (members.all_vote and members.lacking) and not _is_witnessed(facts, gap):
            return False
        return _lacks_voters(facts, members, gap) if members.surplus_voters < 0 else _has_voters(facts, members, gap)


def _is_stop(absence: Absence) -> bool:
    """Whether neither the capture point nor the path can have caused an absence."""
    return absence.evidence in ("refused", "exited") and not absence.is_refused_on_path


def _is_between_terms(facts: ClusterFacts, gap: Leaderless) -> bool:
    """Whether a leader stopped, and that of the very next term ended the period. No term is left for an unseen one."""
    before, after = facts.leader_at(gap.first), facts.leader_at(gap.last)
    if before is None or after is None or after.term != before.term + 1 or gap.ended_by != "elected":
        return False
    until = Place(gap.first.time_ns + facts.timing.pause_ns, 0)
    has_stopped = any(found.kind == "down" for found in facts.absences_of(before.leader, gap.first, until))
    elections = between(facts.elections, gap.first, gap.last)
    return has_stopped and any((found.candidate, found.outcome) == (after.leader, "won") for found in elections)


def _is_sole_witness(facts: ClusterFacts, members: Quorum) -> bool:
    """Whether the quorum hinges on one voter, which only an inspected non-voter is seen to miss.

    Candidates do not ask that member for its vote, so the others may still reach the voter, and have a leader.
    """
    own = facts.hosts[0].server if len(facts.hosts) == 1 else None
    unreached = [absence.server for absence in members.missing if absence.kind in ("gone", "cut_off")]
    if own is None or own in members.voters or len(unreached) != 1 or members.surplus_voters != -1:
        return False
    return all(lost.sender == own for lost in facts.unreached if lost.receiver in unreached)


def _may_lead_alone(facts: ClusterFacts, members: Quorum, gap: Leaderless, evidence: Evidence | None) -> bool:
    """Whether the leader of two voters may have demoted the one that stopped, which needs no message."""
    leader = facts.leader_at(gap.first)
    if leader is None or len({*members.voters}) != 2 or [found.kind for found in members.missing] != ["down"]:
        return False
    (survivor,) = {*members.voters} - {members.missing[0].server}
    may_have_won = evidence is not None and evidence.drops.within(gap.first.time_ns, members.missing[0].begun.time_ns)
    return leader.leader == survivor or bool(may_have_won)


def _may_have_handed_over(facts: ClusterFacts, members: Quorum) -> bool:
    """Whether the stopped voters may have passed their roles on since the user's member list was saved.

    A voter does so in a clean stop, after the last update of its own list. A running voter would show the new leader.
    """
    is_undated = bool(facts.rosters) and not (facts.rosters[-1].place or facts.configuration or facts.hosts)
    stopped = {absence.server for absence in members.missing if _is_stop(absence)}
    if not is_undated or not members.lacking or len(stopped) < len(members.missing):
        return False
    has_successor = not facts.still_missing.issuperset(members.others)
    return has_successor and not any(map(facts.last_seen, {*members.voters} - stopped))


def _are_sought(members: Quorum, gap: Leaderless, evidence: Evidence | None) -> bool:
    """Whether the stopped voters are still needed, which confirms roles that may be outdated.

    Raft, and clients without a leader, retry every second. A leader tries a former voter only a few times a minute.
    """
    refusals = (evidence.at_port(absence.server, "refused") for absence in members.missing) if evidence else ()
    return any(refused.sustained_from(gap.first.time_ns, thresholds.BLOCKED_NS) for refused in refusals)


def _since_sole_voter_stopped(facts: ClusterFacts, gap: Leaderless) -> Leaderless:
    """Omit the time for which the only voter ran: it leads without sending anything."""
    members = quorum(facts, gap.last)
    stop = next((found for found in members.missing if not found.is_direct), None)
    if len(members.voters) == 1 and stop is not None and stop.begun > gap.first:
        # A failure of the first attempt does not show when the server stopped.
        is_attempt = stop.evidence in ("refused", "unacknowledged")
        is_first = is_attempt and stop.begun.time_ns - gap.first.time_ns < thresholds.BLOCKED_NS
        return gap._replace(first=stop.begun, begins=gap.begins and is_first)
    return gap


def _others_kept_campaigning(facts: ClusterFacts, gap: Leaderless, evidence: Evidence | None) -> bool:
    """Whether a healthy server requested votes in round after round, up to the end of the period.

    A server to which nobody connects would do so under any leader, and may be the observer at another address.
    """
    missing = {absence.server for absence in facts.absences if absence.overlaps(gap.first, gap.last)}
    missing |= {name for found in _misaddressed(facts, evidence) for name in found.servers}
    rounds: dict[ServerName, list[int]] = {}
    for election in between(facts.elections, gap.first, gap.last):
        if election.candidate not in missing and election.candidate != facts.vantage:
            rounds.setdefault(election.candidate, []).append(election.place.time_ns)
    # Requests that waited in a queue arrive together, and count as one round.
    return any(
        len({time_ns // thresholds.TOGETHER_NS for time_ns in times}) > thresholds.MIN_REFUSALS
        and _is_next_round_pending(facts, times[-1], gap)
        and not (evidence and evidence.is_stray(name))
        for name, times in rounds.items()
    )


def _misaddressed(facts: ClusterFacts, evidence: Evidence | None) -> list[Rebinding]:
    """Return the periods in which the observer had lost its address. A second MAC address alone does not show that."""
    own = (found for found in facts.rebindings if found.servers & _observers(facts, evidence))
    return [found for found in own if found.is_proven or not found.is_taken]


def _observers(facts: ClusterFacts, evidence: Evidence | None = None) -> set[ServerName]:
    """Return the servers at which the capture, or one of its files, may have been taken."""
    points = [*evidence.capture_points.values()] if evidence else []
    if facts.vantage is not None:
        return {facts.vantage}
    if points and all(points) and not set.intersection(*points):
        return set().union(*points)
    configuration = facts.configuration
    seen = {server.name for server in facts.servers if server.first_seen is not None}
    seen -= {move.successor for move in facts.rebindings if move.is_proven and move.server in seen - {move.successor}}
    if len(seen) == 1:  # the other end of the only link is silent
        seen = {server.name for server in facts.servers}
    return seen if len(seen) == 2 and (configuration is None or len(configuration.servers) > 2) else set()


def _is_stall(facts: ClusterFacts, gap: Leaderless) -> bool:
    """Whether a lossy or blocked link may merely have delayed the heartbeats of a server that remained the leader."""
    leader = facts.leader_at(gap.first) if gap.ended_by == "returned" else None
    if leader is None:
        return False
    has_other_followers = facts.vantage not in (None, leader.leader) and len(quorum(facts, gap.first).voters) > 2
    if has_other_followers and not facts.absences_of(leader.leader, gap.first, gap.last):
        return True  # they may have had every heartbeat
    losses = (fault for fault in facts.link_faults if fault.kind == "loss")
    inbound = (lost for lost in facts.unreached if lost[:3] == (leader.leader, facts.vantage, "unacknowledged"))
    is_blocked = any(lost.place <= gap.last and lost.last >= gap.first for lost in inbound)
    return is_blocked or is_lossy(losses, {leader.leader}, gap.first, gap.last)


def _no_connected_quorum(facts: ClusterFacts, members: Quorum, gap: Leaderless, evidence: Evidence | None) -> bool:
    """Whether server failures and blocked links together leave no voter that can reach a majority."""
    blocked = {
        frozenset((fault.sender, fault.receiver))
        for fault in facts.link_faults
        if fault.ended is None and fault.kind in ("rejected", "filtered", "blocked") and not fault.raft_flows
    }
    if not blocked or not facts.confirmed or not members.shows_all or may_be_led_elsewhere(facts, members, evidence):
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
    are_all = members.is_known or (evidence is not None and _addressed_all(facts, set(members.voters), gap, evidence))
    return are_all and max(reach, default=0) < members.needed and not _may_be_replaced(facts, members, gap)


def _may_be_replaced(facts: ClusterFacts, members: Quorum, gap: Leaderless) -> bool:
    """Whether a non-voter may have been promoted between the last message from a leader and a voter's failure.

    A member that is cut off does not learn that it has lost its vote.
    """
    due_ns = gap.first.time_ns + facts.timing.campaign_ns
    had_time = gap.begins or any(absence.begun.time_ns > due_ns for absence in members.missing)
    return had_time and bool(possible_successors(facts, members))


def _addressed_all(facts: ClusterFacts, voters: set[ServerName], gap: Leaderless, evidence: Evidence) -> bool:
    """Whether all voters are known, because a leader, a candidate or a client seeking the leader contacted them all."""
    if facts.vantage is not None and any(leadership.leader == facts.vantage for leadership in facts.leaders):
        return True
    since_ns = gap.first.time_ns + thresholds.TOGETHER_NS
    if any(listener not in voters for _, listener, _ in evidence.contacts):
        return False
    tried = {(failure.sender, failure.receiver) for failure in facts.unreached if failure.place.time_ns >= since_ns}

    def has_contacted(name: ServerName, other: ServerName) -> bool:
        return (name, other) in tried or evidence.at_port(other, "sent", name).first_from(since_ns) is not None

    return any(all(has_contacted(name, other) for other in voters - {name}) for name in voters)


def _is_flooded(facts: ClusterFacts, gap: Leaderless) -> bool:
    """Whether the capture only appears to be taken at the last leader, because of unicast flooding by a switch.

    A switch floods the packets addressed to a vanished host. A capture taken at the leader would also contain that
    host's responses up to the failure, or earlier attempts to reach it.
    """
    leader, least_ns = facts.leader_at(gap.first), facts.timing.campaign_ns
    return leader is not None and any(
        absence.kind == "gone"
        and facts.last_seen(absence.server) is None
        and leader.first.time_ns + least_ns <= absence.begun.time_ns <= gap.first.time_ns + least_ns
        and (facts.vantage == leader.leader or gap.first.time_ns - absence.begun.time_ns <= least_ns)
        for absence in facts.absences
    )


def _is_witnessed(facts: ClusterFacts, gap: Leaderless) -> bool:
    """Whether the capture would show a new leader. One at a spare or a dead leader shows only failed connections."""
    first = min(filter(None, (server.first_seen for server in facts.servers)), default=None)
    if gap.begins and facts.leaders and first and gap.last.time_ns - first.time_ns < facts.timing.following_ns:
        return False  # Raft traffic began with the leader, as it does when a spare is promoted
    leader = facts.leader_at(gap.first)
    down = {absence.server for absence in facts.absences if absence.kind == "down" and absence.ended is None}
    return leader is None or leader.leader not in down or not _was_captured_at(leader.leader, facts)


def _was_captured_at(name: ServerName, facts: ClusterFacts) -> bool:
    """Whether a server refused connections from several hosts, which is visible only on its own interface."""
    return (
        len({failure.sender for failure in facts.unreached if failure.receiver == name and failure.kind == "refused"})
        > 1
    )


def _has_voters(facts: ClusterFacts, members: Quorum, gap: Leaderless) -> bool | None:
    """Return the verdict on a period at whose end enough of the visible servers run."""
    # dqlite has three voters by default, so two missing servers explain a long wait where the roles are unknown.
    is_long = gap.last.time_ns - gap.first.time_ns >= facts.timing.election_ns
    if not members.all_vote and len(members.missing) > 1 and is_long and facts.leaders:
        return True
    sees_two = sum(server.first_seen is not None for server in facts.servers) <= 2
    # The observer may be the only one that lost the leader, unless another voter is campaigning too.
    rounds = [e for e in facts.elections if e.place >= gap.first and e.candidate != facts.vantage]
    if gap.seconds <= 2 * facts.election_timeout_seconds:  # a voter that refused may still be following the leader
        rounds = [election for election in rounds if not is_refused_for_leader(election)]
    is_alone = facts.vantage is not None and not rounds and all(a.server == facts.vantage for a in members.missing)
    return False if is_alone or (sees_two and _observers(facts)) else None


def _lacks_voters(facts: ClusterFacts, members: Quorum, gap: Leaderless) -> bool:
    """Return the verdict on a period at whose end too few of the visible servers run."""
    if {absence.kind for absence in members.missing} == {"unresponsive"} and facts.vantage is not None:
        return False  # the others may have a quorum without the observer
    missing = {absence.server for absence in members.missing}
    # Two visible servers may not be the whole cluster. Only their vote requests would reveal further voters, and a
    # request to an unreachable voter shows only once the connection attempt has failed.
    until_ns = gap.last.time_ns - thresholds.BLOCKED_NS
    asking = {e.candidate for e in facts.elections if e.place >= gap.first and e.place.time_ns <= until_ns}
    return members.shows_all or any(_keeps_trying(facts, name, gap) for name in asking - missing)


def _keeps_trying(facts: ClusterFacts, name: ServerName, gap: Leaderless) -> bool:
    """Whether a candidate still seeks votes at the end of a period. One that has stopped has found a leader elsewhere.

    It redials a stopped voter every second. Other failures may be minutes apart, because of TCP's backoff.
    """
    since = Place(gap.last.time_ns - facts.timing.election_ns, 0)
    failures = (lost for lost in facts.unreached if lost.sender == name and lost.times > 1)
    is_failing = any((lost.last if lost.kind == "refused" else lost.ended or gap.last) >= since for lost in failures)
    rounds = [found.place for found in between(facts.elections, gap.first, gap.last) if found.candidate == name]
    return is_failing or (len(rounds) > 1 and _is_next_round_pending(facts, rounds[-1].time_ns, gap))


def _is_next_round_pending(facts: ClusterFacts, round_ns: int, gap: Leaderless) -> bool:
    """Whether a period ends before a candidate's next round is overdue. Raft waits one to two election timeouts."""
    return gap.last.time_ns - round_ns <= 2e9 * facts.election_timeout_seconds
