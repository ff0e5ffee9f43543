"""Choose the one action that `health` and the status line recommend for an unhealthy cluster."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.quorum import USUAL_VOTERS
from raft_dissect.diagnosis.kinds import KINDS, is_ongoing
from raft_dissect.diagnosis.missing import rejection_before
from raft_dissect.diagnosis.words import bring_back, server, servers

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.cluster.facts import Absence, AbsenceKind, ClusterFacts, ServerName
    from raft_dissect.cluster.state.health import Health
    from raft_dissect.cluster.state.quorum import Quorum
    from raft_dissect.diagnosis.findings import Effect, Finding

_ABSENCES: dict[AbsenceKind, str] = {
    "down": "is down: start it",
    "gone": "is unreachable: check its host and its link",
    "hung": "is hung: check its process and its disk",
    "cut_off": "is cut off: check the network and the firewalls on the path to it",
    "unresponsive": "is unresponsive: check its process and the network to it",
}
_CAUSES = {
    "restart_loop": "is in a restart loop: check its log",
    "firewall": "is behind a firewall: open its port",
    "large_packets_lost": "receives no large packets: check the MTU of the path to it",
    "handshakes_aborted": "fails every TLS handshake: compare its certificate and its clock with the others'",
    "server_moved": "has moved: restore its old address",
    "retransmissions": "has packet loss: check its links",
}
"""Kinds of findings that are more specific than a server's absence."""
_CLIENT_FAULTS = {
    "locked_database": "the database is locked",
    "writes_failing": "writes keep failing",
    "blocking_statement": "a statement blocks the leader",
    "stale_clients": "clients still wait for the former leader",
    "upgrade_pending": "an upgrade is incomplete",
}
"""Kinds of findings that need their own action, regardless of other faults on the same servers."""
_LINK_FAULTS = ("partition", "retransmissions", "lost_one_way")
_CATCH_UP_FAULTS = (
    "repeated_snapshots",
    "snapshot_too_large",
    "failed_snapshots",
    "slow_catch_up",
    "write_failed",
)
"""Findings about a follower that may not catch up by itself."""


_SLOW = ("slow_leader_disk", "slow_disks")
"""Kinds of findings that delay every write."""


def next_step(facts: ClusterFacts, health: Health, findings: Sequence[Finding]) -> str | None:
    """Return the recommended action; None if no fault is known. `findings` are the cluster's findings, worst first."""
    members = health.members
    lasting = [
        finding for finding in findings if is_ongoing(finding) and not _affects_only_non_voters(finding, members)
    ]
    if health.state == "no_leader":
        if members.lacking or len(members.missing) > 1:
            return bring_back(members)
        return next(map(_action, lasting), None)
    if any(finding.kind == "peers_down" for finding in lasting):
        return None if facts.link_faults == () else first_sentence(lasting[0].advice)
    steps = [_about(facts, absence, lasting) for absence in members.missing]
    behind = (
        *members.behind,
        *(finding.servers[0] for finding in lasting if finding.kind in (*_CATCH_UP_FAULTS, "lagging_follower")),
    )
    steps += [_about_behind(facts, name, findings) for name in dict.fromkeys(behind)]
    covered = {*behind, *(absence.server for absence in members.missing)}
    for finding in lasting:
        if finding.kind in _CLIENT_FAULTS:
            steps.append(_action(finding))
        elif covered.isdisjoint(finding.servers):
            # Only the finding's own text says whether the server that dials an old address is still a member.
            cause = None if finding.kind in ("server_moved", "handshakes_aborted") else _CAUSES.get(finding.kind)
            steps.append(f"{server(finding.servers[0])} {cause}" if cause else _with_reason(finding))
            covered.update(finding.servers[:1])
    return "; ".join(dict.fromkeys(steps)) or None


def _action(finding: Finding) -> str:
    advice = first_sentence(finding.advice)
    return f"{_CLIENT_FAULTS[finding.kind]}: {advice}" if finding.kind in _CLIENT_FAULTS else advice


def _affects_only_non_voters(finding: Finding, members: Quorum) -> bool:
    """Whether a finding affects only a stand-by, a spare or their links, in a cluster with enough voters."""
    if finding.kind in _CLIENT_FAULTS:
        return False
    if len(members.voters) < USUAL_VOTERS and finding.kind in (*_CATCH_UP_FAULTS, "lagging_follower"):
        return False  # the server is being promoted
    ends = finding.servers[:2] if len(finding.servers) == 2 else finding.servers[:1]
    return any(name in members.others for name in ends[: 2 if finding.kind in _LINK_FAULTS else 1])


def about_slow_writes(findings: Sequence[Finding]) -> str | None:
    """Return the advice for a cluster whose servers are all up but whose writes are slow; None if they are not."""
    slow = next((finding for finding in findings if finding.kind in _SLOW and finding.severity == "problem"), None)
    if slow is None:
        return None
    return f"writes are slow: check the disk{'s' * (len(slow.servers) > 1)} of {servers(slow.servers)}"


def capture_at(facts: ClusterFacts, health: Health) -> str:
    """Return advice on where to capture in order to see the other followers.

    A leader retries a missing follower at least every two minutes.
    """
    assert health.leader is not None
    leader = health.leader.leader
    if facts.vantage == leader:
        return "capture for 2 minutes, or add --members"
    where = f"capture on the leader ({server(leader)})"
    return where if facts.vantage is not None else f"{where}; if you already did, capture for 2 minutes"


def first_sentence(text: str) -> str:
    """Return the first sentence of a text, in a form that can follow a colon or semicolon."""
    sentence = text.partition(". ")[0].removesuffix(".")
    return sentence[:1].lower() + sentence[1:]


def _with_reason(finding: Finding) -> str:
    """Return a finding's statement without its evidence, followed by its advice."""
    # A cause that has ended counts as ongoing while one of its effects recurs. In that case, give the effect as the
    # reason.
    parts: tuple[Finding | Effect, ...] = (finding, *finding.effects)
    text = next((part.text for part in parts if part.ended is None and KINDS[part.kind].tracks_end), finding.text)
    return f"{first_sentence(text).partition(': ')[0]}: {first_sentence(finding.advice)}"


def _about_behind(facts: ClusterFacts, name: ServerName, findings: Sequence[Finding]) -> str:
    kinds = {finding.kind for finding in findings if finding.ended is None and finding.servers[:1] == (name,)}
    is_catching_up = any(backlog.follower == name and backlog.seconds_left for backlog in facts.backlogs)
    has_catch_up_fault = not kinds.isdisjoint(_CATCH_UP_FAULTS) or ("lagging_follower" in kinds and not is_catching_up)
    advice = "check its disk, its log and the bandwidth to it" if has_catch_up_fault else "wait until it has caught up"
    return f"{server(name)} is not up to date: {advice}"


def _about(facts: ClusterFacts, absence: Absence, findings: Sequence[Finding]) -> str:
    is_conflict = absence.kind == "hung" and rejection_before(facts, absence) is not None
    default = "is hung after it rejected entries: check its log" if is_conflict else _ABSENCES[absence.kind]
    causes = (
        _CAUSES[finding.kind]
        for finding in findings
        if finding.kind in _CAUSES and absence.server in finding.servers[:1]
    )
    return f"{server(absence.server)} {next(causes, default)}"
