"""Audit results for captures and scenarios, reduced to the values that tests compare."""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.api import audit
from raft_dissect.audit.builder import AuditBuilder
from raft_dissect.dissection import Dissection
from tests.support.build.scenarios import scenario
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.audit import AuditFinding, Reason, Tally, Verdicts
    from raft_dissect.values import Packet
    from tests.support.build.mutations import Transcript, Utterance

    type Capture = str | list[Packet]
    """The name of a file in `pcaps/`, or packets."""
    type ErrorAt = tuple[str, str, int]
    """Rule, verdict and frame."""

THREE = "cluster 1 2 3 release canonical-0.18.1\ninclude start-of-three\n"
"""Three voters with the log 1..5 of term 1, all of it committed; leader 1 sends heartbeats every 100 ms, to 906 ms."""


@cache
def of_file(name: str) -> Verdicts:
    """The cached verdicts on a file in `pcaps/`."""
    return audit(str(PCAPS / name))


def verdicts(capture: Capture) -> Verdicts:
    """The verdicts on a file in `pcaps/` or on packets."""
    return of_file(capture) if isinstance(capture, str) else audit(capture)


def errors(capture: Capture) -> list[tuple[str, str, int, int | None]]:
    """Rule, verdict, frame and server of each violation and suspect."""
    return [
        (finding.rule.id, finding.verdict, finding.place.frame, finding.server)
        for finding in verdicts(capture).findings
        if finding.verdict != "observation"
    ]


def found(capture: Capture, rule: str) -> list[AuditFinding]:
    """What one rule found."""
    return [finding for finding in verdicts(capture).findings if finding.rule.id == rule]


class Brief(NamedTuple):
    """A finding: the rule, its verdict and severity, and the frame."""

    rule: str
    verdict: str
    severity: str
    frame: int


def brief(finding: AuditFinding) -> Brief:
    return Brief(finding.rule.id, finding.verdict, finding.severity, finding.place.frame)


def findings(capture: Capture, *rules: str) -> list[AuditFinding]:
    """The findings in a capture for these rules, or for all. Measurements of a healthy cluster are omitted."""
    found = (finding for finding in verdicts(capture).findings if finding.severity != "chat")
    return [finding for finding in found if not rules or finding.rule.id in rules]


def of_scenario(text: str, *rules: str) -> list[AuditFinding]:
    """The findings in a scenario for these rules, or for all."""
    return findings(scenario(text).packets, *rules)


def accusations(found: Verdicts) -> list[Brief]:
    """Violations and suspicions."""
    return [brief(finding) for finding in found.findings if finding.verdict != "observation"]


def accused(dialogue: Transcript) -> list[Brief]:
    """Violations and suspicions in a transcript."""
    return accusations(audit(dialogue.packets()))


def violation(rule: str, dialogue: Transcript, utterance: Utterance) -> Brief:
    """The expected result if an utterance definitely violates a rule."""
    return Brief(rule, "violation", "error", dialogue.frame(utterance))


def times_held(found: Verdicts, rule: str) -> int:
    """How often a rule held."""
    return next(tally.held for tally in found.tallies if tally.rule.id == rule)


def errors_at(packets: Sequence[Packet]) -> list[ErrorAt]:
    """Every violation and suspect."""
    return [(f.rule.id, f.verdict, f.place.frame) for f in findings(packets) if f.verdict != "observation"]


def one(packets: Sequence[Packet], rule: str) -> AuditFinding:
    """The only finding of a rule. No other rule may have an error."""
    found = audit(packets).findings
    assert {finding.rule.id for finding in found if finding.verdict != "observation"} <= {rule}
    (finding,) = [finding for finding in found if finding.rule.id == rule]
    return finding


def tally(capture: Capture, rule: str) -> Tally:
    return next(tally for tally in verdicts(capture).tallies if tally.rule.id == rule)


def skipped(capture: Capture, rule: str) -> set[Reason]:
    """The reasons for which a rule was skipped."""
    return set(tally(capture, rule).not_evaluated)


def only(dialogue: Transcript, target: Utterance, rule: str, verdict: str = "violation") -> AuditFinding:
    """The finding of a rule at an utterance. Apart from observations, it must be the only one."""
    written = dialogue.written()
    finding = one(written.packets, rule)
    assert (finding.verdict, finding.place.frame) == (verdict, written.frames[target])
    return finding


def after_start(text: str, release: str = "canonical-0.18.1") -> list[Packet]:
    """The packets of a scenario that continues after the start of three servers."""
    return scenario(THREE.replace("canonical-0.18.1", release) + text).packets


class Audited(NamedTuple):
    """The verdicts, and the frames of the places that have names in the scenario."""

    verdicts: Verdicts
    frames: dict[str, int]

    def of(self, rule: str) -> list[AuditFinding]:
        """What a rule found."""
        return [finding for finding in self.verdicts.findings if finding.rule.id == rule]

    def one(self, rule: str) -> AuditFinding:
        """The only finding of a rule."""
        (finding,) = self.of(rule)
        return finding

    def tally(self, rule: str) -> Tally:
        """How often a rule was evaluated."""
        (tally,) = [tally for tally in self.verdicts.tallies if tally.rule.id == rule]
        return tally

    @property
    def convicting(self) -> set[str]:
        """The rules that found a violation or suspect one."""
        return {finding.rule.id for finding in self.verdicts.findings if finding.verdict != "observation"}


def audited(text: str) -> Audited:
    """Audit a scenario. Lines that end with `expect ... at NAME` make the frames of those names available."""
    names = [word for line in text.splitlines() for word in line.partition(" as ")[2].split()[:1]]
    one = scenario(text + "".join(f"\nexpect violation AA-00 at {name}" for name in names))
    frames = {name: expected.frame or 0 for name, expected in zip(names, one.expectations, strict=True)}
    return Audited(audit(one.packets), frames)


def of_packets(packets: Capture, *, digested: bool = True) -> Audited:
    """Audit packets. Unless `digested`, the dissection computes no payload digests."""
    if digested:
        return Audited(verdicts(packets), {})
    dissection = Dissection(list(packets))
    builder = AuditBuilder()
    for batch in dissection.batches():
        builder.feed(batch)
    return Audited(builder.verdicts(dissection), {})
