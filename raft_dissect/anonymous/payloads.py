"""The data of entries and snapshots: a tag instead of the content, and page skeletons where the report samples."""

from __future__ import annotations

from array import array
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
"""Set in the first byte of a tag, so that it is never read as the format of a dqlite command."""


class Payloads:
    """Replaces data by a tag: a hash of its log index and its CRC, under a random key that is never stored.

    Copies of an entry get the same tag and different data gets another, so the audit still finds diverging logs. A tag
    cannot be checked against a guess, and equal data at different indexes is not recognisable.
    """

    def __init__(self, identifiers: Identifiers) -> None:
        self._key = token_bytes()
        self._commands = Commands(identifiers)
        # Any copy of an entry may be the one that is sampled, so none is written before the end.
        self._streams, self._positions, self._sizes = array("q"), array("q"), array("q")
        self._tags = bytearray()

    def take(self, message: Message, position: int) -> Iterator[tuple[int, Part]]:
        """Take a message whose payload begins at a stream position; yield the configurations in it."""
        crcs = message.digests or ()
        if message.type == table.INSTALL_SNAPSHOT and crcs and crcs[0] is not None:
            self._note(message, position, message.payload_length or 0, message.fields["last_index"], crcs[0])
        at = 0
        for number, (entry, crc) in enumerate(zip(message.entries, crcs, strict=False)):
            if message.change(number) is not None:
                yield position + at, partial(messages.configuration, message.changes[number])
            elif crc is not None:
                tag = self._note(message, position + at, entry.size, message.fields["prev_log_index"] + number, crc)
                if message.payload is not None and entry.type == table.COMMAND:
                    self._commands.take(tag, message.payload[at : at + entry.size])
            at += entry.size

    def pieces(self) -> Iterator[tuple[int, int, bytes]]:
        """Yield stream number, position and replacement of all other data; call it after the last message."""
        skeletons = self._commands.skeletons()
        for number, (stream, position, size) in enumerate(
            zip(self._streams, self._positions, self._sizes, strict=True)
        ):
            tag = bytes(self._tags[number * _TAG : (number + 1) * _TAG])
            yield stream, position, skeletons.get(tag, tag)[:size]

    def _note(self, message: Message, position: int, size: int, index: int, crc: int) -> bytes:
        digest = blake2b(b"%d %d %d" % (index, size, crc), key=self._key, digest_size=_TAG).digest()
        tag = bytes([digest[0] | _NO_COMMAND]) + digest[1:]
        self._streams.append(message.stream.number)
        self._positions.append(position)
        self._sizes.append(size)
        self._tags += tag
        return tag
