"""The declaration of an audit rule, from which all its output and documentation are generated."""

from __future__ import annotations

from typing import Literal, NamedTuple

Severity = Literal["error", "warning", "note", "chat"]
"""Wireshark's expert-info levels.

`error` is a protocol violation, `warning` is harmful whether or not it is legal, `note` is worth knowing, and `chat` is
a measurement.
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
    """Section of the Raft paper ("Raft 5.2") or thesis ("thesis 4.2.3"), or the releases in which it was observed."""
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
    """The heading of its findings, which names the fault or the measurement; if empty, the title is used."""

    @property
    def family(self) -> str:
        """The prefix of the id, such as EL."""
        return self.id.partition("-")[0]
