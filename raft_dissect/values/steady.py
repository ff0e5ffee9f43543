"""What stays the same in messages that only continue the one before them on their connection.

This is where it is known what is ordinary. Which fields a message has, and where they stand, says the wire table; who
takes messages says which of them may go on. Whatever else changes makes a message one that continues nothing.
"""

from __future__ import annotations

from functools import cache, lru_cache
from operator import and_
from struct import Struct
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.values.batches import WORDS, shape_column
from raft_dissect.wire import form_of, table

if TYPE_CHECKING:
    from raft_dissect.values import Message
    from raft_dissect.values.batches import MessageBatch
    from raft_dissect.wire import Preamble

GOING_ON = frozenset(
    ("prev_log_index", "prev_log_term", "leader_commit", "n_entries", "last_log_index", "capacity"),
)
"""The fields of AppendEntries and of their results that go on while nothing happens but that a cluster works."""
_KIND = 0xFFFFFFFF
"""The bits of a column of shapes that say type and version."""
_ENTRY = table.ENTRY_LENGTH
_MOST_ENTRIES = 1 << 20
_APPEND_ENTRIES, _APPEND_ENTRIES_RESULT = table.APPEND_ENTRIES, table.APPEND_ENTRIES_RESULT
_LASTING = 16
"""Messages of these two types in a row."""
_ROOM = 8 * WORDS
_SHORT = 64
"""Bytes of the longest header that is compared with those before it."""
_unpack_words = Struct(f"<{WORDS}Q").unpack


class _Pattern(NamedTuple):
    """What the messages of one form have in common with those that continue them."""

    length: int
    """Bytes of the header without entries."""
    has_entries: bool
    same: tuple[int, ...]
    """The bits of the header's first words that stay the same."""
    meant: tuple[int, ...]
    """Those of them that have a meaning; the others are zero."""


class Template:
    """What a message and those that continue it have in common."""

    __slots__ = (
        "has_entries", "kind", "length",
        "same0", "same1", "same2", "same3", "same4",
        "word0", "word1", "word2", "word3", "word4",
    )  # fmt: skip

    def __init__(self, kind: int, pattern: _Pattern, header: bytes) -> None:
        self.kind = kind
        self.length = pattern.length
        """Bytes of the header without entries."""
        self.has_entries = pattern.has_entries
        words = _unpack_words(header[:_ROOM].ljust(_ROOM, b"\0"))
        self.same0, self.same1, self.same2, self.same3, self.same4 = pattern.same
        self.word0, self.word1, self.word2, self.word3, self.word4 = map(and_, words, pattern.meant)

    def fits(self, batch: MessageBatch, row: int) -> bool:
        """Whether a row of a batch differs from the message only in fields that may go on."""
        if batch.headers[row] < 0 and not batch.preamble(row).reserved_zero:
            return False
        entries = batch.word4[row] if self.has_entries else 0
        if batch.shapes[row] & _KIND != self.kind or entries > _MOST_ENTRIES:
            return False
        if batch.size(row) != self.length + entries * _ENTRY:
            return False
        return not (
            (batch.word0[row] ^ self.word0) & self.same0
            or (batch.word1[row] ^ self.word1) & self.same1
            or (batch.word2[row] ^ self.word2) & self.same2
            or (batch.word3[row] ^ self.word3) & self.same3
            or (batch.word4[row] ^ self.word4) & self.same4
        )

    def equals(self, other: Template) -> bool:
        """Whether the same messages fit both."""
        return (
            (self.kind == other.kind and self.length == other.length)
            and (self.same0 == other.same0 and self.word0 == other.word0)
            and (self.same1 == other.same1 and self.word1 == other.word1)
            and (self.same2 == other.same2 and self.word2 == other.word2)
            and (self.same3 == other.same3 and self.word3 == other.word3)
            and (self.same4 == other.same4 and self.word4 == other.word4)
        )


def lasting(batch: MessageBatch, row: int, end: int) -> int:
    """The first row, before `end`, from which on it is worth looking whether messages continue; `end` if there is none.

    It is not where votes follow soon, as in a storm of elections: to begin takes as long as to tell a few messages.
    """
    first = row
    while row < end and row - first < _LASTING:
        type_ = batch.shapes[row] & 0xFF
        row += 1
        if type_ != _APPEND_ENTRIES and type_ != _APPEND_ENTRIES_RESULT:
            first = row
    return first


def template(message: Message, going_on: frozenset[str]) -> Template | None:
    """What the messages that continue one have in common with it; the fields `going_on` may differ.

    Bytes without a meaning are zero in them, but for those of entries and behind these, which are not looked at. None
    where something that must stay the same has no column in a batch.
    """
    preamble, header = message.preamble, message.header
    make = _template_once if len(header) <= _SHORT else _template
    return make(preamble, header, going_on)


def _template(preamble: Preamble, header: bytes, going_on: frozenset[str]) -> Template | None:
    form = form_of(preamble.type, preamble.version, header)
    pattern = None if form is None else _pattern(form, going_on)
    return None if pattern is None else Template(shape_column(preamble) & _KIND, pattern, header)


_template_once = lru_cache(maxsize=16)(_template)
"""A leader says the same to all its followers, and they answer the same."""


@cache
def _pattern(form: table.Form, going_on: frozenset[str]) -> _Pattern | None:
    variable = next((at for at, field in enumerate(form.fields) if field.kind == "entries"), None)
    head, tail = form.fields[:variable], () if variable is None else form.fields[variable + 1 :]
    same, meant = bytearray(), bytearray()
    for field in head:
        goes_on = field.name in going_on
        same += (b"\0" if goes_on else b"\xff") * field.size
        meant += (b"\0" if goes_on or field.kind == "unused" else b"\xff") * field.size
    if len(same) > _ROOM or any(field.kind != "unused" for field in tail):
        return None
    length = len(same) + sum(field.size for field in tail)
    return _Pattern(length, variable is not None, *(_unpack_words(bits.ljust(_ROOM, b"\0")) for bits in (same, meant)))
