"""Observe whether the servers that tried to reach a peer could have received its response.

Raft responds on a connection that the peer opens. A server that nobody can reach therefore gets no response from
healthy peers, and a server whose own link is down sees all other hosts vanish.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.util.units import NEVER_NS

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.cluster.facts import Rebinding, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.cluster.state.causes import Episode
    from raft_dissect.cluster.state.links import Outage


def with_observer(
    episode: Episode, outages: Sequence[Outage], rebound: Sequence[Rebinding], evidence: Evidence
) -> Episode:
    """Add what is known about the addresses and the reachability of both sides; `outages` are those to the server."""
    name, until = episode.server, episode.ended or evidence.end
    misaddressed = {name for found in rebound if episode.overlaps(found.first, found.last) for name in found.servers}
    senders = {link.sender for link in evidence.links(name) if link.receiver == name}
    if name in misaddressed:
        return episode.observing("address rebound", "observer answered")
    if misaddressed and misaddressed >= senders | {outage.sender for outage in outages}:
        return episode._replace(attempts=episode.attempts - {"observer answered"} | {"observer rebound"})
    if "observer answered" in episode.attempts or episode.evidence == "isolated":
        return episode
    since_ns = episode.begun.time_ns - evidence.timing.following_ns
    failing = [outage for outage in outages if outage.overlaps(since_ns, until.time_ns)]
    observers = {sender for sender in senders if evidence.raft_from(sender, name).within(since_ns, until.time_ns)}
    observers |= {outage.sender for outage in failing}
    is_answered = (
        not observers
        or (failing and _hears_other_hosts(episode, failing, evidence))
        or any(_is_reached(observer, episode, evidence) for observer in observers)
    )
    return episode.observing("observer answered") if is_answered else episode


def _while_failing(episode: Episode) -> tuple[int, int]:
    """Return the part of an episode in which the fault surely lasted.

    After the observer's link recovers, TCP's backoff lets some peers return later than others.
    """
    first_ns = episode.place.time_ns if "host unanswered" in episode.attempts else episode.begun.time_ns
    last_ns = NEVER_NS if episode.ended is None else episode.ended.time_ns - thresholds.RETRY_NS
    return first_ns + thresholds.TOGETHER_NS // 2, max(last_ns, first_ns + thresholds.TOGETHER_NS * 3 // 2)


def _hears_other_hosts(episode: Episode, outages: Sequence[Outage], evidence: Evidence) -> bool:
    """Whether a third host sent a packet while TCP failed, which needs no listener on the observer's side."""
    senders = {outage.sender for outage in outages}
    if len(senders) > 1 or any(failure.by is not None for outage in outages for failure in outage.failures):
        return True
    period = _while_failing(episode)
    if evidence.packets_of_others({episode.server, *senders}).within(*period):
        return True
    # Without packets from an interface, only a refusal or a response shows another host.
    peers = {listener for client, listener, _ in evidence.contacts if client in senders} - {episode.server}
    return any((evidence.at_port(peer, "refused") | evidence.at_port(peer, "served")).within(*period) for peer in peers)


def _is_reached(observer: ServerName, episode: Episode, evidence: Evidence) -> bool:
    """Whether a member could send to the observer's port during an episode."""
    first_ns, last_ns = _while_failing(episode)
    peers = {client for client, listener, _ in evidence.contacts if listener == observer}
    if "host answered" in episode.attempts:
        # The server's own connection to the observer counts. Had it broken, the capture would show retransmissions.
        if evidence.raft_from(episode.server, observer).within(first_ns - evidence.timing.campaign_ns, last_ns):
            return True
        held = (connection for route in evidence.routes(observer, episode.server) for connection in route.open)
        if any(connection.is_established and connection.is_acknowledged for connection in held):
            return True
    inbound = (evidence.raft_to(observer), *(evidence.at_port(observer, "sent", peer) for peer in peers))
    return any(signs.within(first_ns, last_ns) for signs in inbound)
