"""Definitions shared by all audit formats: finding levels, failure thresholds and group names."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect.audit.defects import known_defects
from raft_dissect.util.escape import visible

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.audit import AuditFinding, Rule, Tally, Verdicts
    from raft_dissect.audit.defects import Defect
    from raft_dissect.report.names import ServerNames

_MENTION = re.compile(
    r"\b(?:servers?|leader|follower|candidate) (?!\(?server)[^ ,]+(?:(?:,| and| or) (?!server|leader)[^ ,]+)*"
    r"|\b\d{13,}\b",  # no index, term or count is as long
    re.IGNORECASE,
)
_TOKEN = re.compile(r"[\w.:\[\]-]*\w\]?")
"""An id, host or address, without the punctuation that follows it."""
Level = Literal["violation", "suspect", "warning", "note", "chat"]
"""A finding's verdict if its severity is `error`, and otherwise its severity."""
LEVELS: tuple[Level, ...] = ("violation", "suspect", "warning", "note", "chat")
"""Most severe first."""

FailOn = Literal["error", "warning", "note", "never"]
FAIL_ON: dict[FailOn, tuple[Level, ...]] = {
    "error": ("violation",),
    "warning": ("violation", "suspect", "warning"),
    "note": ("violation", "suspect", "warning", "note"),
    "never": (),
}
"""The finding levels that fail a run, for each value of `--fail-on`."""

GROUPS: dict[str, str] = {
    "ENC": "Encoding",
    "HS": "Handshakes and connections",
    "TCP": "Transport",
    "MON": "Monotonicity",
    "EL": "Elections",
    "LM": "Log matching",
    "REPL": "Replication",
    "CM": "Commit",
    "SN": "Snapshots",
    "MEM": "Membership",
    "LT": "Leadership transfer",
    "LIVE": "Timing and liveness",
}
"""The name of each rule group, by id prefix."""

_INACTIONABLE = ("B7", "B8", "B12", "B13", "B16", "B21", "B22", "B28")
"""The defects whose warnings mean no lasting fault: the cluster is unaffected, or recovers by itself."""


class Audited(NamedTuple):
    """The result of an audit, with a summary of its input."""

    verdicts: Verdicts
    files: tuple[str, ...]
    """The capture's files; empty if the packets were not read from files."""
    packets: int
    first_ns: int | None
    """Nanoseconds since the Unix epoch; None when there was no packet."""
    last_ns: int | None


def renamed(message: str, names: ServerNames) -> str:
    """Replace the ids and hosts of known servers in a message of the audit, which has no references to them.

    A short id or a host is replaced only after "server", "servers", "leader", "follower" or "candidate".
    """
    known = names.known()
    return _MENTION.sub(lambda mention: _TOKEN.sub(lambda token: known.get(token[0], token[0]), mention[0]), message)


def with_names(audited: Audited, names: ServerNames) -> Audited:
    """Return the audit with server names instead of ids in its message texts. The id fields are unchanged."""
    findings = (finding._replace(message=renamed(finding.message, names)) for finding in audited.verdicts.findings)
    return audited._replace(verdicts=audited.verdicts._replace(findings=tuple(findings)))


def inactionable_defect(finding: AuditFinding) -> Defect | None:
    """Return the known defect behind a warning, if an operator can only wait for a new release of the library."""
    if level(finding) != "warning":
        return None
    # Without a handshake the release is unknown, but a rule that is normally a note has no other explanation.
    explaining = known_defects(finding.rule.id) if finding.rule.severity == "note" else ()
    defects = (*(explanation.defect for explanation in finding.defects), *explaining)
    return next((defect for defect in defects if defect.id in _INACTIONABLE), None)


def level(finding: AuditFinding) -> Level:
    if finding.verdict != "observation":
        return finding.verdict
    # An observation is at most a warning, even if its rule has the severity `error`.
    return finding.severity if finding.severity != "error" else "warning"


def fails(findings: Sequence[AuditFinding], fail_on: FailOn) -> bool:
    return any(level(finding) in FAIL_ON[fail_on] for finding in findings)


def group(rule_id: str) -> str:
    """Return the group prefix of a rule id."""
    return rule_id.partition("-")[0]


def sentence(finding: AuditFinding, clusters: int = 1) -> str:
    """Return a finding's message, escaped for display, and prefixed with its cluster if there are several."""
    before = f"Cluster {finding.cluster + 1}: " if clusters > 1 else ""
    return visible(before + finding.message)


def explained(finding: AuditFinding) -> list[str]:
    return [
        f"Known defect {known.defect.id}: {known.defect.title}; {known.defect.told}."
        + ("" if known.certain else " The server may be running an unaffected release.")
        for known in finding.defects
    ]


def rule_details(rule: Rule) -> list[tuple[str, str]]:
    """Return the documentation of a rule as (label, text) pairs, omitting those with empty text."""
    details = [
        ("Requirement", rule.statement),
        ("Reported as", rule.fault),
        ("Impact", rule.harm),
        ("Severity", rule.severity),
        ("Source", rule.source),
        ("Needs", rule.needs),
        ("Safeguards", rule.avoids),
        ("Example", rule.example),
        *(("Known defect", f"{defect.id}: {defect.title}; {defect.told}.") for defect in known_defects(rule.id)),
    ]
    return [(label, text) for label, text in details if text]


def evaluations(tally: Tally) -> int:
    return tally.held + tally.violations + tally.suspects + tally.observations


def fingerprint(finding: AuditFinding) -> str:
    """Return a hash that identifies a finding across runs and captures. It excludes frames and times."""
    from hashlib import sha256  # slow to import, and only some formats need it

    what = (finding.rule.id, level(finding), finding.server, finding.peer, finding.term, finding.log_index)
    return sha256(repr(what).encode()).hexdigest()[:32]
