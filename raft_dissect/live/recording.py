"""Writes a live capture to files while passing it on to the analysis."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

from raft_dissect.values import CaptureProblem, Place, ProcessEvent, TimePassed
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.capture.capturing import Capturing, LiveItem
    from raft_dissect.capture.writer import CaptureWriter

_MAX_PROBLEMS = 10


class Recording:
    def __init__(self, capture: Capturing, writer: CaptureWriter | None) -> None:
        self._capture = capture
        self._writer = writer
        self.problems: deque[str] = deque(maxlen=_MAX_PROBLEMS)
        """The latest write errors, one line each. They do not stop the capture."""

    def blocks(self) -> Iterator[LiveItem]:
        """Yield the capture's items, and a `not_written` problem as soon as writing fails."""
        for item in self._capture.blocks():
            problem = None if self._writer is None else self._write(self._writer, item)
            if problem is not None:
                self.problems.append(problem.detail)
                yield problem
            yield item

    def _write(self, writer: CaptureWriter, item: LiveItem) -> CaptureProblem | None:
        if isinstance(item, PacketBlock):
            problem, place = writer.write(item), Place(item.columns.times[item.begin], item.frame - 1, item.file)
        elif isinstance(item, ProcessEvent):
            problem, place = writer.write_event(item), item.place
        elif isinstance(item, TimePassed):
            problem, place = writer.pass_time(item.time_ns), Place(item.time_ns, self._capture.frame)
        elif item.kind == "dropped":
            problem, place = writer.write_drop(item), Place(item.time_ns or 0, item.frame, item.file)
        else:
            return None
        if problem is None:
            return None
        return CaptureProblem("not_written", place.file, place.frame, 0, problem, time_ns=place.time_ns)

    def close(self) -> None:
        """Stop the capture, write its remaining packets, and close the file."""
        if self._writer is not None:
            self._capture.stop()
            for _ in self.blocks():
                pass
            problem = self._writer.close()
            if problem is not None:
                self.problems.append(problem)
        self._capture.close()
