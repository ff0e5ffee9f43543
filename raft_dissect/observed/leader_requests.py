"""Detects, by the sizes of TLS records, the new client connections whose first request gets no response.

A Go client starts with three writes of 8 bytes: the protocol version, and the header and body of a LEADER request.
Every member answers that from dqlite's event loop, whereas a proxy thread completes TLS even if that loop is blocked.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.util.bounded import put

if TYPE_CHECKING:
    from collections.abc import Iterable

    from raft_dissect.observed.observations import ObservedConnection, TlsRecord
    from raft_dissect.values import Endpoint, Place

WORD_RECORDS = (24, 25, 32)
"""The possible sizes of a TLS record that holds 8 bytes."""
_WORD = 8
_WRITES = 3
_MAX_TRACKED = 256
_AT_ONCE_NS = 1_000_000_000
"""The writes follow each other at once. The pongs of LXD's event WebSocket have the same size, but are 10 s apart."""


class _Opening(NamedTuple):
    size: int
    writes: int
    place: Place


class LeaderRequests:
    """The first requests that each server has received since it last answered one."""

    def __init__(self) -> None:
        self._openings: dict[ObservedConnection, _Opening] = {}
        self._answered: dict[Endpoint, Place] = {}

    def take_records(self, records: Iterable[TlsRecord]) -> None:
        """Follow the records in capture order. Alerts and most session tickets do not consist of whole words."""
        for record in records:
            connection, size = record.connection, record.size
            opening = self._openings.get(connection)
            if opening is None:
                if record.by_client and size in WORD_RECORDS and connection.accepted is not None:
                    put(self._openings, connection, _Opening(size, 1, record.place), _MAX_TRACKED)
            elif record.by_client and size == opening.size:
                is_prompt = record.place.time_ns - opening.place.time_ns <= _AT_ONCE_NS
                self._openings[connection] = _Opening(size, opening.writes * is_prompt + 1, record.place)
            elif (size - opening.size) % _WORD == 0:
                del self._openings[connection]
                if not record.by_client and opening.writes == _WRITES:
                    put(self._answered, connection.server, record.place, _MAX_TRACKED)

    def unanswered(self) -> list[tuple[ObservedConnection, Place]]:
        """Return the connections that still wait or gave up, each with the packet of its request."""
        return [
            (connection, place)
            for connection, (_, writes, place) in self._openings.items()
            if writes == _WRITES and connection.served.last_ns and self._answered.get(connection.server, place) <= place
        ]
