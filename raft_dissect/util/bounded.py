"""What is remembered is bounded: neither days of live capture nor hostile captures make it grow without end."""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeVar

if TYPE_CHECKING:
    from collections.abc import Callable

MOST = 4096
"""Servers, pairs of servers, or connections of which something is remembered."""
MOST_TERMS = 256
"""Terms of which something is remembered, of one server or of all of them.

A message of an older one is not judged by what was known of it then.
"""
K = TypeVar("K")
V = TypeVar("V")


def put(known: dict[K, V], key: K, value: V, most: int = MOST) -> None:
    """Remember a value; when there are more than `most`, the one that was put in first is forgotten."""
    known[key] = value
    if len(known) > most:
        del known[next(iter(known))]


def kept(known: dict[K, V], key: K, make: Callable[[], V], most: int = MOST) -> V:
    """What is remembered under a key; where there is nothing, it is made and put in."""
    found = known.get(key)
    if found is None:
        found = make()
        put(known, key, found, most)
    return found


def kept_latest(known: dict[K, V], key: K, make: Callable[[], V]) -> V:
    """The same of one term, as with `put_latest`."""
    return kept(known, key, make, MOST_TERMS)


def put_last(known: list[V], value: V, most: int) -> None:
    """Remember a value behind the others; when there are more than `most`, the first is forgotten.

    There are lists of each pair of servers, and most stay short: a deque takes ten times as much memory then.
    """
    known.append(value)
    if len(known) > most:
        del known[0]


def put_anew(known: dict[K, V], key: K, value: V) -> None:
    """Remember a value as the latest one, also where the key is known."""
    known.pop(key, None)
    put(known, key, value)


def put_latest(known: dict[K, V], key: K, value: V) -> None:
    """Remember a value of one term; when there are more than `MOST_TERMS`, the first one is forgotten."""
    put(known, key, value, MOST_TERMS)


def put_highest(known: dict[int, V], term: int, value: V) -> int | None:
    """Remember the value of a term; when there are more than `MOST_TERMS`, the lowest is forgotten, and returned.

    The terms are kept in their order.
    """
    if known and term not in known and term < next(reversed(known)):
        later = {one: known.pop(one) for one in list(known) if one > term}
        known[term] = value
        known.update(later)
    else:
        known[term] = value
    if len(known) <= MOST_TERMS:
        return None
    lowest = next(iter(known))
    del known[lowest]
    return lowest


def of_term(known: dict[int, dict[K, V]], term: int) -> tuple[dict[K, V], int]:
    """What is remembered of a term, to be added to, and the term that was forgotten for it, -1 if none was.

    Where `MOST_TERMS` higher ones are known it is that term itself.
    """
    found = known.get(term)
    if found is not None:
        return found, -1
    found = {}
    forgotten = put_highest(known, term, found)
    return found, -1 if forgotten is None else forgotten
