"""Facts about terms, leaders, elections and leadership transfers."""

from bisect import bisect_right
from collections.abc import Sequence
from operator import attrgetter
from typing import Literal, NamedTuple

from raft_dissect.cluster.facts.servers import ServerName
from raft_dissect.values import Place

TermCause = Literal["election", "vote_request", "append_entries", "result", "snapshot", "restart", "unknown"]
ElectionCause = Literal["heartbeats_absent", "transfer", "start", "connection_lost", "unknown"]
RefusalReason = Literal[
    "log_behind",
    "has_leader",
    "already_voted",
    "stale_term",
    "not_a_voter",
    "busy",
    "no_such_entry",
    "term_mismatch",
    "write_failed",
    "unknown",
]
ElectionOutcome = Literal["won", "lost", "split", "abandoned", "unknown"]
TransferOutcome = Literal["done", "ignored", "failed", "unknown"]
TransferReason = Literal[
    "log_behind",
    "not_a_voter",
    "stale_term",
    "connection_lost",
    "refused",
    "other_leader",
    "old_leader_went_on",
    "unknown",
]
LeaderEnd = Literal["new_leader", "step_down", "connection_lost", "capture_end", "unknown"]
LeaderlessCause = Literal["start", "heartbeats_absent", "connection_lost", "transfer", "step_down", "unknown"]
LeaderlessEnd = Literal["elected", "returned", "capture_end"]
LeaderUnknownCause = Literal[
    "one_sender", "unseen_leader", "begun_midway", "one_place", "voter_has_leader", "unreadable", "dropped"
]
RejectionKind = Literal["append_entries", "request_vote", "pre_vote", "install_snapshot"]


class TermChange(NamedTuple):
    """A server's own term, as its messages prove it; a pre-vote proves none."""

    server: ServerName
    old: int | None
    """None when the server was not seen before."""
    new: int
    cause: TermCause
    place: Place
    """The first packet that proves the new term."""


class Leadership(NamedTuple):
    """One server's time as leader of a term."""

    term: int
    leader: ServerName
    first: Place
    """Its first message as leader."""
    last: Place
    """Its last one."""
    ended_by: LeaderEnd
    ended: Place | None = None
    """The packet that shows it; None where the capture's end or silence is all there is."""

    @property
    def seconds(self) -> float:
        """From its first to its last message as leader."""
        return (self.last.time_ns - self.first.time_ns) / 1e9


class UnseenLeader(NamedTuple):
    """A leader whose messages are not in the capture, although followers' answers to them are."""

    term: int
    leader: ServerName
    first: Place
    """The first answer."""
    last: Place
    """The last one."""


class LeaderUnknown(NamedTuple):
    """A time in which no leader is in the capture, although there may have been one."""

    first: Place
    last: Place
    cause: LeaderUnknownCause
    """What is missing: the capture has the messages of one server alone; or not those of a leader that was answered in
    this time; or nothing from before, when somebody may have led already; or it was made at one server, and
    a majority of the others could have a leader that this one does not hear; or a voter says that it has one; or
    what the last leader sent could not be read for most of this time."""

    @property
    def seconds(self) -> float:
        """How long it lasted."""
        return (self.last.time_ns - self.first.time_ns) / 1e9


class Leaderless(NamedTuple):
    """A time in which there was no leader."""

    first: Place
    last: Place
    cause: LeaderlessCause = "unknown"
    """Why the leader before was heard of no more."""
    ended_by: LeaderlessEnd = "capture_end"
    elections: int = 0
    """Rounds of real votes in this time."""
    begins: bool = False
    """Whether it begins where the capture does."""

    @property
    def seconds(self) -> float:
        """How long it lasted."""
        return (self.last.time_ns - self.first.time_ns) / 1e9


class Refusal(NamedTuple):
    """A vote that was not granted."""

    voter: ServerName
    reason: RefusalReason


class Election(NamedTuple):
    """One round of one candidate: a pre-vote or a real vote."""

    term: int
    candidate: ServerName
    pre_vote: bool
    requests: tuple[ServerName, ...]
    """The servers that were asked."""
    granted: tuple[ServerName, ...]
    refused: tuple[Refusal, ...]
    unread: tuple[ServerName, ...]
    """The servers whose answer is in the capture, but not the part of it that holds the vote."""
    outcome: ElectionOutcome
    seconds: float
    """From the first request to the last answer, or to the first message of the leader."""
    cause: ElectionCause
    place: Place
    leader: ServerName | None = None
    """Whom the candidate had followed; None when that is not known, or when it had no leader."""
    silent_seconds: float | None = None
    """From the last message of that leader to the candidate, until the first request."""
    retransmissions: int = 0
    """Segments from that leader to the candidate that were sent again in that time."""
    last: Place | None = None
    """The last answer, or the first message of the leader that the round made."""


class Rejection(NamedTuple):
    """A request that was answered with a no."""

    kind: RejectionKind
    by: ServerName
    of: ServerName
    term: int
    """In the answer."""
    reason: RefusalReason
    rejected: int | None
    """The index that is refused; None for votes."""
    last_log_index: int | None
    place: Place


class Transfer(NamedTuple):
    """One leadership transfer: a TimeoutNow message and what became of it."""

    leader: ServerName
    target: ServerName
    term: int
    outcome: TransferOutcome
    seconds: float | None
    """Until the target's first message as leader."""
    place: Place
    reason: TransferReason | None = None
    """Why it is not done; None when it is, and when its outcome is unknown.

    Of one that was ignored: the target had not acknowledged the leader's last entry when it was asked; its own
    configuration says that it is no voter; its term was later already; a connection between the two ended. Of one
    that failed: more voters refused than granted; the old leader led on; the next leader was another server.
    """
    refused: tuple[Refusal, ...] = ()
    """The answers that made it fail, when those did."""
    led: Place | None = None
    """The target's first message as leader; None unless it is done."""


def leader_at(leaders: Sequence[Leadership], place: Place) -> Leadership | None:
    """Who of those in the order of their first messages led at a place, or had its last message there."""
    begun = bisect_right(leaders, place, key=attrgetter("first"))
    for number in range(begun - 1, -1, -1):
        if place <= leaders[number].last:
            return leaders[number]
    return None
