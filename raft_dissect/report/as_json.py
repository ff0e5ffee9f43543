"""The report as one JSON object, schema 1."""

from __future__ import annotations

import json
from functools import partial
from typing import TYPE_CHECKING, Any

from raft_dissect.diagnosis.words import seconds_between
from raft_dissect.report.fact_records import FactRecords, finding_record
from raft_dissect.report.records import MessageRecords
from raft_dissect.report.server_ids import with_id_strings
from raft_dissect.report.tables import ESTIMATED, FACTS, UNREADABLE
from raft_dissect.results.model import SCHEMA

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.cluster.facts import ServerName
    from raft_dissect.diagnosis.findings import Finding
    from raft_dissect.report.fact_records import Record
    from raft_dissect.report.times import Clock
    from raft_dissect.results.model import CaptureFacts, Report
    from raft_dissect.tls.estimates import SealedFacts
    from raft_dissect.values import Place

_LISTS = [name for name, fact in FACTS.items() if fact.type]


def report_json(report: Report, clock: Clock) -> Iterator[str]:
    """Yield the report as JSON fragments. Times are in ISO 8601, durations in seconds, and sizes in bytes."""
    return json.JSONEncoder(indent=2, default=lambda deferred: deferred()).iterencode(_record(report, clock))


def _record(report: Report, clock: Clock) -> Record:
    """Return the report with callables in place of facts, so that their records are built one at a time."""
    writer = _Writer(report.capture.files, clock)
    return {
        "schema": SCHEMA,
        "capture": writer.capture(report.capture),
        "findings": [writer.finding(finding) for finding in report.findings],
        "clusters": [writer.cluster(cluster) for cluster in report.clusters],
        "sealed": [writer.sealed(facts) for facts in report.sealed],
        "estimated": [writer.estimated(facts) for facts in report.estimated],
    }


def _members(facts: ClusterFacts) -> Record:
    """Return the member list under its key; nothing if there is none."""
    rows = [
        {"server": server, "name": member.name, "address": member.address, "id": member.id, "role": member.role}
        for server, member in facts.listed
    ]
    return {"members": [with_id_strings(row, "server", "id") for row in rows]} if rows else {}


class _Writer:
    def __init__(self, files: tuple[str, ...], clock: Clock) -> None:
        self._clock = clock
        self._facts = FactRecords(files, clock)
        self._records = MessageRecords(files, clock)

    def capture(self, facts: CaptureFacts) -> Record:
        diagnosed = facts.diagnosed
        return {
            "files": list(facts.files),
            "packets": facts.packets,
            "bytes": facts.bytes,
            "first": None if facts.first_ns is None else self._clock.iso(facts.first_ns),
            "last": None if facts.last_ns is None else self._clock.iso(facts.last_ns),
            "messages": facts.messages,
            "partial": facts.partial,
            "raft_streams": facts.raft_streams,
            "other_streams": dict(facts.other_streams),
            "gaps": diagnosed.get("gap", 0),
            "malformed": diagnosed.get("malformed", 0),
            "unfinished": diagnosed.get("unfinished", 0),
            "cut_packets": facts.cut_packets,
            "skipped": dict(facts.skipped),
            "diagnosed": dict(diagnosed),
            "diagnostics": [self._records.diagnostic(diagnostic) for diagnostic in facts.diagnostics],
        }

    def sealed(self, facts: SealedFacts) -> Record:
        """Return the statistics of one encrypted cluster, with every part marked as an estimate."""
        heartbeat = {"seconds": facts.heartbeat_seconds, "intervals": facts.heartbeats, "estimate": True}
        return {
            "estimate": True,
            "heartbeat": None if facts.heartbeat_seconds is None else heartbeat,
            "servers": self._estimates(facts.peers),
            "leaders": self._estimates(facts.leaders),
            "bursts": self._estimates(facts.bursts),
            "silences": self._estimates(facts.silences),
            "dropped_records": facts.dropped_records,
        }

    def _estimates(self, facts: Sequence[Any]) -> list[Record]:
        return [
            {**self._facts.fact(fact), "seconds": seconds_between(fact.first, fact.last), "estimate": True}
            for fact in facts
        ]

    def finding(self, finding: Finding) -> Record:
        return finding_record(finding, self._facts)

    def cluster(self, facts: ClusterFacts) -> Record:
        lists = {name: partial(self._each, getattr(facts, name)) for name in _LISTS if hasattr(facts, name)}
        terms = partial(self._terms, facts)
        record = {"servers": lists.pop("servers"), "terms": terms, **lists, "vantage": facts.vantage}
        return with_id_strings(record | _members(facts), "vantage")

    def estimated(self, facts: ClusterFacts) -> Record:
        """Return the record of an estimated cluster, which has only the lists of facts that can be estimated."""
        lists = {name: [*map(self._estimate, getattr(facts, name))] for name in _LISTS if name in ESTIMATED}
        record = {"estimate": True, "confirmed": facts.confirmed, **lists, "vantage": facts.vantage}
        return with_id_strings(record | _members(facts), "vantage")

    def _estimate(self, fact: object) -> Record:
        return {key: None if key in UNREADABLE else value for key, value in self._facts.fact(fact).items()}

    def _each(self, facts: Sequence[object]) -> list[object]:
        record = self._facts.fact
        return [partial(record, fact) for fact in facts]

    def _terms(self, facts: ClusterFacts) -> list[Record]:
        """Return each term with its first packet and its leaders."""
        first: dict[int, Place] = {}
        for change in facts.term_changes:
            first[change.new] = min(change.place, first.get(change.new, change.place))
        leaders: dict[int, list[ServerName]] = {}
        for leadership in facts.leaders:
            leaders.setdefault(leadership.term, []).append(leadership.leader)
        return [
            with_id_strings({**self._facts.place(place), "term": term, "leaders": leaders.get(term, [])}, "leaders")
            for term, place in sorted(first.items())
        ]
