"""Measure how long a sender has been backlogged, with more data to send than the path delivers."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from raft_dissect.values.messages import Place

_IDLE_NS = 200_000_000
"""A pause this long after a complete message shows that no data was queued."""
LASTING_NS = 6_000_000_000
"""Minimum duration of a bulk transfer. A leader probe takes less time, even over a congested link."""
MIN_TRANSFER_BYTES = 32 * 1024


class BulkTransfer(NamedTuple):
    """A long period, now over, in which a sender had a backlog."""

    first: Place
    ended: Place
    """The first packet that shows its end."""
    last_ns: int
    bytes: int | None = None
    """The size of the encrypted data; None if readable acknowledgements show the backlog."""


class Saturation:
    """The current run of segments during which the sender was almost never idle.

    TCP splits queued data into segments regardless of message boundaries, so a pause inside a message is not idle time.
    """

    __slots__ = ("_idle_ns", "_is_drained", "_resent", "bytes", "finished", "first", "last_ns")

    def __init__(self, first: Place) -> None:
        self.first, self.last_ns = first, first.time_ns
        """The first segment of the run, and the time of its last progress."""
        self.bytes = self._idle_ns = self._resent = 0
        self._is_drained = True
        self.finished: BulkTransfer | None = None
        """The latest earlier run that was a bulk transfer."""

    def segment(self, size: int, place: Place, ends_message: bool, begins_message: bool | None = None) -> None:
        """Record a segment with new data. `begins_message` corrects a guess about the end of the previous segment."""
        self._is_drained = self._is_drained if begins_message is None else begins_message
        pause_ns = place.time_ns - self.last_ns
        self._idle_ns += pause_ns * self._is_drained
        if self._is_drained and (pause_ns >= _IDLE_NS or 3 * self._idle_ns > place.time_ns - self.first.time_ns):
            if self.last_ns - self.first.time_ns >= LASTING_NS and self.bytes >= MIN_TRANSFER_BYTES:
                self.finished = BulkTransfer(self.first, place, self.last_ns, self.bytes)
            self.first, self.bytes, self._idle_ns = place, 0, 0
        self.bytes += size
        self.last_ns, self._is_drained = place.time_ns, ends_message

    def retransmission(self, position: int, place: Place) -> None:
        """Record a retransmission. A blocked connection repeats one segment, so resending later data shows progress."""
        if position > self._resent > 0 and not self._is_drained:
            self.last_ns = place.time_ns
        self._resent = position
