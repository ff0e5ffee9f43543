"""Derives events from a cluster's facts, deciding when each event is certain and which packet proves it."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.facts import Snapshot
from raft_dissect.cluster.state.silent import untimed_pause_ns
from raft_dissect.diagnosis.visibility import is_past_term
from raft_dissect.events.kinds import KINDS, ConnectionChange, Restart
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import ClusterFacts, Leadership, ServerName, Transfer
    from raft_dissect.cluster.servers.registry import Servers
    from raft_dissect.events.finished import EmittedFacts
    from raft_dissect.values import Message

_INSTANT_NS = 50_000_000
"""Queued messages arrive within this time. A deposed leader also learns of its successor within this time."""
_SILENCE_NS = 1_000_000_000
"""After this much silence, an undecided election round or a leadership is considered to have ended."""
_ANSWER_NS = 30_000_000_000
"""A follower may take this long to install a snapshot before the snapshot counts as unanswered."""
_SEEN_AT_ONCE = tuple((name, kind.each) for name, kind in KINDS.items() if kind.each)
"""The event kinds that are certain as soon as their fact exists, each with its `ClusterFacts` attribute."""
_TRANSFER_NS = 5_000_000_000
"""After this time, a transfer can no longer make its target the leader."""


class CertainEvent:
    """An event that is ready to be emitted, unless it is a duplicate. A named tuple would be slower to create."""

    __slots__ = ("fact", "key", "kind", "name", "place")

    def __init__(
        self, kind: str, place: Place, fact: object, key: tuple[object, ...], name: tuple[object, ...] = ()
    ) -> None:
        self.kind, self.place, self.fact = kind, place, fact
        self.key = key
        """Identifies the event among those of its kind."""
        self.name = name
        """Identifies the event regardless of its packet position.

        Delayed reassembly can reveal an earlier packet for the same event.
        """


class EndedLeadership(NamedTuple):
    """A leadership whose end has been emitted as an event."""

    leader: ServerName
    last: Place
    """The leader's last message at the time when the event was emitted."""
    is_final: bool
    """Whether the leader has a successor or has stepped down, so that its further messages are irrelevant."""


Endings = dict[int, dict["Place", EndedLeadership]]
"""The leaderships whose end was emitted, keyed by term and then by the leader's first message as known at the time."""


class Horizon(NamedTuple):
    """The period in which the capture is complete: from the latest packet drop to the present."""

    now_ns: int
    complete_ns: int
    is_last: bool = False
    """Whether the capture has ended, so that nothing can be confirmed any more."""

    def silence(self, last: Place) -> int:
        """Return the nanoseconds elapsed since `last` or since the latest capture drop, whichever is later."""
        return self.now_ns - max(last.time_ns, self.complete_ns)


def certain_events(
    facts: ClusterFacts, horizon: Horizon, endings: Endings, emitted: EmittedFacts
) -> Iterator[CertainEvent]:
    """Yield all events that are certain by now, possibly including some that were emitted before.

    This also updates `endings`, which holds the leaderships whose end has been emitted, and `emitted`, which holds the
    facts that have no events left to emit.
    """
    yield from _servers(facts, emitted)
    yield from _connections(facts, emitted)
    yield from _terms(facts, emitted)
    yield from _elections(facts, horizon, emitted)
    yield from _leaders(facts, horizon, endings, emitted)
    yield from _configurations(facts)
    yield from _seen_at_once(facts, emitted)
    yield from _replication(facts)
    yield from _snapshots(facts, horizon)
    for transfer in facts.transfers:
        if _is_over(transfer, horizon):
            yield CertainEvent("transfer_ended", transfer.led or transfer.place, transfer, (transfer.place,))


def _terms(facts: ClusterFacts, emitted: EmittedFacts) -> Iterator[CertainEvent]:
    for change in emitted.appended("term_change", facts.term_changes):
        is_first = change.old is None and change.cause != "restart"
        if not (is_first and is_past_term(facts, change.new, change.place, change.server)):
            key = change.place, change.new
            yield CertainEvent("term_change", change.place, change, key, (change.server, change.new))


def _configurations(facts: ClusterFacts) -> Iterator[CertainEvent]:
    for configuration in facts.configurations:
        key = (configuration.conf_index, configuration.term, configuration.servers)
        name = (configuration.conf_index, configuration.servers)
        yield CertainEvent("configuration", configuration.place, configuration, key, name)
        if configuration.committed is not None and configuration.decided_at is not None:
            kind = "configuration_committed" if configuration.committed else "configuration_rolled_back"
            yield CertainEvent(kind, configuration.decided_at, configuration, key, name)
    for change in facts.address_changes:
        yield CertainEvent("address_changed", change.shown, change, (change.server, change.conf_index))


def _seen_at_once(facts: ClusterFacts, emitted: EmittedFacts) -> Iterator[CertainEvent]:
    for name, each in _SEEN_AT_ONCE:
        found = getattr(facts, each)
        if not found or not emitted.pending(name, found):
            continue
        seen: dict[Place, int] = dict.fromkeys([fact.place for fact in found], 0)  # one packet can hold many responses
        for fact in found:
            seen[fact.place] += 1
            yield CertainEvent(name, fact.place, fact, (fact.place, seen[fact.place]))
            emitted.add(name, fact)


def _servers(facts: ClusterFacts, emitted: EmittedFacts) -> Iterator[CertainEvent]:
    for server in facts.servers:
        if server.first_seen is not None:
            yield CertainEvent("server", server.first_seen, server, (server.name, server.first_seen), (server.name,))
        for place in emitted.pending(("restart", server.name), server.restarts) if server.restarts else ():
            yield CertainEvent("restart", place, Restart(server.name), (place,))
            emitted.add(("restart", server.name), place)


def _connections(facts: ClusterFacts, emitted: EmittedFacts) -> Iterator[CertainEvent]:
    for path in emitted.pending("path", facts.paths):
        emitted.add("path", path)
        pair = path.sender, path.receiver
        for event in emitted.appended(pair, path.events):
            kind = f"connection_{event.kind}"
            if kind in KINDS:
                connection = ConnectionChange(path.sender, path.receiver, event)
                yield CertainEvent(kind, event.place, connection, (event.place, event.stream))


def _elections(facts: ClusterFacts, horizon: Horizon, emitted: EmittedFacts) -> Iterator[CertainEvent]:
    latest: dict[object, Place] = {}  # each candidate's latest round
    for election in facts.elections:
        latest[election.candidate] = election.place
    led = {leadership.term for leadership in facts.leaders}
    for election in emitted.pending("election", facts.elections):
        key = (election.place, election.term, election.pre_vote)
        yield CertainEvent("election_begun", election.place, election, key)
        last = election.last or election.place
        again = latest[election.candidate] > election.place
        decided = election.outcome == "won" or (election.term in led and not election.pre_vote)
        if election.outcome != "unknown" and (decided or again or horizon.silence(last) >= _SILENCE_NS):
            yield CertainEvent("election_ended", last, election, key)
            emitted.add("election", election)


def _leaders(facts: ClusterFacts, horizon: Horizon, endings: Endings, emitted: EmittedFacts) -> Iterator[CertainEvent]:
    newest = max([leadership.term for leadership in facts.leaders], default=0)
    silence_ns = max(_SILENCE_NS, 2 * facts.timing.heartbeat_ns)
    if not facts.election_timeout_bounds[0]:  # too few requests to know how long this leader usually pauses
        silence_ns = max(silence_ns, untimed_pause_ns(facts))
    for leadership in emitted.pending("leader", facts.leaders):
        if leadership.term not in endings and _is_stale(leadership, facts):
            continue
        key = (leadership.term, leadership.first)
        yield CertainEvent("leader", leadership.first, leadership, key, (leadership.term, leadership.leader))
        reported = endings.setdefault(leadership.term, {})
        first = _emitted_as(leadership, reported)
        key, ended = (leadership.term, first), reported.get(first)
        if ended is not None and ended.is_final:
            emitted.add("leader", leadership)
            continue
        is_final = leadership.term < newest or leadership.ended_by in ("new_leader", "step_down")
        if ended is not None and leadership.last > ended.last and not is_final:
            del reported[first]
            ended = None
            yield CertainEvent("leader_returned", leadership.last, leadership, (*key, leadership.last))
        is_silent = leadership.ended_by != "capture_end" and horizon.silence(leadership.last) >= silence_ns
        is_silent = is_silent and not _is_out_of_sight(leadership, facts)
        if is_final or (is_silent and ended is None):
            reported[first] = EndedLeadership(leadership.leader, leadership.last, is_final)
        if ended is None and (is_final or is_silent):
            place = leadership.last
            if is_final and leadership.ended is not None:
                # Queued messages can reveal a leader long after its successor took over.
                place = max(leadership.ended, leadership.first)
            yield CertainEvent("leader_ended", place, leadership, (*key, leadership.last, is_final))


def _is_out_of_sight(leadership: Leadership, facts: ClusterFacts) -> bool:
    """Whether a leader's messages stopped only because the follower at the capture point exited."""
    exits = (absence for absence in facts.absences if absence.evidence == "exited" and absence.server == facts.vantage)
    return leadership.leader != facts.vantage and any(
        abs(absence.begun.time_ns - leadership.last.time_ns) <= facts.timing.following_ns for absence in exits
    )


def _is_stale(leadership: Leadership, facts: ClusterFacts) -> bool:
    """Whether all of a leader's messages may be one stale burst, from a TCP queue or a process that just resumed."""
    if leadership.last.time_ns - leadership.first.time_ns >= _INSTANT_NS:
        return False
    if any(election.term == leadership.term for election in facts.elections):
        return False
    soon = Place(leadership.last.time_ns + _SILENCE_NS, 0)
    is_outdated = any(change.new > leadership.term and change.place <= soon for change in facts.term_changes)
    is_outdated |= any(other.term > leadership.term and other.first <= soon for other in facts.leaders)
    is_answered = any(
        change.new == leadership.term and change.server != leadership.leader for change in facts.term_changes
    )
    return is_outdated or not is_answered


def _emitted_as(leadership: Leadership, reported: dict[Place, EndedLeadership]) -> Place:
    """Return the first message that was known for a leadership when its end was emitted.

    An earlier message from the same leadership may have arrived since then.
    """
    for first, ended in reported.items():
        if first > leadership.first and ended.leader == leadership.leader:
            return first
    return leadership.first


def _replication(facts: ClusterFacts) -> Iterator[CertainEvent]:
    for catch_up in facts.catch_ups:
        if catch_up.finished is not None:
            yield CertainEvent("catch_up_ended", catch_up.finished, catch_up, (catch_up.place,))
    for silence in facts.silences:
        if silence.ended is not None:
            yield CertainEvent("follower_returned", silence.ended, silence, (silence.place,))


def _snapshots(facts: ClusterFacts, horizon: Horizon) -> Iterator[CertainEvent]:
    for snapshot in facts.snapshots:
        key = (snapshot.started,)
        yield CertainEvent("snapshot_begun", snapshot.started, snapshot, key)
        if snapshot.finished is not None:
            yield CertainEvent("snapshot_sent", snapshot.finished, snapshot, key)
        last = snapshot.answered or snapshot.finished or snapshot.started
        waits = snapshot.outcome == "unanswered" and horizon.silence(last) < _ANSWER_NS
        if snapshot.outcome != "in_progress" and not waits:
            yield CertainEvent("snapshot_ended", last, snapshot, key)


def begun_snapshot(message: Message, servers: Servers) -> Snapshot:
    """Return the fact for an InstallSnapshot message that is still being received."""
    fields = message.fields
    return Snapshot(
        servers.sender(message.stream).name,
        servers.receiver(message.stream).name,
        fields.get("term", 0),
        fields.get("last_index"),
        fields.get("last_term"),
        message.payload_length,
        message.first,
        None,
        None,
        "in_progress",
    )


def _is_over(transfer: Transfer, horizon: Horizon) -> bool:
    """Whether the outcome of a transfer is final."""
    if transfer.outcome in ("unknown", "done"):
        return transfer.outcome == "done"
    # Until another server leads, the target may still get the missing votes.
    return transfer.reason == "other_leader" or horizon.silence(transfer.place) >= _TRANSFER_NS
