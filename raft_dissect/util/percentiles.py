"""Logarithmic histograms, which give percentiles accurate to within 2 % in bounded memory."""

from __future__ import annotations

from array import array
from bisect import bisect_left
from itertools import accumulate
from typing import TYPE_CHECKING, NamedTuple, cast

from raft_dissect.util.reprs import brief

if TYPE_CHECKING:
    from collections.abc import Sequence

_FINE = 5
"""Each power of two has 2**_FINE equal buckets, so a bucket's midpoint is within 1.6 % of its values."""
_EXACT = 2 << _FINE
"""Values below this have one bucket each."""
_MORE = (1 << 63) - 1
"""A sentinel that is greater than any recorded value."""
_MAX_SPARSE_SAMPLES = 1024
"""Up to this many samples are counted in a dictionary.

In a large cluster, dense bucket arrays would take most of the memory of each server pair.
"""
COMPILED = not __file__.endswith(".py")


class Spread(NamedTuple):
    """Summary of a distribution. Percentiles (nearest rank) are accurate to 2 %; `min` and `max` are exact."""

    samples: int
    min: float
    p50: float
    p95: float
    p99: float
    max: float

    def less(self, amount: float) -> Spread:
        """Return the distribution with `amount` subtracted from every value, clamped at 0."""
        return Spread(self.samples, *(max(value - amount, 0.0) for value in self[1:]))


class Cumulated(NamedTuple):
    """Cumulative counts for a list of upper bounds, as in a Prometheus histogram. They never decrease."""

    counts: tuple[int, ...]
    """Number of values at or below each bound. A value within 2 % of a bound may be counted on the wrong side."""
    samples: int
    """The total number of values, including those above the last bound."""
    total: float
    """The sum of all values, accurate to 2 %."""

    def plus(self, other: Cumulated) -> Cumulated:
        """Return the sum of two histograms with the same bounds."""
        counts = tuple(map(sum, zip(self.counts, other.counts, strict=True)))
        return Cumulated(counts, self.samples + other.samples, self.total + other.total)


class _Counts:
    """Dense counts for a contiguous range of buckets, which grows as needed."""

    __slots__ = ("_first", "_room", "_times")

    def __init__(self, bucket: int) -> None:
        self._first = bucket >> _FINE << _FINE
        """The lowest bucket that has a counter."""
        self._room = 1 << _FINE
        self._times = _no_counts(self._room)

    def add(self, bucket: int, times: int) -> None:
        place = bucket - self._first
        if place < 0 or place >= self._room:
            self._make_room(bucket)
            place = bucket - self._first
        self._times[place] += times

    def _make_room(self, bucket: int) -> None:
        """Extend the range to cover the power of two that contains `bucket`."""
        before, first, room = self._times, self._first, self._room
        begin = min(bucket >> _FINE << _FINE, first)
        end = max((bucket >> _FINE) + 1 << _FINE, first + room)
        counts = _no_counts(end - begin)
        for place in range(room):
            counts[first - begin + place] = before[place]
        self._times, self._first, self._room = counts, begin, end - begin

    def found(self) -> list[tuple[int, int]]:
        """Return (bucket, count) for each non-empty bucket, in ascending order."""
        times = self._times
        return [(self._first + place, times[place]) for place in range(self._room) if times[place]]


class Histogram:
    """Counts integers from 0 to 2**62 in buckets of constant relative width. Negative values count as 0."""

    __slots__ = ("_few", "_highest", "_lowest", "_many", "samples")

    def __init__(self) -> None:
        self._few: dict[int, int] | None = None
        """Sparse counts by bucket, used while there are few samples; None while all samples fall into one bucket."""
        self._many: _Counts | None = None
        self._lowest = _MORE
        self._highest = 0
        self.samples = 0

    def __repr__(self) -> str:
        return brief(self, "samples")

    def add(self, value: int, times: int = 1) -> None:
        value = max(value, 0)
        if self._many is not None or self._few is not None or value != self._lowest:
            self._count(_bucket(value), times)
            if value < self._lowest:
                self._lowest = value
            if value > self._highest:
                self._highest = value
        self.samples += times

    def merge(self, other: Histogram) -> None:
        if not other.samples:
            return
        for bucket, times in other._buckets():
            self._count(bucket, times)
            self._lowest = min(self._lowest, other._lowest)
            self.samples += times
        self._highest = max(self._highest, other._highest)

    def _count(self, bucket: int, times: int) -> None:
        """Increase the count of a histogram bucket. Must be called before `samples` is increased."""
        if self._many is None and self._few is None and self.samples:
            only = _bucket(self._lowest)
            if only != bucket:
                self._few = {only: self.samples}
        if self._few is not None and self.samples >= _MAX_SPARSE_SAMPLES:
            self._many = _Counts(bucket)
            for each, count in self._few.items():
                self._many.add(each, count)
            self._few = None
        if self._many is not None:
            self._many.add(bucket, times)
        elif self._few is not None:
            self._few[bucket] = self._few.get(bucket, 0) + times

    def _buckets(self) -> list[tuple[int, int]]:
        """Return (bucket, count) for each non-empty bucket, in ascending order."""
        if self._many is not None:
            return self._many.found()
        if self._few is not None:
            return sorted(self._few.items())
        return [(_bucket(self._lowest), self.samples)] if self.samples else []

    def spread(self, unit: float = 1.0) -> Spread | None:
        """Return the summary with values divided by `unit` (1e9 turns nanoseconds into seconds); None if empty."""
        if not self.samples:
            return None
        lowest = self._lowest / unit
        if self._lowest == self._highest:
            return Spread(self.samples, lowest, lowest, lowest, lowest, lowest)
        buckets = self._buckets()
        low, middle, high = [self._percentile(buckets, percent) / unit for percent in (50, 95, 99)]
        return Spread(self.samples, lowest, low, middle, high, self._highest / unit)

    def cumulated(self, bounds: Sequence[float]) -> Cumulated:
        """Return the cumulative counts for ascending upper `bounds`."""
        between = [0] * (len(bounds) + 1)
        total = 0.0
        for bucket, times in self._buckets():
            middle = _middle(bucket)
            between[bisect_left(bounds, middle)] += times
            total += times * middle
        *up_to, samples = accumulate(between)
        return Cumulated(tuple(up_to), samples, total)

    def _percentile(self, buckets: list[tuple[int, int]], percent: int) -> float:
        rank = -(-self.samples * percent // 100)
        for bucket, times in buckets:
            rank -= times
            if rank <= 0:
                return min(max(_middle(bucket), self._lowest), self._highest)
        raise AssertionError("a rank is never more than the number of values")


def _no_counts(room: int) -> list[int]:
    return cast("list[int]", array("q", bytes(8 * room))) if COMPILED else [0] * room


def _bucket(value: int) -> int:
    if value < _EXACT:
        return value
    shift = _shift(value) if COMPILED else value.bit_length() - _FINE - 1
    return (shift << _FINE) + (value >> shift)


def _shift(value: int) -> int:
    """Return the right shift that brings `value` below `_EXACT`, without creating Python objects."""
    shift = 0
    while shift < 48 and value >> shift + 8 >= _EXACT:
        shift += 8
    while value >> shift >= _EXACT:
        shift += 1
    return shift


def _middle(bucket: int) -> float:
    if bucket < _EXACT:
        return bucket
    shift = (bucket >> _FINE) - 1
    return ((bucket - (shift << _FINE)) + 0.5) * (1 << shift) - 0.5


def median(values: Sequence[float]) -> float:
    """Return the median. `statistics.median` is avoided because its module is slow to import."""
    ordered, half = sorted(values), len(values) // 2
    return ordered[half] if len(ordered) % 2 else (ordered[half - 1] + ordered[half]) / 2
