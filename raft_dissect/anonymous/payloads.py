"""Replace entry and snapshot data with tags, or with page skeletons for the entries that the report samples."""

from __future__ import annotations

import struct
import zlib
from collections import deque
from functools import partial
from hashlib import blake2b
from secrets import token_bytes
from typing import TYPE_CHECKING

from raft_dissect.anonymous import messages
from raft_dissect.anonymous.pages import Commands
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.anonymous.identifiers import Identifiers
    from raft_dissect.anonymous.messages import Part
    from raft_dissect.values import Message

_TAG = 8
_NO_COMMAND = 0x80
"""A bit that is set in the first byte of every tag, so that the byte is never a valid dqlite command format."""
_FIRST_BYTES = [bytes([byte | _NO_COMMAND]) for byte in range(256)]
_NOTE = struct.Struct(f"<qqQ{_TAG}s")
"""Stream number, position, size and tag of one entry or snapshot."""
_BLOCK_BYTES = 1 << 16


class Payloads:
    """Replaces data with a tag: a hash of the data's log index and CRC, keyed with a random key that is never stored.

    Copies of an entry get the same tag, and different data gets different tags, so the audit still detects diverging
    logs. A tag cannot be used to confirm a guess at the data, and equal data at different indexes gets unrelated tags.
    """

    def __init__(self, identifiers: Identifiers) -> None:
        self._hash = blake2b(key=token_bytes(), digest_size=_TAG)
        self._commands = Commands(identifiers)
        # Any copy of an entry may be the one that a report samples, so all copies are written at the end.
        self._notes = bytearray()
        self._blocks: deque[bytes] = deque()  # earlier notes, compressed because there may be millions

    def take(self, message: Message, position: int) -> Iterator[tuple[int, Part]]:
        """Record a message whose payload starts at stream offset `position`, and yield the configurations in it."""
        stream, crcs = message.stream.number, message.digests or ()
        if message.type == table.INSTALL_SNAPSHOT and crcs and crcs[0] is not None:
            self.note(stream, position, message.payload_length or 0, message.fields["last_index"], crcs[0])
        at = 0
        for number, (entry, crc) in enumerate(zip(message.entries, crcs, strict=False)):
            if message.change(number) is not None:
                yield position + at, partial(messages.configuration, message.changes[number])
            elif crc is not None:
                tag = self.note(stream, position + at, entry.size, message.fields["prev_log_index"] + number, crc)
                if message.payload is not None and entry.type == table.COMMAND:
                    self._commands.take(tag, message.payload[at : at + entry.size])
            at += entry.size

    def pieces(self) -> Iterator[tuple[int, int, bytes]]:
        """Yield (stream number, position, replacement) for all data except configurations.

        Call this method once, after the last message.
        """
        skeletons = self._commands.skeletons()
        self._end_block()
        while self._blocks:
            for stream, position, size, tag in _NOTE.iter_unpack(zlib.decompress(self._blocks.popleft())):
                yield stream, position, skeletons.get(tag, tag)[:size]

    def note(self, stream: int, position: int, size: int, index: int, crc: int) -> bytes:
        """Record the data of one entry or snapshot, and return its tag."""
        keyed = self._hash.copy()
        keyed.update(b"%d %d %d" % (index, size, crc))
        digest = keyed.digest()
        tag = _FIRST_BYTES[digest[0]] + digest[1:]
        self._notes += _NOTE.pack(stream, position, size, tag)
        if len(self._notes) >= _BLOCK_BYTES:
            self._end_block()
        return tag

    def _end_block(self) -> None:
        self._blocks.append(zlib.compress(self._notes, 1))
        self._notes.clear()
