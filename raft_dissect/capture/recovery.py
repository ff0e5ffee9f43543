"""Find where to resume reading after damage in a capture file. This is format-independent, and does no I/O.

Neither pcap nor pcapng marks record boundaries, so the search looks for a chain of consecutive plausible records. A
packet's payload can itself contain a capture. Such a nested capture also forms a chain, but that chain ends where the
packet ends. A chain therefore counts only if it is longer than the longest packet so far, or reaches the end of the
file.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple, Protocol

if TYPE_CHECKING:
    import re
    from collections.abc import Callable

ENOUGH_RECORDS = 3
"""Minimum number of records in a chain. A shorter chain can suffice if it ends exactly at the end of the file."""

MAX_STEPS = 5_000_000
"""Maximum records examined in false chains per file. This limits the time spent on a hostile file to about 10 s."""

STEPS_PER_SEARCH = 50
"""Minimum cost of a search against `MAX_STEPS`. This limits a file to about 100,000 damaged regions."""

_MAX_EXTRA_BYTES = 1024 * 1024
"""Maximum extra bytes to wait for, so that a large buffer is not copied for every few bytes of input."""


class Chain(Protocol):
    """Validates consecutive records, starting with a candidate for the first one after the damage."""

    def length(self, buffer: bytes, position: int) -> int:
        """Return the length of the record whose header is at `position`; 0 if that is not plausible."""

    def accept(self, buffer: bytes, position: int, length: int) -> bool:
        """Whether the complete record is plausible. If so, the next record is validated against it."""


class Rules(NamedTuple):
    pattern: re.Pattern[bytes]
    """Matches inside the header of every record that can start a chain, and rarely elsewhere."""
    lead: int
    """Offset of the pattern within the header."""
    header_size: int
    """Bytes that `Chain.length` reads; at least `lead` plus the length of the pattern."""
    chain: Callable[[], Chain]
    begins_capture: Callable[[bytes, int], bool]
    """Whether the bytes before a buffer position are the file header of another capture."""
    look_back: int
    """The number of bytes before the position that `begins_capture` reads."""


class Search:
    """Finds the first chain after the damage. The result does not depend on how the input is split."""

    def __init__(self, rules: Rules, start: int, reach: int, *, fewest: int, steps: int) -> None:
        """Search from byte `start` for a chain that exceeds `reach` bytes, or has `fewest` records and ends at EOF."""
        self.position = start
        """File offset of the chain once it is found. Until then, no chain starts before this offset."""
        self.needed = rules.header_size
        """Bytes from `position` that must be available to continue the search."""
        self.steps = steps
        """How many more records of false chains may be examined. The search is abandoned when this reaches zero."""
        self._rules = rules
        self._start = start
        self._reach = reach
        self._fewest = fewest
        self._inside: set[int] = set()
        """Offsets of records after `position` that are, or may be, inside a packet's payload."""

    @property
    def keep(self) -> int:
        """Byte offset in the file of the first byte that is still needed."""
        return max(self._start, self.position - self._rules.look_back)

    def run(self, buffer: bytes, base: int, *, at_end: bool) -> bool:
        """Continue the search, and return whether a chain starts at `position`.

        `buffer` holds the file's content from offset `base`. `at_end` is true if the buffer extends to the end of the
        file.
        """
        pattern, lead = self._rules.pattern, self._rules.lead
        while self.steps > 0 and (match := pattern.search(buffer, self.position - base + lead)):
            self.position = base + match.start() - lead
            found = self._try(buffer, base, at_end)
            if found is not False:
                return bool(found)
            self.position += 1
        self.position = max(self.position, base + len(buffer) - self._rules.header_size + 1)
        self.needed = self._rules.header_size
        return False

    def _try(self, buffer: bytes, base: int, at_end: bool) -> bool | None:
        """Whether a chain starts at `position`; None if more bytes are needed to decide."""
        if self.position in self._inside:
            return False
        start = self.position - base
        starts: list[int] = []
        found = self._follow(buffer, start, starts, at_end)
        if found and self._begins_inside(buffer, start):
            self._exclude(base, starts)
            found = False
        if found is False:
            self.steps -= 1 + len(starts)
        return found

    def _begins_inside(self, buffer: bytes, start: int) -> bool:
        """Whether a file header in the skipped bytes precedes the chain, which indicates a nested capture.

        A file header exactly at the point of damage indicates concatenated files instead.
        """
        look_back = self._rules.look_back
        return self.position - look_back >= self._start and self._rules.begins_capture(buffer, start)

    def _follow(self, buffer: bytes, start: int, starts: list[int], at_end: bool) -> bool | None:
        """Follow the chain at `start`, and append the offsets of its records to `starts`."""
        chain = self._rules.chain()
        header_size = self._rules.header_size
        position = start
        while len(starts) < ENOUGH_RECORDS or starts[-1] - start <= self._reach:
            needed = header_size
            if len(buffer) - position >= header_size:
                needed = chain.length(buffer, position)
                if not needed:
                    return False
            if len(buffer) - position < needed:
                return self._end_of_buffer(buffer, start, starts, position, needed, at_end)
            if not chain.accept(buffer, position, needed):
                return False
            starts.append(position)
            position += needed
        return True

    def _end_of_buffer(
        self, buffer: bytes, start: int, starts: list[int], position: int, needed: int, at_end: bool
    ) -> bool | None:
        """Evaluate a chain whose next record, at `position`, needs `needed` bytes but is incomplete."""
        if at_end:
            # A normal-sized record that is truncated by the end of the file does not invalidate the earlier ones.
            if position == len(buffer):
                return len(starts) >= self._fewest
            return len(starts) >= ENOUGH_RECORDS and needed <= self._reach
        self.needed = position - start + needed
        self.needed += min(self.needed, _MAX_EXTRA_BYTES)
        return None

    def _exclude(self, base: int, starts: list[int]) -> None:
        """Exclude the records of a capture that is nested in a packet.

        The nested capture ends where the packet ends, so the chain may continue with real records. Records that start
        more than the longest packet's length into the chain are certainly real.
        """
        ahead = {base + start for start in starts if start - starts[0] <= self._reach}
        self._inside = ahead.union(offset for offset in self._inside if offset > self.position)
        self.steps -= len(self._inside)
