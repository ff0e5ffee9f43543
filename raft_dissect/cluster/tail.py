"""Selects the recent items of a history, at a cost that does not depend on its length."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Reversible

MIN_ITEMS = 4
"""Number of latest items that are returned regardless of age."""


def tail_since[T](items: Reversible[T], time_ns: Callable[[T], int], since_ns: int | None, least: int = 0) -> list[T]:
    """Return the items since `since_ns`, but at least the last `MIN_ITEMS` or `least`; all if `since_ns` is None.

    `items` must be in capture order. `time_ns` returns the time of an item's latest change.
    """
    if since_ns is None:
        return list(items)
    latest = iter(reversed(items))
    found = list(islice(latest, max(least, MIN_ITEMS)))
    for item in latest:
        if time_ns(item) < since_ns:
            break
        found.append(item)
    found.reverse()
    return found
