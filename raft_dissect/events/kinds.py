"""The events: one entry for each kind, with everything that is said about it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Literal, NamedTuple

from raft_dissect.util.addresses import is_place

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.cluster.facts import (
        Absence,
        AddressChange,
        CatchUp,
        PathEvent,
        ServerFact,
        ServerName,
        TermChange,
    )
    from raft_dissect.values import Diagnostic, Place


class Kind(NamedTuple):
    """What is said about one kind of event."""

    meaning: str
    """For the documentation."""
    sentence: str | Callable[[Any], str] = ""
    """What is told, written as `report/events/sentences.py` says; or what gives that for a fact.

    It is empty where it takes more than a sentence.
    """
    severity: Literal["problem", "warning", "note", "good", "routine"] = "routine"
    """How serious it is; it gives the line its colour."""
    noun: str = ""
    """What the summary of `live` calls it, if it counts it."""
    each: str = ""
    """The facts of which each is such an event, as soon as its `place` is seen; `certain.py` finds all others."""
    topics: tuple[str, ...] = ()
    """Names of the troubleshooting topics in `diagnosis/topics.py` that `explain` prints for it."""


def _server(fact: ServerFact) -> str:
    if fact.id is None:
        return "{name:server} first seen (id unknown)"
    return "{name:server} " + ("is at {addresses}" if any(map(is_place, fact.addresses)) else "first seen")


def _address_changed(fact: AddressChange) -> str:
    old = " from {old}" if is_place(fact.old) else ""
    new = " to {new}" if is_place(fact.new) else " to LXD's placeholder"
    return "the address of {server} changed" + old + new + " at index {conf_index}"


def _term_change(fact: TermChange) -> str:
    if fact.old is None:
        return "{server} is in term {new}"
    return "{server} went from term {old} to {new}: {cause:term_cause}"


def _catch_up_ended(fact: CatchUp) -> str:
    way = "by a snapshot" if fact.snapshot else "with {rejections}"
    took = "[ after {seconds}]"
    return "{follower} has caught up with {leader}" + took + " ([{behind:entries} behind, ]" + way + ")"


def _missing(fact: Absence) -> str:
    return {
        "down": "{server} is down: its process is not running",
        "gone": "{server} is unreachable: its host acknowledges nothing",
        "hung": "{server} is hung: its host acknowledges requests, but it does not respond",
        "cut_off": "{server} is cut off: it runs, but its link to the leader is blocked",
        "unresponsive": "{server} does not respond",
    }[fact.kind]


def _diagnostic(fact: Diagnostic) -> str:
    amount = "" if fact.kind == "dropped" else "[{size:bytes}, ]"  # the size of `dropped` is packets, not bytes
    return "{kind}: " + amount + "{detail}[, {stream}]"


KINDS: dict[str, Kind] = {
    "server": Kind("a server is seen for the first time, or its id becomes known", _server),
    "restart": Kind("a server was restarted", "{server} was started anew", "problem", "restart", topics=("logs",)),
    "connection_opened": Kind("a server opened a connection to another", "{sender} connected to {receiver}"),
    "connection_closed": Kind(
        "a connection between two servers was closed", "the connection from {sender} to {receiver} was closed"
    ),
    "connection_reset": Kind(
        "a connection between two servers was reset", "the connection from {sender} to {receiver} was reset", "problem"
    ),
    "connection_refused": Kind(
        "a server refused a connection from another",
        "{receiver} refuses connections from {sender}",
        "problem",
        topics=("logs",),
    ),
    "connection_unanswered": Kind(
        "an attempt to connect was not answered, and its sender has given it up",
        "{receiver} does not answer {sender}, which tries to connect",
        "problem",
        topics=("network",),
    ),
    "term_change": Kind("a server went to another term", _term_change, "warning"),
    "election_begun": Kind(
        "a server asks for votes or pre-votes",
        "{candidate} asks for {pre_vote}s in term {term} ({cause:election_cause}"
        "[, {silent_seconds:seconds} after the last message of leader {leader}])",
        "warning",
        "candidacy",
    ),
    "election_ended": Kind(
        "a round of votes or pre-votes has an outcome",
        "{pre_vote:round} of {candidate} in term {term}: {outcome} ({granted} of {requests} granted{refused})",
        "warning",
    ),
    "leader": Kind("a server leads a term", "{leader} leads term {term}", "good", "leadership"),
    "leader_estimated": Kind(
        "a server seems to lead, judging by the sizes and times of TLS records",
        "{leader} seems to lead (estimated from encrypted traffic)",
        "good",
        topics=("tls",),
    ),
    "leader_ended": Kind(
        "a leader leads no longer, or fell silent", "{leader} no longer leads term {term}: {ended_by}", "problem"
    ),
    "leader_returned": Kind(
        "a leader that fell silent is heard again", "{leader} is heard again as leader of term {term}", "good"
    ),
    "follower_silent": Kind(
        "a follower has answered nothing for two seconds, though its leader goes on to send to it",
        "{follower} does not answer {leader} any more",
        "problem",
        each="silences",
        topics=("logs", "network"),
    ),
    "follower_returned": Kind(
        "a follower that was silent is heard again", "{follower} is heard again after {seconds}", "good"
    ),
    "server_missing": Kind(
        "a server has been down for two seconds, or missing in another way for four; for a hung follower whose "
        "messages are readable, `follower_silent` is emitted instead",
        _missing,
        "problem",
        topics=("logs", "network"),
    ),
    "server_back": Kind("a server that was missing is back", "{server} is back after {seconds}", "good"),
    "quorum_lost": Kind(
        "so many voters are missing that the others cannot elect a leader",
        "too few voters for a leader: {up} of {voters} can be reached, {needed} are needed",
        "problem",
        topics=("quorum",),
    ),
    "quorum_back": Kind(
        "enough voters are back to elect a leader", "enough voters for a leader again: {up} of {voters}", "good"
    ),
    "rejection": Kind(
        "a server rejected a request",
        "{by} rejected {kind:request} of {of}[ at index {rejected}] in term {term}: {reason}",
        "problem",
        "rejection",
        each="rejections",
    ),
    "catch_up_begun": Kind(
        "a follower rejects entries, and its leader searches for the last entry that both have",
        "{follower} lacks entries; {leader} looks for what both have",
        each="catch_ups",
        topics=("catch-up",),
    ),
    "catch_up_ended": Kind("the follower has all entries of its leader again", _catch_up_ended),
    "truncation": Kind(
        "a follower replaced entries of its log by those of the leader",
        "{follower} gave up {entries} from index {first_index} for those of {leader}",
        "problem",
        each="truncations",
    ),
    "snapshot_begun": Kind(
        "a leader sends a snapshot",
        "{leader} sends {follower} a snapshot[ of {bytes}] up to index {last_index}",
        "note",
        "snapshot",
    ),
    "snapshot_sent": Kind(
        "the whole snapshot was sent",
        "{leader} has sent {follower} a snapshot[ of {bytes}] up to index {last_index}[ in {seconds}]",
        "note",
    ),
    "snapshot_ended": Kind(
        "the snapshot has an outcome, such as installed",
        "snapshot[ of {bytes}] up to index {last_index} for {follower}: {outcome:snapshot_outcome}",
        "note",
    ),
    "transfer_begun": Kind(
        "a leader asks another server to take over",
        "{leader} asks {target} to take over from term {term}",
        "warning",
        each="transfers",
    ),
    "transfer_ended": Kind(
        "the transfer of leadership has an outcome",
        "transfer from {leader} to {target} {outcome}[ after {seconds}][: {reason:transfer_reason}]",
        "warning",
    ),
    "configuration": Kind(
        "a configuration is seen for the first time", "configuration at index {conf_index}[ ({change})]: {servers}"
    ),
    "configuration_committed": Kind(
        "a configuration is committed", "the configuration at index {conf_index} is committed"
    ),
    "configuration_rolled_back": Kind(
        "a configuration is void: another entry was committed at its index",
        "the configuration at index {conf_index} is rolled back: {servers}",
    ),
    "address_changed": Kind(
        "a configuration gives a server another address",
        _address_changed,
        "warning",
    ),
    "finding_begun": Kind(
        "a warning or problem of the report has become certain; it has the keys of a finding",
        "{severity}: {text} {advice}",
        "problem",
    ),
    "finding_ended": Kind("what such a finding reported is over", "resolved: {text}", "good"),
    "diagnostic": Kind(
        "packets or bytes are missing from the capture, or are not valid Raft messages",
        _diagnostic,
        "problem",
        topics=("capture",),
    ),
}
"""What `events` and `live` tell, in the order in which the documentation lists it."""
BEGINNINGS = {
    "election_ended": "election_begun",
    "follower_returned": "follower_silent",
    "server_back": "server_missing",
    "quorum_back": "quorum_lost",
    "catch_up_ended": "catch_up_begun",
    "snapshot_ended": "snapshot_begun",
    "transfer_ended": "transfer_begun",
    "configuration_committed": "configuration",
    "configuration_rolled_back": "configuration",
}
"""By the events that end something, which one began it."""
LIVE_KINDS: dict[str, Kind] = {
    "finding": Kind("the audit has found something, with the keys of `audit --json`"),
    "snapshot_progress": Kind(
        "each second, how much of a snapshot was sent: `received` of `bytes`, with `leader`, `follower` and "
        "`last_index`",
        "snapshot from {fact.leader:server} to {fact.follower:server}: {received:bytes}[ of {fact.bytes:bytes}] sent"
        "[, {bytes_per_second:bytes}/s]",
        "note",
    ),
    "late": Kind(
        "the analysis is more than two seconds behind the packets; `seconds` says how far",
        "the analysis is {late_seconds:seconds} behind the packets",
        "problem",
    ),
    "on_time": Kind("the analysis has caught up", "the analysis has caught up", "good"),
    "summary": Kind("the last line: totals, and how many packets were received and dropped on each interface"),
}
"""What `live` tells beside that: of its own work, and of facts that are not complete yet."""


class Restart(NamedTuple):
    """A server that was started anew."""

    server: ServerName


class EstimatedLeader(NamedTuple):
    """A server that seems to lead a cluster inside TLS."""

    leader: ServerName


class VoterCount(NamedTuple):
    """How many voters of a cluster can be reached."""

    voters: int
    up: int
    needed: int
    """How many make a majority."""
    missing: tuple[ServerName, ...]


class ConnectionChange(NamedTuple):
    """Something that happened to a TCP connection between two servers."""

    sender: ServerName
    """The server that opened it, or tried to."""
    receiver: ServerName
    event: PathEvent


class ClusterEvent(NamedTuple):
    """One thing that happened."""

    kind: str
    """One of `KINDS`."""
    place: Place
    """The packet that proves it; of what silence proves, the last packet before the silence."""
    fact: object
    """What it is about, as it is known when it is told: a fact of the analysis, a diagnostic, or a class above."""
    cluster: int = 0
    """Number of the cluster, in the order in which they were seen, from 0."""
