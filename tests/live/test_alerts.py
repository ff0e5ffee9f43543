"""The series of real outages, and the alerts that the rules of every release raise for them.

tests/data/outages/README.md and each drill's truth.json say what was done.
"""

from __future__ import annotations

import json
import shutil
import subprocess
from functools import lru_cache
from typing import TYPE_CHECKING

import pytest

from raft_dissect.dissection import Dissection
from raft_dissect.live.loop import Loop
from raft_dissect.live.metrics import MetricsView, known
from tests.support.build.scripts import Script
from tests.support.build.transformations import numbered
from tests.support.drive.scrapes import ANYWHERE, Scrape, Scraper
from tests.support.effort import thorough
from tests.support.paths import ROOT, SITUATIONS, TEST_DATA

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.xdist_group("alerts")  # so that each outage is replayed once

INTERVAL = 5
"""Seconds between scrapes."""
UNPLUGGED, ONE_KILLED = "outages/unplugged.whole.pcapng.xz", "outages/one-killed.whole.pcapng.xz"
HEALTHY_FAILOVER = "drills/0067-go-tls-3-kill-leader/at1.wire.pcap.gz"
RULES = {
    "4b34df7": TEST_DATA / "released" / "alerts-4b34df7.yml",
    "c2e02d6": TEST_DATA / "released" / "alerts-c2e02d6.yml",
    "a720f9cb": TEST_DATA / "released" / "alerts-a720f9cb.yml",
    "current": ROOT / "contrib" / "alerts.yml",
}


@lru_cache
def scrapes(file: str | Path) -> list[Scrape]:
    with MetricsView(ANYWHERE) as metrics:
        scraper = Scraper(metrics, 10 * INTERVAL)
        Loop(Dissection(TEST_DATA / file, watch_sealed=True), [metrics, scraper], ports=[9000, 8443]).run()
    return scraper.scrapes


def values(file: str | Path, name: str, since: int = 0) -> list[float | None]:
    """A gauge of the first cluster in each scrape from a second of the capture on."""
    found = scrapes(file)[max(since // INTERVAL - 1, 0) :]
    return [scrape.get(f"raft_dissect_cluster_{name}", cluster="1").get(()) for scrape in found]


@pytest.mark.parametrize(
    ("file", "since"),
    [
        (UNPLUGGED, 25),
        pytest.param("outages/hung.whole.pcapng.xz", 25, marks=thorough),
        pytest.param("outages/isolated.whole.pcapng.xz", 25, marks=thorough),
        ("outages/killed.late.pcapng.xz", 10),
        pytest.param("outages/unplugged.late.pcapng.xz", 30, marks=thorough),  # its first attempt comes after 21 s
        pytest.param("drills/0104-go-tls-3-drop-leader/at1.process+wire.late.pcapng.gz", 15, marks=thorough),
        pytest.param("drills/0136-lxd-3-unplug-follower/at2.process+wire.whole.pcapng.gz", 25, marks=thorough),
        ("drills/0815-go-tls-4-unplug-followers/at1.process.whole.pcapng.gz", 30),
        ("drills/1218-go-tls-3-unplug-leader+kill-follower/at3.wire.pcap.gz", 30),
    ],
)
def test_has_leader_is_0_while_the_watched_server_runs_without_a_leader(file: str, since: int) -> None:
    assert set(values(file, "has_leader", since)) == {0}
    assert set(values(file, "may_fail", since)) == {0}
    assert None not in values(file, "voters", since) + values(file, "voters_up", since)


def test_a_follower_whose_peers_are_unplugged_counts_itself_among_three_voters() -> None:
    assert None not in values(UNPLUGGED, "has_leader")
    assert set(values(UNPLUGGED, "voters", 25)) == {3}
    assert set(values(UNPLUGGED, "voters_up", 25)) == {1}


@pytest.mark.parametrize(
    "file",
    [
        "drills/0101-go-tls-3-unplug-follower+kill-other-follower/at1.process.whole.pcapng.gz",
        "drills/0726-go-clear-3-hang-followers/at3.wire.pcap.gz",
    ],
)
def test_the_series_of_a_leader_do_not_vanish_when_it_loses_quorum(file: str) -> None:
    found = [values(file, name) for name in ("has_leader", "voters", "voters_up", "may_fail")]
    assert [(series[0], series[-1], None in series) for series in found] == [
        (1, 0, False),
        (3, 3, False),
        (3, 1, False),
        (1, 0, False),
    ]


@pytest.mark.parametrize(
    "file",
    [
        SITUATIONS / "watched-follower-killed.pcapng.xz",
        "drills/0204-go-tls-4-stop-leader/at4.wire.pcap.gz",
        "drills/1347-lxd-5-kill-standby/at4.process+wire.whole.pcapng.gz",
    ],
)
def test_has_leader_is_absent_while_the_watched_server_is_down(file: str | Path) -> None:
    found = values(file, "has_leader")
    assert (0 in found, found[-1]) == (False, None)


def test_a_follower_that_becomes_a_spare_raises_no_alert() -> None:
    """The leader stops sending to a spare, and nothing else happens."""
    script = Script()
    for time in range(0, 5000, 500):
        script.at(time).append(1, 2, 2, (1, 1)).result(2, 1, 2, 1)
    packets = script.packets()
    later = packets[-1]._replace(data=bytes(60), time_ns=packets[-1].time_ns + 30 * 10**9)
    with MetricsView(ANYWHERE) as metrics:
        scraper = Scraper(metrics, 10 * INTERVAL)
        Loop(Dissection(numbered([*packets, later])), [metrics, scraper]).run()
        found = [scrape.get("raft_dissect_cluster_has_leader") for scrape in (*scraper.scrapes, Scrape(metrics))]
    assert (found[0], {("1",): 0} in found, found[-1]) == ({("1",): 1}, False, {})


def test_a_missing_server_keeps_its_series_in_a_long_outage(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(known, "GONE_NS", 10**9)
    last = scrapes.__wrapped__("situations/tls-unplugged.pcap")[-1]
    assert last.sum("raft_dissect_server_missing", server="10.77.0.2") == 1


def fired(file: str, rules: Path, folder: Path, expected: dict[int, dict[str, bool]]) -> str:
    """Check whether alerts fire at some seconds of a capture, and return promtool's complaints."""
    found = scrapes(file)
    series = []
    for name, labels in {key for scrape in found for key in scrape.values if "_bucket" not in key[0]}:
        selector = ",".join(f"{label}={json.dumps(text)}" for label, text in (*labels, ("instance", "a")))
        samples = [
            f"{scrape.values[name, labels]:f}" if (name, labels) in scrape.values else "stale" for scrape in found
        ]
        series.append({"series": f"{name}{{{selector}}}", "values": " ".join(["_", *samples])})
    checks = [
        {
            "expr": f'group(ALERTS{{alertname="{alert}",alertstate="firing"}})',
            "eval_time": f"{second}s",
            "exp_samples": [{"labels": "{}", "value": 1}] if fires else [],
        }
        for second, alerts in expected.items()
        for alert, fires in alerts.items()
        if f"alert: {alert}\n" in rules.read_text()
    ]
    test = {"interval": f"{INTERVAL}s", "input_series": series, "promql_expr_test": checks}
    path = folder / "test.yml"
    path.write_text(json.dumps({"rule_files": [str(rules)], "evaluation_interval": f"{INTERVAL}s", "tests": [test]}))
    done = subprocess.run(["promtool", "test", "rules", path], capture_output=True, text=True, check=False)
    return done.stdout + done.stderr if done.returncode else ""


QUIET = dict.fromkeys(("NoLeader", "LeaderUnknown", "RaftViolated", "NothingCaptured", "NothingRecorded"), False)
ALERTS = {
    UNPLUGGED: {
        10: QUIET,
        35: {"NoLeader": True},
        340: {**QUIET, "NoLeader": True, "NoVoterMayFail": True, "LastingFinding": True, "ServerSilent": True},
    },
    ONE_KILLED: {
        10: {**QUIET, "ServerMissing": False, "ServerSilent": False},
        60: {"ServerMissing": True, "ServerSilent": True, "NoVoterMayFail": False},
        335: {**QUIET, "NoVoterMayFail": True, "LastingFinding": True},
    },
    HEALTHY_FAILOVER: dict.fromkeys(range(5, 60, INTERVAL), QUIET),
}


@pytest.mark.skipif(shutil.which("promtool") is None, reason="not installed: promtool")
@pytest.mark.parametrize("release", RULES)
@pytest.mark.parametrize("file", ALERTS)
def test_the_alerts_of_every_release_fire(file: str, release: str, tmp_path: Path) -> None:
    assert fired(file, RULES[release], tmp_path, ALERTS[file]) == ""
