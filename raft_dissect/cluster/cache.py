"""Facts that are kept from one look to the next, and given again as long as nothing has changed that they say."""

from __future__ import annotations

from typing import TYPE_CHECKING, Generic, TypeVar

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from raft_dissect.cluster.servers.registry import Servers

K = TypeVar("K")
F = TypeVar("F")


class Kept(Generic[K, F]):
    """The facts that were asked for last, with what each of them depends on; all depend on how servers are called."""

    def __init__(self, servers: Servers) -> None:
        self._servers = servers
        self._identified = 0
        self._facts: dict[K, tuple[object, F]] = {}  # by what they are about
        self.renewed: F | None = None
        """The first of the facts that were made anew when they were last asked for."""

    def renew(self, item: K) -> None:
        """The fact about an item is to be made anew, whatever it depends on."""
        self._facts.pop(item, None)

    def of(self, items: Sequence[K], known: Iterable[object], make: Callable[[K], F], since_ns: int | None) -> list[F]:
        """The facts about some items, which are the last ones since a time.

        `known` is what each of them depends on. One is made anew when that is another than when it was made, and
        whenever it is None. Without a time all are made, and none is kept: nobody will ask for them again, and they may
        be very many.
        """
        self.renewed = None
        if since_ns is None:
            return [make(item) for item in items]
        if self._identified != self._servers.identified:
            self._identified, self._facts = self._servers.identified, {}
        facts, found = self._facts, []
        for item, now in zip(items, known, strict=True):
            kept = facts.get(item)
            if kept is None or now is None or kept[0] != now:
                kept = facts[item] = now, make(item)
                if self.renewed is None:
                    self.renewed = kept[1]
            found.append(kept[1])
        if len(facts) > len(found):
            for item in facts.keys() - set(items):  # nobody would notice if those changed
                del facts[item]
        return found
