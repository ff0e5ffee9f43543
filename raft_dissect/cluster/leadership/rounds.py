"""The mutable state of an election round, and of an unanswered vote request."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Mapping

    from raft_dissect.cluster.facts import ElectionCause, RefusalReason
    from raft_dissect.cluster.servers.registry import Server
    from raft_dissect.values import Place


class Request:
    """One RequestVote message that has not been answered."""

    __slots__ = ("closed_connections", "disrupts", "is_over", "last", "place", "round", "term")

    def __init__(self, round_: Round, place: Place, fields: Mapping[str, int], is_over: bool) -> None:
        self.round = round_
        self.is_over = is_over
        """Whether its candidate had already become a follower when the request was captured."""
        self.place = place
        self.term = fields["term"]
        self.last = (fields.get("last_log_term", 0), fields.get("last_log_index", 0))
        self.disrupts = bool(fields.get("disrupt_leader"))
        self.closed_connections = 0
        """The number of connections between the two servers that have closed since the request was sent.

        Each closed connection makes a response less likely.
        """


class Round:
    """One candidate's round of pre-votes or votes.

    An election storm creates a very large number of rounds, so the fields are initialized with shared empty tuples.
    """

    __slots__ = (
        "asked_ns",
        "candidate",
        "cause",
        "first",
        "granted",
        "last",
        "leader",
        "pre_vote",
        "refused",
        "requests",
        "silence_ns",
        "term",
        "unread",
    )

    def __init__(self, term: int, candidate: Server, pre_vote: bool, cause: ElectionCause, place: Place) -> None:
        self.term = term
        self.candidate = candidate
        self.pre_vote = pre_vote
        self.cause = cause
        self.leader: Server | None = None
        """The candidate's previous leader."""
        self.silence_ns = -1
        """The time since the previous leader's last message to the candidate; -1 if unknown."""
        self.first = place
        self.asked_ns = place.time_ns
        """When the last request was seen."""
        self.last = place
        """The last response."""
        self.requests: tuple[Server, ...] = ()
        self.granted: tuple[Server, ...] = ()
        self.refused: tuple[tuple[Server, RefusalReason], ...] = ()
        self.unread: tuple[Server, ...] = ()

    def answered(self, place: Place) -> None:
        self.last = max(self.last, place)
