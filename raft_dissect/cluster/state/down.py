"""Observe the episodes in which a server refused connections, closed all its connections, or exited."""

from __future__ import annotations

from bisect import bisect_left
from functools import cached_property
from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.state.causes import Episode, attempts
from raft_dissect.cluster.state.observable import may_be_local
from raft_dissect.cluster.state.quorum import quorum
from raft_dissect.cluster.state.sessions import between_refusals, with_unseen_exits
from raft_dissect.cluster.timing import SLOWEST, timing
from raft_dissect.util.addresses import is_loopback

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName, Unreached
    from raft_dissect.cluster.network.evidence import Evidence, RaftLink
    from raft_dissect.observed.life_signs import LifeSigns, SilentPeriod
    from raft_dissect.values import Place

_REFUSED = attempts("port refused")
_SAME_MOMENT_NS = 10_000_000
"""When a process exits, all its connections close within this time."""


def stopped(facts: ClusterFacts, name: ServerName, evidence: Evidence, since_ns: int) -> list[Episode]:
    """Return the episodes in which a server seemed stopped. Those that ended before `since_ns` may be omitted."""
    exits = list(_exits(facts, name, evidence))
    traced = None if exits else next((event for server, event in evidence.lifecycle if server == name), None)
    if traced is not None and traced.kind != "started":
        return []  # a traced process is running until its exit is recorded
    if len(between := between_refusals(name, exits, evidence)) > len(exits):
        return with_unseen_exits(between, evidence)
    server = _Server(facts, name, evidence, since_ns)
    # Several kinds of evidence may show one outage. The later ones here are stronger, and take precedence.
    episodes = (*server.disconnected(), *server.refusing_others(), *server.refusing())
    found = {episode.begun: episode for episode in {episode.ended: episode for episode in episodes}.values()}
    inferred = [
        episode.observing("port reset") if server.was_reset(episode.begun, episode.ended) else episode
        for episode in found.values()
        if not any(known.overlaps(episode.begun, episode.ended or evidence.end) for known in exits)
        and (traced is None or episode.begun < traced.place)
    ]
    inferred = [found.observing("raft answered") if _kept_leading(found, facts) else found for found in inferred]
    inferred = [found.observing("process answered") if _kept_sockets(found, facts) else found for found in inferred]
    return with_unseen_exits(sorted([*exits, *inferred], key=lambda episode: episode.begun), evidence)


def _kept_sockets(episode: Episode, facts: ClusterFacts) -> bool:
    """Whether refusals began while the server's firewall was known to reset connections that it still had."""
    resets = (fault for fault in facts.link_faults if fault.is_reset and fault.receiver == episode.server)
    return episode.evidence == "refused" and any(fault.place <= episode.begun <= fault.last for fault in resets)


def _kept_leading(episode: Episode, facts: ClusterFacts) -> bool:
    """Whether a server led the same term before and after an outage. Only a sole voter does so after a restart."""
    before = facts.leader_at(episode.begun) if episode.ended and not facts.estimated else None
    if before is None or before.leader != episode.server or before.first >= episode.begun:
        return False
    members, resumed_ns = quorum(facts, episode.begun), (episode.ended or episode.begun).time_ns
    is_resumed = before.last.time_ns > resumed_ns + thresholds.IN_FLIGHT_NS
    return is_resumed and members.is_known and len(members.voters) > 1


def closed_port(name: ServerName, evidence: Evidence) -> Place | None:
    """Return the refusal since which a server has accepted no connection, although its process keeps sending."""
    end_ns, refused = evidence.end.time_ns, evidence.at_port(name, "refused")
    last_sent = refused.last_until(end_ns) and evidence.raft_from(name).last_until(end_ns)
    # A server that no leader reaches sends only once per election timeout. An exit would have closed its connections.
    if last_sent is None or end_ns - last_sent.time_ns > evidence.timing.campaign_ns:
        return None
    held = (found for link in evidence.links(name) if link.sender == name for found in link.connections.open)
    used = (found for found in held if found.sent.last_ns >= last_sent.time_ns)
    if not any(found.end is None or found.end.place.time_ns > end_ns for found in used):
        return None
    accepted = evidence.at_port(name, "accepted").last_until(end_ns)
    first = refused.first_from(evidence.since_ns if accepted is None else accepted.time_ns)
    if first is not None:
        # A server that has just started may send before it listens.
        gaps = evidence.process(name).gaps(first.time_ns + thresholds.TOGETHER_NS, last_sent.time_ns - 1)
        started = max((gap.until for gap in gaps if gap.until is not None), default=None)
        first = first if started is None else refused.first_from(started.time_ns + thresholds.STARTING_NS)
    return first if first and refused.within(first.time_ns + thresholds.BLOCKED_NS, last_sent.time_ns) else None


def keeps_connection(name: ServerName, refusal: Place, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether a connection that a server's host had opened to a peer before a refusal is still in use.

    Inside TLS, such a connection is recognized as the server's own only after several messages.
    """
    own, peers = {*evidence.hosts(name)}, [server.name for server in facts.servers if server.name != name]
    if any(own.intersection(evidence.hosts(peer)) for peer in peers):
        return False  # on a shared host, the connections may be those of another server
    after_ns = refusal.time_ns + thresholds.IN_FLIGHT_NS
    # An exit would have reset the connection, whichever side used it.
    return any(
        held.is_established
        and (held.accepted or refusal) <= refusal
        and max(held.sent.last_ns, held.served.last_ns) > after_ns
        for peer in peers
        for route in evidence.routes(peer, name)
        for held in route.open
    )


def may_have_lost_address(name: ServerName, evidence: Evidence) -> bool:
    """Whether another host may be refusing the connections to a server that keeps sending from a second address.

    System calls show no MAC addresses. A surviving connection to the address ties it to the server.
    """
    inbound = (found for link in evidence.links(name) if link.receiver == name for found in link.connections.open)
    is_tied = evidence.sees_tcp or any(found.end is None for found in inbound)
    return evidence.directory.is_multihomed(name) and not is_tied


def _exits(facts: ClusterFacts, name: ServerName, evidence: Evidence) -> Iterator[Episode]:
    """Yield the outages of a traced process. Each lasts from an exit until the server has connections again."""
    own = [event for server, event in evidence.lifecycle if server == name and event.kind in ("started", "exited")]
    for number, event in enumerate(own):
        if event.kind == "exited":
            # On a busy host the kernel takes a while to close the old connections, so only a new one counts.
            since_ns = event.place.time_ns + thresholds.IN_FLIGHT_NS
            opened = evidence.process(name).starts(since_ns, evidence.end.time_ns)[:1]
            back = min(filter(None, (*opened, evidence.at_port(name, "accepted").first_from(since_ns))), default=None)
            cycle = own[number + 1 : number + 3]
            if [later.kind for later in cycle] == ["started", "exited"] and (back is None or back > cycle[1].place):
                back = cycle[0].place  # the next process has come and gone without a connection
            episode = Episode(name, attempts("process exited"), event.place, event.place, back, "exited")
            # The successor of a process that was given by PID is not traced, and an only member has no peer to find it.
            is_alone = len(facts.servers) == 1 and not evidence.at_port(name, "refused").first_from(since_ns)
            is_old = evidence.end.time_ns - event.place.time_ns > evidence.timing.reconnect_ns
            is_unwatched = back is None and is_alone and is_old and not event.is_followed
            yield episode._replace(unwatched=event.place) if is_unwatched else episode


def _connection_ends(name: ServerName, evidence: Evidence, since_ns: int) -> list[tuple[Place, str, bool]]:
    first_ns, last_ns = evidence.since_ns, evidence.end.time_ns
    found = []
    for sender, receiver, connections in evidence.links(name):
        is_client = sender == name
        peer = str(receiver if is_client else sender)
        ends = connections.ended(since_ns)
        found += [
            (end.place, peer, end.by_client == is_client) for end in ends if first_ns <= end.place.time_ns <= last_ns
        ]
    return sorted(found)


class _Server:
    def __init__(self, facts: ClusterFacts, name: ServerName, evidence: Evidence, since_ns: int) -> None:
        self._facts, self._name, self._evidence = facts, name, evidence
        self._timing = evidence.timing
        self._ends = _connection_ends(name, evidence, since_ns)
        """For each Raft connection that ended: the packet, the peer, and whether this server closed it."""
        self._end_times = [place.time_ns for place, _, _ in self._ends]
        self._third_links: dict[str, list[RaftLink]] = {}
        """The links between each peer and the other servers, filled on demand."""

    @cached_property
    def _process(self) -> LifeSigns:
        return self._evidence.process(self._name)

    @property
    def _refused(self) -> LifeSigns:
        return self._evidence.at_port(self._name, "refused")

    @property
    def _raft(self) -> LifeSigns:
        return self._evidence.raft_from(self._name)

    def was_reset(self, begun: Place, ended: Place | None) -> bool:
        """Whether a lasting outage began when a working server's address reset a connection, and closed none.

        An exit closes the connections that the process opened with FIN, because they hold no unread data. A host that
        resets them never had them, and cannot have rebooted so soon.
        """
        if ended is not None and ended.time_ns - begun.time_ns < thresholds.BLOCKED_NS:
            return False
        evidence, wait_ns = self._evidence, self._timing.following_ns
        alive = self._raft | evidence.at_port(self._name, "accepted")
        last = alive.last_until(begun.time_ns + thresholds.TOGETHER_NS)
        if last is None:
            return False
        rounds = (election.place for election in self._facts.elections if election.candidate == self._name)
        if any(last.time_ns - wait_ns <= place.time_ns <= last.time_ns for place in rounds):
            wait_ns = self._timing.campaign_ns  # a candidate is silent before and between its rounds
        since_ns, until_ns = last.time_ns - wait_ns, (ended or evidence.end).time_ns
        own = [
            (end, link.receiver == self._name)
            for link in evidence.links(self._name)
            for end in link.connections.ended(since_ns, until_ns)
            if end.by_client == (link.sender == self._name) and since_ns <= end.place.time_ns <= until_ns
        ]
        # The next request draws the reset. Under load, the estimate of the heartbeat interval can be too low.
        working = max(last, evidence.drops.last_until(begun.time_ns) or last)  # its later messages may be dropped
        due_ns = working.time_ns + max(wait_ns, 2 * timing(SLOWEST).heartbeat_ns)
        is_sudden = any(is_inbound and end.place.time_ns <= due_ns for end, is_inbound in own)
        return is_sudden and all(end.is_reset for end, _ in own) and not self._closed_a_session(begun)

    def _closed_a_session(self, place: Place) -> bool:
        """Whether the server's host closed one of its client connections at the same moment, as an exit does."""
        routes = (route for client, _, route in self._evidence.contacts if client == self._name)
        moment = range(place.time_ns - _SAME_MOMENT_NS, place.time_ns + _SAME_MOMENT_NS)
        ends = (end for route in routes for end in route.ended(moment.start, moment.stop))
        return any(end.by_client and not end.is_reset and end.place.time_ns in moment for end in ends)

    def refusing(self) -> Iterator[Episode]:
        """Yield the outages in which the server's host refused connections from other servers."""
        failures = [
            failure for failure in self._facts.unreached if failure.receiver == self._name and failure.kind == "refused"
        ]
        prolonged: Episode | None = None
        for gap, inside in _by_gap(failures, self._gaps_of).items():
            episode = self._refusing_in(gap, inside)
            if episode is None or (prolonged and prolonged.overlaps(episode.begun, episode.begun)):
                continue
            if self._stays_unreached(episode):
                episode = prolonged = episode._replace(ended=self._reached(episode.begun))
            yield episode._replace(unwatched=self._unwatched(inside, episode.ended))

    def _refusing_in(self, gap: SilentPeriod, failures: Sequence[Unreached]) -> Episode | None:
        first = max(failures[0].place, gap.since or failures[0].place)
        until = gap.until or self._evidence.end
        refusal = first if first == failures[0].place else self._refused.within(first.time_ns, until.time_ns)
        if refusal is None:
            return None
        begun = self._last_disconnection(gap, refusal) or self._exits.get(gap)
        if begun is None and not _are_persistent(failures, gap):
            return None
        ended = self._back(gap, failures)
        is_own = (begun is not None and self._may_be_exit(begun)) or (
            any(map(self._is_own_port, failures))
            and (ended is not None or not keeps_connection(self._name, refusal, self._facts, self._evidence))
        )
        is_on_path = any(self._evidence.may_have_gateway_resets(lost.address) for lost in failures)
        found = attempts("link refused" if is_on_path else "port refused" if is_own else "address refused")
        return Episode(self._name, found, begun or refusal, begun or refusal, ended, "refused")

    def _stays_unreached(self, episode: Episode) -> bool:
        """Whether refusals outlast a sign of life. A server that lost its address sends from one that nobody dials."""
        sent, end = episode.ended, self._evidence.end
        if sent is None:
            return False
        due_ns = sent.time_ns + thresholds.GONE_NS
        # Until the next attempt is due, the last refusal stands.
        refusal = self._refused.within(sent.time_ns, due_ns) or (end if end.time_ns < due_ns else None)
        if refusal is None or (self._reached(episode.begun) or refusal) < refusal:
            return False
        rebound = (found for found in self._facts.rebindings if self._name in found.servers)
        is_rebound = any(found.first <= refusal <= found.last for found in rebound)
        return is_rebound or episode.attempts != _REFUSED or self.was_reset(episode.begun, sent)

    def _reached(self, begun: Place) -> Place | None:
        """Return the first connection or request to the server after the start of an outage."""
        return self._evidence.reached(self._name).first_from(begun.time_ns + thresholds.TOGETHER_NS)

    def _may_be_exit(self, begun: Place) -> bool:
        """Whether a disconnect ties the refusing host to the server. Any host at its address can send resets."""
        around = begun.time_ns - thresholds.TOGETHER_NS, begun.time_ns + thresholds.TOGETHER_NS
        if self._evidence.sees_tcp:
            return True
        links = self._evidence.links(self._name)
        ends = [(end, link.sender == self._name) for link in links for end in link.connections.ended(*around)]
        opened = [(end, is_client) for end, is_client in ends if is_client]
        return {end.is_reset and end.by_client == is_client for end, is_client in opened or ends} != {True}

    def _is_own_port(self, refusal: Unreached) -> bool:
        """Whether another host at the server's address would probably have shown.

        System calls show no MAC addresses, and the server's own connections fail before they reach a process. But a
        conflict over one follower's address would not explain why there is no leader.
        """
        is_doubtful = may_be_local(refusal, self._facts) if self._evidence.sees_tcp else not self._lacks_leader(refusal)
        return not (is_doubtful or self._may_be_observer(refusal))

    def _may_be_observer(self, refusal: Unreached) -> bool:
        """Whether the connecting host may be this member itself, which still dials an address that it has lost.

        That requires an unidentified host whose other connections all work.
        """
        facts, evidence, sender = self._facts, self._evidence, refusal.sender
        if evidence.links(sender) or evidence.routes(sender) or evidence.is_listed(sender):
            return False
        is_served = any(client == sender and route.timelines("served") for client, _, route in evidence.contacts)
        is_only_failure = all(lost[:2] == refusal[:2] for lost in facts.unreached)
        return is_served and is_only_failure and not self._process.first_from(0)

    def _lacks_leader(self, refusal: Unreached) -> bool:
        """Whether the connecting server had no leader. A spare never sees one, so only rapid attempts show that."""
        evidence, first_ns, last_ns = self._evidence, refusal.place.time_ns, refusal.last.time_ns
        if self._facts.acting_leader(last_ns) or evidence.drops.within(last_ns - self._timing.following_ns, last_ns):
            return False
        is_rapid = last_ns - first_ns < (refusal.times - 1) * thresholds.RETRY_NS
        return is_rapid or bool(evidence.raft_from(refusal.sender).within(first_ns - self._timing.campaign_ns, last_ns))

    @cached_property
    def _exits(self) -> dict[SilentPeriod, Place]:
        return dict(self._closings())

    def _unwatched(self, refusals: Sequence[Unreached], ended: Place | None) -> Place | None:
        """Return the last refused connection, if the capture would not show a restart soon after it; otherwise None."""
        end, refusal = self._evidence.end, max(failure.last for failure in refusals)
        if ended is None and self._evidence.sees_tcp:  # an interface also shows the attempts of other clients
            refusal = max(refusal, self._refused.last_until(end.time_ns) or refusal)
        # No further attempt comes from an observer that has exited.
        is_last = ended is None and any(event.kind == "exited" for _, event in self._evidence.lifecycle[-1:])
        due_ns = thresholds.BLOCKED_NS if is_last and not self._evidence.sees_tcp else self._timing.reconnect_ns
        if ended is not None and self._facts.acting_leader(ended.time_ns):
            due_ns = thresholds.BLOCKED_NS  # a leader retries every second, and its followers do not retry at all
        is_overdue = ended is None and end.time_ns - refusal.time_ns > self._timing.following_ns
        if is_overdue and self._evidence.drops.first_from(refusal.time_ns):
            return refusal  # the capture may have dropped the next attempt, which succeeded
        if (ended or end).time_ns - refusal.time_ns <= due_ns:
            return None
        if not self._evidence.sees_tcp and sum(failure.times for failure in refusals) == 1:
            return refusal  # nobody retries a spare, and system calls do not show the connections that it opens
        # A refusal is evidence only while the attempts continue. Only the leader keeps reconnecting.
        return None if ended is None and self._is_at_its_leader else refusal

    @cached_property
    def _is_at_its_leader(self) -> bool:
        """Whether the capture would show the last leader's messages to this server."""
        leader = self._facts.last_active_leader
        if leader is None:
            return self._evidence.sees_tcp  # system calls show a successful connection only once it carries Raft
        if leader.leader in (self._name, self._facts.vantage):
            return True
        return self._evidence.raft_from(leader.leader, self._name).first_from(leader.first.time_ns) is not None

    def refusing_others(self) -> Iterator[Episode]:
        """Yield the outages in which the server lost its connections and then refused hosts that are not members."""
        if not self._ends or self._refused.first_from(self._ends[0][0].time_ns - thresholds.TOGETHER_NS) is None:
            return
        for gap in self._disconnections:
            assert gap.since is not None
            refusal = self._refused.within(gap.since.time_ns, (gap.until or self._evidence.end).time_ns)
            if refusal is not None and (begun := self._last_disconnection(gap, refusal)):
                yield Episode(self._name, _REFUSED, begun, begun, gap.until, "refused")

    @cached_property
    def _disconnections(self) -> dict[SilentPeriod, Place]:
        """The periods in which the server had no connection, each with the packet of the disconnect that began it."""
        found: dict[SilentPeriod, Place] = {}
        until_ns = 0
        for place, _, is_own in self._ends:
            if place.time_ns < until_ns:
                continue
            # In a clean stop, a product closes its other connections a little after those of dqlite.
            within_ns = thresholds.TOGETHER_NS if is_own else thresholds.IN_FLIGHT_NS
            gap = self._process.first_gap(place.time_ns, place.time_ns + within_ns)
            if gap is None:
                alive_ns = min(self._process.unbroken_until(place.time_ns), self._evidence.end.time_ns)
                until_ns = max(alive_ns - thresholds.TOGETHER_NS, place.time_ns + 1)
            elif gap.since is not None:
                found.setdefault(gap, place)
                until_ns = (gap.until or self._evidence.end).time_ns
        return found

    def _gaps_of(self, failure: Unreached) -> Iterable[SilentPeriod]:
        return self._process.gaps(failure.place.time_ns, failure.last.time_ns)

    def _back(self, gap: SilentPeriod, failures: Sequence[Unreached]) -> Place | None:
        """Return the packet at which the server was listening again, or at which a new member took over its address."""
        last = max(failures, key=lambda failure: failure.last)
        accepted = self._evidence.at_port(self._name, "accepted").first_from(last.last.time_ns)
        return last.back or min(filter(None, (gap.until, accepted)), default=None)

    def _last_disconnection(self, gap: SilentPeriod, refusal: Place) -> Place | None:
        """Return the packet at which the server lost the connections that it had before it refused a new one."""
        earliest_ns = refusal.time_ns - self._timing.reconnect_ns
        if gap.since is not None:
            earliest_ns = max(earliest_ns, gap.since.time_ns - thresholds.TOGETHER_NS)
        ends = self._between(earliest_ns, refusal.time_ns)
        soon_ns = refusal.time_ns - self._timing.following_ns
        ended = [
            place
            for place, peer, is_own in ends
            if place.time_ns >= soon_ns
            or not (self._peer_stopped(peer, place) if is_own else self._peer_may_have_exited(peer, place))
        ]
        return next((place for place in ended if ended[-1].time_ns - place.time_ns <= thresholds.TOGETHER_NS), None)

    def _between(self, first_ns: int, last_ns: int) -> Sequence[tuple[Place, str, bool]]:
        return self._ends[bisect_left(self._end_times, first_ns) : bisect_left(self._end_times, last_ns + 1)]

    def disconnected(self) -> Iterator[Episode]:
        """Yield the outages whose only evidence is that all the server's connections ended, with none refused."""
        for gap, begun in self._exits.items():
            episode = Episode(self._name, attempts("process closed"), begun, begun, gap.until, "closed")
            yield episode if self._is_watched(begun, gap) else episode._replace(unwatched=begun)

    def _closings(self) -> Iterator[tuple[SilentPeriod, Place]]:
        """Yield each period without connections that an exit began, and the packet of its first disconnect."""
        for gap, place in self._disconnections.items():
            last_ns = min(place.time_ns + thresholds.TOGETHER_NS, (gap.until or self._evidence.end).time_ns)
            ends = self._between(place.time_ns - thresholds.IN_FLIGHT_NS, last_ns)
            peers = {peer for _, peer, _ in ends}
            if gap.until is not None and gap.until.time_ns - place.time_ns < _SAME_MOMENT_NS:
                continue
            has_exited = self._peer_may_have_exited if len(peers) == 1 else self._peer_stopped
            if all(has_exited(peer, place) for peer in peers):
                continue
            if self._was_restarted(gap) or self._exited(gap, ends):
                # A connection that a peer closed while the server was still sending does not mark the exit.
                last_sent = self._raft.last_until(ends[-1][0].time_ns) or ends[0][0]
                yield gap, next((end for end, _, _ in ends if end >= last_sent), ends[0][0])

    def _was_restarted(self, gap: SilentPeriod) -> bool:
        server = self._facts.server(self._name)
        if server is None or gap.until is None:
            return False
        number = bisect_left(server.restarts, gap.until)
        following = server.restarts[number : number + 1]
        return bool(following) and following[0].time_ns - gap.until.time_ns <= thresholds.TOGETHER_NS

    def _exited(self, gap: SilentPeriod, ends: Sequence[tuple[Place, str, bool]]) -> bool:
        """Whether this server's exit closed the connections, rather than a peer's exit or a timeout."""
        first = ends[0][0]
        last_sent = self._raft.last_until(first.time_ns)
        was_active = last_sent is not None and first.time_ns - last_sent.time_ns <= self._timing.following_ns
        if len(ends) < 2 or not (was_active or self._has_just_handed_over(first)):
            return False
        has_timed_out = self._first_unacknowledged is not None and self._first_unacknowledged < first
        if has_timed_out or self._has_open_connection(ends[-1][0], gap):
            return False
        peers = {peer for _, peer, _ in ends}
        own = [is_own for _, _, is_own in ends]
        if len(peers) > 1:
            return any(own)
        if any(own) and self._is_behind_proxy(first, gap):
            return True
        return all(own) or self._left_its_leader(first, gap)

    @cached_property
    def _first_unacknowledged(self) -> Place | None:
        """The oldest segment from or to the server that is still unacknowledged."""
        lost = (failure for failure in self._facts.unreached if failure.kind == "unacknowledged" and not failure.ended)
        own = (failure.place for failure in lost if self._name in (failure.sender, failure.receiver))
        return min(own, default=None)

    def _has_just_handed_over(self, place: Place) -> bool:
        """Whether the server was recently replaced as leader faster than an election timeout, as in a clean stop."""
        leaders, since_ns = self._facts.leaders, place.time_ns - self._timing.reconnect_ns
        number = bisect_left(leaders, place, key=lambda leadership: leadership.first)
        if number < 2:
            return False
        former, successor = leaders[number - 2 : number]
        is_prompt = successor.first.time_ns - former.last.time_ns <= self._timing.following_ns
        return former.leader == self._name != successor.leader and former.last.time_ns >= since_ns and is_prompt

    def _left_its_leader(self, begun: Place, gap: SilentPeriod) -> bool:
        """Whether the server stayed disconnected from a stable leader, although leaders reconnect within a second."""
        leader, until = self._facts.leader_at(begun), gap.until
        if leader is None or until is None or leader.leader == self._name:
            return False
        return leader.last >= until and until.time_ns - begun.time_ns >= thresholds.BLOCKED_NS

    def _peer_stopped(self, peer: str, place: Place) -> bool:
        """Whether a peer was stopping. This server may then be the first to close their connection."""
        around = place.time_ns - thresholds.TOGETHER_NS, place.time_ns + thresholds.TOGETHER_NS
        name, evidence = self._peers.get(peer, peer), self._evidence
        exits = (event.place for server, event in evidence.lifecycle if server == name and event.kind == "exited")
        has_exited = any(exited.time_ns in range(*around) for exited in exits)
        return has_exited or evidence.at_port(name, "refused").within(*around) is not None

    @cached_property
    def _peers(self) -> dict[str, ServerName]:
        return {str(server.name): server.name for server in self._facts.servers}

    def _peer_may_have_exited(self, peer: str, place: Place) -> bool:
        """Whether a peer stopped at that moment, or also lost its connection to a third server."""
        if peer not in self._third_links:
            links = self._evidence.links(self._peers.get(peer, peer))
            self._third_links[peer] = [link for link in links if self._name not in (link.sender, link.receiver)]
        for link in self._third_links[peer]:
            if link.connections.ended_within(place.time_ns - _SAME_MOMENT_NS, place.time_ns + _SAME_MOMENT_NS):
                return True
        return self._peer_stopped(peer, place)

    def _is_behind_proxy(self, since: Place, gap: SilentPeriod) -> bool:
        """Whether connections to the server were accepted and closed at once, as by a proxy whose backend is down."""
        brief = self._evidence.at_port(self._name, "brief")
        return len(brief.starts(since.time_ns, (gap.until or self._evidence.end).time_ns)) >= thresholds.MIN_REFUSALS

    def _has_open_connection(self, place: Place, gap: SilentPeriod) -> bool:
        """Whether a Raft connection that the server had just used stayed open when the others ended."""
        recent_ns = place.time_ns - self._timing.following_ns
        sent_ns = self._open_sent_ns
        return bisect_left(sent_ns, recent_ns) < bisect_left(sent_ns, (gap.until or place).time_ns)

    @cached_property
    def _open_sent_ns(self) -> list[int]:
        """When the server last sent on each of its open Raft connections, in ascending order."""
        own = (link.connections for link in self._evidence.links(self._name) if link.sender == self._name)
        return sorted(connection.sent.last_ns for group in own for connection in group.open if connection.end is None)

    def _is_watched(self, begun: Place, gap: SilentPeriod) -> bool:
        """Whether the capture shows or would show a restart. A restarted server may contact no captured host."""
        if gap.until is not None:
            return True
        evidence, until = self._evidence, self._evidence.end
        recently_ns = max(begun.time_ns, until.time_ns - self._timing.reconnect_ns)
        leaderless_ns = sum(
            min(interval.last, until).time_ns - max(interval.first, begun).time_ns
            for interval in self._facts.leaderless[
                bisect_left(self._facts.leaderless, begun, key=lambda gap: gap.last) :
            ]
            if interval.first < until
        )
        return (
            until.time_ns - begun.time_ns <= thresholds.BLOCKED_NS + leaderless_ns
            or (not evidence.sees_tcp and self._is_at_its_leader)
            or any(map(is_loopback, evidence.hosts(self._name)))
            or evidence.at_port(self._name, "brief").first_from(recently_ns) is not None
        )


def _are_persistent(refusals: Sequence[Unreached], gap: SilentPeriod) -> bool:
    """Whether refusals are more than those of servers that start one after another: early, and soon over."""
    span_ns = max(failure.last for failure in refusals).time_ns - refusals[0].place.time_ns
    is_late = gap.until is None or gap.until.time_ns - refusals[0].place.time_ns >= thresholds.STABLE_NS
    is_lasting = is_late or gap.since is not None or span_ns >= thresholds.BLOCKED_NS
    return sum(failure.times for failure in refusals) >= thresholds.MIN_REFUSALS - is_lasting


def _by_gap(
    failures: Iterable[Unreached], gaps_of: Callable[[Unreached], Iterable[SilentPeriod]]
) -> dict[SilentPeriod, list[Unreached]]:
    found: dict[SilentPeriod, list[Unreached]] = {}
    for failure in failures:
        for gap in gaps_of(failure):
            found.setdefault(gap, []).append(failure)
    return found
