"""What to do next about a cluster that is not well, in a few words for the end of a line."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.diagnosis.words import bring_back, server, servers

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from raft_dissect.cluster.facts import Absence, AbsenceKind, ClusterFacts, ServerName
    from raft_dissect.cluster.state.health import Health
    from raft_dissect.diagnosis.findings import Finding

_SOON_NS = 10_000_000_000
"""Nanoseconds after which a server that was restarted again and again is taken to stay."""
_ABSENCES: dict[AbsenceKind, str] = {
    "down": "is down: start it",
    "gone": "is gone: bring back its machine or its network",
    "hung": "says nothing: look at its log and its disk",
    "cut_off": "is cut off: look at the network and the firewalls on the way to it",
}
_CAUSES = {
    "restart_loop": "is restarted again and again: look at its log",
    "firewall": "is behind a firewall: open its port",
    "large_packets_lost": "gets no large packets: look at the MTU of the way to it",
    "server_moved": "has moved: give the cluster its new address",
}
"""Findings that say more than the absence of a server does."""
_HINDERED = (
    "repeated_snapshots",
    "snapshot_too_large",
    "failed_snapshots",
    "slow_catch_up",
    "lagging_follower",
    "write_failed",
)
"""Findings about a follower that may not catch up by itself."""


_SLOW = ("slow_leader_disk", "slow_disks")
"""Findings about what all writes wait for."""


def next_step(facts: ClusterFacts, health: Health, findings: Sequence[Finding]) -> str | None:
    """What to do next, or None where nothing has to be done; `findings` are those of the cluster, worst first."""
    lasting = [one for one in findings if one.ended is None]
    if health.state == "no_leader":
        if health.members.spare < 0:
            return bring_back(health.members)
        return next((first_sentence(one.advice) for one in lasting if one.severity == "problem"), None)
    missing = {one.server for one in health.members.missing}
    copies = [first_sentence(one.advice) for one in lasting if one.kind == "two_hosts"]
    crashing = [one.servers[0] for one in lasting if one.kind == "restart_loop" and _goes_on(facts, one)]
    restarted = [f"{server(name)} {_CAUSES['restart_loop']}" for name in crashing if name not in missing]
    behind = [_about_behind(name, lasting) for name in health.members.behind if name not in crashing]
    return "; ".join(filter(None, (steps(health.members.missing, lasting), *behind, *copies, *restarted))) or None


def about_slow_writes(findings: Sequence[Finding]) -> str | None:
    """Where to look when clients wait for disks, though all servers are there; None when they do not."""
    slow = next((one for one in findings if one.kind in _SLOW and one.severity == "problem"), None)
    if slow is None:
        return None
    return f"writes are slow: look at the disk{'s' * (len(slow.servers) > 1)} of {servers(slow.servers)}"


def _goes_on(facts: ClusterFacts, finding: Finding) -> bool:
    """Whether a server that is there is about to be restarted once more."""
    end_ns = 0 if facts.end is None else facts.end.time_ns
    return end_ns - finding.evidence[-1].time_ns < _SOON_NS


def steps(missing: Iterable[Absence], findings: Sequence[Finding] = ()) -> str | None:
    """What to do about missing servers; None when there are none."""
    return "; ".join(_about(one, findings) for one in missing) or None


def capture_at(leader: ServerName, *, knows_all: bool) -> str:
    """How to see whether the others follow; a member that is gone is looked for once in two minutes at least."""
    return f"capture at {server(leader)}{'' if knows_all else ' for 2 minutes'}"


def first_sentence(text: str) -> str:
    """The first sentence of a text, to go on after a colon or semicolon."""
    sentence = text.partition(". ")[0].removesuffix(".")
    return sentence[:1].lower() + sentence[1:]


def _about_behind(name: ServerName, findings: Sequence[Finding]) -> str:
    is_hindered = any(one.kind in _HINDERED and one.servers[0] == name for one in findings)
    advice = "look at its log and its disk" if is_hindered else "wait until it has caught up"
    return f"{server(name)} answers and is not up to date: {advice}"


def _about(absence: Absence, findings: Sequence[Finding]) -> str:
    causes = (_CAUSES[one.kind] for one in findings if one.kind in _CAUSES and absence.server == one.servers[0])
    return f"{server(absence.server)} {next(causes, _ABSENCES[absence.kind])}"
