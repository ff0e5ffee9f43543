"""The `--server` filter for facts, findings and events. The filter for messages is in `values/selection.py`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from raft_dissect.cluster.subjects import is_about
from raft_dissect.util.addresses import split
from raft_dissect.values.selection import is_called, normalized_name

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterable

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.cluster.facts import ServerName
    from raft_dissect.report import Report
    from raft_dissect.report.names import ServerNames

_CONTEXT = ("leaders", "leaderless", "leader_unknown", "configurations")
"""Cluster-wide facts, which are kept whichever servers are selected."""


class ServerFilter:
    """Matches the servers of `--server` by id, host, address or name."""

    def __init__(self, options: argparse.Namespace) -> None:
        by_name = {name: server for server, name in options.name}
        self._wanted = [by_name.get(name, name) for name in options.server]
        self._names: dict[ServerName, set[str]] = {}

    def __bool__(self) -> bool:
        """Whether `--server` was given."""
        return bool(self._wanted)

    def learn(self, name: ServerName, addresses: Iterable[str]) -> None:
        """Record the addresses of a server."""
        hosts = (part for address in addresses for part in (address, split(address)[0]))
        self._names.setdefault(name, {normalized_name(str(name)), normalized_name(split(str(name))[0])}).update(
            map(normalized_name, hosts)
        )

    def __call__(self, name: ServerName) -> bool:
        """Whether a server is selected."""
        names = self._names.get(name) or {normalized_name(str(name)), normalized_name(split(str(name))[0])}
        return any(is_called(wanted, names) for wanted in self._wanted)

    def unknown(self, names: ServerNames) -> str | None:
        """Return a message if the filter matches none of the servers seen so far."""
        if not (self._wanted and self._names) or any(map(self, self._names)):
            return None
        known = ", ".join(sorted({*map(names.short, self._names)}, key=lambda name: (len(name), name)))
        return f"no server matches {' or '.join(self._wanted)}; the capture has servers {known}"


def filtered_report(report: Report, selected: ServerFilter) -> Report:
    """Return the parts of a report that concern the selected servers or the whole cluster."""
    from raft_dissect.diagnosis.causes import flattened  # `events` uses this module, and loads no diagnosis

    for facts in report.all_clusters:
        for server in facts.servers:
            hosts = () if server.host is None else (f"{server.host}:",)
            selected.learn(server.name, (*server.addresses, *hosts))
    findings = flattened([finding for finding in report.root_causes if is_about(finding, selected)])
    return report._replace(
        findings=findings,
        clusters=tuple(_filtered_facts(facts, selected) for facts in report.clusters),
        estimated=tuple(_filtered_facts(facts, selected) for facts in report.estimated),
    )


def _filtered_facts(facts: ClusterFacts, selected: ServerFilter) -> ClusterFacts:
    chosen: dict[str, Any] = {
        name: tuple(fact for fact in value if is_about(fact, selected))
        for name, value in facts._asdict().items()
        if type(value) is tuple and name not in _CONTEXT
    }
    return facts._replace(**chosen)
