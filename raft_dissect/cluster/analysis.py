"""Feeds one cluster's messages to the trackers in a single pass, and assembles the trackers' results into facts."""

from __future__ import annotations

from functools import partial
from operator import attrgetter
from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.facts import ClusterFacts, LeaderUnknown, Rejection, Unreached
from raft_dissect.cluster.leadership.elections import Elections
from raft_dissect.cluster.leadership.leaderless import LeaderlessTimes
from raft_dissect.cluster.leadership.leaders import Leaders
from raft_dissect.cluster.leadership.terms import Terms
from raft_dissect.cluster.leadership.timeouts import DQLITE_DEFAULT, election_timeout, pace_of, runs_dqlite
from raft_dissect.cluster.leadership.transfers import Transfers
from raft_dissect.cluster.network.evidence import Evidence
from raft_dissect.cluster.network.paths import Paths
from raft_dissect.cluster.network.reach import Reachability
from raft_dissect.cluster.network.traffic import Flow, Flows
from raft_dissect.cluster.network.unread import Unread, UnreadStreams, mark_unread
from raft_dissect.cluster.replication.facts import (
    catch_ups,
    lags_without_requests,
    loses_messages,
    replicated,
    truncations,
)
from raft_dissect.cluster.replication.logs import Logs
from raft_dissect.cluster.replication.membership import Membership
from raft_dissect.cluster.replication.steady import SteadyState
from raft_dissect.cluster.replication.tracker import Replication
from raft_dissect.cluster.servers.compatibility import incompatibilities
from raft_dissect.cluster.servers.registry import Servers
from raft_dissect.cluster.state.backlogs import from_responses
from raft_dissect.cluster.state.conclusions import concluded
from raft_dissect.cluster.state.server_states import StateReader
from raft_dissect.cluster.state.visibility import Visibility
from raft_dissect.cluster.state.writes import with_writes
from raft_dissect.cluster.tail import tail_since
from raft_dissect.cluster.timing import SLOWEST, timing
from raft_dissect.values import (
    Diagnostic,
    HostNotice,
    Message,
    Place,
    ProcessEvent,
    StreamClosed,
    StreamOpened,
    TransportEvent,
)
from raft_dissect.values.steady import lasting
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from raft_dissect.cluster.facts import Election, LeaderUnknownCause, PathFact, ServerName
    from raft_dissect.cluster.inspected import Inspected
    from raft_dissect.cluster.leadership.leader_term import LeaderTerm
    from raft_dissect.cluster.leadership.timeouts import ElectionTimeout
    from raft_dissect.cluster.servers.registry import Server
    from raft_dissect.cluster.state.server_states import ClusterState
    from raft_dissect.cluster.timing import Timing
    from raft_dissect.cluster.tracking import Hook, Tracker
    from raft_dissect.observed.saturation import BulkTransfer
    from raft_dissect.values import Event, Stream, StreamEnd
    from raft_dissect.values.batches import MessageBatch

_AWAITED_NS = 30_000_000_000
"""Snapshots and transfers can stay undecided for this long, so a poll includes this much extra history.

It also exceeds `RECENT_NS`, so that a poll has the elections of each silence that it judges again.
"""

"""Failures that prove nothing if the capture holds only one direction of each connection."""
_REJECTIONS = 128
"""Minimum number of recent rejections that a poll includes.

One message can cause dozens of rejections, and rejections show which servers are responding.
"""


class Analysis:
    """Consumes one cluster's events from the stream engine in order, and can report its facts at any time."""

    def __init__(self) -> None:
        self.servers = Servers()
        self.directory = self.servers.directory
        self.inspected: Inspected | None = None
        self.change_count = 0
        """Number of events that may have changed the facts. Steady-state messages are not counted."""
        self.terms = Terms()
        self.logs = Logs()
        self.leaders = Leaders(self.servers)
        self.replication = Replication(self.terms, self.logs)
        self.membership = Membership(self.servers, self.replication.decisions)
        self.elections = Elections(self.servers, self.terms, self.leaders, self.logs, self.membership)
        self.transfers = Transfers(self)
        self.flows = Flows(self.servers)
        self.paths = Paths(self.servers)
        self.reach = Reachability(self.paths.has_left)
        self.unread = UnreadStreams()
        # `terms` runs late, because the trackers before it compare a message with the earlier terms.
        self._hooks = _hooks(
            self.elections, self.replication, self.transfers, self.terms, self.leaders, self.membership
        )
        self._leaderless: LeaderlessTimes[LeaderUnknownCause | None] = LeaderlessTimes(self.leaders)
        self._present = StateReader(self)
        self._steady = SteadyState(self)
        self._directions: dict[Stream, tuple[Server, Server, Flow]] = {}  # open streams with identified ends
        self._term = 0
        """The term of the latest message."""
        self._cached_rejections: tuple[object, tuple[Rejection, ...]] = None, ()
        """The cache key and the result of the latest `_rejections` call."""

    def feed_rows(self, batch: MessageBatch, row: int, end: int) -> None:
        while row < end:
            row = self._steady.take_rows(batch, row, end)
            if row < end:
                self._steady.end()
                first, row = row, lasting(batch, row + 1, end)
                self.change_count += row - first
                self._messages(list(map(batch.shared, range(first, row))))

    def consume_steady(self, batch: MessageBatch, row: int, end: int) -> int:
        """Consume steady-state messages from `row` up to `end`, and return the first row that was not consumed."""
        return self._steady.take_rows(batch, row, end)

    def feed(self, event: Event) -> None:
        """Pass one event to the trackers, without using the fast path for steady-state messages."""
        if isinstance(event, HostNotice):
            self.reach.notice(event)
            self.servers.notice(event)
        elif isinstance(event, ProcessEvent):
            self.change_count += 1
            self.servers.traced(event.hosts)
            self.reach.process(event)
        elif isinstance(event, Diagnostic) and event.message is None:
            self._data_lost(event)
        else:
            self._stream_event(event)

    def _stream_event(self, event: Event) -> None:
        self.change_count += 1
        self._steady.end()
        if isinstance(event, Message):
            self._messages([event])
        elif isinstance(event, StreamOpened):
            self._opened(event.stream, event.place)
        elif isinstance(event, TransportEvent):
            self.paths.event(event)
            self.reach.event(event)
            self.servers.transport(event)
        elif isinstance(event, StreamClosed):
            self._directions.pop(event.stream, None)
            self.paths.closed(event.stream, event.place)
            if event.reason not in ("capture_end", "limit"):
                self.unread.closed(event.stream, event.place)
                self._closed(event.stream, event.place, event.reason)
        elif isinstance(event, Diagnostic) and event.message is not None:
            stream = event.message.stream
            self.replication.unfinished(event.message, self.servers.sender(stream), self.servers.receiver(stream))

    def state(self, now_ns: int) -> ClusterState | None:
        """Return each server's state at `now_ns` (nanoseconds since the epoch); None before the first message."""
        self._steady.flush()
        in_force = [fact for fact in self.membership.history.facts(now_ns) if fact.committed is not False]
        configuration = in_force[-1] if in_force else None
        return self._present.state(
            self.replication.progresses(), configuration, now_ns, timing(self._timeout().seconds)
        )

    def forget(self, before_ns: int) -> None:
        """Drop the history before `before_ns` (nanoseconds since the epoch), to bound memory."""
        self._steady.end()
        self.terms.forget(before_ns)
        self.elections.forget(before_ns)
        self.leaders.forget(before_ns)
        self.replication.forget(before_ns)
        self.transfers.forget(before_ns)
        self.membership.history.forget(before_ns)
        self.paths.forget(before_ns)
        self.reach.forget(before_ns)
        self.unread.forget(before_ns)
        self.servers.forget(before_ns, self.paths.open_streams)

    def knows(self, address: str) -> bool:
        return self.servers.identities.knows(address)

    def _data_lost(self, event: Diagnostic) -> None:
        if event.stream is not None and loses_messages(event):
            ends = self.servers.sender(event.stream), self.servers.receiver(event.stream)
            self.replication.lost(*ends)
            self.unread.gap(event, *ends)
        elif event.kind == "dropped":
            self.replication.dropped()

    def _messages(self, messages: Sequence[Message]) -> None:
        for message in messages:  # decode all first: one tight loop uses the CPU cache better
            self._share_term(message.fields)
        for message in messages:
            self._message(message)

    def _message(self, message: Message) -> None:
        stream, type_ = message.stream, message.type
        direction = self._directions.get(stream)
        sender, receiver, flow = (
            self._direction(message) if direction is None or type_ == table.INSTALL_SNAPSHOT else direction
        )
        sender.seen(message)
        flow.count(table.MESSAGE_NAMES[type_], message.preamble.header_length, message.payload_length)
        for hook in self._hooks[type_]:
            hook(message, sender, receiver)

    def _direction(self, message: Message) -> tuple[Server, Server, Flow]:
        """Return a message's sender, receiver and traffic counters.

        The contents of a snapshot or vote request may also identify a server.
        """
        stream, servers = message.stream, self.servers
        self._resolve_names(stream)
        servers.learn(message)
        sender, receiver = servers.sender(stream), servers.receiver(stream)
        servers.mark_open(stream, message.first)
        self.paths.stream(stream, message.first)
        direction = sender, receiver, self.flows.of(message, sender, receiver)
        if stream.handshake is not None and receiver.id is not None:
            self._directions[stream] = direction
        return direction

    def _resolve_names(self, stream: Stream) -> None:
        """Pass the current member list on, because only it ties DNS names to the addresses in packets."""
        if stream.observed is not None:
            self.servers.identities.listed(stream.observed.observations.supplied_members)

    def _share_term(self, fields: dict[str, int]) -> None:
        """Make consecutive messages share one int object for their term, to save memory in the facts."""
        term = fields.get("term", 0)
        if term != self._term:
            self._term = term
        elif term:
            fields["term"] = self._term

    def _opened(self, stream: Stream, place: Place) -> None:
        self._resolve_names(stream)
        sender, receiver = self.servers.opened(stream, place)
        self.paths.stream(stream, place)
        self.elections.opened(sender, receiver)
        self.replication.opened(sender, receiver)
        if self.servers.restarts.opened(stream, sender, receiver, place):
            self.terms.restarted(sender)

    def _closed(self, stream: Stream, place: Place, reason: StreamEnd) -> None:
        sender, receiver = self.servers.sender(stream), self.servers.receiver(stream)
        self.servers.restarts.closed(stream, sender, receiver, place, reason)
        self.leaders.closed(sender, place)
        self.elections.closed(sender, receiver, place)
        self.transfers.closed(sender, receiver, place)
        self.replication.closed(sender, receiver)

    def facts(
        self, end_ns: int, *, counted: bool = True, since_ns: int | None = None, concludes: bool = True
    ) -> ClusterFacts | None:
        """Return the facts up to `end_ns` (nanoseconds since the epoch); None if there was no message.

        If `counted` is false, the statistics are omitted: traffic, replication and round-trip times. With `since_ns`,
        the history is limited to the facts since that time and the last few before it. If `concludes` is false,
        only the trackers' facts are returned, without timeouts, leaderless periods, absences and link faults.
        """
        self._steady.flush()
        if not self.flows:
            return None
        end, directory = Place(end_ns, 0), self.servers.directory
        awaited_ns = None if since_ns is None else since_ns - _AWAITED_NS
        tried = partial(directory.tried, self.paths.observations)
        unreached = directory.dated(self.reach.facts(tried))
        unrequested = list(self.replication.unrequested(since_ns))
        self.leaders.backdate(unrequested)
        leader_terms = self.leaders.leader_terms(since_ns)
        if leader_terms and self._may_be_retransmitted(leader_terms[0], unreached, end_ns):
            del leader_terms[0]
        if not leader_terms:
            unreached = tuple(sorted((*unreached, *self._rejected_peers()), key=lambda failure: failure.place))
        unseen = self.leaders.unseen(unrequested)
        leaderships = self.leaders.leaderships(leader_terms, unseen, end, since_ns)
        paths = self.paths.facts(end, since_ns, timed=counted)
        elections = self.elections.elections(end, self.paths, awaited_ns if concludes else since_ns)
        traffic = self.flows.traffic(counted=True) if counted else ()
        progresses = self.replication.progresses()
        unread = [*self.unread.facts(end_ns)]
        facts = ClusterFacts(
            servers=self.servers.facts(since_ns),
            leaders=leaderships,
            leaderless=(),
            elections=elections,
            term_changes=self.terms.changes(since_ns),
            rejections=self._rejections(since_ns),
            snapshots=self.replication.snapshots(end, awaited_ns),
            transfers=self.transfers.transfers(elections, leaderships, end, awaited_ns),
            configurations=self.membership.history.facts(_with_campaigns(since_ns, elections if concludes else ())),
            traffic=traffic,
            replication=replicated(progresses, end, _shortest_round_trips(paths)) if counted else (),
            catch_ups=mark_unread(catch_ups(progresses, since_ns), unread),
            truncations=truncations(progresses, since_ns),
            silences=self.replication.silences.facts(self.servers.identified),
            paths=paths,
            unreached=unreached,
            unresolved=self.reach.unresolved(tried),
            from_outside=self.reach.from_outside(tried),
            end=end,
            incompatible=incompatibilities(self.servers.all(), traffic) if counted else (),
            unseen_leaders=unseen,
            backlogs=tuple(from_responses(lags_without_requests(progresses, end), end)) if counted else (),
            two_hosts=tuple(directory.duplicates()) if counted else (),
            unreadable_configuration=self.membership.history.last_unreadable,
            address_changes=self.membership.history.address_changes(),
        )
        if not concludes:
            self._leaderless.forget()  # its cache is valid only if it sees every poll
            return facts
        timeout = self._timeout()
        visibility = self._visibility(facts, timeout, unread)
        until = None if leaderships and leaderships[-1].ended_by == "capture_end" else end
        changed_ns = None if since_ns is None else self._changed_ns(end_ns)
        gaps = self._leaderless.facts(
            leader_terms, elections, until, visibility.cause, visibility.depends, changed_ns, unreached
        )
        facts = facts._replace(
            leaderless=tuple([gap for gap, cause in gaps if cause is None]),
            leader_unknown=tuple(LeaderUnknown(*gap[:2], cause) for gap, cause in gaps if cause is not None),
            election_timeout_seconds=timeout.seconds,
            election_timeout_bounds=(timeout.at_least, timeout.at_most),
        )
        evidence = self._evidence(end_ns, facts.timing)
        if counted:
            facts = with_writes(facts, evidence, progresses)
        return concluded(facts, evidence, [gap for gap, _ in gaps], self.inspected, since_ns)

    def _rejected_peers(self) -> list[Unreached]:
        """Return the rejections of unknown hosts by the only sender, if it has a second address.

        Its peers then probably have one too, and cannot identify themselves while they are rejected.
        """
        directory = self.servers.directory
        senders = [server.name for server in self.servers.all() if server.last_seen]
        if len(senders) != 1 or not directory.is_multihomed(senders[0]):
            return []
        return self.reach.rejected_by(senders[0], partial(directory.tried, self.paths.observations))

    def _may_be_retransmitted(self, leader_term: LeaderTerm, unreached: Sequence[Unreached], end_ns: int) -> bool:
        """Whether a leadership may have ended before the capture: it shows as one unanswered packet per follower.

        TCP retransmits old requests for minutes. A leader would send further messages, and would not campaign. On a
        failing link, a response may be just as old as the request.
        """
        if self.leaders.from_start:
            return False
        leader = leader_term.leader
        if self.leaders.current(leader) is leader_term and leader.resolved.last_seen != leader_term.last:
            return False
        own = [progress for progress in self.replication.progresses() if progress.term == leader_term.term]
        if not own or any(progress.first_ns != progress.last_ns for progress in own):
            return False
        failing = {frozenset(lost[:2]) for lost in unreached if lost.kind != "refused" and not lost.ended}
        answered = [frozenset((leader.resolved.name, each.follower.resolved.name)) for each in own if each.answered]
        if answered:
            return failing.issuperset(answered)
        if any(frozenset((leader.resolved.name, each.follower.resolved.name)) in failing for each in own):
            return True  # only a response would show that the requests are new
        # Heartbeats share a segment only after they have waited for an acknowledgement.
        return end_ns - leader_term.last_ns >= thresholds.JUST_NOW_NS or any(each.heartbeats > 1 for each in own)

    def _visibility(self, facts: ClusterFacts, timeout: ElectionTimeout, unread: Sequence[Unread]) -> Visibility:
        return Visibility(
            servers=facts.servers,
            traffic=facts.traffic or self.flows.traffic(counted=False),
            elections=facts.elections,
            unseen=facts.unseen_leaders,
            paths=facts.paths,
            election_timeout=timeout.seconds,
            leaderships=facts.leaders,
            unread=unread,
            pause_ns=timing(SLOWEST if timeout.at_most is None else timeout.seconds).pause_ns,
        )

    def evidence(self, end_ns: int) -> Evidence:
        """Return the observations of this cluster up to the given time, in nanoseconds since the epoch."""
        return self._evidence(end_ns, timing(self._timeout().seconds))

    def _evidence(self, end_ns: int, timers: Timing) -> Evidence:
        is_bulk = partial(self._is_bulk, end_ns, timers.following_ns)
        where = self.paths.topology()
        return Evidence(self.paths.observations, where, Place(end_ns, 0), timers, is_bulk, self._recoveries)

    def _recoveries(self, leader: ServerName) -> Iterator[tuple[ServerName, BulkTransfer]]:
        for progress in self.replication.progresses():
            if progress.recoveries.latest is not None and progress.leader.name == leader:
                yield progress.follower.name, progress.recoveries.latest

    def _timeout(self) -> ElectionTimeout:
        if self.inspected and any(found.facts.has_default_timers for found in self.inspected.inspections):
            return DQLITE_DEFAULT  # a short check with two outages has too few heartbeats for an estimate
        servers = self.servers.all()
        is_dqlite = runs_dqlite(servers, {server.family for server in servers})
        return election_timeout(pace_of(self.replication.progresses()), self.elections.waits, is_dqlite=is_dqlite)

    def _is_bulk(self, end_ns: int, due_ns: int, sender: ServerName, receiver: ServerName) -> bool:
        """Whether a leader is sending a long message to a follower, or waiting for a snapshot to be installed."""
        links = [link for link in self.paths.topology().links[sender] if link[:2] == (sender, receiver)]
        # In a file, the observations can be ahead of the messages that were fed.
        sent = (found.sent.timeline().last_until(end_ns) for link in links for found in link.connections.open)
        sent_ns = max((place.time_ns for place in sent if place is not None), default=0)
        is_stalled = end_ns - sent_ns > thresholds.LOSSY_STALL_NS
        return any(
            progress.pending or (sent_ns - progress.last_ns > due_ns and not is_stalled)
            for progress in self.replication.progresses()
            if (progress.leader.name, progress.follower.name) == (sender, receiver)
            and self.leaders.current(progress.leader.resolved) is not None  # otherwise the data are vote requests
        )

    def _changed_ns(self, end_ns: int) -> int:
        """Return a time before which all elections and leaderships are unchanged since the previous poll."""
        election, leadership = self.elections.first_rebuilt, self.leaders.first_rebuilt
        election_ns = end_ns if election is None else election.place.time_ns
        # An ongoing leadership cannot change the facts up to and including its first packet.
        return min(election_ns, end_ns if leadership is None else leadership.first.time_ns + 1)

    def _rejections(self, since_ns: int | None) -> tuple[Rejection, ...]:
        """Return the rejections in capture order, with the servers' current names."""
        found: list[tuple[Server, Server, Rejection]] = []
        for kept in (self.elections.rejections, self.replication.rejections):
            found += tail_since(kept, _time_of, since_ns, _REJECTIONS)
        if since_ns is None:
            return _named(found)
        known = found, self.servers.identified
        if known != self._cached_rejections[0]:
            self._cached_rejections = known, _named(found)
        return self._cached_rejections[1]

    # Released name.
    go_on = consume_steady


def _hooks(*trackers: Tracker) -> dict[int, list[Hook]]:
    return {type_: [hook for tracker in trackers for hook in tracker.hooks(type_)] for type_ in table.MESSAGE_NAMES}


def _time_of(rejection: tuple[Server, Server, Rejection]) -> int:
    return rejection[2].place.time_ns


def _named(found: Iterable[tuple[Server, Server, Rejection]]) -> tuple[Rejection, ...]:
    named = []
    for by, of, rejection in found:
        names = by.name, of.name
        is_same = names == (rejection.by, rejection.of)
        named.append(rejection if is_same else rejection._replace(by=names[0], of=names[1]))
    return tuple(sorted(named, key=attrgetter("place")))


def _with_campaigns(since_ns: int | None, elections: Sequence[Election]) -> int | None:
    """Extend a poll's period to its failed elections, which only the candidate's role at that time may explain."""
    failed = (election.place.time_ns for election in elections if election.outcome != "won")
    return None if since_ns is None else min([since_ns, *failed])


def _shortest_round_trips(paths: Iterable[PathFact]) -> dict[tuple[ServerName, ServerName], float]:
    """Return the minimum TCP round-trip time in seconds, as seen at the capture point, by sender and receiver."""
    trips = ((path.sender, path.receiver, path.round_trip_seconds) for path in paths)
    return {(sender, receiver): spread.min for sender, receiver, spread in trips if spread is not None}
