"""Finds the member addresses whose connections this host's NAT rules lead elsewhere. That may be intended."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.capture.processes.finding import WILDCARDS
from raft_dissect.host.probes import ip_addresses
from raft_dissect.host.routes import local_hosts
from raft_dissect.util.addresses import canonical, port_number
from raft_dissect.values.host import Redirection

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.capture.detection.servers import LocalServer
    from raft_dissect.host.conntrack import Translation
    from raft_dissect.values import Member
    from raft_dissect.values.host import HostFacts

_RECENT_SECONDS = 15
"""The kernel keeps an unanswered attempt for two minutes, even after its rule has been deleted."""
_OVERDUE_SECONDS = 2


def with_redirections(facts: HostFacts, server: LocalServer | None, translations: Sequence[Translation]) -> HostFacts:
    """Add the redirections. Call this in the server's network namespace, after `with_addresses`."""
    if server is None or not translations:
        return facts
    local = local_hosts(host for found in translations for host in (found.source, found.new_source, found.target.host))
    return facts._replace(redirections=redirections(facts, server, translations, local))


def redirections(
    facts: HostFacts, server: LocalServer, translations: Sequence[Translation], local: set[str]
) -> tuple[Redirection, ...]:
    """Return where the peers' connections to the server lead, and this host's to them. `local` has its addresses."""
    if facts.own is None:
        return ()
    recent = [found for found in translations if found.idle_seconds <= _RECENT_SECONDS]
    peers = [member for member in facts.members if member.address != facts.own.address]
    peer_hosts = {canonical(host) for peer in peers for host in ip_addresses(peer)} - local
    diverted = [found for found in recent if found.target != found.dialled]
    outbound = [found for found in recent if found.source in local and _is_unusual(found, local)]
    inbound = [found for found in diverted if found.source in peer_hosts and not _reaches(found, server, local)]
    summaries = _summary(facts.own, inbound, local), *(_summary(peer, outbound, local) for peer in peers)
    return tuple(filter(None, summaries))


def _is_unusual(translation: Translation, local: set[str]) -> bool:
    """Whether a connection is more than masqueraded, so that it or its responses may go to another host."""
    return translation.target != translation.dialled or translation.new_source not in local


def _reaches(translation: Translation, server: LocalServer, local: set[str]) -> bool:
    host, port = translation.target
    bound = {ends.local[0] for ends in server.sockets if ends.is_listening and ends.local[1] == port}
    return host in local and (host in bound or not bound.isdisjoint(WILDCARDS))


def _summary(member: Member, translations: Sequence[Translation], local: set[str]) -> Redirection | None:
    """Describe the connections to a member by the latest that was answered, or else by the latest overdue one."""
    addresses = {(canonical(host), port_number(member.address)) for host in ip_addresses(member)}
    dialling = (found for found in translations if found.dialled in addresses)
    settled = (found for found in dialling if found.is_answered or found.idle_seconds >= _OVERDUE_SECONDS)
    latest = min(settled, key=lambda found: (not found.is_answered, found.idle_seconds), default=None)
    if latest is None:
        return None
    return Redirection(
        address=member.address,
        target=str(latest.target),
        is_local=latest.target.host in local,
        is_answered=latest.is_answered,
        idle_seconds=latest.idle_seconds,
        foreign_source=latest.new_source if latest.target == latest.dialled else None,
    )
