"""Observe the episodes in which a server left requests unanswered, without a failure of TCP."""

from __future__ import annotations

from functools import partial
from itertools import takewhile
from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.intervals import between
from raft_dissect.cluster.state.backoff import reconnected_ns
from raft_dissect.cluster.state.campaigns import campaigning, is_spare, until_reached
from raft_dissect.cluster.state.causes import Episode, attempts
from raft_dissect.cluster.state.delivery import Delivery
from raft_dissect.cluster.state.merged_files import is_at_end_of_file
from raft_dissect.cluster.state.observable import observable
from raft_dissect.cluster.state.quorum import quorum
from raft_dissect.cluster.timing import SLOWEST, timing
from raft_dissect.observed.life_signs import SilentPeriod
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import ClusterFacts, ServerFact, ServerName, Silence
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.observed.life_signs import LifeSigns

_UNREAD = attempts("process unanswered", "observer answered")


def silent(facts: ClusterFacts, name: ServerName, evidence: Evidence, since_ns: int) -> list[Episode]:
    """Return the periods in which a server left requests unanswered; they may overlap.

    Those that ended before `since_ns` may be omitted.
    """
    server = _Server(facts, name, evidence)
    found = (*server.at_the_start(), *server.as_follower(), *server.when_asked(since_ns), *server.with_full_window())
    # A new replica owes no response until it has received and persisted the database.
    due = (episode for episode in found if not facts.is_joining(name, episode.ended or evidence.end))
    unanswered = (episode for episode in due if not server.may_respond(episode))
    episodes = [until_reached(episode, facts, evidence) for episode in (*unanswered, *server.as_former_leader())]
    episodes += campaigning(facts, name, evidence)
    episodes = [episode for episode in episodes if not server.awaited_transfer(episode)] or [*server.when_demoted()]
    if all(episode.ended for episode in episodes) and (lasting := [*server.throughout()]):
        # Serving a client ends a hang, but not the silence towards the leader.
        return [*(episode for episode in episodes if "link answered" in episode.attempts), *lasting]
    return episodes


def untimed_pause_ns(facts: ClusterFacts) -> int:
    """Return how long a healthy leader with slow timers can pause; 0 once the heartbeat interval is measured."""
    is_timed = facts.estimated or facts.election_timeout_bounds[1] or len(facts.leaders) > 1
    return 0 if is_timed else timing(SLOWEST).pause_ns


class _Server:
    def __init__(self, facts: ClusterFacts, name: ServerName, evidence: Evidence) -> None:
        self._facts, self._name, self._evidence = facts, name, evidence
        self._end, self._timing = evidence.end, evidence.timing
        self._raft = evidence.raft_from(name)
        self._delivery = Delivery(facts, name, evidence)

    def may_respond(self, episode: Episode) -> bool:
        """Whether a seemingly silent server kept sending on another connection, which may carry its responses."""
        unattributed = self._evidence.from_second_addresses().sustained_from(
            episode.begun.time_ns, self._timing.hung_ns
        )
        if unattributed and self._raft.last_until(self._end.time_ns) is None:
            return True
        has_unread = self._evidence.sees_tls_hellos or any(self._name == at.transfer_from for at in self._facts.hosts)
        if "host answered" not in episode.attempts or self._facts.estimated or not has_unread:
            return False
        if self._evidence.was_interrupted(self._name, episode.begun.time_ns, (episode.ended or self._end).time_ns):
            return False  # the connection that carried its responses is dead
        since_ns = episode.begun.time_ns + thresholds.TOGETHER_NS
        steady = self._evidence.requests_from(self._name).sustained_from(since_ns, self._timing.following_ns // 2)
        return steady is not None and steady.time_ns == since_ns

    def awaited_transfer(self, episode: Episode) -> bool:
        """Whether the server requested votes because its heartbeats waited behind a transfer that has ended since."""
        if episode.ended is None or "raft answered" not in episode.attempts or not self._facts.estimated:
            return False
        leaders = {leadership.leader for leadership in self._facts.leaders}
        transfers = (found for leader in leaders for found in self._evidence.finished_transfers(leader))
        begun_ns = episode.begun.time_ns + thresholds.TOGETHER_NS
        return any(
            name == self._name and transfer.first.time_ns <= begun_ns and episode.ended <= transfer.ended
            for name, transfer in transfers
        )

    def as_follower(self) -> Iterator[Episode]:
        """Yield the periods in which the server left its leader's heartbeats unanswered."""
        for silence in self._facts.silences:
            if silence.follower != self._name:
                continue
            sending = self._evidence.raft_from(silence.leader, self._name)
            begun = Place(silence.since_ns, 0)
            # A follower that was demoted meanwhile gets no heartbeats, so only its clients show its recovery.
            stopped = next(sending.gaps(silence.place.time_ns, self._end.time_ns), None)
            idle_ns = self._end.time_ns if stopped is None or stopped.since is None else stopped.since.time_ns
            served = self._delivery.working.first_from(idle_ns + self._timing.following_ns)
            if served and not self._facts.acting_leader(served.time_ns):
                served = min(served, self._woken(silence) or served)  # a leader that stepped down is owed nothing
            ended = min(filter(None, (silence.ended, served)), default=None)
            episode = self._delivery.episode(silence.place, begun, ended, asked=begun)
            if "link answered" in episode.attempts and (woken := self._woken(silence)):
                episode = episode._replace(ended=min(woken, ended or woken))  # a hung process requests no votes
            yield episode

    def _woken(self, silence: Silence) -> Place | None:
        """Return a silent follower's next message, which may be a vote request."""
        return silence.ended if self._facts.estimated else self._raft.first_from(silence.place.time_ns + 1)

    def as_former_leader(self) -> Iterator[Episode]:
        """Yield the periods in which a leader stopped sending heartbeats and responded to no candidate or client."""
        facts, evidence = self._facts, self._evidence
        pause_ns = untimed_pause_ns(facts)
        gaps = [gap[:2] for gap in facts.leaderless] + [gap[:2] for gap in facts.leader_unknown]
        gaps = [gap for gap in gaps if not is_at_end_of_file(gap[0], evidence)]
        for first in (first for first, last in gaps if last.time_ns - first.time_ns >= pause_ns):
            leader = facts.leader_at(first)
            if leader is None or leader.leader != self._name or self._may_have_closed(first):
                continue
            if (gap := self._raft.gap_at(first.time_ns)) is None:
                continue
            idle = self._delivery.working.gap_at(first.time_ns + self._timing.new_request_ns)
            asked = self._unanswered(evidence.raft_to(self._name), gap)
            asked = asked if asked and self._may_be_asked(gap) else None
            # If the server still serves clients, only a new leader proves that its Raft thread hung, rather than that
            # the link failed.
            if asked is not None and (
                (idle is not None and idle.until == gap.until) or self._was_replaced(first, idle)
            ):
                yield self._delivery.episode(asked, first, self._returned(gap, idle))
            elif (vanished := self._vanished(first)) is not None:
                yield vanished
            elif idle is not None and (asked := self._unanswered_client(idle)):
                episode = self._delivery.episode(asked, first, idle.until)
                # A client gets its response on its own connection, where a lost request shows as a retransmission.
                is_delivered = self._delivery.has_no_retransmission(episode)
                yield episode.observing("observer answered") if is_delivered else episode

    def _may_be_asked(self, gap: SilentPeriod) -> bool:
        """Whether a former leader could respond, and was sent more than the late responses of a slow disk."""
        facts, first, last = self._facts, gap.since or Place(0, 0), gap.until or self._end
        if self._delivery.is_locked_out(first, last):
            return False
        if facts.estimated or any(self._name in found.requests for found in between(facts.elections, first, last)):
            return True
        return any(found.leader != self._name and first < found.last and found.first <= last for found in facts.leaders)

    def _unanswered_client(self, idle: SilentPeriod) -> Place | None:
        asked = self._unanswered(self._evidence.at_port(self._name, "sent"), idle)
        if asked is None or self._evidence.raft_to(self._name).within(asked.time_ns, asked.time_ns):
            return None  # the response to a Raft request needs another connection, which may be stuck
        if self._evidence.at_port(self._name, "served").within(asked.time_ns, asked.time_ns + thresholds.TOGETHER_NS):
            return None  # the client may have sent only a handshake, which was answered
        return asked if (idle.until or self._end).time_ns - asked.time_ns >= self._timing.following_ns else None

    def _may_have_closed(self, last: Place) -> bool:
        """Whether the server may have closed a Raft connection after its last message, which a hung process cannot."""
        if self._evidence.drops.within(last.time_ns, last.time_ns + self._timing.following_ns):
            return True
        return any(
            end.by_client == (link.sender == self._name)
            for link in self._evidence.links(self._name)
            for end in link.connections.ended_within(last.time_ns, last.time_ns + self._timing.hung_ns)
        )

    def _was_replaced(self, last: Place, idle: SilentPeriod | None) -> bool:
        is_idle = idle is not None and (idle.until or self._end).time_ns - last.time_ns >= self._timing.campaign_ns
        return is_idle or any(gap.first == last and gap.ended_by == "elected" for gap in self._facts.leaderless)

    def _returned(self, gap: SilentPeriod, idle: SilentPeriod | None) -> Place | None:
        """Return the packet at which a former leader recovered.

        A capture at a follower shows the recovery only when the former leader serves a client again.
        """
        leader = self._facts.leaders[-1].leader
        is_addressed = self._evidence.raft_from(leader, self._name).last_until(self._end.time_ns)
        if gap.since is not None and is_addressed is not None and is_addressed > gap.since and gap.until:
            return gap.until
        return (
            self._delivery.working.first_from((gap.since or self._end).time_ns + self._timing.hung_ns)
            if idle is None
            else (idle.until)
        )

    def _unanswered(self, requests: LifeSigns, gap: SilentPeriod) -> Place | None:
        """Return the first request in a gap, if the server left it unanswered for too long."""
        since_ns = self._evidence.since_ns if gap.since is None else gap.since.time_ns + self._timing.new_request_ns
        wait_ns = self._timing.following_ns if gap.until is None else self._timing.following_ns // 2
        return requests.within(since_ns, (gap.until or self._end).time_ns - wait_ns)

    def at_the_start(self) -> Iterator[Episode]:
        """Yield an episode if the server ignored requests from the start of the capture, and then returned."""
        facts, name, evidence = self._facts, self._name, self._evidence
        first = self._raft.first_from(0) if evidence.has_start else None
        if first is None or any(snapshot.follower == name for snapshot in facts.snapshots):
            return
        # Only leaders and candidates send requests. The rest of a long message is unreadable, and needs no response.
        asking = {leadership.leader for leadership in facts.leaders if leadership.first < first}
        asking |= {election.candidate for election in facts.elections if election.place < first}
        for flow in (flow for flow in facts.traffic if flow.receiver == name and flow.sender in asking):
            is_early = evidence.since_ns <= flow.first.time_ns <= first.time_ns - self._timing.hung_ns
            if is_early and self._response_would_show(flow.sender):
                requests = evidence.raft_from(flow.sender, name)
                if self._repeated(requests, SilentPeriod(None, first)) is not None:
                    yield self._delivery.episode(flow.first, flow.first, first)

    def when_asked(self, since_ns: int) -> Iterator[Episode]:
        """Yield the periods in which the server did no work, and ignored Raft requests or handshakes."""
        own = (silence for silence in self._facts.silences if silence.follower == self._name)
        led = {place for silence in own for place in (silence.ended, self._woken(silence))} - {None}
        end_ns = self._end.time_ns
        for quiet in self._long_pauses(self._raft, min(max(since_ns, self._evidence.since_ns), end_ns), end_ns):
            if quiet.until in led:
                continue
            first_ns = max(since_ns, quiet.since.time_ns if quiet.since else 0)
            gaps = self._long_pauses(
                self._delivery.working, first_ns, quiet.until.time_ns - 1 if quiet.until else end_ns
            )
            found = [episode for gap in gaps if (episode := self._ignored(gap, quiet.since))]
            yield from found
            is_explained = any(quiet.until or not episode.ended for episode in found)
            if quiet.since and not is_explained:
                yield from filter(None, [self._vanished(quiet.since)])

    def _long_pauses(self, signs: LifeSigns, time_ns: int, last_ns: int) -> Iterator[SilentPeriod]:
        """Yield the long gaps in the server's activity from `time_ns` to `last_ns`.

        Each lookup reads every connection of the server, so short gaps are skipped several at a time.
        """
        least_ns = min(self._timing.campaign_ns, thresholds.VANISHED_NS)  # slow Raft timers do not delay keep-alives
        while gap := signs.first_gap(time_ns, last_ns):
            if self._is_long(gap) or (gap.since and gap.until and gap.until.time_ns - gap.since.time_ns >= least_ns):
                yield gap
            if gap.until is None:
                return
            time_ns = (signs.last_until(gap.until.time_ns + least_ns - 1) or gap.until).time_ns

    def _is_long(self, gap: SilentPeriod) -> bool:
        """Whether a pause is too long for a running server. One that has ended may have been a wait for an election."""
        if gap.since is None:
            return gap.until is None or (self._evidence.has_start and self._wakes_at(gap.until))
        least_ns = self._timing.following_ns if gap.until is None else self._least_ns(gap.until)
        return (gap.until or self._end).time_ns - gap.since.time_ns >= least_ns

    def _least_ns(self, until: Place) -> int:
        """Return the shortest reportable pause that ends at a packet. There is no election under a stable leader."""
        leaders, timers = self._facts.leaders, self._timing
        is_early = until.time_ns - self._evidence.first_ns < timers.campaign_ns
        is_stable = bool(leaders) and leaders[0].leader != self._name and leaders[0].last >= until
        is_led = is_stable and leaders[0].first.time_ns - self._evidence.first_ns <= timers.pause_ns
        return thresholds.UNANSWERED_NS if is_early and is_led else timers.campaign_ns

    def _wakes_at(self, first: Place) -> bool:
        """Whether the server's first payload ends a stalled handshake, or is late and shows work.

        A lone packet shows no work, because it may be a retransmission.
        """
        late_ns = first.time_ns - self._evidence.first_ns
        if late_ns >= thresholds.HANDSHAKE_NS and self._unanswered_handshake(SilentPeriod(None, first)):
            return True  # slow Raft timers delay no handshake
        if late_ns < self._least_ns(first):
            return False
        soon = first.time_ns + 1, first.time_ns + thresholds.TOGETHER_NS
        return bool(self._raft.last_until(first.time_ns) or self._delivery.working.within(*soon))

    def _ignored(self, gap: SilentPeriod, last_sent: Place | None) -> Episode | None:
        """Return an episode if a request arrived in a gap; `last_sent` is the server's last Raft message before it."""
        stalled = self._unanswered_handshake(gap)
        shown = min(filter(None, (self._unanswered_raft(gap), stalled)), default=None)
        if shown is None or (gap.until and not (stalled or self._is_long(SilentPeriod(gap.since or shown, gap.until)))):
            return None
        was_following = last_sent is not None and last_sent == gap.since and self._was_addressed_around(last_sent)
        episode = self._delivery.episode(shown, gap.since if gap.since and was_following else shown, gap.until)
        if stalled or self._is_led(episode.begun) or self._delivery.has_idle_connection():
            return episode
        # A response may be stuck in TCP's backoff, behind a firewall.
        return episode._replace(attempts=episode.attempts - attempts("link answered", "link unanswered"))

    def _was_addressed_around(self, place: Place) -> bool:
        around = place.time_ns - self._timing.following_ns, place.time_ns + self._timing.following_ns
        return self._evidence.raft_to(self._name).within(*around) is not None

    def _is_led(self, since: Place) -> bool:
        """Whether an established leader sent a message to the server after `since`."""
        leaders = {leader.leader for leader in self._facts.leaders if leader.seconds >= 1 and leader.last >= since}
        return any(self._evidence.raft_from(leader, self._name).first_from(since.time_ns) for leader in leaders)

    def _unanswered_raft(self, gap: SilentPeriod) -> Place | None:
        evidence, name = self._evidence, self._name
        senders = {link.sender for link in evidence.links(name) if link.receiver == name}
        asked = [
            self._repeated(evidence.raft_from(sender, name), gap)
            for sender in senders
            if not evidence.is_bulk(sender, name) and self._response_would_show(sender) and self._accepts(sender, gap)
        ]
        first = min(filter(None, asked), default=None)
        if first is not None and any(seen.leader == name and seen.last >= first for seen in self._facts.unseen_leaders):
            return None  # the server is the leader: these are responses to its unreadable requests
        if first is None or not self._facts.estimated:
            return first
        # Inside TLS a connection with few records is not yet known to carry Raft, and may hold the response.
        since_ns = max(first.time_ns - thresholds.TOGETHER_NS, gap.since.time_ns + 1 if gap.since else 0)
        sent = evidence.requests_from(name).first_from(since_ns)
        return first if sent is None or self._recovers_at(sent, gap) else None

    def _recovers_at(self, sent: Place, gap: SilentPeriod) -> bool:
        """Whether a packet ends a gap, after which the server follows a leader."""
        steady = gap.until and self._raft.sustained_from(gap.until.time_ns, self._timing.following_ns)
        is_steady = steady is not None and abs(steady.time_ns - sent.time_ns) <= thresholds.TOGETHER_NS
        return is_steady and self._is_led(sent)

    def _accepts(self, sender: ServerName, gap: SilentPeriod) -> bool:
        """Whether the sender of a request accepts the connection that the response needs.

        What another peer fails to deliver only keeps the observer a suspect.
        """
        if gap.until is None and any(view.server == sender and view.admits_nobody for view in self._facts.hosts):
            return False
        inbound = (lost for lost in self._facts.unreached if lost.receiver == sender and not lost.ended)
        links = (link for link in self._evidence.links(sender) if link[:2] == (self._name, sender))
        is_connected = any(held.end is None for link in links for held in link.connections.open)
        if not is_connected and gap.until is None and self._delivery.is_dialling(sender):
            return False  # a failure is reported only after several SYNs
        since_ns = gap.since.time_ns if gap.since else 0
        is_awaited = any(view.server == self._name and sender in view.long_stalled for view in self._facts.hosts)
        if not is_connected and (
            is_awaited or self._evidence.at_port(sender, "stalled", self._name).first_from(since_ns)
        ):
            return False  # the sender's process leaves the handshakes unanswered
        harmless = ("unacknowledged", "unanswered") if is_connected else ("unacknowledged",)
        lasting = (lost for lost in inbound if lost.sender == self._name or lost.kind not in harmless)
        return all(lost.kind == "refused" and lost.last < (gap.since or lost.last) for lost in lasting)

    def _repeated(self, requests: LifeSigns, gap: SilentPeriod) -> Place | None:
        """Return the first unanswered request if another followed. A lone request may have been ignored as stale."""
        first, due_ns = self._unanswered(requests, gap), (gap.until or self._end).time_ns - thresholds.IN_FLIGHT_NS
        return (
            first
            if first is not None and requests.within(first.time_ns + self._timing.new_request_ns, due_ns)
            else None
        )

    def _response_would_show(self, sender: ServerName, *, is_unfiltered: bool = False) -> bool:
        """Whether a response to `sender` would be in the capture, which may hold only one direction."""
        evidence, end_ns = self._evidence, self._end.time_ns
        if any(map(self._shares_host, self._facts.servers)):
            return False
        if self._facts.server(sender) is None:
            return False  # the response goes to the sender's advertised address, which is unknown
        was_sending = evidence.raft_from(self._name, sender).last_until(end_ns) is not None
        if not was_sending and any(link.sender != self._name for link in evidence.unattributed(sender)):
            return False
        acknowledges = evidence.packets(self._name).last_until(end_ns) is not None
        others_respond = evidence.raft_to(sender).last_until(end_ns) is not None
        is_candidate = not any(leader.leader == sender for leader in self._facts.leaders)
        if evidence.sees_tcp and not is_unfiltered:
            return was_sending or (acknowledges and (others_respond or is_candidate))
        return True

    def _shares_host(self, other: ServerFact) -> bool:
        """Whether an unidentified server on the same host may really be this server, and account for its responses."""
        hosts = self._evidence.hosts(self._name)
        is_anonymous = other.known_by is None and other.first_seen is not None and other.name != self._name
        return is_anonymous and other.host in hosts

    def _unanswered_handshake(self, gap: SilentPeriod) -> Place | None:
        since_ns = self._evidence.since_ns if gap.since is None else gap.since.time_ns + 1
        stalled = self._evidence.at_port(self._name, "stalled")
        seen = observable(Place(since_ns, 0), gap.until or self._end, self._evidence, thresholds.HANDSHAKE_NS)
        return seen and stalled.within(seen[0].time_ns, seen[1].time_ns - thresholds.HANDSHAKE_NS)

    def _vanished(self, last_sent: Place) -> Episode | None:
        """Return an episode if the server's Raft traffic stopped, and then its host's TCP keep-alives stopped too."""
        evidence, name, hung_ns = self._evidence, self._name, self._timing.hung_ns
        least_ns = min(self._timing.election_ns, thresholds.VANISHED_NS)
        if self._end.time_ns - last_sent.time_ns < least_ns:
            return None
        for gap in evidence.packets(name).gaps(last_sent.time_ns, last_sent.time_ns + hung_ns):
            until_ns = (gap.until or self._end).time_ns
            if gap.since is None or until_ns - gap.since.time_ns < least_ns:
                continue
            # An outage that has ended stays one, even if it went on to cost the server its role.
            due = Place(gap.since.time_ns + thresholds.VANISHED_NS, 0) if gap.until else self._end
            is_captured = observable(gap.since, gap.until or self._end, evidence, thresholds.VANISHED_NS)
            if not (is_captured and self._owes_packets(last_sent, due)):
                continue
            witnessed_ns = max(gap.since.time_ns + hung_ns, reconnected_ns(gap.since, evidence))
            meanwhile = witnessed_ns, until_ns - thresholds.TOGETHER_NS
            is_overdue = until_ns - gap.since.time_ns >= thresholds.VANISHED_NS
            if evidence.is_traced(name) or evidence.packets_of_others([name]).within(*meanwhile):
                if is_overdue:
                    return Episode(name, attempts("observer answered"), last_sent, last_sent, gap.until)
            elif self._was_captured(gap.since, gap.until) if gap.until else is_overdue:  # all hosts fell silent
                return Episode(name, attempts(), last_sent, last_sent, gap.until, "isolated")
        return None

    def _was_captured(self, since: Place, until: Place) -> bool:
        """Whether a total silence is real. If the connections outlive their timeout, the capture's clock has jumped."""
        if not self._evidence.is_complete(since, until):
            return False
        soon = until.time_ns, until.time_ns + self._timing.following_ns
        has_resumed = self._raft.within(*soon) and not self._evidence.at_port(self._name, "accepted").within(*soon)
        return not has_resumed or until.time_ns - since.time_ns <= thresholds.USER_TIMEOUT_NS

    def _owes_packets(self, last_sent: Place, due: Place) -> bool:
        """Whether the capture would show packets from the server's host between its last Raft message and `due`."""
        evidence, name, timers, last_ns = self._evidence, self._name, self._timing, last_sent.time_ns
        ends = (
            end for link in evidence.links(name) for end in link.connections.ended(last_ns, last_ns + timers.hung_ns)
        )
        was_closed = any(-timers.reconnect_ns <= end.place.time_ns - last_ns <= timers.hung_ns for end in ends)
        if was_closed or not evidence.sees_tcp:
            return False
        if evidence.is_traced(name):
            return True
        # A switch may have flooded a single message from a connection that is otherwise not visible.
        was_steady = self._raft.within(last_ns - timers.following_ns, last_ns - thresholds.IN_FLIGHT_NS)
        has_keep_alive = self._facts.estimated or evidence.at_port(name, "served").last_until(self._end.time_ns)
        if name == self._facts.vantage or not was_steady:
            return False
        return bool(has_keep_alive) or self._is_owed_heartbeats(last_sent, due)

    def _is_owed_heartbeats(self, last_sent: Place, due: Place) -> bool:
        """Whether the server is a replica of the capturing leader, which tries to reach it unless it has no route.

        A stand-by remains one until a configuration says otherwise, which the leader would send to the other replicas.
        """
        facts = self._facts
        leader, members = facts.acting_leader(due.time_ns), quorum(facts, due)
        if leader is None or leader.leader != facts.vantage:
            return False
        if members.is_known and self._name in members.voters:
            return True
        if facts.unreadable_configuration or not self._evidence.is_complete(last_sent, due):
            return False
        latest = facts.configuration_at(due)
        is_replica = latest is None or any(s.id == self._name and s.role_name != "spare" for s in latest.servers)
        return is_replica and leader.first < last_sent and due.time_ns - leader.last.time_ns <= self._timing.pause_ns

    def when_demoted(self) -> Iterator[Episode]:
        """Yield an episode if the server fell silent while it owed messages, and was later demoted to spare.

        The products demote the members that they cannot reach, so this shows failed attempts that were not captured.
        """
        facts, name = self._facts, self._name
        last, demoted = facts.last_seen(name), _spare_since(name, facts)
        if last is None or demoted is None or name == facts.vantage or facts.unreadable_configuration:
            return
        leader = facts.acting_leader(demoted.time_ns)
        least_ns = max(self._timing.hung_ns, thresholds.RETRY_NS)  # a demotion does not wait for an election timeout
        if leader is None or demoted.time_ns - last.time_ns < least_ns:
            return
        was_led = leader.leader == facts.vantage and leader.first < last and self._was_addressed_around(last)
        gaps = (gap for gap in facts.leaderless if gap.first == last and gap.ended_by == "elected")
        was_replaced = any(gap.seconds >= facts.election_timeout_seconds for gap in gaps)
        is_idle = not self._delivery.working.first_from(last.time_ns + self._timing.hung_ns)
        if (was_led or was_replaced) and is_idle and not self._may_have_closed(last):
            yield Episode(name, attempts("observer answered"), last, last, None, unwatched=demoted)

    def throughout(self) -> Iterator[Episode]:
        """Yield an episode if the server never responded to its leader, and a trace of either shows both directions.

        The server may serve its clients all along, and a leader whose socket is full sends no second request.
        """
        evidence, name = self._evidence, self._name
        leadership = self._facts.current_leader or self._facts.last_active_leader
        if leadership is None or not any(map(evidence.is_traced, (leadership.leader, name))):
            return
        first = evidence.raft_from(leadership.leader, name).first_from(leadership.first.time_ns)
        if first is None or self._may_have_responded(leadership.leader, first):
            return
        # The leader's kernel may show that the silence is real, and no artefact of a filtered capture.
        is_stuck = any(view.server == leadership.leader and name in view.unacknowledging for view in self._facts.hosts)
        if not self._response_would_show(leadership.leader, is_unfiltered=is_stuck or evidence.is_traced(name)):
            return
        until = self._connected_until(leadership.leader) or first
        is_watched = self._end.time_ns - until.time_ns <= self._timing.reconnect_ns
        if leadership.ended_by != "capture_end":  # a former leader is owed no response
            until, is_watched = min(until, leadership.last), False
        episode = Episode(
            name, attempts("raft unanswered"), first, first, None, unwatched=None if is_watched else until
        )
        if self._is_overdue(leadership.leader, until) and not self.may_respond(episode):
            yield episode.observing("host answered") if evidence.is_traced(name) else episode

    def _may_have_responded(self, leader: ServerName, asked: Place) -> bool:
        """Whether the server sent anything but vote requests. If those came first, `asked` may be a mere response."""
        first, slack_ns = self._raft.first_from(0), thresholds.IN_FLIGHT_NS
        if first is None:
            return self._sends_unread(leader)
        if first.time_ns - asked.time_ns < self._timing.following_ns or self._raft.sustained_from(0, slack_ns):
            return True
        rounds = [found.place.time_ns for found in self._facts.elections if found.candidate == self._name]
        sent = self._raft.starts(0, self._end.time_ns)
        return any(all(abs(place.time_ns - time_ns) > slack_ns for time_ns in rounds) for place in sent)

    def _sends_unread(self, leader: ServerName) -> bool:
        """Whether the server sends one-way traffic, which may be responses that the trace could not match."""
        held = (connection for route in self._evidence.routes(leader, self._name) for connection in route.open)
        unanswered = ((found.sent.timeline().first_from(found.served.last_ns), found.sent.last_ns) for found in held)
        return any(first and last_ns - first.time_ns >= self._timing.hung_ns for first, last_ns in unanswered)

    def _connected_until(self, leader: ServerName) -> Place | None:
        """Return the end of the leader's last connection to the server; that of the capture if one is open."""
        groups = [link.connections for link in self._evidence.links(leader) if link[:2] == (leader, self._name)]
        if any(connection.end is None and not connection.is_over for group in groups for connection in group.open):
            return self._end
        return max((end.place for group in groups for end in group.ended(self._end.time_ns)), default=None)

    def _is_overdue(self, leader: ServerName, until: Place) -> bool:
        """Whether a request was complete, or had stalled, long before `until`. A snapshot may take longer."""
        facts, wait_ns = self._facts, max(thresholds.RETRY_NS, self._timing.hung_ns)
        if any(snapshot.follower == self._name for snapshot in facts.snapshots):
            return False
        requests = (pair.place for pair in facts.replication if (pair.leader, pair.follower) == (leader, self._name))
        pauses = self._evidence.raft_from(leader, self._name).gaps(0, until.time_ns)
        has_stalled = any(since and (ended or until).time_ns - since.time_ns > wait_ns for since, ended in pauses)
        return has_stalled or any(place.time_ns <= until.time_ns - wait_ns for place in requests)

    def with_full_window(self) -> Iterator[Episode]:
        """Yield an episode if the server's TCP window is zero because it stopped reading before the capture began."""
        for failure in self._facts.unreached:
            is_full = failure.kind == "untaken" and failure.receiver == self._name
            gap = self._delivery.working.gap_at(failure.place.time_ns) if is_full else None
            if gap is not None and (gap.until is None or gap.until > failure.last):
                yield Episode(self._name, _UNREAD, failure.place, failure.place, gap.until)


def _spare_since(name: ServerName, facts: ClusterFacts) -> Place | None:
    """Return the packet of the configuration that made a server a spare; None if it is not a spare now.

    A poll gets only the latest configurations. If the oldest has a known change, the demotion may precede it.
    """
    spare = list(takewhile(partial(is_spare, name), reversed(facts.configurations)))
    is_known = spare and (len(spare) < len(facts.configurations) or spare[-1].change is None)
    return spare[-1].place if is_known else None
