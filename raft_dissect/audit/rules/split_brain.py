"""The MEM rule on split brain: two leaders never have disjoint majorities at the same time."""

from __future__ import annotations

from itertools import combinations, islice
from operator import itemgetter
from typing import TYPE_CHECKING

from raft_dissect.audit.group import Group
from raft_dissect.audit.judge import Subject
from raft_dissect.audit.rule import Rule
from raft_dissect.audit.words import servers_by_id
from raft_dissect.util.bounded import get_or_create_term
from raft_dissect.util.quorum import majority
from raft_dissect.util.units import duration
from raft_dissect.values.steady import STEADY_FIELDS

if TYPE_CHECKING:
    from raft_dissect.audit.step import Step
    from raft_dissect.cluster.facts import ClusterFacts
    from raft_dissect.values import Place

ONE_CLUSTER = Rule(
    "MEM-06",
    "There is only one active majority",
    "error",
    "No two leaders of different terms are active together for five seconds with disjoint majorities of their own "
    "configurations.",
    "Raft 5.2, thesis 4.1; observed in manually split clusters",
    "Both leaders, their configurations, and the responses to them.",
    "Majorities of one configuration always overlap. Responses queued during a disconnect can be seconds late, hence "
    "the five seconds.",
    "For 12 s, leader 1 (term 5) had a majority of servers 1 and 2, while leader 4 (term 7) had a majority of servers "
    "4 and 5.",
    "Each side commits its own data, and one of the two histories will be lost.",
    fault="Split brain: two disjoint majorities",
)
_MAX_FOLLOWERS = 1024
_MAX_PAIRS = 10_000
_TOGETHER_NS = 5_000_000_000


class _Acks:
    """The period in which one follower sent acknowledgements to one leader, within that leader's term."""

    __slots__ = ("first_ns", "last", "last_ns", "sure")

    def __init__(self, place: Place, sure: bool) -> None:
        self.first_ns = self.last_ns = place.time_ns
        self.last = place
        self.sure = sure


class SplitBrainRules(Group):
    steady_fields = STEADY_FIELDS

    def begin(self) -> None:
        self._acks: dict[tuple[int, int], dict[int, _Acks]] = {}  # by (leader, term), then by follower

    def append_entries_result(self, step: Step) -> None:
        follower, term = step.sender, step.term
        if follower is None or term is None or step.receiver is None or step.fields.get("rejected") != 0:
            return
        leadership = step.receiver, term
        acks = self._acks.get(leadership) or get_or_create_term(self._acks, leadership, dict)
        period = acks.get(follower)
        if period is None:
            if len(acks) < _MAX_FOLLOWERS:
                acks[follower] = _Acks(step.place, step.sure)
        elif step.place.time_ns > period.last_ns:
            period.last, period.last_ns = step.place, step.place.time_ns

    def end(self, facts: ClusterFacts) -> None:  # noqa: ARG002  # the hook's signature
        leaders = sorted(self._acks, key=itemgetter(1))  # by term
        firsts = {key: min(acks.first_ns for acks in self._acks[key].values()) for key in leaders}
        lasts = {key: max(acks.last_ns for acks in self._acks[key].values()) for key in leaders}
        lasting = [key for key in leaders if lasts[key] - firsts[key] >= _TOGETHER_NS]
        for older, other in islice(combinations(lasting, 2), _MAX_PAIRS):
            begin, end = max(firsts[older], firsts[other]), min(lasts[older], lasts[other])
            if end - begin >= _TOGETHER_NS and older[0] != other[0] and older[1] != other[1]:
                self._apart(older, other, begin, end)

    def _apart(self, older: tuple[int, int], other: tuple[int, int], begin: int, end: int) -> None:
        """Check two leaders that both had followers from `begin` to `end`, in nanoseconds."""
        both = self._acks[older], self._acks[other]
        middle = (begin + end) // 2
        groups = [
            {leader} | {follower for follower, acks in group.items() if acks.first_ns <= middle <= acks.last_ns}
            for (leader, _), group in zip((older, other), both, strict=True)
        ]
        voters = [self._voters(leader, term) for leader, term in (older, other)]
        if not all(voters):
            self.judge.skip(ONE_CLUSTER, "unknown_voters")
            return
        majorities = all(len(group & ids) >= majority(len(ids)) for group, ids in zip(groups, voters, strict=True))
        if self.judge.holds(ONE_CLUSTER, not majorities or not groups[0].isdisjoint(groups[1])):
            return
        last = max(acks.last for acks in both[1].values())
        words = [servers_by_id(group & ids) for group, ids in zip(groups, voters, strict=True)]
        self.judge.find(
            ONE_CLUSTER,
            last,
            f"For {duration((end - begin) / 1e9)}, leader {older[0]} (term {older[1]}) had a majority of {words[0]}, "
            f"while leader {other[0]} (term {other[1]}) had a majority of {words[1]}.",
            Subject(other[0], older[0], other[1]),
            sure=all(acks.sure for group in both for acks in group.values()),
            evidence=(max(acks.last for acks in both[0].values()),),
        )

    def _voters(self, leader: int, term: int) -> frozenset[int]:
        """Return the voters of the last known configuration in the leader's log; empty if there is none."""
        leadership = self.knowledge.leader_terms.of(leader, term)
        if leadership is None:
            return frozenset()
        here = leader, term
        own = (
            config
            for config in self.knowledge.configurations
            if (config.leader, config.leader_term) == here
            or (leadership.terms.get(config.conf_index) or -1) == config.term
        )
        last = max(
            own, default=None, key=lambda config: (config.conf_index, (config.leader, config.leader_term) == here)
        )
        return frozenset() if last is None else last.voters
