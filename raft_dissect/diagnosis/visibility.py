"""Determine which servers are visible in the capture, so that uncaptured packets are not mistaken for silence."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.thresholds import TOGETHER_NS
from raft_dissect.wire import MESSAGE_NAMES, table

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.values import Place

_FROM_LEADERS = {MESSAGE_NAMES[type_] for type_ in (table.APPEND_ENTRIES, table.INSTALL_SNAPSHOT, table.TIMEOUT_NOW)}
_RESULT = MESSAGE_NAMES[table.APPEND_ENTRIES_RESULT]


def is_seen(facts: ClusterFacts, name: ServerName) -> bool:
    """Whether the capture contains any message from a server."""
    fact = facts.server(name)
    return fact is not None and fact.first_seen is not None


def unseen_leaders(facts: ClusterFacts) -> tuple[ServerName, ...]:
    """Return the servers that followers respond to, but whose requests in that term are missing from the capture."""
    leading = {flow.sender for flow in facts.traffic if _FROM_LEADERS & flow.messages.keys()}
    answered = [flow.receiver for flow in facts.traffic if _RESULT in flow.messages and flow.receiver not in leading]
    past = {
        unseen.leader: unseen.last.time_ns - unseen.first.time_ns < TOGETHER_NS
        and is_past_term(facts, unseen.term, unseen.first)
        for unseen in facts.unseen_leaders
    }
    return tuple(name for name in dict.fromkeys((*past, *answered)) if not past.get(name))


def is_past_term(facts: ClusterFacts, term: int, place: Place, name: ServerName | None = None) -> bool:
    """Whether a server, by default any, had shown a higher term well before `place`.

    TCP keeps retransmitting the messages that a blocked connection held when the capture began.
    """
    earlier = (change for change in facts.term_changes if change.place.time_ns + TOGETHER_NS <= place.time_ns)
    return any(change.new > term and name in (None, change.server) for change in earlier)


def shows_leaders(facts: ClusterFacts) -> bool:
    """Whether a leader would be visible: the capture shows several servers, and every leader that they respond to."""
    seen = sum(server.first_seen is not None for server in facts.servers)
    return seen > 1 and not unseen_leaders(facts)
