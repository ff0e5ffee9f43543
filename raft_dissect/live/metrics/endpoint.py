"""The HTTP server for the metrics. It needs the optional prometheus-client, so `view.py` imports it lazily."""

from __future__ import annotations

import socket
from contextlib import suppress
from http.server import ThreadingHTTPServer
from socketserver import TCPServer
from threading import Thread
from typing import TYPE_CHECKING, Any

from prometheus_client import CollectorRegistry, MetricsHandler, ProcessCollector
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily
from prometheus_client.registry import Collector

from raft_dissect.live.metrics.address import Address
from raft_dissect.live.metrics.table import BUCKETS, METRICS, HistogramMetric
from raft_dissect.util.escape import visible

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from prometheus_client.core import Metric as Family

    from raft_dissect.live.metrics.known import ScrapeState
    from raft_dissect.live.metrics.table import Metric

_SLOW_SECONDS = 5
"""The timeout for a client's requests and reads."""
_MAX_CONNECTIONS = 32
"""The maximum number of open connections; further ones are closed at once."""
_POLL_SECONDS = 0.1
"""How often the server checks whether it must stop."""


class _Snapshots(Collector):
    """Evaluates the table of metrics at each scrape."""

    def __init__(self, known: Callable[[], ScrapeState]) -> None:
        self._known = known
        self.error: Exception | None = None

    def describe(self) -> Iterator[Family]:
        """Return all metric families, without their series."""
        return map(_family, METRICS)

    def collect(self) -> Iterator[Family]:
        try:
            known = self._known()
            return iter([_filled(metric, known) for metric in METRICS])
        except Exception as error:  # recorded here, since the server also catches what a malformed request causes
            self.error = error
            raise


def _family(metric: Metric | HistogramMetric) -> Family:
    if metric.type == "histogram":
        return HistogramMetricFamily(metric.name, metric.help, labels=metric.labels)
    kind = CounterMetricFamily if metric.type == "counter" else GaugeMetricFamily
    return kind(metric.name, metric.help, labels=metric.labels)


def _filled(metric: Metric | HistogramMetric, known: ScrapeState) -> Family:
    family: Any = _family(metric)
    if isinstance(metric, HistogramMetric):
        for labels, waited in metric.read(known):
            counts = [*map(float, waited.counts), float(waited.samples)]
            bounds = [*map(str, BUCKETS), "+Inf"]
            family.add_metric([*map(visible, labels)], list(zip(bounds, counts, strict=True)), waited.total / 1e9)
    else:
        for labels, value in metric.read(known):
            family.add_metric([*map(visible, labels)], float(value))
    return family  # type: ignore[no-any-return]  # one of three classes that have no add_metric in common


class _Handler(MetricsHandler):
    timeout = _SLOW_SECONDS

    def do_HEAD(self) -> None:  # noqa: N802 - http.server's name
        """Answer HEAD requests, which `curl -I` and load balancers send."""
        self.send_response(200)
        self.end_headers()


class _Server(ThreadingHTTPServer):
    """Serves each connection in its own thread, and joins all threads when the server is closed."""

    daemon_threads = False  # so that closing waits for them
    request_queue_size = _MAX_CONNECTIONS
    allow_reuse_port = False  # otherwise two runs could share a port, and split the scrapes between them

    def __init__(self, family: int, address: Any, handler: Any) -> None:
        self.address_family = family
        self._connections: set[Any] = set()
        super().__init__(address, handler)

    def server_bind(self) -> None:
        """Bind without the reverse DNS lookup of HTTPServer, which can be slow."""
        TCPServer.server_bind(self)
        self.server_name, self.server_port = str(self.server_address[0]), int(self.server_address[1])

    def verify_request(self, *_: Any) -> bool:
        """Whether there is room for one more connection."""
        return len(self._connections) < _MAX_CONNECTIONS

    def process_request(self, request: Any, client_address: Any) -> None:
        self._connections.add(request)
        super().process_request(request, client_address)

    def shutdown_request(self, request: Any) -> None:
        self._connections.discard(request)
        super().shutdown_request(request)

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Ignore slow and disconnected clients; a traceback would garble the output."""

    def end_connections(self) -> None:
        """Shut down the open connections, so that no thread waits for its client."""
        for connection in list(self._connections):
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)


class MetricsEndpoint:
    """Serves HTTP requests in background threads until it is closed. Raises OSError if it cannot bind the address."""

    def __init__(self, address: Address, known: Callable[[], ScrapeState]) -> None:
        registry = CollectorRegistry()
        self._snapshots = _Snapshots(known)
        registry.register(self._snapshots)
        ProcessCollector(registry=registry)
        handler = _Handler.factory(registry)
        found = socket.getaddrinfo(address.host, address.port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
        family, _, _, _, at = found[0]
        self._server = _Server(family, at, handler)
        self.address = Address(address.host, self._server.server_port)
        self._thread = Thread(target=self._server.serve_forever, args=(_POLL_SECONDS,), name="metrics", daemon=True)

    def start(self) -> None:
        """Start serving. Connections made earlier wait in the listen queue."""
        self._thread.start()

    def check(self) -> None:
        """If a scrape has failed, re-raise its exception in the calling thread."""
        if self._snapshots.error is not None:
            raise self._snapshots.error

    def close(self) -> None:
        """Stop serving, and join all threads."""
        if self._thread.is_alive():
            self._server.shutdown()
            self._thread.join()
        self._server.end_connections()
        self._server.server_close()
