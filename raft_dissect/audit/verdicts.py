"""The results of an audit: findings with their evidence, and how often each rule was evaluated."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect.util.reprs import brief, counts

if TYPE_CHECKING:
    from raft_dissect.audit.defects import Explanation
    from raft_dissect.audit.rule import Rule, Severity
    from raft_dissect.values import Place

Verdict = Literal["violation", "suspect", "observation"]
"""How certain a finding is.

A `violation` is fully proven by the capture. A `suspect` would be a violation, but relies on an inference, such as a
server's identity. An `observation` is any finding below severity `error`.
"""

Reason = Literal[
    "gap",
    "begun_midway",
    "cut_short",
    "unknown_server",
    "unknown_voters",
    "other_direction",
    "capture_end",
    "forgotten",
    "unknown_release",
    "unknown_timers",
    "not_hashed",
    "ambiguous",
    "same_id",
    "earlier_history",
]
"""Why a check was skipped."""

REASONS: dict[Reason, str] = {
    "gap": "packets are missing from the capture; use a larger buffer (tcpdump -B)",
    "begun_midway": "the capture started mid-connection; start it before the servers connect",
    "cut_short": "the snaplen truncated the fields; capture whole packets (tcpdump -s 0)",
    "unknown_server": "the sender or receiver is unknown; capture the connection's handshake",
    "unknown_voters": "the voters are unknown; pass --members, or capture an election on the winner",
    "other_direction": "a connection is missing from the capture; capture on the leader or on all servers",
    "capture_end": "the capture or the connection ended too early; capture a few seconds more",
    "forgotten": "the state was discarded to save memory; audit a shorter capture",
    "unknown_release": "the release is unknown; capture vote requests and responses",
    "unknown_timers": "the timeouts are unknown; capture a few seconds of idle traffic",
    "not_hashed": "the entry data was not hashed; run `raft-dissect audit`, which hashes it",
    "same_id": "two hosts use the same server id; stop the copy, and keep its data",
    "ambiguous": "a vote response cannot be matched to its request; releases before v0.11.3 have no pre-vote flag",
    "earlier_history": "the election or the entries to compare with predate the capture; start it earlier",
}
"""The meaning of each reason, and how to get a capture that avoids it."""

NO_DEFECT = "none"


class AuditFinding(NamedTuple):
    """One finding of a rule. Repeated occurrences are merged into the same finding."""

    rule: Rule
    severity: Severity
    verdict: Verdict
    place: Place
    """The packet that shows the finding."""
    evidence: tuple[Place, ...]
    """All packets that support the finding, including `place`, in time order."""
    server: int | None
    """The id of the server that the finding is about."""
    peer: int | None
    term: int | None
    log_index: int | None
    message: str
    """A description that can be understood without knowing the rule."""
    times: int = 1
    last: Place | None = None
    """The last repeat; None if there is none."""
    defects: tuple[Explanation, ...] = ()
    """The known defects in the servers' releases that can explain the finding, most likely first."""
    cluster: int = 0
    """Index of the cluster within the capture."""
    cause: str = ""
    """The id of the known defect that the messages identify as the cause, if the server's release has that defect.

    `NO_DEFECT` if the messages rule out every known defect.
    """

    def __repr__(self) -> str:
        return brief(self, "severity", "verdict", rule=self.rule.id, frame=self.place.frame, message=self.message)


class Tally(NamedTuple):
    """How often one rule passed, produced findings, or was skipped."""

    rule: Rule
    held: int
    violations: int
    suspects: int
    observations: int
    not_evaluated: dict[Reason, int]

    def plus(self, other: Tally) -> Tally:
        """Return the sum of this tally and another one for the same rule."""
        return Tally(
            self.rule,
            self.held + other.held,
            self.violations + other.violations,
            self.suspects + other.suspects,
            self.observations + other.observations,
            dict(Counter(self.not_evaluated) + Counter(other.not_evaluated)),
        )

    def __repr__(self) -> str:
        return brief(self, rule=self.rule.id, held=self.held, violations=self.violations, suspects=self.suspects)


class Verdicts(NamedTuple):
    """The result of an audit."""

    findings: tuple[AuditFinding, ...]
    """The findings, in capture order."""
    tallies: tuple[Tally, ...]
    """One tally for each enabled rule, in catalogue order."""
    clusters: int = 0
    messages: int = 0
    """The number of messages audited, including truncated ones."""

    @property
    def violations(self) -> tuple[AuditFinding, ...]:
        """The proven violations. A healthy cluster has none, although it has other findings, such as measurements."""
        return tuple(finding for finding in self.findings if finding.verdict == "violation")

    def __repr__(self) -> str:
        return brief(self, "clusters", "messages", **counts(self, "violations", "findings"))
