"""Leave bulk transfers out of an overloaded capture. LXD and Incus move images and instances over their Raft port.

Invariant: no Raft connection is chosen. Raft sends only from the connecting side, so a download is never Raft. An
upload may be a snapshot that began before the capture, unless the trace rules that out. The kernel's filter compares
only ports, so another host's connection with the same two ports would be left to the trace.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.streams.segments import reverse_key
from raft_dissect.util.bounded import put, trim

if TYPE_CHECKING:
    from collections.abc import Collection

    from raft_dissect.capture.interfaces.live import LiveCapture
    from raft_dissect.streams.segments import Segment

BULK_BYTES = 1 << 20
"""A connection is left out once one side has sent this much while the capture was behind."""
_MAX_COUNTED = 1024
_MAX_SKIPPED = 16
"""In directions, of which each connection has two."""


class BulkTransfers:
    """Finds the bulk transfers among the packets of a capture, and makes its kernel filter reject them."""

    def __init__(self, capture: LiveCapture, ports: Collection[int]) -> None:
        """`ports` are those on which the servers listen."""
        self._capture = capture
        self._ports = {port.to_bytes(2, "big") for port in ports}
        self._bytes: dict[bytes, int] = {}
        self._skipped: dict[bytes, None] = {}
        self.is_behind = False
        """Whether the capture is in danger of dropping packets. Only then does a transfer count."""

    def skips(self, segment: Segment, *, is_ruled_out: bool) -> bool:
        """Whether to omit a segment without known plaintext. The ring still holds those from before a new filter.

        `is_ruled_out` means that the trace shows its connection not to carry Raft.
        """
        key = segment.key
        if key in self._skipped:
            return True
        is_download, is_upload = key[-4:-2] in self._ports, key[-2:] in self._ports
        if self.is_behind and (is_ruled_out if is_upload else is_download):
            self._count(key, segment.length)
        return False

    def _count(self, key: bytes, size: int) -> None:
        total = self._bytes.pop(key, 0) + size
        if total < BULK_BYTES:
            put(self._bytes, key, total, _MAX_COUNTED)
            return
        self._skipped |= dict.fromkeys((key, reverse_key(key)))
        trim(self._skipped, _MAX_SKIPPED)
        self._capture.reject([int.from_bytes(skipped[-4:], "big") for skipped in self._skipped])
