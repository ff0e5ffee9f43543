"""Caches facts between polls, so that only those whose inputs changed are rebuilt."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from raft_dissect.cluster.servers.registry import Servers


class FactCache[K, F]:
    """The versioned facts from the previous poll. Renaming a server invalidates all cached facts."""

    def __init__(self, servers: Servers) -> None:
        self._servers = servers
        self._identified = 0
        self._facts: dict[K, tuple[object, F]] = {}  # item: (version, fact)
        self.first_rebuilt: F | None = None
        """The first fact that the latest `get` had to rebuild."""

    def invalidate(self, item: K) -> None:
        """Force the next `get` to rebuild an item's fact, even if its version is unchanged."""
        self._facts.pop(item, None)

    def get(
        self, items: Sequence[K], versions: Iterable[object], make: Callable[[K], F], since_ns: int | None
    ) -> list[F]:
        """Return the fact of each item, calling `make` only where the cached one is outdated.

        `versions` has one value per item. A fact is rebuilt if its version has changed or is None. If `since_ns` is
        None, the caller wants the whole history once, so nothing is cached.
        """
        self.first_rebuilt = None
        if since_ns is None:
            return [make(item) for item in items]
        if self._identified != self._servers.identified:
            self._identified, self._facts = self._servers.identified, {}
        facts, found = self._facts, []
        for item, version in zip(items, versions, strict=True):
            cached = facts.get(item)
            if cached is None or version is None or cached[0] != version:
                cached = facts[item] = version, make(item)
                if self.first_rebuilt is None:
                    self.first_rebuilt = cached[1]
            found.append(cached[1])
        if len(facts) > len(found):
            for item in facts.keys() - set(items):  # changes to these items are no longer tracked
                del facts[item]
        return found
