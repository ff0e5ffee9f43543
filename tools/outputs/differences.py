"""The differences between two JSON values, each labelled with its kind so that similar ones can be counted together."""

from __future__ import annotations

from collections import defaultdict
from itertools import zip_longest
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterator

ABSENT: Any = object()
"""The value of a key or list item that only the other side has."""
_LABEL_KEYS = ("event", "rule", "kind")


class Difference(NamedTuple):
    """A value that differs. `path` has the keys that lead to it, and the labels of list items instead of indexes."""

    path: str
    old: Any
    new: Any

    @property
    def kind(self) -> str:
        change = "added" if self.old is ABSENT else "removed" if self.new is ABSENT else "changed"
        return f"{self.path} {change}"


def differences(old: Any, new: Any, path: str = "") -> Iterator[Difference]:
    """Yield nothing only if both values are equal, including the order of their lists."""
    if old == new:
        return
    if isinstance(old, dict) and isinstance(new, dict):
        for key in {**old, **new}:
            yield from differences(old.get(key, ABSENT), new.get(key, ABSENT), f"{path}.{key}")
    elif isinstance(old, list) and isinstance(new, list):
        yield from list(_of_items(old, new, path)) or [Difference(f"{path} order", _labels(old), _labels(new))]
    else:
        yield Difference(path, old, new)


def _of_items(old: list[Any], new: list[Any], path: str) -> Iterator[Difference]:
    """Pair the unequal items that have the same label, so that one new item does not shift all later ones."""
    added = list(new)
    sides: defaultdict[str, tuple[list[Any], list[Any]]] = defaultdict(lambda: ([], []))
    for item in old:
        if item in added:
            added.remove(item)
        else:
            sides[_label(item)][0].append(item)
    for item in added:
        sides[_label(item)][1].append(item)
    for label, items in sides.items():
        for before, after in zip_longest(*items, fillvalue=ABSENT):
            yield from differences(before, after, f"{path}[{label}]")


def _label(item: Any) -> str:
    return " ".join(str(item[key]) for key in _LABEL_KEYS if key in item) if isinstance(item, dict) else ""


def _labels(items: list[Any]) -> list[Any]:
    return [_label(item) or item for item in items]
