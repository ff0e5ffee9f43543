"""Format the measurements as Markdown tables."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from readers import COMMANDS, TSHARK, our_name

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from measure import Capture, Measure, Measures
    from readers import Ours


class Measured(NamedTuple):
    """Every reader's cost for a capture, and ours for a smaller one of the same kind."""

    capture: Capture
    measures: Measures
    smaller: Capture
    before: Measures


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """A table in Markdown."""
    lines = [head, ["---"] * len(head), *rows]
    return "".join(f"| {' | '.join(line)} |\n" for line in lines)


def _megabytes(size: float) -> str:
    return f"{size / 1e6:,.0f}"


def _seconds(measure: Measure) -> str:
    return f"{measure.cpu:.2f}" if measure.finished else f"> {measure.cpu:.0f}"


def _ratio(base: Measure, measure: Measure) -> str:
    """The speedup over the baseline; a lower bound if the baseline was stopped."""
    return f"{'' if base.finished else '> '}{base.cpu / measure.cpu:.1f}" if measure.finished else "-"


def of_captures(measured: Sequence[Measured], form: Ours) -> str:
    """The cost of our commands for each capture in one build, and how it scales."""
    rows = []
    for result in measured:
        base, ours = result.measures[TSHARK], [result.measures[our_name(command, form.label)] for command in COMMANDS]
        rows.append(
            (
                result.capture.name,
                f"{result.capture.messages:,}",
                _seconds(base),
                *(_beside(base, each) for each in ours),
                _megabytes(max(each.peak for each in ours)),
                f"{max(_growth(result, our_name(command, form.label)) for command in COMMANDS):.1f} x",
            )
        )
    head = ("capture", "messages", "tshark", *(f"`{command}`" for command in COMMANDS), "peak MB", "growth")
    return table(head, rows)


def _beside(base: Measure, measure: Measure) -> str:
    """A command's cost, and its speedup over the baseline."""
    return f"{_seconds(measure)} ({_ratio(base, measure)} x)" if measure.finished else _seconds(measure)


def _growth(result: Measured, name: str) -> float:
    """The time per byte of the larger capture, relative to the smaller."""
    larger, smaller = result.measures[name], result.before[name]
    return (larger.cpu / result.capture.size) / (smaller.cpu / result.smaller.size)


def of_readers(capture: Capture, measures: Measures) -> str:
    """Every reader's cost for one capture, and the number of complete messages that it found."""
    base = measures[TSHARK]
    rows = [
        (
            name,
            _seconds(measure),
            _ratio(base, measure),
            _megabytes(measure.peak),
            "-" if measure.found is None else f"{measure.found:,} of {capture.captured:,}",
        )
        for name, measure in measures.items()
    ]
    return table(("reader", "CPU s", "times tshark", "peak MB", "messages found"), rows)
