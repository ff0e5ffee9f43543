"""Which of an inspected host's NAT rules break connections between members. A rule that works is no fault."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.facts.hosts import NatFault
from raft_dissect.util.addresses import canonical, split
from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.values.host import Redirection


def nat_faults(view: HostView, facts: ClusterFacts, evidence: Evidence) -> Iterator[NatFault]:
    """Yield the redirections that end nowhere, at the wrong member, or on another host than the local server's."""
    if view.server is None or not view.facts.redirections:
        return
    names = {member.address: name for name, member in facts.listed}
    listeners = {
        (canonical(host), split(member.address)[1]): name for name, member in facts.listed for host in member.hosts
    }
    for found in (found for found in view.facts.redirections if found.address in names):
        name, reached = names[found.address], listeners.get(split(found.target))
        if found.is_answered:
            is_wrong = not found.is_local if name == view.server else reached not in (None, name)
        else:
            is_wrong = not _is_repaired(name, found, view, facts, evidence)
        if is_wrong:
            yield NatFault(name, found.target, found.is_answered, reached, found.foreign_source)


def _is_repaired(name: ServerName, found: Redirection, view: HostView, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether the last unanswered connection precedes the check, and one on the same path has succeeded since.

    If both happen during the check, the rule may apply to only some connections, as a load balancer's does.
    """
    since_ns = view.place.time_ns - found.idle_seconds * SECOND_NS
    if since_ns > view.first.time_ns:
        return False
    clients = [view.server] if name != view.server else [peer for peer, _ in facts.listed if peer != name]
    is_accepted = any(evidence.at_port(name, "accepted", client).first_from(since_ns) for client in clients)
    return is_accepted or (name != view.server and view.responds(name))
