"""The servers that --server names, where whole facts are chosen and not messages."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from raft_dissect.cluster.subjects import is_about
from raft_dissect.util.addresses import split
from raft_dissect.values.selection import is_called, spelled

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterable

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.cluster.facts import ServerName
    from raft_dissect.report import Report

_CONTEXT = ("leaders", "leaderless", "leader_unknown", "configurations")
"""Facts that say how the cluster was, whoever is looked at."""


class Meant:
    """Knows a server by all that it is called."""

    def __init__(self, options: argparse.Namespace) -> None:
        called = {name: server for server, name in options.name}
        self._wanted = [called.get(name, name) for name in options.server]
        self._names: dict[ServerName, set[str]] = {}

    def __bool__(self) -> bool:
        """Whether any were named."""
        return bool(self._wanted)

    def learn(self, name: ServerName, addresses: Iterable[str]) -> None:
        """Know where a server is."""
        hosts = (part for address in addresses for part in (address, split(address)[0]))
        self._names.setdefault(name, {spelled(str(name))}).update(map(spelled, hosts))

    def __call__(self, name: ServerName) -> bool:
        """Whether a server was named."""
        names = self._names.get(name) or {spelled(str(name)), spelled(split(str(name))[0])}
        return any(is_called(one, names) for one in self._wanted)

    def unknown(self) -> str | None:
        """What to say if no server has any of the names."""
        if not self._wanted or any(map(self, self._names)):
            return None
        there = ", ".join(sorted(map(str, self._names), key=lambda name: (len(name), name)))
        return f"no server matches {' or '.join(self._wanted)}; the capture has servers {there}"


def about(report: Report, meant: Meant) -> Report:
    """What a report says of some servers, and of the cluster as a whole."""
    from raft_dissect.diagnosis.causes import flattened  # `events` uses this module, and loads no diagnosis

    for facts in report.all_clusters:
        for server in facts.servers:
            hosts = () if server.host is None else (f"{server.host}:",)
            meant.learn(server.name, (*server.addresses, *hosts))
    findings = flattened([one for one in report.root_causes if is_about(one, meant)])
    return report._replace(
        findings=findings,
        clusters=tuple(_facts_about(facts, meant) for facts in report.clusters),
        estimated=tuple(_facts_about(facts, meant) for facts in report.estimated),
    )


def _facts_about(facts: ClusterFacts, meant: Meant) -> ClusterFacts:
    chosen: dict[str, Any] = {
        name: tuple(one for one in value if is_about(one, meant))
        for name, value in facts._asdict().items()
        if type(value) is tuple and name not in _CONTEXT
    }
    return facts._replace(**chosen)
