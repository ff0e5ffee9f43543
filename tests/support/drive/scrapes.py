"""Metrics as Prometheus reads them, for captures and for hand-written states."""

from __future__ import annotations

from collections import Counter
from functools import lru_cache
from typing import TYPE_CHECKING, Any
from urllib.request import Request, urlopen

from prometheus_client.openmetrics.parser import text_string_to_metric_families as openmetrics
from prometheus_client.parser import text_string_to_metric_families as prometheus

from raft_dissect.cluster.state.server_states import ClusterState, ServerState
from raft_dissect.dissection import Dissection
from raft_dissect.live.loop import Loop
from raft_dissect.live.metrics import Address, MetricsView
from raft_dissect.live.view import LiveState, View
from tests.support.effort import EVERY
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from raft_dissect.dissection import Source

FILES = [
    "s4-64k-canon-0.18.1.pcap",
    "s5-canon-0.18.1.pcap",
    *(["s2-cowsql-0.22.1.pcap", "s7-cowsql-0.22.1-nopv.pcap"] if EVERY else []),
]
ANYWHERE = Address("127.0.0.1", 0)
"""Any port of loopback."""

Series = tuple[str, frozenset[tuple[str, str]]]


class Scrape:
    """The response to one request to the endpoint."""

    def __init__(self, view: MetricsView, parameters: str = "", accept: str = "text/plain") -> None:
        with urlopen(Request(view.url + parameters, headers={"Accept": accept})) as answer:
            self.content_type = answer.headers["Content-Type"]
            self.text = answer.read().decode()
        parse = openmetrics if "openmetrics" in self.content_type else prometheus
        self.families = {family.name: family for family in parse(self.text)}
        samples = [sample for family in self.families.values() for sample in family.samples]
        self.values: dict[Series, float] = {
            (sample.name, frozenset(sample.labels.items())): sample.value for sample in samples
        }
        assert len(self.values) == len(samples), "no series is given twice"

    def get(self, name: str, **labels: str) -> dict[tuple[str, ...], float]:
        """The series of a metric that have these labels, by the values of their other labels in alphabetic order."""
        wanted = set(labels.items())
        return {
            tuple(value for _, value in sorted(has - wanted)): number
            for (of, has), number in self.values.items()
            if of == name and wanted <= has
        }

    def one(self, name: str, **labels: str) -> float:
        (value,) = self.get(name, **labels).values()
        return value

    def sum(self, name: str, **labels: str) -> float:
        return sum(self.get(name, **labels).values())


class Scraper(View):
    """Scrapes the metrics at a fixed interval of ticks."""

    def __init__(self, metrics: MetricsView, every: int) -> None:
        self._metrics, self._every, self._ticks = metrics, every, 0
        self.scrapes: list[Scrape] = []

    def tick(self, snapshot: LiveState) -> None:
        self._ticks += 1
        if self._ticks % self._every == 0:
            assert snapshot.now_ns
            self.scrapes.append(Scrape(self._metrics))


def scraped(source: Source, **options: Any) -> Scrape:
    """The metrics at the end of a capture."""
    with MetricsView(ANYWHERE, **options) as metrics:
        Loop(Dissection(source, digest_data=True), [metrics]).run()
        return Scrape(metrics)


@lru_cache
def of_file(file: str) -> Scrape:
    """The metrics at the end of a capture file."""
    return scraped(PCAPS / file)


def snapshot(*clusters: ClusterState, now_ns: int = 0, **others: Any) -> LiveState:
    empty = LiveState(now_ns, 0, clusters, (), 0, 0, Counter(), Counter(), 0, 0.0, ())
    return empty._replace(**others)


def cluster(*servers: ServerState, number: int = 0, parts: tuple[int, ...] = ()) -> ClusterState:
    return ClusterState(None, None, servers, (), (), (), number, frozenset(parts or [number]))


def server(name: int | str, **known: Any) -> ServerState:
    state = ServerState(name, f"10.0.0.{name}:9000", "unknown", None, None, None, None, None, None, None)
    return state._replace(**known)
