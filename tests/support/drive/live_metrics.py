"""Scrape the metrics of a `live` that runs in a network namespace."""

from __future__ import annotations

import http.client
import socket
from contextlib import closing
from typing import TYPE_CHECKING

from prometheus_client.parser import text_string_to_metric_families

if TYPE_CHECKING:
    from tests.support.rig import Network

PORT = 9290
Samples = dict[tuple[str, frozenset[tuple[str, str]]], float]


def scraped(network: Network) -> Samples:
    """All samples, by name and labels; the endpoint listens in the namespace of the hub."""
    connection = http.client.HTTPConnection("127.0.0.1", PORT)
    with closing(connection):
        connection.sock = network.socket(0, socket.AF_INET, socket.SOCK_STREAM)
        connection.sock.connect(("127.0.0.1", PORT))
        connection.request("GET", "/metrics")
        text = connection.getresponse().read().decode()
    families = text_string_to_metric_families(text)
    return {
        (sample.name, frozenset(sample.labels.items())): sample.value
        for family in families
        for sample in family.samples
    }


def value(samples: Samples, name: str, **labels: object) -> float:
    """The sum of all samples of a name that have these labels."""
    wanted = {(label, str(text)) for label, text in labels.items()}
    return sum(number for (called, has), number in samples.items() if called == name and wanted <= has)
