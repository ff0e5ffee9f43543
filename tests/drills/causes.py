"""Which kinds of findings name each fault, and which others are still true of its victim."""

from __future__ import annotations

from typing import NamedTuple

from tests.drills.situations import SITUATIONS


class Cause(NamedTuple):
    naming: frozenset[str]
    """Kinds that name the fault."""
    symptoms: frozenset[str]
    """Kinds that are true of the victim, but do not name the fault."""
    words: str | None
    """A `no_leader` or `peers_down` finding names the fault if its sentence matches this."""


def _cause(naming: str, symptoms: str, words: str | None = None) -> Cause:
    return Cause(frozenset(naming.split()), frozenset({*symptoms.split(), "server_unresponsive"}), words)


_DOWN = r"\bdown\b|refus|closed|not running"
_CUT = r"cut|parted|partition|off the network|acknowledg|unreachable|firewall"
_UNREACHABLE = "server_gone partition firewall lost_one_way"
_BASIC = {
    "kill": _cause("server_down", "silent_follower process_exited", _DOWN),
    "stop": _cause("server_down", "silent_follower process_exited", _DOWN),
    "restart": _cause("server_down server_restarted", "silent_follower process_exited", _DOWN),
    "crashloop": _cause("restart_loop", "server_down server_restarted silent_follower process_exited"),
    "hang": _cause("server_hung silent_follower", "", r"process|h[au]ng|stood still"),
    "unplug": _cause("server_gone partition", "retransmissions", r"gone|off the network|acknowledg|unreachable"),
    "partition": _cause(_UNREACHABLE, "retransmissions", _CUT),
    "blackhole": _cause(_UNREACHABLE, "retransmissions", _CUT),
    "drop": _cause("firewall lost_one_way partition", "silent_follower retransmissions"),
    "reject": _cause("firewall", "lost_one_way partition silent_follower retransmissions"),
    "mtu": _cause("large_packets_lost", "silent_follower retransmissions"),
    "loss": _cause("retransmissions", "silent_follower"),
}
CAUSES = _BASIC | {
    name: Cause(frozenset(situation.naming.split()), frozenset(situation.symptoms.split()), situation.words)
    for name, situation in SITUATIONS.items()
}

EXITS = frozenset({"kill", "stop", "restart", "crashloop", *(name for name, cls in SITUATIONS.items() if cls.exits)})
"""Faults in which the process exits."""
NETWORK = (frozenset(_BASIC) - EXITS - {"hang"}) | {name for name, cls in SITUATIONS.items() if cls.is_on_link}
"""Faults that look the same from both ends of a link, so that the victim may suspect its peers."""

LINK_KINDS = frozenset({"firewall", "partition", "lost_one_way", "large_packets_lost", "retransmissions"})
"""Findings about a link, in which any server may be the victim. In other findings, the victim must come first."""
CAUSE_KINDS = frozenset(
    {"server_moved", "two_hosts", "own_address"}.union(*(cause.naming | cause.symptoms for cause in _BASIC.values()))
)
"""Findings that attribute a cause to a server or a link."""
NO_QUORUM_KINDS = frozenset({"no_leader", "no_quorum", "no_election", "peers_down"})
ELECTION_KINDS = NO_QUORUM_KINDS | {"election_storm", "vain_candidate", "restless_leadership", "failed_transfer"}
"""Findings that may describe healthy servers while the cluster lacks a steady leader."""
CONSEQUENCE_KINDS = frozenset({"stale_clients", "writes_failing"})
"""Findings that are true wherever the clients did wait or fail."""
CLIENT_KINDS = CONSEQUENCE_KINDS | {"long_wait", "locked_database"}
SITUATION_KINDS = frozenset({"handshakes_aborted", "connection_pileup", "blocking_statement", "write_failed"})
"""Causes that only a situation has, so that they are false as the root cause of any other fault."""

UNRESPONSIVE = Cause(
    frozenset({"server_unresponsive", "silent_follower"}),
    frozenset(),
    r"unresponsive|respond|no response|silent|silence",
)
"""The kinds that name a fault if the capture cannot show whether the process or the network failed."""
NEED_THE_WIRE = frozenset({"server_hung", "server_gone", "firewall"})
"""Claims about TCP acknowledgements, ARP or ICMP, which `--process` alone does not see."""

FROM_HOSTS = {
    "not_running": EXITS,
    "process_stalled": {"hang", "starved"},
    "address_missing": {"address-changed", "virtual-address"},
    "no_route": {"unplug", "blackhole", "stale-clients"},
    "inbound_failed": {"drop", "reject", "partition", "listener-closed"},
    "mtu_black_hole": {"mtu"},
    "out_of_files": {"out-of-files"},
    "storage_unwritable": {"disk-full", "disk-read-only", "leader-disk-full"},
    "not_a_member": {"reinstalled", "removed"},
    "certificate_foreign": {"cert-untrusted", "cert-expired", "cert-not-yet-valid"},
    "certificate_invalid": {"cert-expired", "cert-not-yet-valid", "certs-expired", "certs-not-yet-valid"},
    "probe_failed": CAUSES.keys(),
}
"""For the findings of a live `health`: one of the servers involved must have had one of these faults."""

ABSENCE_KINDS = {
    "down": "server_down",
    "gone": "server_gone",
    "hung": "server_hung",
    "cut_off": "partition",
    "unresponsive": "server_unresponsive",
}
"""The finding that corresponds to each `kind` of a missing server in `health` and `events`."""
