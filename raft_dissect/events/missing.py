"""Derives the events for missing and returning servers, and for the loss and recovery of quorum."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from raft_dissect.cluster.intervals import between
from raft_dissect.cluster.state.absences import is_hang_of_replaced_leader
from raft_dissect.cluster.state.quorum import quorum
from raft_dissect.cluster.thresholds import MIN_REFUSALS
from raft_dissect.events.certain import CertainEvent
from raft_dissect.events.kinds import VoterCount
from raft_dissect.util.addresses import split
from raft_dissect.util.units import NEVER_NS
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import Absence, AbsenceKind, ClusterFacts, Leadership, ServerName
    from raft_dissect.cluster.state.quorum import Quorum
    from raft_dissect.events.certain import Horizon

_LASTING_NS: dict[AbsenceKind, int] = {
    "down": 2_000_000_000,
    "hung": 4_000_000_000,
    "gone": 4_000_000_000,
    "cut_off": 4_000_000_000,
    "unresponsive": 4_000_000_000,
}
"""How long a server must be missing before the event is certain, for each kind of `Absence`.

Linux retransmits after 0.2, 0.6, 1.4 and 3 seconds, and only the last attempt shows whether the other host is up.
"""
_LOSS_GRACE_NS = 15_000_000_000
_SILENCE_NS = 1_000_000_000
"""The cluster may be leaderless after this long without a message from a leader.

The same delay applies after a vote request.
"""
_IN_FLIGHT_NS = 200_000_000
"""Messages that a server sent before it failed may still arrive for this long."""
_SETTLED_NS = 30_000_000_000
"""An `Absence` that ended at least this long ago and has not changed produces no more events."""


class AbsenceEvents:
    """Remembers which of a cluster's `Absence` facts were reported, because their times can shift as packets arrive."""

    def __init__(self) -> None:
        self._reported: dict[ServerName, Absence] = {}  # the latest of each server
        self._over: set[Absence] = set()  # absences with no events left
        self._lost_quorum: VoterCount | None = None
        self._lost_since = Place(0, 0)

    def events(self, facts: ClusterFacts, horizon: Horizon) -> Iterator[CertainEvent]:
        """Yield the events that have become certain since the previous poll."""
        self._rename(facts)
        for absence in [absence for absence in facts.absences if absence not in self._over]:
            yield from self._absence(absence, facts, horizon)
        long_ago_ns = horizon.now_ns - _SETTLED_NS
        self._over = {
            absence for absence in facts.absences if absence.ended is not None and absence.ended.time_ns < long_ago_ns
        }
        yield from self._returned(facts, horizon)
        yield from self._voters(facts, horizon)

    def _rename(self, facts: ClusterFacts) -> None:
        """Rekey the outages of servers whose ids have become known, unless a different server now has the address."""
        if not self._reported:
            return
        kept = {absence.server for absence in facts.absences}
        for server in facts.servers:
            addresses = server.addresses
            for host in (*addresses, *(split(address)[0] for address in addresses)):
                if host != server.name and host in self._reported and host not in kept:
                    self._reported[server.name] = self._reported.pop(host)._replace(server=server.name)

    def _absence(self, absence: Absence, facts: ClusterFacts, horizon: Horizon) -> Iterator[CertainEvent]:
        reported = self._reported.get(absence.server)
        if reported is not None and reported.ended is None:
            is_certain = not _awaits_retransmission(absence, facts, horizon)
            if absence.ended is not None and absence.ended > reported.begun and is_certain:
                yield from self._back(reported, absence.ended, facts)
            return
        if reported is not None and reported.ended is not None and absence.begun < reported.ended:
            if absence.ended is not None:
                self._reported[absence.server] = reported._replace(ended=max(absence.ended, reported.ended))
                return
            # The server was reported as back, but is still missing, or missing again.
            absence = absence._replace(begun=reported.ended, place=max(absence.place, reported.ended))
        if _lasts(absence, horizon, facts) and _is_reportable(absence, facts):
            self._reported[absence.server] = absence._replace(ended=None)
            yield CertainEvent("server_missing", absence.place, absence, (absence.server, absence.place))
            if absence.ended is not None:
                yield from self._back(absence, absence.ended, facts)

    def _returned(self, facts: ClusterFacts, horizon: Horizon) -> Iterator[CertainEvent]:
        """Yield a recovery event for each server that was reported missing, but has since resumed sending."""
        if not self._reported:
            return
        missing = {absence.server for absence in facts.absences if absence.ended is None}
        seen = {server.name: server.last_seen for server in facts.servers}
        for name, reported in list(self._reported.items()):
            last = seen.get(name)
            is_missing = name in missing or _awaits_retransmission(reported, facts, horizon)
            if reported.ended is None and not is_missing and last is not None and last > reported.place:
                yield from self._back(reported, last, facts)

    def _back(self, absence: Absence, ended: Place, facts: ClusterFacts) -> Iterator[CertainEvent]:
        absence = self._reported[absence.server] = absence._replace(ended=ended)
        if not _is_replaced(absence, facts):
            yield CertainEvent("server_back", ended, absence, (absence.server, ended))

    def _voters(self, facts: ClusterFacts, horizon: Horizon) -> Iterator[CertainEvent]:
        if not facts.absences and self._lost_quorum is None:
            return
        members = quorum(facts, Place(horizon.now_ns, 0))
        # A server that is cut off from the leader may still help to elect another one.
        missing = tuple(absence for absence in members.missing if absence.kind not in ("cut_off", "unresponsive"))
        members = members._replace(missing=missing)
        if self._lost_quorum is None:
            lasting = members._replace(missing=tuple(absence for absence in missing if _lasts(absence, horizon, facts)))
            if (
                lasting.all_vote
                and lasting.shows_all
                and lasting.surplus_voters < 0
                and _nobody_leads(facts, lasting, horizon)
            ):
                self._lost_quorum = _count(lasting)
                self._lost_since = max(absence.place for absence in lasting.missing)
                yield CertainEvent("quorum_lost", self._lost_since, self._lost_quorum, (self._lost_since,))
        elif members.surplus_voters >= 0:
            since = self._lost_since
            back = [
                absence.ended
                for absence in self._reported.values()
                if absence.ended is not None and absence.ended > since
            ]
            place = max(back, default=Place(horizon.now_ns, 0))
            self._lost_quorum = None
            yield CertainEvent("quorum_back", place, _count(members), (since,))


def _awaits_retransmission(absence: Absence, facts: ClusterFacts, horizon: Horizon) -> bool:
    """Whether an unreachable server's recovery can be detected only at the next TCP retransmission.

    The retransmission interval doubles with each attempt.
    """
    if absence.kind != "gone" or absence.reached is not None:
        return False
    failures = (
        failure
        for failure in facts.unreached
        if failure.receiver == absence.server and failure.kind == "unacknowledged"
    )
    return any(
        failure.ended is None and horizon.now_ns < 2 * failure.last.time_ns - failure.place.time_ns + _SILENCE_NS
        for failure in failures
    )


def _is_replaced(absence: Absence, facts: ClusterFacts) -> bool:
    """Whether a different server has taken over the missing server's address, which does not count as a recovery."""
    missing = facts.server(absence.server)
    was_at = {absence.server, *(() if missing is None else missing.addresses)}
    for server in facts.servers:
        if (
            server.name != absence.server
            and server.addresses
            and server.first_seen
            and server.first_seen > absence.begun
        ):
            address = server.addresses[-1]
            if address in was_at or split(address)[0] in was_at:
                return True
    return False


def _lasts(absence: Absence, horizon: Horizon, facts: ClusterFacts) -> bool:
    lasting_ns = _LASTING_NS[absence.kind]
    if absence.kind == "gone":  # by then, a server behind a firewall has requested votes
        lasting_ns = max(lasting_ns, round(2.5e9 * facts.election_timeout_seconds))
    elif absence.kind != "down" and _may_be_packet_loss(absence, facts):
        lasting_ns = _LOSS_GRACE_NS
    elif is_hang_of_replaced_leader(absence, facts):  # it is over, so no later retransmission can change its kind
        lasting_ns = facts.timing.following_ns
    if absence.ended is not None:
        return absence.ended.time_ns - absence.begun.time_ns >= lasting_ns
    return horizon.silence(absence.place) >= lasting_ns


def _may_be_packet_loss(absence: Absence, facts: ClusterFacts) -> bool:
    """Whether random packet loss may turn out to explain a server's silence."""
    if absence.kind == "cut_off":
        # After a long backoff, seconds pass between retransmissions, and two lost ones prove nothing.
        own = [failure for failure in facts.unreached if absence.server in (failure.sender, failure.receiver)]
        return bool(own) and sum(failure.times for failure in own) <= MIN_REFUSALS
    lost = (
        failure
        for failure in facts.unreached
        if failure.ended is None and failure.kind in ("unacknowledged", "unanswered")
    )
    return (
        absence.ended is None and absence.kind == "hung" and any(failure.receiver != absence.server for failure in lost)
    )


def _is_reportable(absence: Absence, facts: ClusterFacts) -> bool:
    """Whether an `Absence` should be emitted: no evidence contradicts its kind, and no other event reports it."""
    if absence.evidence == "isolated":  # `peers_down` reports it, without blaming the peer
        return False
    if absence.kind == "gone":
        seen = facts.last_seen(absence.server)
        return absence.ended is not None or seen is None or seen.time_ns <= absence.begun.time_ns + _IN_FLIGHT_NS
    if absence.kind == "cut_off":  # valid only while the leader is unchanged
        before, now = facts.leader_at(absence.place), max(facts.leaders, key=_last_of, default=None)
        return before is not None and now is not None and before.leader == now.leader
    if absence.kind not in ("hung", "unresponsive") or facts.estimated:
        return True
    until_ns = NEVER_NS if absence.ended is None else absence.ended.time_ns
    meanwhile = between(facts.silences, Place(absence.begun.time_ns, 0), Place(until_ns, sys.maxsize))
    return all(silence.follower != absence.server for silence in meanwhile)  # `follower_silent` reports these


def _last_of(leadership: Leadership) -> Place:
    return leadership.last


def _nobody_leads(facts: ClusterFacts, members: Quorum, horizon: Horizon) -> bool:
    """Whether all leaders are silent, and all voters are known from a configuration or from vote requests."""
    if facts.estimated and not any(gap.ended_by == "capture_end" for gap in facts.leaderless):
        return False
    silent_ns = min((horizon.silence(leadership.last) for leadership in facts.leaders), default=_SILENCE_NS)
    since = min(absence.begun for absence in members.missing)
    asked = any(
        election.place > since and horizon.silence(election.place) >= _SILENCE_NS for election in facts.elections
    )
    return silent_ns >= (_SILENCE_NS if members.is_known or asked else facts.timing.reconnect_ns)


def _count(members: Quorum) -> VoterCount:
    return VoterCount(
        len(members.voters), members.up, members.needed, tuple(absence.server for absence in members.missing)
    )
