"""Findings become bundles: when they open and close, what they hold, and how many are kept."""

from __future__ import annotations

import json
import stat
from typing import TYPE_CHECKING, Any

import pytest

from raft_dissect import analyze
from raft_dissect.diagnosis import Finding
from raft_dissect.live.metrics import MetricsView
from raft_dissect.recorder import finisher, incidents
from raft_dissect.recorder.manifest import parse_time
from raft_dissect.values import CaptureProblem, Member, MemberList
from tests.support.build.packets import START
from tests.support.drive.command import run
from tests.support.drive.recording import manifests, outages, record, record_file
from tests.support.drive.scrapes import ANYWHERE, Scrape
from tests.support.paths import SITUATIONS
from tests.support.rig.waiting import wait_for

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from raft_dissect.values import Packet

FILES = {"capture.pcapng.gz", "report.txt", "report.json", "report.html", "events.jsonl"}


def second(manifest: dict[str, Any], key: str) -> int:
    return (parse_time(manifest[key]) - START) // 10**9


def subjects(folder: Path) -> list[str]:
    return [manifest["trigger"]["servers"][0] for manifest in manifests(folder)]


def test_a_healthy_cluster_leaves_no_bundle(tmp_path: Path) -> None:
    assert record(outages(30), tmp_path) == []
    assert [*(tmp_path / "incidents").iterdir(), *(tmp_path / "pending").iterdir()] == []


def test_a_fault_gives_one_whole_private_bundle(tmp_path: Path) -> None:
    name, kind = "watched-follower-killed.pcapng.xz", "server_down"
    record_file(SITUATIONS / name, tmp_path / "recorder")
    (bundle,) = (tmp_path / "recorder" / "incidents").iterdir()
    (manifest,) = manifests(tmp_path / "recorder")
    assert bundle.name.endswith(f"Z-{kind}")
    assert manifest["files"] == {file: (bundle / file).stat().st_size for file in FILES}
    first = analyze(SITUATIONS / name).findings[0]
    assert (manifest["first_finding"]["kind"], manifest["first_finding"]["text"]) == (kind, first.text)
    assert json.loads((bundle / "report.json").read_text())["findings"][0]["text"] == first.text
    assert analyze(bundle / "capture.pcapng.gz").findings[0].text == first.text
    assert '"finding_begun"' in (bundle / "events.jsonl").read_text()
    modes = {stat.S_IMODE(path.stat().st_mode) for path in tmp_path.rglob("*")}
    assert modes == {0o600, 0o700}


def test_a_bundle_reaches_from_a_minute_before_the_fault_to_30_s_after_it(tmp_path: Path) -> None:
    record(outages(170, (2, 110, 125)), tmp_path)
    (manifest,) = manifests(tmp_path)
    assert manifest["closed_by"] == "recovery"
    assert 10 <= second(manifest, "begin") <= 50
    assert 155 <= second(manifest, "end") <= 164  # confirming the recovery takes two election timeouts


@pytest.mark.parametrize("kind", ["server_down", "write_failed"])
def test_without_a_recovery_an_incident_stays_open_for_five_minutes(kind: str) -> None:
    incident = incidents.Incident(0)
    incident.begin(Finding("warning", kind, "", "", (2,), ()), 0)
    assert [incident.closes_by(seconds * 10**9) for seconds in (299, 300)] == [None, "timeout"]


def test_a_fault_that_outlasts_its_incident_opens_no_other(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(incidents, "MAX_OPEN_NS", 10 * 10**9)
    record(outages(40, (2, 5, 40)), tmp_path)
    (manifest,) = manifests(tmp_path)
    assert manifest["closed_by"] == "timeout"


def test_a_repeat_is_folded_but_the_same_fault_of_another_server_is_not(tmp_path: Path) -> None:
    log = record(outages(125, (2, 5, 15), (2, 55, 65), (3, 110, 125)), tmp_path)
    assert subjects(tmp_path) == ["2", "3"]
    assert [manifest["repeats"] for manifest in manifests(tmp_path)] == [1, 0]
    assert sum(line.startswith("repeat of incident") for line in log) == 1


def test_the_metrics_have_the_incidents_and_the_ring(tmp_path: Path) -> None:
    with MetricsView(ANYWHERE) as metrics:
        record(outages(20, (2, 5, 20)), tmp_path, metrics=metrics)
        scrape = Scrape(metrics)
    assert scrape.one("raft_dissect_incidents_total", kind=manifests(tmp_path)[0]["trigger"]["kind"]) == 1
    assert scrape.one("raft_dissect_incidents_total", kind="no_leader") == 0
    assert 17 <= scrape.one("raft_dissect_ring_seconds") <= 20
    assert scrape.one("raft_dissect_ring_bytes") > 0
    assert scrape.one("raft_dissect_ring_writing") == 1


def test_folding_outlasts_a_restart_and_ends_after_an_hour(tmp_path: Path) -> None:
    for start in (0, 3500, 3700):
        record(outages(start + 16, (2, start + 5, start + 16), start=start), tmp_path)
    assert [(second(manifest, "begin"), manifest["repeats"]) for manifest in manifests(tmp_path)] == [(0, 1), (3700, 0)]


def test_the_oldest_bundle_makes_room_but_one_that_the_user_renamed_stays(tmp_path: Path) -> None:
    for start in (0, 4000, 8000):
        record(outages(start + 16, (2, start + 5, start + 16), start=start), tmp_path, max_incidents=1)
        if not start:
            next((tmp_path / "incidents").iterdir()).rename(tmp_path / "incidents" / "keep")
    assert [second(manifest, "begin") for manifest in manifests(tmp_path)] == [8000, 0]


def crashing(packets: list[Packet]) -> Iterator[Packet]:
    yield from packets
    raise KeyboardInterrupt


def test_an_incident_that_a_crash_interrupted_is_finished_at_the_next_start(tmp_path: Path) -> None:
    with pytest.raises(KeyboardInterrupt):
        record(crashing(outages(16, (2, 5, 16))), tmp_path)
    (bundle,) = (tmp_path / "pending").iterdir()
    assert manifests(tmp_path) == []
    with (bundle / "capture.pcapng.gz").open("r+b") as capture:
        capture.truncate(capture.seek(0, 2) - 5)
    (bundle / "report.txt").write_text("half a")
    record([], tmp_path)
    (manifest,) = manifests(tmp_path)
    assert (manifest["closed_by"], manifest["first_finding"]["servers"][0]) == ("crash", "2")
    assert run("report", str(tmp_path / "incidents" / bundle.name / "capture.pcapng.gz")).code == 0


def test_a_bundle_whose_reports_fail_keeps_its_capture(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(finisher, "finish_bundle", lambda *_: 1 / 0)
    log = record(outages(16, (2, 5, 16)), tmp_path)
    assert manifests(tmp_path) == []
    assert analyze(next(tmp_path.glob("pending/*/capture.pcapng.gz"))).findings
    assert any("its reports failed" in line for line in log)


def test_an_overloaded_recorder_exits_without_its_reports_and_the_bundle_has_the_drops(tmp_path: Path) -> None:
    packets = outages(16, (2, 5, 16))
    drop = CaptureProblem("dropped", 0, 8, 0, "", size=7, time_ns=packets[7].time_ns)
    record([*packets[:8], drop, *packets[8:]], tmp_path)
    assert manifests(tmp_path) == []
    record([], tmp_path)
    assert manifests(tmp_path)[0]["drops"] == 7
    assert "dropped 7 packets" in next(tmp_path.glob("incidents/*/events.jsonl")).read_text()


def test_the_report_of_a_bundle_knows_the_members_and_their_names(tmp_path: Path) -> None:
    members = MemberList(tuple(Member(f"10.0.0.{id_}:9001", "voter", id_) for id_ in (1, 2, 3)))
    record(outages(16, (2, 5, 16)), tmp_path, members=members, names={"2": "berta"})
    (bundle,) = (tmp_path / "incidents").iterdir()
    assert "berta" in (bundle / "report.txt").read_text()
    assert run("report", "--members", str(bundle / "members.json"), str(bundle / "capture.pcapng.gz")).code == 0


def test_the_hook_gets_the_path_of_the_whole_bundle_and_no_shell(tmp_path: Path) -> None:
    out = tmp_path / "seen"
    hook = ["sh", "-c", 'ls "$2" > "$0.new"; echo "$1" >> "$0.new"; mv "$0.new" "$0"', str(out), "$HOME;"]
    record(outages(16, (2, 5, 16)), tmp_path / "recorder", on_incident=hook)
    wait_for("the hook", out.exists)
    assert set(out.read_text().split()) == {*FILES, "manifest.json", "$HOME;"}


def test_a_hook_that_cannot_run_is_reported(tmp_path: Path) -> None:
    log = record(outages(16, (2, 5, 16)), tmp_path, on_incident=[str(tmp_path / "missing")])
    assert len(manifests(tmp_path)) == 1
    assert "cannot run" in log[-1]
