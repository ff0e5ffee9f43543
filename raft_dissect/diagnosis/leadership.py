"""Leadership: elections that elect nobody, candidates in vain, leaders that change too often."""

from __future__ import annotations

from collections import Counter, deque
from itertools import groupby
from typing import TYPE_CHECKING

from raft_dissect.diagnosis.findings import Finding
from raft_dissect.diagnosis.leaderless import ADVICE
from raft_dissect.diagnosis.visibility import shows_leaders
from raft_dissect.diagnosis.words import REASONS, capital, seconds_between, server, servers
from raft_dissect.util.percentiles import median
from raft_dissect.util.units import counted, duration

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, Election, Leadership, ServerName

_STORM_ROUNDS = 8
"""Rounds of votes from which on elections that elect nobody are a storm."""
_STORM_SECONDS = 5.0
"""The longest time between two of them: a candidate tries again after 1 to 2 seconds, at the default timeout."""
_VAIN_ROUNDS = 3
"""Rounds without any vote, after which a candidate is told of."""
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
        often = f", {first}" if first == last else f" {len(reigns) // len(names)} times, in terms {first} to {last}"
        yield Finding(
            "problem",
            "two_leaders",
            capital(f"{servers(names)} acted as leaders of one term{often}: committed entries can be lost."),
            "Compare the data of both servers; look whether one of them lost its term or its vote, or two clusters "
            "share ids.",
            names,
            tuple(one.first for one in reigns[:10]),
        )


def _term_of(reign: Leadership) -> int:
    return reign.term


def slow_votes(facts: ClusterFacts) -> Iterator[Finding]:
    """Servers that ask for votes again before the answers can be there."""
    last: dict[ServerName, Election] = {}
    pauses: list[float] = []
    for election in _votes(facts):
        before = last.get(election.candidate)
        if before is not None and before.outcome != "won":
            pauses.append(seconds_between(before.place, election.place))
        last[election.candidate] = election
    # From the place of the capture to one server and back, and to the other one: together that is the whole way.
    trips = {(path.sender, path.receiver): path.round_trip_seconds for path in facts.paths}
    ways = [one.p50 + other.p50 for (a, b), one in trips.items() if one and (other := trips.get((b, a)))]
    if len(pauses) < _STORM_ROUNDS or not ways:
        return
    way, pause = median(ways), median(pauses)
    if way < _SLOW_VOTE * pause:
        return
    names = tuple(last)
    yield Finding(
        "problem",
        "slow_votes",
        f"A vote takes about {duration(way)} there and back, and the servers ask again after {duration(pause)} "
        "(median): elections cannot end in time.",
        "Raise the election timeout (dqlite: network latency; k8s-dqlite: network-latency in tuning.yaml), or shorten "
        "the way between the servers.",
        names,
        tuple(one.place for one in _votes(facts)[:10]),
    )


def election_storms(facts: ClusterFacts) -> Iterator[Finding]:
    """Many rounds of votes that elected nobody, close to each other."""
    if not shows_leaders(facts):
        return
    lost = [election for election in _votes(facts) if election.outcome != "won"]
    for storm in _clusters(lost):
        if len(storm) < _STORM_ROUNDS:
            continue
        terms = [election.term for election in storm]
        split = sum(election.outcome == "split" for election in storm)
        names = tuple(name for name, _ in Counter(election.candidate for election in storm).most_common())
        pre_votes = any(election.pre_vote for election in facts.elections)
        yield Finding(
            "problem",
            "election_storm",
            f"Election storm: {len(storm)} rounds of votes that elected nobody in "
            f"{duration(seconds_between(storm[0].place, storm[-1].place))}, terms {min(terms)} to {max(terms)}"
            f"{f', {split} of them split' if split else ''}; most by {server(names[0])}.",
            f"Look at the network around {servers(names[:3])}"
            + ("." if pre_votes else ", and consider pre-vote, which no server used."),
            names,
            tuple(election.place for election in storm[:10]),
        )


def _clusters(elections: Sequence[Election]) -> Iterator[list[Election]]:
    """Elections that follow each other within _STORM_SECONDS."""
    together: list[Election] = []
    for election in elections:
        if together and seconds_between(together[-1].place, election.place) > _STORM_SECONDS:
            yield together
            together = []
        together.append(election)
    if together:
        yield together


def candidates_in_vain(facts: ClusterFacts) -> Iterator[Finding]:
    """Candidates that were refused again and again by everybody, while somebody else led."""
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
            f"{capital(server(candidate))} asked for votes {len(vain)} times while another server led, and got "
            f"none; most answers: {REASONS[reason]}.",
            "It hears no heartbeats, or is no member any more: look at the connections from the leader to it, and at "
            "the configuration.",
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
    """Leaders that followed each other quickly: worth a warning only where nobody asked for it."""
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
    asked = f"; {counted(transfers, 'leadership transfer')} asked for that" if transfers else ""
    advice = "Nothing to do about the transfers, if somebody meant them."
    if ends.total() >= _CHANGES:
        advice = ADVICE.get(ends.most_common(1)[0][0], ADVICE["unknown"])
    often = f"{counted(len(reigns) - 1, 'time')} in {duration(seconds)}"
    if len(names) == 1:
        what = f"{capital(server(names[0]))} was elected again {often}"
    else:
        what = f"Leadership changed {often}, among {servers(names)}"
    yield Finding(
        "warning" if ends.total() >= _CHANGES else "note",
        "restless_leadership",
        f"{what}{asked}.",
        advice,
        names,
        tuple(reign.first for reign in reigns[1:11]),
    )
