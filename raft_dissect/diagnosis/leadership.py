"""Findings about leadership: split brain, election storms, rejected candidates and frequent leader changes."""

from __future__ import annotations

from collections import Counter, deque
from itertools import groupby
from math import inf
from typing import TYPE_CHECKING

from raft_dissect.cluster.leadership.storms import STORM_ROUNDS, failed_rounds
from raft_dissect.cluster.state.campaigns import is_known_spare
from raft_dissect.cluster.state.health import answers_heartbeats, keeps_pausing, round_seconds, times_out_early
from raft_dissect.diagnosis.findings import Advice, Description, Finding, last_unless_recurring
from raft_dissect.diagnosis.leaderless import ADVICE
from raft_dissect.diagnosis.visibility import shows_leaders
from raft_dissect.diagnosis.words import REASONS, capital, pre_vote_hint, seconds_between, server, servers
from raft_dissect.util.percentiles import median
from raft_dissect.util.units import counted, duration

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import ClusterFacts, Election, Leadership, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.diagnosis.findings import Severity

_REFUSED_ROUNDS = 3
"""Minimum number of rounds without a granted vote for a candidate to be reported."""
_SLOW_VOTE = 0.5
"""Ratio of round-trip time to retry interval above which votes are too slow. A split vote needs two round trips."""
_CHANGES = 3
_SHORT_TERM_SECONDS = 60.0


def _votes(facts: ClusterFacts) -> list[Election]:
    return [election for election in facts.elections if not election.pre_vote]


def two_leaders(facts: ClusterFacts) -> Iterator[Finding]:
    """Report terms with more than one leader, which Raft rules out (section 5.2).

    Leaders without a known id are ignored, because two addresses may be the same server.
    """
    known = (leadership for leadership in facts.leaders if isinstance(leadership.leader, int))
    shared: dict[tuple[ServerName, ...], list[Leadership]] = {}  # by the servers that led the same term
    for _, same in groupby(sorted(known, key=_term_of), key=_term_of):
        leaderships = list(same)
        if len(leaderships) > 1:
            shared.setdefault(tuple(sorted(leadership.leader for leadership in leaderships)), []).extend(leaderships)
    for names, leaderships in shared.items():
        first, last = leaderships[0].term, leaderships[-1].term
        terms = f"term {first}" if first == last else f"{len(leaderships) // len(names)} terms, from {first} to {last}"
        yield Finding.of(
            "problem",
            "two_leaders",
            Description(
                "split brain",
                f"{servers(names)} each acted as leader in {terms}",
                context="Committed entries can be lost.",
            ),
            Advice(
                "compare the data of these servers",
                "Check whether one lost its persisted term or vote, or whether two clusters share server ids.",
            ),
            names,
            (leadership.first for leadership in leaderships),
        )


def _term_of(leadership: Leadership) -> int:
    return leadership.term


def slow_votes(facts: ClusterFacts) -> Iterator[Finding]:
    """Report candidates that time out before the votes can arrive."""
    last: dict[ServerName, Election] = {}
    pauses: list[float] = []
    for election in _votes(facts):
        before = last.get(election.candidate)
        if before is not None and before.outcome != "won":
            pauses.append(seconds_between(before.place, election.place))
        last[election.candidate] = election
    # Each direction is measured from the capture point, so the round trip between two servers is the sum of both.
    trips = {(path.sender, path.receiver): path.round_trip_seconds for path in facts.paths}
    round_trips = [out.p50 + back.p50 for (a, b), out in trips.items() if out and (back := trips.get((b, a)))]
    if len(pauses) < STORM_ROUNDS or not round_trips:
        return
    round_trip, pause = median(round_trips), median(pauses)
    if round_trip < _SLOW_VOTE * pause:
        return
    names = tuple(last)
    yield Finding.of(
        "problem",
        "slow_votes",
        Description(
            "the election timeout is too short for the network",
            context=f"Round-trip time between the servers is {duration(round_trip)}, and candidates retry after "
            f"{duration(pause)} (medians). Elections time out before the votes arrive.",
        ),
        Advice(
            "reduce the latency between the servers, or raise the election timeout if the product has a setting for it"
        ),
        names,
        (election.place for election in _votes(facts)),
    )


def election_storms(facts: ClusterFacts) -> Iterator[Finding]:
    """Report long series of elections that produced no leader."""
    if not shows_leaders(facts):
        return
    for series in failed_rounds(facts):
        # A candidate repeats a term only in pre-votes, whose flag a snaplen may have cut off.
        storm = [*{(found.candidate, found.term): found for found in series if not found.pre_vote}.values()]
        if len(storm) < STORM_ROUNDS:
            continue
        terms = [election.term for election in storm]
        split = sum(election.outcome == "split" for election in storm)
        names = tuple(name for name, _ in Counter(election.candidate for election in storm).most_common())
        yield Finding.of(
            "problem",
            "election_storm",
            Description(
                "election storm",
                f"{len(storm)} elections failed in {duration(seconds_between(storm[0].place, storm[-1].place))} "
                f"(terms {min(terms)} to {max(terms)}{f', {split} with split votes' if split else ''})",
                context=f"{capital(server(names[0]))} started {'all of them' if len(names) == 1 else 'the most'}.",
            ),
            Advice(f"check the network connections of {servers(names[:3])}", pre_vote_hint(facts)),
            names,
            (election.place for election in storm),
        )


def refused_candidates(facts: ClusterFacts) -> Iterator[Finding]:
    """Report candidates that all voters repeatedly rejected while another server was the leader."""
    rounds: dict[ServerName, list[Election]] = {election.candidate: [] for election in facts.elections}
    for election in _led_by_others(facts):
        if not election.granted and election.refused:
            rounds.setdefault(election.candidate, []).append(election)
    for candidate, refused in rounds.items():
        if len(refused) < _REFUSED_ROUNDS:
            continue
        reasons = Counter(refusal.reason for election in refused for refusal in election.refused)
        reason, _ = reasons.most_common(1)[0]
        severity, action = _about_refused(facts, candidate)
        yield Finding.of(
            severity,
            "vain_candidate",
            Description(
                f"{server(candidate)} requested votes {len(refused)} times while another server was leader, and "
                "received none",
                context=f"Most frequent reason for refusal: {REASONS[reason]}.",
            ),
            Advice(action),
            (candidate,),
            (election.place for election in refused),
        )


def _about_refused(facts: ClusterFacts, candidate: ServerName) -> tuple[Severity, str]:
    """Return the severity and the action for a refused candidate. It is a note if the candidate is not at fault."""
    name, leader = server(candidate), facts.leaders[-1].leader if facts.leaders else None
    if is_known_spare(candidate, facts):
        return "note", f"check that {name} is still a spare, which gets no heartbeats"
    # A candidate that times out even between the usual heartbeats has another setting.
    is_early = leader is not None and times_out_early(facts, candidate, leader)
    timeout_seconds = inf if is_early else round_seconds(facts, candidate)
    if leader and leader != candidate and keeps_pausing(facts, leader, timeout_seconds):
        return "note", f"check the disk and the load of {server(leader)}, whose heartbeats keep pausing"
    if is_early or (leader and answers_heartbeats(facts, candidate, leader)):
        return (
            "warning",
            "compare its network latency setting with the leader's, because it times out between heartbeats",
        )
    return "warning", f"check that the leader's heartbeats reach {name}, and that it is still a cluster member"


def _led_by_others(facts: ClusterFacts) -> Iterator[Election]:
    """Yield the elections that began while another server was the leader."""
    later = deque(facts.leaders)
    leading: list[Leadership] = []
    for election in facts.elections:
        while later and later[0].first <= election.place:
            leading.append(later.popleft())
        leading = [leadership for leadership in leading if election.place <= leadership.last]
        if any(leadership.leader != election.candidate for leadership in leading):
            yield election


def frequent_leader_changes(facts: ClusterFacts) -> Iterator[Finding]:
    """Report frequent leader changes. If all of them are leadership transfers, the finding is only a note."""
    of_term: dict[int, Leadership] = {}
    for leadership in facts.leaders:
        of_term.setdefault(leadership.term, leadership)
    leaderships = list(of_term.values())
    if len(leaderships) <= _CHANGES:
        return
    seconds = seconds_between(leaderships[0].first, leaderships[-1].last)
    if seconds / len(leaderships) >= _SHORT_TERM_SECONDS:
        return
    names = tuple(dict.fromkeys(leadership.leader for leadership in leaderships))
    transferred = {(transfer.term, transfer.leader) for transfer in facts.transfers if transfer.outcome == "done"}
    ends = Counter(
        leadership.ended_by
        for leadership in leaderships[:-1]
        if (leadership.term, leadership.leader) not in transferred
    )
    transfers = len(leaderships) - 1 - ends.total()
    planned = f"{counted(transfers, 'change')} resulted from a leadership transfer." if transfers else ""
    advice = Advice("no action is needed if the transfers were planned")
    if ends.total() >= _CHANGES:
        advice = ADVICE.get(ends.most_common(1)[0][0], ADVICE["unknown"])
    changes = [leadership.first for leadership in leaderships[1:]]
    ended = last_unless_recurring(changes, facts.end)
    lasted = seconds_between(changes[0], ended or facts.end or leaderships[-1].last)
    often = f"{counted(len(changes), 'time')} in {duration(lasted)}"
    if len(names) == 1:
        what = f"{server(names[0])} was re-elected {often}"
    else:
        what = f"leadership changed {often}, among {servers(names)}"
    yield Finding.of(
        "warning" if ends.total() >= _CHANGES else "note",
        "restless_leadership",
        Description(what, context=planned),
        advice,
        names,
        changes,
        ended=ended,
    )


def no_election(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Report a server that knows no leader and sees no election, while its running peers keep asking it for one.

    A spare knows no leader either. But another member then names one, and the spare keeps a session open to it.
    """
    names = [known.name for known in facts.servers]
    if not facts.estimated or facts.absences or any(known.first_seen for known in facts.servers):
        return
    if evidence.clients or any(evidence.at_port(name, "led").first_from(evidence.since_ns) for name in names):
        return
    end_ns, timing = evidence.end.time_ns, facts.timing
    for name in names:
        answers = evidence.at_port(name, "leaderless")
        first, last = answers.first_from(evidence.since_ns), answers.last_until(end_ns)
        if first is None or last is None or last.time_ns - first.time_ns < timing.campaign_ns:
            continue
        peers = [peer for peer in names if peer != name]
        recently_ns = end_ns - timing.campaign_ns
        is_asked = all(evidence.at_port(name, "greeted", peer).first_from(recently_ns) for peer in peers)
        opened = (found for peer in peers for route in evidence.routes(peer, name) for found in route.open)
        has_session = any(
            found.is_established
            and (found.accepted is None or found.accepted.time_ns < recently_ns)
            and found.served.last_ns
            for found in opened
        )
        if peers and is_asked and not has_session and end_ns - last.time_ns <= 2 * timing.campaign_ns:
            yield Finding.of(
                severity="problem",
                kind="no_election",
                description=Description(
                    f"{server(name)} has known no leader for {duration(seconds_between(first, evidence.end))}, and no "
                    "election takes place",
                    f"{servers(peers)} keep{'s' * (len(peers) == 1)} looking for one too, but no server requests votes",
                ),
                advice=Advice(
                    "check with `raft-dissect disk` that the stored configuration has voters, and that they run",
                    "Only a voter starts an election.",
                ),
                servers=(name,),
                evidence=(first, last),
            )
