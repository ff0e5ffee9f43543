"""Audits mutants, and tabulates the share that is detected."""

from __future__ import annotations

from collections import defaultdict
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect.api import audit
from tests.recall.mutating import original

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from tests.recall.mutating import Mutant
    from tests.support.build.mutations import Transcript

Level = Literal["violation", "suspect", "warning", "missed"]
_LEVELS: tuple[Level, ...] = "violation", "suspect", "warning", "missed"


class Outcome(NamedTuple):
    message: str
    change: str
    ends_at_proof: bool
    level: Level
    """The most severe finding that the unchanged capture lacks. Timing rules do not count."""

    @property
    def detected(self) -> bool:
        return self.level in ("violation", "suspect")


def _findings(dialogue: Transcript) -> set[tuple[str, str, int]]:
    with TemporaryDirectory() as folder:
        path = Path(folder, "mutant.pcap")
        dialogue.write(path)  # only files take the fast path
        findings = audit(path).findings
    return {
        (finding.verdict if finding.severity == "error" else finding.severity, finding.rule.id, finding.place.time_ns)
        for finding in findings
        if not finding.rule.id.startswith("LIVE")
    }


@cache
def _baseline(file: str) -> set[tuple[str, str, int]]:
    return _findings(original(file))


def outcome(mutant: Mutant) -> Outcome:
    levels = {level for level, _, _ in _findings(mutant.dialogue) - _baseline(mutant.file)}
    level = next((level for level in _LEVELS if level in levels), _LEVELS[-1])
    return Outcome(mutant.message, mutant.change, mutant.ends_at_proof, level)


def table(outcomes: Sequence[Outcome]) -> Iterator[str]:
    """A Markdown table by message type and field, followed by totals."""
    rows: defaultdict[tuple[str, str], list[Outcome]] = defaultdict(list)
    for each in sorted(outcomes):
        rows[each.message, each.change].append(each)
    for each in sorted(outcomes):
        rows[each.message, "all"].append(each)
    rows["all", "capture ends at the proof"] = [each for each in outcomes if each.ends_at_proof]
    rows["all", "capture goes on"] = [each for each in outcomes if not each.ends_at_proof]
    rows["all", "all"] = list(outcomes)
    yield f"| message | field | illegal | {' | '.join(_LEVELS)} | detected |"
    yield "| --- " * 8 + "|"
    for (message, change), row in rows.items():
        counts = " | ".join(str(sum(each.level == level for each in row)) for level in _LEVELS)
        share = f"{100 * sum(each.detected for each in row) / len(row):.1f} %" if row else "-"
        yield f"| {message} | {change} | {len(row)} | {counts} | {share} |"
