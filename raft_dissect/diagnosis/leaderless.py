"""Times without a leader: who led before, what ended that, and what kept the others from electing the next one."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.intervals import between
from raft_dissect.cluster.state.quorum import quorum
from raft_dissect.diagnosis.findings import MANY, Finding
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
    "heartbeats_absent": "fell silent",
    "step_down": "stepped down",
    "transfer": "gave leadership away",
    "unknown": "was heard of no more",
}
ADVICE = {
    "connection_lost": "Look at what ended the old leader or its connections: a crash, its host, or the network.",
    "heartbeats_absent": "Look at the old leader's load and disk, and at the network between it and the others.",
    "step_down": "A leader steps down when it does not hear from a majority: look at the network around it.",
    "transfer": "Look at the server that should have taken over.",
    "start": "Look whether a majority of the servers is running and can be reached.",
    "unknown": "Look at the logs of the old leader at this time.",
}
_EVEN = {
    2: " With a third voter the cluster could bear such a loss.",
    4: " Four voters bear the loss of one, as three do.",
}
"""What follows from an even number of voters."""
_MISSING: dict[AbsenceKind, str] = {"down": "down", "gone": "gone", "hung": "hanging", "cut_off": "cut off"}
_WENT: dict[AbsenceKind, tuple[str, str]] = {
    "down": (
        "{leader} went down",
        "Look at the log of {leader} from just before: it crashed, or was stopped.",
    ),
    "gone": (
        "{leader} was off the network{time}: it did not even acknowledge TCP segments",
        "Look at the machine of {leader}, its cable and its switch; a paused virtual machine looks the same.",
    ),
    "cut_off": (
        "nothing reached {leader}{time}",
        "Look at the network between {leader} and the others.",
    ),
    "hung": (
        "the process of {leader} stood still{time}, while its machine went on to acknowledge",
        "Look at what stopped {leader}: its disk, its memory, a paused virtual machine or container.",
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
    still = " until the end of the capture" if interval.ended_by == "capture_end" else ""
    then = "" if after is None else f"; then {_led(before, after)}"
    about = "" if after is None or after.term else "~"
    return f"No leader for {about}{duration(interval.seconds)}{still}: {explain(facts, interval).text}{then}."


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
    """So many voters were missing at the same time that the others could elect nobody."""
    moments = [one.begun for one in facts.absences if one.overlaps(interval.first, interval.last)]
    if not moments:
        return None
    members = min((quorum(facts, max(moment, interval.first)) for moment in moments), key=_spare_of)
    if members.spare >= 0:
        return None
    names = tuple(sorted((one.server for one in members.missing), key=str))
    kinds = {one.kind for one in members.missing}
    is_network = "cut_off" in kinds and kinds <= {"cut_off", "gone"}  # to who is cut off, others may look gone
    how = _MISSING["cut_off" if is_network else kinds.pop()] if is_network or len(kinds) == 1 else "missing"
    total, voters = len(members.voters), "voters" if members.is_known else "servers"
    lasts = interval.ended_by == "capture_end"
    verb = ("is" if len(names) == 1 else "are") if lasts else ("was" if len(names) == 1 else "were")
    needed = "both" if total == members.needed == 2 else str(members.needed)
    voteless = f"; {servers(members.others)} without a vote" if members.others else ""
    text = f"{len(names)} of the {total} {voters} ({servers(names)}) {verb} {how}, and {needed} are needed{voteless}"
    return Why(text, NETWORK_BETWEEN if is_network else _bring_back(members, lasts), names)


def _spare_of(members: Quorum) -> int:
    return members.spare


def _bring_back(members: Quorum, lasts: bool) -> str:
    if not lasts:
        return "Restart servers one after the other, and wait until each follows the leader again."
    return f"{capital(bring_back(members))}.{_EVEN.get(len(members.voters), '')}"


def _lost_its_vote(facts: ClusterFacts, interval: Leaderless, leader: Leadership | None) -> Why | None:
    """A configuration took the leader's vote, so it stepped down."""
    if leader is None:
        return None
    for one in facts.configurations:
        near = abs(one.place.time_ns - interval.first.time_ns) <= _NEAR_NS
        voters = [each.id for each in one.servers if each.role == table.VOTER]
        if near and one.committed is not False and leader.leader not in voters:
            stays = any(each.id == leader.leader for each in one.servers)
            what = "took the vote of" if stays else "removed"
            return Why(
                f"configuration {one.conf_index} {what} {server(leader.leader)}, the leader, which led no more",
                "Hand leadership over to another voter before the leader is demoted or removed.",
                (leader.leader,),
            )
    return None


def _leader_missing(facts: ClusterFacts, interval: Leaderless, leader: Leadership | None) -> Why | None:
    """The leader itself was missing."""
    if leader is None:
        return None
    missing = next(
        (one for one in facts.absences if one.server == leader.leader and _begins(one, interval.first)), None
    )
    if missing is None:
        return None
    name = f"leader {leader.leader}"
    time = "" if missing.ended is None else f" for {duration(seconds_between(missing.begun, missing.ended))}"
    text, advice = _WENT[missing.kind]
    return Why(text.format(leader=name, time=time), advice.format(leader=server(leader.leader)), (leader.leader,))


def _begins(absence: Absence, place: Place) -> bool:
    return abs(absence.begun.time_ns - place.time_ns) <= _NEAR_NS


def _unseated(facts: ClusterFacts, interval: Leaderless, leader: Leadership | None) -> Why | None:
    """A server that had been away asked for votes in a later term, which makes any leader step down."""
    if leader is None:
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
                "With pre-vote, which no server used, it would not have."
                if not any(one.pre_vote for one in facts.elections)
                else f"Look at what kept {server(election.candidate)} away.",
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
        text = "who led before is not known"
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
