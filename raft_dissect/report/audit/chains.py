"""Groups findings under their root causes, most severe first."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.report.audit.words import LEVELS, level

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from raft_dissect.audit import AuditFinding, Rule
    from raft_dissect.report.audit.words import Level


class Chain(NamedTuple):
    """The root-cause findings of one rule and level, and their consequences."""

    rule: Rule
    level: Level
    findings: list[AuditFinding]
    consequences: list[AuditFinding]
    """The consequences, in time order."""


def chains(findings: Sequence[AuditFinding]) -> list[Chain]:
    """Return the chains sorted by severity, then by time. A chain is as severe as its worst consequence."""
    first: dict[tuple[int, str], AuditFinding] = {}  # by cluster and rule
    for finding in sorted(findings, key=lambda finding: finding.place):
        first.setdefault((finding.cluster, finding.rule.id), finding)
    found: dict[tuple[Rule, Level], Chain] = {}
    consequences = []
    for finding in findings:
        root = _root(finding, first)
        if root is finding:
            key = finding.rule, level(finding)
            found.setdefault(key, Chain(*key, [], [])).findings.append(finding)
        else:
            consequences.append((root, finding))
    for root, finding in consequences:
        found[root.rule, level(root)].consequences.append(finding)
    return sorted(found.values(), key=_order)


def _root(finding: AuditFinding, first: Mapping[tuple[int, str], AuditFinding]) -> AuditFinding:
    """Return the root cause of a finding, which may be the finding itself."""
    causes = (first.get((finding.cluster, id_)) for id_ in finding.rule.follows)
    earlier = [cause for cause in causes if cause is not None and cause.place <= finding.place]
    return _root(min(earlier, key=lambda cause: cause.place), first) if earlier else finding


def _order(chain: Chain) -> tuple[int, object]:
    levels = map(level, (*chain.findings, *chain.consequences))
    return min(map(LEVELS.index, levels)), chain.findings[0].place
