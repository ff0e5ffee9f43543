"""Detect servers that keep requesting votes while another server is the leader."""

from __future__ import annotations

from itertools import pairwise, takewhile
from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.intervals import between
from raft_dissect.cluster.state.causes import Episode, attempts
from raft_dissect.cluster.state.health import keeps_pausing, round_seconds
from raft_dissect.cluster.state.losses import has_lossy_leader
from raft_dissect.util.units import NEVER_NS
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ConfigurationFact, Leadership, ServerName
    from raft_dissect.cluster.network.evidence import Evidence


def campaigning(facts: ClusterFacts, name: ServerName, evidence: Evidence) -> Iterator[Episode]:
    """Yield the episodes in which a server kept requesting votes, because the leader's heartbeats did not reach it."""
    for leader, last, until_ns in _terms(facts) if facts.elections else ():
        for rounds in _series(name, leader, last, facts, evidence) if leader.leader != name else ():
            if rounds[-1].time_ns <= until_ns:
                yield from _unled(name, leader, rounds, facts, evidence)


def _terms(facts: ClusterFacts) -> Iterator[tuple[Leadership, Place, int]]:
    """Yield each leadership, its end, and the time after which a vote request may belong to the next election."""
    latest = facts.newest_leader
    for leader, successor in zip(facts.leaders, (*facts.leaders[1:], None), strict=False):
        if leader is latest and leader.ended_by == "capture_end":
            yield leader, Place(NEVER_NS, 0), NEVER_NS
            continue
        last = min(leader.last, successor.first) if successor else leader.last
        if (until_ns := last.time_ns - facts.timing.election_ns) > leader.first.time_ns:
            yield leader, last, until_ns


def until_reached(episode: Episode, facts: ClusterFacts, evidence: Evidence) -> Episode:
    """Prolong a silence that ended with vote requests. They show that a server runs, but not that it receives.

    Its next other message ends the silence, provided that the capture would show one.
    """
    name, ended, leader = episode.server, episode.ended, facts.current_leader
    if ended is None or "link answered" in episode.attempts:
        return episode
    if (leader and facts.vantage not in (name, leader.leader)) or not _is_addressed(name, facts, evidence):
        return episode
    first_ns, sent = ended.time_ns - thresholds.IN_FLIGHT_NS, evidence.raft_from(name)
    later = takewhile(lambda election: election.place.time_ns >= first_ns, reversed(facts.elections))
    for election in reversed([election for election in later if election.candidate == name]):
        if ended is None or election.place.time_ns - ended.time_ns > thresholds.IN_FLIGHT_NS:
            break
        following = sent.first_from(election.place.time_ns + thresholds.IN_FLIGHT_NS)
        until = following or evidence.end
        has_given_up = until.time_ns - election.place.time_ns > evidence.timing.election_ns
        # Load hides slow timers, so a pause between rounds is no recovery while the leader awaits a response.
        if has_given_up and not (leader and _owes_response(name, until, facts)):
            break
        ended = following
    is_prompt = (ended or evidence.end).time_ns - first_ns < evidence.timing.following_ns
    return episode if is_prompt else episode._replace(ended=ended)


def _unled(
    name: ServerName, leader: Leadership, rounds: Sequence[Place], facts: ClusterFacts, evidence: Evidence
) -> Iterator[Episode]:
    episode = _of_series(name, leader, rounds, facts, evidence)
    if episode is None or keeps_pausing(facts, leader.leader, round_seconds(facts, name)):
        return
    first, heartbeats = rounds[0], evidence.raft_from(leader.leader, name)
    # Only a capture at the leader shows this server's responses. Elsewhere, one lost heartbeat or a restart explains a
    # few rounds, and a member that was removed asks for votes in the same way.
    is_at_leader = facts.vantage == leader.leader or heartbeats.last_until(evidence.end.time_ns) is not None
    if not is_at_leader and (
        len(rounds) < thresholds.MIN_REFUSALS
        or not _has_taken_part(name, first, facts, evidence)
        or has_lossy_leader(facts, first)
    ):
        return
    if _installs_snapshots(name, first, facts):
        return  # heartbeats wait behind a long transfer
    if _is_addressed(name, facts, evidence) and not _is_former_voter(name, leader.leader, rounds, facts, evidence):
        # TCP keeps sending only while data is acknowledged. The heartbeats then merely wait behind that data.
        delivered = heartbeats.sustained_from(first.time_ns, evidence.timing.following_ns)
        is_delivered = delivered is not None and (episode.ended is None or delivered < rounds[-1])
        is_starved = any(view.server == name and view.is_starved for view in facts.hosts)  # it reads them late
        is_owed = (is_at_leader or facts.configuration is not None) and not is_starved
        yield episode.observing("link unanswered") if evidence.sees_tcp and is_owed and not is_delivered else episode


def _of_series(
    name: ServerName, leader: Leadership, rounds: Sequence[Place], facts: ClusterFacts, evidence: Evidence
) -> Episode | None:
    """Return the period of a series of vote requests; None if it is too short, or the server was following.

    Invariant: several rounds that count while they last still count after the last one.
    """
    first, last, end_ns, hung_ns = rounds[0], rounds[-1], evidence.end.time_ns, evidence.timing.hung_ns
    episode = Episode(name, attempts("raft answered", "observer answered"), first, first, None, "campaign")
    if reached := _reached_again(name, leader, rounds, evidence):
        return episode._replace(ended=reached)
    following = evidence.raft_from(name).first_from(last.time_ns + thresholds.TOGETHER_NS)
    is_overdue = (following or evidence.end).time_ns - last.time_ns > _round_ns(name, following or evidence.end, facts)
    # A process that wakes up asks for votes just before it responds again.
    until_ns = last.time_ns if following or is_overdue else end_ns
    if until_ns - first.time_ns < hung_ns or _was_following(name, rounds, evidence):
        return None
    if _kept_responding(name, leader.leader, rounds, facts, evidence):
        return None
    return episode._replace(ended=following, unwatched=last if is_overdue else None)


def _reached_again(name: ServerName, leader: Leadership, rounds: Sequence[Place], evidence: Evidence) -> Place | None:
    """Return the capturing leader's first message to a server, if it ended a series of unanswered rounds."""
    requests, timers = evidence.raft_from(leader.leader, name), evidence.timing
    sent = requests.first_from(rounds[0].time_ns) if leader.leader == evidence.vantage else None
    if sent is None or not 0 < sent.time_ns - rounds[-1].time_ns <= timers.campaign_ns:
        return None
    # A restarted spare gets a response only to its second round, and no heartbeats.
    is_ignored_twice = any(sent.time_ns - second.time_ns > thresholds.TOGETHER_NS for second in rounds[1:2])
    is_late = sent.time_ns - rounds[0].time_ns >= timers.hung_ns
    if not is_ignored_twice and not (is_late and requests.sustained_from(sent.time_ns, timers.pause_ns) == sent):
        return None
    return sent if evidence.raft_from(name, leader.leader).first_from(sent.time_ns) else None


def _is_former_voter(
    name: ServerName, leader: ServerName, rounds: Sequence[Place], facts: ClusterFacts, evidence: Evidence
) -> bool:
    """Whether a series was ignored from its start. After a restart, the first response is lost on an old connection."""
    if facts.configuration is None and _owes_response(name, rounds[0], facts):
        return False  # a demotion would have been seen, so the heartbeats are waiting for a full socket
    first, second = rounds[0], rounds[:2][-1]
    period = first.time_ns, second.time_ns + thresholds.TOGETHER_NS
    asked = (first, second) if evidence.at_port(name, "accepted", leader).within(*period) else (first,)
    return any(is_ignored(name, leader, place, facts, evidence) for place in asked)


def _owes_response(name: ServerName, place: Place, facts: ClusterFacts) -> bool:
    """Whether readable requests to a server were still unanswered at a packet."""
    own = (silence for silence in facts.silences if silence.follower == name and silence.place <= place)
    return not facts.estimated and any(silence.ended is None or place < silence.ended for silence in own)


def _round_ns(name: ServerName, place: Place, facts: ClusterFacts) -> int:
    """Return how long a series can pause before a packet.

    Load makes the election timeout seem shorter. A pause is therefore no recovery if the responses are still missing.
    """
    return facts.timing.election_ns if _owes_response(name, place, facts) else facts.timing.campaign_ns


def is_ignored(name: ServerName, leader: ServerName, asked: Place, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether a leader responded to this server's vote request, but has since sent heartbeats only to other servers."""
    sent, asked_ns = evidence.raft_from(leader, name), asked.time_ns
    has_failed = any(failure.receiver == name and failure.last >= asked for failure in facts.unreached)
    # A server in a restart loop asks for votes at each start, and is gone again before it gets many heartbeats.
    has_failed |= any(end.place > asked for link in evidence.links(name) for end in link.connections.ended(asked_ns))
    has_sent = sent.within(asked_ns, asked_ns + thresholds.TOGETHER_NS) is not None
    is_answered = has_sent and _may_have_refused(name, leader, asked, facts)
    if has_failed or not is_answered or sent.sustained_from(asked_ns, evidence.timing.following_ns):
        return False
    return evidence.raft_from(leader).sustained_from(asked_ns, evidence.timing.following_ns) is not None


def _may_have_refused(name: ServerName, leader: ServerName, asked: Place, facts: ClusterFacts) -> bool:
    """Whether the leader may respond to vote requests. Readable traffic shows a refusal by the next round."""
    if facts.estimated or (facts.end or asked).time_ns - asked.time_ns < facts.timing.campaign_ns:
        return True
    refusals = (found for found in facts.rejections if found.kind in ("pre_vote", "request_vote"))
    return any((found.by, found.of) == (leader, name) and found.place >= asked for found in refusals)


def _series(
    name: ServerName, leader: Leadership, last: Place, facts: ClusterFacts, evidence: Evidence
) -> list[list[Place]]:
    """Return a server's unbroken series of vote requests against a leader up to `last`, oldest first."""
    elections = between(facts.elections, leader.first, last)
    rounds = [election.place for election in elections if election.candidate == name and election.term > leader.term]
    owed = max(_promotions_from_spare(name, facts), default=leader.first) if rounds else leader.first
    series: list[list[Place]] = []
    for place in (place for place in rounds if place >= owed and not _is_shared(name, leader, place, facts, evidence)):
        if not series or place.time_ns - series[-1][-1].time_ns > _round_ns(name, place, facts):
            series.append([])
        series[-1].append(place)
    return series


def _is_shared(name: ServerName, leader: Leadership, asked: Place, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether a vote request fell into a silence of the leader that made another server request votes too."""
    gap = evidence.raft_from(leader.leader).gap_at(asked.time_ns)
    rounds = between(facts.elections, gap.since, gap.until or evidence.end) if gap and gap.since else ()
    return any(found.candidate not in (name, leader.leader) for found in rounds)


def _promotions_from_spare(name: ServerName, facts: ClusterFacts) -> Iterator[Place]:
    """Yield each packet that promoted a spare. Before that, the leader owed it no heartbeats."""
    for before, after in pairwise(facts.configurations):
        if after.change == "promoted" and is_spare(name, before) and not is_spare(name, after):
            yield after.place


def is_spare(name: ServerName, configuration: ConfigurationFact) -> bool:
    """Whether a configuration lists a server as a spare, which gets no heartbeats."""
    return any(server.id == name and server.role_name == "spare" for server in configuration.servers)


def is_known_spare(name: ServerName, facts: ClusterFacts) -> bool:
    """Whether the latest configuration, or else the member list, has a server as a spare.

    A voter never receives the entry that makes it one, so it keeps requesting votes. That is no fault.
    """
    if facts.configuration is not None:
        return is_spare(name, facts.configuration)
    return any(listed == name and member.role == "spare" for listed, member in facts.listed)


def _was_following(name: ServerName, rounds: Sequence[Place], evidence: Evidence) -> bool:
    """Whether a server sent steadily up to its last vote request."""
    first, last, timers = rounds[0], rounds[-1], evidence.timing
    steady = evidence.raft_from(name).sustained_from(last.time_ns - timers.hung_ns, timers.hung_ns)
    # With a short election timeout, the requests alone are as frequent as a follower's responses.
    are_rare = last.time_ns - first.time_ns > len(rounds) * timers.pause_ns or len(rounds) == 1
    return steady is not None and steady < last and are_rare


def _kept_responding(
    name: ServerName, leader: ServerName, rounds: Sequence[Place], facts: ClusterFacts, evidence: Evidence
) -> bool:
    """Whether messages kept flowing both ways between a server's rounds, and no readable request went unanswered."""
    first, last = rounds[0], rounds[-1]
    if facts.estimated or evidence.has_drops or len(rounds) < thresholds.MIN_REFUSALS:
        return False
    silences = (silence for silence in facts.silences if silence.follower == name and silence.place <= last)
    if any(silence.ended is None or silence.ended > first for silence in silences):
        return False
    flows = evidence.raft_from(leader, name), evidence.raft_from(name, leader)
    period = first.time_ns + thresholds.IN_FLIGHT_NS, last.time_ns - thresholds.IN_FLIGHT_NS
    return all(flow.first_gap(*period) is None for flow in flows)


def _has_taken_part(name: ServerName, until: Place, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether the members are known, or a server did more than request votes."""
    is_listed = facts.configuration is not None or (evidence.is_listed(name) and not is_known_spare(name, facts))
    has_led = any(leadership.leader == name for leadership in facts.leaders)
    is_asked = any(name in election.requests for election in facts.elections)
    following = evidence.raft_from(name).sustained_from(evidence.since_ns, evidence.timing.following_ns)
    return is_listed or has_led or is_asked or (following is not None and following < until)


def _installs_snapshots(name: ServerName, around: Place, facts: ClusterFacts) -> bool:
    """Whether a server acknowledged a snapshot recently, or one to it has begun since `around` and is in transit."""
    own = [sent for sent in facts.snapshots if sent.follower == name]
    since_ns = around.time_ns - facts.timing.campaign_ns
    is_in_transit = any(sent.outcome == "in_progress" and sent.started > around for sent in own)
    return is_in_transit or any(sent.answered and sent.answered.time_ns >= since_ns for sent in own)


def _is_addressed(name: ServerName, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether a server may be owed heartbeats, or connection attempts to it are still failing.

    A voter that became a spare during an outage never learns that, and keeps requesting votes after its return.
    """
    members = facts.configuration
    if members is None or any(server.id == name and server.role_name != "spare" for server in members.servers):
        return True
    failed = max((lost.last for lost in facts.unreached if lost.receiver == name and not lost.ended), default=None)
    if failed is None or evidence.end.time_ns - failed.time_ns > thresholds.RECENT_NS:
        return False
    return not evidence.at_port(name, "accepted").first_from(failed.time_ns)
