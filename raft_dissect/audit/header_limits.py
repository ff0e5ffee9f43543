"""The header lengths and field values that known releases write, derived from the wire table for the ENC rules."""

from __future__ import annotations

from raft_dissect import wire
from raft_dissect.wire import table

_VARIABLE = (table.APPEND_ENTRIES, table.INSTALL_SNAPSHOT)


def _limited(form: table.Form) -> list[tuple[str, int, int, int]]:
    """Return (name, start offset, end offset, maximum) for each field that has a maximum valid value."""
    limited = []
    offset = 0
    for field in form.fields:
        maximum = {"boolean": 1, "bits": (1 << len(field.bits)) - 1}.get(
            field.kind, 1 if field.name == "features" else None
        )
        if maximum is not None:
            limited.append((field.name, offset, offset + field.size, maximum))
        offset += field.size
    return limited


LIMITED_FIELDS = {
    (message.number, form.version, sum(field.size for field in form.fields)): _limited(form)
    for message in table.MESSAGES
    if message.number not in _VARIABLE
    for form in message.forms
}
"""The fields that have a maximum in each fixed-size header, by message type, version and header length."""


def invalid_bits(type_: int, version: int, length: int) -> int:
    """Return a mask of the header bits that are set only if a field exceeds its maximum."""
    limited = LIMITED_FIELDS.get((type_, version, length), ())
    return sum((1 << 8 * end) - (maximum + 1 << 8 * start) for _, start, end, maximum in limited)


def is_valid_length(type_: int, length: int) -> bool:
    """Whether some release writes this header length for this type, in any version."""
    if type_ in _VARIABLE:
        return wire.is_plausible(type_, 0, length)
    return any((number, size) == (type_, length) for number, _, size in LIMITED_FIELDS)


def describe_lengths(type_: int) -> str:
    """Describe the valid header lengths of a message type, in bytes."""
    if type_ == table.APPEND_ENTRIES:
        return "48 plus 16 per entry"
    if type_ == table.INSTALL_SNAPSHOT:
        return "48 or 56 plus the configuration"
    return alternatives({size for number, _, size in LIMITED_FIELDS if number == type_})


def alternatives(numbers: set[int]) -> str:
    """Join numbers with "or", in ascending order."""
    return " or ".join(map(str, sorted(numbers)))
