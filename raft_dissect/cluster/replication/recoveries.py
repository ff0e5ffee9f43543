"""Records the latest period in which a follower worked off a backlog without rejecting any request."""

from __future__ import annotations

from raft_dissect.observed.saturation import BulkTransfer
from raft_dissect.values import Place

LONG_BEHIND_NS = 5_000_000_000
"""No working disk takes this long to persist an entry."""
_LONG_NS = LONG_BEHIND_NS  # a C constant in the compiled build
_STEP_NS = 1_000_000_000


class Recoveries:
    """Times how long a follower needs to reach the index at which the leader's log ended, one index at a time."""

    __slots__ = ("_advanced_ns", "_file", "_frame", "_is_continued", "_since_ns", "latest", "target")

    def __init__(self) -> None:
        self.latest: BulkTransfer | None = None
        self.target = -1
        """The index that is being timed; -1 if the follower had every entry at its last acknowledgement."""
        self._since_ns = self._frame = self._file = self._advanced_ns = 0
        self._is_continued = False

    def acknowledged(self, index: int, log_end: int, time_ns: int, frame: int, file: int) -> None:
        """Record that the match index has advanced."""
        if index < self.target:
            if not self._advanced_ns and time_ns - self._since_ns >= _STEP_NS:
                self._advanced_ns = time_ns
            return
        # After a stall of either side, all acknowledgements arrive at once.
        is_gradual = self.target >= 0 and 0 < self._advanced_ns <= time_ns - _STEP_NS
        is_long = is_gradual and time_ns - self._since_ns >= _LONG_NS
        if is_long:
            earlier = self.latest if self._is_continued else None
            first = earlier.first if earlier else Place(self._since_ns, self._frame, self._file)
            self.latest = BulkTransfer(first, Place(time_ns, frame, file), time_ns)
        self._is_continued, self.target = is_long, log_end if log_end > index else -1
        self._since_ns, self._frame, self._file, self._advanced_ns = time_ns, frame, file, 0
