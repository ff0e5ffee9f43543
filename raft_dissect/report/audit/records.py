"""The audit as JSON records: one for each finding, and a summary."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from raft_dissect.report.audit.words import fingerprint
from raft_dissect.report.records import place_record
from raft_dissect.report.server_ids import with_id_strings
from raft_dissect.results.model import SCHEMA

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.audit import AuditFinding, Rule
    from raft_dissect.audit.defects import Defect
    from raft_dissect.report.audit.words import Audited
    from raft_dissect.report.times import Clock
    from raft_dissect.values import Place

Record = dict[str, Any]


class AuditRecords:
    """Builds the records of `audit --json`. A record includes its file name only if there are several `files`."""

    def __init__(self, files: Sequence[str], clock: Clock) -> None:
        self._files = files if len(files) > 1 else ()
        self._clock = clock

    def finding(self, finding: AuditFinding) -> Record:
        last = finding.last or finding.place
        record = {
            "rule": finding.rule.id,
            "title": finding.rule.title,
            "fault": finding.rule.fault,
            "severity": finding.severity,
            "verdict": finding.verdict,
            **self._place(finding.place),
            "frames": [place.frame for place in finding.evidence if place.frame],
            "evidence": [self._place(place) for place in finding.evidence],
            "cluster": finding.cluster,
            "server": finding.server,
            "peer": finding.peer,
            "term": finding.term,
            "index": finding.log_index,
            "message": finding.message,
            "count": finding.times,
            "last_frame": last.frame or None,
            "last_time": self._clock.iso(last.time_ns),
            "reference": finding.rule.source,
            "defects": [{**_defect(known.defect), "certain": known.certain} for known in finding.defects],
            "fingerprint": fingerprint(finding),
        }
        return with_id_strings(record, "server", "peer")

    def _place(self, place: Place) -> Record:
        return place_record(place, self._files, self._clock)

    def summary(self, audited: Audited) -> Record:
        verdicts = audited.verdicts
        begin, end = (None if ns is None else self._clock.iso(ns) for ns in (audited.first_ns, audited.last_ns))
        return {
            "summary": True,
            "schema": SCHEMA,
            "files": list(audited.files),
            "packets": audited.packets,
            "messages": verdicts.messages,
            "clusters": verdicts.clusters,
            "first": begin,
            "last": end,
            "rules": [{**tally._asdict(), "rule": tally.rule.id} for tally in verdicts.tallies],
        }


def rule_record(rule: Rule, defects: Sequence[Defect]) -> Record:
    """Return the record of a rule; `defects` are the known defects that can explain its findings."""
    return {
        "rule": rule.id,
        "title": rule.title,
        "fault": rule.fault,
        "severity": rule.severity,
        "statement": rule.statement,
        "reference": rule.source,
        "needs": rule.needs,
        "avoids": rule.avoids,
        "example": rule.example,
        "harm": rule.harm,
        "defects": [_defect(defect) for defect in defects],
    }


def _defect(defect: Defect) -> Record:
    return {"id": defect.id, "title": defect.title, "releases": defect.releases, "fixed": defect.fixed or None}
