"""The table of metrics, and the dashboard and alerts that query them."""

from __future__ import annotations

import json
import re
from itertools import product
from typing import Any

import pytest

from raft_dissect.live.metrics.table import METRICS
from tests.support.drive.scrapes import FILES, of_file
from tests.support.paths import ROOT


def test_names_follow_the_prometheus_conventions() -> None:
    """See "Metric and label naming" in Prometheus's documentation."""
    for metric in METRICS:
        assert metric.name.startswith("raft_dissect_")
        assert metric.name.endswith("_total") == (metric.type == "counter")
        assert not metric.name.endswith(("_bucket", "_sum", "_count", "_created"))
        assert not {"job", "instance", "le", "quantile"} & set(metric.labels)
        assert metric.help.endswith(".")
        assert metric.type != "histogram" or metric.name.endswith("_seconds")
    assert len({metric.name for metric in METRICS}) == len(METRICS)


@pytest.mark.parametrize("file", FILES)
def test_series_have_the_labels_of_the_table(file: str) -> None:
    found = of_file(file)
    labels = {metric.name: {*metric.labels} for metric in METRICS}
    for name, has in found.values:
        if not name.startswith("process_"):
            base = name if name in labels else name.rpartition("_")[0]
            assert {label for label, _ in has} - {"le"} == labels[base]


# The dashboard


def dashboard() -> dict[str, Any]:
    loaded: dict[str, Any] = json.loads((ROOT / "contrib" / "grafana.json").read_text())
    return loaded


def queries() -> list[str]:
    """The queries of the dashboard's panels, variables and annotations, and of the alerts."""
    found = dashboard()
    panels = [target["expr"] for panel in found["panels"] for target in panel.get("targets", ())]
    variables = [item["definition"] for item in found["templating"]["list"] if item["type"] == "query"]
    alerts = (ROOT / "contrib" / "alerts.yml").read_text().split("- alert: ")[1:]
    return panels + variables + alerts + [item["expr"] for item in found["annotations"]["list"] if "expr" in item]


def series_of_the_table() -> dict[str, set[str]]:
    """The labels of every series name that a query can use."""
    found = {metric.name: {*metric.labels, "instance"} for metric in METRICS if metric.type != "histogram"}
    for metric in METRICS:
        if metric.type == "histogram":
            found |= {f"{metric.name}_{part}": {*metric.labels, "instance"} for part in ("sum", "count")}
            found[f"{metric.name}_bucket"] = {*metric.labels, "instance", "le"}
    return found


def test_the_dashboard_queries_only_existing_metrics() -> None:
    known = series_of_the_table()
    for query in queries():
        asked = re.findall(r"(raft_dissect_\w+)(?:\{([^}]*)\})?", query)
        assert asked, query
        for name, labels in asked:
            assert name in known, query
            assert set(re.findall(r"(\w+)=~?\"", labels)) <= known[name], query


def test_the_dashboard_uses_only_existing_labels() -> None:
    known = series_of_the_table()
    for panel in dashboard()["panels"]:
        for target in panel.get("targets", ()):
            there = set.intersection(*(known[name] for name in re.findall(r"raft_dissect_\w+", target["expr"])))
            grouped = {label for by in re.findall(r"by \(([^)]*)\)", target["expr"]) for label in by.split(", ")}
            assert grouped <= there, target["expr"]
            assert set(re.findall(r"\{\{(\w+)\}\}", target["legendFormat"])) <= grouped, target["expr"]


def test_current_values_use_instant_queries() -> None:
    """A range query would also return the last values of former leaders and of ended captures."""
    now = [panel for panel in dashboard()["panels"] if panel["type"] == "stat"]
    assert {"Leader", "Capture"} <= {panel["title"] for panel in now}
    assert all(target["instant"] and not target["range"] for panel in now for target in panel["targets"])


def test_the_dashboard_queries_the_key_metrics() -> None:
    asked = {name for query in queries() for name in re.findall(r"raft_dissect_(\w+)", query)}
    assert asked >= {
        *("server_state", "cluster_term", "cluster_has_leader", "server_lag_entries", "server_heartbeat_age_seconds"),
        *("commit_seconds_count", "commit_seconds_bucket", "acknowledge_seconds_bucket"),
        *("elections_total", "rejections_total", "snapshots_total", "audit_findings_total"),
        *("statements_total", "statement_seconds_bucket", "change_wait_seconds_sum", "change_bytes_total"),
        *("packets_total", "dropped_packets_total", "gaps_total", "late_seconds"),
    }


def test_the_dashboard_has_the_fields_that_grafana_requires() -> None:
    """Checks the required parts of Grafana's dashboard model. Panels must not overlap on its 24-column grid."""
    found = dashboard()
    assert (found["id"], found["schemaVersion"]) == (None, 38)
    assert found["title"]
    places: set[tuple[int, int]] = set()
    for panel in found["panels"]:
        at_ = panel["gridPos"]
        covered = set(product(range(at_["x"], at_["x"] + at_["w"]), range(at_["y"], at_["y"] + at_["h"])))
        assert at_["x"] + at_["w"] <= 24
        assert not covered & places, panel["title"]
        places |= covered
        if panel["type"] != "row":
            assert panel["targets"], panel["title"]
            assert panel["fieldConfig"]["defaults"]["unit"], panel["title"]
            assert panel["description"], panel["title"]
            assert {target["datasource"]["uid"] for target in panel["targets"]} == {"${datasource}"}
    assert len({panel["id"] for panel in found["panels"]}) == len(found["panels"])
    assert {item["name"] for item in found["templating"]["list"]} == {"datasource", "instance", "cluster"}
