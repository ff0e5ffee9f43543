"""Clients of a member's port that take no part in Raft: API clients, health checks and port scans."""

from __future__ import annotations

import socket
import ssl
import struct
from collections import Counter
from contextlib import contextmanager
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from tests.drills.cluster import Cluster

_TIMEOUT_SECONDS = 4
_RESET_ON_CLOSE = struct.pack("ii", 1, 0)


class Visitor:
    """A client in the namespace of a member, or of the hub for 0. It reaches only the members of its cluster."""

    def __init__(self, cluster: Cluster, source: int, certificate: Path | None = None) -> None:
        self.outcomes: Counter[str] = Counter()
        """HTTP status codes, `connected`, `closed`, and the names of exceptions."""
        self._cluster = cluster
        self._source = source
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._context.check_hostname = False
        self._context.verify_mode = ssl.CERT_NONE  # the members' certificates are self-signed
        if certificate:
            self._context.load_cert_chain(certificate)

    def get(self, host: int, path: str) -> None:
        """One HTTPS request on a new connection."""
        with self._connected(host) as plain, self._context.wrap_socket(plain) as secure:
            secure.sendall(f"GET {path} HTTP/1.1\r\nHost: member\r\nConnection: close\r\n\r\n".encode())
            with secure.makefile("rb") as response:
                self.outcomes[response.read()[9:12].decode() or "closed"] += 1

    def check(self, host: int, *, resets: bool) -> None:
        """A TCP health check. HAProxy and nmap end theirs with a reset, the kubelet with a FIN."""
        with self._connected(host) as connection:
            if resets:
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)
            self.outcomes["connected"] += 1

    def scan(self, host: int) -> None:
        """What a scanner does to identify a service: connect, wait for a banner, and try plain HTTP and TLS."""
        self.check(host, resets=True)
        for probe in (b"", b"GET / HTTP/1.0\r\n\r\n"):
            with self._connected(host) as connection:
                connection.sendall(probe)
                connection.recv(4096)
        self.get(host, "/")

    @contextmanager
    def _connected(self, host: int) -> Iterator[socket.socket]:
        network = self._cluster.network
        with network.socket(self._source) as connection:
            connection.settimeout(_TIMEOUT_SECONDS)
            connection.connect((network.ip(host), self._cluster.port))
            try:
                yield connection
            except OSError as error:
                self.outcomes[type(error).__name__] += 1
