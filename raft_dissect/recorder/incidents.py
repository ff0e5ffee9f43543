"""Decides when an incident opens and closes, and which findings only repeat a recent one."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect.util.bounded import trim
from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    from raft_dissect.diagnosis import Finding
    from raft_dissect.recorder.manifest import FindingRecord

AFTER_RECOVERY_NS = 30 * SECOND_NS
MAX_OPEN_NS = 300 * SECOND_NS
FOLD_NS = 3600 * SECOND_NS
_MAX_FINDINGS = 100
_MAX_FOLDED = 1000

ClosedBy = Literal["recovery", "timeout", "shutdown", "crash"]


class Signature(NamedTuple):
    """The key that identifies repeats of a finding. A warning that recurs as a problem is not a repeat."""

    kind: str
    severity: str
    subject: str | None
    """The finding's first server. The other servers often only observed the fault."""

    @classmethod
    def of(cls, finding: FindingRecord) -> Signature:
        has_subject = finding["servers"] and finding["kind"] != "no_leader"
        return cls(finding["kind"], finding["severity"], finding["servers"][0] if has_subject else None)


class Incident:
    """A period with one or more faults. Findings that begin while the incident is open belong to it.

    Some kinds of finding, such as a failing disk, have no observable recovery. They keep the incident open until the
    timeout.
    """

    def __init__(self, now_ns: int) -> None:
        self._opened_ns = self._changed_ns = now_ns
        self._lasting: list[Finding] = []
        self._findings = 0

    def begin(self, finding: Finding, now_ns: int) -> bool:
        """Add a finding. Return False if the list of findings is already full."""
        self._changed_ns = now_ns
        self._findings += 1
        if self._findings > _MAX_FINDINGS:
            return False
        self._lasting.append(finding)
        return True

    def end(self, finding: Finding, now_ns: int) -> None:
        """Record a recovery. The server may have been known only by its address when the finding began."""
        same_kind = [begun for begun in self._lasting if begun.kind == finding.kind]
        same_server = [begun for begun in same_kind if begun.servers[:1] == finding.servers[:1]]
        renamed = [begun for begun in same_kind if any(isinstance(name, str) for name in begun.servers[:1])]
        for begun in (same_server or renamed or same_kind)[:1]:
            self._lasting.remove(begun)
            self._changed_ns = now_ns

    def closes_by(self, now_ns: int) -> ClosedBy | None:
        """Return the reason to close the incident now; None if it stays open."""
        if not self._lasting and now_ns - self._changed_ns >= AFTER_RECOVERY_NS:
            return "recovery"
        return "timeout" if now_ns - self._opened_ns >= MAX_OPEN_NS else None


class Folding:
    """Deduplicates findings by remembering each signature's bundle for an hour of wall-clock time."""

    def __init__(self) -> None:
        self._bundles: dict[Signature, tuple[str, int]] = {}

    def remember(self, signature: Signature, bundle: str, time_ns: int) -> None:
        self._bundles.pop(signature, None)
        self._bundles[signature] = bundle, time_ns
        trim(self._bundles, _MAX_FOLDED)

    def bundle_of(self, signature: Signature, time_ns: int) -> str | None:
        """Return the name of the bundle that already holds this finding; None if the finding is new."""
        bundle, since_ns = self._bundles.get(signature, (None, 0))
        return bundle if abs(time_ns - since_ns) < FOLD_NS else None
