"""Count the verdicts by batch, view, surroundings and class of error, and compare them with the thresholds."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from tests.drills.truth import Truth, View
    from tests.drills.verdict import Verdict

MIN_NAMED = 0.97
"""The share of the views with evidence in which the cause must be named."""
MAX_FALSE = 0.005
"""The share of all views that may have a false statement. None may blame a healthy server."""
_SOURCES = {"wire": "tcpdump", "process": "`--process`", "process+wire": "`--process -i`"}
_SOURCES |= {"health": "`health`", "probe": "`health --probe`"}


class Judged(NamedTuple):
    batch: str
    truth: Truth
    view: View
    verdict: Verdict


class Score(NamedTuple):
    """Numbers of views."""

    views: int
    evident: int
    named: int
    false: int
    blaming: int


_GROUPINGS: dict[str, Callable[[Judged], str | int]] = {
    "fault": lambda item: item.truth.scenario,
    "product": lambda item: item.truth.product,
    "members": lambda item: len(item.truth.members),
    "addressing": lambda item: item.truth.surroundings.addressing,
    "latency setting (ms, 0 is the default)": lambda item: item.truth.surroundings.latency_ms or 0,
    "member list": lambda item: "yes" if item.view.member_list else "no",
    "arrival (s)": lambda item: item.truth.surroundings.arrival_seconds if item.view.window == "late" else 0,
    "view": lambda item: f"{_SOURCES[item.view.source]}, {item.view.window}",
    "batch": lambda item: item.batch,
}


def score(judged: Sequence[Judged]) -> Score:
    verdicts = [item.verdict for item in judged]
    return Score(
        views=len(verdicts),
        evident=sum(verdict.holds_evidence for verdict in verdicts),
        named=sum(verdict.is_named for verdict in verdicts),
        false=sum(bool(verdict.false) for verdict in verdicts),
        blaming=sum(verdict.blames_healthy for verdict in verdicts),
    )


def passes(judged: Sequence[Judged]) -> bool:
    total = score(judged)
    return total.named >= MIN_NAMED * total.evident and total.false <= MAX_FALSE * total.views and not total.blaming


def tables(judged: Sequence[Judged]) -> Iterator[str]:
    """The lines of the result, in Markdown."""
    yield from _errors(judged)
    for heading, key in _GROUPINGS.items():
        groups = defaultdict(list)
        for item in judged:
            groups[key(item)].append(item)
        yield f"\n| {heading} | views | hold the evidence | named | false | blame a healthy server |"
        yield f"| --- |{' ---: |' * len(Score._fields)}"
        for label in sorted(groups):
            yield f"| {label} | {' | '.join(map(str, score(groups[label])))} |"
    yield f"\n{_summary(judged)}"


def _errors(judged: Sequence[Judged]) -> Iterator[str]:
    """A class is a reason without its members. A view counts once in each of its classes."""
    classes: Counter[str] = Counter()
    for item in judged:
        reasons = (*(f"false, {r}" for r in item.verdict.false), *(f"missed: {r}" for r in item.verdict.missed))
        classes.update({re.sub(r"\b\d+(, \d+)*\b", "N", reason) for reason in reasons})
    if classes:
        yield "\n| class of error | views |\n| --- | ---: |"
        yield from (f"| {name} | {count} |" for name, count in classes.most_common())


def _summary(judged: Sequence[Judged]) -> str:
    total, truths = score(judged), {id(item.truth): item.truth for item in judged}.values()
    return (
        f"{len(truths)} recordings ({sum(len(truth.failed_attempts) for truth in truths)} attempts discarded). "
        f"Cause named in {total.named} of {total.evident} views that hold the evidence "
        f"({100 * total.named / max(total.evident, 1):.1f} %). "
        f"False statements in {total.false} of {total.views} views ({100 * total.false / total.views:.1f} %). "
        f"A healthy server is blamed in {total.blaming}."
    )
