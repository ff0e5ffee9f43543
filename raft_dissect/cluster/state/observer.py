"""Whether responses could reach the observer, which is the server that made the attempts.

Raft responds on a connection that the peer opens. A server that nobody can reach therefore gets no response from
healthy peers, and a server whose own link is down sees all other hosts vanish.

Invariant: silence counts against a peer only while a witness reaches the observer. Refusals, exits and ICMP errors are
observed directly, and need none.
"""

from __future__ import annotations

from functools import cache, cached_property, partial, reduce
from operator import or_
from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.network.loss_rates import may_be_own_loss
from raft_dissect.cluster.state.backoff import all_back_ns, reconnected_ns
from raft_dissect.cluster.state.causes import STOPPED, attempts, verdict
from raft_dissect.cluster.state.hosts import may_lead_unseen
from raft_dissect.cluster.state.merged_files import (
    asked_since_ns,
    end_of_its_file,
    is_at_start_of_file,
    is_outdated,
    with_unseen_past,
)
from raft_dissect.cluster.state.observable import observable
from raft_dissect.cluster.state.observer_hosts import ObserverHosts

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, Election, Rebinding, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.cluster.state.causes import Episode
    from raft_dissect.cluster.state.outages import Outage
    from raft_dissect.observed.life_signs import LifeSigns
    from raft_dissect.values import Place

    _Signs = Sequence[tuple[ServerName, LifeSigns]]

_DIRECT = attempts("address refused", "link refused", "port refused", "port reset", "process exited")
_FROM_ACTIVITY = attempts("raft answered", "link unanswered")
"""A stream counts as active throughout a gap in the capture, so that a hung server would seem to be cut off."""
_Period = tuple[int, int]


class Observers:
    """The servers that made the attempts. They are suspects too, until a witness clears them."""

    def __init__(self, outages: Sequence[Outage], facts: ClusterFacts, evidence: Evidence) -> None:
        self._rebound = [with_unseen_past(found, evidence) for found in facts.rebindings]
        self._elections, self._evidence = facts.elections, evidence
        self._vantage, self._hosts, self._leaders = facts.vantage, facts.hosts, facts.leaders
        self._unreached = facts.unreached
        self._own = ObserverHosts(facts, evidence)
        self._may_lead = {name for view in facts.hosts[:1] for name in may_lead_unseen(facts, view)}
        self._stuck = {(view.server, peer) for view in facts.hosts for peer in view.unacknowledging}
        """The links on which an inspected host's kernel keeps retransmitting. A short capture may not show that."""
        self._flapping = [fault for fault in facts.link_faults if fault.is_intermittent]
        self._outages: dict[ServerName, dict[ServerName, list[Outage]]] = {}
        """By receiver and sender."""
        for outage in outages:
            self._outages.setdefault(outage.receiver, {}).setdefault(outage.sender, []).append(outage)
        self._inbound, self._responses = cache(partial(_inbound, evidence)), cache(partial(_responses, evidence))

    def observe(self, episode: Episode) -> Episode | None:
        """Return the observable part of an episode, with the outcomes for both addresses and for the observer."""
        if episode.evidence in ("host", "probe"):
            return episode  # neither depends on the capture, or on a connection that the peer opens
        cut = end_of_its_file(episode, self._unreached, self._evidence)
        seen = self._from_traffic(episode) if cut is None else self._from_one_file(episode, cut)
        if seen is None or seen.ended is None or not is_at_start_of_file(seen.ended, self._evidence):
            return seen
        # The server may have been just as active all along, out of the earlier files' sight. That is no recovery.
        if cut is None and "raft unanswered" in seen.attempts:
            return None
        is_failing = any(lost.receiver == seen.server and not lost.ended for lost in self._unreached)
        return seen._replace(ended=None if is_failing else seen.ended, unwatched=seen.unwatched or cut or seen.ended)

    def _from_one_file(self, episode: Episode, cut: Place) -> Episode | None:
        """Judge an episode by the time until its file ended. Another file's packets are no witnesses."""
        evidence, is_direct = self._evidence, episode.attempts & (_DIRECT | STOPPED)
        if cut.time_ns - episode.begun.time_ns < evidence.timing.hung_ns and not is_direct:
            return None
        by_host = self._own.judge(episode, is_failing=episode.server in self._outages)  # only for ongoing episodes
        seen = self._from_traffic(episode if by_host else episode._replace(ended=cut))
        if seen is None or seen.ended not in (None, cut):
            return seen
        is_stale = is_outdated(cut, episode.ended or evidence.end)
        return seen._replace(ended=episode.ended, unwatched=seen.unwatched or (cut if is_stale else None))

    def _from_traffic(self, episode: Episode) -> Episode | None:
        if episode.server in self._own.untested:
            return None
        if episode.server in self._own.misled:
            return episode.observing("address rebound", "observer rebound")
        if episode.server in self._own.unsent and episode.evidence == "refused" and episode.ended is None:
            return None  # the observer's own firewall sends these resets
        # Dropped packets do not change what the host shows.
        by_host = self._own.judge(episode, is_failing=episode.server in self._outages)
        if by_host and "observer unreachable" in by_host.attempts and (earlier := self._while_reached(episode)):
            return earlier
        episode = by_host or episode
        seen = episode if episode.attempts & _DIRECT else self._without_drops(episode)
        return seen if by_host or seen is None else self._own.unless_cut_off(self._with_observer(seen))

    def may_lose_packets(self, name: ServerName, peers: Collection[ServerName], first: Place, last: Place) -> bool:
        """Whether a server's own packets to some peers went unanswered in a period, or left no trace on the wire."""
        evidence, period = self._evidence, (first.time_ns, last.time_ns)
        if any(self._failing(name, peer, period) for peer in peers) or not self._shows_a_response:
            return True
        if not evidence.lifecycle or not evidence.raft_from(name).within(*period):
            return False
        # A request that is known only from a system call may never have left the host.
        held = (found for peer in peers for route in evidence.routes(peer, name) for found in route.open)
        is_captured = any(found.sent.last_ns >= first.time_ns and not found.is_synthesized for found in held)
        return not is_captured and not any(evidence.at_port(peer, "accepted", name).within(*period) for peer in peers)

    def _without_drops(self, episode: Episode) -> Episode | None:
        if not self._evidence.has_drops:
            return episode
        if episode.ended is None and episode.unwatched is None:
            # The response to the last attempt may have been dropped, after which nobody need try the server again.
            episode = episode._replace(unwatched=self._evidence.drops.first_from(self._last_attempt_ns(episode)))
        period = episode.begun, episode.ended or episode.unwatched or self._evidence.end
        seen = observable(*period, self._evidence)
        if seen is None or seen == period:
            return seen and episode
        first, last = seen
        return episode._replace(
            attempts=episode.attempts - _FROM_ACTIVITY if episode.evidence == "silence" else episode.attempts,
            place=max(episode.place, first),
            begun=first,
            unwatched=episode.unwatched or (last if episode.ended and last < episode.ended else None),
        )

    def _last_attempt_ns(self, episode: Episode) -> int:
        """Return when a server was last tried; the end of the capture if the attempts continue."""
        evidence, end_ns = self._evidence, self._evidence.end.time_ns
        failed = [outage.last for sent in self._outages.get(episode.server, {}).values() for outage in sent]
        if "host unanswered" in episode.attempts:
            return max(failed).time_ns
        last = max((evidence.raft_to(episode.server).last_until(end_ns) or episode.place, episode.place, *failed))
        is_given_up = "raft unanswered" in episode.attempts and end_ns - last.time_ns > evidence.timing.campaign_ns
        return last.time_ns if is_given_up else end_ns + 1

    def _while_reached(self, episode: Episode) -> Episode | None:
        """Return the part of a host's outage that preceded the observer's own fault; None if no witness shows one.

        An inspection shows the present state. It says nothing about a time in which other peers were still responding.
        """
        evidence, first_ns = self._evidence, episode.place.time_ns
        if self._vantage is None or "host unanswered" not in episode.attempts or episode.server in self._own.unsent:
            return None
        last = evidence.raft_to(self._vantage).last_until(evidence.end.time_ns)
        if last is None or last.time_ns - first_ns < thresholds.BLOCKED_NS:
            return None
        seen = self._without_drops(episode._replace(ended=last))
        seen = seen and self._own.unless_cut_off(self._with_observer(seen))
        if seen is None or verdict(seen.attempts).cause != "host_gone":
            return None
        return seen._replace(ended=None, unwatched=seen.unwatched or last)

    def _with_observer(self, episode: Episode) -> Episode:
        evidence, name = self._evidence, episode.server
        cause, remaining = verdict(episode.attempts)
        is_decided = cause is not None or "observer_at_fault" not in remaining or episode.evidence == "isolated"
        if is_decided and not self._rebound:
            return episode
        rebound = [found for found in self._rebound if episode.overlaps(found.first, found.last)]
        if any(found.server == evidence.vantage and found.new_host for found in rebound):
            # The observer's new address explains why a peer's address seems to be abandoned.
            rebound = [found for found in rebound if found.is_proven or found.is_taken or found.new_host]
        misaddressed = {server for found in rebound for server in found.servers}
        if name in misaddressed and episode.evidence != "isolated":
            return self._until_reached(episode, rebound).observing("address rebound", "observer answered")
        period = asked_since_ns(episode, evidence), (episode.ended or evidence.end).time_ns
        failing = [outage for sender in self._outages.get(name, ()) for outage in self._failing(sender, name, period)]
        senders = {link.sender for link in evidence.links(name) if link.receiver == name}
        observers = {sender for sender in senders if evidence.raft_from(sender, name).within(*period)}
        observers |= {outage.sender for outage in failing}
        # A response to the server's last message was sent before the episode, and requests nothing.
        unanswered = episode.begun.time_ns + thresholds.TOGETHER_NS, period[1]
        asking = {sender for sender in observers if evidence.raft_from(sender, name).within(*unanswered)}
        asking |= {outage.sender for outage in failing}
        if misaddressed and misaddressed >= (asking or observers or senders):
            # An unproven doubt gets no finding, so the lost contact must stay.
            doubted = episode._replace(attempts=episode.attempts - {"observer answered"})
            return doubted.observing("observer rebound") if any(found.is_proven for found in rebound) else doubted
        if is_decided:
            return episode
        if not observers or self._was_replaced(episode):
            return episode.observing("observer answered")
        return self._tested(episode, observers, failing)

    def _until_reached(self, episode: Episode, rebound: Sequence[Rebinding]) -> Episode:
        """Reopen an episode that ended only because the server sends from a new address, which nobody dials."""
        evidence, name = self._evidence, episode.server
        left = [found for found in rebound if found.server == name and found.successor and not found.is_over]
        if episode.ended is None or not left:
            return episode
        # A traced leader writes its responses to the vacant address, which reaches nobody.
        is_vacant = any(found.is_proven for found in left) and any(found.new_host for found in left)
        is_reached = evidence.reached(name).first_from(episode.ended.time_ns - thresholds.TOGETHER_NS)
        return episode if is_reached and not is_vacant else episode._replace(ended=None)

    def _tested(self, episode: Episode, observers: Collection[ServerName], failing: Sequence[Outage]) -> Episode:
        """Look for a witness at the time of the attempts; `failing` are the outages towards the server."""
        evidence, until_ns = self._evidence, (episode.ended or self._evidence.end).time_ns
        requests = (evidence.raft_from(observer, episode.server).last_until(until_ns) for observer in observers)
        tried = max((*(outage.last for outage in failing), *filter(None, requests)))
        tested = _while_failing(episode, tried, evidence)
        may_lead = episode.ended is None and episode.server in self._may_lead and observers == {self._vantage}
        refusals = (self._was_refused(name, episode) for name in observers)
        is_unreached = "host unanswered" in episode.attempts or not episode.attempts
        if is_unreached and (may_lead or all(refusals)):
            return episode  # the others may still have a leader, so only the path from the observer is known to fail
        if any(self._is_reached(observer, episode, tested) for observer in observers) or (
            failing and "raft unanswered" not in episode.attempts and self._has_link(episode, failing, tested)
        ):
            return episode.observing("observer answered")
        # Once the observer is reached again, and no longer tries the server, nothing is left to explain.
        inbound = reduce(or_, map(evidence.raft_to, observers))
        is_over = episode.ended is None and inbound.first_from(tried.time_ns + thresholds.RETRY_NS)
        return episode._replace(ended=inbound.first_from(tried.time_ns)) if is_over else episode

    def _was_replaced(self, episode: Episode) -> bool:
        """Whether a third server helped to replace a silent leader at once, and so had lost it like the observer."""
        name, timing = episode.server, self._evidence.timing
        ended = (found for found in self._leaders if abs(found.last.time_ns - episode.begun.time_ns) <= timing.pause_ns)
        before = next((found for found in ended if found.leader == name != self._vantage), None)
        if before is None:
            return False
        won = (found for found in self._elections if (found.term, found.outcome) == (before.term + 1, "won"))
        prompt = (found for found in won if found.place.time_ns - before.last.time_ns <= timing.campaign_ns)
        return any(
            {found.candidate, *found.granted} - {name, self._vantage} for found in prompt if found.candidate != name
        )

    def _failing(self, sender: ServerName, receiver: ServerName, period: _Period) -> list[Outage]:
        return [outage for outage in self._outages.get(receiver, {}).get(sender, ()) if outage.overlaps(*period)]

    def _is_reached(self, observer: ServerName, episode: Episode, tested: _Period) -> bool:
        """Whether a member could send to the observer's port during an episode."""
        evidence, name = self._evidence, episode.server
        last_sent = evidence.raft_from(name).last_until(episode.begun.time_ns) or episode.begun
        if "raft unanswered" in episode.attempts and tested[1] < reconnected_ns(last_sent, evidence):
            return False
        is_delivered = "link answered" in episode.attempts or (
            name == evidence.vantage and "host answered" in episode.attempts
        )
        # After an outage at the observer, new client connections work long before the peers' Raft connections do.
        needs_raft = "raft unanswered" in episode.attempts and not is_delivered
        if needs_raft and (
            self._is_left_out(observer, episode) or may_be_own_loss(observer, name, tested, evidence, self._hosts)
        ):
            return False
        if any(self._witnesses(observer, *found, episode, tested) for found in self._inbound(observer, needs_raft)):
            return True
        if not is_delivered or self._may_have_moved(observer, episode) or self._flaps(observer, episode):
            return False
        # The server's own connection to the observer counts. Had it broken, the capture would show retransmissions.
        first_ns, last_ns = tested
        held = (connection for route in evidence.routes(observer, name) for connection in route.open)
        return any(connection.is_established and connection.is_acknowledged for connection in held) or bool(
            evidence.raft_from(name, observer).within(first_ns - evidence.timing.campaign_ns, last_ns)
        )

    def _flaps(self, observer: ServerName, episode: Episode) -> set[ServerName]:
        """Return the third servers whose links to the observer flapped during an episode. That may be its own link."""
        during = (fault for fault in self._flapping if episode.overlaps(fault.place, fault.ended or self._evidence.end))
        return {end for fault in during if observer in fault[:2] for end in fault[:2]} - {observer, episode.server}

    def _is_left_out(self, observer: ServerName, episode: Episode) -> bool:
        """Whether the other voters may still have a leader, whose messages do not reach the observer.

        Without a leader, they would grant the observer's vote requests, or send their own. If it campaigns from the
        start of the capture, its own outage may just have ended, and each connection has its own backoff.
        """
        evidence = self._evidence
        is_early = self._silent_until_ns(episode) - evidence.first_ns < thresholds.BACKOFF_NS
        is_early = is_early and evidence.raft_from(episode.server).last_until(episode.begun.time_ns) is None
        return bool(is_early and self._vain_rounds(observer, episode)) or self._was_refused(observer, episode)

    def _was_refused(self, observer: ServerName, episode: Episode) -> bool:
        """Whether a voter refused the observer its vote during an episode, and never requested votes itself."""
        return any(found.refused for found in self._vain_rounds(observer, episode))

    def _vain_rounds(self, observer: ServerName, episode: Episode) -> list[Election]:
        """Return the elections during an episode, if all of them are the observer's own, and none got a vote."""
        first_ns = episode.begun.time_ns - thresholds.IN_FLIGHT_NS  # a round begins with its first request
        period = range(first_ns, self._silent_until_ns(episode) + 1)
        rounds = [found for found in self._elections if found.place.time_ns in period]
        return [] if any(found.candidate != observer or found.granted for found in rounds) else rounds

    def _silent_until_ns(self, episode: Episode) -> int:
        """Return the time just before a server's return. A connection that recovers delivers old vote requests."""
        sent = self._evidence.raft_from(episode.server).first_from(episode.begun.time_ns + thresholds.TOGETHER_NS)
        back = min(filter(None, (episode.ended, sent)), default=None)
        return back.time_ns - thresholds.IN_FLIGHT_NS if back else self._evidence.end.time_ns

    def _has_link(self, episode: Episode, failing: Sequence[Outage], tested: _Period) -> bool:
        """Whether a third host responded while TCP failed, which needs no listener on the observer's side."""
        if any(map(_drew_an_error, failing)):
            return True
        senders = {outage.sender for outage in failing}
        observer, *others = {*map(self._host_of, senders)}
        if others:
            # Several hosts do not lose their links at once, unless nothing shows that the network works at all.
            return any(outage.of_kind("unresolved") for outage in failing) or self._shows_a_response
        if any(self._witnesses(observer, *found, episode, tested) for found in self._responses(observer)):
            return True
        if self._may_have_moved(observer, episode):
            return False
        if observer == self._evidence.vantage and not self._evidence.packets(observer).within(*tested):
            return False  # it receives, but not even its ACKs leave the host
        involved = {observer, episode.server, *senders}
        hosts = (found for found in self._evidence.packets_by_host if found[0] not in involved)
        return any(self._witnesses(observer, *found, episode, tested) for found in hosts)

    def _host_of(self, sender: ServerName) -> ServerName:
        """Attribute a source that is no member to the capture point. It may be a second address, and is no witness."""
        evidence = self._evidence
        is_member = evidence.links(sender) or evidence.routes(sender) or evidence.is_listed(sender)
        return sender if is_member or self._vantage is None else self._vantage

    @cached_property
    def _shows_a_response(self) -> bool:
        return any(
            route.timelines("lived") or route.timelines("refused") or any(held.is_acknowledged for held in route.open)
            for _, _, route in self._evidence.visits
        )

    def _witnesses(
        self, observer: ServerName, peer: ServerName, signs: LifeSigns, episode: Episode, tested: _Period
    ) -> bool:
        """Whether a peer sent to the observer during an episode, while the link between the two worked.

        Otherwise one fault at the observer, such as an address that alternates between two hosts, explains everything.
        """
        first_ns, last_ns = tested
        period = first_ns - thresholds.RETRY_NS, last_ns
        if (episode.ended is None and (observer, peer) in self._stuck) or peer in self._flaps(observer, episode):
            return False
        if not self._evidence.sees_tcp and (
            self._is_erratic(observer, peer, signs, tested) or self._falls_silent_too(observer, peer, first_ns)
        ):
            return False
        outages = self._failing(peer, observer, period)
        # For Raft, only the direction of the responses matters. A failed system call does not show which one failed.
        if "raft unanswered" not in episode.attempts or not self._evidence.sees_tcp:
            outages += [outage for outage in self._failing(observer, peer, period) if not _drew_an_error(outage)]
        for outage in sorted(outages, key=lambda outage: outage.first):
            # The capture may have dropped the first failures.
            dropped = self._evidence.drops.within(outage.first.time_ns - thresholds.RETRY_NS, outage.first.time_ns)
            if signs.within(first_ns, min((dropped or outage.first).time_ns - 1, last_ns)):
                return True
            first_ns = max(first_ns, all_back_ns(min(outage.first, episode.begun), outage.ended))
        return signs.within(first_ns, last_ns) is not None

    def _is_erratic(self, observer: ServerName, peer: ServerName, signs: LifeSigns, tested: _Period) -> bool:
        """Whether a peer was heard only once, or briefly while attempts to reach it failed too.

        System calls do not show a contested address, which lets a peer through until its neighbour entry changes.
        """
        first_ns, last_ns = tested
        if signs.sustained_from(first_ns, thresholds.NEIGHBOUR_NS):
            return False
        heard = signs.first_from(0)
        is_lone = heard is None or signs.first_from(heard.time_ns + thresholds.TOGETHER_NS) is None
        if is_lone or self._failing(observer, peer, (first_ns - thresholds.NEIGHBOUR_NS, first_ns)):
            return True
        evidence = self._evidence
        requests, wait_ns = evidence.raft_from(observer, peer), evidence.timing.following_ns
        return any(
            until and requests.within(since.time_ns + wait_ns if since else 0, until.time_ns - wait_ns)
            for since, until in evidence.raft_from(peer, observer).gaps(first_ns, last_ns)
        )

    def _falls_silent_too(self, observer: ServerName, peer: ServerName, first_ns: int) -> bool:
        """Whether a peer stopped responding just after `first_ns`. One fault does not cut all connections at once."""
        evidence = self._evidence
        gap = evidence.raft_from(peer, observer).gap_at(first_ns + evidence.timing.following_ns)
        if gap is None or gap.since is None:
            return False
        period = (
            gap.since.time_ns + thresholds.IN_FLIGHT_NS,
            (gap.until or evidence.end).time_ns - thresholds.JUST_NOW_NS,
        )
        return evidence.raft_from(observer, peer).within(*period) is not None

    def _may_have_moved(self, observer: ServerName, episode: Episode) -> bool:
        """Whether the packets of other hosts may be going to a second address of the observer, which no member knows.

        The capture then shows requests to a peer from an address to which nobody connects.
        """
        is_dialled = bool(self._evidence.routes(observer))
        return any(
            listener != observer and (client != observer or is_dialled) and last >= episode.begun
            for client, listener, last in self._from_unknown_addresses
        )

    @cached_property
    def _from_unknown_addresses(self) -> list[tuple[ServerName, ServerName, Place]]:
        """The client, the listener and the last request of each such route, except those to the capture point."""
        evidence = self._evidence
        return [
            (evidence.directory.on(host), listener, last)
            for host, listener, sent in evidence.requests_from_undialled()
            if listener != evidence.vantage and (last := sent.last_until(evidence.end.time_ns))
        ]


def _drew_an_error(outage: Outage) -> bool:
    """Whether another host responded with an ICMP error, so that the sender's own link works."""
    return any(failure.by is not None for failure in outage.failures)


def _inbound(evidence: Evidence, observer: ServerName, only_raft: bool) -> _Signs:
    """Return the members that sent to a server's port, and when."""
    senders = {link.sender for link in evidence.links(observer) if link.receiver == observer}
    clients = () if only_raft else {client for client, listener, _ in evidence.contacts if listener == observer}
    raft = [(peer, evidence.raft_from(peer, observer)) for peer in senders]
    return raft + [(peer, evidence.at_port(observer, "sent", peer)) for peer in clients]


def _responses(evidence: Evidence, observer: ServerName) -> _Signs:
    """Return the members that responded to a server's connections or refused them, and when."""
    peers = {listener for client, listener, _ in evidence.contacts if client == observer}
    found = ((peer, evidence.at_port(peer, "refused") | evidence.at_port(peer, "served")) for peer in peers)
    return [(peer, signs) for peer, signs in found if signs.first_from(0)]


def _while_failing(episode: Episode, tried: Place, evidence: Evidence) -> _Period:
    """Return the part of an episode in which the fault surely lasted; `tried` is the last attempt.

    After the observer's link recovers, TCP's backoff lets some peers return later than others.
    """
    is_of_tcp = "host unanswered" in episode.attempts
    first_ns = (episode.place if is_of_tcp else episode.begun).time_ns
    if not evidence.sees_tcp:
        # Nothing shows when a request was lost, so only a witness of the same moment counts. The first request of the
        # capture may have been lost in an earlier outage of the observer.
        was_heard = evidence.raft_from(episode.server).last_until(first_ns)
        wait_ns = thresholds.IN_FLIGHT_NS if was_heard else evidence.timing.following_ns
        asked = evidence.raft_to(episode.server).within(first_ns + wait_ns, tried.time_ns)
        first_ns = first_ns if asked is None else max(first_ns, asked.time_ns - thresholds.TOGETHER_NS)
    # The last second of a capture may hold a segment that will turn out not to have been acknowledged.
    margin_ns = thresholds.RETRY_NS if is_of_tcp or episode.ended else thresholds.JUST_NOW_NS
    due_ns = tried.time_ns + evidence.timing.following_ns * ("raft unanswered" in episode.attempts)
    last_ns = min((episode.ended or evidence.end).time_ns - margin_ns, due_ns)
    least_ns = first_ns + thresholds.TOGETHER_NS * 3 // 2
    if is_of_tcp and episode.ended:  # a witness that returns together with the server has shared its outage
        least_ns = min(least_ns, episode.ended.time_ns - thresholds.IN_FLIGHT_NS)
    return first_ns + thresholds.TOGETHER_NS // 2, max(last_ns, least_ns)
