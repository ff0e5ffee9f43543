"""The last of what has happened, which costs the same to go through however much has happened before."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, TypeVar

if TYPE_CHECKING:
    from collections.abc import Callable, Reversible

LEAST = 4
"""Older items that are given."""
T = TypeVar("T")


def lately(items: Reversible[T], time_ns: Callable[[T], int], since_ns: int | None, least: int = 0) -> list[T]:
    """Those of some items that are not older than a time, and some older ones; all of them if there is no time.

    `LEAST` or more are given, if there are so many, or `least` where that is more. `items` are in the order in which
    they were seen; `time_ns` says when something last happened to one.
    """
    if since_ns is None:
        return list(items)
    latest = iter(reversed(items))
    found = list(islice(latest, max(least, LEAST)))
    for item in latest:
        if time_ns(item) < since_ns:
            break
        found.append(item)
    found.reverse()
    return found
