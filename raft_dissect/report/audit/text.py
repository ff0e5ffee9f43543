"""The audit as terminal text, laid out for 80 columns or more."""

from __future__ import annotations

from collections import Counter
from itertools import groupby
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.audit import REASONS, Reason
from raft_dissect.audit.rules.leaks import UNUSED
from raft_dissect.report.audit.words import LEVELS, evaluations, explained, group, level, renamed, sentence
from raft_dissect.report.names import ServerNames
from raft_dissect.report.text.page import Page
from raft_dissect.report.text.terminal import wrapped
from raft_dissect.util.escape import visible
from raft_dissect.util.units import counted

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from raft_dissect.audit import AuditFinding, Rule, Tally, Verdicts
    from raft_dissect.report.audit.words import Audited, Level
    from raft_dissect.report.text.terminal import Style
    from raft_dissect.report.times import Clock
    from raft_dissect.values import Place


_MAX_FINDINGS = 5
"""Maximum number of findings shown per rule and level; the JSON output has all of them."""
_MAX_EVIDENCE = 6
"""Maximum number of evidence frames shown per finding."""
_COLOURS: dict[Level, str] = {
    "violation": "red",
    "suspect": "yellow",
    "warning": "yellow",
    "note": "cyan",
    "chat": "dim",
}
_LABEL = max(map(len, LEVELS)) + 4
_NO_BREAK = "_"
"""A placeholder for a non-breaking space. This character never occurs in a rule id or a reason."""
_CORE = {
    "election safety": ("EL-01", "EL-02", "EL-11"),
    "commit by majority": ("CM-02",),
    "log matching": ("LM-01", "LM-03"),
}
"""Raft's core safety properties, and the rules that check them."""
_NEVER = "no applicable messages in the capture"


def audit_text(
    audited: Audited,
    clock: Clock,
    style: Style,
    width: int | None = None,
    *,
    full: bool = True,
    names: ServerNames | None = None,
) -> Iterator[str]:
    """Yield the findings and the summary. With `full`, also show how often each rule was evaluated."""
    verdicts = audited.verdicts
    writer = FindingText(clock, style, width, len(audited.files) > 1, names)
    sections: dict[str, list[AuditFinding]] = {"Findings": [], "Unused bytes": [], "Measurements": []}
    for finding in verdicts.findings:
        title = "Measurements" if level(finding) == "chat" else "Findings"
        sections[title if finding.rule is not UNUSED else "Unused bytes"].append(finding)
    for title, section in sections.items():
        if section:
            yield from writer.findings(title, section, verdicts.clusters)
            yield ""
    yield from closing(audited, style, width, full=full)


def closing(audited: Audited, style: Style, width: int | None, *, full: bool) -> Iterator[str]:
    """Yield the summary, and the safety properties that it does not cover. `full` adds each rule's counts."""
    if full:
        yield style.paint("Rules", "bold")
        yield from _rules(audited.verdicts.tallies, width)
        yield ""
    else:
        yield from wrapped("--full shows which rules were evaluated, and why others were not.", width, "", "")
    for text in (_conclusion(audited.verdicts), *_unchecked(audited.verdicts)):
        yield from wrapped(text, width, "", "")


class FindingText:
    def __init__(
        self, clock: Clock, style: Style, width: int | None, several: bool, names: ServerNames | None = None
    ) -> None:
        """With `several` files, each frame number is prefixed with its file number."""
        self._names = names or ServerNames()
        self._page = Page(clock, style, self._names, width, several)
        self._clusters = 1

    def findings(self, title: str, findings: Sequence[AuditFinding], clusters: int) -> Iterator[str]:
        """Yield a titled section of findings: most severe first, grouped by rule, with consequences under causes."""
        yield self._page.style.paint(title, "bold")
        for chain in chains(findings):
            yield from self._same(chain.rule, chain.level, chain.findings, clusters)
            yield from self._consequences(chain.consequences, clusters)

    def _consequences(self, findings: Sequence[AuditFinding], clusters: int) -> Iterator[str]:
        """Yield the consequences, showing only the first one for each rule."""
        by_rule: dict[Rule, list[AuditFinding]] = {}
        for finding in findings:
            by_rule.setdefault(finding.rule, []).append(finding)
        if by_rule:
            yield from self._indented("Consequences:")
        for rule, same in by_rule.items():
            more = sum(finding.times for finding in same) - 1
            again = f"; {counted(more, 'more finding')} of this rule" if more else ""
            yield from self._indented(
                f"- {rule.id} ({level(same[0])}): {sentence(same[0], clusters)} At {self._moment(same[0].place)}{again}"
            )

    def _same(self, rule: Rule, level_: Level, findings: Sequence[AuditFinding], clusters: int) -> Iterator[str]:
        yield from self._head(rule, level_)
        for finding in findings[:_MAX_FINDINGS]:
            yield from self._finding(finding, clusters)
        if len(findings) > _MAX_FINDINGS:
            more = f"and {counted(len(findings) - _MAX_FINDINGS, 'more finding')} of this rule; --json lists them all"
            yield from self._indented(more)
        texts = dict.fromkeys(text for finding in findings for text in explained(finding))
        for text in texts:
            yield from self._indented(text)

    def one(self, finding: AuditFinding) -> Iterator[str]:
        """Yield a single finding for streaming output. Its cluster is shown only once several clusters are known."""
        self.clusters(finding.cluster + 1)
        yield from self._head(finding.rule, level(finding))
        yield from self._finding(finding, self._clusters)
        for text in explained(finding):
            yield from self._indented(text)

    def clusters(self, number: int) -> None:
        """Record that there are at least `number` clusters."""
        self._clusters = max(self._clusters, number)

    def _head(self, rule: Rule, level_: Level) -> Iterator[str]:
        word = "info" if level_ == "chat" else level_
        label = f"  {word}".ljust(_LABEL)
        first, *others = wrapped(f"{rule.id} {rule.fault or rule.title}", self._page.width, label, " " * _LABEL)
        yield "  " + self._page.style.paint(word, _COLOURS[level_]) + first[2 + len(word) :]
        yield from others

    def _finding(self, finding: AuditFinding, clusters: int) -> Iterator[str]:
        yield from self._indented(sentence(finding, clusters))
        yield from self._indented(self._where(finding))

    def _where(self, finding: AuditFinding) -> str:
        page = self._page
        frames = ", ".join(map(page.frame, finding.evidence[:_MAX_EVIDENCE]))
        more = len(finding.evidence) - _MAX_EVIDENCE
        text = f"at {page.time(finding.place)}, {'frame' if len(finding.evidence) == 1 else 'frames'} {frames}"
        text += f" and {more:,} more" if more > 0 else ""
        if finding.last is not None:
            text += f"; {finding.times:,} times, last at {self._moment(finding.last)}"
        return text

    def again(self, findings: Iterable[AuditFinding]) -> Iterator[str]:
        """Yield the repeat count of each finding that recurred after it was printed."""
        for finding in findings:
            if finding.last is not None:
                first = self._moment(finding.place)
                text = f"{finding.rule.id} at {first} occurred {finding.times:,} times, last at "
                yield from wrapped(text + self._moment(finding.last), self._page.width, "")

    def _moment(self, place: Place) -> str:
        return f"{self._page.time(place)}, frame {self._page.frame(place)}"

    def _indented(self, text: str) -> list[str]:
        return self._page.note(visible(renamed(text, self._names)), " " * _LABEL)


def _rules(tallies: Sequence[Tally], width: int | None) -> Iterator[str]:
    evaluated = [tally for tally in tallies if evaluations(tally)]
    measured = [tally for tally in evaluated if tally.rule.severity == "chat"]
    checked = [tally for tally in evaluated if tally not in measured]
    held = [tally for tally in checked if tally.held == evaluations(tally)]
    failed = [tally for tally in checked if tally.held != evaluations(tally)]
    if failed:
        yield "  with findings:"
    for tally in failed:
        yield from wrapped(_failed(tally), width, "    ", "      ")
    if held:
        yield "  passed (number of checks):"
    for _, of_group in groupby(held, key=lambda tally: group(tally.rule.id)):
        yield from _items("", "  ", ((tally.rule.id, tally.held) for tally in of_group), width)
    if measured:
        yield "  measured:"
        yield from _items("", "  ", ((tally.rule.id, evaluations(tally)) for tally in measured), width)
    yield from _unevaluated("sometimes skipped", [tally for tally in evaluated if tally.not_evaluated], width)
    yield from _unevaluated("never evaluated", [tally for tally in tallies if not evaluations(tally)], width)


def _failed(tally: Tally) -> str:
    counts = (
        (tally.violations, "violation"),
        (tally.suspects, "suspect"),
        (tally.observations, "observation"),
    )
    found = ", ".join(counted(count, noun) for count, noun in counts if count)
    return f"{tally.rule.id}: {found}, passed {counted(tally.held, 'time')}"


def _unevaluated(title: str, tallies: Sequence[Tally], width: int | None) -> Iterator[str]:
    """Yield the rules grouped by their most frequent reason for being skipped."""
    if not tallies:
        return
    yield f"  {title}:"
    by_reason: dict[Reason | None, list[tuple[str, int]]] = {}
    for tally in tallies:
        reason = max(tally.not_evaluated, key=tally.not_evaluated.__getitem__, default=None)
        by_reason.setdefault(reason, []).append((tally.rule.id, sum(tally.not_evaluated.values())))
    for reason, items in by_reason.items():
        why = _NEVER if reason is None else REASONS[reason]
        yield from _items(f"{why}: ", ", ", items, width)


def _items(before: str, between: str, items: Iterable[tuple[str, int]], width: int | None) -> Iterator[str]:
    """Yield rule ids with their counts, never breaking a line between an id and its count."""
    texts = between.join(f"{id_}{_NO_BREAK}{count:,}" if count else id_ for id_, count in items)
    for line in wrapped(before + texts, width, "    ", "      "):
        yield line.replace(_NO_BREAK, " ")


def _conclusion(verdicts: Verdicts) -> str:
    tallies = verdicts.tallies
    evaluated = [tally for tally in tallies if evaluations(tally)]
    times = sum(map(evaluations, evaluated))
    clusters = f" of {counted(verdicts.clusters, 'cluster')}" if verdicts.clusters != 1 else ""
    checked = (
        f"Evaluated {len(evaluated):,} of {counted(len(tallies), 'rule')} "
        f"on {counted(verdicts.messages, 'message')}{clusters} ({counted(times, 'check')})"
    )
    found: dict[Level, int] = dict.fromkeys(LEVELS, 0)
    for finding in verdicts.findings:
        found[level(finding)] += 1
    del found["chat"]
    if not any(found.values()):
        return f"Nothing found. {checked}."
    texts = ", ".join(counted(count, level_) for level_, count in found.items() if count)
    return f"Found {texts}. {checked}."


def _unchecked(verdicts: Verdicts) -> Iterator[str]:
    """Yield a sentence for each reason that kept a core safety property from being checked, with its remedy."""
    tallies = {tally.rule.id: tally for tally in verdicts.tallies}
    properties: dict[Reason, list[str]] = {}
    for name, ids in _CORE.items():
        skipped = [tallies[id_] for id_ in ids if id_ in tallies and _skips(tallies[id_])]
        if skipped:
            reasons = sum(map(_skips, skipped), Counter[Reason]())
            partly = "partly " if all(map(evaluations, skipped)) else ""
            rules = ", ".join(tally.rule.id for tally in skipped)
            properties.setdefault(reasons.most_common(1)[0][0], []).append(f"{name} ({partly}{rules})")
    for reason, names in properties.items():
        yield f"Not checked: {' and '.join(names)}, because {REASONS[reason]}."


def _skips(tally: Tally) -> Counter[Reason]:
    """Count a rule's skips by reason. The first mention of an entry has nothing to match, so that is no omission."""
    skips = Counter(tally.not_evaluated)
    if tally.rule.id == "LM-03":
        del skips["earlier_history"]
    return skips


class Chain(NamedTuple):
    """The root-cause findings of one rule and level, and their consequences."""

    rule: Rule
    level: Level
    findings: list[AuditFinding]
    consequences: list[AuditFinding]
    """The consequences, in time order."""


def chains(findings: Sequence[AuditFinding]) -> list[Chain]:
    """Return the chains sorted by severity, then by time. A chain is as severe as its worst consequence."""
    first: dict[tuple[int, str], AuditFinding] = {}  # by cluster and rule
    for finding in sorted(findings, key=lambda finding: finding.place):
        first.setdefault((finding.cluster, finding.rule.id), finding)
    found: dict[tuple[Rule, Level], Chain] = {}
    consequences = []
    for finding in findings:
        root = _root(finding, first)
        if root is finding:
            key = finding.rule, level(finding)
            found.setdefault(key, Chain(*key, [], [])).findings.append(finding)
        else:
            consequences.append((root, finding))
    for root, finding in consequences:
        found[root.rule, level(root)].consequences.append(finding)
    return sorted(found.values(), key=_order)


def _root(finding: AuditFinding, first: Mapping[tuple[int, str], AuditFinding]) -> AuditFinding:
    """Return the root cause of a finding, which may be the finding itself."""
    causes = (first.get((finding.cluster, id_)) for id_ in finding.rule.follows)
    earlier = [cause for cause in causes if cause is not None and cause.place <= finding.place]
    return _root(min(earlier, key=lambda cause: cause.place), first) if earlier else finding


def _order(chain: Chain) -> tuple[int, object]:
    levels = map(level, (*chain.findings, *chain.consequences))
    return min(map(LEVELS.index, levels)), chain.findings[0].place
