"""Signs on an inspected host that the applications cannot write, although Raft works."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.hosts import voters_of
from raft_dissect.cluster.thresholds import HANDSHAKE_NS
from raft_dissect.diagnosis.findings import Step
from raft_dissect.diagnosis.kinds import KINDS
from raft_dissect.diagnosis.words import servers
from raft_dissect.observed.client_activity import LONG_NS
from raft_dissect.util.units import duration
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.cluster.facts import ClusterFacts
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.diagnosis.findings import Finding


def stalled_clients(facts: ClusterFacts) -> Step | None:
    """Return the doubt about a check without a write while a member is silent. Watching longer does not settle it.

    go-dqlite 1.11 tries the members in turn to find the leader. It skips a stopped one, but waits for a silent one.
    A sole voter is tried first.
    """
    silent = {absence.server for absence in facts.absences if absence.kind != "down" and absence.is_current}
    silent |= {name for view in facts.hosts for name, probe in view.probes if probe.outcome == "timeout"}
    silent |= {name for view in facts.hosts for name, _ in view.awaited}
    is_role_change = facts.last_write in [Place(found.place.time_ns, 0) for found in facts.configurations[-1:]]
    if not (silent and facts.hosts and len(voters_of(facts)) > 1 and (facts.lacks_write or is_role_change)):
        return None
    names = servers(sorted(silent, key=str))
    return Step(
        f"no recent client write was seen, and clients that seek the leader may be waiting for {names}",
        f"if writes fail, repair {names} first",
    )


def impact_on_clients(facts: ClusterFacts, findings: Sequence[Finding]) -> list[str]:
    """Return that doubt as a remark on a known fault, unless something else shows how writes fare.

    LXD and Incus, whose members have names, may write only every 10 s. The age of their log shows a stall instead.
    """
    is_known = facts.write_doubt or any(KINDS[finding.kind].subject == "writes" for finding in findings)
    doubt = None if is_known or any(member.name for _, member in facts.listed) else stalled_clients(facts)
    return [doubt.fault] if doubt else []


def own_statements(view: HostView) -> str | None:
    """Describe a follower's encrypted statements that are slow or seem to fail, while other clients may succeed."""
    if waits := view.statement_waits:
        longest = f"{'up to ' * (len(waits) > 1)}{duration(max(waits))}"
        return f"{len(waits)} of its statements waited {longest} for a response"
    count = len(view.seemingly_failing_ns)
    return f"{count} of its statements seem to have failed, judging by their TLS records" if count > 1 else None


def awaited_handshake(facts: ClusterFacts) -> Step | None:
    """Return the doubt about members that may be hung. Even a hung spare can stall the clients."""
    judged = facts.still_missing | {name for view in facts.hosts for name, _ in view.probes}
    undecided = {name for view in facts.hosts for name, wait_ns in view.awaited if wait_ns <= HANDSHAKE_NS + LONG_NS}
    names = sorted((undecided - judged).union(*(view.slow_to_answer for view in facts.hosts)), key=str)
    return Step(f"a handshake with {servers(names)} gets no response", "capture for longer") if names else None
