"""Encodes the facts about a host as JSON, for pcapng comments and for the pipe from the inspecting process."""

from __future__ import annotations

import json
from functools import cache
from typing import Any, Literal, cast, get_args, get_origin, get_type_hints

from raft_dissect.values.host import HostFacts

MAX_RECORD_BYTES = 65_000
"""The length of a pcapng option has 16 bits. This suffices for about 250 members."""
_MAX_TEXT = 300
_MAX_ITEMS = 1000


def encode_facts(facts: HostFacts) -> bytes:
    """Return one line of ASCII, without its line break."""
    return json.dumps(_plain(facts), separators=(",", ":")).encode()


def decode_facts(record: bytes) -> HostFacts:
    """Parse an untrusted record. Unknown keys are ignored. Raises ValueError."""
    try:
        return cast("HostFacts", _typed(HostFacts, json.loads(record)))
    except (TypeError, RecursionError) as error:
        raise ValueError("not a record of host facts") from error


def _plain(value: object) -> object:
    if not isinstance(value, tuple):
        return value
    items = [_plain(item) for item in value]
    return dict(zip(value._fields, items, strict=True)) if hasattr(value, "_fields") else items


def _typed(type_: Any, value: object) -> object:
    """Convert a JSON value to a named tuple, a tuple, a literal, a scalar, or an optional one of these."""
    arguments = get_args(type_)
    if type(None) in arguments:
        return None if value is None else _typed(arguments[0], value)
    if get_origin(type_) is Literal and value in arguments:
        return value
    if get_origin(type_) is tuple and isinstance(value, list) and len(value) <= _MAX_ITEMS:
        return tuple(_typed(arguments[0], item) for item in value)
    if hasattr(type_, "_fields") and isinstance(value, dict):
        return type_(**{key: _typed(hint, value[key]) for key, hint in _hints(type_).items() if key in value})
    if type(value) is type_ and _is_bounded(value):
        return value
    raise ValueError("a host fact has the wrong type or size")


@cache
def _hints(type_: type) -> dict[str, Any]:
    """Return the types of a named tuple's fields. Evaluating them costs far more than converting a record."""
    return get_type_hints(type_)


def _is_bounded(value: object) -> bool:
    if isinstance(value, str):
        return len(value) <= _MAX_TEXT and value.isprintable()
    return isinstance(value, int) and -(1 << 63) <= value < 1 << 64
