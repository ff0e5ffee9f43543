"""Recognize hosts that are not members, although a member's host connects to the cluster's port on them.

Monitoring, API clients and unrelated HTTPS services share port numbers with clusters. Their failures say nothing about
this one.

Invariant: a host is a stranger only by a list that cannot lack a member. A server stores each new member in its log
before the leader connects to that member.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.servers.directory import hosts_of
from raft_dissect.cluster.state.hosts import has_leader
from raft_dissect.util.addresses import is_literal

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import ClusterFacts
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.cluster.network.evidence import Evidence


def without_strangers(facts: ClusterFacts, evidence: Evidence) -> ClusterFacts:
    """Return the facts with `strangers`, and without the failed attempts to reach them."""
    if not any(_has_complete_list(view, facts) for view in facts.hosts):
        return facts
    members = {name for name, _ in facts.listed} | {server.name for server in facts.servers}
    members |= {name for found in facts.rebindings for name in found.servers}
    tried = (*(lost.receiver for lost in facts.unreached), *(listener for _, listener, _ in evidence.contacts))
    return facts._replace(
        strangers=tuple(name for name in dict.fromkeys(tried) if name not in members),
        unreached=tuple(lost for lost in facts.unreached if lost.receiver in members),
    )


def _has_complete_list(view: HostView, facts: ClusterFacts) -> bool:
    """Whether a host's list comes from an intact log that is up to date, and has every member's IP address."""
    is_placed = all(any(map(is_literal, hosts_of(member))) for member in view.facts.members)
    is_current = view.is_sole_voter or has_leader(facts, view)
    return view.facts.configuration_index is not None and not view.log_fault and is_placed and is_current
