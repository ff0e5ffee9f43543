"""Follows a file that is still being written, like `tail -f`."""

from __future__ import annotations

import os
import time
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from raft_dissect.capture.stream import RawFile

_POLL_SECONDS = 0.2


class FollowedFile:
    """An unbuffered regular file whose `read` waits for data until the file is deleted. Renaming has no effect."""

    def __init__(self, file: RawFile) -> None:
        self._file = file
        self._position = 0
        self.stopped = False

    def stop(self) -> None:
        """Stop waiting, and treat the current position as the end. A signal handler may call this during `read`."""
        self.stopped = True

    def read(self, size: int, /) -> bytes:
        """Return data as soon as any is available, or empty bytes at the end. Raises OSError if the file shrinks."""
        while not self.stopped:
            # Check before reading, so that data written just before the deletion is not missed.
            status = os.fstat(self._file.fileno())
            data = self._file.read(size) or b""
            self._position += len(data)
            if data or status.st_nlink == 0:
                return data
            if status.st_size < self._position:
                raise OSError("the file shrank while it was being followed; if it was rewritten, read it again")
            time.sleep(_POLL_SECONDS)
        return b""
