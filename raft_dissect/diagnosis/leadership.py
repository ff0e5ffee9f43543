"""Findings about leadership: split brain, election storms, rejected candidates and frequent leader changes."""

from __future__ import annotations

from collections import Counter, deque
from itertools import groupby
from typing import TYPE_CHECKING

from raft_dissect.cluster.leadership.storms import STORM_ROUNDS, failed_rounds
from raft_dissect.diagnosis.findings import Finding
from raft_dissect.diagnosis.leaderless import ADVICE
from raft_dissect.diagnosis.visibility import shows_leaders
from raft_dissect.diagnosis.words import REASONS, capital, seconds_between, server, servers
from raft_dissect.util.percentiles import median
from raft_dissect.util.units import counted, duration

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import ClusterFacts, Election, Leadership, ServerName

_VAIN_ROUNDS = 3
"""Rounds without any vote, from which on a candidate is reported."""
_SLOW_VOTE = 0.5
"""Share of the time between two rounds that a vote may take: candidates that ask at the same time need another one."""
_CHANGES = 3
_SHORT_REIGN_SECONDS = 60.0


def _votes(facts: ClusterFacts) -> list[Election]:
    return [election for election in facts.elections if not election.pre_vote]


def two_leaders(facts: ClusterFacts) -> Iterator[Finding]:
    """Terms in which more than one server acted as leader, which Raft rules out (section 5.2).

    Two whose ids are not both known may be one.
    """
    known = (reign for reign in facts.leaders if isinstance(reign.leader, int))
    shared: dict[tuple[ServerName, ...], list[Leadership]] = {}  # by who led the same terms
    for _, same in groupby(sorted(known, key=_term_of), key=_term_of):
        reigns = list(same)
        if len(reigns) > 1:
            shared.setdefault(tuple(sorted(one.leader for one in reigns)), []).extend(reigns)
    for names, reigns in shared.items():
        first, last = reigns[0].term, reigns[-1].term
        terms = f"term {first}" if first == last else f"{len(reigns) // len(names)} terms, from {first} to {last}"
        yield Finding(
            "problem",
            "two_leaders",
            f"Split brain: {servers(names)} each acted as leader in {terms}. Committed entries can be lost.",
            "Compare the data of these servers. Check whether one lost its persisted term or vote, or whether two "
            "clusters share server ids.",
            names,
            tuple(one.first for one in reigns[:10]),
        )


def _term_of(reign: Leadership) -> int:
    return reign.term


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
    round_trips = [one.p50 + other.p50 for (a, b), one in trips.items() if one and (other := trips.get((b, a)))]
    if len(pauses) < STORM_ROUNDS or not round_trips:
        return
    round_trip, pause = median(round_trips), median(pauses)
    if round_trip < _SLOW_VOTE * pause:
        return
    names = tuple(last)
    yield Finding(
        "problem",
        "slow_votes",
        f"The election timeout is too short for the network. Round-trip time between the servers is "
        f"{duration(round_trip)}, and candidates retry after {duration(pause)} (medians). "
        "Elections cannot end in time.",
        "Raise the election timeout (dqlite: network latency; k8s-dqlite: network-latency in tuning.yaml), or reduce "
        "the latency between the servers.",
        names,
        tuple(one.place for one in _votes(facts)[:10]),
    )


def election_storms(facts: ClusterFacts) -> Iterator[Finding]:
    """Many rounds of votes that elected nobody, close to each other."""
    if not shows_leaders(facts):
        return
    for series in failed_rounds(facts):
        storm = [election for election in series if not election.pre_vote]
        if len(storm) < STORM_ROUNDS:
            continue
        terms = [election.term for election in storm]
        split = sum(election.outcome == "split" for election in storm)
        names = tuple(name for name, _ in Counter(election.candidate for election in storm).most_common())
        pre_votes = any(election.pre_vote for election in facts.elections)
        yield Finding(
            "problem",
            "election_storm",
            f"Election storm: {len(storm)} rounds in {duration(seconds_between(storm[0].place, storm[-1].place))} "
            f"elected no leader (terms {min(terms)} to {max(terms)}{f', {split} with split votes' if split else ''}). "
            f"{capital(server(names[0]))} started the most rounds.",
            f"Check the network connections of {servers(names[:3])}."
            + ("" if pre_votes else " Enable pre-vote: it stops a rejoining server from disrupting the leader."),
            names,
            tuple(election.place for election in storm[:10]),
        )


def candidates_in_vain(facts: ClusterFacts) -> Iterator[Finding]:
    """Report candidates that all voters repeatedly refused while another server led."""
    rounds: dict[ServerName, list[Election]] = {election.candidate: [] for election in facts.elections}
    for election in _led_by_others(facts):
        if not election.granted and election.refused:
            rounds.setdefault(election.candidate, []).append(election)
    for candidate, vain in rounds.items():
        if len(vain) < _VAIN_ROUNDS:
            continue
        reasons = Counter(refusal.reason for one in vain for refusal in one.refused)
        reason, _ = reasons.most_common(1)[0]
        yield Finding(
            "warning",
            "vain_candidate",
            f"{capital(server(candidate))} requested votes {len(vain)} times while another server led, and received "
            f"none. Most frequent reason: {REASONS[reason]}.",
            f"Check that the leader's heartbeats reach {server(candidate)}, and that it is still a cluster member.",
            (candidate,),
            tuple(one.place for one in vain[:10]),
        )


def _led_by_others(facts: ClusterFacts) -> Iterator[Election]:
    """The elections that began while another server led."""
    later = deque(facts.leaders)
    leading: list[Leadership] = []
    for election in facts.elections:
        while later and later[0].first <= election.place:
            leading.append(later.popleft())
        leading = [reign for reign in leading if election.place <= reign.last]
        if any(reign.leader != election.candidate for reign in leading):
            yield election


def restless_leadership(facts: ClusterFacts) -> Iterator[Finding]:
    """Report frequent leader changes; leadership transfers alone are only a note."""
    of_term: dict[int, Leadership] = {}
    for reign in facts.leaders:
        of_term.setdefault(reign.term, reign)
    reigns = list(of_term.values())
    if len(reigns) <= _CHANGES:
        return
    seconds = seconds_between(reigns[0].first, reigns[-1].last)
    if seconds / len(reigns) >= _SHORT_REIGN_SECONDS:
        return
    names = tuple(dict.fromkeys(reign.leader for reign in reigns))
    handed = {(one.term, one.leader) for one in facts.transfers if one.outcome == "done"}
    ends = Counter(reign.ended_by for reign in reigns[:-1] if (reign.term, reign.leader) not in handed)
    transfers = len(reigns) - 1 - ends.total()
    planned = f" {counted(transfers, 'change')} resulted from a leadership transfer." if transfers else ""
    advice = "No action is needed if the transfers were planned."
    if ends.total() >= _CHANGES:
        advice = ADVICE.get(ends.most_common(1)[0][0], ADVICE["unknown"])
    often = f"{counted(len(reigns) - 1, 'time')} in {duration(seconds)}"
    if len(names) == 1:
        what = f"{capital(server(names[0]))} was re-elected {often}"
    else:
        what = f"Leadership changed {often}, among {servers(names)}"
    yield Finding(
        "warning" if ends.total() >= _CHANGES else "note",
        "restless_leadership",
        f"{what}.{planned}",
        advice,
        names,
        tuple(reign.first for reign in reigns[1:11]),
    )
