"""Tracks AppendEntries and InstallSnapshot with their results: rejections, their reasons, and snapshot outcomes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import Rejection, Snapshot
from raft_dissect.cluster.replication.commits import LeaderLog, Voters
from raft_dissect.cluster.replication.decisions import Decisions, configurations_of
from raft_dissect.cluster.replication.extents import Extent
from raft_dissect.cluster.replication.progress import Progress
from raft_dissect.cluster.replication.recent import RecentTerms
from raft_dissect.cluster.replication.silences import Silences
from raft_dissect.cluster.tail import tail_since
from raft_dissect.cluster.thresholds import BLOCKED_NS
from raft_dissect.wire import table
from raft_dissect.wire.codec import APPEND_ENTRIES_HEAD, ENTRY_STRUCT

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import RefusalReason, RejectionKind, SnapshotOutcome
    from raft_dissect.cluster.leadership.terms import Terms
    from raft_dissect.cluster.replication.logs import Logs
    from raft_dissect.cluster.replication.requests import Request
    from raft_dissect.cluster.servers.registry import Server
    from raft_dissect.cluster.tracking import Hook
    from raft_dissect.values import Message, Place

_MIN_REQUESTS = 1024
"""Minimum number of recent requests that are retained per pair of servers."""
_MAX_PENDING = 64
"""Maximum unanswered snapshots per pair of servers. The oldest are dropped."""
_PENDING_NS = 1_000_000_000
"""If a snapshot is unanswered this close to the end of the capture, its installation may still be in progress."""


class _Transfer:
    """The state of one InstallSnapshot message."""

    def __init__(self, message: Message, leader: Server, follower: Server, finished: Place | None) -> None:
        self.message = message
        self.leader = leader
        self.follower = follower
        self.finished = finished
        self.answered: Place | None = None
        self.before: Request | None = None
        """An earlier pending request for the same entries.

        If the follower accepted that request, the snapshot was unnecessary.
        """
        self.outcome: SnapshotOutcome | None = None if finished is not None else "cut"
        self.is_connected = True

    @property
    def last_index(self) -> int | None:
        return self.message.fields.get("last_index")


class Exchange:
    """The replication state of one leader and one follower."""

    __slots__ = ("had_snapshot", "pending", "progress", "sent")

    def __init__(self, leader: Server, follower: Server, log: LeaderLog, holding: Extent, silences: Silences) -> None:
        self.sent = RecentTerms(_MIN_REQUESTS)
        """Maps each recent `prev_log_index` to the term of its request."""
        self.pending: list[_Transfer] = []
        """Unanswered snapshots. The list is shared with `Progress`, so it must be modified in place."""
        self.had_snapshot = False
        """Whether any snapshot was sent."""
        self.progress = Progress(leader, follower, log, holding, self.pending, silences)
        log.followers.append(self.progress)


class Replication:
    """Matches results to leaders' requests by log index. The same result type answers both entries and snapshots."""

    def __init__(self, terms: Terms, logs: Logs) -> None:
        self._terms = terms
        self._logs = logs
        self._pairs: dict[tuple[Server, Server], Exchange] = {}  # (leader, follower)
        self._opened: set[tuple[Server, Server]] = set()
        """Pairs whose connection was captured from the start, but that have no `Exchange` yet. Most never need one."""
        self._of_follower: dict[Server, list[Progress]] = {}
        self._first_ns = 0
        """When the first request was sent."""
        self._stored_extents: dict[Server, Extent] = {}
        self._leader_logs: dict[Server, LeaderLog] = {}
        self._voters = Voters()
        self.decisions = Decisions()
        self.silences = Silences()
        self._transfers: list[_Transfer] = []
        self.rejections: list[tuple[Server, Server, Rejection]] = []

    def pair(self, leader: Server, follower: Server) -> Exchange:
        """Return the state of a leader and a follower. Callers may hold on to the object."""
        pair = self._pairs.get((leader, follower))
        if pair is None:
            pair = Exchange(leader, follower, self._leader_log(leader), self._holding(follower), self.silences)
            self._pairs[leader, follower] = pair
            if (leader, follower) in self._opened:
                self._opened.remove((leader, follower))
                pair.progress.opened()
            self._of_follower.setdefault(follower, []).append(pair.progress)
        return pair

    def _leader_log(self, leader: Server) -> LeaderLog:
        log = self._leader_logs.get(leader)
        if log is None:
            log = self._leader_logs[leader] = LeaderLog(leader, self._holding(leader), self._voters, self.decisions)
        return log

    def _holding(self, server: Server) -> Extent:
        return self._stored_extents.setdefault(server, Extent())

    def hooks(self, type_: int) -> Iterator[Hook]:
        if type_ != table.REQUEST_VOTE:  # a follower sends those precisely because it gets no heartbeats
            yield self.silences.on_message
        if type_ == table.APPEND_ENTRIES:
            yield self._append
        elif type_ == table.INSTALL_SNAPSHOT:
            yield self._snapshot
        elif type_ == table.APPEND_ENTRIES_RESULT:
            yield self._result
        elif type_ in (table.REQUEST_VOTE, table.REQUEST_VOTE_RESULT):
            yield self._votes

    def _snapshot(self, message: Message, leader: Server, follower: Server) -> None:
        self._install(message, leader, follower, message.place)

    def _votes(self, _message: Message, sender: Server, _receiver: Server) -> None:
        for progress in self._of_follower.get(sender, ()):
            progress.waive_responses()

    def unfinished(self, message: Message, sender: Server, receiver: Server) -> None:
        if message.type == table.INSTALL_SNAPSHOT:
            self._install(message, sender, receiver, None)

    def _append(self, message: Message, leader: Server, follower: Server) -> None:
        self._logs.sent(message, leader)
        fields = message.fields
        pair = self.pair(leader, follower)
        if "prev_log_index" in fields:
            pair.sent.remember(fields["prev_log_index"], fields["term"])
        place, progress, entries = message.place, pair.progress, message.entries
        self._first_ns = self._first_ns or place.time_ns
        if not progress.requests:
            progress.lags.begin(self._first_ns, place.time_ns)
        changes = list(configurations_of(message)) if message.changes else ()
        for index, entry_term, _ in changes:
            commit = fields.get("leader_commit", 0)
            self.decisions.sent(progress.log, fields["term"], index, entry_term, commit, place)
        if fields.get("n_entries") != len(entries):
            count = max(message.preamble.header_length - APPEND_ENTRIES_HEAD.size, 0) // ENTRY_STRUCT.size
            progress.count_cut(count, message.payload_length or 0, place)
            return
        term, index = fields["term"], fields["prev_log_index"]
        if term < self._terms.current(leader) or term < progress.term:
            # The request was queued for an unreachable server, and its leader has stepped down since.
            progress.late(term, index, fields["prev_log_term"], entries, place)
            return
        progress.log.invalidate_voters()
        progress.append(term, index, fields["prev_log_term"], fields["leader_commit"], entries, *place)
        for at, entry_term, servers in changes:
            self._voters.change(at, entry_term, index + len(entries), servers)

    def _install(self, message: Message, leader: Server, follower: Server, finished: Place | None) -> None:
        transfer = _Transfer(message, leader, follower, finished)
        self._transfers.append(transfer)
        pair = self.pair(leader, follower)
        pair.had_snapshot = True
        pair.progress.snapshot()
        if message.configuration and "last_index" in message.fields:
            self._voters.snapshot(message.fields["conf_index"], message.fields["last_index"], message.configuration)
        if finished is not None:
            pending = pair.pending
            pending.append(transfer)
            del pending[:-_MAX_PENDING]

    def _result(self, message: Message, follower: Server, leader: Server) -> None:
        fields = message.fields
        pair = self.pair(leader, follower)
        pair.progress.log.invalidate_voters()
        if "last_log_index" not in fields:
            pair.progress.cut_result(message.place)
            for transfer in pair.pending:  # this result may acknowledge any of them
                transfer.outcome = "unknown"
            pair.pending.clear()
        elif fields["rejected"]:
            self._rejected(message, follower, leader, pair)
        else:
            self.success(message, follower, pair)
            self._logs.acknowledge(self._logs.of(follower), fields["last_log_index"])

    def success(self, message: Message, follower: Server, pair: Exchange) -> None:
        """Record a successful result, which acknowledges either a snapshot or entries."""
        fields, place = message.fields, message.place
        progress = pair.progress
        transfer = self._installed(message, follower, pair) if pair.pending else None
        if transfer is None:
            progress.success(fields["term"], fields["last_log_index"], message.first.time_ns, *place)
        else:
            sent = transfer.message.fields
            progress.installed(sent["last_index"], sent.get("last_term"), place)

    def _installed(self, message: Message, follower: Server, pair: Exchange) -> _Transfer | None:
        """Return the pending snapshot that a successful result acknowledges; None if there is none."""
        fields, pending, waiting = message.fields, pair.pending, pair.progress.waiting
        acknowledged = fields["last_log_index"]
        # A result that was held back behind a gap in its stream arrives after later snapshots.
        until_ns = message.place.time_ns + _PENDING_NS
        sent = [transfer for transfer in pending if transfer.message.first.time_ns < until_ns]
        for transfer in sent:
            last_index = transfer.last_index
            if transfer.before is not None:
                _decide(transfer, transfer.before, pair, acknowledged)
                continue
            if last_index is None or fields["term"] != transfer.message.fields.get("term"):
                continue
            # While a cowsql server installs a snapshot its log is empty, and it answers heartbeats with index 0.
            if acknowledged >= last_index:
                had = self._logs.has(follower, transfer.message.fields.get("last_term", 0), last_index)
                before = waiting.reaching(fields["term"], last_index, transfer.message.first.time_ns)
                if had or before is None:
                    _answer(transfer, pending, message.place, "already_had" if had else "installed")
                else:
                    transfer.answered, transfer.before = message.place, before
                self._drop_repeated(pending, [other for other in sent if other.last_index == last_index])
                return transfer
        return None

    def _drop_repeated(self, pending: list[_Transfer], copies: list[_Transfer]) -> None:
        """Mark duplicates as unanswered: a follower silently drops a snapshot that arrives during an installation."""
        for transfer in (copy for copy in copies if copy.answered is None):
            transfer.outcome = "unanswered"
            pending.remove(transfer)

    def _rejected(self, message: Message, follower: Server, leader: Server, pair: Exchange) -> None:
        fields = message.fields
        rejected = fields["rejected"]
        unsent = pair.sent.term(rejected) is None
        unanswered = (t for t in pair.pending if t.answered is None)
        refused = next((t for t in unanswered if t.last_index == rejected and unsent), None)
        if refused is not None:
            _answer(refused, pair.pending, message.place, "refused")
            term = refused.message.fields.get("term", 0)
            reason: RefusalReason = "stale_term" if fields["term"] > term else "write_failed"
        else:
            reason = self._reason(message, follower, leader, pair.sent)
            pair.progress.rejected(fields["term"], rejected, message.first.time_ns, message.place)
            # A snapshot replaces the log, and cowsql always reports an index below the rejected one. The response to
            # a request of an older term has an arbitrary index, so the request must have been captured.
            is_reliable = reason == "no_such_entry" and not (pair.had_snapshot or unsent)
            if is_reliable and fields["last_log_index"] < rejected - 1:
                pair.progress.ends_at(fields["last_log_index"])
        kind: RejectionKind = "append_entries" if refused is None else "install_snapshot"
        last = fields["last_log_index"]
        rejection = Rejection(kind, follower.name, leader.name, fields["term"], reason, rejected, last, message.place)
        self.rejections.append((follower, leader, rejection))

    def _reason(self, message: Message, follower: Server, leader: Server, sent: RecentTerms) -> RefusalReason:
        fields = message.fields
        rejected, last = fields["rejected"], fields["last_log_index"]
        sent_in, previous_in = sent.term(rejected), sent.term(rejected - 1)
        if fields["term"] > (sent_in or previous_in or self._terms.current(leader)):
            return "stale_term"
        if sent_in is None and previous_in is not None:
            return "write_failed"
        if last >= rejected:
            return "term_mismatch"
        if last == rejected - 1 and message.preamble.version and self._logs.highest(follower) >= rejected:
            # Cowsql caps the hint below the rejected index, so the hint does not show that its log is longer.
            return "term_mismatch"
        return "no_such_entry"

    def forget(self, before_ns: int) -> None:
        """Drop the snapshots, rejections and catch-ups that ended before `before_ns`."""
        self._transfers = [transfer for transfer in self._transfers if _last_of(transfer) >= before_ns]
        self.rejections[:] = [entry for entry in self.rejections if entry[2].place.time_ns >= before_ns]
        self.silences.forget(before_ns)
        for progress in self.progresses():
            progress.forget_before(before_ns)

    def opened(self, sender: Server, receiver: Server) -> None:
        if pair := self._pairs.get((sender, receiver)):
            pair.progress.opened()
        else:
            self._opened.add((sender, receiver))
        if answered := self._pairs.get((receiver, sender)):
            answered.progress.waive_responses()

    def closed(self, sender: Server, receiver: Server) -> None:
        for transfer in self._transfers[-_MAX_PENDING:]:
            if transfer.leader is sender and transfer.follower is receiver:
                transfer.is_connected = False
        self._opened -= {(sender, receiver), (receiver, sender)}
        if pair := self._pairs.get((sender, receiver)):
            pair.progress.closed()
        if answered := self._pairs.get((receiver, sender)):
            answered.progress.responses_lost()

    def lost(self, sender: Server, receiver: Server) -> None:
        """Record that messages from one server to another are missing from the capture."""
        self._opened -= {(sender, receiver), (receiver, sender)}
        if pair := self._pairs.get((sender, receiver)):
            pair.progress.lost()
        if answered := self._pairs.get((receiver, sender)):
            answered.progress.responses_lost()

    def dropped(self) -> None:
        for progress in self.progresses():
            progress.waive_responses()

    def sees_responses(self, leader: Server, follower: Server) -> bool:
        """Whether a follower's responses to a leader are being captured."""
        pair = self._pairs.get((leader, follower))
        return pair is not None and pair.progress.sees_responses

    def unrequested(self, since_ns: int | None = None) -> Iterator[tuple[int, Server, Place, Place]]:
        """Yield (term, leader, first, last) for responses to requests that were not captured.

        With `since_ns`, only recent responses are included.
        """
        for progress in [pair.progress for pair in self._pairs.values() if pair.progress.unrequested]:
            for term, (first, last) in tail_since(
                progress.unrequested.items(), lambda item: item[1][1].time_ns, since_ns
            ):
                yield term, progress.leader, first, last

    def progresses(self) -> list[Progress]:
        return [pair.progress for pair in self._pairs.values()]

    def snapshots(self, end: Place, since_ns: int | None = None) -> tuple[Snapshot, ...]:
        """Return the snapshots in capture order; with `since_ns`, only the recent ones.

        `end` is the end of the capture.
        """
        transfers = tail_since(self._transfers, _last_of, since_ns)
        return tuple(sorted((_fact(t, end) for t in transfers), key=lambda snapshot: snapshot.started))


def _last_of(transfer: _Transfer) -> int:
    place = transfer.message.place
    return max(place, transfer.answered or place).time_ns


def _answer(transfer: _Transfer, pending: list[_Transfer], place: Place, outcome: SnapshotOutcome) -> None:
    transfer.answered = place
    transfer.outcome = outcome
    pending.remove(transfer)


def _decide(transfer: _Transfer, before: Request, pair: Exchange, acknowledged: int) -> None:
    """Decide the outcome of a snapshot that was acknowledged while earlier entries were still pending.

    A follower rejects mismatching entries immediately, so the pending entries were not rejected. The follower
    acknowledges them after the disk write, unless it ignored them while installing another snapshot. In that case it
    acknowledges a later index.
    """
    if not pair.progress.waiting.holds(before) or acknowledged > before.end:
        transfer.outcome = "installed"
    elif acknowledged == before.end:
        transfer.outcome = "already_had"
    else:
        return
    pair.pending.remove(transfer)


def _fact(transfer: _Transfer, end: Place) -> Snapshot:
    message = transfer.message
    fields = message.fields
    outcome = transfer.outcome
    if outcome is None:
        recent = end.time_ns - message.place.time_ns < _PENDING_NS
        over: SnapshotOutcome = "unanswered" if transfer.answered is None else "installed"
        outcome = "in_progress" if recent else over
    elif outcome == "cut" and transfer.is_connected and end.time_ns - message.place.time_ns < BLOCKED_NS:
        outcome = "in_progress"  # the capture has ended, not the transfer
    return Snapshot(
        transfer.leader.name,
        transfer.follower.name,
        fields.get("term", 0),
        fields.get("last_index"),
        fields.get("last_term"),
        message.payload_length,
        message.first,
        transfer.finished,
        transfer.answered,
        outcome,
    )
