"""Orders the drop reports of a live capture among its packets, and encodes them for pcapng files.

A report is stored as the comment of an Interface Statistics Block; docs/compatibility.md describes the format.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from raft_dissect.util.units import counted, duration
from raft_dissect.values import CaptureProblem

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.values import Place

_RECORD = re.compile(rb"dropped packets=(\d{1,18}) ns=(\d{1,18})(?: .*)?")
_MAX_PENDING = 64


def dropped(file: int, count: int, first_ns: int, last_ns: int, detail: str) -> CaptureProblem:
    """Return a report that `count` packets were dropped between two times, in nanoseconds since the epoch."""
    return CaptureProblem(
        "dropped", file, 0, 0, detail, size=count, time_ns=last_ns, duration_ns=max(last_ns - first_ns, 0)
    )


def discarded(name: str, file: int, count: int, first_ns: int, last_ns: int) -> CaptureProblem:
    """Return a report that a backlog was still unread when the capture had to end."""
    return dropped(file, count, first_ns, last_ns, f"{counted(count, 'packet')} of {name} discarded to end on time")


def interval(problem: CaptureProblem) -> tuple[int, int]:
    """Return the start and end of the interval that a `dropped` report covers."""
    last_ns = problem.time_ns or 0
    return last_ns - problem.duration_ns, last_ns


class PendingDrops:
    """Delays each report until the reader reaches its time, because the ring still holds older packets."""

    def __init__(self) -> None:
        self._pending: list[CaptureProblem] = []

    def add(self, problem: CaptureProblem) -> None:
        self._pending.append(problem)

    def due(self, time_ns: int, frame: int) -> Iterator[CaptureProblem]:
        """Yield the reports that start at or before `time_ns`, and later ones too if too many are pending.

        `frame` is the number of the last frame.
        """
        while self._pending and (interval(self._pending[0])[0] <= time_ns or len(self._pending) > _MAX_PENDING):
            yield self._pending.pop(0)._replace(frame=frame)


def encode_drop(problem: CaptureProblem) -> bytes:
    """Return the comment that encodes a report. The enclosing block's timestamp is the start of the interval."""
    return f"dropped packets={problem.size or 0} ns={problem.duration_ns}".encode()


def decode_drop(comment: bytes, place: Place) -> CaptureProblem | None:
    """Return the report in the comment of a block at `place`; None for any other comment."""
    match = _RECORD.fullmatch(comment)
    if match is None:
        return None
    count, duration_ns = int(match[1]), int(match[2])
    detail = f"the capture dropped {counted(count, 'packet')} within {duration(duration_ns / 1e9)}"
    return dropped(place.file, count, place.time_ns, place.time_ns + duration_ns, detail)._replace(frame=place.frame)
