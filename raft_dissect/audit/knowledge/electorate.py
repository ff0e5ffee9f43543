"""All evidence of who votes: configurations, the recipients of vote requests, and member lists.

The bootstrap configuration is never sent, and later ones may predate the capture, so most captures need the last two.
"""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect.audit.knowledge.reconnects import RETRY_NS
from raft_dissect.util.bounded import MAX_ITEMS, put, put_last
from raft_dissect.wire import table

if TYPE_CHECKING:
    from raft_dissect.audit.knowledge.configurations import Configurations
    from raft_dissect.audit.knowledge.coverage import Coverage
    from raft_dissect.audit.knowledge.log import ClusterLog
    from raft_dissect.audit.knowledge.votes import Round, VoteRequest
    from raft_dissect.audit.step import Step
    from raft_dissect.cluster.servers.registry import Servers
    from raft_dissect.values import Member, MemberList

Basis = Literal["configuration", "requests", "list"]
BASES: dict[Basis, str] = {
    "configuration": "the configuration",
    "requests": "the vote requests",
    "list": "the member list, which may be stale",
}
"""How a finding names the source of its voters."""
LIST_WAIT_NS = 600 * 10**9
"""How long a check that relies on a member list waits for a membership change, which would discredit the list."""
_voter_of = attrgetter("coverage.receiver")
_MAX_POLLS = 4
_MAX_LISTS = 64
_MIN_POLLED = 3
"""With fewer known voters the capture may be from one of them, and the majority elsewhere."""


class VoterSet(NamedTuple):
    """The voters at one log index. Only a configuration is complete: vote requests can be missing, and lists stale."""

    ids: frozenset[int]
    """Listed voters that the capture does not identify have negative ids."""
    basis: Basis


class MemberLists:
    """The member lists that are known for a capture. All of its clusters share one instance."""

    def __init__(self, supplied: MemberList | None = None) -> None:
        self.supplied = supplied
        self.captured: dict[frozenset[Member], MemberList] = {}
        """The first occurrence of each distinct response to a client."""

    def add(self, listed: MemberList) -> None:
        key = frozenset(listed.members)
        if key not in self.captured:
            put(self.captured, key, listed, _MAX_LISTS)


class _Poll:
    """The vote requests that were made under one configuration, which is in force from index `first` to `last`."""

    __slots__ = ("_unidentified", "_voters", "askers", "first", "last", "passed_over")

    def __init__(self, index: int) -> None:
        self.first = self.last = index
        self.askers: dict[int, int | None] = {}
        """For each server, the only candidate that treated it as a voter; None if several did."""
        self._voters: frozenset[int] = frozenset()
        self._unidentified: list[Coverage] = []
        self.passed_over: list[Coverage] = []
        """Connections that would have carried a winner's vote request if their receiver were a voter."""

    def add(self, request: VoteRequest) -> None:
        for server in (request.candidate, request.coverage.receiver):
            if server is not None and self.askers.setdefault(server, request.candidate) != request.candidate:
                self.askers[server] = None

    def add_winner(self, round_: Round) -> None:
        if round_.candidate not in self._voters:
            self._voters |= {round_.candidate}
        for request in round_.requests.values():
            if request.coverage.receiver not in self._voters:
                put_last(self._unidentified, request.coverage, MAX_ITEMS)

    @property
    def voters(self) -> frozenset[int]:
        """The winners, and the servers that they asked. A loser may be a stranger with its own configuration."""
        if self._unidentified:
            self._voters |= {coverage.receiver for coverage in self._unidentified if coverage.receiver is not None}
            self._unidentified = [coverage for coverage in self._unidentified if coverage.receiver is None]
        return self._voters

    @property
    def is_complete(self) -> bool:
        """Whether every server that a winner asked has been identified."""
        return not self._unidentified or all(coverage.receiver is not None for coverage in self._unidentified)


class Electorate:
    """Answers who votes at a log index, from the best evidence available."""

    def __init__(self, configurations: Configurations, log: ClusterLog, servers: Servers, lists: MemberLists) -> None:
        self._configurations = configurations
        self._log = log
        self._servers = servers
        self._lists = lists
        self._polls: list[_Poll] = []
        self._leaders: dict[int, None] = {}
        self._latest = VoterSet(frozenset(), "requests")  # reused, because the voters rarely change

    # Learning

    def request(self, request: VoteRequest) -> None:
        """Record that a candidate treats itself and the recipient as voters."""
        if request.last is None:
            return
        poll = self._poll(request.last[1]) or self._add_poll(request.last[1])
        if self._shares_log(poll, request.last):
            poll.add(request)

    def _add_poll(self, index: int) -> _Poll:
        if len(self._polls) == _MAX_POLLS:  # losers must not displace what is known from a winner
            self._polls.remove(next((poll for poll in self._polls if not poll.voters), self._polls[0]))
        self._polls.append(_Poll(index))
        return self._polls[-1]

    def _elected(self, round_: Round) -> None:
        """Record that a candidate won. Its requests name the voters of the cluster."""
        poll = None if round_.last is None else self._poll(round_.last[1])
        if poll is not None and round_.last is not None and self._shares_log(poll, round_.last):
            poll.add_winner(round_)

    def first_append(self, step: Step, round_: Round | None) -> None:
        """Record a leader's first request to a follower; `round_` is its election, if that was captured."""
        assert step.sender is not None
        put(self._leaders, step.sender, None)
        coverage = step.coverage
        if round_ is not None and step.leadership is None:
            self._elected(round_)
        if round_ is None or round_.last is None or coverage.number in round_.requests or coverage.lost is not None:
            return
        # A queued request is dropped only after a failed attempt to connect, and is lost only on an older connection.
        is_prompt = round_.last[1] == 1 and coverage.first.time_ns - round_.first.time_ns < RETRY_NS // 2
        was_open = coverage.lowest_term is not None and coverage.lowest_term < round_.term
        poll = self._poll(round_.last[1])
        if poll is not None and (was_open or (is_prompt and coverage.from_start)):
            put_last(poll.passed_over, coverage, MAX_ITEMS)

    def entries(self, step: Step) -> None:
        """Extend each poll over the entries of an AppendEntries, up to the next membership change."""
        previous = step.fields["prev_log_index"]
        end = previous + len(step.entries)
        for poll in self._polls:
            if previous <= poll.last and poll.first < end:
                change = _first_change(step, poll.first) if table.CHANGE in step.entry_types else None
                if change is not None:
                    poll.last = change - 1
                elif end > poll.last:
                    poll.last = end

    def bypassed(self, previous: int, end: int) -> None:
        """Record entries `previous` + 1 to `end`, which took the fast path and so contain no membership change."""
        for poll in self._polls:
            if previous <= poll.last < end:
                poll.last = end

    # Queries

    def voters(self, index: int, now_ns: int) -> VoterSet | None:
        """Return the voters of a server whose log ends at `index`; None if there is no usable evidence."""
        configured = self._configurations.voters(index)
        if configured:
            return VoterSet(configured, "configuration")
        poll = self._poll(index)
        polled = self.polled(index)
        if poll is not None and len(polled) >= _MIN_POLLED and poll.is_complete:
            if polled is not self._latest.ids:
                self._latest = VoterSet(polled, "requests")
            return self._latest
        listed = frozenset(id_ for id_, votes in self._listed(now_ns).items() if votes)
        return VoterSet(listed, "list") if listed and polled <= listed else None

    def polled(self, index: int) -> frozenset[int]:
        """Return the servers that vote requests show to be voters at `index`. There may be more voters."""
        found: frozenset[int] = frozenset()
        for poll in self._polls:
            if poll.first <= index <= poll.last:
                found = found | poll.voters if found else poll.voters
        return found

    def of_round(self, round_: Round) -> tuple[VoterSet, int] | None:
        """Return the voters of an election, and the number of further voters that never connected to anyone."""
        index = -1 if round_.last is None else round_.last[1]
        known = self.voters(index, round_.first.time_ns)
        if known is not None and known.basis != "requests":
            return known, 0
        requests = round_.requests.values()
        if known is not None and round_.candidate in known.ids and known.ids.issuperset(map(_voter_of, requests)):
            return None if self._has_others(known.ids, 0) else (known, 0)
        asked = {request.voter for request in requests if request.voter is not None}
        silent = len({request.coverage.stream.destination for request in requests if request.voter is None})
        ids = self.polled(index) | asked | {round_.candidate}
        silent = max(0, min(silent, 1 + len(asked) + silent - len(ids)))
        is_usable = len(ids) + silent >= _MIN_POLLED and not self._has_others(ids, silent)
        return (VoterSet(ids, "requests"), silent) if is_usable else None

    def _has_others(self, ids: frozenset[int], silent: int) -> bool:
        """Whether further servers took part in any election, so that they may have voted outside the capture."""
        return len({server for poll in self._polls for server in poll.askers} - ids) > silent

    def is_voter(self, server: int, index: int) -> bool:
        """Whether a configuration or a vote request proves that the server votes at `index`."""
        return server in (self._configurations.voters(index) or self.polled(index))

    def is_bootstrap(self, index: int) -> bool:
        """Whether the bootstrap configuration is known to be in force at `index`."""
        return any(poll.first == 1 and index <= poll.last and poll.voters for poll in self._polls)

    def against(self, server: int, index: int, now_ns: int) -> Basis | None:
        """Return the evidence, other than a configuration, that the server is no voter at `index`; None if none.

        A server that leads, or that several candidates treat as a voter, refutes such evidence.
        """
        if server in self._leaders:
            return None
        poll = self._poll(index)
        if poll is not None and poll.askers.get(server, server) is None:
            return None
        if poll is not None and any(coverage.receiver == server for coverage in poll.passed_over):
            return "requests"
        return "list" if self._listed(now_ns).get(server) is False else None

    def _poll(self, index: int) -> _Poll | None:
        for poll in self._polls:
            if poll.first <= index <= poll.last:
                return poll
        return None

    def _shares_log(self, poll: _Poll, last: tuple[int, int]) -> bool:
        """Whether a poll applies to a log that ends with this (term, index). Another log may have other voters."""
        return last[1] == poll.first or self._log.term(last[1]) == last[0]

    def _listed(self, now_ns: int) -> dict[int, bool]:
        """Return whether each listed member votes; empty if the lists may be from before or after a change."""
        lists = self._lists
        if self._configurations.latest is not None or not (lists.captured or lists.supplied):
            return {}
        captured = (each for each in lists.captured.values() if each.place is None or each.place.time_ns <= now_ns)
        found = [roles for roles in map(self._roles, captured) if roles]
        if not found and lists.supplied is not None:
            found = [self._roles(lists.supplied)]
        if not found or any(roles != found[0] for roles in found) or not all(map(found[0].get, self._leaders)):
            return {}
        return found[0]

    def _roles(self, listed: MemberList) -> dict[int, bool]:
        """Return whether each member votes; empty if the list has no roles, or is about another cluster."""
        by_address = {address: server.id for server in self._servers.all() for address in server.addresses}
        if any(member.role is None for member in listed.members):
            return {}
        ids = set(by_address.values()) - {None} if listed.place is None else ()  # the user means this cluster
        if not any(member.address in by_address or member.id in ids for member in listed.members):
            return {}
        return {
            member.id or by_address.get(member.address) or -number: member.role == "voter"
            for number, member in enumerate(listed.members, 1)
        }


def _first_change(step: Step, after: int) -> int | None:
    """Return the index of the first membership change in an AppendEntries that is above `after`; None if none is."""
    entries = enumerate(step.entries, step.fields["prev_log_index"] + 1)
    return next((index for index, entry in entries if entry.type == table.CHANGE and index > after), None)
