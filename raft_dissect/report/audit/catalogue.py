"""The text of `audit --rules` and `audit --explain`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.report.audit.words import GROUPS, group, rule_details
from raft_dissect.report.text.terminal import table, wrapped

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.audit import Rule
    from raft_dissect.report.text.terminal import Style


def rules_text(rules: Sequence[Rule], style: Style, width: int | None) -> Iterator[str]:
    rows = [(rule.id, rule.severity, rule.title) for rule in rules]
    head, *lines = table(("rule", "severity", "requirement"), rows, style, width=width, flexible=2)
    yield head
    last = ""
    for rule, line in zip(rules, lines, strict=True):
        if group(rule.id) != last:
            last = group(rule.id)
            yield ""
            yield style.paint(GROUPS.get(last, last), "bold")
        yield line


def rule_text(rule: Rule, style: Style, width: int | None) -> Iterator[str]:
    yield from (style.paint(line, "bold") for line in wrapped(f"{rule.id} {rule.title}", width, ""))
    parts = [(label.lower(), text) for label, text in rule_details(rule)]
    indent = max(len(name) for name, _ in parts) + 4
    for name, text in parts:
        first, *others = wrapped(text, width, f"  {name}".ljust(indent), " " * indent)
        yield style.paint(first[:indent], "dim") + first[indent:]
        yield from others
