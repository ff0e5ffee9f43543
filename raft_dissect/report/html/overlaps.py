"""Groups overlapping marks and bars, so that a drawing stays readable and small for any number of events."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from raft_dissect.report.html.lanes import Mark, Stretch


class MarkGroup(NamedTuple):
    """A group of marks that would overlap. It often contains only one mark."""

    x: float
    marks: list[Mark]


class Bar(NamedTuple):
    """A group of stretches that would overlap or touch. It often contains only one stretch."""

    left: float
    right: float
    stretches: list[Stretch]

    def share(self, x: Callable[[int], float]) -> float | None:
        """Return the fraction of the bar that its stretches cover, but at least 0.2 so that the bar stays visible."""
        if len(self.stretches) == 1:
            return None
        covered = sum(x(stretch.last_ns) - x(stretch.first_ns) for stretch in self.stretches)
        return min(max(covered / (self.right - self.left), 0.2), 1)


def short_count(count: int) -> str:
    """Format a number in at most four characters."""
    for unit, power in (("", 0), ("k", 3), ("M", 6)):
        if count < 10 ** (power + 3) or unit == "M":
            break
    return f"{count // 10**power}{unit}"


def group_marks(marks: Iterable[Mark], x: Callable[[int], float], apart: float) -> list[MarkGroup]:
    """Group marks that are less than `apart` pixels from a group's first mark.

    A group is drawn with its count, so it needs more space than a single mark.
    """
    found: list[MarkGroup] = []
    for mark in sorted(marks, key=lambda mark: mark.place.time_ns):
        at = x(mark.place.time_ns)
        if found and at - found[-1].x < (apart if len(found[-1].marks) == 1 else apart + 12):
            found[-1].marks.append(mark)
        else:
            found.append(MarkGroup(at, [mark]))
    return found


def bars(stretches: Sequence[Stretch], x: Callable[[int], float], apart: float, least: float = 0) -> list[Bar]:
    """Convert stretches to bars at least `least` pixels wide, merging those closer than `apart`."""
    found: list[Bar] = []
    for stretch in sorted(stretches, key=lambda stretch: stretch.first_ns):
        left = x(stretch.first_ns)
        right = max(x(stretch.last_ns), left + least)
        if found and left - found[-1].right < apart:
            last = found[-1]
            last.stretches.append(stretch)
            found[-1] = Bar(last.left, max(last.right, right), last.stretches)
        else:
            found.append(Bar(left, right, [stretch]))
    return found
