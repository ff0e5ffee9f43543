"""Times without a leader: who led before, what ended that, and what kept the others from electing the next one."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.intervals import between
from raft_dissect.cluster.state.quorum import quorum
from raft_dissect.cluster.thresholds import RECONNECT_NS
from raft_dissect.diagnosis.findings import MANY, Finding
from raft_dissect.diagnosis.peers import describe
from raft_dissect.diagnosis.words import NETWORK_BETWEEN, bring_back, capital, seconds_between, server, servers
from raft_dissect.util.units import counted, duration
from raft_dissect.values import Place
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from raft_dissect.cluster.facts import Absence, AbsenceKind, ClusterFacts, Leaderless, Leadership, ServerName
    from raft_dissect.cluster.state.quorum import Quorum

_SHORT_SECONDS = 1.0
"""Shorter times without a leader are no more than any change of leaders takes."""
_LONG_SECONDS = 5.0
"""C-Raft's default election timeout is 1 to 2 seconds: who has no leader for longer had more than one election fail."""
_OUTAGE_SECONDS = 60.0
"""Times of this length are told apart from the short ones of a cluster that elects leaders again and again."""
_LARGE_SHARE = 0.1
"""Share of the time without a leader from which on a cluster that elects them again and again cannot do its work."""
_NEAR_NS = 2_000_000_000
"""Nanoseconds between a cause and the last that was heard of a leader."""

_SILENCES = {
    "connection_lost": "lost its connections",
    "heartbeats_absent": "stopped sending heartbeats",
    "step_down": "stepped down",
    "transfer": "transferred leadership",
    "unknown": "stopped sending heartbeats",
}
ADVICE = {
    "connection_lost": "Check what ended the old leader's connections: a crash, its host, or the network.",
    "heartbeats_absent": "Check the old leader's load and disk, and the network between it and its followers.",
    "step_down": "Check the network around the old leader: it steps down when a quorum does not respond.",
    "transfer": "Check the log of the server that should have taken over.",
    "start": "Check that a majority of the voters is running and reachable.",
    "unknown": "Check the old leader's log for this time.",
}
_EVEN = {
    2: " With a third voter the cluster would tolerate one failure.",
    4: " Four voters tolerate only one failure, the same as three.",
}
"""What follows from an even number of voters."""
_WENT: dict[AbsenceKind, tuple[str, str]] = {
    "down": ("{leader} went down", "Check the log of {leader} from just before: it crashed, or was stopped."),
    "gone": (
        "{leader} was unreachable{time}, and acknowledged no TCP segment",
        "Check the host of {leader}, its link and its switch. A paused virtual machine looks the same.",
    ),
    "cut_off": (
        "{leader} was cut off from its followers{time}",
        "Check the network and the firewalls between {leader} and the others.",
    ),
    "hung": (
        "the process of {leader} hung{time}, while its host kept sending TCP ACKs",
        "Check what blocked {leader}: its disk, its memory, a long SQL statement, or a paused container.",
    ),
    "unresponsive": (
        "{leader} was unresponsive{time}",
        "Check the process of {leader}, and the network to it.",
    ),
}


class Why(NamedTuple):
    """What a time without a leader comes from."""

    text: str
    advice: str
    servers: tuple[ServerName, ...] = ()


def times_without_a_leader(facts: ClusterFacts) -> Iterator[Finding]:
    """Each long time without a leader, with its cause; many of them are one finding."""
    times = [
        interval
        for interval in facts.leaderless
        if interval.seconds >= (_LONG_SECONDS if interval.cause == "start" else _SHORT_SECONDS)
    ]
    short = [one for one in times if one.seconds < _OUTAGE_SECONDS]
    outages = [one for one in times if one.seconds >= _OUTAGE_SECONDS]
    found: list[Finding] = []
    for alike in (short, outages):
        found += [_again_and_again(facts, alike)] if len(alike) > MANY else [_once(facts, one) for one in alike]
    yield from sorted(found, key=lambda finding: finding.evidence[:1])


def _once(facts: ClusterFacts, interval: Leaderless) -> Finding:
    before, after = around(facts, interval)
    why = explain(facts, interval)
    leaders = (one.leader for one in (before, after) if one is not None)
    return Finding(
        "problem" if interval.seconds >= _LONG_SECONDS or after is None else "warning",
        "no_leader",
        without_leader(facts, interval),
        why.advice,
        tuple(dict.fromkeys((*leaders, *why.servers))),
        tuple(place for place in (interval.first, interval.last) if place.frame),
        ended=None if after is None else interval.last,
    )


def _again_and_again(facts: ClusterFacts, times: Sequence[Leaderless]) -> Finding:
    """Many times without a leader, which have no causes of their own: a cluster that loses each leader soon."""
    first, last = times[0].first, times[-1].last
    seconds = [one.seconds for one in times]
    causes = Counter(one.cause for one in times if one.cause != "start").most_common()
    ends = " or ".join(
        _SILENCES[cause] + (f" ({counted(number, 'time')})" if len(causes) > 1 else "") for cause, number in causes
    )
    candidates = (one.candidate for one in between(facts.elections, first, last))
    is_large = sum(seconds) >= _LARGE_SHARE * seconds_between(first, last)
    return Finding(
        "problem" if is_large or max(seconds) >= _LONG_SECONDS else "warning",
        "no_leader",
        f"No leader {len(times):,} times in {duration(seconds_between(first, last))}, for {duration(sum(seconds))} in "
        f"all and {duration(max(seconds))} at most: the leader {ends}.",
        ADVICE[causes[0][0]],
        tuple(dict.fromkeys((*(one.leader for one in facts.leaders), *candidates))),
        tuple(one.first for one in times[:10]),
        ended=None if times[-1].ended_by == "capture_end" else last,
    )


def around(facts: ClusterFacts, interval: Leaderless) -> tuple[Leadership | None, Leadership | None]:
    """Who led before a time without a leader, and who began to lead at its end."""
    return facts.leader_at(interval.first), next((one for one in facts.leaders if one.first == interval.last), None)


def without_leader(facts: ClusterFacts, interval: Leaderless) -> str:
    """A time without a leader in one sentence, with its cause and what came after it."""
    before, after = around(facts, interval)
    still = "the last " if interval.ended_by == "capture_end" else ""
    then = "" if after is None else f"; then {_led(before, after)}"
    about = "" if after is None or after.term else "~"
    return f"No leader for {still}{about}{duration(interval.seconds)}: {explain(facts, interval).text}{then}."


def _led(before: Leadership | None, after: Leadership) -> str:
    """Who led next; inside TLS that is an estimate."""
    if after.term:
        return f"{server(after.leader)} led term {after.term}"
    again = before is not None and before.leader == after.leader
    return "it seemed to lead again" if again else f"{server(after.leader)} seemed to lead"


def explain(facts: ClusterFacts, interval: Leaderless) -> Why:
    """The cause of a time without a leader, as far as packets show it."""
    leader = around(facts, interval)[0]
    for cause in _CAUSES:
        why = cause(facts, interval, leader)
        if why is not None:
            return why
    return _as_seen(facts, interval, leader)


def _no_majority(facts: ClusterFacts, interval: Leaderless, _: Leadership | None) -> Why | None:
    """So many voters were missing at the same time that the others could elect no leader."""
    lasts = interval.ended_by == "capture_end"
    moments = [absence.begun for absence in facts.absences if absence.overlaps(interval.first, interval.last)]
    if not moments:
        return None
    moments = [interval.last] if lasts else moments
    members = min((quorum(facts, max(moment, interval.first)) for moment in moments), key=lambda found: found.spare)
    names = tuple(sorted((absence.server for absence in members.missing), key=str))
    text = describe(members.missing, lasts=lasts)
    if not members.all_vote and lasts and len(names) > 1:
        return Why(text, f"{capital(bring_back(members))}.", names)
    if not members.lacking:
        return None
    text += (
        f"; a quorum needs {members.needed} of the {len(members.voters)} {'voters' if members.is_known else 'servers'}"
    )
    if members.others:
        text += f", and {servers(members.others)} cannot vote"
    is_network = {absence.kind for absence in members.missing} - {"gone"} == {"cut_off"}
    return Why(text, NETWORK_BETWEEN if is_network else _bring_back(members, lasts), names)


def _bring_back(members: Quorum, lasts: bool) -> str:
    if not lasts:
        return "Restart servers one at a time, and wait until each follows the leader again."
    return f"{capital(bring_back(members))} to restore quorum.{_EVEN.get(len(members.voters), '')}"


def _lost_its_vote(facts: ClusterFacts, interval: Leaderless, leader: Leadership | None) -> Why | None:
    """A configuration took the leader's vote, so it stepped down."""
    if leader is None:
        return None
    for one in facts.configurations:
        near = abs(one.place.time_ns - interval.first.time_ns) <= _NEAR_NS
        voters = [each.id for each in one.servers if each.role == table.VOTER]
        if near and one.committed is not False and leader.leader not in voters:
            stays = any(each.id == leader.leader for each in one.servers)
            what = "demoted to non-voter" if stays else "removed"
            return Why(
                f"the leader ({server(leader.leader)}) was {what} at index {one.conf_index} and stepped down",
                "Transfer leadership to another voter before the leader is demoted or removed.",
                (leader.leader,),
            )
    return None


def _leader_missing(facts: ClusterFacts, interval: Leaderless, leader: Leadership | None) -> Why | None:
    """The leader itself was missing."""
    if leader is None:
        return None
    missing = next((one for one in facts.absences if one.server == leader.leader and _explains(one, interval)), None)
    if missing is None:
        return None
    name = f"leader {leader.leader}"
    time = "" if missing.ended is None else f" for {duration(seconds_between(missing.begun, missing.ended))}"
    text, advice = _WENT[missing.kind]
    return Why(text.format(leader=name, time=time), advice.format(leader=server(leader.leader)), (leader.leader,))


def _explains(absence: Absence, interval: Leaderless) -> bool:
    """Whether an absence explains why a leader fell silent. A follower notices some faults only when it next sends."""
    first_ns = interval.first.time_ns
    until_ns = min(first_ns + RECONNECT_NS, interval.last.time_ns + _NEAR_NS)
    return absence.overlaps(Place(first_ns - _NEAR_NS // 2, 0), Place(until_ns, 0))


def _unseated(facts: ClusterFacts, interval: Leaderless, leader: Leadership | None) -> Why | None:
    """A server that had been away asked for votes in a later term, which makes any leader step down."""
    blocked = (f for f in facts.link_faults if f.kind != "loss" and f.place <= interval.last)
    lost = {
        f.receiver for f in blocked if leader and f.sender == leader.leader and (f.ended or f.last) >= interval.first
    }
    if leader is None or len(lost) > 1:
        return None
    from_ns, until_ns = interval.first.time_ns - _NEAR_NS, interval.first.time_ns + _NEAR_NS
    for election in between(facts.elections, Place(from_ns + 1, 0), Place(until_ns, 0)):
        if election.pre_vote or leader.leader not in election.requests or election.term <= leader.term:
            continue
        away = next(
            (one for one in facts.absences if one.server == election.candidate and _ends(one, election.place)), None
        )
        if away is not None and away.ended is not None:
            return Why(
                f"{server(election.candidate)} came back after {duration(seconds_between(away.begun, away.ended))} and "
                f"asked for votes, which unseated leader {leader.leader}",
                "Enable pre-vote: it stops a rejoining server from disrupting the leader."
                if not any(one.pre_vote for one in facts.elections)
                else f"Check why {server(election.candidate)} was missing.",
                (election.candidate, leader.leader),
            )
    return None


def _ends(absence: Absence, place: Place) -> bool:
    """Whether a server had just come back, or was back and nobody had reached it yet."""
    if absence.ended is None:
        return False
    reached = absence.reached or absence.ended
    return absence.ended.time_ns - _NEAR_NS <= place.time_ns <= max(absence.ended, reached).time_ns + _NEAR_NS


def _as_seen(facts: ClusterFacts, interval: Leaderless, leader: Leadership | None) -> Why:
    """What packets show of its beginning and of the elections in it."""
    rounds = [one for one in between(facts.elections, interval.first, interval.last) if not one.pre_vote]
    split = sum(one.outcome == "split" for one in rounds)
    votes = f"; {len(rounds)} rounds of votes{f', {split} split' if split else ''}" if len(rounds) > 1 else ""
    if interval.cause == "start":
        text = "none from the first message on"
    elif leader is None:
        text = "the previous leader is unknown"
    else:
        of_term = f"leader of term {leader.term}" if leader.term else "which seemed to lead"
        text = f"{server(leader.leader)}, {of_term}, {_SILENCES[interval.cause]}"
    return Why(text + votes, ADVICE[interval.cause])


_CAUSES: tuple[Callable[[ClusterFacts, Leaderless, Leadership | None], Why | None], ...] = (
    _no_majority,
    _lost_its_vote,
    _leader_missing,
    _unseated,
)
