"""LIVE rules checked per message: heartbeats, ignored pre-votes, leaders without a quorum, capture clocks."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.audit.group import Group
from raft_dissect.audit.judge import Subject
from raft_dissect.audit.knowledge.timers import TIMEOUT_NOTE
from raft_dissect.audit.rule import Rule
from raft_dissect.util.bounded import get_or_create, get_or_create_term, put
from raft_dissect.util.quorum import majority
from raft_dissect.util.units import NEVER_NS, SECOND_NS, duration
from raft_dissect.values.steady import STEADY_FIELDS
from raft_dissect.wire import table

if TYPE_CHECKING:
    from raft_dissect.audit.knowledge.coverage import Coverage
    from raft_dissect.audit.knowledge.leader_terms import LeaderTerm
    from raft_dissect.audit.step import Step
    from raft_dissect.audit.verdicts import Reason
    from raft_dissect.cluster.facts import ClusterFacts
    from raft_dissect.values import Place

HEARTBEATS = Rule(
    "LIVE-01",
    "Heartbeats are regular",
    "warning",
    "Consecutive AppendEntries on one connection in one term are at most three heartbeat intervals apart.",
    "Raft 5.2",
    "AppendEntries on one connection, and the heartbeat interval (the median of at least five). For a leader too busy "
    "to send heartbeats, ten times its median message interval is used, but at least 0.5 s.",
    "Periods with missing packets are skipped. Leaders send a heartbeat after one to two intervals, so the limit of "
    "three leaves a margin.",
    "Leader 1 sent nothing to server 2 for 420 ms (heartbeat interval: 100 ms).",
    "No data loss. Followers can time out and start an election.",
    fault="Gap in heartbeats",
)
STARVED = Rule(
    "LIVE-05",
    "A candidate can count granted pre-votes",
    "warning",
    "A voter does not grant three consecutive pre-votes with a term below the candidate's, which the candidate "
    "ignores as stale.",
    "C-Raft since 0.14.0 responds with the request's term",
    "Pre-vote requests and their responses.",
    "Before 0.14.0 a voter responds with its own term, usually one below the request's. Only still lower terms are "
    "reported.",
    "Server 2 ignored pre-votes from server 3 in 3 rounds, because the responses have term 4 and the requests term 7.",
    "Writes are unavailable until a leader is elected.",
    fault="Granted pre-votes were not counted",
)
NO_QUORUM = Rule(
    "LIVE-09",
    "A leader without a quorum steps down",
    "warning",
    "After two election timeouts without responses from a majority, a leader stops sending AppendEntries within one "
    "more timeout.",
    "Raft 6; C-Raft's leaders step down after one to two election timeouts",
    "The configuration, the voters' connections to the leader, and the heartbeat interval.",
    "Messages queued during a disconnect are sent in one burst, so the messages must span a whole timeout. "
    + TIMEOUT_NOTE,
    "Leader 1 was still sending AppendEntries in term 3, although no majority had responded for 4.1 s.",
    "Clients wait on a leader that cannot commit.",
    fault="Leader without a quorum did not step down",
)
CLOCKS = Rule(
    "LIVE-11",
    "Capture clocks agree",
    "warning",
    "A packet in two capture files has the same timestamp in both. Across files, no acknowledgement precedes the "
    "AppendEntries that first carried its entry.",
    "",
    "Several capture files that share packets in both directions, or that have an entry of the leader's term in one "
    "file and its acknowledgement in another.",
    "Network delay between the capture points is assumed to be symmetric, and cancels out. No follower can have an "
    "entry before the leader of its term sends it. Skipped if packets are missing.",
    "The capture clocks differ by at least 12 ms: the response in file 2 (frame 881) precedes its request in file 1.",
    "None to the cluster. Durations measured across files are wrong by the clock offset.",
    fault="Capture clocks differ",
)
_MAX_KNOWN = 1024
_MAX_GAPS = 8
_INTERVALS = 3
_BUSY = 10
_BUSY_NS = 500_000_000
"""The minimum heartbeat interval assumed for a leader that is too busy to send heartbeats."""
_ROUNDS = 3
_CHECK_NS = 50_000_000
"""The minimum interval between two checks of a leader's quorum."""


class _Gap(NamedTuple):
    """The interval between two AppendEntries on one connection."""

    elapsed_ns: int
    place: Place
    """The message that ends the interval."""
    coverage: Coverage
    term: int


class _Gaps:
    """The longest intervals between AppendEntries from one leader to one follower."""

    def __init__(self) -> None:
        self.appends = 0
        self.floor_ns = 0
        self.longest: list[_Gap] = []

    def add(self, gap: _Gap) -> None:
        self.longest.append(gap)
        if len(self.longest) > _MAX_GAPS:
            self.longest.remove(min(self.longest))
            self.floor_ns = min(self.longest).elapsed_ns


class _QuorumWatch:
    """Tracks whether a leader keeps sending after two election timeouts without a responsive majority."""

    def __init__(self) -> None:
        self.checked = -1
        """Time of the last check, in units of `_CHECK_NS`."""
        self.silent = False
        """Whether the majority had been silent for one election timeout at that check."""
        self.since_ns = -1
        self.first: Place | None = None
        self.found = False


class _Ballots:
    """The pre-vote responses from one voter that one candidate discards as stale."""

    def __init__(self) -> None:
        self.term = 0
        """The term of the latest request."""
        self.request: Place | None = None
        """The latest request, if it is an unanswered pre-vote."""
        self.requests = 0
        self.places: list[Place] = []


class LivenessRules(Group):
    steady_fields = STEADY_FIELDS

    def begin(self) -> None:
        self._gaps: dict[tuple[int, int], _Gaps] = {}
        self._watches: dict[tuple[int, int], _QuorumWatch] = {}  # by leader and term
        self._ballots: dict[tuple[int, int], _Ballots] = {}  # by candidate and voter
        self._early: dict[tuple[int, int], tuple[int, int, Place]] = {}  # early responses, by leader and follower

    def max_bypass_ns(self, step: Step) -> int | None:
        if step.type != table.APPEND_ENTRIES:
            return NEVER_NS
        pair = step.sender or 0, step.receiver or 0
        gaps, watch = self._gaps.get(pair), self._watches.get((pair[0], step.term or 0))
        early = self._early.get(pair)
        is_undisturbed = watch is not None and not watch.silent and (early is None or early[2].file == step.place.file)
        return gaps.floor_ns if gaps is not None and is_undisturbed else None

    def bypassed(self, step: Step, times: int) -> None:
        gaps = self._gaps.get((step.sender or 0, step.receiver or 0))
        if step.type == table.APPEND_ENTRIES and gaps is not None:
            gaps.appends += times

    # Checks per message

    def append_entries(self, step: Step) -> None:
        leader, follower, term = step.sender, step.receiver, step.term
        if leader is None or follower is None or term is None:
            return
        pair = leader, follower
        gaps = self._gaps.get(pair) or get_or_create(self._gaps, pair, _Gaps, _MAX_KNOWN)
        if step.coverage.commit.term == term:
            gaps.appends += 1
            elapsed = step.place.time_ns - step.coverage.appended_ns
            if elapsed > gaps.floor_ns:
                gaps.add(_Gap(elapsed, step.place, step.coverage, term))
        self._majority(step, leader, term)
        early = self._early.get(pair)
        if early is not None and step.entries:
            self._late_request(step, early)

    def _majority(self, step: Step, leader: int, term: int) -> None:
        key = leader, term
        watch = self._watches.get(key) or get_or_create_term(self._watches, key, _QuorumWatch)
        now_ns = step.place.time_ns
        if watch.found or now_ns // _CHECK_NS == watch.checked:
            return
        watch.checked = now_ns // _CHECK_NS
        leadership = self.knowledge.leader_terms.of(leader, term)
        if leadership is None:
            return
        since_ns = self._majority_responded_ns(leadership)
        timeout = None if since_ns is None else self.knowledge.timers.election_ns(leader)
        watch.silent = since_ns is not None and timeout is not None and now_ns - since_ns > timeout
        if since_ns is None or timeout is None or now_ns - since_ns <= 2 * timeout:
            watch.first = None
        elif watch.first is None or watch.since_ns != since_ns:
            watch.first, watch.since_ns = step.place, since_ns
        elif now_ns - watch.first.time_ns >= timeout:
            watch.found = True
            self.judge.later(partial(self._check_step_down, step, leadership, since_ns, watch), step.place)

    def _majority_responded_ns(self, leadership: LeaderTerm) -> int | None:
        """Return the time at which the leader last had responses from a majority, in nanoseconds; None if unknown."""
        voters = self.knowledge.configurations.voters(leadership.end)
        needed = majority(len(voters)) - (leadership.leader in voters)
        if not voters or needed <= 0:
            return None
        last_response = []
        for voter in voters:
            sent = leadership.sent.get(voter)
            place = None if sent is None else sent.last_response
            last_response.append(leadership.first.time_ns if place is None else place.time_ns)
        last_response.sort(reverse=True)
        return last_response[needed - 1]

    def _check_step_down(self, step: Step, leadership: LeaderTerm, since_ns: int, watch: _QuorumWatch) -> None:
        if self._majority_responded_ns(leadership) != since_ns:
            watch.found, watch.first = False, None
            return
        if self.judge.skips(NO_QUORUM, self._missing_responses(leadership, since_ns)):
            return
        self.judge.find(
            NO_QUORUM,
            step.place,
            f"Leader {leadership.leader} was still sending AppendEntries in term {leadership.term}, although no "
            f"majority had responded for {duration((step.place.time_ns - since_ns) / SECOND_NS)}.",
            Subject(leadership.leader, None, leadership.term),
            about=leadership.term,
        )

    def _missing_responses(self, leadership: LeaderTerm, since_ns: int) -> Reason | None:
        """Return the reason why the capture may lack voters' responses after `since_ns`, or None."""
        for voter in self.knowledge.configurations.voters(leadership.end) - {leadership.leader}:
            connections = self.knowledge.connections.between(voter, leadership.leader)
            if not connections:
                return "other_direction"
            if self.knowledge.connections.forgets(voter, leadership.leader, since_ns):
                return "forgotten"
            if any(coverage.lost is not None and coverage.lost.time_ns >= since_ns for coverage in connections):
                return "gap"
        return None

    def append_entries_result(self, step: Step) -> None:
        fields, leader, follower = step.fields, step.receiver, step.sender
        if leader is None or follower is None or step.term is None:
            return
        if fields.get("rejected") != 0 or "last_log_index" not in fields:
            return
        sent = step.sent
        index = fields["last_log_index"]
        if sent is None or sent.end_place is None or index > sent.end:
            put(self._early, (leader, follower), (step.term, index, step.place), _MAX_KNOWN)
        elif index == sent.end and sent.end_place.file != step.place.file and step.place >= sent.end_place:
            self.judge.hold(CLOCKS)

    def _late_request(self, step: Step, early: tuple[int, int, Place]) -> None:
        """Check an AppendEntries that was captured after its own acknowledgement."""
        term, index, place = early
        if term != step.term or step.ends is None or not step.whole:
            return
        first = step.ends - len(step.entries) + 1
        if not first <= index <= step.ends or step.entries[index - first].term != term:
            return
        if place.file == step.place.file or place.time_ns >= step.message.first.time_ns:
            return
        del self._early[step.sender or 0, step.receiver or 0]
        if step.coverage.lost is not None or not step.coverage.from_start:
            self.judge.skip(CLOCKS, "gap" if step.coverage.from_start else "begun_midway")
            return
        self.judge.find(
            CLOCKS,
            step.place,
            f"The capture clocks differ by at least {duration((step.place.time_ns - place.time_ns) / SECOND_NS)}: the "
            f"response in file {place.file + 1} (frame {place.frame}) precedes its request in file "
            f"{step.place.file + 1}.",
            Subject(),
            evidence=(place,),
            about=(place.file, step.place.file),
        )

    def request_vote(self, step: Step) -> None:
        candidate, voter, term = step.sender, step.receiver, step.term
        if candidate is None or voter is None or term is None:
            return
        pair = candidate, voter
        pre_vote = bool(step.fields.get("pre_vote", 0))
        if not pre_vote and pair not in self._ballots:
            return
        ballots = self._ballots.get(pair) or get_or_create(self._ballots, pair, _Ballots, _MAX_KNOWN)
        if not pre_vote:
            ballots.places.clear()
        ballots.request = step.place if pre_vote else None
        ballots.term = term

    def request_vote_result(self, step: Step) -> None:
        candidate, voter, term = step.receiver, step.sender, step.term
        if candidate is None or voter is None or term is None:
            return
        ballots = self._ballots.get((candidate, voter))
        granted = step.fields.get("vote_granted")
        if ballots is None or ballots.request is None or not step.fields.get("pre_vote", 1):
            return
        if granted is None:
            self.judge.skip(STARVED, "cut_short")
            return
        ballots.request = None
        if not granted:
            return
        if term + 1 >= ballots.term:
            self.judge.hold(STARVED)
            ballots.places.clear()
            return
        ballots.places.append(step.place)
        if len(ballots.places) < _ROUNDS:
            return
        self.judge.find(
            STARVED,
            step.place,
            f"Server {candidate} ignored pre-votes from server {voter} in {len(ballots.places)} rounds, because the "
            f"responses have term {term} and the requests term {ballots.term}.",
            Subject(candidate, voter, ballots.term),
            evidence=ballots.places[-_ROUNDS:],
        )
        del ballots.places[:-_ROUNDS]

    # Checks at the end of the capture

    def end(self, facts: ClusterFacts) -> None:
        self._regular(facts)
        self._count_quorum_checks()

    def _regular(self, facts: ClusterFacts) -> None:
        for (leader, follower), gaps in self._gaps.items():
            heartbeat, pace = self.knowledge.timers.heartbeat_ns(leader), self.knowledge.timers.pace_ns(leader)
            every = f"heartbeat interval: {duration((heartbeat or 0) / SECOND_NS)}"
            if heartbeat is None and pace is not None:
                heartbeat = max(_BUSY * pace, _BUSY_NS)
                every = f"usual message interval: {duration(pace / SECOND_NS)}"
            if heartbeat is None:
                self.judge.skip(HEARTBEATS, "unknown_timers", gaps.appends)
                continue
            long = [gap for gap in gaps.longest if gap.elapsed_ns > _INTERVALS * heartbeat]
            self.judge.hold_times(HEARTBEATS, gaps.appends - len(long))
            for gap in sorted(long, key=lambda gap: gap.place):
                begin_ns, end_ns = gap.place.time_ns - gap.elapsed_ns, gap.place.time_ns
                if self.knowledge.holes.overlap(begin_ns, end_ns, gap.coverage):
                    self.judge.skip(HEARTBEATS, "gap")
                    continue
                retransmitted = _has_retransmissions(facts, leader, follower, begin_ns, end_ns)
                self.judge.find(
                    HEARTBEATS,
                    gap.place,
                    f"Leader {leader} sent nothing to server {follower} for {duration(gap.elapsed_ns / SECOND_NS)} "
                    f"({every}).{' The gap coincided with TCP retransmissions.' if retransmitted else ''}",
                    Subject(leader, follower, gap.term),
                    about=gap.place,
                )

    def _count_quorum_checks(self) -> None:
        for (leader, term), watch in self._watches.items():
            leadership = self.knowledge.leader_terms.of(leader, term)
            if watch.found or leadership is None:
                continue
            if self._majority_responded_ns(leadership) is None:
                self.judge.skip(NO_QUORUM, "unknown_voters")
            elif self.knowledge.timers.election_ns(leader) is None:
                self.judge.skip(NO_QUORUM, "unknown_timers")
            else:
                self.judge.hold(NO_QUORUM)


def _has_retransmissions(facts: ClusterFacts, leader: int, follower: int, first_ns: int, last_ns: int) -> bool:
    """Whether there were TCP retransmissions from leader to follower in this period."""
    return any(
        event.kind == "retransmissions" and event.place.time_ns <= last_ns and event.last.time_ns >= first_ns
        for path in facts.paths
        if (path.sender, path.receiver) == (leader, follower)
        for event in path.events
    )
