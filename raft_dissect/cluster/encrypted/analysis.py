"""The facts about one cluster whose Raft messages cannot be read."""

from __future__ import annotations

from functools import partial
from operator import attrgetter
from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.encrypted.backlogs import backlogs, finished, uneven_seconds
from raft_dissect.cluster.facts import ClusterFacts, Leaderless, Leadership, LeaderUnknown, ServerFact, Silence
from raft_dissect.cluster.leadership.timeouts import DQLITE, from_heartbeat
from raft_dissect.cluster.network.evidence import Evidence, RaftLink, topology
from raft_dissect.cluster.servers.directory import Directory
from raft_dissect.cluster.state.backoff import reconnected_ns
from raft_dissect.cluster.state.conclusions import concluded
from raft_dissect.cluster.state.quorum import USUAL_VOTERS
from raft_dissect.cluster.state.writes import with_estimated_writes
from raft_dissect.cluster.timing import SLOWEST, Timing, timing
from raft_dissect.observed.activity import PAUSE_NS
from raft_dissect.observed.life_signs import LifeSigns
from raft_dissect.tls.estimates.estimates import heartbeat, leaders
from raft_dissect.util.addresses import split
from raft_dissect.values import Endpoint, Place

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from raft_dissect.cluster.encrypted.discovery import EncryptedClusters
    from raft_dissect.cluster.facts import Backlog, LeaderlessEnd, ServerName, Unreached
    from raft_dissect.cluster.inspected import Inspected
    from raft_dissect.observed.observations import Observations
    from raft_dissect.observed.saturation import BulkTransfer
    from raft_dissect.tls.estimates.links import EncryptedLink
    from raft_dissect.tls.estimates.traffic import EncryptedTraffic

_MIN_REQUESTS = 3
"""Minimum number of unanswered requests for a follower to count as silent."""


class EncryptedAnalysis:
    """The counterpart of `Analysis` for encrypted traffic. Servers are named by host, and every term is 0."""

    def __init__(self, clusters: EncryptedClusters, observations: Observations) -> None:
        self._clusters = clusters
        self._observations = observations
        self.hosts: set[str] = set()
        self.first_hosts: frozenset[str] = frozenset()
        """The hosts that the cluster was recognized by, without those that they merely connect to."""
        self.ports: set[int] = set()
        self.directory = Directory()
        self.inspected: Inspected | None = None
        self._links: list[EncryptedLink] = []
        self._transfers: list[Backlog] = []
        self.is_confirmed = False
        self._interval_ns: int | None = None
        self._timeout_seconds = DQLITE

    def update(
        self,
        hosts: set[str],
        ports: set[int],
        traffic: EncryptedTraffic | None,
        transfers: Sequence[tuple[int, Backlog]],
        *,
        is_confirmed: bool,
    ) -> None:
        """Set the cluster's current hosts and ports, and the bulk `transfers` found in the capture."""
        self.hosts, self.ports, self.is_confirmed = hosts, ports, is_confirmed
        self.first_hosts = frozenset(hosts)
        links = () if traffic is None else traffic.attributed()
        self._links = [link for link in links if link.sender in hosts and link.receiver.port in ports]
        self._interval_ns, _ = heartbeat(self._links)
        self._timeout_seconds = DQLITE if self._interval_ns is None else from_heartbeat(self._interval_ns / 1e9).seconds
        self.hosts |= {link.receiver.host for link in self._links}
        self.hosts -= {link.sender for link in self._links if link.candidates}
        # Where a leader has enough followers, an upload to yet another host is more likely an image than a snapshot.
        own = (found for port, found in transfers if port in ports and found.leader in hosts)
        self._transfers = [found for found in own if found.follower in hosts or len(hosts) < USUAL_VOTERS]
        self.hosts |= {str(found.follower) for found in self._transfers}
        if not is_confirmed:  # without Raft traffic, leader discovery requests reveal the other members
            routes = self._observations.all_routes()
            self.hosts |= {split(to)[0] for client, to, _ in routes if client in hosts and int(split(to)[1]) in ports}
        self.directory = _directory(self.hosts, ports, self._links)

    def evidence(self, end_ns: int) -> Evidence:
        """Return the observations of this cluster up to the given time, in nanoseconds since the epoch."""
        links = (RaftLink(link.sender, link.receiver.host, link.connections) for link in self._links)
        return Evidence(
            self._observations,
            topology(links, self.directory),
            Place(end_ns, 0),
            self._timing,
            self._is_bulk,
            partial(self._finished, end_ns),
        )

    def facts(self, end_ns: int, *, since_ns: int | None = None) -> ClusterFacts:
        """Return the facts at `end_ns`. With `since_ns`, faults that ended long before that time may be omitted."""
        evidence = self.evidence(end_ns)
        leaderships = self._prolonged(tuple(self._leaderships(end_ns)), evidence.end)
        tried = partial(self.directory.tried, self._observations)
        unreached = self._unreached(tried)
        first_ns = self._observations.first_ns or min((lost.place.time_ns for lost in unreached), default=end_ns)
        gaps = list(_gaps(leaderships, Place(first_ns, 0), evidence.end))
        certain = [gap for gap in gaps if self._is_certain(gap, leaderships, evidence)]
        facts = ClusterFacts(
            servers=tuple(self._server(host, leaderships, evidence) for host in sorted(self.hosts)),
            leaders=leaderships,
            leaderless=tuple(certain),
            leader_unknown=tuple(self._unknown(gap) for gap in gaps if gap not in certain),
            silences=tuple(sorted(self._silences(evidence), key=lambda silence: silence.place)),
            unreached=unreached,
            unresolved=self._clusters.reach.unresolved(tried),
            from_outside=self._clusters.reach.from_outside(tried),
            backlogs=tuple(self._backlogs(leaderships, evidence)),
            end=evidence.end,
            election_timeout_seconds=self._timeout_seconds,
            estimated=True,
            confirmed=self.is_confirmed,
        )
        facts = with_estimated_writes(facts, evidence, self._links, self._uneven_seconds(facts, evidence))
        return concluded(facts, evidence, gaps, self.inspected, since_ns)

    def _unreached(self, tried: Callable[[str, int | None], ServerName | None]) -> tuple[Unreached, ...]:
        """Return the failed attempts. A rejection shows its receiver's firewall, whichever member behind NAT sent."""
        reach = self._clusters.reach
        shared = {(link.sender, link.receiver.host) for link in self._links if link.candidates}
        rejected = (lost for name in {to for _, to in shared} for lost in reach.rejected_by(name, tried))
        found = (*reach.facts(tried), *(lost for lost in rejected if lost[:2] in shared))
        return tuple(sorted(found, key=attrgetter("place")))

    @property
    def _timing(self) -> Timing:
        return timing(self._timeout_seconds)

    def _is_bulk(self, sender: ServerName, receiver: ServerName) -> bool:
        """Whether a long message is in transit. A record that happens to start a segment looks like a new message."""
        if any((transfer.leader, transfer.follower) == (sender, receiver) for transfer in self._transfers):
            return True
        links = (link for link in self._links if (link.sender, link.receiver.host) == (sender, receiver))
        return any(link.last.time_ns - link.last_turn_ns > self._timing.following_ns for link in links)

    def _finished(self, end_ns: int, leader: ServerName) -> Iterator[tuple[ServerName, BulkTransfer]]:
        links = [link for link in self._links if link.sender == leader]
        return ((link.receiver.host, transfer) for link in links for transfer in finished(link, links, end_ns))

    def _leaderships(self, end_ns: int) -> Iterator[Leadership]:
        for leader in leaders(self._links, self._interval_ns) if self.is_confirmed else ():
            is_current = end_ns - leader.last.time_ns <= self._timing.following_ns
            yield Leadership(
                0, leader.leader.host, leader.first, leader.last, "capture_end" if is_current else "unknown"
            )

    def _prolonged(self, leaderships: tuple[Leadership, ...], end: Place) -> tuple[Leadership, ...]:
        """Extend the last leadership to cover a bulk transfer, during which a sole follower gets no heartbeats."""
        if not self._transfers or any(leadership.ended_by == "capture_end" for leadership in leaderships):
            return leaderships
        transfer = self._transfers[0]
        if not leaderships:
            return (Leadership(0, transfer.leader, transfer.place, end, "capture_end"),)
        if leaderships[-1].leader != transfer.leader:
            return leaderships
        return (*leaderships[:-1], leaderships[-1]._replace(last=end, ended_by="capture_end"))

    def _server(self, host: str, leaderships: Sequence[Leadership], evidence: Evidence) -> ServerFact:
        links = [link for link in self._links if link.sender == host]
        first, last = (
            min((link.first for link in links), default=None),
            max((link.last for link in links), default=None),
        )
        if any(found.ended_by == "capture_end" and found.leader != host for found in leaderships):
            # Requests from a server that does not lead are pre-votes, not signs of following.
            last = self._responses(host, evidence).last_until(evidence.end.time_ns) or (
                None if first is None else Place(0, 0)
            )
        for transfer in self._transfers:
            if transfer.leader == host:
                first, last = first or transfer.place, evidence.end
        addresses = tuple(self.directory.addresses(host)) if not links or evidence.routes(host) else ()
        return ServerFact(host, addresses, (), "unknown", "", first, last, host=links[0].source if links else host)

    def _responses(self, host: str, evidence: Evidence) -> LifeSigns:
        """Return the times at which a follower responded.

        Responses from a shared NAT address count only if it has an active connection for every follower that sends
        from no address of its own. Just after an election, some of those are not its candidates yet.
        """
        links = [link for link in self._links if link.sender == host]
        shared = [link for link in self._links if host in link.candidates]
        recently_ns = evidence.end.time_ns - self._timing.following_ns
        in_use = sum(connection.sent.last_ns >= recently_ns for link in shared for connection in link.connections.open)
        if in_use >= len({link.receiver.host for link in self._links} - {link.sender for link in self._links}):
            links += shared
        return LifeSigns(
            (link.responses.timeline().joined(self._timing.pause_ns) for link in links), evidence.end.time_ns
        )

    def _responding(self, leader: ServerName, evidence: Evidence) -> list[EncryptedLink]:
        """Return the links to the followers that still respond to a leader."""
        recently_ns = evidence.end.time_ns - self._timing.following_ns
        links = (link for link in self._links if link.sender == leader)
        return [link for link in links if self._responses(link.receiver.host, evidence).first_from(recently_ns)]

    def _uneven_seconds(self, facts: ClusterFacts, evidence: Evidence) -> int:
        if facts.current_leader is None or facts.backlogs:
            return 0
        return uneven_seconds(self._responding(facts.current_leader.leader, evidence), evidence.end.time_ns)

    def _backlogs(self, leaderships: Sequence[Leadership], evidence: Evidence) -> Iterator[Backlog]:
        end_ns = evidence.end.time_ns
        for leader in (found.leader for found in leaderships if found.ended_by == "capture_end"):
            links = [link for link in self._links if link.sender == leader]
            responding = self._responding(leader, evidence)
            saturated = [transfer for transfer in self._transfers if transfer.leader == leader]
            for backlog in backlogs(links, responding, saturated, end_ns):
                is_counted = evidence.writes.last_until(backlog.place.time_ns - thresholds.TOGETHER_NS) is None
                writes = sum(clients.writes for name, clients in evidence.clients if name == leader)
                yield backlog._replace(writes=writes) if writes and is_counted else backlog

    def _is_certain(self, gap: Leaderless, leaderships: Sequence[Leadership], evidence: Evidence) -> bool:
        """Whether the cluster was really leaderless during a gap between two leaderships.

        If only one follower is visible, it may simply have missed the heartbeats.
        """
        if gap.begins or gap.ended_by == "capture_end":
            return False
        if gap.ended_by == "elected":
            is_long = gap.last.time_ns - gap.first.time_ns > self._timing.election_ns
            was_isolated = is_long and reconnected_ns(gap.first, evidence)
            return not was_isolated and not _may_be_handover(gap, leaderships, evidence)
        leader = next(found.leader for found in leaderships if found.first == gap.last)
        inside = gap.first.time_ns + self._timing.pause_ns, gap.last.time_ns - thresholds.IN_FLIGHT_NS
        followers = sum(link.sender == leader for link in self._links)
        is_complete = evidence.drops.within(gap.first.time_ns, gap.last.time_ns) is None
        return followers > 1 and is_complete and evidence.packets_of_others(()).within(*inside) is not None

    def _unknown(self, gap: Leaderless) -> LeaderUnknown:
        """A longer capture does not help an inspected host without Raft traffic, but another member may."""
        is_midway = gap.begins and (self.is_confirmed or self.inspected is None)
        return LeaderUnknown(gap.first, gap.last, "begun_midway" if is_midway else "one_place")

    def _silences(self, evidence: Evidence) -> Iterator[Silence]:
        """Yield the periods in which a leader kept sending requests to a follower that sent no response."""
        unattributed = {host for link in self._links for host in link.candidates}
        for link in (link for link in self._links if link.receiver.host not in unattributed):
            follower = link.receiver.host
            responses = self._responses(follower, evidence)
            for run in link.leading():
                is_bulk = run is link.runs[-1] and self._is_bulk(link.sender, follower)
                for gap in responses.gaps(run.first.time_ns, run.last.time_ns) if run.turns >= _MIN_REQUESTS else ():
                    since_ns = max(run.first, gap.since or run.first).time_ns
                    sent_ns = min(run.last, gap.until or run.last).time_ns
                    if sent_ns - since_ns >= self._timing.hung_ns and not is_bulk:
                        # The links of a file may have been read beyond the time of this poll.
                        seconds = ((gap.until or min(run.last, evidence.end)).time_ns - since_ns) / 1e9
                        shown = Place(since_ns, (gap.since or run.first).frame, run.first.file)
                        yield Silence(follower, link.sender, 0, seconds, shown, gap.until, since_ns)


def _may_be_handover(gap: Leaderless, leaderships: Sequence[Leadership], evidence: Evidence) -> bool:
    """Whether a leader closed its connections as its successor began, after a pause that slow timers explain."""
    is_slow = evidence.timing.pause_ns > timing(DQLITE).pause_ns
    if not is_slow or gap.last.time_ns - gap.first.time_ns > timing(SLOWEST).pause_ns:
        return False
    former = next(found.leader for found in leaderships if found.last == gap.first)
    moment = gap.last.time_ns - thresholds.TOGETHER_NS, gap.last.time_ns + thresholds.TOGETHER_NS
    return any(link.connections.ended_within(*moment) for link in evidence.links(former) if link.sender == former)


def _directory(hosts: set[str], ports: set[int], links: Sequence[EncryptedLink]) -> Directory:
    """Bind each host to the server of that name. A server that receives no link is assumed to use the lowest port."""
    directory = Directory()
    listening = {host: Endpoint(host, min(ports)) for host in hosts if ports}
    listening |= {link.receiver.host: link.receiver for link in reversed(links)}
    for host in hosts:
        directory.sends(host, host)
        if host in listening:
            directory.listens(host, str(listening[host]))
    for link in links:
        if not link.candidates:
            directory.sends(link.sender, link.source)
    return directory


def _gaps(leaderships: Sequence[Leadership], start: Place, end: Place) -> Iterator[Leaderless]:
    """Yield the periods in which no requests from any leader were seen."""
    last_seen, before = start, None
    for leadership in leaderships:
        if leadership.first.time_ns - last_seen.time_ns > PAUSE_NS:
            ended_by: LeaderlessEnd = "returned" if before == leadership.leader else "elected"
            yield Leaderless(last_seen, leadership.first, "heartbeats_absent", ended_by, begins=before is None)
        if leadership.last >= last_seen:
            last_seen, before = leadership.last, leadership.leader
    if not any(leadership.ended_by == "capture_end" for leadership in leaderships):
        yield Leaderless(last_seen, end, "unknown", "capture_end", begins=before is None)
