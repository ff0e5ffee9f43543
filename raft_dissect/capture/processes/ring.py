"""A BPF ring buffer, which the kernel fills and this process empties.

Source: the kernel's Documentation/bpf/ringbuf.rst.

The kernel writes a record's header with the busy bit set, publishes the producer position with a store-release, writes
the data, and clears the busy bit with a full barrier. It reuses space only after a load-acquire shows that the consumer
position is past that space.

Invariant: a header is loaded only after the producer position that covers it, data is loaded only after a header with
the busy bit clear, and the consumer position is stored only after the data has been read. A memory barrier separates
each step from the next. Positions and headers are accessed as items of a typed memoryview, so each is a single aligned
access.
"""

from __future__ import annotations

import mmap
import os
from typing import TYPE_CHECKING

from raft_dissect.capture.memory_barrier import memory_barrier
from raft_dissect.capture.processes import bpf

if TYPE_CHECKING:
    from collections.abc import Iterator

_HEADER = 8
_IS_BUSY, _IS_DISCARDED = 1 << 31, 1 << 30
_LENGTH = _IS_DISCARDED - 1


class Ring:
    def __init__(self, size: int) -> None:
        """Create a ring; `size` is a power of two, and at least a page."""
        page = mmap.PAGESIZE
        self._mask = size - 1
        self.descriptor = bpf.create_map(bpf.RING, 0, 0, size)
        try:
            # The kernel maps the data twice in a row, so that no event wraps around.
            shared = memoryview(mmap.mmap(self.descriptor, page + 2 * size, prot=mmap.PROT_READ, offset=page))
            self._consumer = memoryview(mmap.mmap(self.descriptor, page)).cast("Q")
        except BaseException:
            os.close(self.descriptor)
            raise
        self._producer = shared[:page].cast("Q")
        self._data = shared[page:]
        self._words = self._data.cast("I")

    @property
    def filled(self) -> float:
        """The fraction of the ring that is waiting to be read."""
        return (self._producer[0] - self._consumer[0]) / (self._mask + 1)

    def events(self, most: int) -> Iterator[memoryview]:
        """Take the committed events, up to about `most` bytes. They are valid until the iterator is exhausted."""
        records, position = self._committed(most)
        if position == self._consumer[0]:
            return
        memory_barrier()  # acquire the headers
        for start, length in records:
            yield self._data[start : start + length]
        self._release(position)

    def discard(self) -> int:
        """Drop the committed events unread, and return their number."""
        records, position = self._committed(self._mask + 1)
        self._release(position)
        return len(records)

    def _committed(self, most: int) -> tuple[list[tuple[int, int]], int]:
        """Return the offset and length of each event in the next `most` bytes, and the position after them."""
        records: list[tuple[int, int]] = []
        position = self._consumer[0]
        end = min(self._producer[0], position + most)
        if position < end:
            memory_barrier()  # acquire the producer position
        while position < end:
            at = position & self._mask
            header = self._words[at // 4]
            if header & _IS_BUSY:
                break  # the kernel is still writing this event
            length = header & _LENGTH
            if not header & _IS_DISCARDED:
                records.append((at + _HEADER, length))
            position += -(-(_HEADER + length) // 8) * 8
        return records, position

    def _release(self, position: int) -> None:
        memory_barrier()  # release the space
        self._consumer[0] = position

    def close(self) -> None:
        for view in (self._words, self._data, self._producer, self._consumer):
            view.release()
        os.close(self.descriptor)
