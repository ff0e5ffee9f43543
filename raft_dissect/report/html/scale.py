"""Maps times and quantities to coordinates, and places the ticks of their axes."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.report.html.markup import WIDTH

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.report.times import Clock

LEFT = 136
RIGHT = 1184
"""`LEFT` and `RIGHT` are the ends of the time axes on a large screen, in pixels."""
_MS = 1_000_000
_S = 1_000 * _MS
_MIN = 60 * _S
_H = 60 * _MIN
_DAY = 24 * _H
_STEPS = (
    *(factor * 10**power for power in range(9) for factor in (1, 2, 5)),
    *(factor * _S for factor in (1, 2, 5, 10, 15, 30)),
    *(factor * _MIN for factor in (1, 2, 5, 10, 15, 30)),
    *(factor * _H for factor in (1, 2, 3, 6, 12)),
    *(factor * _DAY for factor in (1, 2, 7, 14, 30, 60, 120, 365)),
)
"""The candidate intervals between ticks, in nanoseconds. All are round numbers."""


_TICK_APART = 75
"""Minimum distance between ticks with short labels, in pixels."""
_LONG_TICK_APART = 100


class Layout(NamedTuple):
    """The geometry of a drawing with a time axis, in pixels.

    The whole capture must be visible without scrolling, so the page has such a drawing once per layout. The style sheet
    shows the one that fits the screen.
    """

    name: str
    width: int
    left: int
    right: int

    @property
    def has_margin(self) -> bool:
        """Whether names fit to the left of their rows. Otherwise they go above them."""
        return self.left >= LEFT


LAYOUTS = (Layout("wide", WIDTH, LEFT, RIGHT), Layout("narrow", 360, 8, 348))


class Tick(NamedTuple):
    at: float
    label: str


class TimeScale:
    """Maps times to x coordinates between `left` and `right`."""

    def __init__(self, first_ns: int, last_ns: int, left: float, right: float) -> None:
        self.first_ns = first_ns
        self.last_ns = max(last_ns, first_ns + _MS)
        self.left = left
        self.right = right
        self._per_ns = (right - left) / (self.last_ns - first_ns)

    def __call__(self, time_ns: int) -> float:
        """Return the x coordinate of a time, clamped to the axis."""
        within = min(max(time_ns, self.first_ns), self.last_ns)
        return self.left + (within - self.first_ns) * self._per_ns

    def ticks(self, clock: Clock) -> Iterator[Tick]:
        """Yield ticks at round times, as many as fit on the axis."""
        span = self.last_ns - self.first_ns
        fitting = (
            step
            for step in _STEPS
            if step * self._per_ns >= (_LONG_TICK_APART if step < _S or span > _DAY else _TICK_APART)
        )
        step = next(fitting, _STEPS[-1])
        time_ns = -(-self.first_ns // step) * step
        while time_ns <= self.last_ns:
            yield Tick(self(time_ns), self._label(clock, time_ns, step))
            time_ns += step

    def _label(self, clock: Clock, time_ns: int, step: int) -> str:
        digits = max(0, min(9, 9 - round(math.log10(step) - 0.35))) if step < _S else 0
        time = clock.time(time_ns, digits).rstrip(".")
        if step >= _MIN:
            time = time[:5]
        if step >= _DAY:
            return clock.day(time_ns)[:10]
        return f"{clock.day(time_ns)[5:10]} {time}" if self.last_ns - self.first_ns > _DAY else time


class LogScale:
    """Maps positive quantities to a logarithmic axis that starts and ends at powers of ten."""

    def __init__(self, low: float, high: float, left: float, right: float) -> None:
        self._low = math.floor(math.log10(low))
        self._high = max(math.ceil(math.log10(high)), self._low + 1)
        self._left = left
        self._per_decade = (right - left) / (self._high - self._low)

    def __call__(self, value: float) -> float:
        """Return the x coordinate of a quantity, clamped to the axis."""
        power = math.log10(value) if value > 0 else self._low
        return self._left + (min(max(power, self._low), self._high) - self._low) * self._per_decade

    def powers(self) -> Iterator[tuple[float, float]]:
        """Yield the x coordinate and value of each power of ten."""
        for power in range(self._low, self._high + 1):
            yield self(10.0**power), 10.0**power


def rounded_up(value: float) -> float:
    """Round up to 1, 2 or 5 times a power of ten."""
    if value <= 1:
        return 1
    power = 10.0 ** math.floor(math.log10(value))
    return next(factor * power for factor in (1, 2, 5, 10) if factor * power >= value)
