"""The declaration of an audit rule, from which all of the rule's output and documentation is generated."""

from __future__ import annotations

from typing import Literal, NamedTuple

from raft_dissect.util.reprs import brief

Severity = Literal["error", "warning", "note", "chat"]
"""Wireshark's expert-info levels.

`error` marks a protocol violation, `warning` marks harmful behaviour even if the protocol allows it, `note` marks
something worth knowing, and `chat` marks a measurement.
"""

SEVERITIES: tuple[Severity, ...] = ("error", "warning", "note", "chat")
"""Most severe first."""


class Rule(NamedTuple):
    """An audit rule. Its id never changes and is never reused."""

    id: str
    """Group and number, such as EL-02."""
    title: str
    """The requirement, in a few words."""
    severity: Severity
    """The default severity of its findings."""
    statement: str
    """The exact requirement."""
    source: str
    """A section of the Raft paper ("Raft 5.2") or thesis ("thesis 4.2.3"), or the releases that show the behaviour."""
    needs: str
    """The traffic that the capture must contain for the rule to be evaluated."""
    avoids: str
    """The safeguards against false positives."""
    example: str
    """An example finding."""
    harm: str = ""
    """The impact of a violation on data and clients."""
    follows: tuple[str, ...] = ()
    """The ids of rules whose findings can be the root cause of this rule's findings."""
    fault: str = ""
    """The heading of the rule's findings, which names the fault or the measurement. Defaults to the title."""

    @property
    def family(self) -> str:
        """The prefix of the id, such as EL."""
        return self.id.partition("-")[0]

    def __repr__(self) -> str:
        return brief(self, "id", "severity", "title")
