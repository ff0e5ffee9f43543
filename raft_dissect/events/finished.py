"""Remembers the facts whose events have all been emitted, so that later polls can skip them."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

_MAX_OUTDATED = 64
"""The number of outdated facts of each kind that may accumulate before they are purged."""


class EmittedFacts:
    """The fully emitted facts of one cluster. They are compared by identity, which `FactCache` preserves."""

    def __init__(self) -> None:
        self._facts: dict[object, dict[int, object]] = {}
        self._windows: dict[object, Sequence[object]] = {}

    def pending[F](self, kind: object, facts: Sequence[F]) -> list[F]:
        """Return the facts that may still have events to emit. `facts` must be all current facts of this kind."""
        emitted = self._facts.setdefault(kind, {})
        if len(emitted) > _MAX_OUTDATED + 2 * len(facts):
            given = set(map(id, facts))
            emitted = self._facts[kind] = {key: fact for key, fact in emitted.items() if key in given}
        return [fact for fact in facts if id(fact) not in emitted]

    def appended[F](self, kind: object, facts: Sequence[F]) -> Sequence[F]:
        """Return the facts that a sliding window has gained since the previous call; all if it changed otherwise."""
        previous, self._windows[kind] = self._windows.get(kind, ()), facts
        overlap = previous[previous.index(facts[0]) :] if facts and facts[0] in previous else ()
        return facts[len(overlap) :] if facts[: len(overlap)] == overlap else facts

    def add(self, kind: object, fact: object) -> None:
        """Mark a fact from `pending` as fully emitted."""
        self._facts[kind][id(fact)] = fact
