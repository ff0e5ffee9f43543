"""Observe whether a silent server got its requests, and whether its responses could have arrived.

Only then does silence show a hung process. A lost request, TCP's backoff and a start all look the same otherwise.
"""

from __future__ import annotations

from functools import cached_property
from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.state.causes import Episode, attempts
from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.observed.life_signs import LifeSigns
    from raft_dissect.values import Place

_ASKS_FOR_VOTES = attempts("raft answered", "link unanswered", "observer answered")
"""A server that sends requests of its own instead of responses is not receiving the heartbeats."""
_ROUND_TRIPS = 8
"""A retransmission timeout is about three round trips, and both a request and its response may need one."""


class Delivery:
    """What the layers below Raft show about one server."""

    def __init__(self, facts: ClusterFacts, name: ServerName, evidence: Evidence) -> None:
        self._facts, self._name, self._evidence = facts, name, evidence
        self._end, self._timing = evidence.end, evidence.timing
        self._raft = evidence.raft_from(name)

    @cached_property
    def working(self) -> LifeSigns:
        """The times at which the server sent Raft traffic or served a client.

        This is slow to compute with many clients, so check its Raft traffic first.
        """
        return self._raft | self._evidence.at_port(self._name, "answered")

    def episode(self, shown: Place, begun: Place, ended: Place | None, asked: Place | None = None) -> Episode:
        """Observe the lower layers during a silent period.

        `shown` is the packet to cite as evidence. `asked` is the first unanswered request, if that is a different
        packet.
        """
        evidence, until = self._evidence, ended or self._end
        first_ns = begun.time_ns + thresholds.TOGETHER_NS // 2
        # The fault may have begun at any time until the next request was due.
        due_ns = begun.time_ns + self._timing.pause_ns
        # Much later packets show only that the server recovered, whether from a pause or from a network fault.
        soon_ns = (asked or shown).time_ns + max(thresholds.RETRY_NS, 2 * self._timing.pause_ns)
        last_ns = min(until.time_ns - thresholds.TOGETHER_NS * (ended is not None), soon_ns)
        episode = Episode(self._name, attempts("raft unanswered"), shown, begun, ended)
        if is_stalled := self._stalled(begun, until) and not self._may_be_in_transit(begun, until):
            episode = episode.observing("observer answered")  # a handshake's response needs no second connection
        # A server that loads its log ignores requests that were delivered.
        is_starting = self._is_starting(asked or shown, until) or self._may_have_exited(begun, until)
        if evidence.sees_tcp and self._raft.within(first_ns, min(until.time_ns - thresholds.TOGETHER_NS, soon_ns)):
            return episode.observing("raft answered") if is_starting else episode.observing(*_ASKS_FOR_VOTES)
        if not evidence.packets(self._name).within(due_ns, max(due_ns + thresholds.IN_FLIGHT_NS, last_ns)):
            return episode
        if self._may_be_in_transit(begun, until):
            outcomes = attempts("observer unreachable") if self._is_delayed_by_observer() else ()
            return episode.observing("host answered", *outcomes)
        is_delivered = is_stalled or (self._receives(begun, ended) and not self._may_be_in_backoff(begun, until))
        is_delivered = is_delivered and not self._has_responded(begun, until)
        is_delivered = is_delivered and not self._has_dead_connection(begun, until)
        is_due = is_delivered and not is_starting and not self._may_have_backlog(begun, until)
        return episode.observing("host answered", "link answered") if is_due else episode.observing("host answered")

    def has_idle_connection(self) -> bool:
        """Whether the server's connections to the capturing server are idle rather than blocked.

        One acknowledged keep-alive shows that the path works. Responses that are stuck on another connection would be
        retransmitted over that path within TCP's backoff.
        """
        observer = self._facts.vantage
        routes = () if observer is None else self._evidence.routes(observer, self._name)
        held = [connection for route in routes for connection in route.open if connection.is_established]
        due_ns = self._end.time_ns - thresholds.BACKOFF_NS
        return any(connection.is_acknowledged for connection in held) and all(
            not connection.sent.last_ns
            and (connection.is_acknowledged or (connection.found or self._end).time_ns <= due_ns)
            for connection in held
        )

    def has_no_retransmission(self, episode: Episode) -> bool:
        """Whether the capture has TCP, and no segment for the server was retransmitted during an episode."""
        failures = (lost for lost in self._facts.unreached if lost.receiver == self._name)
        is_lost = any(lost.kind == "unacknowledged" and episode.overlaps(lost.place, lost.last) for lost in failures)
        return self._evidence.sees_tcp and not is_lost

    def is_locked_out(self, first: Place, last: Place) -> bool:
        """Whether each server that sent requests in a period left the handshake for the responses unanswered."""
        evidence, name, period = self._evidence, self._name, (first.time_ns - thresholds.TOGETHER_NS, last.time_ns)
        senders = {link.sender for link in evidence.links(name) if link.receiver == name}
        asking = [sender for sender in senders if evidence.raft_from(sender, name).within(first.time_ns, last.time_ns)]
        return bool(asking) and all(evidence.at_port(sender, "stalled", name).within(*period) for sender in asking)

    def _stalled(self, begun: Place, until: Place) -> bool:
        """Whether the server left a handshake unanswered. The response to the very latest may still be in flight."""
        last_ns = min(until.time_ns, self._end.time_ns - thresholds.JUST_NOW_NS)
        return self._evidence.at_port(self._name, "stalled").within(begun.time_ns, last_ns) is not None

    def _has_responded(self, begun: Place, until: Place) -> bool:
        """Whether the server has sent data that never arrived, as on a path that passes only its small packets."""
        evidence, name = self._evidence, self._name
        peers = {listener for client, listener, _ in evidence.contacts if client == name}
        lost = (evidence.at_port(name, "lost_response"), *(evidence.at_port(to, "lost_request", name) for to in peers))
        is_lost = any(signs.within(begun.time_ns, until.time_ns) for signs in lost)
        return is_lost or self._has_empty_connection(begun, until)

    def _has_dead_connection(self, begun: Place, until: Place) -> bool:
        """Whether the connection for its responses has lost packets since its last message, and may still be open."""
        last_sent = self._raft.last_until(begun.time_ns) or begun
        since_ns = max(last_sent.time_ns, begun.time_ns - thresholds.USER_TIMEOUT_NS)
        return self._evidence.was_interrupted(self._name, since_ns, until.time_ns)

    def _has_empty_connection(self, begun: Place, until: Place) -> bool:
        """Whether the server's host opened a connection in a silence, on which no data has arrived since.

        A client writes at once. If its own host drops the data, no sequence number shows the loss.
        """
        last_ns = min(until.time_ns, self._end.time_ns - thresholds.JUST_NOW_NS)
        worked = self.working.last_until(begun.time_ns)  # a silence can be older than its first request
        period = range(worked.time_ns + thresholds.IN_FLIGHT_NS if worked else 0, last_ns)
        routes = (route for client, _, route in self._evidence.contacts if client == self._name)
        empty = (found for route in routes for found in route.open if found.is_established and not found.sent.last_ns)
        return any(found.accepted is not None and found.accepted.time_ns in period for found in empty)

    def _is_starting(self, begun: Place, until: Place) -> bool:
        """Whether a silence lies in the first seconds after a restart, while the server loads its log and connects."""
        evidence, since_ns = self._evidence, until.time_ns - thresholds.STARTING_NS
        gaps = evidence.process(self._name).gaps(since_ns, begun.time_ns) if begun.time_ns >= since_ns else ()
        started = max((gap.until for gap in gaps if gap.since and gap.until and gap.until < begun), default=None)
        # The kernel also accepts connections for a hung process, so those alone show no change.
        if started is None or not (self.working | evidence.at_port(self._name, "refused")).last_until(until.time_ns):
            return False
        # A plaintext message proves that start-up had finished. An encrypted record may be only the handshake.
        return self._facts.estimated or not self._raft.within(started.time_ns, begun.time_ns)

    def _may_have_backlog(self, begun: Place, until: Place) -> bool:
        """Whether a short silence followed the leader's first requests after an outage or a promotion."""
        evidence, pause_ns = self._evidence, self._timing.following_ns
        leader = self._facts.acting_leader(begun.time_ns)
        if leader is None or leader.leader == self._name or until.time_ns - begun.time_ns >= thresholds.RETRY_NS:
            return False
        requests = evidence.raft_from(leader.leader, self._name)
        if (first := requests.within(begun.time_ns - pause_ns, begun.time_ns + pause_ns)) is None:
            return False
        if self._was_up_to_date(leader.term):
            return False
        before = first.time_ns - pause_ns, first.time_ns - thresholds.IN_FLIGHT_NS
        return evidence.packets_of_others(()).last_until(before[0]) is not None and not requests.within(*before)

    def _may_be_in_transit(self, begun: Place, until: Place) -> bool:
        """Whether a silence lasted only a few round trips of a slow path at the server or at the capture point."""
        evidence = self._evidence
        pairs = {link[:2] for name in (self._name, self._facts.vantage) if name for link in evidence.links(name)}
        spreads = filter(None, (evidence.round_trips(*pair) for pair in pairs))
        kernels = (seconds for view in self._facts.hosts for _, seconds in view.slow_peers)
        slowest = max((*(found.p50 for found in spreads), *kernels), default=0)
        return until.time_ns - begun.time_ns < _ROUND_TRIPS * slowest * SECOND_NS

    def _is_delayed_by_observer(self) -> bool:
        """Whether another server's host has slow paths to several peers, or holds its own ACKs in a queue."""
        views = [view for view in self._facts.hosts if view.server != self._name]
        if any(view.has_slow_link for view in views):
            return True
        own = views[0].server if views and len(self._facts.hosts) == 1 else None
        measured = None if own is None else self._evidence.round_trips(self._name, own)
        return measured is not None and measured.p50 >= thresholds.QUEUED_SECONDS

    def _was_up_to_date(self, term: int) -> bool:
        """Whether the server voted for the leader of a term, and rejected none of its entries."""
        name, facts = self._name, self._facts
        has_voted = any(election.term == term and name in election.granted for election in facts.elections)
        return has_voted and not any((found.follower, found.term) == (name, term) for found in facts.catch_ups)

    def _may_have_exited(self, begun: Place, until: Place) -> bool:
        """Whether the server closed a Raft connection early in a silence, which a hung process cannot do."""
        awake_ns = until.time_ns - thresholds.TOGETHER_NS * (until != self._end)
        last_ns = min(awake_ns, begun.time_ns + thresholds.RETRY_NS)
        inbound = (link.connections for link in self._evidence.links(self._name) if link.receiver == self._name)
        return any(not end.by_client for group in inbound for end in group.ended_within(begun.time_ns, last_ns))

    def _receives(self, begun: Place, ended: Place | None) -> bool:
        """Whether no network fault can explain the silence. A request seen only in a system call may have been lost."""
        evidence = self._evidence
        if ended is None and evidence.lifecycle and self.is_dialling():
            return False
        # Later requests may be held back only because a hung process has left its socket unread.
        if evidence.at_port(self._name, "unsent").within(begun.time_ns, begun.time_ns + self._timing.following_ns):
            return False
        inbound = [link.connections for link in evidence.links(self._name) if link.receiver == self._name]
        until = max(ended or self._end, self._raft.first_from(begun.time_ns + thresholds.TOGETHER_NS) or self._end)
        ends = (end for group in inbound for end in group.ended(begun.time_ns, until.time_ns))
        ends = (end for end in ends if end.by_client or not evidence.sees_tcp)  # a hang often ends with a kill
        if evidence.lifecycle and any(begun < end.place < until for end in ends):
            return False  # the connection of the traced sender ended, perhaps because nothing was acknowledged
        return not any(
            connection.is_synthesized and connection.sent.last_ns >= begun.time_ns
            for group in inbound
            for connection in group.open
        )

    def is_dialling(self, peer: ServerName | None = None) -> bool:
        """Whether the server's SYN to a peer, by default any, is unanswered. It then runs, but may fail to respond."""
        routes = (route for client, to, route in self._evidence.contacts if client == self._name and peer in (None, to))
        held = (found for route in routes for found in route.open)
        return any(found.found is None and found.accepted is None and not found.is_over for found in held)

    def _may_be_in_backoff(self, begun: Place, until: Place) -> bool:
        """Whether the responses may be waiting for a TCP retransmission, after an outage that may have left no trace.

        That looks like a hang until the server leaves a handshake unanswered, or its connection proves to be idle.
        """
        if self._was_disconnected(until) or self._has_lost_segment(begun) or self._was_unreachable(begun, until):
            return True
        first = self._evidence.raft_to(self._name).first_from(self._evidence.since_ns)
        if first is None or self._raft.last_until(begun.time_ns) is not None:
            return False
        if self.working.within(first.time_ns + thresholds.TOGETHER_NS, until.time_ns - thresholds.TOGETHER_NS):
            return True  # it served clients without responding to requests
        is_long = until.time_ns - first.time_ns >= thresholds.BACKOFF_NS
        return not (is_long or self.has_idle_connection())

    def _was_unreachable(self, begun: Place, until: Place) -> bool:
        """Whether an outage has only just ended, and the server has sent no message since it began.

        The connection for its responses has its own backoff, which can last as long again as the outage.
        """
        own = (lost for lost in self._facts.unreached if (lost.receiver, lost.kind) == (self._name, "unacknowledged"))
        return any(
            until.time_ns - ended.time_ns < ended.time_ns - lost.place.time_ns
            and not self._raft.within(lost.place.time_ns + thresholds.IN_FLIGHT_NS, begun.time_ns)
            for lost in own
            if (ended := lost.ended) and ended.time_ns <= begun.time_ns + thresholds.TOGETHER_NS
        )

    def _has_lost_segment(self, begun: Place) -> bool:
        """Whether the silence began with a hole in the server's own stream, behind which its messages are waiting."""
        evidence, name = self._evidence, self._name
        last_sent = self._raft.last_until(begun.time_ns) or begun
        peers = (link.receiver for link in evidence.links(name) if link.sender == name)
        period = last_sent.time_ns, begun.time_ns + self._timing.following_ns
        return any(evidence.at_port(peer, "selective", name).within(*period) for peer in peers)

    def _was_disconnected(self, until: Place) -> bool:
        """Whether the capturing server's link was recently down, so that no host's packets were captured for long."""
        if self._name != self._facts.vantage:
            return False
        recently = until.time_ns - thresholds.BACKOFF_NS, until.time_ns
        gaps = self._evidence.packets_of_others(()).gaps(*recently)
        return any(since and end and end.time_ns - since.time_ns > self._timing.campaign_ns for since, end in gaps)
