"""Decides whether a sequence of messages is provably illegal, without using any code of `raft_dissect`.

The laws come from the Raft paper and from the sources of canonical/raft and cowsql/raft. Unlike the audit, the model
may assume a perfect capture: it starts at bootstrap, misses no packet, and has every cause before its effect. Losing
or repeating a request, and losing a response, are legal, as in Raft's network model.
"""

from __future__ import annotations

import struct
from collections import Counter, defaultdict
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable

APPEND, RESULT, VOTE, BALLOT, SNAPSHOT, TIMEOUT = range(1, 7)
_CHANGE = 3
_VOTER = 1


class Sent(NamedTuple):
    """One message with all its bytes."""

    connection: int
    sender: int
    receiver: int
    data: bytes


class IllegalError(Exception):
    """A message that no correct server can have sent. The argument names the law."""


def first_illegal(messages: Iterable[Sent]) -> tuple[int, str] | None:
    """The position of the first message that proves a violation, and the law; None if there is no proof."""
    cluster = _Cluster()
    for position, message in enumerate(messages):
        try:
            cluster.take(message)
        except IllegalError as error:
            return position, str(error)
    return None


def _require(condition: object, law: str) -> None:
    if not condition:
        raise IllegalError(law)


def _words(data: bytes, count: int, offset: int = 16) -> tuple[int, ...]:
    return struct.unpack_from(f"<{count}Q", data, offset)


def _roles(data: bytes) -> dict[int, int]:
    """Decode a configuration into roles by server id."""
    _require(len(data) >= 9 and data[0] == 1, "configuration format")
    roles: dict[int, int] = {}
    at = 9
    for _ in range(_words(data, 1, 1)[0]):
        end = data.find(b"\0", at + 8)
        _require(0 <= end < len(data) - 1, "configuration format")
        id_ = _words(data, 1, at)[0]
        _require(id_ and id_ not in roles and data[end + 1] <= 2, "configuration format")
        roles[id_], at = data[end + 1], end + 2
    return roles


def _voters(roles: dict[int, int]) -> set[int]:
    return {id_ for id_, role in roles.items() if role == _VOTER}


class _Request(NamedTuple):
    term: int
    last: tuple[int, int]
    """(term, index) of the candidate's last entry."""
    disrupt: bool
    pre_vote: bool


class _Link:
    """What a leader and one follower exchanged in one term."""

    def __init__(self) -> None:
        self.requests = self.successes = 0
        self.highest = self.acked = -1
        self.ends: set[int] = set()
        self.writes = self.snapshot = False
        self.settled = False
        """Whether the follower acknowledged an entry of this term, so that it has nothing left of earlier leaders."""


class _Term:
    """The leader of a term, and its log."""

    def __init__(self, leader: int) -> None:
        self.leader = leader
        self.spans: dict[int, tuple[int, int]] = {}  # by entry term: the lowest and highest known index
        self.links: defaultdict[int, _Link] = defaultdict(_Link)
        self.commit: int | None = None
        self.end = 0

    def term_at(self, index: int) -> int | None:
        return next((term for term, (low, high) in self.spans.items() if low <= index <= high), None)

    def fits(self, index: int, term: int) -> bool:
        return all(
            high < index if other < term else low > index for other, (low, high) in self.spans.items() if other != term
        )


class _Connection:
    def __init__(self) -> None:
        self.term: int | None = None
        self.commit = self.end = self.acked = self.snapshot = (0, 0)  # each with its term first


class _Cluster:
    def __init__(self) -> None:
        self.connections: defaultdict[int, _Connection] = defaultdict(_Connection)
        self.terms: dict[int, _Term] = {}
        self.known_term: Counter[int] = Counter()  # by server: the highest term that it sent or was sent
        self.verifying: set[int] = set()  # servers that run cowsql/raft v0.20.0 or later
        self.contents: dict[object, object] = {}
        self.received: defaultdict[int, set[tuple[int, int]]] = defaultdict(set)  # by server: (term, index)
        self.committed: dict[int, tuple[int, int]] = {}  # by index: the entry's term, and the committing term
        self.configurations: dict[int, dict[int, int]] = {}  # by index
        self.commands: set[tuple[int, int]] = set()  # (term, index) of entries that are no configurations
        self.founders: set[int] = set()  # voters of the bootstrap configuration
        self.rounds: dict[tuple[int, int, bool], _Request] = {}  # by candidate, term and pre-vote
        self.open_votes: defaultdict[tuple[int, int], list[_Request]] = defaultdict(list)
        self.voted: dict[tuple[int, int], int] = {}  # by voter and term
        self.grants: defaultdict[tuple[int, int, bool], set[int]] = defaultdict(set)  # like `rounds`
        self.timeouts: defaultdict[tuple[int, int], set[tuple[int, int]]] = defaultdict(set)  # by target and term
        self.unanswered: Counter[tuple[int, int]] = Counter()
        self.rejectable: defaultdict[tuple[int, int, int], list[int]] = defaultdict(list)  # terms, by pair and index

    def take(self, message: Sent) -> None:
        kind, version = message.data[0], message.data[2]
        if kind in (RESULT, VOTE, BALLOT):
            (self.verifying.add if version == 2 else self.verifying.discard)(message.sender)
        handlers = self.append, self.result, self.vote, self.ballot, self.snapshot, self.timeout
        handlers[kind - 1](message, self.connections[message.connection], _words(message.data, 1)[0])

    # Terms

    def current(self, message: Sent, connection: _Connection, term: int, *, raised: bool = False) -> None:
        """The sender is in `term`; with `raised` it has just entered it as a candidate."""
        sender, receiver = message.sender, message.receiver
        if connection.term is not None:
            _require(term >= connection.term, "terms never decrease")
            # Between two voters, this connection would have carried the sender's own candidacies.
            if self.always_votes(sender) and self.always_votes(receiver):
                _require(term <= self.known_term[sender] + raised, "a term comes from a candidacy or a message")
        connection.term = term
        for server in (sender, receiver):
            self.known_term[server] = max(self.known_term[server], term)

    # Configurations

    def always_votes(self, server: int) -> bool:
        return server in self.founders and all(roles.get(server) == _VOTER for roles in self.configurations.values())

    def roles_at(self, index: int) -> dict[int, int] | None:
        known = [at for at in self.configurations if at <= index]
        return self.configurations[max(known)] if known else None

    def is_majority(self, servers: set[int], first: int, last: int) -> bool:
        """Whether the servers can be a majority in a configuration that is in force from index `first` to `last`."""
        roles = self.roles_at(first)
        if roles is None and len(servers) > len(self.founders) // 2:
            return True
        possible = [later for at, later in self.configurations.items() if first < at <= last]
        return any(
            len(servers & _voters(each)) > len(_voters(each)) // 2 for each in ([roles] if roles else []) + possible
        )

    def configure(self, index: int, roles: dict[int, int]) -> None:
        before = self.roles_at(index - 1)
        if index not in self.configurations and before is not None and self.has_all_since(index):
            changed = {id_ for id_ in {*before, *roles} if before.get(id_) != roles.get(id_)}
            _require(len(changed) <= 1, "one membership change at a time")
        elif index not in self.configurations and before is None and self.has_all_since(index):
            _require(len(self.founders - _voters(roles)) <= (index > 1), "the first change keeps the founders")
        self.configurations[index] = roles

    def has_all_since(self, index: int) -> bool:
        """Whether all entries between the previous configuration and `index` are known."""
        previous = max((at for at in self.configurations if at < index), default=1)
        known = {at for _, at in self.commands}
        return all(at in known for at in range(previous + 1, index))

    # Logs

    def can_hold(self, server: int, term: int, index: int) -> None:
        """A server has the entry (`term`, `index`) of a term that is over."""
        _require((index == 0) == (term == 0), "only index 0 has term 0")
        _require(index != 1 or term == 1, "the first entry has term 1")
        if index <= 1:
            return
        maker = self.terms.get(term)
        _require(maker is None or maker.fits(index, term), "an entry is where its leader put it")
        made = maker.leader == server if maker else term == 1 or (server, term, False) in self.rounds
        _require(made or (term, index) in self.received[server], "a server has only entries that it made or was sent")

    def holds(self, current: int, index: int, term: int) -> None:
        """The leader of `current` has the entry (`term`, `index`)."""
        state = self.terms[current]
        _require(term <= current, "no entry is newer than its leader")
        if term < current or not index:
            self.can_hold(state.leader, term, index)
        _require(state.fits(index, term), "terms never decrease along a log")
        committed = self.committed.get(index)
        _require(not committed or committed[1] > current or committed[0] == term, "committed entries stay")
        low, high = state.spans.get(term, (index, index))
        state.spans[term] = min(low, index), max(high, index)
        state.end = max(state.end, index)

    def at_least(self, server: int, before: int) -> tuple[int, int]:
        """A lower bound for the server's last (term, index) on entering the term `before`."""
        for term in sorted((term for term in self.terms if term < before), reverse=True):
            state = self.terms[term]
            link = state.links.get(server)
            if link is not None and (link.settled or (server in self.verifying and link.acked > 0)):
                return state.term_at(link.acked) or 0, link.acked
            if link is not None and link.writes:
                break  # this leader may have truncated the log
        return 0, 0

    # Leaders

    def lead(self, message: Sent, connection: _Connection, term: int) -> _Term:
        leader = message.sender
        _require(term, "only index 0 has term 0")
        state = self.terms.get(term)
        if state is None:
            state = self.terms[term] = _Term(leader)
            self.elect(leader, term)
        _require(state.leader == leader, "one leader per term")
        self.current(message, connection, term)
        return state

    def elect(self, leader: int, term: int) -> None:
        request = self.rounds.get((leader, term, False))
        if request is None:  # only a sole voter needs no votes
            _require(self.is_majority({leader}, 2**64, 2**64), "a leader was elected")
            return
        last = request.last[1]
        _require(self.is_majority(self.grants[leader, term, False] | {leader}, last, last), "a leader has a majority")
        _require(all(at <= last for at, (_, by) in self.committed.items() if by < term), "a leader is complete")
        self.holds(term, last, request.last[0])

    def append(self, message: Sent, connection: _Connection, term: int) -> None:
        data, follower = message.data, message.receiver
        length, _, previous, previous_term, commit, count = _words(data, 6, 8)
        _require(length == 48 + 16 * count, "the header has room for its entries")
        state = self.lead(message, connection, term)
        link, end, limited = state.links[follower], previous + count, message.sender in self.verifying
        self.holds(term, previous, previous_term)
        at = 16 + length
        for number in range(count):
            entry_term, kind, size = struct.unpack_from("<QB3xI", data, 56 + 16 * number)
            self.entry(term, previous + 1 + number, entry_term, kind, data[at : at + size])
            self.received[follower].add((entry_term, previous + 1 + number))
            at += size
        if connection.end[0] == term and (count or limited):
            _require(previous <= max(link.highest, link.acked, commit), "a leader skips no entries")
        if not limited and self.shows_release(message.sender):  # it sends all that it has
            _require((term, end) >= max(connection.end, connection.snapshot), "a leader's log only grows")
            _require(commit <= end, "a leader commits only its entries")
        _require((term, commit) >= connection.commit, "the commit index never decreases")
        _require((term, commit) >= connection.snapshot, "a snapshot is committed")
        connection.commit, connection.end = (term, commit), (term, end)
        self.commit(state, term, commit)
        self.request(message, link, term, end, writes=bool(count))
        self.rejectable[message.sender, follower, previous].append(term)
        if count:  # canonical/raft reports a failed write in this way
            self.rejectable[message.sender, follower, previous + 1].append(0)

    def shows_release(self, server: int) -> bool:
        return any(candidate == server for candidate, _, _ in self.rounds)

    def entry(self, current: int, index: int, term: int, kind: int, data: bytes) -> None:
        _require(1 <= kind <= 3, "entry types")
        _require(kind != 2 or len(data) == 8, "a barrier has 8 bytes")
        self.holds(current, index, term)
        _require(self.contents.setdefault((term, index), (kind, data)) == (kind, data), "log matching")
        if kind == _CHANGE:
            self.configure(index, _roles(data))
        else:
            self.commands.add((term, index))

    def request(self, message: Sent, link: _Link, term: int, end: int, *, writes: bool) -> None:
        link.requests += 1
        link.highest = max(link.highest, end)
        link.ends.add(end)
        link.writes |= writes
        self.unanswered[message.sender, message.receiver] += 1
        self.known_term[message.receiver] = max(self.known_term[message.receiver], term)

    def is_replicated(self, state: _Term, index: int) -> bool:
        have = {follower for follower, link in state.links.items() if link.acked >= index}
        return self.is_majority(have | {state.leader}, index, 2**64)

    def commit(self, state: _Term, term: int, index: int) -> None:
        if index <= max(state.commit or 0, 1):
            state.commit = state.commit or index
            return
        inherited = state.term_at(index) != term and self.is_inherited(term, index)
        _require(inherited or self.is_replicated(state, index), "a commit needs a majority")
        for at in range((state.commit or 0) + 1, min(index, state.end) + 1):
            entry_term = state.term_at(at)
            if entry_term is not None:
                self.committed.setdefault(at, (entry_term, term))
        state.commit = index

    def snapshot(self, message: Sent, connection: _Connection, term: int) -> None:
        data = message.data
        length, _, last, last_term, conf_index, conf_length = _words(data, 6, 8)
        _require(length - conf_length in (48, 56), "the header has room for its configuration")
        state = self.lead(message, connection, term)
        _require(last and conf_index <= last, "a snapshot includes its configuration")
        self.holds(term, last, last_term)
        _require(self.is_replicated(state, last) or self.is_inherited(term, last), "a snapshot is committed")
        _require((term, last) >= connection.snapshot, "snapshots never get older")
        connection.snapshot = term, last
        self.snapshot_configuration(state, conf_index, last, _roles(data[56 : 56 + conf_length]))
        content = data[16 + length :]
        _require(self.contents.setdefault((state.leader, last_term, last), content) == content, "same snapshot")
        link = state.links[message.receiver]
        link.snapshot = True
        self.request(message, link, term, last, writes=True)
        self.received[message.receiver].add((last_term, last))
        self.rejectable[message.sender, message.receiver, last].append(0)

    def is_inherited(self, term: int, index: int) -> bool:
        return any(self.is_replicated(earlier, index) for number, earlier in self.terms.items() if number < term)

    def snapshot_configuration(self, state: _Term, index: int, last: int, roles: dict[int, int]) -> None:
        law = "a snapshot has the configuration of its index"
        _require(not any(index < at <= last for at in self.configurations), law)
        _require(self.configurations.get(index, roles) == roles, law)
        _require((state.term_at(index), index) not in self.commands, law)
        _require(index != 1 or self.founders <= _voters(roles), law)
        if index:  # releases before v0.18.0 can send 0 for the bootstrap configuration
            self.configurations[index] = roles

    def timeout(self, message: Sent, connection: _Connection, term: int) -> None:
        _, last, last_term = _words(message.data, 3)
        state = self.lead(message, connection, term)
        self.holds(term, last, last_term)
        _require((term, last) >= max(connection.end, connection.commit), "TimeoutNow has the leader's last entry")
        roles = self.roles_at(last)
        _require(roles is None or roles.get(message.receiver) == _VOTER, "the transfer target is a voter")
        if message.sender not in self.verifying and connection.end[0] == term:
            _require(last <= state.links[message.receiver].highest, "the transfer target was sent the whole log")
            connection.end = term, last
        self.timeouts[message.receiver, term].add((last_term, last))

    # Followers

    def result(self, message: Sent, connection: _Connection, term: int) -> None:
        _, rejected, last = _words(message.data, 3)
        follower, leader = message.sender, message.receiver
        self.current(message, connection, term)
        state = self.terms.get(term)
        link = state.links.get(follower) if state is not None and state.leader == leader else None
        self.unanswered[leader, follower] -= 1
        if self.unanswered[leader, follower] < 0:
            _require(link is not None and self.may_finish_write(follower, term, link), "one response per request")
            self.unanswered[leader, follower] = 0
        if rejected:
            self.rejection(message, connection, link, rejected, last)
        elif any(old < term for old in self.rejectable[leader, follower, 0]):  # may be a rejection of index 0
            if link is not None and last <= link.highest:
                link.acked = max(link.acked, last)
        elif last:
            _require(link is not None, "a success has the term of its request")
            assert state is not None
            assert link is not None
            self.success(message, connection, state, link, last)

    def may_finish_write(self, follower: int, term: int, link: _Link) -> bool:
        """A write for an earlier leader that completes now is reported to the current one."""
        earlier = (state.links.get(follower) for number, state in self.terms.items() if number < term)
        return not link.settled and any(old is not None and old.writes for old in earlier)

    def rejection(self, message: Sent, connection: _Connection, link: _Link | None, rejected: int, last: int) -> None:
        term = _words(message.data, 1)[0]
        requests = self.rejectable[message.receiver, message.sender, rejected]
        _require(any(sent <= term for sent in requests), "a rejection names its request")
        if link is None or link.snapshot or set(requests) != {term}:
            return
        _require(message.sender not in self.verifying or last < rejected, "a rejection points below its index")
        if link.settled and connection.acked[0] == term:
            _require(rejected != connection.acked[1], "a follower keeps what it acknowledged")
            _require(last >= min(connection.acked[1], rejected - 1), "a follower keeps what it acknowledged")

    def success(self, message: Sent, connection: _Connection, state: _Term, link: _Link, last: int) -> None:
        follower, term = message.sender, _words(message.data, 1)[0]
        link.successes += 1
        if link.successes > link.requests:
            _require(self.may_finish_write(follower, term, link), "one response per request")
            link.requests += 1
        # canonical/raft acknowledges its whole log, which may have a tail from an earlier leader.
        is_old = follower not in self.verifying and not link.settled
        had = is_old and (last == 1 or any(at >= last for _, at in self.received[follower]) or self.led(follower))
        _require(last <= link.highest or had, "a follower acknowledges only what it was sent")
        if link.settled and not link.snapshot and (term, last) < connection.acked:
            _require(follower in self.verifying and last in link.ends, "a follower keeps what it acknowledged")
        connection.acked = max(connection.acked, (term, last))
        if last <= link.highest:
            link.acked = max(link.acked, last)
            link.settled |= state.term_at(last) == term and link.writes

    def led(self, server: int) -> bool:
        return any(state.leader == server for state in self.terms.values())

    # Elections

    def vote(self, message: Sent, connection: _Connection, term: int) -> None:
        candidate = message.sender
        length, _, named, last, last_term = _words(message.data, 5, 8)
        flags = _words(message.data, 1, 48)[0] if length > 32 else 0
        request = _Request(term, (last_term, last), bool(flags & 1), bool(flags & 2))
        _require(named == candidate, "a candidate asks for itself")
        _require(last_term < term, "a candidate's log is from earlier terms")
        self.current(message, connection, term - request.pre_vote, raised=not request.pre_vote)
        self.can_hold(candidate, last_term, last)
        _require(request.last >= self.at_least(candidate, term - request.pre_vote), "a server keeps its entries")
        roles = self.roles_at(last)
        _require(roles is None or roles.get(candidate) == roles.get(message.receiver) == _VOTER, "only voters vote")
        if last == 1:
            self.founders |= {candidate, message.receiver}
        if request.disrupt:
            self.transfer(message, request)
        if not request.pre_vote:
            self.candidacy(candidate, request)
        self.rounds.setdefault((candidate, term, request.pre_vote), request)
        self.open_votes[candidate, message.receiver].append(request)

    def candidacy(self, candidate: int, request: _Request) -> None:
        term, last = request.term, request.last[1]
        _require(self.rounds.get((candidate, term, False), request) == request, "one request for all voters")
        _require(self.voted.setdefault((candidate, term), candidate) == candidate, "one vote per term")
        if (candidate, term, True) in self.rounds and not request.disrupt:
            granted = self.grants[candidate, term, True] | {candidate}
            _require(self.is_majority(granted, last, last), "an election follows a successful pre-vote")

    def transfer(self, message: Sent, request: _Request) -> None:
        """A candidate keeps disrupt_leader when it retries, and canonical/raft before v0.11.3 in its pre-vote."""
        candidate, term = message.sender, request.term
        _require(not request.pre_vote or candidate not in self.verifying, "a transfer skips the pre-vote")
        before = self.rounds.get((candidate, term - 1, False))
        if before is None or not before.disrupt:
            _require(self.timeouts[candidate, term - 1], "disrupt_leader follows TimeoutNow")
            _require(request.last in self.timeouts[candidate, term - 1], "a transfer target has the leader's log")

    def ballot(self, message: Sent, connection: _Connection, term: int) -> None:
        voter, candidate = message.sender, message.receiver
        length, _, granted = _words(message.data, 3, 8)
        pre_vote = bool(message.data[32] & 1) if length > 16 else None
        waiting = self.open_votes[candidate, voter]
        possible = [request for request in waiting if _answers(request, term, bool(granted), pre_vote)]
        _require(possible, "a vote response answers a request")
        request = possible[0]
        waiting.remove(request)
        if pre_vote is False:
            self.current(message, connection, term)
        self.known_term[candidate] = max(self.known_term[candidate], term - bool(pre_vote))
        if not granted:
            return
        for each in possible:
            self.grants[candidate, each.term, each.pre_vote].add(voter)
        if len(set(possible)) == 1:
            self.grant(voter, candidate, request)

    def grant(self, voter: int, candidate: int, request: _Request) -> None:
        least = self.at_least(voter, request.term - request.pre_vote)
        _require(request.last >= least, "votes go only to up-to-date logs")
        if not request.pre_vote:
            _require(self.voted.setdefault((voter, request.term), candidate) == candidate, "one vote per term")


def _answers(request: _Request, term: int, granted: bool, pre_vote: bool | None) -> bool:
    """Whether a vote response can belong to a request. Old releases have no pre-vote flag."""
    if pre_vote is None and request.pre_vote:
        return True
    if pre_vote not in (None, request.pre_vote):
        return False
    if granted or request.pre_vote:
        return term == request.term
    return not request.disrupt or term >= request.term
