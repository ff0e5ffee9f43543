"""Per-server queries on the capture: when a server's host, process and Raft layer showed signs of life.

Silence alone is never evidence of a failure. It counts only if the server was sent something that requires a response.
"""

from __future__ import annotations

from functools import cached_property, partial, reduce
from operator import or_
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.network.file_boundaries import NONE, file_boundaries, may_be_rotation
from raft_dissect.cluster.servers.directory import hosts_of
from raft_dissect.cluster.thresholds import IN_FLIGHT_NS
from raft_dissect.observed.activity import PAUSE_NS
from raft_dissect.observed.life_signs import LifeSigns
from raft_dissect.util.addresses import is_literal, port_number, split
from raft_dissect.util.percentiles import Histogram
from raft_dissect.util.units import NEVER_NS
from raft_dissect.values import Endpoint, Place

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence

    from raft_dissect.cluster.facts import ServerName
    from raft_dissect.cluster.servers.directory import Directory
    from raft_dissect.cluster.timing import Timing
    from raft_dissect.observed.client_activity import ServerActivity
    from raft_dissect.observed.hardware import Claim
    from raft_dissect.observed.observations import Connections, EvidenceKind, Observations, ObservedConnection
    from raft_dissect.observed.saturation import BulkTransfer
    from raft_dissect.util.percentiles import Spread
    from raft_dissect.values import ProcessEvent
    from raft_dissect.values.members import MemberList


class RaftLink(NamedTuple):
    """The Raft connections that one server opened to another."""

    sender: ServerName
    receiver: ServerName
    connections: Connections


class Topology(NamedTuple):
    """The links and addresses of a cluster's servers."""

    links: Mapping[ServerName, Sequence[RaftLink]]
    """The Raft links, indexed by both sender and receiver."""
    directory: Directory


def topology(links: Iterable[RaftLink], directory: Directory) -> Topology:
    """Index the links of a cluster."""
    by_end: dict[ServerName, list[RaftLink]] = {}
    for link in links:
        for name in {link.sender, link.receiver}:
            by_end.setdefault(name, []).append(link)
    return Topology(by_end, directory)


class Evidence:
    """A view of one cluster's observations at one time. Its cached results become stale with the next packet."""

    def __init__(
        self,
        observations: Observations,
        where: Topology,
        end: Place,
        timing: Timing,
        is_bulk: Callable[[ServerName, ServerName], bool],
        finished_transfers: Callable[[ServerName], Iterable[tuple[ServerName, BulkTransfer]]] = lambda _: (),
    ) -> None:
        """`is_bulk(sender, receiver)` is true while a long message is in transit, so that no response is due yet.

        `finished_transfers(leader)` yields the followers that have worked off a backlog.
        """
        self._observations = observations
        self._links, self.directory = where
        self.end = end
        self.timing = timing
        self.is_bulk, self.finished_transfers = is_bulk, finished_transfers
        self.sees_tcp = observations.sees_tcp
        self.sees_both_ends = observations.sees_both_ends
        self.sees_tls_hellos = observations.sees_tls_hellos
        self.sees_aborts = observations.sees_aborts
        self.sees_dismissals = observations.sees_dismissals
        self.since_ns = observations.since_ns
        self.first_ns = observations.first_ns
        """The time of the first TCP segment."""
        self.has_start = observations.forgotten_ns <= observations.first_ns
        """Whether the start of the capture is still remembered."""
        self._at_port: dict[tuple[ServerName, EvidenceKind, ServerName | None], LifeSigns] = {}
        self._raft_from: dict[tuple[ServerName, ServerName | None], LifeSigns] = {}
        self.files = files = observations.files
        """If several files are merged: the times of the first and the latest packet of each."""
        drops = LifeSigns([observations.drops], end.time_ns)
        is_rotation = partial(may_be_rotation, self._links, observations, self)
        boundaries = file_boundaries(files, end.time_ns, is_rotation) if files else NONE
        self.file_starts = LifeSigns([boundaries.starts], end.time_ns)
        self.file_ends = LifeSigns([boundaries.ends], end.time_ns)
        """The times at which one of several files ended before the others, and took its connections with it."""
        self.has_boundaries = bool(boundaries.starts.edges or boundaries.ends.edges)
        self.has_drops = bool(observations.drops.edges or boundaries.breaks.edges)
        self.drops = drops | LifeSigns([boundaries.breaks], end.time_ns) if files else drops
        """The times at which the capture itself dropped packets, or none of its files was being recorded."""

    def hosts(self, name: ServerName) -> Collection[str]:
        """Return the hosts of a server. A server that is known only as a destination is named after its host."""
        return self.directory.hosts(name)

    def links(self, name: ServerName) -> Sequence[RaftLink]:
        """Return the Raft links from and to a server."""
        return self._links.get(name, ())

    def is_complete(self, first: Place, last: Place) -> bool:
        """Whether two packets are in the same file, and the capture reported no drops between them."""
        return first.file == last.file and not self.drops.within(first.time_ns, last.time_ns)

    @cached_property
    def capture_points(self) -> dict[int, set[ServerName]]:
        """The servers at which each of several files may have been taken: those that take part in all its exchanges."""
        found: dict[int, set[ServerName]] = {}
        for client, address, route in self._observations.all_routes() if self.files else ():
            if (listener := self.directory.at(address)) is not None and self._is_exchange(route):
                ends = {self.directory.on(client), listener}
                for file in (route.files or set()) & self.files.keys():
                    found[file] = found.get(file, ends) & ends
        return found

    def packets(self, name: ServerName) -> LifeSigns:
        """Return the times at which a server's host sent any TCP packet."""
        return self._of_hosts(self.hosts(name))

    def packets_of_others(self, names: Iterable[ServerName]) -> LifeSigns:
        """Return the times at which any host sent a packet, excluding the hosts of the given servers."""
        return self._of_hosts(self._observations.hosts.keys() - {host for name in names for host in self.hosts(name)})

    @cached_property
    def packets_by_host(self) -> list[tuple[ServerName, LifeSigns]]:
        """Each host that sent a TCP packet, named after its server if it has one, and the times of its packets."""
        return [(self.directory.on(host), self._of_hosts([host])) for host in self._observations.hosts]

    def requests_from_undialled(self) -> Iterator[tuple[str, ServerName, LifeSigns]]:
        """Yield the hosts to which nobody connects on a cluster port, with the server that they sent to, and when."""
        routes = self._observations.routes
        dialled = {split(address)[0] for address in routes if self.directory.at(address) is not None}
        for listener, clients in self._ports:
            for host in clients.keys() - dialled:
                yield host, listener, self._signs([clients[host]], "sent")

    def raft_from(self, name: ServerName, receiver: ServerName | None = None) -> LifeSigns:
        """Return the times at which a server sent Raft traffic, optionally only to one receiver."""
        if (name, receiver) not in self._raft_from:
            links = (link for link in self.links(name) if link.sender == name and receiver in (None, link.receiver))
            self._raft_from[name, receiver] = self._raft(links)
        return self._raft_from[name, receiver]

    def raft_to(self, name: ServerName) -> LifeSigns:
        """Return the times at which Raft traffic was sent to a server."""
        return self._raft(link for link in self.links(name) if link.receiver == name)

    def reached(self, name: ServerName) -> LifeSigns:
        """Return the times at which a server accepted a connection or was sent a request.

        Its own messages may come from an address that nobody dials, so only these end an outage of its address.
        """
        return self.at_port(name, "accepted") | self.raft_to(name)

    def at_port(self, name: ServerName, evidence_kind: EvidenceKind, client: ServerName | None = None) -> LifeSigns:
        """Return the times at which connections to a server's port showed activity of the kind `evidence_kind`.

        Both Raft and non-Raft connections count. If `client` is given, only connections from that server count.
        """
        if (name, evidence_kind, client) not in self._at_port:
            self._at_port[name, evidence_kind, client] = self._signs(self.routes(name, client), evidence_kind)
        return self._at_port[name, evidence_kind, client]

    def was_interrupted(self, name: ServerName, first_ns: int, last_ns: int) -> bool:
        """Whether one of a server's outgoing connections to a Raft peer lost packets while it seemed idle in a period.

        The host of a hung process responds to keep-alives, and has nothing to retransmit. A firewall or a parallel
        link can drop only the connection that carries a server's responses, while the requests arrive on another.
        """
        last_ns = min(last_ns, self.end.time_ns - IN_FLIGHT_NS)
        peers = {link.receiver for link in self.links(name) if link.sender == name}
        return any(self.at_port(peer, "interrupted", name).within(first_ns, last_ns) for peer in peers)

    def requests_from(self, name: ServerName) -> LifeSigns:
        """Return the times at which a server's host sent data to any cluster port, as a Raft peer or as a client."""
        if isinstance(name, str) and name not in self.directory.by_host.values():  # it is known only as a destination
            return self.opened_from(name, "sent")
        return self._signs((route for client, _, route in self.contacts if client == name), "sent")

    def from_second_addresses(self) -> LifeSigns:
        """Return the times at which payload came from hosts without a listener, if a traced process is multi-homed.

        Its peers are then probably multi-homed too, and may respond from addresses that cannot be attributed to them.
        """
        own = {host for _, event in self.lifecycle if len(event.hosts) > 1 for host in event.hosts}
        requests = (sent for host, _, sent in self.requests_from_undialled() if host not in own) if own else ()
        return reduce(or_, requests, self._of_hosts(()))

    def process(self, name: ServerName) -> LifeSigns:
        """Return the times at which a server's process held a connection, and so existed, even if it was idle."""
        opened = self._signs((link.connections for link in self.links(name) if link.sender == name), "held")
        return opened | self.at_port(name, "lived")

    def routes(self, name: ServerName, client: ServerName | None = None) -> list[Connections]:
        """Return the connections to a server's port, from any host or from one server."""
        wanted = None if client is None else self.hosts(client)
        found = (self._observations.routes.get(address, {}) for address in self.directory.addresses(name))
        return [route for clients in found for host, route in clients.items() if wanted is None or host in wanted]

    @cached_property
    def clients(self) -> list[tuple[ServerName, ServerActivity]]:
        """The decodable activity of each server's dqlite clients."""
        observed = self._observations.clients.servers.items()
        return [(name, clients) for address, clients in observed if (name := self.directory.at(address)) is not None]

    @property
    def writes(self) -> LifeSigns:
        """The times at which a client write succeeded on any server."""
        return LifeSigns((clients.written.timeline() for _, clients in self.clients), self.end.time_ns)

    def fresh_responses(self, name: ServerName, client: ServerName) -> LifeSigns:
        """Return the times at which a server sent data to a client, without the segments that may predate the capture.

        The retransmission of such a segment looks new, and stays the only payload of its stream until it arrives.
        """
        unproven = (found for found in self._observations.clients.preexisting if not found.is_acknowledged)
        leftovers = {found.served.last_ns for found in unproven}
        served = (timeline for route in self.routes(name, client) for timeline in route.timelines("served"))
        fresh = (timeline for timeline in served if timeline.edges and timeline.edges[0].time_ns not in leftovers)
        return LifeSigns(fresh, self.end.time_ns)

    def idle_clients(self, name: ServerName, until: Place) -> list[Endpoint]:
        """Return a server's clients that connected before the capture began and sent nothing up to `until`."""
        addresses = self.directory.addresses(name)
        return sorted(
            connection.client
            for connection in self._observations.clients.preexisting
            if str(connection.server) in addresses
            and (connection.end is None or connection.end.place > until)
            and not connection.sent.timeline().last_until(until.time_ns)
        )

    def encrypted_requests(self) -> Iterator[tuple[ServerName, ObservedConnection, Place]]:
        """Yield the TLS connections to each server that seem to carry SQL statements, with their latest request."""
        for connection, asked in self._observations.clients.encrypted.items():
            if connection.server.port in self.directory.ports and (name := self.directory.at(str(connection.server))):
                yield name, connection, asked

    def encrypted_waits(self, name: ServerName) -> list[tuple[int, int]]:
        """Return when slow statements to a server were sent in TLS, and when they were answered. Needs host facts."""
        slow = self._observations.clients.statement_waits.slow
        return [(first, last) for found, first, last in slow if self.directory.at(str(found.server)) == name]

    def sent_large(self, name: ServerName) -> LifeSigns:
        """Return the times at which a server sent TLS records that may hold a log entry."""
        large = self._observations.clients.large
        return LifeSigns((large[host].timeline() for host in self.hosts(name) if host in large), self.end.time_ns)

    def is_stray(self, name: ServerName) -> bool:
        """Whether a server sends from an address that no member connects to or lists, as after a move or behind NAT."""
        links = self.links(name)
        if not links or any(link.receiver == name for link in links):
            return False
        return all(listener != name for _, listener, _ in self.contacts) and not self.is_listed(name)

    def unattributed(self, name: ServerName) -> list[RaftLink]:
        """Return the busy Raft links from stray senders to a server."""
        links = (link for link in self.links(name) if link.receiver == name and self.is_stray(link.sender))
        return [link for link in links if self.raft_from(link.sender, name).sustained_from(self.since_ns, PAUSE_NS)]

    def round_trips(self, sender: ServerName, receiver: ServerName) -> Spread | None:
        """Return the TCP round-trip times in seconds of the Raft connections from one server to another."""
        merged = Histogram()
        for link in self.links(sender):
            for histogram in link.connections.round_trips() if link[:2] == (sender, receiver) else ():
                merged.merge(histogram)
        return merged.spread(1e9)

    def claims(self, host: str) -> list[Claim]:
        """Return the packets that tied a host's IP address to a MAC address, oldest first."""
        claims = self._observations.hardware.claims.get(host, ())
        return [claim for claim in claims if claim.place.time_ns <= self.end.time_ns]

    def source_claims(self, host: str) -> list[Claim]:
        """Like `claims`, for the MAC addresses from which a host on the local link opened connections."""
        claims = self._observations.sources.claims.get(host, ())
        return [claim for claim in claims if claim.place.time_ns <= self.end.time_ns]

    def hosts_at(self, mac: str) -> list[str]:
        """Return the addresses that were last tied to a MAC address."""
        known = (*self._observations.hardware.claims.items(), *self._observations.sources.claims.items())
        return list(dict.fromkeys(host for host, claims in known if claims[-1].mac == mac))

    def confirmed_ns(self, host: str) -> int:
        """Return when a host last used an address for a SYN, ARP or neighbour discovery; 0 if it never did."""
        return self._observations.hardware.confirmed_ns.get(host, 0)

    def is_disowned(self, host: str) -> bool:
        """Whether the former holder of an address sends unanswered neighbour requests for it."""
        return self.confirmed_ns(host) < self._observations.hardware.disowned_ns.get(host, 0)

    def has_foreign_resets(self, address: str) -> bool:
        """Whether the resets from an address have another TTL than the packets of its host."""
        return self._observations.deliveries.has_foreign_resets(split(address)[0], port_number(address) or 0)

    def may_have_gateway_resets(self, address: str) -> bool:
        """Whether the resets from an address seem to originate at the router that leads to another member."""
        host, port = split(address)[0], port_number(address) or 0
        members = (member for listed in self.member_lists for member in listed.members)
        peers = {*self.directory.by_host, *(peer for member in members for peer in hosts_of(member))}
        return self._observations.deliveries.may_have_gateway_resets(host, port, peers - {host})

    def ignored_by(self, name: ServerName, since_ns: int, until_ns: int) -> list[ServerName]:
        """Return the servers and hosts whose neighbour replies had no effect on a server's host in a period."""
        requests = self._observations.neighbours
        targets = (target for host in self.hosts(name) for target in requests.ignored_by(host, since_ns, until_ns))
        return [peer for peer in dict.fromkeys(map(self.directory.on, targets)) if peer != name]

    def opened_from(self, host: str, evidence_kind: EvidenceKind, *besides: ServerName) -> LifeSigns:
        """Like `at_port`, for the connections from one address to the cluster's ports, except those of `besides`."""
        routes = (clients[host] for listener, clients in self._ports if host in clients and listener not in besides)
        return self._signs(routes, evidence_kind)

    def first_opened_ns(self, host: str) -> int:
        """Return when an address first connected to the cluster: 0 if before the capture, and `NEVER_NS` if never."""
        return min((clients[host].first_opened_ns for _, clients in self._ports if host in clients), default=NEVER_NS)

    def opened_to(self, host: str, evidence_kind: EvidenceKind) -> LifeSigns:
        """Like `at_port`, for the connections to one address, whichever server it belongs to."""
        ports = (self._observations.routes.get(str(Endpoint(host, port)), {}) for port in self.directory.ports)
        return self._signs((route for clients in ports for route in clients.values()), evidence_kind)

    def packets_from(self, host: str) -> LifeSigns:
        """Return the times at which one address sent any TCP packet."""
        return self._of_hosts([host])

    def is_traced(self, name: ServerName) -> bool:
        """Whether `--process` recorded a server's system calls."""
        return any(server == name for server, _ in self.lifecycle)

    def is_listed(self, name: ServerName) -> bool:
        """Whether a member list has one of a server's IP addresses. A server keeps its DNS name when it moves."""
        members = (member for listed in self.member_lists for member in listed.members)
        return any(host in self.hosts(name) and is_literal(host) for member in members for host in hosts_of(member))

    @cached_property
    def member_lists(self) -> list[MemberList]:
        """The member list that the user supplied, followed by the lists that servers have sent so far."""
        supplied, end = self._observations.supplied_members, self.end.time_ns
        sent = [listed for listed in self._observations.member_lists if listed.place and listed.place.time_ns <= end]
        return sent if supplied is None else [supplied, *sent]

    @cached_property
    def contacts(self) -> list[tuple[ServerName, ServerName, Connections]]:
        """Every route from a server's host to a port of the cluster, with the servers at both ends."""
        # A port may have thousands of clients, and a cluster has few hosts.
        members = self.directory.by_host.items()
        found = ((name, to, clients[host]) for to, clients in self._ports for host, name in members if host in clients)
        return [contact for contact in found if contact[0] != contact[1]]

    @cached_property
    def visits(self) -> list[tuple[ServerName, ServerName, Connections]]:
        """Like `contacts`, but from any host. A host without a known server is named by its address."""
        return [(self.directory.on(host), to, route) for to, clients in self._ports for host, route in clients.items()]

    @cached_property
    def _ports(self) -> list[tuple[ServerName, dict[str, Connections]]]:
        """The listener of each address with a port of the cluster, and the routes to it by client host."""
        routes = self._observations.routes.items()
        return [(name, clients) for address, clients in routes if (name := self.directory.at(address)) is not None]

    @cached_property
    def lifecycle(self) -> list[tuple[ServerName, ProcessEvent]]:
        """The starts and exits of traced processes that are servers of this cluster."""
        events = (event for event in self._observations.lifecycle if event.place.time_ns <= self.end.time_ns)
        known = self.directory.by_host
        named = ((next((known[host] for host in event.hosts if host in known), None), event) for event in events)
        return [(name, event) for name, event in named if name is not None]

    @cached_property
    def vantage(self) -> ServerName | None:
        """The server at which the capture was taken; None if it was taken elsewhere, or if that is unknown."""
        followed = {name for name, _ in self.lifecycle}
        if followed:
            return followed.pop() if len(followed) == 1 else None
        # A switch floods the packets for an unreachable host to all ports, so exchanges outrank unanswered attempts.
        common = _common_ends(contact for contact in self.contacts if self._is_exchange(contact[2]))
        if common is None or len(common) > 1:
            common = _common_ends(self.contacts)
        if common is None or len(common) != 1:
            return None
        name = common.pop()
        return None if self._shows_refusal_without(name) else name

    def _is_exchange(self, route: Connections) -> bool:
        """Whether both ends of a route took part. TCP keeps sending new data only while it is acknowledged."""
        return bool(route.timelines("accepted") or route.timelines("refused")) or self._signs([route], "sent").recurs()

    def _shows_refusal_without(self, name: ServerName) -> bool:
        """Whether a refused connection was captured between two members other than `name`.

        Such a reset is visible only on the two hosts involved.
        """
        own = self.hosts(name)
        ours = {
            host: clients
            for address, clients in self._observations.routes.items()
            for host, port in [split(address)]
            if int(port) in self.directory.ports and host not in own
        }
        routes = (clients[host] for listener, clients in ours.items() for host in (ours.keys() & clients) - {listener})
        return self._signs(routes, "refused").last_until(self.end.time_ns) is not None

    def _raft(self, links: Iterable[RaftLink]) -> LifeSigns:
        """Return the times at which links were in use, which includes the pauses between heartbeats."""
        timelines = (timeline for link in links for timeline in link.connections.timelines("sent"))
        return LifeSigns((timeline.joined(self.timing.pause_ns) for timeline in timelines), self.end.time_ns)

    def _of_hosts(self, hosts: Iterable[str]) -> LifeSigns:
        known = self._observations.hosts
        return LifeSigns((known[host].timeline() for host in hosts if host in known), self.end.time_ns)

    def _signs(self, groups: Iterable[Connections], evidence_kind: EvidenceKind) -> LifeSigns:
        return LifeSigns(
            (timeline for group in groups for timeline in group.timelines(evidence_kind)), self.end.time_ns
        )


def _common_ends(contacts: Iterable[tuple[ServerName, ServerName, Connections]]) -> set[ServerName] | None:
    """Return the servers that are an end of every route; None if there is no route."""
    common: set[ServerName] | None = None
    for client, listener, _ in contacts:
        common = {client, listener} if common is None else common & {client, listener}
        if not common:
            break
    return common
