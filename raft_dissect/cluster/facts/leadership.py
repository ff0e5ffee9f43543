"""Facts about terms, leaders, elections and leadership transfers."""

from bisect import bisect_right
from collections.abc import Sequence
from operator import attrgetter
from typing import Literal, NamedTuple

from raft_dissect.cluster.facts.servers import ServerName
from raft_dissect.util.reprs import brief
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
    "one_sender", "unseen_leader", "begun_midway", "one_place", "voter_has_leader", "unreadable", "dropped", "one_way"
]
RejectionKind = Literal["append_entries", "request_vote", "pre_vote", "install_snapshot"]


class TermChange(NamedTuple):
    """A change of a server's current term, as proven by its messages. Pre-votes prove no term."""

    server: ServerName
    old: int | None
    """None when the server was not seen before."""
    new: int
    cause: TermCause
    place: Place
    """The first packet that proves the new term."""


class Leadership(NamedTuple):
    """The period during which one server was the leader of one term."""

    term: int
    leader: ServerName
    first: Place
    """The leader's first message in this term."""
    last: Place
    """The leader's last message in this term."""
    ended_by: LeaderEnd
    ended: Place | None = None
    """The packet that shows the end of the leadership; None if the capture ended or the leader merely fell silent."""

    @property
    def seconds(self) -> float:
        """The time between the leader's first and last messages."""
        return (self.last.time_ns - self.first.time_ns) / 1e9


class UnseenLeader(NamedTuple):
    """A leader that is known only from its followers' responses, because its own messages were not captured."""

    term: int
    leader: ServerName
    first: Place
    """The first response."""
    last: Place
    """The last response."""


class LeaderUnknown(NamedTuple):
    """A period in which the capture shows no leader, although there may have been one."""

    first: Place
    last: Place
    cause: LeaderUnknownCause
    """Why the leader is unknown.

    - `one_sender`: the capture holds the messages of only one server.
    - `unseen_leader`: followers responded to a leader whose messages were not captured.
    - `begun_midway`: the capture started late, and a leader may already have been elected.
    - `one_place`: the capture was taken at one server, and the others may have a leader that this server cannot reach.
    - `voter_has_leader`: a voter refused its vote because it has a leader.
    - `unreadable`: the last leader's traffic could not be decoded for most of the period.
    - `dropped`: the capture dropped packets.
    - `one_way`: the capture lacks one direction of each connection, or all packets from one server.
    """
    kept_responding: bool = False
    """Whether the same server led before and after, and kept sending other Raft messages, as it does to a spare."""

    @property
    def seconds(self) -> float:
        """The duration."""
        return (self.last.time_ns - self.first.time_ns) / 1e9


class Leaderless(NamedTuple):
    """A period in which the cluster had no leader."""

    first: Place
    last: Place
    cause: LeaderlessCause = "unknown"
    """Why the previous leader stopped sending."""
    ended_by: LeaderlessEnd = "capture_end"
    elections: int = 0
    """Election rounds in this period, excluding pre-votes."""
    begins: bool = False
    """Whether the period starts at the beginning of the capture."""

    @property
    def seconds(self) -> float:
        """The duration."""
        return (self.last.time_ns - self.first.time_ns) / 1e9


class Refusal(NamedTuple):
    """A vote that was not granted."""

    voter: ServerName
    reason: RefusalReason


class Election(NamedTuple):
    """One candidate's round of pre-votes or votes."""

    term: int
    candidate: ServerName
    pre_vote: bool
    requests: tuple[ServerName, ...]
    """The servers that were asked for a vote."""
    granted: tuple[ServerName, ...]
    refused: tuple[Refusal, ...]
    unread: tuple[ServerName, ...]
    """The servers whose response was truncated before the field that holds the vote."""
    outcome: ElectionOutcome
    seconds: float
    """The time from the first request to the last response, or to the winner's first message as leader."""
    cause: ElectionCause
    place: Place
    leader: ServerName | None = None
    """The candidate's previous leader; None if it had none, or if that is unknown."""
    silent_seconds: float | None = None
    """The time between the previous leader's last message to the candidate and the first vote request."""
    retransmissions: int = 0
    """TCP retransmissions from the previous leader to the candidate during `silent_seconds`."""
    last: Place | None = None
    """The last response, or the winner's first message as leader."""

    def __repr__(self) -> str:
        return brief(self, "term", "candidate", "pre_vote", "outcome", "seconds")


class Rejection(NamedTuple):
    """A request that its receiver rejected."""

    kind: RejectionKind
    by: ServerName
    of: ServerName
    term: int
    """The term in the response."""
    reason: RefusalReason
    rejected: int | None
    """The rejected log index; None for votes."""
    last_log_index: int | None
    place: Place


class Transfer(NamedTuple):
    """One leadership transfer: a TimeoutNow message and its outcome."""

    leader: ServerName
    target: ServerName
    term: int
    outcome: TransferOutcome
    seconds: float | None
    """The time until the target's first message as leader."""
    place: Place
    reason: TransferReason | None = None
    """Why the transfer did not succeed; None if it succeeded or the outcome is unknown.

    A transfer is `ignored` if the target had not acknowledged the leader's last entry, was not a voter in its own
    configuration, already had a later term, or lost a connection with the leader.

    A transfer has `failed` if more voters refused than granted their vote, the old leader kept its leadership, or
    another server became leader.
    """
    refused: tuple[Refusal, ...] = ()
    """The refused votes, if they made the transfer fail."""
    led: Place | None = None
    """The target's first message as leader; None unless the transfer succeeded."""


_first_of = attrgetter("first")


def leader_at(leaders: Sequence[Leadership], place: Place) -> Leadership | None:
    """Return the latest leadership whose first and last messages enclose `place`.

    `leaders` must be sorted by first message.
    """
    number = bisect_right(leaders, place, key=_first_of)
    while number:
        number -= 1
        if place <= leaders[number].last:
            return leaders[number]
    return None
