"""The health of each cluster at the end of the capture, and the recommended next step for the operator."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.facts import Leaderless
from raft_dissect.cluster.state.health import health
from raft_dissect.cluster.state.leaderless import settled
from raft_dissect.cluster.state.quorum import USUAL_VOTERS
from raft_dissect.diagnosis.kinds import is_ongoing, rank
from raft_dissect.diagnosis.next_step import about_slow_writes, capture_at, first_sentence, next_step
from raft_dissect.diagnosis.words import server, servers
from raft_dissect.diagnosis.writes import writes_succeed
from raft_dissect.util.addresses import split
from raft_dissect.util.units import counted

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from raft_dissect.cluster.facts import Absence, ClusterFacts, LeaderUnknownCause, ServerName
    from raft_dissect.cluster.state.health import HealthState
    from raft_dissect.cluster.state.quorum import Quorum
    from raft_dissect.diagnosis.findings import Finding
    from raft_dissect.results.model import CaptureFacts, Report
    from raft_dissect.values import Place

_LEADER_UNKNOWN: dict[LeaderUnknownCause, tuple[str, str]] = {
    "one_sender": ("the capture has messages from only one server", "capture both directions"),
    "unseen_leader": ("followers respond to a leader that is not in the capture", "capture both directions"),
    "begun_midway": ("the capture shows no leader and no election", "capture for longer"),
    "one_place": ("no leader is visible from this server, but the others may have one", "capture on another server"),
    "voter_has_leader": ("a voter reports a leader, whose heartbeats are not in the capture", "capture at that voter"),
    "dropped": ("the capture dropped packets", "give it more CPU time, or a larger --ring-size"),
    "unreadable": ("the last leader's messages could not be read", "capture without gaps"),
}
"""Maps each cause of an unknown leader to a description, and to advice on capturing the leader's traffic."""
_ISOLATING = ("peers_down", "handshakes_aborted")
"""The kinds of findings that explain why a server sees no leader."""


class Condition(NamedTuple):
    """The health of one cluster, and the next step for the operator."""

    state: HealthState
    members: Quorum | None
    """None if nothing is known about the members."""
    leader: ServerName | None = None
    term: int | None = None
    since: Place | None = None
    """Start of the current leadership or leaderless period; None if that was before the capture."""
    reason: str | None = None
    """Why the state is `unknown`."""
    next_step: str | None = None
    """None if no action is needed."""
    estimated: bool = False
    """Whether the state is estimated from TLS traffic that could not be decrypted."""
    absences: tuple[Absence, ...] = ()
    """The servers that are still missing, stand-bys and spares included."""
    findings: tuple[Finding, ...] = ()
    """The root causes that are still active, most severe first."""
    writes_succeed: bool | None = None
    """None if the capture does not show whether writes succeed."""


def conditions(report: Report, ports: Collection[int] = (), least: int = USUAL_VOTERS) -> tuple[Condition, ...]:
    """Return the condition of each cluster in a report, or a single `unknown` condition if there is no cluster.

    `ports` lists the ports that are known to carry Raft. `least` is the minimum number of servers that must be visible
    for the capture to count as showing the whole cluster.
    """
    found = [
        condition(facts, [finding for finding in report.root_causes if finding.cluster == number], ports, least)
        for number, facts in enumerate(report.all_clusters)
    ]
    return tuple(found) or (_without_cluster(report.capture),)


def condition(
    facts: ClusterFacts, root_causes: Sequence[Finding], ports: Collection[int] = (), least: int = USUAL_VOTERS
) -> Condition:
    """Return the final condition of one cluster. `ports` and `least` are as for `conditions`."""
    ranked = sorted(root_causes, key=rank)
    found = _condition(_confirmed(facts, ports), ranked, least)
    absences = {absence.server: absence for absence in facts.absences if not (absence.ended or absence.unwatched)}
    lasting = tuple(filter(is_ongoing, ranked))
    is_led = found.leader is not None and found.members is not None and not found.members.lacking
    has_quorum = False if found.state == "no_leader" else is_led or None
    return found._replace(
        absences=tuple(absence for absence in absences.values() if absence.server != found.leader),
        findings=lasting,
        writes_succeed=writes_succeed(facts, lasting, has_quorum=has_quorum),
    )


def _confirmed(facts: ClusterFacts, ports: Collection[int]) -> ClusterFacts:
    """Confirm a cluster that is known only from failed connections, if they all target known Raft ports."""
    addresses = (address for server in facts.servers for address in server.addresses[:1])
    if facts.confirmed or not all(split(address)[1] in map(str, ports) for address in addresses):
        return facts
    gap = facts.leader_unknown[-1]
    return settled(facts._replace(confirmed=True), Leaderless(gap.first, gap.last, begins=True))


def _without_cluster(capture: CaptureFacts) -> Condition:
    if capture.tls_ports:
        reason, step = "the capture has TLS traffic, but none resembles Raft", "capture for longer, or use --process"
    elif capture.wrappers:
        reason, step = f"packets are inside {' and '.join(capture.wrappers)}", "install tshark, and add --via-tshark"
    else:
        reason = f"no Raft traffic in {counted(capture.packets, 'packet')}"
        step = "capture on an interface that carries the servers' traffic"
    return Condition("unknown", None, reason=reason, next_step=step)


def _condition(facts: ClusterFacts, findings: Sequence[Finding], least: int) -> Condition:
    found = health(facts, least)
    step = next_step(facts, found, findings)
    leader, term = (None, None) if found.leader is None else (found.leader.leader, found.leader.term or None)
    known = Condition(
        found.state, found.members, leader, term, estimated=facts.estimated and facts.confirmed and bool(facts.leaders)
    )
    if found.state == "no_leader":
        gap = next((gap for gap in facts.leaderless if gap.ended_by == "capture_end"), None)
        since = facts.leader_unknown[-1].first if gap is None else None if gap.begins else gap.first
        return known._replace(since=since, next_step=step or "wait for the next election")
    if found.leader is None:
        reason, advice = _why_no_leader_is_seen(facts, findings)
        # A step can begin with its own reason, which is then stated only once.
        return known._replace(reason=reason, next_step=(step or advice).replace(f"{reason}: ", "", 1))
    if found.state == "unknown" and (step is None or found.members.lacking):
        reason = _why_followers_are_unknown(found.leader.leader, found.members)
        return known._replace(reason=reason, next_step=step or capture_at(facts, found))
    was_elected = any(election.candidate == leader and election.term == term for election in facts.elections)
    since = found.leader.first if was_elected or found.leader != facts.leaders[0] else None
    todo = "; ".join(filter(None, (step, about_slow_writes(findings)))) or None
    return known._replace(state="degraded" if todo else "healthy", since=since, next_step=todo)


def _why_no_leader_is_seen(facts: ClusterFacts, findings: Sequence[Finding]) -> tuple[str, str]:
    isolated = next((finding for finding in findings if finding.kind in _ISOLATING and is_ongoing(finding)), None)
    if isolated is not None:
        reason = first_sentence(isolated.text)
        return reason if isolated.kind == "peers_down" else reason.partition(": ")[0], first_sentence(isolated.advice)
    return _LEADER_UNKNOWN[facts.leader_unknown[-1].cause if facts.leader_unknown else "begun_midway"]


def _why_followers_are_unknown(leader: ServerName, members: Quorum) -> str:
    absent = {leader, *members.unseen, *(absence.server for absence in members.missing)}
    followers = [name for name in members.voters if name not in absent]
    if not followers:
        return f"{server(leader)} is leader, but no follower is visible"
    visible = "one follower" if len(followers) == 1 else f"{len(followers)} followers"
    return f"{server(leader)} is leader, but the capture shows only {visible} ({servers(followers)})"
