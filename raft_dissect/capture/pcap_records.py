"""The record format of classic pcap files, and plausibility checks for finding records after damage."""

from __future__ import annotations

import re
import struct
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture.records import LARGEST_RECORD
from raft_dissect.capture.recovery import ENOUGH_RECORDS, Rules

if TYPE_CHECKING:
    from collections.abc import Sequence

MAGICS = {
    b"\xa1\xb2\xc3\xd4": (">", 1000),
    b"\xd4\xc3\xb2\xa1": ("<", 1000),
    b"\xa1\xb2\x3c\x4d": (">", 1),
    b"\x4d\x3c\xb2\xa1": ("<", 1),
}
"""Maps a file's first four bytes to its byte order and to the nanoseconds per unit of the timestamp fraction."""

FILE_HEADER_SIZE = 24
HEADER_SIZE = 16

DAY = 86_400
"""Maximum seconds between consecutive packets before a record counts as unusual."""

_ANY = rb"[\x00-\xff]"
_NO_ZERO_FOLLOWS = rb"(?!\x00{4})"


class RecordHeader(NamedTuple):
    seconds: int
    fraction: int
    captured: int
    original: int

    @property
    def record_length(self) -> int:
        return HEADER_SIZE + self.captured


class RecordFormat:
    """The record format of one file, as given by its file header."""

    __slots__ = ("fraction_ns", "fractions", "largest", "lengths_may_be_swapped", "order", "struct")

    def __init__(self, order: str, fraction_ns: int, largest: int, *, lengths_may_be_swapped: bool) -> None:
        self.order = order
        self.struct = struct.Struct(order + "IIII")
        self.fraction_ns = fraction_ns
        self.fractions = 1_000_000_000 // fraction_ns
        """Timestamp fraction units per second."""
        self.largest = largest
        """Maximum packet size in bytes."""
        self.lengths_may_be_swapped = lengths_may_be_swapped

    def header(self, buffer: bytes, position: int) -> RecordHeader:
        header = RecordHeader._make(self.struct.unpack_from(buffer, position))
        if self.lengths_may_be_swapped and header.captured > header.original:
            return header._replace(captured=header.original, original=header.captured)
        return header

    def impossible(self, header: RecordHeader) -> str | None:
        """Return the reason why this header cannot be valid; None if it is possibly valid."""
        if header.captured > self.largest:
            return f"claims {header.captured} captured bytes; at most {self.largest} are plausible"
        return None if any(header) else "has an all-zero header"

    def anomalies(self, header: RecordHeader, seconds_before: int | None) -> set[str]:
        """Return the anomalies of a record. `seconds_before` is the time of the previous record."""
        odd = set()
        if header.fraction >= self.fractions:
            odd.add("has a timestamp fraction of a second or more")
        if header.captured > header.original:
            odd.add("claims more captured bytes than its packet had")
        if header.original == 0:
            odd.add("has a packet length of 0")
        if seconds_before is not None and abs(header.seconds - seconds_before) > DAY:
            odd.add("is more than a day from the packet before it")
        return odd


class Suspicion(NamedTuple):
    """The verdict on an unusual record: `damage`, or more bytes `needed`. If neither is set, the record is accepted."""

    damage: str | None = None
    needed: int = 0
    is_certain: bool = True


def examine(
    records: RecordFormat, buffer: bytes, position: int, seconds_before: int | None, *, at_end: bool
) -> Suspicion:
    """Decide whether the unusual record at `position` is damaged, by examining the two records that follow it.

    Clocks can jump, and some programs write unusual records. In those cases the following records have no other
    anomalies.
    """
    start = position
    header = records.header(buffer, position)
    damage = records.impossible(header)
    allowed = records.anomalies(header, seconds_before)
    anomaly = " and ".join(sorted(allowed)) + ", and no valid record follows it"
    for _ in range(ENOUGH_RECORDS - 1):
        if damage:
            return Suspicion(damage)
        seconds_before = header.seconds
        position += header.record_length
        if len(buffer) - position < HEADER_SIZE:
            if not at_end:
                return Suspicion(needed=position + HEADER_SIZE - start)
            return Suspicion() if position == len(buffer) else Suspicion(anomaly, is_certain=False)
        header = records.header(buffer, position)
        if records.impossible(header) or not records.anomalies(header, seconds_before) <= allowed:
            damage = anomaly
    return Suspicion(damage)


def search_rules(records: RecordFormat, seconds: int | None) -> Rules:
    """Return the rules for finding records after damage. `seconds` is the time of the last packet, if any."""
    pattern, lead = _pattern(records, seconds)
    return Rules(pattern, lead, HEADER_SIZE, lambda: _RecordChain(records, seconds), _begins_capture, FILE_HEADER_SIZE)


class _RecordChain:
    """Validates candidate records after damage, and rejects any unusual record."""

    def __init__(self, records: RecordFormat, seconds: int | None) -> None:
        self._records = records
        self._seconds = seconds

    def length(self, buffer: bytes, position: int) -> int:
        header = self._records.header(buffer, position)
        if self._seconds is None:
            self._seconds = header.seconds
        plausible = (
            0 < header.captured <= self._records.largest
            and header.captured <= header.original <= LARGEST_RECORD
            and header.fraction < self._records.fractions
            and abs(header.seconds - self._seconds) <= DAY
        )
        return header.record_length if plausible else 0

    def accept(self, buffer: bytes, position: int, length: int) -> bool:  # noqa: ARG002 - the header is enough
        return True


def _begins_capture(buffer: bytes, position: int) -> bool:
    """Whether a pcap file header of major version 2 ends at `position`."""
    header = buffer[position - FILE_HEADER_SIZE : position]
    if header[:4] not in MAGICS:
        return False
    order, _fraction_ns = MAGICS[header[:4]]
    return header[4:6] == struct.pack(order + "H", 2)


def _pattern(records: RecordFormat, seconds: int | None) -> tuple[re.Pattern[bytes], int]:
    """Return a pattern for the headers that `_RecordChain` accepts, and its offset within the header."""
    order = records.order
    captured = LARGEST_RECORD if records.lengths_may_be_swapped else records.largest
    classes = [
        *([_ANY] * 4 if seconds is None else _number(order, max(seconds - DAY, 0), min(seconds + DAY, 2**32 - 1))),
        *_number(order, 0, records.fractions - 1),
        *_number(order, 0, captured),
        *_number(order, 0, LARGEST_RECORD),
    ]
    # Otherwise every position in a run of zeros would match.
    classes[8] = _NO_ZERO_FOLLOWS + classes[8]
    lead = 0
    # The search is several times faster if the pattern does not start with a wildcard.
    while classes[lead] == _ANY:
        lead += 1
    return re.compile(b"".join(classes[lead:]), re.DOTALL), lead


def _number(order: str, low: int, high: int) -> Sequence[bytes]:
    """Return byte patterns for a 32-bit number between `low` and `high`; they also match a few other values."""
    top = low >> 24, high >> 24
    second = (low >> 16 & 0xFF, high >> 16 & 0xFF) if top[0] == top[1] else (0, 0xFF)
    classes = [_byte(*top), _byte(*second), _ANY, _ANY]
    return classes if order == ">" else classes[::-1]


def _byte(low: int, high: int) -> bytes:
    return b"[\\x%02x-\\x%02x]" % (low, high)
