"""Times the statements in TLS connections. A follower's own are never readable, because Go encrypts them in memory."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.observed.slow_writes import SLOW_NS
from raft_dissect.util.bounded import put

if TYPE_CHECKING:
    from collections.abc import Container, Iterable

    from raft_dissect.observed.observations import ObservedConnection, TlsRecord

_SMALLEST_RESPONSE = 32
"""A record with two words. An alert is shorter."""
_MAX_TRACKED = 256


class StatementWait(NamedTuple):
    """The time from the end of a request to the start of its response, in nanoseconds since the epoch."""

    connection: ObservedConnection
    asked_ns: int
    answered_ns: int


class StatementWaits:
    """The latest statements that waited for at least `SLOW_NS`."""

    def __init__(self) -> None:
        self.slow: deque[StatementWait] = deque(maxlen=_MAX_TRACKED)
        self._asked: dict[ObservedConnection, int] = {}

    def take_records(self, records: Iterable[TlsRecord], clients: Container[ObservedConnection]) -> None:
        """Follow the records in capture order. `clients` are the connections that carry statements."""
        for connection, by_client, size, place, _ in records:
            if by_client and connection in clients:
                put(self._asked, connection, place.time_ns, _MAX_TRACKED)
            elif size >= _SMALLEST_RESPONSE:
                asked_ns = self._asked.pop(connection, place.time_ns)
                if place.time_ns - asked_ns >= SLOW_NS:
                    self.slow.append(StatementWait(connection, asked_ns, place.time_ns))
