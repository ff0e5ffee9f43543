"""Recognize steady-state messages, which differ from the previous message on their stream only in expected fields.

The wire table provides the fields and their offsets, and the caller specifies which fields may vary. A message that
differs in any other field is not a steady-state message.
"""

from __future__ import annotations

from functools import cache, lru_cache
from operator import and_
from struct import Struct
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.values.batches import WORDS, column, shape_column
from raft_dissect.wire import form_of, table

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.values import Message, Stream
    from raft_dissect.values.batches import MessageBatch
    from raft_dissect.wire import Preamble

STEADY_FIELDS = frozenset(
    ("prev_log_index", "prev_log_term", "leader_commit", "n_entries", "last_log_index", "capacity"),
)
"""The fields of AppendEntries and its result that vary during normal operation."""
_KIND = 0xFFFFFFFF
"""Mask of the type and version bits in a value of the `shapes` column."""
_ENTRY = table.ENTRY_LENGTH
_MAX_ENTRIES = 1 << 20
_APPEND_ENTRIES, _APPEND_ENTRIES_RESULT = table.APPEND_ENTRIES, table.APPEND_ENTRIES_RESULT
_LASTING = 16
"""Minimum number of consecutive AppendEntries and results for which the fast path pays off."""
_ROOM = 8 * WORDS
_MAX_CACHED_LENGTH = 64
"""Maximum length in bytes of a header whose template is cached."""
_unpack_words = Struct(f"<{WORDS}Q").unpack


class _Pattern(NamedTuple):
    """The bit masks that steady-state messages of one form must match."""

    length: int
    """Header length in bytes, excluding entries."""
    has_entries: bool
    same: tuple[int, ...]
    """Mask of the bits in the leading header words that must not change."""
    meaningful: tuple[int, ...]
    """The bits of `same` that the protocol uses. The other bits of `same` must be zero."""


class Template:
    """The invariant part of a message, against which later messages are matched."""

    __slots__ = (
        "has_entries", "kind", "length",
        "same0", "same1", "same2", "same3", "same4",
        "word0", "word1", "word2", "word3", "word4",
    )  # fmt: skip

    def __init__(self, kind: int, pattern: _Pattern, header: bytes) -> None:
        self.kind = kind
        self.length = pattern.length
        """Header length in bytes, excluding entries."""
        self.has_entries = pattern.has_entries
        words = _unpack_words(header[:_ROOM].ljust(_ROOM, b"\0"))
        self.same0, self.same1, self.same2, self.same3, self.same4 = pattern.same
        self.word0, self.word1, self.word2, self.word3, self.word4 = map(and_, words, pattern.meaningful, strict=False)

    def fits(self, batch: MessageBatch, row: int) -> bool:
        """Whether a row of a batch differs from the template's message only in fields that may vary."""
        if batch.headers[row] < 0 and not batch.preamble(row).reserved_zero:
            return False
        entries = batch.word4[row] if self.has_entries else 0
        if batch.shapes[row] & _KIND != self.kind or entries > _MAX_ENTRIES:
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
        """Whether both templates match the same messages."""
        return (
            (self.kind == other.kind and self.length == other.length)
            and (self.same0 == other.same0 and self.word0 == other.word0)
            and (self.same1 == other.same1 and self.word1 == other.word1)
            and (self.same2 == other.same2 and self.word2 == other.word2)
            and (self.same3 == other.same3 and self.word3 == other.word3)
            and (self.same4 == other.same4 and self.word4 == other.word4)
        )


def lasting(batch: MessageBatch, row: int, end: int) -> int:
    """Return the first row of a run that is long enough for the fast path, or `end` if there is none.

    For short runs between votes, as in an election storm, full processing is cheaper than setting up templates.
    """
    first = row
    while row < end and row - first < _LASTING:
        type_ = batch.shapes[row] & 0xFF
        row += 1
        if type_ != _APPEND_ENTRIES and type_ != _APPEND_ENTRIES_RESULT:
            first = row
    return first


def first_pause(
    batch: MessageBatch,
    row: int,
    end: int,
    sender_of: Callable[[Stream | None], int | None],
    latest_ns: list[int],
    pause_ns: int,
) -> int | None:
    """Return the earliest time after which a sender has no message for `pause_ns`, or none at all up to `end`.

    `latest_ns` holds the time of each sender's latest message before `row`, and `sender_of` returns a stream's index in
    that list. If it returns None for any stream, the result is None.
    """
    last_ns = column(len(latest_ns))
    for sender, time_ns in enumerate(latest_ns):
        last_ns[sender] = time_ns
    senders: dict[Stream | None, int | None] = {}
    pauses = []
    while row < end:
        stream, time_ns = batch.streams[row], batch.times[row]
        known = senders.get(stream)
        if known is None:
            known = senders[stream] = sender_of(stream)
        if known is None:
            return None
        sender = known
        if time_ns - last_ns[sender] >= pause_ns:
            pauses.append(last_ns[sender])
        last_ns[sender] = time_ns
        row += 1
    return min(pauses + [last_ns[sender] for sender in range(len(latest_ns))])


def template(message: Message, variable_fields: frozenset[str]) -> Template | None:
    """Return the template for messages that differ from `message` only in the fields listed in `variable_fields`.

    A message matches only if its unused bytes are zero. Unused bytes in and after the entries are not checked. Returns
    None if a field that must not change has no column in a batch.
    """
    preamble, header = message.preamble, message.header
    make = _template_once if len(header) <= _MAX_CACHED_LENGTH else _template
    return make(preamble, header, variable_fields)


def _template(preamble: Preamble, header: bytes, variable_fields: frozenset[str]) -> Template | None:
    form = form_of(preamble.type, preamble.version, header)
    pattern = None if form is None else _pattern(form, variable_fields)
    return None if pattern is None else Template(shape_column(preamble) & _KIND, pattern, header)


_template_once = lru_cache(maxsize=16)(_template)
"""Build a template and cache it: a leader sends identical headers to all followers, which send identical results."""


@cache
def _pattern(form: table.Form, variable_fields: frozenset[str]) -> _Pattern | None:
    variable = next((at for at, field in enumerate(form.fields) if field.kind == "entries"), None)
    head, tail = form.fields[:variable], () if variable is None else form.fields[variable + 1 :]
    same, meaningful = bytearray(), bytearray()
    for field in head:
        may_vary = field.name in variable_fields
        same += (b"\0" if may_vary else b"\xff") * field.size
        meaningful += (b"\0" if may_vary or field.kind == "unused" else b"\xff") * field.size
    if len(same) > _ROOM or any(field.kind != "unused" for field in tail):
        return None
    length = len(same) + sum(field.size for field in tail)
    return _Pattern(
        length, variable is not None, *(_unpack_words(bits.ljust(_ROOM, b"\0")) for bits in (same, meaningful))
    )
