"""The event kinds, with their definitions, message texts and severities."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Literal, NamedTuple

from raft_dissect.util.addresses import is_place
from raft_dissect.util.reprs import brief

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.cluster.facts import (
        Absence,
        AddressChange,
        CatchUp,
        ConfigurationFact,
        Election,
        Leadership,
        PathEvent,
        ServerFact,
        ServerName,
        TermChange,
    )
    from raft_dissect.values import Diagnostic, Place


class Kind(NamedTuple):
    """The description of one kind of event."""

    meaning: str
    """The definition shown by `explain` and in the manual."""
    sentence: str | Callable[[Any], str] = ""
    """The message template for `report/events/sentences.py`, or a function that returns the template for a fact.

    Empty for kinds that have their own formatter.
    """
    severity: Literal["problem", "warning", "note", "good", "routine"] = "routine"
    """Determines the colour of the line."""
    noun: str = ""
    """The noun that the `live` summary uses to count these events; empty if they are not counted."""
    each: str = ""
    """The name of the fact list that generates this event: one event per fact, at the fact's `place`.

    Empty if the event has its own detector.
    """
    topics: tuple[str, ...] = ()
    """The names of the troubleshooting topics in `diagnosis/topics.py` that `explain` prints for this kind."""


def _server(fact: ServerFact) -> str:
    is_located = fact.id is not None and any(map(is_place, fact.addresses))
    return "{name:server} " + ("is at {addresses}" if is_located else "first seen")


def _address_changed(fact: AddressChange) -> str:
    old = " from {old}" if is_place(fact.old) else ""
    new = " to {new}" if is_place(fact.new) else " to LXD's placeholder"
    return "the address of {server} changed" + old + new + " at index {conf_index}"


def _configuration(fact: ConfigurationFact) -> str:
    return "earlier " * fact.is_replayed + "configuration at index {conf_index}[ ({change})]: {servers}"


def _term_change(fact: TermChange) -> str:
    if fact.old is None:
        return "{server} is in term {new}"
    return "{server} moved from term {old} to {new}: {cause:term_cause}"


def _election_ended(fact: Election) -> str:
    outcome = {
        "won": "{candidate} won the {pre_vote:round} for term {term}",
        "lost": "{candidate} lost the {pre_vote:round} for term {term}",
        "split": "{candidate} lost the {pre_vote:round} for term {term} in a split vote",
        "abandoned": "{candidate} abandoned the {pre_vote:round} for term {term}",
        "unknown": "{candidate} ran in the {pre_vote:round} for term {term}, with an unknown result",
    }[fact.outcome]
    return outcome + ("; {granted} voted for it" if fact.granted else "") + "{refused}"


def _leader_ended(fact: Leadership) -> str:
    """A silence or a closed connection does not prove that the server lost its leadership elsewhere in the cluster."""
    if fact.ended_by in ("new_leader", "step_down"):
        return "{leader} is no longer leader in term {term}: {ended_by}"
    what = "lost its connections" if fact.ended_by == "connection_lost" else "went silent"
    return "{leader}, leader of term {term}, " + what


def _catch_up_ended(fact: CatchUp) -> str:
    method = "by snapshot" if fact.snapshot else "{rejections}"
    took = "[ after {seconds}]"
    return "{follower} caught up with {leader}" + took + " ([{behind:entries} behind, ]" + method + ")"


def _missing(fact: Absence) -> str:
    if fact.evidence == "host":
        return "{server} is not running" if fact.kind == "down" else "{server} is paused"
    if fact.evidence == "probe":
        return "{server} refuses connections" if fact.kind == "down" else "{server} does not respond to probes"
    return {
        "down": "{server} is down: host reachable, process not running",
        "gone": "{server} is unreachable: its host sends no TCP ACKs",
        "hung": "{server} is hung: its host sends TCP ACKs, but the process does not respond",
        "cut_off": "{server} is cut off: it is running, but a link that it needs is blocked",
        "unresponsive": "{server} is unresponsive",
    }[fact.kind]


def _diagnostic(fact: Diagnostic) -> str:
    amount = "" if fact.kind == "dropped" else "[{size:bytes}, ]"  # the size of `dropped` is packets, not bytes
    return "{kind}: " + amount + "{detail}[, {stream}]"


KINDS: dict[str, Kind] = {
    "server": Kind("a server is seen for the first time, or its id becomes known", _server),
    "restart": Kind("a server restarted", "{server} restarted", "problem", "restart", topics=("logs",)),
    "connection_opened": Kind("a server opened a connection to another", "{sender} connected to {receiver}"),
    "connection_closed": Kind(
        "a connection between two servers was closed", "connection from {sender} to {receiver} closed"
    ),
    "connection_reset": Kind(
        "a connection between two servers was reset", "connection from {sender} to {receiver} reset", "problem"
    ),
    "connection_refused": Kind(
        "a server refused a connection from another",
        "{receiver} refuses connections from {sender}",
        "problem",
        topics=("logs",),
    ),
    "connection_unanswered": Kind(
        "a connection attempt got neither a SYN-ACK nor a reset",
        "connection attempt from {sender} to {receiver} got no TCP response",
        "problem",
        topics=("network",),
    ),
    "term_change": Kind("a server's term changed", _term_change, "warning"),
    "election_begun": Kind(
        "a candidate requests votes or pre-votes",
        "{candidate} requests {pre_vote}s in term {term} ({cause:election_cause}"
        "[, {silent_seconds:seconds} after the last message from leader {leader:name}])",
        "warning",
        "candidacy",
    ),
    "election_ended": Kind(
        "an election or pre-vote round ended",
        _election_ended,
        "warning",
    ),
    "leader": Kind("a server acts as leader of a term", "{leader} is leader in term {term}", "good", "leadership"),
    "leader_estimated": Kind(
        "the sizes and timing of TLS records suggest a leader",
        "{leader} is probably leader (estimated from encrypted traffic)",
        "good",
        topics=("tls",),
    ),
    "leader_ended": Kind(
        "a leader stepped down, was replaced or went silent",
        _leader_ended,
        "problem",
    ),
    "leader_returned": Kind("a silent leader resumed sending", "{leader} resumed as leader in term {term}", "good"),
    "follower_silent": Kind(
        "a follower has not responded to its leader for two seconds",
        "{follower} stopped responding to {leader}",
        "problem",
        each="silences",
        topics=("logs", "network"),
    ),
    "follower_returned": Kind("a silent follower responds again", "{follower} responds again after {seconds}", "good"),
    "server_missing": Kind(
        "a server has been down for two seconds (ten if it was never seen alive), unreachable for seven, or otherwise "
        "missing for four, and longer with slow timers; a leader that hung for two seconds and was replaced is "
        "reported when it resumes, and a `cut_off` that shows only afterwards seven seconds later; in readable "
        "traffic, a hung follower is `follower_silent` instead",
        _missing,
        "problem",
        topics=("logs", "network"),
    ),
    "server_back": Kind(
        "a missing server is back; after `cut_off` or `unresponsive`, for at least two election timeouts",
        "{server} is back after {seconds}",
        "good",
    ),
    "quorum_lost": Kind(
        "too few voters are reachable to elect a leader",
        "quorum lost: {up}/{voters} voters reachable, {needed} needed",
        "problem",
        topics=("quorum",),
    ),
    "quorum_back": Kind(
        "enough voters are back to elect a leader", "quorum restored: {up}/{voters} voters reachable", "good"
    ),
    "rejection": Kind(
        "a server rejected a request",
        "{by} rejected {kind:request} from {of}[ at index {rejected}] in term {term}: {reason}",
        "problem",
        "rejection",
        each="rejections",
    ),
    "catch_up_begun": Kind(
        "a follower rejected entries, so the leader probes for the last matching index",
        "{follower} is behind; leader {leader:name} is probing for the last matching index",
        each="catch_ups",
        topics=("catch-up",),
    ),
    "catch_up_ended": Kind("the follower caught up", _catch_up_ended),
    "truncation": Kind(
        "the leader overwrote entries in a follower's log",
        "{follower} truncated {entries} from index {first_index}, overwritten by {leader}",
        "problem",
        each="truncations",
    ),
    "snapshot_begun": Kind(
        "a leader started sending a snapshot",
        "{leader} is sending a snapshot[ of {bytes}] up to index {last_index} to {follower}",
        "note",
        "snapshot",
    ),
    "snapshot_sent": Kind(
        "the whole snapshot was sent",
        "{leader} sent a snapshot[ of {bytes}] up to index {last_index} to {follower}[ in {seconds}]",
        "note",
    ),
    "snapshot_ended": Kind(
        "the snapshot was installed, or failed",
        "snapshot[ of {bytes}] up to index {last_index} for {follower}: {outcome:snapshot_outcome}",
        "note",
    ),
    "transfer_begun": Kind(
        "a leadership transfer started",
        "{leader} started a leadership transfer to {target} in term {term}",
        "warning",
        each="transfers",
    ),
    "transfer_ended": Kind(
        "a leadership transfer ended",
        "leadership transfer from {leader} to {target} {outcome}[ after {seconds}][: {reason:transfer_reason}]",
        "warning",
    ),
    "configuration": Kind("a configuration is seen for the first time", _configuration),
    "configuration_committed": Kind("a configuration is committed", "configuration at index {conf_index} committed"),
    "configuration_rolled_back": Kind(
        "a configuration was rolled back: another entry was committed at its index",
        "configuration at index {conf_index} rolled back: {servers}",
    ),
    "address_changed": Kind(
        "a configuration changed a server's address",
        _address_changed,
        "warning",
    ),
    "finding_begun": Kind(
        "a finding with severity warning or problem was detected; the event has the same keys as a report's finding",
        "{severity}: {text} {advice}",
        "problem",
    ),
    "finding_ended": Kind(
        "a warning or problem was resolved, unless `may_continue` is true; `superseded_by` names its replacement",
        "resolved: {text}",
        "good",
    ),
    "diagnostic": Kind(
        "packets or bytes are missing from the capture, or are not valid Raft messages",
        _diagnostic,
        "problem",
        topics=("capture",),
    ),
}
"""The event kinds that the `events` and `live` commands emit, in the order in which the manual lists them."""
SUPERSEDED = Kind("a `finding_ended` with `superseded_by`", "superseded: {text}", "note")
LAST_SEEN = Kind("a `finding_ended` whose fault may continue", "last seen: {text}", "note")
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
"""Maps each event kind that ends a condition to the kind that starts the condition."""
LIVE_KINDS: dict[str, Kind] = {
    "finding": Kind("an audit finding, with the keys of `audit --json`"),
    "snapshot_progress": Kind(
        "snapshot progress, once a second: `received` of `bytes`, with `leader`, `follower` and `last_index`",
        "snapshot from {fact.leader:server} to {fact.follower:server}: {received:bytes}[ of {fact.bytes:bytes}] sent"
        "[, {bytes_per_second:bytes}/s]",
        "note",
    ),
    "late": Kind(
        "the analysis is more than two seconds behind the capture; `seconds` gives the delay",
        "the analysis is {late_seconds:seconds} behind the capture",
        "problem",
    ),
    "on_time": Kind("the analysis has caught up", "the analysis has caught up", "good"),
    "summary": Kind("the last line: totals, and received and dropped packets per interface"),
}
"""The event kinds that only `live` emits: its own status, and the progress of operations that are still running."""


class Restart(NamedTuple):
    """A server restarted."""

    server: ServerName


class EstimatedLeader(NamedTuple):
    """The probable leader of an encrypted cluster."""

    leader: ServerName


class VoterCount(NamedTuple):
    """The number of reachable voters in a cluster."""

    voters: int
    up: int
    needed: int
    """The quorum size."""
    missing: tuple[ServerName, ...]


class ConnectionChange(NamedTuple):
    """A TCP connection between two servers was opened, closed, reset, refused or timed out."""

    sender: ServerName
    """The server that opened the connection, or tried to open it."""
    receiver: ServerName
    event: PathEvent


class ClusterEvent(NamedTuple):
    """One event in a cluster."""

    kind: str
    """One of `KINDS`."""
    place: Place
    """The packet that shows the event. If the event is a silence, this is the last packet before the silence."""
    fact: object
    """What the event is about, as known when it is emitted: a fact, a finding, a diagnostic or a type defined here."""
    cluster: int = 0
    """The zero-based index of the cluster, in order of appearance."""
    superseded_by: str | None = None
    """For `finding_ended`: the kind of the finding that explains the fault better, if there is one."""

    @property
    def may_continue(self) -> bool:
        """Whether this is a `finding_ended` without evidence that the fault is over."""
        return self.kind == "finding_ended" and getattr(self.fact, "may_continue", False)

    def __repr__(self) -> str:
        return brief(self, "kind", "cluster", frame=self.place.frame, fact=self.fact)
