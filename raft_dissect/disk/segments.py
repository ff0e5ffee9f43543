"""Parses segment files, which hold the log, in bounded memory. Only the configurations are kept of their content.

A segment is a 64-bit format number followed by batches. A batch has two checksums, the number of its entries, a header
for each entry, and the entries' data. Source: `uv_segment.c` and `uv_encoding.c` of canonical/raft v0.15.0.
"""

from __future__ import annotations

import os
import re
import struct
import zlib
from array import array
from collections import deque
from typing import IO, NamedTuple

from raft_dissect.values import Member
from raft_dissect.wire.client_table import ROLES as MEMBER_ROLES
from raft_dissect.wire.configuration import decode_configuration
from raft_dissect.wire.errors import MalformedError
from raft_dissect.wire.table import CHANGE, COMMAND, ENTRY_TYPES, ROLES

NAME = re.compile(r"(\d{1,16})-(\d{1,16})|open-(\d{1,20})", re.ASCII)
"""A closed segment is named after its first and last index. An open one has only a counter."""
FORMAT = 1
MAX_CONFIGURATION_BYTES = 1 << 20
CHUNK_BYTES = 1 << 20

_EXPERIMENTAL_FORMAT = 2
"""A build option of dqlite v1.16.7."""
_MAX_FILE_BYTES = 1 << 31
_MAX_BATCH_ENTRIES = 262_144
_MAX_FINGERPRINTS = 4096
"""Per segment. A full segment of dqlite has at most half as many entries."""
_MAX_RETAINED_BYTES = 16 << 20
_RECORD_BYTES = 200
"""The approximate memory use of a small tuple with its fields."""
_PREAMBLE = struct.Struct("<4s4sQ")
_ENTRY = struct.Struct("<QB3xI")
_BATCH_START = re.compile(rb"[^\0]\0{7}(?=.{4}\0{4}[\1-\3])", re.DOTALL)
"""A count below 256, followed by the term and the type of an entry."""
_MAX_SEARCHED_BYTES = 16 << 20
_MIRROR = bytes(int(f"{byte:08b}"[::-1], 2) for byte in range(256))
_ONES = 0xFFFFFFFF
_ROLES = {number: role for role in MEMBER_ROLES.values() for number, name in ROLES.items() if name == role}

Members = tuple[Member, ...]


class UnsupportedError(Exception):
    """A file cannot be judged, although it may be intact. The message completes a sentence about the file."""


class Damage(NamedTuple):
    """The first fault in a segment."""

    reason: str
    """Completes a sentence about the file."""
    offset: int
    """The start of the affected batch in bytes; 0 if the file's header is affected."""
    is_corruption: bool
    """Whether the libraries classify it as RAFT_CORRUPT, the only error from which they try to recover."""


class Segment:
    """The summary of one segment file. Positions count its entries from 0."""

    def __init__(self, name: str, first: int | None, last: int | None) -> None:
        self.name = name
        self.first, self.last = first, last
        """The indexes in the file name; None for an open segment."""
        self.intact = 0
        """The number of entries before the damage."""
        self.count = 0
        """The number of entries, including those after the damage. A lower bound if `has_unparsed_data`."""
        self.terms: list[tuple[int, int]] = []
        """The position at which each term begins, and the term."""
        self.configurations: list[tuple[int, Members | None]] = []
        """The position of each configuration, and its members; None if a server would reject it."""
        self.fingerprints = array("I")
        """A checksum of the data of each of the first entries, for comparing logs."""
        self.damage: Damage | None = None
        self.has_unparsed_data = False
        """Whether parsing stopped before the end of the file or its padding."""
        self.retained_bytes = 0
        """The approximate memory use of the lists."""

    @property
    def is_open(self) -> bool:
        return self.first is None

    @property
    def is_blank(self) -> bool:
        """Whether it is an open segment that was allocated but never written."""
        return self.is_open and not self.count and self.damage is None


def checksum_matches(data: bytes, stored: bytes) -> bool:
    """Whether `stored`, four bytes from a file, is the checksum of the data."""
    return _mirrored_crc(data) == _mirrored_word(stored)


def _mirrored_crc(data: bytes, state: int = _ONES) -> int:
    """C-Raft's CRC-32 shifts left and zlib's shifts right, so zlib computes the mirror image from mirrored bytes."""
    return zlib.crc32(data.translate(_MIRROR), state)


def _mirrored_word(stored: bytes) -> int:
    return int.from_bytes(stored.translate(_MIRROR), "big") ^ _ONES


def check_format(number: int) -> None:
    """Raise UnsupportedError for a format number that exists, but that this program cannot read."""
    if number == _EXPERIMENTAL_FORMAT:
        raise UnsupportedError("is in disk format 2, which is not supported")


def members_of(configuration: bytes) -> Members | None:
    """Decode a configuration; None if a server would reject it."""
    try:
        servers = decode_configuration(configuration)
    except MalformedError:
        return None
    is_unique = len({server.id for server in servers} - {0}) == len({server.address for server in servers})
    if not is_unique or any(server.role not in _ROLES for server in servers):
        return None
    return tuple(Member(server.address, _ROLES[server.role], server.id) for server in servers)


def read_segment(name: str, file: IO[bytes], size: int, *, verifies: bool = True) -> Segment:
    """Parse a file of `size` bytes whose name matches `NAME`. Raises UnsupportedError and OSError.

    Without `verifies`, only the configurations are reliable, and the data of other entries is not read.
    """
    if size >= _MAX_FILE_BYTES:
        raise UnsupportedError("is larger than 2 GiB, although segments have about 8 MiB")
    first, _, last = name.partition("-")
    segment = Segment(name, None, None) if first == "open" else Segment(name, int(first), int(last))
    _Parser(segment, file, size, verifies).parse()
    return segment


def last_commands(file: IO[bytes], size: int, count: int) -> list[bytes]:
    """Return the data of the last `count` commands in a segment of `size` bytes, newest first, without verifying it.

    Commands larger than `CHUNK_BYTES` are left out. Raises UnsupportedError and OSError.
    """
    parser = _Parser(Segment("", None, None), file, size, verifies=False)
    parser.commands = deque(maxlen=count)
    parser.parse()
    return [os.pread(file.fileno(), length, offset) for offset, length in reversed(parser.commands)]


class _StopError(Exception):
    """The next batch cannot be located."""

    def __init__(self, reason: str, *, is_corruption: bool, is_zero: bool = False, is_batch: bool = False) -> None:
        self.reason, self.is_corruption = reason, is_corruption
        self.is_zero, self.is_batch = is_zero, is_batch
        """Whether the bytes that were read are all zero, and whether they show that a batch was written there."""


def _count_entries(data: bytes) -> int:
    """Count the entries of the small batches whose headers are intact, wherever they begin."""
    total = 0
    for match in _BATCH_START.finditer(data, 8):
        at, count = match.start(), match[0][0]
        total += count * checksum_matches(data[at : at + 8 + count * _ENTRY.size], data[at - 8 : at - 4])
    return total


class _Parser:
    def __init__(self, segment: Segment, file: IO[bytes], size: int, verifies: bool) -> None:
        self._segment, self._file, self._size, self._verifies = segment, file, size, verifies
        self._offset = 0
        """The start of the current batch."""
        self.commands: deque[tuple[int, int]] | None = None
        """If set, receives the offset and the size of each command."""

    def parse(self) -> None:
        segment = self._segment
        try:
            self._header()
            self._batch()
            while self._offset < self._size:
                self._batch()
        except _StopError as stop:
            if not segment.is_open or not stop.is_corruption:
                segment.has_unparsed_data = True
            elif self._verifies:
                self._search_rest(stop)
            if segment.has_unparsed_data:
                self._damaged(stop.reason, stop.is_corruption)
        if segment.first is not None and segment.last is not None:
            expected = segment.last - segment.first + 1
            if segment.count != expected:
                self._damaged(f"has {segment.count:,} entries instead of {expected:,}", is_corruption=True)
        segment.retained_bytes += segment.fingerprints.itemsize * len(segment.fingerprints)

    def _damaged(self, reason: str, is_corruption: bool) -> None:
        self._segment.damage = self._segment.damage or Damage(reason, self._offset, is_corruption)

    def _read(self, size: int) -> bytes:
        data = self._file.read(size)
        if len(data) < size:
            raise self._truncated()
        return data

    def _truncated(self) -> _StopError:
        return _StopError(f"is truncated at byte {self._size:,}", is_corruption=False)

    def _search_rest(self, stop: _StopError) -> None:
        """Check that the rest of an open segment is padding. If not, count the entries that can still be found."""
        segment, found = self._segment, 0
        segment.has_unparsed_data = not stop.is_zero
        while data := self._file.read(CHUNK_BYTES):
            if data != bytes(len(data)):
                segment.has_unparsed_data = True
                found += _count_entries(data) if self._file.tell() - self._offset < _MAX_SEARCHED_BYTES else 0
        segment.count += found + (stop.is_batch or found > 0)

    def _header(self) -> None:
        if not self._size:
            raise _StopError("is empty", is_corruption=True, is_zero=True)
        number = int.from_bytes(self._read(8), "little")
        check_format(number)
        if number != FORMAT:
            reason = "has an invalid format number" if number else "begins with zeros"
            raise _StopError(reason, is_corruption=True, is_zero=not number)
        self._offset = 8

    def _batch(self) -> None:
        segment = self._segment
        preamble = self._read(_PREAMBLE.size)
        header_checksum, data_checksum, count = _PREAMBLE.unpack(preamble)
        if not 0 < count <= _MAX_BATCH_ENTRIES:
            reason = f"has an invalid batch header at byte {self._offset:,}"
            raise _StopError(reason, is_corruption=True, is_zero=not any(preamble))
        headers = self._read(count * _ENTRY.size)
        if not checksum_matches(preamble[8:] + headers, header_checksum):
            reason = f"has a header checksum mismatch at byte {self._offset:,}"
            raise _StopError(reason, is_corruption=True, is_batch=True)
        end, has_configuration = self._offset + _PREAMBLE.size + len(headers), False
        for _, type_, size in _ENTRY.iter_unpack(headers):
            if type_ not in ENTRY_TYPES:
                raise _StopError(f"has an entry of unknown type at byte {self._offset:,}", is_corruption=False)
            end += size
            has_configuration |= type_ == CHANGE
        if end > self._size:
            raise self._truncated()
        if not (self._verifies or has_configuration):
            self._skip(headers, end)
            segment.count += count
        elif self._entries(headers, count) != _mirrored_word(data_checksum):
            self._damaged(f"has a data checksum mismatch at byte {self._offset:,}", is_corruption=True)
            while segment.configurations and segment.configurations[-1][0] >= segment.count - count:
                segment.configurations.pop()
        if segment.damage is None:
            segment.intact = segment.count
        self._offset = end

    def _skip(self, headers: bytes, end: int) -> None:
        """Skip the data of a batch, which ends at the offset `end`."""
        if self.commands is not None:
            offset = self._file.tell()
            for _, type_, size in _ENTRY.iter_unpack(headers):
                if type_ == COMMAND and size <= CHUNK_BYTES:
                    self.commands.append((offset, size))
                offset += size
        self._file.seek(end, os.SEEK_SET)

    def _entries(self, headers: bytes, count: int) -> int:
        """Record the entries of a batch, and return the mirrored checksum of their data."""
        segment, state = self._segment, _ONES
        for term, type_, size in _ENTRY.iter_unpack(headers):
            if not segment.terms or segment.terms[-1][1] != term:
                segment.terms.append((segment.count, term))
                self._retain(_RECORD_BYTES)
            data = self._read(min(size, CHUNK_BYTES))
            mirrored = data.translate(_MIRROR)
            state = zlib.crc32(mirrored, state)
            fingerprint = state if count == 1 else zlib.crc32(mirrored, _ONES)
            for left in range(size - CHUNK_BYTES, 0, -CHUNK_BYTES):
                state = _mirrored_crc(self._read(min(left, CHUNK_BYTES)), state)
            if type_ == CHANGE:
                members = members_of(data)
                segment.configurations.append((segment.count, members))
                self._retain(_RECORD_BYTES * (1 + len(members or ())) + len(data))
                fingerprint = zlib.crc32(ascii(members).encode())  # the padding may be uninitialized
            if segment.count < _MAX_FINGERPRINTS:
                segment.fingerprints.append(fingerprint)
            segment.count += 1
        return state

    def _retain(self, size: int) -> None:
        self._segment.retained_bytes += size
        if self._segment.retained_bytes > _MAX_RETAINED_BYTES:
            raise UnsupportedError("has too many terms or configurations to analyze")
