"""The result types of the diagnosis: findings and their effects."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.cluster.facts import ServerName
    from raft_dissect.values import Place

Severity = Literal["problem", "warning", "note"]
"""`problem`: the cluster could not work. `warning`: it worked, but was degraded. `note`: information only."""
SEVERITIES: tuple[Severity, ...] = ("problem", "warning", "note")
"""Most severe first."""

MAX_SEPARATE_FINDINGS = 10
"""Maximum number of occurrences that are reported individually. More are merged into one finding."""


class Step(NamedTuple):
    """A fault and the action that it calls for, as two clauses of the line that `health` prints."""

    fault: str
    action: str

    @property
    def text(self) -> str:
        """Both clauses; either may be empty."""
        return ": ".join(filter(None, self))


class Effect(NamedTuple):
    """A consequence of a finding. It would be reported as a separate finding if its cause had not been detected."""

    kind: str
    """One of `KINDS` in `kinds.py`."""
    text: str
    servers: tuple[ServerName, ...]
    evidence: tuple[Place, ...]
    severity: Severity = "note"
    advice: str = ""
    ended: Place | None = None

    @property
    def summary(self) -> str:
        """As for `Finding`."""
        return _first_sentence(self.text).partition(": ")[0]


class Finding(NamedTuple):
    """One fault in the cluster, or one limitation of the capture."""

    severity: Severity
    kind: str
    """One of `KINDS` in `kinds.py`."""
    text: str
    """The fault, its evidence and its impact. `health` prints the part before the first colon."""
    advice: str
    """The recommended action. `health` prints its first sentence."""
    servers: tuple[ServerName, ...]
    """The affected servers, the faulty one first. If that is a stand-by or spare, `health` is usually not degraded."""
    evidence: tuple[Place, ...]
    """The packets that support the finding, oldest first; empty if the evidence is a lack of packets."""
    cluster: int = 0
    """Index of the cluster within the report."""
    ended: Place | None = None
    """The packet at which the fault ended; None if no end was seen."""
    effects: tuple[Effect, ...] = ()
    """The consequences of this finding, in order of detection."""
    caused_by: int | None = None
    """Index of this finding's root cause in `Report.findings`; None if it is itself a root cause."""

    @property
    def statement(self) -> str:
        """The fault and its evidence, as a clause."""
        return _first_sentence(self.text)

    @property
    def summary(self) -> str:
        """The fault without its evidence, as a clause."""
        return self.statement.partition(": ")[0]

    @property
    def action(self) -> str:
        """The first thing to do, as a clause."""
        return _first_sentence(self.advice)


def _first_sentence(text: str) -> str:
    """Return the first sentence of a text, in a form that can follow a colon or semicolon."""
    sentence = text.partition(". ")[0].removesuffix(".")
    return sentence[:1].lower() + sentence[1:]


def last_unless_recurring(times: Sequence[Place], end: Place | None) -> Place | None:
    """Return the end of a recurring fault, which is its last occurrence; None if the fault may still recur at `end`."""
    recent = times[-MAX_SEPARATE_FINDINGS:]
    interval_ns = (recent[-1].time_ns - recent[0].time_ns) / max(len(recent) - 1, 1)
    return None if end is None or end.time_ns - recent[-1].time_ns <= 2 * interval_ns else recent[-1]
