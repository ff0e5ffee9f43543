"""What the audit gives: findings, each with its evidence, and how often each rule was evaluated."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Literal, NamedTuple

if TYPE_CHECKING:
    from raft_dissect.audit.defects import Explanation
    from raft_dissect.audit.rule import Rule, Severity
    from raft_dissect.values import Place

Verdict = Literal["violation", "suspect", "observation"]
"""`violation`: the protocol was violated, and all that proves it is in the capture. `suspect`: it looks so, but a
server's identity, or something else that was used, is inferred. `observation`: what a rule below `error` found."""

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
]
"""Why a rule was not evaluated for a subject."""

REASONS: dict[Reason, str] = {
    "gap": "packets are missing from the capture; use a larger buffer (tcpdump -B)",
    "begun_midway": "the capture started mid-connection; start it before the servers connect",
    "cut_short": "the snaplen truncated the fields; capture whole packets (tcpdump -s 0)",
    "unknown_server": "the sender or receiver is unknown; capture the connection's handshake",
    "unknown_voters": "the voters are unknown; capture an election or a membership change",
    "other_direction": "a connection is missing from the capture; capture on the leader or on all servers",
    "capture_end": "the capture or the connection ended too early; capture a few seconds more",
    "forgotten": "the state was discarded to save memory; audit a shorter capture",
    "unknown_release": "the release is unknown; capture vote requests and responses",
    "unknown_timers": "the timeouts are unknown; capture a few seconds of idle traffic",
    "not_hashed": "the entry data was not hashed; run `raft-dissect audit`, which hashes it",
    "same_id": "two hosts use the same server id; stop one of them",
    "ambiguous": "a vote response cannot be matched to its request; releases before v0.11.3 have no pre-vote flag",
}
"""What each reason means, and what capture would have allowed to evaluate the rule."""

NO_DEFECT = "none"


class AuditFinding(NamedTuple):
    """Something that a rule found; repeats of it are folded into one."""

    rule: Rule
    severity: Severity
    verdict: Verdict
    place: Place
    """The packet that shows it."""
    evidence: tuple[Place, ...]
    """All packets that show it, that one included, in the order of time."""
    server: int | None
    """Whom it is about, by id."""
    peer: int | None
    term: int | None
    log_index: int | None
    message: str
    """One sentence for somebody who does not know the rule."""
    times: int = 1
    last: Place | None = None
    """The last repeat; None if there is none."""
    defects: tuple[Explanation, ...] = ()
    """The known defects of the releases of those whom it names that explain it, the likeliest first."""
    cluster: int = 0
    """Index of the cluster within the capture."""
    cause: str = ""
    """Id of the known defect that the messages themselves show to be the cause, if the server's release has it;
    `NO_DEFECT` where they show that it is none."""


class Tally(NamedTuple):
    """How often one rule was evaluated, and how it ended."""

    rule: Rule
    held: int
    violations: int
    suspects: int
    observations: int
    not_evaluated: dict[Reason, int]

    def plus(self, other: Tally) -> Tally:
        """The same rule, of two clusters together."""
        return Tally(
            self.rule,
            self.held + other.held,
            self.violations + other.violations,
            self.suspects + other.suspects,
            self.observations + other.observations,
            dict(Counter(self.not_evaluated) + Counter(other.not_evaluated)),
        )


class Verdicts(NamedTuple):
    """The result of an audit."""

    findings: tuple[AuditFinding, ...]
    """In the order of the capture."""
    tallies: tuple[Tally, ...]
    """One for each rule that was asked, in the order of the catalogue."""
    clusters: int = 0
    messages: int = 0
    """That were judged, those that were cut included."""

    @property
    def violations(self) -> tuple[AuditFinding, ...]:
        """The findings that prove a violation. A healthy cluster has none, but has other findings, such as figures."""
        return tuple(finding for finding in self.findings if finding.verdict == "violation")
