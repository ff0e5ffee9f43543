"""Detect firewalls that exclude one host with TCP resets. To that host, the servers behind them seem to be down.

Invariant: if a running server refuses a host that reaches no member, no other refusal to that host proves a stop. The
members usually share their rules, and most of them send nothing that would show their process.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.down import closed_port, keeps_connection
from raft_dissect.cluster.thresholds import RETRY_NS, TOGETHER_NS
from raft_dissect.util.addresses import split

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.cluster.facts import ClusterFacts, Unreached
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.cluster.network.evidence import Evidence


def without_exclusions(failures: Sequence[Unreached], facts: ClusterFacts, evidence: Evidence) -> list[Unreached]:
    """Count the refusals of a firewall as rejections, and omit those that may be its work too."""
    proven, running = _exclusions(failures, facts, evidence)
    kept = (lost for lost in failures if lost in proven or not _may_share_rule(lost, running))
    certain = (lost for lost in kept if lost not in proven or not _may_hide_claim(lost, evidence))
    return [_as_rejection(lost, evidence) if lost in proven else lost for lost in certain]


def without_excluded_probes(view: HostView, facts: ClusterFacts, evidence: Evidence) -> HostView:
    """Omit the refused probes that prove no stop, for the same reasons as the local server's own attempts."""
    own = [lost for lost in facts.unreached if lost.sender == view.server and not lost.back]
    proven, running = ({lost.receiver for lost in each} for each in _exclusions(own, facts, evidence))
    refusing = {name for name, probe in view.probes if probe.outcome == "refused" and name != view.server}
    omitted = refusing & proven | (refusing - running if running else set())
    return view._replace(probes=tuple((name, probe) for name, probe in view.probes if name not in omitted))


def _exclusions(
    failures: Sequence[Unreached], facts: ClusterFacts, evidence: Evidence
) -> tuple[set[Unreached], list[Unreached]]:
    """Return the refusals that a firewall has sent, and those of running servers to hosts that reach no member."""
    rebound = {name for found in facts.rebindings for name in found.servers}  # a second host would look the same
    refusals = [lost for lost in failures if lost.kind == "refused" and rebound.isdisjoint(lost[:2])]
    proven = {lost for lost in refusals if _ignores_resets(lost, evidence)}
    running = [lost for lost in refusals if lost in proven or _kept_running(lost, facts, evidence)]
    proven |= {lost for lost in running if evidence.has_foreign_resets(lost.address)}
    return proven, [lost for lost in running if not _reaches_a_member(lost, facts, evidence)]


def _ignores_resets(refusal: Unreached, evidence: Evidence) -> bool:
    """Whether the refusing host has a socket that the sender's packets do not reach."""
    sender, name = refusal.sender, refusal.receiver
    persists = evidence.at_port(sender, "client_persists", name) | evidence.at_port(name, "server_persists", sender)
    first_ns = refusal.place.time_ns - TOGETHER_NS
    shown = persists.within(first_ns, refusal.last.time_ns + RETRY_NS)
    return shown is not None and not evidence.at_port(name, "accepted", sender).within(first_ns, shown.time_ns)


def _may_hide_claim(refusal: Unreached, evidence: Evidence) -> bool:
    """Whether the capture may have dropped the announcement with which a second host took the address."""
    return evidence.drops.within(refusal.place.time_ns - RETRY_NS, refusal.place.time_ns) is not None


def _kept_running(refusal: Unreached, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether a server used its connections while it refused new ones."""
    name = refusal.receiver
    return keeps_connection(name, refusal.place, facts, evidence) or closed_port(name, evidence) is not None


def _reaches_a_member(refusal: Unreached, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether a refused host has led since, or opened a connection meanwhile.

    A follower's Raft traffic does not count, because a rule that resets only SYNs spares established connections.
    """
    sender, since_ns = refusal.sender, refusal.place.time_ns + TOGETHER_NS  # the rules take effect one by one
    if any(found.leader == sender and found.last >= refusal.place for found in facts.leaders[-1:]):
        return True
    peers = {listener for client, listener, _ in evidence.contacts if client == sender}
    return any(evidence.at_port(peer, "accepted", sender).within(since_ns, refusal.last.time_ns) for peer in peers)


def _may_share_rule(lost: Unreached, running: Sequence[Unreached]) -> bool:
    """Whether a refusal coincides with one that the same sender got from a running server."""
    return (lost.kind == "refused" and lost not in running) and any(
        lost.sender == other.sender and other.place <= lost.last and lost.place.time_ns <= other.last.time_ns + RETRY_NS
        for other in running
    )


def _as_rejection(refusal: Unreached, evidence: Evidence) -> Unreached:
    by = None if evidence.has_foreign_resets(refusal.address) else split(refusal.address)[0]
    return refusal._replace(kind="rejected", by=by, is_reset=True)
