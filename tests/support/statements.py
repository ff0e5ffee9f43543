"""What `report` and `health` state about a capture, in a form that can be compared with another capture's."""

from __future__ import annotations

import json
import re
from collections import Counter
from datetime import datetime
from functools import cached_property
from typing import TYPE_CHECKING, Any, NamedTuple

from tests.support.drive.command import run

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence
    from pathlib import Path

Json = dict[str, Any]
Server = frozenset[str]
"""The id and the hosts of a server, as far as a report knows them. Two captures may know different ones."""

_BLOCKED = {"firewall", "partition", "lost_one_way", "connections_dropped", "large_packets_lost"}
_READDRESSED = {"server_moved", "address_conflict", "own_address"}
_ABSENCES = {"server_down", "server_gone", "server_hung", "server_unresponsive"}
_RESTARTED = {"server_restarted", "restart_loop"}
_CATCHING_UP = {"lagging_follower", "slow_catch_up", "repeated_snapshots", "snapshot_too_large", "write_failed"}
_REFINED_BY = {
    "server_gone": _BLOCKED | _READDRESSED,
    "lost_one_way": _BLOCKED,
    "firewall": {"connections_dropped"},
    "server_down": _RESTARTED,
    "server_restarted": {"restart_loop"},
    "connections_lost": _RESTARTED | {"server_down", "address_conflict", "connections_dropped"},
    "silent_follower": {"server_stalls", "blocking_statement"},
    "peers_down": {"no_leader", "no_quorum"},
    "no_election": {"no_leader"},
    "no_leader": {"no_quorum"},
    "no_quorum": {"no_leader"},
    "lagging_follower": _CATCHING_UP,
    "slow_catch_up": _CATCHING_UP,
    "outbound_rejected": {"source_lost"},
    "long_wait": {"blocking_statement", "locked_database", "stale_clients"},
}
"""For each kind of finding, the kinds that state the same and more."""
_SYMPTOMS = {
    "server_unresponsive",
    "failed_connections",
    "broken_connections",
    "vain_candidate",
    "handshakes_stalled",
    "handshakes_closed",
    "leader_silent",
    "inbound_failed",
    "probe_failed",
    "member_offline",
}
"""Kinds that claim no cause, so that any warning about the same server refines them."""
_OF_CLUSTER = {
    "no_leader",
    "no_quorum",
    "peers_down",
    "election_storm",
    "restless_leadership",
    "slow_disks",
    "writes_failing",
}
"""Kinds whose servers are a set without order. In the others, the first server is the subject."""
_EDGE_SECONDS = 1
"""A period begins and ends with a packet, so its edges differ by up to a heartbeat interval."""


class Finding(NamedTuple):
    kind: str
    severity: str
    servers: tuple[Server, ...]
    text: str

    def is_supported_by(self, others: Sequence[Finding]) -> bool:
        """`peers_down` names the observer and its missing peers, so an absence or a blocked link of each refines it."""
        alarms = (other for other in others if other.severity != "note")
        absent = [other.servers[0] for other in alarms if other.kind in (*_ABSENCES, "firewall", "partition")]
        peers = self.servers[1:] if self.kind == "peers_down" else ()
        is_itemized = bool(peers) and all(any(_is_same(peer, server) for server in absent) for peer in peers)
        return is_itemized or any(map(self.is_refined_by, others))

    def is_refined_by(self, other: Finding) -> bool:
        is_stronger = other.kind in _REFINED_BY.get(self.kind, ())
        is_stronger |= other.kind == "partition" and "a firewall or a partition" in self.text
        is_stronger |= (self.kind, other.kind) == ("server_gone", "server_down") and "been unreachable" in other.text
        names_rule = other.kind == "inbound_failed" and "on its host drops the packets" in other.text
        is_stronger |= names_rule and self.kind in ("firewall", "lost_one_way", "outbound_rejected")
        is_cause = self.kind in _SYMPTOMS and (other.severity != "note" or other.kind in _RESTARTED)
        if not (other.kind == self.kind or is_stronger or is_cause):
            return False
        if self.kind in _OF_CLUSTER or not self.servers:
            return True
        is_on_link = self.kind == "retransmissions" and len(self.servers) == 2  # either end may come first
        if is_on_link and all(any(_is_same(end, server) for server in other.servers) for end in self.servers):
            return True
        has_any_order = is_cause or bool({self.kind, other.kind} & (_BLOCKED | _READDRESSED))
        return any(_is_same(self.servers[0], server) for server in other.servers[: None if has_any_order else 1])

    def __str__(self) -> str:
        return f"{self.kind} of {', '.join(map(_label, self.servers)) or 'the cluster'}"


class Period(NamedTuple):
    begin: float
    end: float
    leader: Server | None


class Statements:
    def __init__(self, capture: Path, *options: str) -> None:
        self._arguments = ("--json", *options, str(capture))
        report = json.loads(run("report", *self._arguments).out or "{}")
        clusters = report.get("clusters") or report.get("estimated") or []
        self._servers = {
            str(name): _aliases(server)
            for cluster in clusters
            for server in cluster["servers"]
            for name in (server["name"], server["id"])
        }
        self.ids = {server["id"] for cluster in clusters for server in cluster["servers"]} - {None}
        self.findings = [
            Finding(finding["kind"], finding["severity"], tuple(map(self._server, finding["servers"])), finding["text"])
            for finding in report.get("findings", [])
        ]
        self.periods = [
            Period(_seconds(item["from"]), _seconds(item["to"]), self._server(item["leader"]) if leads else None)
            for cluster in clusters
            for key, leads in (("leaders", True), ("unseen_leaders", True), ("leaderless", False))
            for item in cluster.get(key, [])
        ]

    @cached_property
    def health(self) -> Json:
        return json.loads(run("health", *self._arguments).out or "{}")

    def unsupported_by(self, other: Statements) -> Iterator[str]:
        """Yield the warnings and the leaders that another report neither repeats nor refines."""
        for finding in self.findings:
            if finding.severity != "note" and not finding.is_supported_by(other.findings):
                yield f"{finding}, against {'; '.join(map(str, other.findings)) or 'no finding'}"
        for period in self.periods:
            if period.end - period.begin > 2 * _EDGE_SECONDS and not other._covers(period):
                state = "no leader" if period.leader is None else f"leader {_label(period.leader)}"
                yield f"{state} for {period.end - period.begin:.1f} s from {period.begin:.1f}"

    @property
    def state(self) -> str:
        return self.health.get("state", "unknown")

    def misses_only_non_voters_of(self, other: Statements) -> bool:
        """Whether this capture lacks the roles, and another has each of its missing servers as a missing non-voter."""
        missing = [self._server(absence["server"]) for absence in self.health.get("missing", ())]
        rows = (row for row in other.health.get("members", ()) if row["role"] in ("standby", "spare"))
        absent = [other._server(row["server"]) for row in rows if row["state"] not in ("follower", "unknown")]
        is_excused = all(any(_is_same(server, non_voter) for non_voter in absent) for server in missing)
        return bool(missing) and not self.health["voters_known"] and is_excused

    def outline(self, rename: Callable[[str], str] = str) -> Counter[object]:
        """The findings, the periods and the health, without whatever order follows from the servers' names."""

        def named(server: Server | None) -> tuple[str, ...]:
            return tuple(sorted(map(rename, server or ())))

        items: list[object] = [(period.begin, period.end, named(period.leader)) for period in self.periods]
        for kind, severity, servers, _ in self.findings:
            has_subject = severity != "note" and kind not in _OF_CLUSTER | _BLOCKED
            items.append((kind, severity, *map(named, servers[:has_subject]), tuple(sorted(map(named, servers)))))
        for health in self.health.get("clusters", [self.health] if self.health else []):
            items += [(key, health[key]) for key in ("state", "may_fail", "writes_succeed")]
            items += [("leader", named(self._server(health["leader"])))] if health["leader"] else []
            items += [("up", named(self._server(name))) for name in health["up"]]
            items += [(absence["kind"], named(self._server(absence["server"]))) for absence in health["missing"]]
        return Counter(items)

    def _covers(self, period: Period) -> bool:
        """Whether the middle of a period is in a period with the same leader, or also without one."""
        middle = (period.begin + period.end) / 2
        return any(
            own.begin - _EDGE_SECONDS <= middle <= own.end + _EDGE_SECONDS
            and (_is_same(own.leader, period.leader) if own.leader and period.leader else own.leader == period.leader)
            for own in self.periods
        )

    def _server(self, name: object) -> Server:
        return self._servers.get(str(name)) or frozenset({_host(str(name))})


def _aliases(server: Json) -> Server:
    names = (server["id"], server["name"], server["host"], *server["addresses"])
    return frozenset(_host(str(name)) for name in names if name is not None)


def _host(address: str) -> str:
    match = re.fullmatch(r"\[(.*)\]:\d+|([^:]*):\d+", address)
    return address if match is None else match[1] or match[2]


def _is_same(one: Server, other: Server) -> bool:
    """Ids decide if both have one, because several servers can share a host."""
    ids = [{name for name in server if name.isdigit()} for server in (one, other)]
    return bool(ids[0] & ids[1] if all(ids) else one & other)


def _label(server: Server) -> str:
    return min(server, key=lambda name: (name.isdigit(), name))


def _seconds(time: str) -> float:
    return datetime.fromisoformat(f"{time[:26]}+00:00").timestamp()
