"""The terms that each server has sent as its current term, and the packet in which each term first appeared."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.util.bounded import put_highest

if TYPE_CHECKING:
    from raft_dissect.values import Place

_MAX_RECORDS = 1024
"""Clusters of up to five servers stay below this with the usual limit of 256 terms."""
_MIN_TERMS = 8


def evict_terms[V](known: dict[int, V], servers: int) -> int:
    """Evict the lowest terms of a large cluster, whose terms each hold a record per server.

    Return the highest evicted term; -1 if there is none. `known` must be sorted by term.
    """
    evicted = -1
    while len(known) > _MIN_TERMS and len(known) * servers > _MAX_RECORDS:
        evicted = next(iter(known))
        del known[evicted]
    return evicted


class ServerTerms:
    def __init__(self) -> None:
        self._seen: dict[int, dict[int, Place]] = {}
        self._candidacies: dict[int, dict[int, None]] = {}
        self._forgotten: dict[int, int] = {}  # by server: the highest evicted term
        self._lowest: dict[int, int] = {}
        self._highest: dict[int, int] = {}
        self.highest = 0
        """The highest term of any server; 0 if none is known."""

    def seen(self, server: int, term: int, place: Place) -> None:
        terms = self._seen.get(server)
        if terms is None:
            terms = self._seen[server] = {}
        if term in terms and place >= terms[term]:
            return
        forgotten = put_highest(terms, term, place)
        if forgotten is not None:
            self._forgotten[server] = max(forgotten, self._forgotten.get(server, forgotten))
        if term < self._lowest.get(server, term + 1):
            self._lowest[server] = term
        if term > self._highest.get(server, -1):
            self._highest[server] = term
            if term > self.highest:
                self.highest = term

    def add_candidacy(self, server: int, term: int) -> None:
        """Record that a server requested real votes in a term."""
        if term not in self._candidacies.get(server, ()):
            put_highest(self._candidacies.setdefault(server, {}), term, None)

    def was_candidate(self, server: int, term: int) -> bool:
        return term in self._candidacies.get(server, ())

    def first(self, server: int, term: int) -> Place | None:
        """Return the first packet in which the server sent this term or a higher one."""
        seen = self._seen.get(server, {})
        return min((place for known, place in seen.items() if known >= term), default=None)

    def was_reached(self, term: int, before: Place) -> bool:
        """Whether any server sent this term or a higher one before a packet."""
        return any((self.first(server, term) or before) < before for server in self._seen)

    def forgotten(self, server: int, term: int) -> bool:
        """Whether the server's first packet in this term may have been evicted."""
        return term <= self._forgotten.get(server, -1)

    def current(self, server: int) -> int:
        """Return the server's highest term; 0 if none is known."""
        return self._highest.get(server, 0)

    def began(self, server: int, term: int) -> bool:
        """Whether the server entered this term during the capture.

        This is the case if the server was seen in a lower term, or as a candidate in this term.
        """
        return self.was_candidate(server, term) or self._lowest.get(server, term) < term
