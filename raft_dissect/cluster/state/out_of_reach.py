"""Decide whether the members that the observer cannot reach may have a leader behind a partition.

From one side, a partition looks exactly like hosts that are switched off. That other members remain reachable clears
only the observer's own link.

Invariant: a voter that is only silent may have a leader. A refusal, a hang or a vote request shows that it has none.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.quorum import USUAL_VOTERS
from raft_dissect.util.quorum import majority

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.cluster.state.quorum import Quorum


def may_be_led_elsewhere(facts: ClusterFacts, members: Quorum, evidence: Evidence | None) -> bool:
    """Whether unreachable voters are a quorum, alone or with members whose promotion the observer may have missed.

    The roles are current if the capture has shown a leader. A member that seeks one connects to every voter.
    """
    if quorum_out_of_reach(facts, members):
        return True
    if evidence is None or facts.leaders or not _unreached(facts, members):
        return False
    return any(name != facts.vantage and not evidence.packets(name).first_from(0) for name in members.others)


def quorum_out_of_reach(facts: ClusterFacts, members: Quorum) -> list[ServerName]:
    """Return the missing voters that may be running, if they are enough to elect a leader among themselves."""
    return _if_enough(_unreached(facts, members), len(members.voters) if members.all_vote else USUAL_VOTERS)


def quorum_beyond_probes(facts: ClusterFacts, view: HostView) -> list[ServerName]:
    """Return the listed voters whose hosts no probe has reached, if they are enough to elect a leader."""
    voters = {name for name, member in facts.listed if member.role == "voter"}
    unreached = (name for name, probe in view.probes if probe.outcome in ("timeout", "unreachable", "rejected"))
    silent = voters - {view.server} - campaigning_voters(facts)
    return _if_enough([name for name in unreached if name in silent], len(voters))


def campaigning_voters(facts: ClusterFacts) -> set[ServerName]:
    """Return the servers that have just requested votes. They are running, and have no leader."""
    since_ns = (facts.end.time_ns if facts.end else 0) - facts.timing.campaign_ns
    return {found.candidate for found in facts.elections if found.place.time_ns >= since_ns}


def _if_enough(names: list[ServerName], voters: int) -> list[ServerName]:
    # A leader that is cut off still promotes a stand-by, of which the other side does not learn.
    is_promoting = voters > USUAL_VOTERS and voters % 2 == 0
    return sorted(names, key=str) if len(names) >= majority(voters - is_promoting) else []


def _unreached(facts: ClusterFacts, members: Quorum) -> list[ServerName]:
    return [
        absence.server
        for absence in members.missing
        if absence.kind in ("gone", "cut_off") or (absence.is_vague and "link_blocked" in absence.causes)
        if absence.server != facts.vantage
    ]
