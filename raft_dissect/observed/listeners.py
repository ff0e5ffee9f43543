"""Decide which end of a connection is the server if the capture lacks its SYN."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Container

_UNPRIVILEGED, _EPHEMERAL = 1024, 32768
"""The first port that any user may bind, and the first that Linux gives to clients by default."""
_DEFAULTS = frozenset({6400, 7443, 8443, 9000, 9001, 17666, 19001})
"""The ports of Canonical Kubernetes, MicroCeph, LXD and Incus, go-dqlite's examples, Juju and MicroK8s."""


class ListeningPorts:
    """The evidence that servers listen on a port.

    The lower port need not be the server's: tuning guides widen `ip_local_port_range`, and NAT may choose any port.
    """

    def __init__(self) -> None:
        self._connections: Counter[int] = Counter()
        """The connections so far whose server had, or may have had, each port. Clients rarely share one."""

    def note(self, port: int) -> None:
        """Record the destination port of a new connection's SYN."""
        self._connections[port] += 1

    def choose(self, source: int, destination: int, has_payload: bool, known: Container[int]) -> int:
        """Return the more likely server port, given a connection's first packet and the ports that the user supplied.

        Without other evidence, payload is taken for a request, because cluster members send nothing unasked to clients.
        """

        def rank(port: int) -> tuple[bool | int, ...]:
            usual = port < _UNPRIVILEGED, port < _EPHEMERAL, port in _DEFAULTS
            return port in known, *usual, self._connections[port], has_payload and port == destination, -port

        chosen = max(source, destination, key=rank)
        self._connections.update((source, destination))
        return chosen
