"""Group findings under their root causes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.diagnosis.findings import SEVERITIES, Effect, Finding
from raft_dissect.diagnosis.kinds import KINDS, affected, is_ongoing

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

_EFFECT_WINDOW_NS = 2_000_000_000
"""An effect must begin within this time of its cause."""


def nest_effects(findings: Sequence[Finding]) -> list[Finding]:
    """Return the root causes, each with its effects and with the highest severity among them."""
    causes: dict[str, list[Finding]] = {}  # by the kinds that they may explain
    for finding in findings:
        for kind in KINDS[finding.kind].effects:
            causes.setdefault(kind, []).append(finding)
    roots = [_root(finding, causes) for finding in findings]
    followed: dict[int, list[Finding]] = {}
    for finding, root in zip(findings, roots, strict=True):
        if root is not finding:
            followed.setdefault(id(root), []).append(finding)
    return [
        _with_effects(finding, followed.get(id(finding), ()))
        for finding, root in zip(findings, roots, strict=True)
        if root is finding
    ]


def flattened(roots: Sequence[Finding]) -> tuple[Finding, ...]:
    """Return the root causes, followed by each of their effects as a finding with `caused_by`.

    Scripts search the list of findings by kind, so a finding must be listed even if another finding explains it.
    """
    effects = (
        Finding(**effect._asdict(), cluster=root.cluster, caused_by=index)
        for index, root in enumerate(roots)
        for effect in root.effects
    )
    return (*roots, *effects)


def _as_effect(finding: Finding) -> Effect:
    return Effect._make(getattr(finding, field) for field in Effect._fields)


def _with_effects(finding: Finding, others: Sequence[Finding]) -> Finding:
    """Return a finding with other findings attached as its effects."""
    effects = [effect for other in others for effect in (_as_effect(other), *other.effects)]
    severity = min((finding.severity, *(other.severity for other in others)), key=SEVERITIES.index)
    return finding._replace(severity=severity, effects=(*effects, *finding.effects))


def _root(finding: Finding, causes: Mapping[str, Sequence[Finding]]) -> Finding:
    """Return the root cause of a finding. This terminates because `Kind.effects` has no cycles."""
    found = [other for other in causes.get(finding.kind, ()) if _explains(other, finding)]
    if not found:
        return finding
    # Of several causes of the same kind, choose the nearest in time.
    return _root(
        min((cause for cause in found if cause.kind == found[0].kind), key=lambda cause: _apart(cause, finding)), causes
    )


def _apart(cause: Finding, finding: Finding) -> tuple[int, int]:
    """Return how far a finding's start lies outside the cause's period, and its offset from the cause's start.

    Both values are in nanoseconds.
    """
    if not cause.evidence or not finding.evidence:
        return 0, 0
    since = finding.evidence[0].time_ns - cause.evidence[0].time_ns
    after = 0 if cause.ended is None else finding.evidence[0].time_ns - cause.ended.time_ns
    return max(after, -since, 0), since


def _explains(cause: Finding, finding: Finding) -> bool:
    """Whether a finding is an effect of `cause`: it concerns the same server, and began during the cause."""
    # A server that observes one fault can have another on a different link, which must stay visible while it lasts.
    is_of_link = len(finding.servers) > 1 and is_ongoing(finding)
    if {*finding.servers}.isdisjoint(affected(cause) if is_of_link else cause.servers):
        return False
    # Never list an ongoing finding under a cause that has ended.
    if is_ongoing(finding) and not KINDS[finding.kind].recurs:
        return cause.ended is None and finding.servers[0] in cause.servers
    if not cause.evidence or not finding.evidence:
        return True
    began = finding.evidence[0].time_ns
    is_over = cause.ended is not None and began > cause.ended.time_ns + _EFFECT_WINDOW_NS
    return began >= cause.evidence[0].time_ns - _EFFECT_WINDOW_NS and not is_over
