"""Recognize hosts that are not members, although a member's host connects to the cluster's port on them.

Monitoring, floating addresses and unrelated HTTPS services share port numbers with clusters. Their failures say nothing
about this one. Their connections stay in the evidence, because a response from any host shows that the link works.

Invariant: being unlisted is not enough. Either the list cannot lack a member, because a server stores each new member
before the leader connects to it. Or only other programs than the traced server fail to reach the host.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.servers.directory import hosts_of
from raft_dissect.cluster.state.hosts import is_sending
from raft_dissect.cluster.state.rosters import listed_servers
from raft_dissect.util.addresses import is_literal

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.inspected import Inspected
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.values.host import HostFacts


def without_strangers(facts: ClusterFacts, evidence: Evidence, inspected: Inspected) -> ClusterFacts:
    """Return the facts with `strangers`, and without those hosts' entries as servers or as targets of failures."""
    listed = listed_servers(inspected.members, evidence.directory)
    hosts = {found.facts.own.address: found.facts for found in inspected.inspections if found.facts.own}
    own = {name: hosts[member.address] for name, member in listed if member.address in hosts}
    if not all(any(map(is_literal, hosts_of(member))) for member in inspected.members):
        return facts
    members = {name for name, _ in listed}
    members |= {server.name for server in facts.servers if server.id or evidence.links(server.name)}
    if not any(_has_complete_list(name, host, facts) for name, host in own.items()):
        if not any(map(evidence.is_traced, own)):
            return facts
        members |= {lost.receiver for lost in facts.unreached if lost.traced or lost.sender not in own}
    tried = (*(lost.receiver for lost in facts.unreached), *(listener for _, listener, _ in evidence.contacts))
    strangers = tuple(name for name in dict.fromkeys(tried) if name not in members)
    return facts._replace(
        strangers=strangers,
        servers=tuple(server for server in facts.servers if server.name not in strangers),
        unreached=tuple(lost for lost in facts.unreached if lost.receiver not in strangers),
    )


def _has_complete_list(name: ServerName, host: HostFacts, facts: ClusterFacts) -> bool:
    """Whether a server's list comes from an intact log, which it is replicating with a leader or as one."""
    is_intact = host.configuration_index is not None and not (host.process and host.process.log_fault)
    return is_intact and facts.current_leader is not None and is_sending(facts, name)
