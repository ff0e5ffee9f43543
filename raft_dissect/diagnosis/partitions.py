"""Advice for members that may be running behind a fault of the network, so that their own hosts are not to blame."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.health import health
from raft_dissect.cluster.state.hosts import is_sending
from raft_dissect.diagnosis.findings import Step
from raft_dissect.diagnosis.words import hosts_of, server, servers

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName


def no_recovery(unreached: Sequence[ServerName]) -> str:
    """Return the warning about unreachable voters that form a quorum. A recovery without them can split the cluster."""
    subject = "they are off, because they may have a leader" if unreached[1:] else "it is off, because it may lead"
    return f"force no recovery until you know that {subject} behind a partition"


def for_unreached_quorum(unreached: Sequence[ServerName]) -> str:
    """Return the action for unreachable voters that form a quorum."""
    return f"check {hosts_of(unreached)}, and the network; {no_recovery(unreached)}"


def for_router_resets(names: Sequence[ServerName]) -> str:
    """Return the action for servers whose refusals may be forged. Some routers forward without changing the TTL."""
    return f"check the firewalls on the path, because a router seems to send the resets, then {hosts_of(names)}"


def for_single_path(facts: ClusterFacts, peer: ServerName) -> str | None:
    """Return the action for a voter that a candidate cannot reach, if that voter is probably the working leader.

    Another voter's responses clear the candidate's link and listener. If that voter had lost the leader too, it would
    grant its vote by the second round, or request votes itself. It does neither if the candidate was removed or demoted
    without learning of it, so only that voter can confirm the guess.
    """
    own, rounds, members = facts.vantage, facts.elections[-2:], health(facts).members
    if own is None or facts.current_leader or len(rounds) < 2 or peer not in members.voters or not facts.end:
        return None
    is_current = facts.end.time_ns - rounds[-1].place.time_ns <= facts.timing.campaign_ns
    if not is_current or any(found.candidate != own or found.granted for found in rounds):
        return None
    first, second = ({refusal.voter for refusal in found.refused} for found in rounds)
    failing = {lost.sender for lost in facts.unreached if lost.receiver == peer and not lost.ended}
    if not (led := sorted(first & second - {peer} - failing, key=str)):
        return None
    path = f"the routes, the firewalls and the MTU between {server(own)} and {server(peer)}"
    reason = f"{servers(led)} can be reached, and {'seem' if led[1:] else 'seems'} to have a leader"
    return f"check {path}, because {reason}; run `health` on {servers(led, 'or')} to confirm"


def shared_path(facts: ClusterFacts, faulty: Collection[ServerName]) -> Iterator[Step]:
    """Yield a hint if a leader that is not `faulty` itself cannot reach several members. One cause is likely."""
    leadership = facts.current_leader
    if leadership is None or leadership.leader != facts.vantage or leadership.leader in faulty:
        return
    names = {found.server for found in facts.absences if found.kind == "gone" and found.is_current}
    for view in facts.hosts:
        names |= {name for name, probe in view.probes if probe.outcome in ("timeout", "unreachable")} - {view.server}
    explained = {end for fault in facts.link_faults if not fault.ended for end in fault[:2]}
    names = {name for name in names - explained if not is_sending(facts, name)}
    if len(names) > 1:
        fault = f"{servers(sorted(names, key=str))} are unreachable at the same time"
        yield Step(fault, "check first what they share, such as a switch, a hypervisor or a site")
