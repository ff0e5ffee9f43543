"""Formats capture times in UTC or another time zone."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING

from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    from collections.abc import Callable
    from datetime import tzinfo


class Clock:
    """Formats nanoseconds since the Unix epoch in one time zone. The most recently formatted second is cached."""

    def __init__(self, zone: tzinfo = UTC, clock_ns: Callable[[int], int] = int) -> None:
        """`clock_ns` maps the analysis's monotonic time to the capture's timestamps, in case the clock was set back."""
        self.nanoseconds = clock_ns
        self._zone = zone
        self._second = -1
        self._moment = datetime.fromtimestamp(0, zone)
        self._iso = ("", "")
        self._time_of_day = ""

    def iso(self, time_ns: int) -> str:
        """ISO 8601 with nanoseconds, such as 2026-11-23T04:46:26.214704000Z."""
        time_ns = self._seek(time_ns)
        before, after = self._iso
        return f"{before}.{time_ns % SECOND_NS:09d}{after}"

    def day(self, time_ns: int) -> str:
        """Date, time to the second and zone, such as 2026-11-23 04:46:26 UTC."""
        self._seek(time_ns)
        return f"{self._moment:%Y-%m-%d %H:%M:%S %Z}"

    def time(self, time_ns: int, digits: int = 6) -> str:
        """Time of day with `digits` fractional digits, such as 04:46:26.214704."""
        time_ns = self._seek(time_ns)
        fraction = f".{time_ns % SECOND_NS:09d}"[: digits + 1] if digits else ""
        return self._time_of_day + fraction

    def _seek(self, time_ns: int) -> int:
        """Update the cache for the second of `time_ns`, and return the captured time."""
        clock_ns = self.nanoseconds(time_ns)
        second = clock_ns // SECOND_NS
        if second != self._second:
            self._second = second
            self._moment = datetime.fromtimestamp(second, self._zone)
            text = self._moment.isoformat()
            self._time_of_day = text[11:19]
            self._iso = (text[:19], "Z" if self._zone is UTC else text[19:])
        return clock_ns
