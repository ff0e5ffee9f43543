"""How facts are said to a person: the words for reasons and outcomes, short names of servers, sizes, durations."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.values import STREAM_KINDS

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence


TERM_CAUSES: dict[str, str] = {
    "election": "started an election",
    "vote_request": "was asked for a vote",
    "append_entries": "heard from the leader",
    "result": "was told by another server",
    "snapshot": "was sent a snapshot",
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
    "already_voted": "voted already",
    "stale_term": "old term",
    "not_a_voter": "no voter",
    "busy": "busy",
    "no_such_entry": "no such entry",
    "term_mismatch": "other term",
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
    "not_a_voter": "no voter",
    "stale_term": "old term",
    "connection_lost": "connection lost",
    "refused": "refused",
    "other_leader": "another leads",
    "old_leader_went_on": "old leader went on",
    "unknown": "unknown",
}
LEADER_ENDS: dict[str, str] = {
    "new_leader": "new leader",
    "step_down": "stepped down",
    "connection_lost": "connections closed",
    "capture_end": "still leads",
    "unknown": "fell silent",
}
LEADERLESS_CAUSES: dict[str, str] = {
    "start": "no leader yet",
    "heartbeats_absent": "leader fell silent",
    "connection_lost": "connections closed",
    "transfer": "transfer",
    "step_down": "leader stepped down",
    "unknown": "unknown",
}
LEADERLESS_ENDS: dict[str, str] = {
    "elected": "an election",
    "returned": "its return",
    "capture_end": "end of capture",
}
LEADER_UNKNOWN: dict[str, str] = {
    "one_sender": "one server alone sent what is in it",
    "unseen_leader": "a leader that was answered is not in it",
    "begun_midway": "somebody may have led before it began",
    "one_place": "all packets are with one server, which may have missed a leader",
    "voter_has_leader": "a voter says that it has a leader",
    "dropped": "the capture dropped packets",
    "unreadable": "what the last leader sent could not be read",
}
ABSENCES: dict[str, str] = {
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
    "unanswered": "no answer",
    "unacknowledged": "no acknowledgement",
    "untaken": "nothing taken",
    "unresolved": "no such machine (ARP)",
    "unreachable": "no way there (ICMP)",
    "rejected": "firewall (ICMP)",
    "too_big": "too large (ICMP)",
}
BURSTS: dict[str, str] = {"appends": "appends", "snapshot": "snapshot or catch-up"}
COMMITTED: dict[bool | None, str] = {True: "yes", False: "rolled back", None: "not known"}
SNAPSHOT_OUTCOMES: dict[str, str] = {
    "installed": "installed",
    "already_had": "had it",
    "refused": "refused",
    "cut": "cut off",
    "unanswered": "no answer",
    "in_progress": "in progress",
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
_MOST_PORTS = 3


def other_connections(kinds: Mapping[str, int], tls_ports: Sequence[int] = ()) -> str:
    """What else connections carry, as the end of a sentence; with TLS, what can be done about it.

    `tls_ports` are those that connections with TLS go to, most of them first.
    """
    others = [f"{count:,} with {STREAM_KINDS[kind]}" for kind, count in sorted(kinds.items()) if kind != "raft"]
    text = f"; other connections: {', '.join(others)}" if others else ""
    if tls_ports and kinds.get("tls"):
        text += f"; {about_tls(tls_ports)}"
    return text


def about_wrappers(wrappers: Sequence[str]) -> str:
    """What to do about packets that are wrapped in something that tshark may unwrap, as the end of a sentence."""
    return f"; with tshark installed, --via-tshark reads what is inside {' and '.join(wrappers)}" if wrappers else ""


def about_tls(ports: Sequence[int]) -> str:
    """That there is TLS, on ports if they are known, and what opens it."""
    named = ", ".join(map(str, ports[:_MOST_PORTS])) + (" and others" if len(ports) > _MOST_PORTS else "")
    where = "TLS is" if not ports else f"port {named} carries TLS," if len(ports) == 1 else f"ports {named} carry TLS,"
    return (
        f"{where} to be read with --tls-keys FILE and a key log, or without one inside a server of LXD or another "
        "program around dqlite, with live --process auto (see raft-dissect explain tls)"
    )
