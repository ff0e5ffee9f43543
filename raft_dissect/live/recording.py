"""Packets that are written to files on their way to the analysis."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

from raft_dissect.values import CaptureProblem
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.capture.capturing import Capturing
    from raft_dissect.capture.writer import CaptureWriter
    from raft_dissect.values import TimePassed

_MOST_PROBLEMS = 10


class Recording:
    def __init__(self, capture: Capturing, writer: CaptureWriter | None) -> None:
        self._capture = capture
        self._writer = writer
        self.problems: deque[str] = deque(maxlen=_MOST_PROBLEMS)
        """What was wrong with the writing of late, in a line each; the capture goes on all the same."""

    def blocks(self) -> Iterator[PacketBlock | CaptureProblem | TimePassed]:
        """Yield what the capture does, and at once what is wrong with the writing."""
        for item in self._capture.blocks():
            if self._writer is not None and isinstance(item, PacketBlock):
                problem = self._writer.write(item)
                if problem is not None:
                    self.problems.append(problem)
                    time_ns = item.columns.times[item.begin]
                    yield CaptureProblem("not_written", item.file, item.frame - 1, 0, problem, time_ns=time_ns)
            yield item

    def close(self) -> None:
        """End the capture, and the file with all that was captured by now."""
        if self._writer is not None:
            self._capture.stop()
            for _ in self.blocks():
                pass
            problem = self._writer.close()
            if problem is not None:
                self.problems.append(problem)
        self._capture.close()
