"""The content of each server's lane in the timeline: roles, terms, actions and responses."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from functools import partial
from typing import TYPE_CHECKING, Any, Literal, NamedTuple

from raft_dissect.diagnosis.missing import seconds_of
from raft_dissect.diagnosis.peers import UNSEEN_LEADER
from raft_dissect.diagnosis.words import capital
from raft_dissect.events.kinds import Restart
from raft_dissect.report.findings import is_open, open_effects
from raft_dissect.report.formatters import link_fault
from raft_dissect.report.html.presence import merge_intervals
from raft_dissect.report.words import ELECTION_CAUSES, REASONS, absence_state
from raft_dissect.util.units import NEVER_NS, duration

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.cluster.facts import Election, Refusal, ServerFact, ServerName, Snapshot
    from raft_dissect.diagnosis.findings import Effect, Finding, Severity
    from raft_dissect.report.html.context import Context
    from raft_dissect.report.html.presence import Interval
    from raft_dissect.values import Place

MarkKind = Literal[
    "won",
    "lost",
    "pre-vote",
    "transfer",
    "restart",
    "granted",
    "refused",
    "rejected",
    "truncated",
    "configuration",
    "gap",
]
_SILENCE_NS = 1_000_000_000
"""A server is drawn as silent after this long without a message, not counting leaderless time."""
_HEARTBEATS = 4
"""The silence must also exceed this many heartbeat intervals."""

_CANDIDATE_NS = 6_000_000_000
"""A candidate retries within twice the election timeout, whose longest default is 3 s."""


class Mark(NamedTuple):
    """An instantaneous event."""

    kind: MarkKind
    about: object
    """The argument of `words`, which builds the text lazily because most marks in a storm are never shown."""
    place: Place
    words: Callable[[Any], str] = str

    @property
    def text(self) -> str:
        return self.words(self.about)


class Stretch(NamedTuple):
    """A state with a duration."""

    first_ns: int
    last_ns: int
    about: object
    """The argument of `words`, as in `Mark`."""
    place: Place | None
    words: Callable[[Any], str] = str
    term: int | None = None
    """The term, if this stretch is a period of leadership."""
    severity: Severity | None = None
    """The severity, if this stretch is a finding."""

    @property
    def seconds(self) -> float:
        return (self.last_ns - self.first_ns) / 1e9

    @property
    def text(self) -> str:
        return self.words(self.about)


class Lane(NamedTuple):
    """The history of one server."""

    seen: list[Stretch]
    candidate: list[Stretch]
    leader: list[Stretch]
    terms: list[Mark]
    """One mark per term change, whose text is the new term."""
    did: list[Mark]
    """The server's own actions: elections, transfers and restarts."""
    answered: list[Mark]
    """The server's responses: votes, rejections and truncations."""
    snapshots: list[Stretch]
    """The snapshots that the server received."""
    missing: list[Stretch]
    faults: list[Stretch]
    """The faults on the server's outgoing links."""


class Link(NamedTuple):
    """An arrow from one server's lane to another's."""

    source: ServerName
    target: ServerName
    kind: Literal["transfer", "snapshot"]
    text: str
    place: Place


def silence_limit(facts: ClusterFacts) -> int:
    """Return the longest silence that is normal for an idle server, in nanoseconds."""
    heartbeats = [fact.heartbeat_seconds.p95 for fact in facts.replication if fact.heartbeat_seconds is not None]
    return max(_SILENCE_NS, round(_HEARTBEATS * max(heartbeats, default=0) * 1e9))


def lanes(
    facts: ClusterFacts, presence: Mapping[ServerName, list[Interval]], context: Context, last_ns: int
) -> dict[ServerName, Lane]:
    """Return each server's lane. `last_ns` is the end of the capture."""
    made: defaultdict[ServerName, Lane] = defaultdict(lambda: Lane(*([] for _ in Lane._fields)))
    limit = silence_limit(facts)
    leaderless = merge_intervals((interval.first.time_ns, interval.last.time_ns) for interval in facts.leaderless)
    for server in facts.servers:
        intervals = _seen(server, presence.get(server.name), leaderless, limit, last_ns)
        for absence in facts.absences:
            if absence.server == server.name and absence.kind != "cut_off":
                back_ns = last_ns if absence.ended is None else absence.ended.time_ns
                _cut_out(intervals, absence.begun.time_ns, back_ns)
        name = context.server(server.name)
        text = f"server {name} sent {'encrypted records' if facts.estimated else 'messages'}"
        made[server.name].seen.extend(Stretch(first, last, text, None) for first, last in intervals)
    _add_terms(made, facts, context)
    _add_elections(made, facts, context)
    _add_events(made, facts, context)
    _add_snapshots(made, facts.snapshots, context)
    _add_faults(made, facts, context, last_ns)
    return {server.name: made[server.name] for server in facts.servers}


def _seen(
    server: ServerFact, presence: Sequence[Interval] | None, leaderless: Sequence[Interval], limit: int, last_ns: int
) -> list[Interval]:
    """Return the intervals in which a server was active, bridging short silences and leaderless periods."""
    if presence is None:
        if server.first_seen is None or server.last_seen is None:
            return []
        presence = [(server.first_seen.time_ns, max(server.first_seen, server.last_seen).time_ns)]
    result: list[Interval] = []
    for first, last in merge_intervals([*presence, (last_ns, last_ns)]):
        if result:
            silent_from = result[-1][1]
            silence = first - silent_from
            if silence <= limit or silence - _common(leaderless, silent_from, first) <= limit:
                result[-1] = (result[-1][0], last)
                continue
        if first < last_ns:
            result.append((first, last))
    return result


def _cut_out(intervals: list[Interval], begin: int, end: int) -> None:
    """Remove the range from `begin` to `end` from a list of sorted, disjoint intervals, in place."""
    near = slice(max(bisect_left(intervals, (begin, 0)) - 1, 0), bisect_left(intervals, (end, 0)))
    intervals[near] = _without(intervals[near], begin, end)


def _without(intervals: Iterable[Interval], begin: int, end: int) -> Iterator[Interval]:
    """Yield the parts of the intervals that lie outside the range from `begin` to `end`."""
    for first, last in intervals:
        if last <= begin or first >= end:
            yield first, last
            continue
        if first < begin:
            yield first, begin
        if last > end:
            yield end, last


def _common(intervals: Sequence[Interval], first: int, last: int) -> int:
    """Return the intersection of the range from `first` to `last` with sorted, disjoint intervals."""
    begin = max(bisect_left(intervals, (first, 0)) - 1, 0)
    end = bisect_left(intervals, (last, 0))
    return sum(max(0, min(last, until) - max(first, since)) for since, until in intervals[begin:end])


def _add_terms(made: Mapping[ServerName, Lane], facts: ClusterFacts, context: Context) -> None:
    for change in facts.term_changes:
        made[change.server].terms.append(Mark("configuration", change.new, change.place))
    words = partial(context.sentence, "leader_estimated" if facts.estimated else "leader")
    for leadership in facts.leaders:
        first, last = leadership.first.time_ns, leadership.last.time_ns
        stretch = Stretch(first, last, leadership, leadership.first, words, leadership.term)
        made[leadership.leader].leader.append(stretch)


def _election(context: Context, election: Election) -> str:
    round_ = "pre-vote" if election.pre_vote else "election"
    granted = "?" if election.unread else str(len(election.granted))
    return (
        f"{round_} of server {context.server(election.candidate)} for term {election.term}: {election.outcome}, "
        f"{granted} of {len(election.requests)} votes granted; cause: {ELECTION_CAUSES[election.cause]}"
    )


def _request(context: Context, election: Election) -> str:
    return f"{'pre-vote' if election.pre_vote else 'vote'} for server {context.server(election.candidate)}"


def _granted(context: Context, election: Election) -> str:
    return f"{_request(context, election)} in term {election.term} granted"


def _refused(context: Context, refused: tuple[Election, Refusal]) -> str:
    election, refusal = refused
    return f"{_request(context, election)} in term {election.term} refused: {REASONS[refusal.reason]}"


def _add_elections(made: Mapping[ServerName, Lane], facts: ClusterFacts, context: Context) -> None:
    until = _CandidateEnds(facts)
    held, granted, refused = partial(_election, context), partial(_granted, context), partial(_refused, context)
    for election in facts.elections:
        place = election.place
        won: MarkKind = "won" if election.outcome == "won" else "lost"
        made[election.candidate].did.append(Mark("pre-vote" if election.pre_vote else won, election, place, held))
        made[election.candidate].candidate.append(Stretch(place.time_ns, until(election), election, place, held))
        grant = Mark("granted", election, place, granted)
        for voter in election.granted:
            made[voter].answered.append(grant)
        for refusal in election.refused:
            made[refusal.voter].answered.append(Mark("refused", (election, refusal), place, refused))


class _CandidateEnds:
    """Finds the end of a candidacy.

    A candidacy ends at the next round, when a leader appears in the same or a later term, or at another term change. If
    the capture shows none of these, the last response is used, which underestimates the duration.
    """

    def __init__(self, facts: ClusterFacts) -> None:
        self._leaders = sorted((leader.first.time_ns, leader.term) for leader in facts.leaders)
        self._turns: dict[ServerName, list[int]] = {}
        """The times at which each server started a round, or adopted another server's term."""
        for election in facts.elections:
            self._turns.setdefault(election.candidate, []).append(election.place.time_ns)
        for change in facts.term_changes:
            if change.cause != "election":
                self._turns.setdefault(change.server, []).append(change.place.time_ns)
        for turns in self._turns.values():
            turns.sort()

    def __call__(self, election: Election) -> int:
        begin = election.place.time_ns
        turns = self._turns[election.candidate]
        turn = bisect_right(turns, begin)
        later = range(bisect_right(self._leaders, (begin, 2**64)), len(self._leaders))
        led = next((row for row in later if self._leaders[row][1] >= election.term), None)
        ends = turns[turn : turn + 1] if led is None else [*turns[turn : turn + 1], self._leaders[led][0]]
        end = min(ends, default=NEVER_NS)
        return end if end - begin <= _CANDIDATE_NS else begin + round(election.seconds * 1e9)


def _add_events(made: Mapping[ServerName, Lane], facts: ClusterFacts, context: Context) -> None:
    for server in facts.servers:
        text = context.sentence("restart", Restart(server.name))
        made[server.name].did.extend(Mark("restart", text, place) for place in server.restarts)
    for transfer in facts.transfers:
        text = context.sentence("transfer_ended", transfer)
        made[transfer.leader].did.append(Mark("transfer", text, transfer.place))
    for rejection in facts.rejections:
        if rejection.kind in ("append_entries", "install_snapshot"):
            text = context.sentence("rejection", rejection)
            made[rejection.by].answered.append(Mark("rejected", text, rejection.place))
    for truncation in facts.truncations:
        text = context.sentence("truncation", truncation)
        made[truncation.follower].answered.append(Mark("truncated", text, truncation.place))


def _add_snapshots(made: Mapping[ServerName, Lane], snapshots: Sequence[Snapshot], context: Context) -> None:
    for snapshot in snapshots:
        text = context.sentence("snapshot_ended", snapshot)
        first = snapshot.started.time_ns
        last = (snapshot.answered or snapshot.finished or snapshot.started).time_ns
        if last > first:
            text += f" after {duration((last - first) / 1e9)}"
        made[snapshot.follower].snapshots.append(Stretch(first, last, text, snapshot.started))


def _add_faults(made: Mapping[ServerName, Lane], facts: ClusterFacts, context: Context, last_ns: int) -> None:
    for absence in facts.absences:
        until = absence.ended or absence.unwatched
        until_ns = last_ns if until is None else until.time_ns
        made[absence.server].missing.append(
            Stretch(absence.begun.time_ns, until_ns, absence_state(absence), absence.place)
        )
    for fault in facts.link_faults:
        until_ns = last_ns if fault.ended is None else fault.ended.time_ns
        text = f"link to {context.server(fault.receiver)}: {link_fault(fault)}"
        made[fault.sender].faults.append(Stretch(fault.place.time_ns, until_ns, text, fault.place))


def finding_stretches(
    findings: Sequence[Finding], facts: ClusterFacts, context: Context, last_ns: int
) -> list[Stretch]:
    """Return a stretch for each warning or problem that has evidence.

    An effect that outlasts its cause gets a stretch of its own.
    """

    def stretch(part: Finding | Effect, first_ns: int, until_ns: int) -> Stretch:
        text = capital(context.named(part.summary or part.text))
        return Stretch(first_ns, max(until_ns, first_ns), text, min(part.evidence), severity=part.severity)

    found = []
    for finding in findings:
        if finding.evidence and finding.severity != "note":
            first_ns, until_ns = _period(finding, facts)
            found.append(stretch(finding, first_ns, last_ns if is_open(finding) else until_ns))
            effects = (effect for effect in open_effects(finding) if effect.evidence)
            found += (stretch(effect, min(effect.evidence).time_ns, last_ns) for effect in effects)
    return found


def _period(finding: Finding, facts: ClusterFacts) -> Interval:
    """Return when a finding began and ended. A silence begins before the packet that proves it."""
    for gap in facts.leader_unknown if finding.kind == "peers_down" else ():
        if (
            gap.cause in UNSEEN_LEADER
            and finding.ended is not None
            and gap.first.time_ns < finding.ended.time_ns <= gap.last.time_ns
        ):
            return gap.first.time_ns, finding.ended.time_ns
    for absence in facts.absences:
        if ((absence.server,), (absence.place,)) == (finding.servers[:1], finding.evidence):
            return absence.begun.time_ns, absence.begun.time_ns + round(seconds_of(facts, absence) * 1e9)
    lost = (absence for absence in facts.absences if finding.kind == "peers_down" and absence.place in finding.evidence)
    first = min((*finding.evidence, *(absence.begun for absence in lost)))
    return first.time_ns, (finding.ended or max(finding.evidence)).time_ns


def links(facts: ClusterFacts, context: Context) -> list[Link]:
    """Return the arrows for leadership transfers and snapshots."""
    transfers = [
        Link(fact.leader, fact.target, "transfer", context.sentence("transfer_ended", fact), fact.place)
        for fact in facts.transfers
    ]
    snapshots = [
        Link(fact.leader, fact.follower, "snapshot", context.sentence("snapshot_ended", fact), fact.started)
        for fact in facts.snapshots
    ]
    return transfers + snapshots
