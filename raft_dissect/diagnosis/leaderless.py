"""Findings about periods without a leader: why the old leader was lost, and what delayed the next election."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.intervals import between
from raft_dissect.cluster.state.quorum import possible_successors, quorum, shortages
from raft_dissect.diagnosis.findings import MAX_SEPARATE_FINDINGS, Advice, Description, Finding, Step
from raft_dissect.diagnosis.peers import describe, own_side
from raft_dissect.diagnosis.words import (
    SAFE_RESTART,
    bring_back,
    capital,
    pre_vote_hint,
    seconds_between,
    server,
    servers,
)
from raft_dissect.util.references import reference
from raft_dissect.util.units import counted, duration
from raft_dissect.values import Place
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from raft_dissect.cluster.facts import Absence, AbsenceKind, ClusterFacts, Leaderless, Leadership, ServerName
    from raft_dissect.cluster.state.quorum import Quorum, Shortage

_SHORT_SECONDS = 1.0
"""Any change of leader can take this long, so shorter periods are not reported."""
_LONG_SECONDS = 5.0
"""With C-Raft's default election timeout of 1 to 2 s, a longer period means that several elections failed."""
_OUTAGE_SECONDS = 60.0
"""Periods of this length are reported separately from the short gaps of a cluster with frequent elections."""
_LARGE_SHARE = 0.1
"""Fraction of time without a leader at which many short leaderless periods are rated as a problem."""
_NEAR_NS = 2_000_000_000
"""Maximum time between a cause and the leader's last message."""

_LEADER_ENDS = {
    "connection_lost": "lost its connections",
    "heartbeats_absent": "stopped sending heartbeats",
    "step_down": "stepped down",
    "transfer": "transferred leadership",
    "unknown": "stopped sending heartbeats",
}
ADVICE = {
    "connection_lost": Advice("check what ended the old leader's connections: a crash, its host, or the network"),
    "heartbeats_absent": Advice("check the old leader's load and disk, and the network between it and its followers"),
    "step_down": Advice("check the old leader's network links: a leader steps down when a quorum does not respond"),
    "transfer": Advice("check the log of the server that should have taken over"),
    "start": Advice("check that a majority of the voters is running and reachable"),
    "unknown": Advice("check the old leader's log for this time"),
}
_EVEN = {
    2: "With a third voter the cluster would tolerate one failure.",
    4: "Four voters tolerate only one failure, the same as three.",
}
"""Remarks for clusters with an even number of voters, keyed by that number."""
_STALL = (
    "check what blocked {leader}: its disk, its memory, a paused container, or a long SQL statement (in cowsql, and in "
    "dqlite before v1.18.3)"
)
_LEADER_ABSENCES: dict[AbsenceKind, tuple[str, Advice]] = {
    "down": (
        "{leader} went down",
        Advice("check the log of {leader} to see whether it crashed or was stopped"),
    ),
    "gone": (
        "{leader} was unreachable{time}, and sent no TCP ACKs",
        Advice("check the host of {leader}, its link and its switch", "A paused VM has the same symptoms."),
    ),
    "cut_off": (
        "{leader} was cut off from its followers{time}",
        Advice("check the network and the firewalls between {leader} and the others"),
    ),
    "hung": ("the process of {leader} hung{time}, while its host kept sending TCP ACKs", Advice(_STALL)),
    "unresponsive": (
        "{leader} was unresponsive{time}",
        Advice("check the process of {leader}, and the network to it"),
    ),
}
_ENCRYPTED_STALL = Advice(
    _STALL, "To look for long statements, run `sudo raft-dissect live --process auto --clients` on the leader."
)


class Cause(NamedTuple):
    """The cause of a period without a leader."""

    detail: str
    advice: Advice
    servers: tuple[ServerName, ...] = ()
    context: str = ""


def times_without_a_leader(facts: ClusterFacts) -> Iterator[Finding]:
    """Report each long period without a leader, with its cause. Many periods are merged into one finding."""
    times = [
        interval
        for interval in facts.leaderless
        if interval.seconds >= (_LONG_SECONDS if interval.cause == "start" else _SHORT_SECONDS)
    ]
    short = [period for period in times if period.seconds < _OUTAGE_SECONDS]
    outages = [period for period in times if period.seconds >= _OUTAGE_SECONDS]
    found: list[Finding] = []
    for alike in (short, outages):
        found += (
            [_merged(facts, alike)]
            if len(alike) > MAX_SEPARATE_FINDINGS
            else [_single(facts, period) for period in alike]
        )
    yield from sorted(found, key=lambda finding: finding.evidence[:1])


def _single(facts: ClusterFacts, interval: Leaderless) -> Finding:
    before, after = around(facts, interval)
    why = explain(facts, interval)
    leaders = (leadership.leader for leadership in (before, after) if leadership is not None)
    return Finding.of(
        "problem" if interval.seconds >= _LONG_SECONDS or after is None else "warning",
        "no_leader",
        without_leader(facts, interval),
        why.advice,
        (*leaders, *why.servers),
        (place for place in (interval.first, interval.last) if place.frame),
        ended=None if interval.ended_by == "capture_end" else interval.last,
    )


def _merged(facts: ClusterFacts, times: Sequence[Leaderless]) -> Finding:
    """Return one finding for many periods without a leader, with their most frequent causes."""
    first, last = times[0].first, times[-1].last
    seconds = [period.seconds for period in times]
    causes = Counter(period.cause for period in times if period.cause != "start").most_common()
    ends = " or ".join(
        _LEADER_ENDS[cause] + (f" ({counted(number, 'time')})" if len(causes) > 1 else "") for cause, number in causes
    )
    candidates = (election.candidate for election in between(facts.elections, first, last))
    interval = seconds_between(first, last) / (len(times) - 1)
    is_large = sum(seconds) >= _LARGE_SHARE * seconds_between(first, last)
    return Finding.of(
        "problem" if is_large or max(seconds) >= _LONG_SECONDS else "warning",
        "no_leader",
        Description(
            f"no leader {len(times):,} times in {duration(seconds_between(first, last))} (total "
            f"{duration(sum(seconds))}, longest {duration(max(seconds))})",
            f"the leader {ends}",
        ),
        ADVICE[causes[0][0]],
        (*(leadership.leader for leadership in facts.leaders), *candidates),
        (period.first for period in times),
        ended=None if times[-1].ended_by == "capture_end" else last,
    )._replace(may_continue=seconds_between(last, facts.end or last) <= 2 * interval)


def lost_quorums(facts: ClusterFacts) -> Iterator[Finding]:
    """Report the periods without a quorum that ended before the leader stepped down."""
    found = [(short, ended) for short in shortages(facts) if (ended := short.ended) and _stalled(facts, short, ended)]
    for shortage, ended in found[-MAX_SEPARATE_FINDINGS:]:
        members = shortage.members
        yield Finding.of(
            severity="warning",
            kind="no_quorum",
            description=Description(
                f"no quorum for {duration(seconds_between(shortage.first, ended))}",
                describe(members.missing, is_ongoing=False),
                context="The leader could not commit writes.",
            ),
            advice=_advice(facts, members, is_ongoing=False),
            servers=tuple(sorted((absence.server for absence in members.missing), key=str)),
            evidence=sorted(absence.place for absence in members.missing),
            ended=ended,
        )


def _stalled(facts: ClusterFacts, shortage: Shortage, ended: Place) -> bool:
    """Whether a leader waited for a quorum throughout a shortage.

    A leader without a quorum steps down within two election timeouts. If it did not, the voters were others.
    """
    members, leader = shortage.members, facts.acting_leader(shortage.first.time_ns)
    if leader is None or not (members.all_vote and members.shows_all) or _had_other_roles(facts, shortage):
        return False
    is_missing = any(absence.server == leader.leader for absence in members.missing)
    led = seconds_between(shortage.first, min(ended, leader.last))
    if is_missing or not _SHORT_SECONDS <= led <= facts.timing.campaign_ns / 1e9:
        return False
    gaps = [gap[:2] for gap in facts.leaderless] + [gap[:2] for gap in facts.leader_unknown if leader.last < ended]
    return not any(first <= ended and last >= shortage.first for first, last in gaps)


def _had_other_roles(facts: ClusterFacts, shortage: Shortage) -> bool:
    """Whether the user's member list was saved at another time: one of its spares took part in Raft in a shortage."""
    is_undated = bool(facts.rosters) and not (facts.rosters[-1].place or facts.configuration)
    spares = (name for name, member in facts.listed if member.role == "spare")
    return is_undated and any(seen >= shortage.first for name in spares if (seen := facts.last_seen(name)))


def around(facts: ClusterFacts, interval: Leaderless) -> tuple[Leadership | None, Leadership | None]:
    """Return the leaders before and after a leaderless period."""
    return facts.leader_at(interval.first), next(
        (leadership for leadership in facts.leaders if leadership.first == interval.last), None
    )


def without_leader(facts: ClusterFacts, interval: Leaderless) -> Description:
    """Describe a period without a leader, its cause and the next leader."""
    before, after = around(facts, interval)
    still = "the last " if interval.ended_by == "capture_end" else ""
    then = "" if after is None else _next_leader(before, after)
    about = "" if after is None or after.term else "~"
    why = explain(facts, interval)
    summary = f"no leader for {still}{about}{duration(interval.seconds)}"
    return Description(summary, why.detail, why.context).followed_by(then)


def _next_leader(before: Leadership | None, after: Leadership) -> str:
    """Return a sentence on the next leader, which is an estimate if the traffic is encrypted."""
    name = capital(server(after.leader))
    if after.term:
        return f"{name} then became leader in term {after.term}."
    is_same = before is not None and before.leader == after.leader
    return f"{name} probably {'resumed as leader' if is_same else 'took over'}."


def explain(facts: ClusterFacts, interval: Leaderless) -> Cause:
    """Return the cause of a period without a leader, as far as the packets show it."""
    leader = around(facts, interval)[0]
    for cause in _CAUSES:
        why = cause(facts, interval, leader)
        if why is not None:
            return why
    return _symptoms(facts, interval, leader)


def _no_quorum(facts: ClusterFacts, interval: Leaderless, _: Leadership | None) -> Cause | None:
    """Cause: too many voters were missing at once for a quorum."""
    is_ongoing = interval.ended_by == "capture_end"
    moments = [absence.begun for absence in facts.absences if absence.overlaps(interval.first, interval.last)]
    if not moments:
        return None
    if is_ongoing:  # if enough voters have returned, the election is merely outstanding
        now = quorum(facts, interval.last)
        is_ongoing = now.may_need(len(now.missing))
    moments = [interval.last] if is_ongoing else moments
    members = min(
        (quorum(facts, max(moment, interval.first)) for moment in moments), key=lambda found: found.surplus_voters
    )
    names = tuple(sorted((absence.server for absence in members.missing), key=str))
    text = describe(members.missing, is_ongoing=is_ongoing)
    advice = _advice(facts, members, is_ongoing=is_ongoing)
    if interval.ended_by == "capture_end" and not is_ongoing:
        advice = Advice("wait for the next election, because enough voters are back", advice.text.template)
    if not members.all_vote and len(names) > 1:
        return Cause(text, Advice(bring_back(members)) if is_ongoing else advice, names)
    if not members.lacking:
        return None
    needed = f"{members.needed} of the {len(members.voters)} {'voters' if members.is_known else 'servers'}"
    others = f", and {servers(members.others)} cannot vote" if members.others else ""
    if is_ongoing and (doubt := outdated_roles(facts, members)):
        warning = f"{capital(doubt.fault)}. {capital(doubt.action)}."
        advice = Advice(advice.action, f"{warning} {advice.follow_up}".rstrip())
    return Cause(text, advice, names, f"A quorum needs {needed}{others}.")


def outdated_roles(facts: ClusterFacts, members: Quorum) -> Step | None:
    """Warn that a host's stored roles may be outdated. A forced recovery from such a member would lose data."""
    successors = possible_successors(facts, members) if facts.hosts and not facts.leaders else ()
    if not successors:
        return None
    action = f"before any recovery, check that `health` on {servers(successors, 'or')} says `no leader`"
    return Step("the others may have new voters if this member lost contact first", action)


def _advice(facts: ClusterFacts, members: Quorum, *, is_ongoing: bool) -> Advice:
    """Return the advice for a lost quorum."""
    kinds = {absence.kind for absence in members.missing}
    if kinds - {"gone"} == {"cut_off"}:
        return Advice("check the network between them: switches, routes, VPN and firewalls")
    names = sorted((absence.server for absence in members.missing), key=str)
    if not is_ongoing and facts.vantage is not None and any(found.evidence == "isolated" for found in members.missing):
        return Advice(f"check {own_side([facts.vantage])} first, then {servers(names)}")
    if not is_ongoing and kinds != {"down"} and names[1:]:
        return Advice(f"check what {servers(names)} have in common: a host, a storage system, or a network")
    if not is_ongoing and kinds != {"down"}:
        return Advice("check that server's host, storage and network")
    if not is_ongoing:
        return Advice(f"check why {servers(names)} {'were down at once' if names[1:] else 'was down'}", SAFE_RESTART)
    return Advice(f"{bring_back(members)} to restore quorum", _EVEN.get(len(members.voters), ""))


def _leader_demoted(facts: ClusterFacts, interval: Leaderless, leader: Leadership | None) -> Cause | None:
    """Cause: the leader was demoted or removed, and stepped down."""
    if leader is None:
        return None
    for configuration in facts.configurations:
        near = abs(configuration.place.time_ns - interval.first.time_ns) <= _NEAR_NS
        voters = [member.id for member in configuration.servers if member.role == table.VOTER]
        if near and configuration.committed is not False and leader.leader not in voters:
            stays = any(member.id == leader.leader for member in configuration.servers)
            what = "demoted to non-voter" if stays else "removed"
            return Cause(
                f"the leader ({server(leader.leader)}) was {what} at index {configuration.conf_index} and stepped down",
                Advice("before you demote or remove a leader, transfer its leadership to another voter"),
                (leader.leader,),
            )
    return None


def _leader_missing(facts: ClusterFacts, interval: Leaderless, leader: Leadership | None) -> Cause | None:
    """Cause: the leader itself was missing."""
    if leader is None:
        return None
    missing = next(
        (
            absence
            for absence in facts.absences
            if absence.server == leader.leader and _explains(facts, absence, interval)
        ),
        None,
    )
    if missing is None:
        return None
    name = f"leader {reference(leader.leader)}"
    time = "" if missing.ended is None else f" for {duration(seconds_between(missing.begun, missing.ended))}"
    text, advice = _LEADER_ABSENCES[missing.kind]
    if missing.kind == "hung" and facts.estimated:
        advice = _ENCRYPTED_STALL
    return Cause(text.format(leader=name, time=time), advice.format(leader=server(leader.leader)), (leader.leader,))


def _explains(facts: ClusterFacts, absence: Absence, interval: Leaderless) -> bool:
    """Whether an absence explains a leader's silence. A follower notices some faults only when it next sends data."""
    first_ns = interval.first.time_ns
    until_ns = min(first_ns + facts.timing.reconnect_ns, interval.last.time_ns + _NEAR_NS)
    return absence.overlaps(Place(first_ns - _NEAR_NS // 2, 0), Place(until_ns, 0))


def _disrupted(facts: ClusterFacts, interval: Leaderless, leader: Leadership | None) -> Cause | None:
    """Cause: a rejoining server requested votes in a later term, which makes any leader step down."""
    blocked = (fault for fault in facts.link_faults if fault.kind != "loss" and fault.place <= interval.last)
    lost = {
        fault.receiver
        for fault in blocked
        if leader and fault.sender == leader.leader and (fault.ended or fault.last) >= interval.first
    }
    if leader is None or len(lost) > 1:
        return None
    from_ns, until_ns = interval.first.time_ns - _NEAR_NS, interval.first.time_ns + _NEAR_NS
    for election in between(facts.elections, Place(from_ns + 1, 0), Place(until_ns, 0)):
        if election.pre_vote or leader.leader not in election.requests or election.term <= leader.term:
            continue
        away = next(
            (
                absence
                for absence in facts.absences
                if absence.server == election.candidate and _ends(absence, election.place)
            ),
            None,
        )
        if away is not None and away.ended is not None:
            return Cause(
                f"{server(election.candidate)} rejoined after {duration(seconds_between(away.begun, away.ended))} and "
                f"requested votes, which disrupted leader {reference(leader.leader)}",
                Advice(f"check why {server(election.candidate)} was missing", pre_vote_hint(facts)),
                (election.candidate, leader.leader),
            )
    return None


def _ends(absence: Absence, place: Place) -> bool:
    """Whether a server recovered just before `place`, or had recovered but had not been contacted by then."""
    if absence.ended is None:
        return False
    reached = absence.reached or absence.ended
    return absence.ended.time_ns - _NEAR_NS <= place.time_ns <= max(absence.ended, reached).time_ns + _NEAR_NS


def _links_blocked(facts: ClusterFacts, interval: Leaderless, _: Leadership | None) -> Cause | None:
    """Cause: voters still cannot reach each other, alone or together with a missing voter."""
    if interval.ended_by != "capture_end":
        return None
    members = quorum(facts, interval.last)
    blocked = (fault for fault in facts.link_faults if fault.stops_raft and not fault.ended)
    links = [fault for fault in blocked if fault.sender in members.voters and fault.receiver in members.voters]
    if not links:
        return None
    ends = tuple(dict.fromkeys(name for fault in links for name in (fault.receiver, fault.sender)))
    where = f"between {'some of ' * (len(ends) > 2)}{servers(ends)}"
    missing = describe([absence for absence in members.missing if absence.server not in ends])
    text = ", and ".join(filter(None, (missing, f"traffic {where} is blocked")))
    return Cause(text, Advice(f"check the firewalls and the network {where}"), ends)


def _symptoms(facts: ClusterFacts, interval: Leaderless, leader: Leadership | None) -> Cause:
    """Describe how a leaderless period with no known cause began, and the elections held during it."""
    rounds = [election for election in between(facts.elections, interval.first, interval.last) if not election.pre_vote]
    split = sum(election.outcome == "split" for election in rounds)
    with_split = f", {split} with a split vote" if split else ""
    votes = f"{len(rounds)} election rounds followed{with_split}." if len(rounds) > 1 else ""
    if interval.cause == "start":
        text = "none was elected after the first message"
    elif leader is None:
        advice = Advice("check that the voters can connect to each other, in both directions")
        return Cause("the previous leader is unknown", advice, context=votes)
    else:
        of_term = f"leader of term {leader.term}" if leader.term else "the probable leader"
        text = f"{server(leader.leader)}, {of_term}, {_LEADER_ENDS[interval.cause]}"
    return Cause(text, ADVICE[interval.cause], context=votes)


_CAUSES: tuple[Callable[[ClusterFacts, Leaderless, Leadership | None], Cause | None], ...] = (
    _no_quorum,
    _leader_demoted,
    _leader_missing,
    _disrupted,
    _links_blocked,
)
