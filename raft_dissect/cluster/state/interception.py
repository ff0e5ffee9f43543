"""Whether something on an inspected host's own path may be answering its connections, such as a transparent proxy.

Invariant: what every peer does to this host alike, a single fault on this side explains as well as several on theirs.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.hosts import is_sending
from raft_dissect.cluster.state.quorum import USUAL_VOTERS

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
    probed = {name for name, probe in peers if probe.outcome == "stalled"}
    stalled = probed.union(view.overdue) - {view.server}
    # Two peers may well be paused, unless one is sending.
    is_implausible = len(probed) >= USUAL_VOTERS or (len(stalled) > 1 and any(is_sending(facts, n) for n in stalled))
    return _intercepted(view, stalled, "stalled") if is_implausible else view


def _intercepted(view: HostView, peers: set[ServerName], outcome: FailedSession) -> HostView:
    return view._replace(
        attempts=view.attempts._replace(intercepted=tuple(sorted(peers, key=str)), interception=outcome),
        probes=tuple(found for found in view.probes if found[0] not in peers),
    )
