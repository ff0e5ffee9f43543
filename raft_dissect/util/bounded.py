"""Size-limited dictionaries and lists, so that neither a long live capture nor a hostile one exhausts memory."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable

MAX_ITEMS = 4096
"""Default maximum number of tracked servers, server pairs or connections."""
MAX_TERMS = 256
"""Maximum number of tracked terms, per server or per cluster.

A message from an evicted term is checked without that term's state.
"""


def put[K, V](known: dict[K, V], key: K, value: V, limit: int = MAX_ITEMS) -> None:
    """Store a value, and evict the oldest key if there are more than `limit`."""
    known[key] = value
    if len(known) > limit:
        del known[next(iter(known))]


def trim[K, V](known: dict[K, V], limit: int) -> None:
    """Evict the oldest keys until at most `limit` remain."""
    while len(known) > limit:
        del known[next(iter(known))]


def get_or_create[K, V](known: dict[K, V], key: K, make: Callable[[], V], limit: int = MAX_ITEMS) -> V:
    """Return the value for `key`. If there is none, create it with `make` and store it with `put`."""
    found = known.get(key)
    if found is None:
        found = make()
        put(known, key, found, limit)
    return found


def get_or_create_term[K, V](known: dict[K, V], key: K, make: Callable[[], V]) -> V:
    """Like `get_or_create`, for per-term state: the limit is `MAX_TERMS`."""
    return get_or_create(known, key, make, MAX_TERMS)


def put_last[V](known: list[V], value: V, limit: int) -> None:
    """Append a value, and evict the oldest if there are more than `limit`.

    This uses a list because a deque would take ten times the memory. Every pair of servers has such lists, and most of
    them stay short.
    """
    known.append(value)
    if len(known) > limit:
        del known[0]


def put_newest[K, V](known: dict[K, V], key: K, value: V) -> None:
    """Store a value and mark it as the newest item, even if its key already exists."""
    known.pop(key, None)
    put(known, key, value)


def put_term[K, V](known: dict[K, V], key: K, value: V) -> None:
    """Like `put`, for per-term state: the limit is `MAX_TERMS`."""
    put(known, key, value, MAX_TERMS)


def put_highest[V](known: dict[int, V], term: int, value: V) -> int | None:
    """Store the value of a term, keeping the terms sorted.

    If there are more than `MAX_TERMS`, evict the lowest term and return it.
    """
    if known and term not in known and term < next(reversed(known)):
        later = {higher: known.pop(higher) for higher in list(known) if higher > term}
        known[term] = value
        known.update(later)
    else:
        known[term] = value
    if len(known) <= MAX_TERMS:
        return None
    lowest = next(iter(known))
    del known[lowest]
    return lowest


def of_term[K, V](known: dict[int, dict[K, V]], term: int) -> tuple[dict[K, V], int]:
    """Return the dictionary for a term, creating it if needed, and the term evicted to make room (-1 if none).

    If `MAX_TERMS` higher terms are already stored, the evicted term is `term` itself.
    """
    found = known.get(term)
    if found is not None:
        return found, -1
    found = {}
    forgotten = put_highest(known, term, found)
    return found, -1 if forgotten is None else forgotten
