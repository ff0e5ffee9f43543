"""Reports of packets that a live capture dropped: their order among the packets, and their record in a pcapng file.

The record is the comment of an Interface Statistics Block; docs/compatibility.md describes it.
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
    """Return the report that `count` packets were dropped between two times, in nanoseconds since the epoch."""
    return CaptureProblem(
        "dropped", file, 0, 0, detail, size=count, time_ns=last_ns, duration_ns=max(last_ns - first_ns, 0)
    )


def discarded(name: str, file: int, count: int, first_ns: int, last_ns: int) -> CaptureProblem:
    """Return the report of a backlog that was still unread when the capture had to end."""
    return dropped(file, count, first_ns, last_ns, f"{counted(count, 'packet')} of {name} discarded to end on time")


def interval(problem: CaptureProblem) -> tuple[int, int]:
    """Return the times between which the packets of a `dropped` report were dropped."""
    last_ns = problem.time_ns or 0
    return last_ns - problem.duration_ns, last_ns


class PendingDrops:
    """Holds each report until the reader reaches its time: the ring still has older packets when drops are noticed."""

    def __init__(self) -> None:
        self._pending: list[CaptureProblem] = []

    def add(self, problem: CaptureProblem) -> None:
        self._pending.append(problem)

    def due(self, time_ns: int, frame: int) -> Iterator[CaptureProblem]:
        """Yield the reports that start at or before a time, or early if too many wait; `frame` is the last frame."""
        while self._pending and (interval(self._pending[0])[0] <= time_ns or len(self._pending) > _MAX_PENDING):
            yield self._pending.pop(0)._replace(frame=frame)


def encode_drop(problem: CaptureProblem) -> bytes:
    """Return the comment for a report. The time of its block is the start of the interval."""
    return f"dropped packets={problem.size or 0} ns={problem.duration_ns}".encode()


def decode_drop(comment: bytes, place: Place) -> CaptureProblem | None:
    """Return the report in the comment of a block at `place`; None for any other comment."""
    match = _RECORD.fullmatch(comment)
    if match is None:
        return None
    count, duration_ns = int(match[1]), int(match[2])
    detail = f"the capture dropped {counted(count, 'packet')} within {duration(duration_ns / 1e9)}"
    return dropped(place.file, count, place.time_ns, place.time_ns + duration_ns, detail)._replace(frame=place.frame)
