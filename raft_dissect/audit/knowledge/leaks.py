"""Totals of the uninitialized memory that a server sends in unused bytes."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Literal

from raft_dissect.wire.unused import looks_like_pointer, looks_like_text

if TYPE_CHECKING:
    from raft_dissect.values import Place

LeakKind = Literal["trailer", "entry", "configuration", "reserved", "handshake"]
"""The kinds of `wire.Unused`, plus the padding after a handshake's address."""
_WHERE: dict[str, str] = {
    "trailer": "at the end of headers",
    "entry": "in entry headers",
    "configuration": "in configuration padding",
    "reserved": "in reserved response fields",
    "handshake": "in handshake padding",
}


class Leaks:
    """The nonzero unused bytes from one server."""

    def __init__(self, place: Place) -> None:
        self.first = place
        self.last = place
        self._sizes: Counter[str] = Counter()
        self._messages: Counter[str] = Counter()
        self._text = False
        self._addresses = False

    def add(self, kind: LeakKind, data: bytes, place: Place, times: int = 1) -> None:
        """Add the unused bytes of one kind from `times` messages. `place` is the packet of the last message."""
        self.first, self.last = min(self.first, place), max(self.last, place)
        self._sizes[kind] += (len(data) - data.count(0)) * times
        self._messages[kind] += times
        if kind != "entry":  # bytes from different entry headers are not contiguous
            self._text = self._text or looks_like_text(data)
            self._addresses = self._addresses or looks_like_pointer(data)

    @property
    def looks_sensitive(self) -> bool:
        """Whether the bytes look like text or pointers, and so could be sensitive."""
        return self._text or self._addresses

    @property
    def words(self) -> str:
        parts = [f"{size} {_WHERE[kind]} ({_times(self._messages[kind])})" for kind, size in self._sizes.most_common()]
        alike = [word for word, seen in (("text", self._text), ("pointers", self._addresses)) if seen]
        resemblance = f". Some of the leaked bytes look like {' and '.join(alike)}" if alike else ""
        total = sum(self._sizes.values())
        return f"{total} bytes of uninitialized memory: {', '.join(parts)}{resemblance}"


def _times(number: int) -> str:
    return "once" if number == 1 else f"{number} times"
