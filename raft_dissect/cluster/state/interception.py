"""Whether something on an inspected host's own path may be answering its connections, such as a transparent proxy.

Invariant: what every peer does to this host alike, a single fault on this side explains as well as several on theirs.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.facts.hosts import FailedSession, HostView


def with_interception(view: HostView, facts: ClusterFacts) -> HostView:
    """Return the view with the intercepted peers, and without their probes, which have not tested them."""
    peers = [(name, probe) for name, probe in view.probes if name != view.server]
    if view.server is None or view.server in view.closing or any(p.issuer or view.responds(n) for n, p in peers):
        return view
    leader = facts.current_leader and facts.current_leader.leader
    foreign = {name for name, probe in peers if probe.issuer == 0 and name in view.strangers}
    dismissing = foreign.union(view.closing)
    if len(dismissing) > 1 or leader in dismissing:
        return _intercepted(view, dismissing, "foreign" if foreign else "closed")
    # Several hosts can hang on shared storage, but one that sends heartbeats has not.
    stalled = {name for name, probe in peers if probe.outcome == "stalled"}.union(view.overdue) - {view.server}
    return _intercepted(view, stalled, "stalled") if len(stalled) > 1 and leader in stalled else view


def _intercepted(view: HostView, peers: set[ServerName], outcome: FailedSession) -> HostView:
    return view._replace(
        attempts=view.attempts._replace(intercepted=tuple(sorted(peers, key=str)), interception=outcome),
        probes=tuple(found for found in view.probes if found[0] not in peers),
    )
