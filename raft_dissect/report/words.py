"""Display text for the enum values of facts, and phrases that several outputs share."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.values import STREAM_KINDS

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from raft_dissect.cluster.facts import Absence
    from raft_dissect.results.model import CaptureFacts
    from raft_dissect.values import Diagnostic


TERM_CAUSES: dict[str, str] = {
    "election": "started an election",
    "vote_request": "received a vote request",
    "append_entries": "received AppendEntries",
    "result": "higher term in a response",
    "snapshot": "received a snapshot",
    "restart": "restarted",
    "unknown": "unknown",
}
ELECTION_CAUSES: dict[str, str] = {
    "heartbeats_absent": "no heartbeats",
    "transfer": "transfer",
    "start": "no leader yet",
    "connection_lost": "leader lost",
    "unknown": "unknown",
}
REASONS: dict[str, str] = {
    "log_behind": "log is behind",
    "has_leader": "has a leader",
    "already_voted": "already voted",
    "stale_term": "stale term",
    "not_a_voter": "not a voter",
    "busy": "busy",
    "no_such_entry": "missing entry",
    "term_mismatch": "term mismatch",
    "write_failed": "write failed",
    "unknown": "unknown",
}
REJECTIONS: dict[str, str] = {
    "append_entries": "entries",
    "request_vote": "vote",
    "pre_vote": "pre-vote",
    "install_snapshot": "snapshot",
}
TRANSFER_REASONS: dict[str, str] = {
    "log_behind": "log is behind",
    "not_a_voter": "not a voter",
    "stale_term": "stale term",
    "connection_lost": "connection lost",
    "refused": "refused",
    "other_leader": "another server won",
    "old_leader_went_on": "old leader continued",
    "unknown": "unknown",
}
LEADER_ENDS: dict[str, str] = {
    "new_leader": "new leader",
    "step_down": "stepped down",
    "connection_lost": "connections closed",
    "capture_end": "still leader",
    "unknown": "went silent",
}
LEADERLESS_CAUSES: dict[str, str] = {
    "start": "no leader yet",
    "heartbeats_absent": "leader went silent",
    "connection_lost": "connections closed",
    "transfer": "transfer",
    "step_down": "leader stepped down",
    "unknown": "unknown",
}
LEADERLESS_ENDS: dict[str, str] = {
    "elected": "election",
    "returned": "leader's return",
    "capture_end": "end of capture",
}
LEADER_UNKNOWN: dict[str, str] = {
    "one_sender": "the capture has only one server's messages",
    "unseen_leader": "followers respond to a leader that is not in the capture",
    "begun_midway": "the capture shows neither heartbeats nor an election",
    "one_place": "the capture is from one server, which may be cut off from the leader",
    "voter_has_leader": "a voter reports a leader, whose heartbeats are not in the capture",
    "unreadable": "the last leader's messages could not be decoded",
    "dropped": "the capture dropped packets",
    "one_way": "the capture lacks one direction of the connections",
}
_ABSENCES: dict[str, str] = {
    "down": "down: process not running",
    "gone": "unreachable: no TCP ACKs",
    "hung": "hung: TCP ACKs, no response",
    "cut_off": "cut off from the leader",
    "unresponsive": "unresponsive",
}
LINK_FAULTS: dict[str, str] = {
    "rejected": "rejected by a firewall",
    "filtered": "connection attempts dropped",
    "blocked": "blocked",
    "mtu": "large packets lost",
    "loss": "packet loss",
    "forgotten": "established connections dropped",
}
UNREACHED: dict[str, str] = {
    "refused": "refused",
    "unanswered": "no response",
    "unacknowledged": "no TCP ACK",
    "untaken": "zero window",
    "unresolved": "no ARP reply",
    "unreachable": "unreachable (ICMP)",
    "rejected": "firewall (ICMP)",
    "too_big": "too large (ICMP)",
}
BURSTS: dict[str, str] = {"appends": "appends", "snapshot": "snapshot or catch-up"}
COMMITTED: dict[bool | None, str] = {True: "yes", False: "rolled back", None: "unknown"}
SNAPSHOT_OUTCOMES: dict[str, str] = {
    "installed": "installed",
    "already_had": "not needed",
    "refused": "refused",
    "cut": "interrupted",
    "unanswered": "no response",
    "in_progress": "in progress",
    "unknown": "unknown",
}
SKIPPED: dict[str, str] = {
    "ethertype 0x0806": "ARP",
    "ethertype 0x88cc": "LLDP",
    "ethertype 0x88be": "ERSPAN",
    "ethertype 0x22eb": "ERSPAN",
    "IP fragment": "IP fragments of incomplete packets",
    "overlapping IP fragment": "overlapping IP fragments",
    "broken IP fragment": "broken IP fragments",
    "IP protocol 1": "ICMP",
    "IP protocol 2": "IGMP",
    "IP protocol 17": "UDP",
    "IP protocol 58": "ICMPv6",
}
_MAX_PORTS = 3


def roles(by_role: Mapping[str | int, Sequence[str]]) -> str:
    """List the names of servers by role, as in "voters 1, 2; spare 3". An undefined role is shown as its number."""
    return "; ".join(
        f"{role}{'s' * (len(names) > 1)} {', '.join(names)}"
        if isinstance(role, str)
        else f"role {role}: {', '.join(names)}"
        for role, names in by_role.items()
    )


def other_connections(kinds: Mapping[str, int], tls_ports: Sequence[int] = (), label: str = "other connections") -> str:
    """Return a clause that gives the number of non-Raft connections, with advice if some of them carry TLS.

    `tls_ports` are the destination ports of TLS connections, most frequent first.
    """
    others = [f"{count:,} with {STREAM_KINDS[kind]}" for kind, count in sorted(kinds.items()) if kind != "raft"]
    text = f"; {label}: {', '.join(others)}" if others else ""
    if tls_ports and kinds.get("tls"):
        text += f"; {about_tls(tls_ports)}"
    return text


def losses(facts: CaptureFacts) -> tuple[dict[str, int], list[Diagnostic]]:
    """Return the counts and the examples of the diagnostics, except for other protocols on a Raft port.

    Such connections are normal, because LXD serves its API on that port. They are counted with the other connections.
    """
    counts = {kind: count for kind, count in facts.diagnosed.items() if kind != "not_raft"}
    return counts, [diagnostic for diagnostic in facts.diagnostics if diagnostic.kind != "not_raft"]


def about_wrappers(wrappers: Sequence[str]) -> str:
    """Return a clause that recommends tshark for unsupported encapsulations; empty if there are none."""
    return f"; install tshark and use --via-tshark to unwrap {' and '.join(wrappers)}" if wrappers else ""


def about_tls(ports: Sequence[int]) -> str:
    """Return a sentence that names the TLS ports, and says how to read their traffic."""
    named = ", ".join(map(str, ports[:_MAX_PORTS])) + (" and others" if len(ports) > _MAX_PORTS else "")
    where = f"port {named} carries" if len(ports) == 1 else f"ports {named} carry" if ports else "the traffic is"
    return (
        f"{where} TLS: to read it, run `sudo raft-dissect live --process auto` on a server, or pass --tls-keys FILE "
        "(see `raft-dissect explain tls`)"
    )


def absence_state(absence: Absence) -> str:
    """Describe a missing server. A firewall can close all connections too, so that alone proves no exit."""
    if absence.vanished is not None:
        return "stopped, then unreachable"
    is_closed = (absence.kind, absence.evidence) == ("down", "closed")
    return "closed all its connections" if is_closed else _ABSENCES[absence.kind]
