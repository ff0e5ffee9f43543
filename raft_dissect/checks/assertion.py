"""Failure messages of `assert_audit_passes`, written for the log of a CI job."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.audit import RULES
from raft_dissect.report.audit.text import FindingText
from raft_dissect.report.audit.words import FAIL_ON, fails
from raft_dissect.report.text.terminal import Style
from raft_dissect.report.times import Clock
from raft_dissect.report.words import about_wrappers, other_connections
from raft_dissect.util.escape import visible
from raft_dissect.util.units import counted

if TYPE_CHECKING:
    from collections.abc import Collection

    from raft_dissect.dissection import Dissection
    from raft_dissect.report.audit.words import Audited, FailOn


def check_options(fail_on: FailOn, off: Collection[str]) -> None:
    """Raise ValueError if the options name an unknown level or rule."""
    if fail_on not in FAIL_ON:
        raise ValueError(f"fail_on is {fail_on!r}; choose one of {', '.join(FAIL_ON)}")
    if unknown := sorted(set(off) - {rule.id for rule in RULES}):
        raise ValueError(f"off takes a list of rule ids such as ['EL-02']; unknown: {', '.join(unknown)}")


def failure(
    audited: Audited, damage: str | None, dissection: Dissection, fail_on: FailOn, ports: Collection[int] | None
) -> str | None:
    """Return the message of the failed assertion, or None if the capture passes."""
    name = visible(", ".join(audited.files) or "the capture")
    failing = [finding for finding in audited.verdicts.findings if fails([finding], fail_on)]
    if failing:
        rules = ", ".join(dict.fromkeys(finding.rule.id for finding in failing))
        text = FindingText(Clock(), Style(), None, len(audited.files) > 1)
        return "\n".join(text.findings(f"{name} fails the audit ({rules})", failing, audited.verdicts.clusters))
    if damage is not None:
        return f"{name} is damaged, so only a part of it was audited: {visible(damage)}"
    return None if audited.verdicts.messages else f"{name}: {no_raft(dissection, ports)}"


def no_raft(dissection: Dissection, ports: Collection[int] | None) -> str:
    """Describe the contents of a capture that has no Raft messages."""
    seen = dissection.statistics
    where = f" on port {', '.join(map(str, sorted(ports)[:3]))}" if ports else ""
    others = other_connections(seen.streams, [port for port, _ in seen.tls_ports.most_common()])
    wrappers = about_wrappers(dissection.wrappers())
    return f"no Raft messages found{where} in {counted(seen.packets, 'packet')}{others}{wrappers}"
