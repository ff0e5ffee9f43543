"""Determine when an address was not known to lead to its server.

A refused connection normally proves that a process is down, and a lost segment that a link is blocked. Neither holds if
another host has taken the address, or if the server has moved. The first sign of a competing binding therefore opens a
`Rebinding`, which lasts until the server works again. It becomes a finding only once it is proven.
"""

from __future__ import annotations

from itertools import pairwise
from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.facts import Rebinding
from raft_dissect.cluster.servers.directory import hosts_of
from raft_dissect.cluster.state.health import follows
from raft_dissect.cluster.state.moves import moves
from raft_dissect.util.addresses import is_link_local, is_literal, split, subnet

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName, Unreached
    from raft_dissect.cluster.inspected import Inspected
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.observed.hardware import Claim
    from raft_dissect.observed.life_signs import LifeSigns
    from raft_dissect.values import Place

_MIN_CHANGES = 2
"""Minimum number of MAC address changes that indicates a conflict. A single change may mean that the server moved."""
_LOST = ("unanswered", "unacknowledged", "unresolved", "unreachable")


def rebindings(facts: ClusterFacts, evidence: Evidence, inspected: Inspected | None) -> tuple[Rebinding, ...]:
    """Return the periods in which a server's address was or may have been taken by another host, or abandoned."""
    found = []
    ends = (name for failure in facts.unreached for name in (failure.receiver, failure.sender))
    for name in dict.fromkeys((*(server.name for server in facts.servers), *ends)):
        for host in sorted(filter(is_literal, evidence.hosts(name))):
            address = _Address(name, host, facts, evidence)
            is_explained = inspected is not None and _explains_macs(inspected, host, evidence)
            twins = () if inspected is None else inspected.twins_of(host)
            found += [None if is_explained else address.taken(twins), address.abandoned() or address.replaced()]
    for server, lost, is_proven in sorted(moves(facts, evidence), key=lambda move: not move.is_proven):
        host = split(lost.address)[0]
        if is_proven or not any(other and other.host == host and not other.is_over for other in found):
            address = _Address(lost.receiver, host, facts, evidence)
            found.append(address.moved(server, lost) if is_proven else address.doubted(lost))
    return tuple(filter(None, found))


def _explains_macs(inspected: Inspected, host: str, evidence: Evidence) -> bool:
    """Whether an address's MAC addresses are an inspected host's own, or those of the next hop that it uses."""
    claims = *evidence.claims(host), *evidence.source_claims(host)
    return host in inspected.diverted_hosts or inspected.has_all(host, (claim.mac for claim in claims))


class _Address:
    """The evidence for and against the binding of one host address to one server."""

    def __init__(self, name: ServerName, host: str, facts: ClusterFacts, evidence: Evidence) -> None:
        self._name, self._host, self._facts, self._evidence = name, host, facts, evidence
        self._claims = evidence.claims(host)
        self._failures = [failure for failure in facts.unreached if name in (failure.sender, failure.receiver)]
        self._lost = [
            failure
            for failure in self._failures
            if failure.kind in _LOST and not failure.ended and (failure.sender == name or self._is_tried(failure))
        ]

    def taken(self, twins: Iterable[str]) -> Rebinding | None:
        """Return the period in which the MAC addresses suggest that another host has the address.

        A neighbour table gives the `twins` the same MAC address. A traced connection shows none.
        """
        if not self._claims or self._has_two_interfaces():
            return None
        foreign = self._two_macs(), self._peer_mac(twins)
        candidates = [self._new_mac(), *(foreign if any(foreign) and not self._is_routed() else ())]
        return max(filter(None, candidates), key=lambda found: found.is_proven, default=None)

    def _has_two_interfaces(self) -> bool:
        """Whether the other MAC addresses may be the host's own: Linux replies to ARP on each of its interfaces.

        They have announced nothing and reset no handshake. Every failed attempt to reach the address came from a host
        whose own address was taken. Without such an attempt, their replies must have been captured.
        """
        evidence, rivals = self._evidence, _rivals(self._host, self._evidence)
        if not rivals or any(claim.is_unsolicited for claim in rivals):
            return False
        senders = {failure.sender for failure in self._failures if failure.receiver == self._name}
        are_harmless = (
            (_is_challenged(name, evidence) for name in senders) if senders else (claim.is_reply for claim in rivals)
        )
        return not self._is_reset(rivals[0].place.time_ns) and all(are_harmless)

    def _is_reset(self, since_ns: int) -> bool:
        """Whether another holder of the address may have reset one of its connections.

        That is not so at a peer whose own address was taken, or that responded to a handshake. LXD's API heartbeats
        also end at once.
        """
        evidence, names = self._evidence, [server.name for server in self._facts.servers]
        if not evidence.opened_from(self._host, "brief").first_from(since_ns):
            return False
        taken = (name for name in names if _is_challenged(name, evidence))
        reached = (name for name in names if evidence.at_port(name, "greeted", self._name).first_from(since_ns))
        return evidence.opened_from(self._host, "brief", *taken, *reached).first_from(since_ns) is not None

    def _is_routed(self) -> bool:
        """Whether packets for the address go to a router, whose MAC address says nothing about who holds it.

        That shows if the same MAC address has led to the server all along, to two other members, or to one that sends
        from another. Responses may bypass the router.
        """
        evidence, mac = self._evidence, self._claims[-1].mac
        if not _changes(self._claims) and self._has_worked_since(self._claims[0].place):
            return True
        listeners = {listener for _, listener, _ in evidence.contacts} - {self._name}
        hosts = {host: name for name in listeners for host in evidence.hosts(name)}
        behind = [host for host in hosts if any(claim.mac == mac for claim in evidence.claims(host)[-1:])]
        sources = (claim.mac for host in behind for claim in evidence.source_claims(host)[-1:])
        return len({hosts[host] for host in behind}) > 1 or any(source != mac for source in sources)

    def _has_worked_since(self, claimed: Place) -> bool:
        """Whether the host acknowledged steady Raft traffic before any failure. Its own may come from behind NAT."""
        flows = self._evidence.raft_to(self._name), self._evidence.packets_from(self._host)
        starts = [flow.sustained_from(claimed.time_ns, thresholds.BLOCKED_NS) for flow in flows]
        failed = self._failures[0].place if self._failures else self._evidence.end
        return all(start and start.time_ns + thresholds.BLOCKED_NS <= failed.time_ns for start in starts)

    def _new_mac(self) -> Rebinding | None:
        """A change of the MAC address is harmless if the server keeps working, or if it had exited before."""
        # Before the first announcement, only the server's own packets may have shown its MAC address.
        own = self._evidence.source_claims(self._host)[:1] if self._claims[0].is_unsolicited else []
        claims = [*(claim for claim in own if claim < self._claims[0]), *self._claims]
        changes = _changes(claims)
        if not changes:
            return None
        evidence, last = self._evidence, changes[-1].place
        is_flapping = len(_changes([claim for claim in self._claims if claim.is_unsolicited])) >= _MIN_CHANGES
        is_flapping |= _is_taken_back(self._claims)
        suspect = [change.place for change in changes if is_flapping or self._was_working(change.place)]
        back = self._working_from(last.time_ns)
        if is_flapping and any(failure.last >= self._claims[0].place for failure in self._failures):
            first: Place | None = min(changes[0].place, self._failures[0].place)
        elif is_flapping and self._is_disrupted(changes[0].place):
            first = changes[0].place
        else:
            first = next((place for place in suspect if self._broke_connections(place)), None)
        if first is None and (back is not None or not suspect):
            return self._contested(changes)
        is_settled = back is not None and evidence.end.time_ns - last.time_ns > thresholds.NEIGHBOUR_NS
        successor = self._successor(claims[0].mac)
        # The server's own host sees no failed attempts, because they go to the new holder of the address.
        has_left = successor == self._name and evidence.end.time_ns - last.time_ns > evidence.timing.reconnect_ns
        return self._period(first or suspect[0], back if is_settled else None)._replace(
            basis="new_mac",
            is_proven=first is not None or has_left,
            successor=successor,
            macs=tuple(dict.fromkeys(claim.mac for claim in claims)),
            claims=tuple(change.place for change in changes),
        )

    def _is_disrupted(self, since: Place) -> bool:
        """Whether a server's handshakes or open connections kept being reset before any steady traffic.

        A follower may see nothing else: it does not connect to the server, and its SYN-ACKs go to the other host.
        """
        evidence = self._evidence
        period = since.time_ns, (self._working_from(since.time_ns) or evidence.end).time_ns
        resets = evidence.opened_from(self._host, "brief").starts(*period)
        is_server = evidence.raft_from(self._name).within(*period) is not None
        return (is_server and len(resets) >= thresholds.MIN_REFUSALS) or self._outlives_resets(*period)

    def _outlives_resets(self, first_ns: int, last_ns: int) -> bool:
        """Whether the host keeps using connections that were reset, so that another host must have sent the resets."""
        return len(self._kept_sockets().starts(first_ns, last_ns)) >= thresholds.MIN_REFUSALS

    def _contested(self, changes: Sequence[Claim]) -> Rebinding | None:
        """Each peer has its own neighbour table, so one that works does not show that the others reach the server."""
        is_contested = len(changes) >= _MIN_CHANGES and any(change.is_unsolicited for change in changes)
        recently_ns = self._evidence.end.time_ns - thresholds.NEIGHBOUR_NS
        if not (is_contested and self._lost and changes[-1].place.time_ns > recently_ns):
            return None
        return self._period(changes[0].place)._replace(basis="new_mac")

    def _was_working(self, change: Place) -> bool:
        """Whether the server was sending Raft messages, or kept sockets that the resets no longer reach."""
        evidence, change_ns = self._evidence, change.time_ns
        kept = self._kept_sockets().within(change_ns, change_ns + thresholds.RETRY_NS)
        sent = evidence.raft_from(self._name).within(change_ns - evidence.timing.following_ns, change_ns)
        return bool(sent or kept) and not self._has_exited(change_ns)

    def _kept_sockets(self) -> LifeSigns:
        """Return the times at which the host used a connection that had been reset."""
        evidence = self._evidence
        return evidence.opened_from(self._host, "client_persists") | evidence.opened_to(self._host, "server_persists")

    def _has_exited(self, time_ns: int) -> bool:
        """Whether a Raft connection was closed after the server's last message. A restarted container has a new MAC."""
        last_sent = self._evidence.raft_from(self._name).last_until(time_ns)
        since_ns = time_ns if last_sent is None else last_sent.time_ns - thresholds.TOGETHER_NS
        ends = (end for link in self._evidence.links(self._name) for end in link.connections.ended(since_ns, time_ns))
        return any(since_ns <= end.place.time_ns <= time_ns and not end.is_reset for end in ends)

    def _broke_connections(self, change: Place) -> bool:
        delays = (failure.place.time_ns - change.time_ns for failure in self._failures)
        return any(-thresholds.TOGETHER_NS <= delay <= thresholds.RETRY_NS for delay in delays)

    def _two_macs(self) -> Rebinding | None:
        """A host with several interfaces also sends from another MAC address, but its connections work."""
        evidence, name = self._evidence, self._name
        sources = evidence.source_claims(self._host)
        pair = min(((a, b) for a in sources for b in self._claims if a.mac != b.mac), key=max, default=None)
        if pair is None:
            return None
        (sending, receiving), first_ns = pair, max(pair).place.time_ns
        # The second MAC address may have been in use before the capture first shows it.
        own = [failure for failure in self._failures if failure.last.time_ns >= first_ns - thresholds.RETRY_NS]
        if not own or self._has_exited(first_ns):
            return None
        # A traced process also connects to itself, which works during a conflict.
        greeted = evidence.opened_from(self._host, "greeted", name).first_from(first_ns + thresholds.TOGETHER_NS)
        back = min(filter(None, (greeted, self._working_from(first_ns))), default=None)
        period = first_ns - thresholds.IN_FLIGHT_NS, (back or evidence.end).time_ns
        is_announced = any(claim.is_unsolicited and claim.mac == receiving.mac for claim in self._claims)
        # The other host resets each handshake, which the server itself sees as a timeout.
        resets = len(evidence.opened_from(self._host, "brief").starts(*period))
        timeouts = [lost for lost in own if is_announced and lost.sender == name and lost.kind == "unanswered"]
        early = sum(lost.times for lost in timeouts if lost.place.time_ns + thresholds.BLOCKED_NS <= period[1])
        is_proven = (resets > 0 and (back is None or is_announced)) or max(resets, early) >= thresholds.MIN_REFUSALS
        # Without a new handshake, the old connections show it: the other host's resets leave their sockets open.
        is_proven |= is_announced and self._outlives_resets(*period)
        was_heard = evidence.raft_from(name).within(first_ns, own[0].place.time_ns) is not None
        is_brief = back is not None and back.time_ns - first_ns < thresholds.BLOCKED_NS
        # A refusal from the other MAC address says nothing about the server, however soon that is reached again.
        if (is_brief and own[0].kind != "refused") or (was_heard and not is_proven):
            return None
        # Each peer has its own neighbour table, so the conflict lasts until the server reaches all of them.
        is_over = all(lost.last.time_ns <= period[1] + thresholds.RETRY_NS for lost in timeouts)
        is_over &= not is_proven or evidence.end.time_ns - period[1] > thresholds.NEIGHBOUR_NS
        return self._period(own[0].place, back if is_over else None)._replace(
            basis="two_macs",
            successor=self._successor(sending.mac),
            is_proven=is_proven and not is_brief,
            macs=(sending.mac, receiving.mac),
        )

    def _peer_mac(self, twins: Iterable[str]) -> Rebinding | None:
        """The host that refuses the connections is another member's, and the server does not send from there."""
        evidence, mac = self._evidence, self._claims[-1].mac
        refusals = [
            failure.place for failure in self._failures if failure.kind == "refused" and self._is_tried(failure)
        ]
        # The server's own application is refused too, which is no failure between two servers.
        refusals += filter(None, [evidence.at_port(self._name, "refused", self._name).first_from(evidence.since_ns)])
        server = self._facts.server(self._name)
        if not refusals or (server is not None and server.last_seen is not None and server.host == self._host):
            return None
        macs = dict.fromkeys(twins, mac) | self._macs_of_members()
        holders = [host for host, known in macs.items() if known == mac]
        # A gateway, ipvlan or proxy ARP gives all peers one MAC address. Then only the observer has another.
        is_local = any(
            evidence.source_claims(host) or evidence.is_traced(evidence.directory.on(host)) for host in holders
        )
        visitors = (str(host) for host, _, _ in evidence.visits if subnet(str(host)) == subnet(self._host))
        local = (*visitors, *(host for host in evidence.hosts(self._name) if host != self._host))
        others = {*macs.values(), *(claim.mac for host in local for claim in _best_claims(host, evidence))} - {mac}
        if len(holders) != 1 or len(others) < (1 if is_local else 2):
            return None
        holder = evidence.directory.on(holders[0])
        if evidence.is_stray(holder):
            return None  # that is no other member, but the server's own second address
        period = self._period(refusals[0])._replace(basis="peer_mac", is_proven=True, macs=(mac,), holder=holder)
        return period._replace(successor=_sole_orphan(self._facts, evidence))

    def _macs_of_members(self) -> dict[str, str]:
        """Return the MAC addresses of the other members' hosts in the same subnet."""
        evidence = self._evidence
        names = {name for client, listener, _ in evidence.contacts for name in (client, listener)}
        names |= {server.name for server in self._facts.servers} | {failure.sender for failure in self._failures}
        hosts = {host for name in names - {self._name, *self._facts.strangers} for host in evidence.hosts(name)}
        hosts |= {host for listed in evidence.member_lists for member in listed.members for host in hosts_of(member)}
        return {
            host: claim.mac
            for host in sorted(hosts - {*evidence.hosts(self._name)})
            if subnet(host) == subnet(self._host)
            for claim in _best_claims(host, evidence)[-1:]
        }

    def abandoned(self) -> Rebinding | None:
        """Return the period in which the address has not responded, although the server's host is up.

        A firewall looks the same, but its host keeps using the address, and has no newer one.
        """
        evidence = self._evidence
        confirmed_ns = self._confirmed_ns(evidence.end.time_ns) if self._lost else 0
        lost = [failure for failure in self._lost if failure.place.time_ns + thresholds.IN_FLIGHT_NS > confirmed_ns]
        if not lost or self._is_only_a_source(lost[0].place):
            return None
        first, inbound = lost[0].place, [failure for failure in lost if failure.receiver == self._name]
        back = None if any(not failure.elsewhere for failure in inbound) else self._working_from(first.time_ns)
        unresolved = [failure for failure in inbound if failure.kind == "unresolved"]
        mac = [claim.mac for claim in (self._claims or evidence.source_claims(self._host))[-1:]]
        siblings = [host for known in mac for host in self._other_hosts(known)]
        others = (*siblings, *sorted(set(filter(is_literal, evidence.hosts(self._name))) - {self._host}))
        active = (host for host in others if self._is_active(host, first) and not is_link_local(host))
        new = next((host for host in active if unresolved or not self._has_coexisted(host, first)), None)
        if new is None and not self._may_linger(inbound, confirmed_ns):
            return None
        period = self._period(first, back)._replace(successor=new and evidence.directory.on(new), new_host=new)
        if new is None or not inbound or back is not None:
            return period
        return self._with_proof(period._replace(macs=tuple(mac) if new in siblings else ()), new, unresolved or inbound)

    def _is_only_a_source(self, since: Place) -> bool:
        """Whether the server is still reached at another address, and only sent from this one.

        A temporary IPv6 address or a virtual address can go away without moving the server.
        """
        evidence = self._evidence
        listening = {split(address)[0] for address in evidence.directory.addresses(self._name)}
        if evidence.opened_to(self._host, "held").first_from(0):
            return False
        sent = (evidence.opened_to(host, "sent") for host in listening - {self._host})
        return any(requests.first_from(since.time_ns + thresholds.TOGETHER_NS) for requests in sent)

    def _with_proof(self, period: Rebinding, new: str, failures: Sequence[Unreached]) -> Rebinding:
        """A host's new address proves a move if the old one is vacant, or was the source of its connections before."""
        evidence, latest = self._evidence, max(failures, key=lambda failure: failure.last)
        recently_ns = evidence.end.time_ns - thresholds.RECENT_NS
        # The leader stops trying a member that it has demoted, but the member keeps requesting votes.
        is_current = latest.last.time_ns >= recently_ns or bool(evidence.raft_from(self._name).first_from(recently_ns))
        is_vacant = bool(period.macs) and (latest.kind == "unresolved" or evidence.is_disowned(self._host))
        claims = sorted((*evidence.claims(new), *evidence.source_claims(new)))
        return period._replace(
            is_proven=is_current and (is_vacant or self._has_switched(new, period.first, latest)),
            lost=latest,
            claims=tuple(claim.place for claim in claims[-1:]),
        )

    def _has_switched(self, new: str, since: Place, latest: Unreached) -> bool:
        """Whether the host connected from this address until the failures began, and only from `new` afterwards.

        A firewall does not change the source address. A failed interface does, but to that of another subnet.
        """
        evidence = self._evidence
        old_ns, new_ns = evidence.first_opened_ns(self._host), evidence.first_opened_ns(new)
        if not old_ns < since.time_ns - thresholds.TOGETHER_NS <= new_ns <= evidence.end.time_ns:
            return False
        announced = (claim.place.time_ns for claim in evidence.claims(new)[:1] if claim.is_unsolicited)
        is_prompt = any(abs(time_ns - since.time_ns) <= evidence.timing.following_ns for time_ns in announced)
        is_lasting = latest.last.time_ns - since.time_ns >= thresholds.BLOCKED_NS
        return is_prompt or latest.alive or (is_lasting and subnet(new) == subnet(self._host))

    def replaced(self) -> Rebinding | None:
        """Return the period since a traced process began to connect from another address in the same subnet.

        This precedes any failure: a process can still write to the sockets of a removed address.
        """
        evidence = self._evidence
        own = evidence.hosts(self._name) if evidence.is_traced(self._name) else ()
        for host in sorted(host for host in own if host != self._host and subnet(host) == subnet(self._host)):
            first = evidence.opened_from(host, "held").first_from(0)
            was_used = first and evidence.opened_from(self._host, "sent").last_until(first.time_ns)
            if first and was_used and not self._has_coexisted(host, evidence.end):
                return self._period(first, self._working_from(first.time_ns))._replace(new_host=host)
        return None

    def _confirmed_ns(self, until_ns: int) -> int:
        """Return the last time up to `until_ns` at which some host evidently had the address; 0 if none did."""
        evidence, host = self._evidence, self._host
        signs = evidence.opened_to(host, "accepted") | evidence.opened_to(host, "refused")
        if ":" not in host:  # unlike IPv6, Linux sends nothing from an IPv4 address that was removed
            signs |= evidence.packets_from(host)
        last = signs.last_until(until_ns)
        errors = [lost.last.time_ns for lost in self._failures if lost.by == host and lost.place.time_ns <= until_ns]
        return min(max(0 if last is None else last.time_ns, evidence.confirmed_ns(host), *errors), until_ns)

    def _successor(self, mac: str) -> ServerName | None:
        return next(map(self._evidence.directory.on, self._other_hosts(mac)), None)

    def _other_hosts(self, mac: str) -> list[str]:
        """Return the other addresses from which the host with a MAC address connects to the cluster."""
        evidence = self._evidence
        peers = (server.name for server in self._facts.servers if server.name != self._name)
        listening = (host for peer in peers if evidence.routes(peer) for host in evidence.hosts(peer))
        if any(claim.mac == mac for host in listening for claim in evidence.claims(host)[-1:] if host != self._host):
            return []  # a router, ipvlan or proxy ARP
        # All hosts behind a router have its MAC address, so one of the two must be known to be on the local link.
        is_local = any(claim.mac == mac for claim in evidence.source_claims(self._host))
        hosts = (host for host in evidence.hosts_at(mac) if host != self._host and (is_local or self._is_local(host)))
        return [host for host in hosts if evidence.opened_from(host, "held").first_from(0)]

    def _is_local(self, host: str) -> bool:
        claims = self._evidence.claims(host)
        return bool(self._evidence.source_claims(host)) or any(claim.is_unsolicited for claim in claims)

    def _is_active(self, host: str, since: Place) -> bool:
        evidence, since_ns = self._evidence, since.time_ns + thresholds.IN_FLIGHT_NS
        sent = evidence.packets_from(host) | evidence.opened_from(host, "sent")
        return evidence.confirmed_ns(host) >= since_ns or sent.first_from(since_ns) is not None

    def _has_coexisted(self, other: str, until: Place) -> bool:
        """Whether another address was in use while this one still worked, so that it is just a second address."""
        first = self._evidence.opened_from(other, "held").first_from(0)
        return first is not None and self._confirmed_ns(until.time_ns) > first.time_ns + thresholds.TOGETHER_NS

    def _may_linger(self, failures: Sequence[Unreached], confirmed_ns: int) -> bool:
        """Whether the host's packets may come from the open sockets of a removed IPv6 address."""
        evidence = self._evidence
        active = (lost.alive or self._is_active(self._host, lost.place) for lost in failures)
        if not (":" in self._host and evidence.sees_tcp and any(active)) or self._is_exchanging(failures[0].place):
            return False
        if any(lost.is_expired for lost in failures):
            return False  # the attempts never reached the link of the address
        others = (host for claim in self._claims[-1:] for host in evidence.hosts_at(claim.mac) if host != self._host)
        firsts = (claim for host in others if subnet(host) == subnet(self._host) for claim in evidence.claims(host)[:1])
        since_ns = confirmed_ns - thresholds.IN_FLIGHT_NS
        is_announced = any(claim.is_unsolicited and claim.place.time_ns > since_ns for claim in firsts)
        if is_announced or any(failure.kind == "unresolved" for failure in failures):
            return True
        if any(lost.sender == self._name and lost.kind == "unacknowledged" and lost.size for lost in self._lost):
            return False  # a peer would still send ACKs to a removed address
        senders = {failure.sender for failure in failures}
        elsewhere = (lost for lost in self._facts.unreached if lost.sender in senders and lost.receiver != self._name)
        if any(lost.kind in _LOST and lost.alive and not lost.ended for lost in elsewhere):
            return False  # other hosts show the same symptom, and one removed address does not explain that
        # Such sockets get no ACKs, so each stalls after its first new data.
        return not confirmed_ns and not evidence.opened_from(self._host, "sent").recurs()

    def _is_exchanging(self, since: Place) -> bool:
        """Whether Raft traffic has flowed in both directions since a failure, and still does."""
        recently_ns = self._evidence.end.time_ns - self._evidence.timing.following_ns
        flows = self._evidence.raft_from(self._name), self._evidence.raft_to(self._name)
        return self._working_from(since.time_ns) is not None and all(flow.first_from(recently_ns) for flow in flows)

    def moved(self, successor: ServerName, lost: Unreached) -> Rebinding:
        """Return the period of a move that Raft traffic shows.

        Once a handshake has shown the new address, attempts at the old one are no longer attributed to the server.
        Refusals before that handshake are those of a restart.
        """
        early = [failure for failure in self._lost if failure.receiver == self._name and not failure.elsewhere]
        first = min(failure.place for failure in (lost, *early))
        last = max((failure.last for failure in early), default=first) if lost.elsewhere else None
        return self._period(first, last)._replace(basis="raft", is_proven=True, successor=successor, lost=lost)

    def doubted(self, lost: Unreached) -> Rebinding | None:
        """Return the period in which the host that refuses connections may not be the server's."""
        back = self._working_from(lost.last.time_ns)
        return None if self._has_exited(lost.last.time_ns) else self._period(lost.place, back)

    def _is_tried(self, failure: Unreached) -> bool:
        return failure.receiver == self._name and split(failure.address)[0] == self._host

    def _working_from(self, time_ns: int) -> Place | None:
        """Return when Raft traffic flowed in both directions again. A candidate that nobody reaches also sends."""
        flows = self._evidence.raft_from(self._name), self._evidence.raft_to(self._name)
        sent, received = (flow.sustained_from(time_ns, thresholds.BLOCKED_NS) for flow in flows)
        return sent and received and max(sent, received)

    def _period(self, first: Place, back: Place | None = None) -> Rebinding:
        last = back or self._evidence.end
        return Rebinding(self._name, self._host, "new_host", first, last, is_proven=False, is_over=back is not None)


def _best_claims(host: str, evidence: Evidence) -> list[Claim]:
    """Return the evidence of a host's MAC address. Only the first captured packet of a connection shows its source."""
    return evidence.source_claims(host) or evidence.claims(host)


def _changes(claims: Sequence[Claim]) -> list[Claim]:
    return [claim for before, claim in pairwise(claims) if claim.mac != before.mac]


def _rivals(host: str, evidence: Evidence) -> list[Claim]:
    """Return the claims for other MAC addresses than the one that a host first sent from, or else first had."""
    claims = evidence.claims(host)
    return [claim for own in (evidence.source_claims(host) or claims)[:1] for claim in claims if claim.mac != own.mac]


def _is_challenged(name: ServerName, evidence: Evidence) -> bool:
    """Whether a server's address was announced for another MAC address."""
    return any(claim.is_unsolicited for host in evidence.hosts(name) for claim in _rivals(host, evidence))


def _is_taken_back(claims: Sequence[Claim]) -> bool:
    """Whether the first MAC address announced itself again after another one had."""
    announced = [change.mac for change in _changes(claims) if change.is_unsolicited]
    return announced[:1] != [claims[0].mac] and claims[0].mac in announced


def with_sought_members(facts: ClusterFacts, evidence: Evidence) -> ClusterFacts:
    """Move the unanswered neighbour requests that are meant for a member from `unresolved` to `unreached`.

    No SYN follows such a request, so it may be for any service. It counts if the address is listed, or if it is the
    only one that the peers of a candidate ask for while none of them ever connects to that candidate.
    """
    recently_ns = evidence.end.time_ns - thresholds.RECENT_NS
    orphan = _sole_orphan(facts, evidence)
    sought = {
        failure.receiver
        for failure in facts.unresolved
        if orphan and failure.last.time_ns >= recently_ns and evidence.raft_from(orphan, failure.sender).first_from(0)
    }
    own = [lost for lost in facts.unresolved if {lost.receiver} == sought or evidence.is_listed(lost.receiver)]
    return facts._replace(
        unreached=tuple(sorted((*facts.unreached, *own), key=lambda failure: failure.place)),
        unresolved=tuple(failure for failure in facts.unresolved if failure not in own),
    )


def _sole_orphan(facts: ClusterFacts, evidence: Evidence) -> ServerName | None:
    """Return the only sender that may be a member without its address."""
    orphans = [server.name for server in facts.servers if _is_orphan(server.name, facts, evidence)]
    return orphans[0] if len(orphans) == 1 else None


def _is_orphan(name: ServerName, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether a server only requests votes, from an address that is neither listed nor tried."""
    sent, timing = evidence.raft_from(name), evidence.timing
    since_ns = evidence.end.time_ns - 2 * timing.campaign_ns
    if not sent.first_from(since_ns) or not evidence.is_stray(name):
        return False
    # With a short election timeout, vote requests are as steady as responses.
    leader = facts.current_leader
    is_left_out = leader is not None and leader.leader != name and not follows(facts, name, leader)
    return is_left_out or not sent.sustained_from(since_ns, timing.following_ns)
