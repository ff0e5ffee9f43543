"""Locate the unused bytes of a message, in which some releases leak uninitialized memory."""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect.wire import table
from raft_dissect.wire.configuration import configuration_length
from raft_dissect.wire.errors import MalformedError

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.wire.codec import Preamble

UnusedKind = Literal["trailer", "entry", "configuration", "reserved"]


class Unused(NamedTuple):
    """Unused bytes of one kind in one message."""

    kind: UnusedKind
    """Where the bytes are.

    `trailer` is the last word of a header, `entry` the padding of all entry headers, `configuration` the padding after
    the last server, and `reserved` the reserved fields in cowsql/raft's results.
    """
    data: bytes


def _size(fields: tuple[table.Field, ...]) -> int:
    return sum(field.size for field in fields)


def _unused_span(fields: tuple[table.Field, ...]) -> tuple[tuple[int, int], ...]:
    spans = []
    offset = 0
    for field in fields:
        if field.kind == "unused":
            spans.append((offset, offset + field.size))
        offset += field.size
    return tuple(spans)


_ENTRIES = _size(table.MESSAGES[table.APPEND_ENTRIES - 1].forms[0].fields) - 8
"""Offset of the entries in AppendEntries. Every other field except the trailer precedes them."""
_COUNT = slice(_ENTRIES - 8, _ENTRIES)
_CONFIGURATION = _size(table.MESSAGES[table.INSTALL_SNAPSHOT - 1].forms[0].fields) - 8
"""Offset of the configuration in InstallSnapshot. The only field after the configuration is the snapshot length."""
_LENGTH = slice(_CONFIGURATION - 8, _CONFIGURATION)
((_FIRST, _LAST),) = _unused_span(table.ENTRY)
_RESERVED = {
    (message.number, form.version, _size(form.fields)): _unused_span(form.fields)
    for message in table.MESSAGES
    for form in message.forms
    if message.number not in (table.APPEND_ENTRIES, table.INSTALL_SNAPSHOT)
}

_WORD = 8
_TEXT = 6
"""Minimum number of consecutive printable characters that count as text."""
_POINTERS = range(0x5500_0000_0000, 0x8000_0000_0000)
"""The address range in which Linux maps the heap, libraries and stacks of 64-bit programs."""
_MAX_MASKED_ENTRIES = 16
"""Maximum number of entries for which `unused_mask` computes a mask."""


@lru_cache(maxsize=256)
def unused_mask(type_: int, version: int, header_length: int, n_entries: int = 0) -> int:
    """Return the mask of unused bits for a complete header that is read as one little-endian integer.

    Returns -1 (all bits) if the arguments do not determine the mask, or if there are many entries.
    """
    if type_ == table.INSTALL_SNAPSHOT or n_entries > _MAX_MASKED_ENTRIES:
        return -1
    if type_ == table.APPEND_ENTRIES:
        starts = [_ENTRIES + number * table.ENTRY_LENGTH for number in range(n_entries)]
        spans = [(start + _FIRST, start + _LAST) for start in starts]
        spans.append((_ENTRIES + n_entries * table.ENTRY_LENGTH, header_length))
    else:
        spans = list(_RESERVED.get((type_, version, header_length), ()))
    return sum((1 << 8 * end) - (1 << 8 * start) for start, end in spans)


def unused_bytes(preamble: Preamble, header: bytes) -> Iterator[Unused]:
    """Yield the unused bytes of a complete, consistent header."""
    if preamble.type == table.APPEND_ENTRIES:
        end = _ENTRIES + int.from_bytes(header[_COUNT], "little") * table.ENTRY_LENGTH
        if end > _ENTRIES:
            step = table.ENTRY_LENGTH
            columns = (header[start:end:step] for start in range(_ENTRIES + _FIRST, _ENTRIES + _LAST))
            yield Unused("entry", b"".join(columns))
        yield Unused("trailer", header[end:])
    elif preamble.type == table.INSTALL_SNAPSHOT:
        length = int.from_bytes(header[_LENGTH], "little")
        yield Unused("configuration", configuration_padding(header[_CONFIGURATION : _CONFIGURATION + length]))
        yield Unused("trailer", header[_CONFIGURATION + length + 8 :])
    else:
        spans = _RESERVED.get((preamble.type, preamble.version, preamble.header_length), ())
        if spans:
            yield Unused("reserved", b"".join(header[start:end] for start, end in spans))


def configuration_padding(data: bytes) -> bytes:
    """Return the bytes after the last server of a configuration; empty if it is malformed."""
    try:
        return data[configuration_length(data) :]
    except MalformedError:
        return b""


def looks_like_text(data: bytes) -> bool:
    """Whether the first 256 bytes of `data` contain a run of printable characters."""
    run = 0
    for byte in data[:256]:
        run = run + 1 if 32 <= byte < 127 else 0
        if run >= _TEXT:
            return True
    return False


def looks_like_pointer(data: bytes) -> bool:
    """Whether `data` is a single word that looks like a memory address."""
    return len(data) == _WORD and int.from_bytes(data, "little") in _POINTERS
