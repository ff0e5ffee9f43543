"""The result types of the diagnosis: findings and their effects."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect.cluster.state.recurrence import may_recur
from raft_dissect.diagnosis.words import capital
from raft_dissect.util.references import Text, joined, template_of
from raft_dissect.util.reprs import brief

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from raft_dissect.cluster.facts import LinkFault, ServerName
    from raft_dissect.values import Place

Severity = Literal["problem", "warning", "note"]
"""`problem`: the cluster could not work. `warning`: it worked, but was degraded. `note`: information only."""
SEVERITIES: tuple[Severity, ...] = ("problem", "warning", "note")
"""Most severe first."""

MAX_EVIDENCE = 10
MAX_SEPARATE_FINDINGS = 10
"""Maximum number of occurrences that are reported individually. More are merged into one finding."""


class Description(NamedTuple):
    """What a finding reports, as templates (see `util/references.py`)."""

    summary: str
    """The fault, as a clause that `health` can print by itself."""
    detail: str = ""
    """The evidence, as a clause."""
    context: str = ""
    """Further sentences, such as the impact on quorum."""

    @property
    def text(self) -> Text:
        """The whole description, in sentences."""
        return _sentences(joined(": ", (self.summary, self.detail)), self.context)

    def followed_by(self, *sentences: str) -> Description:
        """Return the description with more context. Empty sentences are left out."""
        return self._replace(context=" ".join(filter(None, (self.context, *sentences))))


class Advice(NamedTuple):
    """What a finding recommends, as templates."""

    action: str
    """The first thing to do, as a clause. `health` prints it alone, so it must not risk data or quorum."""
    follow_up: str = ""
    """Further sentences. A step that can lose data or quorum belongs here, with its precondition."""

    @property
    def text(self) -> Text:
        """The whole advice, in sentences."""
        return _sentences(self.action, self.follow_up)

    def format(self, **values: str) -> Advice:
        """Fill the fields of both parts, as `str.format` does."""
        return Advice(self.action.format(**values), self.follow_up.format(**values))


def _sentences(clause: str, rest: str) -> Text:
    return joined(" ", (f"{capital(template_of(clause))}.", rest))


class Step(NamedTuple):
    """A fault and the action that it calls for, as two clauses of the line that `health` prints."""

    fault: str
    action: str
    is_direct: bool = False
    """Whether a host or a probe shows the fault."""

    @property
    def text(self) -> Text:
        """Both clauses; either may be empty."""
        return joined(": ", (self.fault, self.action))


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
    summary: str = ""
    detail: str = ""
    action: str = ""
    may_continue: bool = False

    def __repr__(self) -> str:
        return brief(self, "severity", "kind", "summary")


class Finding(NamedTuple):
    """One fault in the cluster, or one limitation of the capture."""

    severity: Severity
    kind: str
    """One of `KINDS` in `kinds.py`."""
    text: str
    """The fault, its evidence and its impact."""
    advice: str
    """The recommended action."""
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
    summary: str = ""
    """The fault without its evidence, as a clause."""
    detail: str = ""
    """The evidence, as a clause; empty if the summary includes it."""
    action: str = ""
    """The first thing to do, as a clause."""
    may_continue: bool = False
    """Whether `ended` is only the latest evidence: the fault keeps recurring, or the capture would not show its end."""

    @classmethod
    def of(
        cls,
        severity: Severity,
        kind: str,
        description: Description,
        advice: Advice,
        servers: Iterable[ServerName],
        evidence: Iterable[Place],
        ended: Place | None = None,
    ) -> Finding:
        """Return a finding whose texts are rendered from their parts, and keep their references to servers.

        Repeated servers are dropped, and the evidence is cut to `MAX_EVIDENCE` packets.
        """
        return cls(
            severity=severity,
            kind=kind,
            text=description.text,
            advice=advice.text,
            servers=tuple(dict.fromkeys(servers)),
            evidence=tuple(islice(evidence, MAX_EVIDENCE)),
            ended=ended,
            summary=Text(description.summary),
            detail=Text(description.detail),
            action=Text(advice.action),
        )

    def __repr__(self) -> str:
        return brief(self, "severity", "kind", "summary")


def last_end(faults: Iterable[LinkFault]) -> Place | None:
    """Return the end of the fault that ended last; None if any is ongoing."""
    ends = [fault.ended for fault in faults]
    return None if None in ends else max(filter(None, ends))


def last_unless_recurring(times: Sequence[Place], end: Place | None) -> Place | None:
    """Return the end of a recurring fault, which is its last occurrence; None if the fault may still recur at `end`."""
    recent = [(place.time_ns, place.time_ns) for place in times[-MAX_SEPARATE_FINDINGS:]]
    return None if end is None or may_recur(recent, end.time_ns) else times[-1]
