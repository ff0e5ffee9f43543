"""Scripts find every kind of finding in `findings`, even if it is the effect of another finding."""

from __future__ import annotations

import csv
import json
from typing import TYPE_CHECKING

import pytest

from raft_dissect import analyze
from raft_dissect.diagnosis.causes import flattened, nest_effects
from tests.support.build.facts import FINDING, at
from tests.support.drive.command import run
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from pathlib import Path

STORM = str(PCAPS / "s7-canon-0.18.1-pv.pcap")
"""Has an election storm that is the effect of another finding."""


def test_an_effect_is_a_finding_in_python_json_and_csv() -> None:
    in_python = [(finding.kind, finding.caused_by) for finding in analyze(STORM).findings]
    in_json = json.loads(run("report", "--json", STORM).out)["findings"]
    in_csv = csv.DictReader(run("report", "--csv", "findings", STORM).out.splitlines())
    assert dict(in_python)["election_storm"] is not None
    assert [(finding["kind"], finding["caused_by"]) for finding in in_json] == in_python
    assert [(row["kind"], int(row["caused_by"]) if row["caused_by"] else None) for row in in_csv] == in_python


@pytest.mark.parametrize("options", [(), ("--server", "1"), ("--server", "2"), ("--server", "3")])
def test_effects_follow_all_root_causes_and_point_to_theirs(options: tuple[str, ...]) -> None:
    findings = json.loads(run("report", "--json", *options, STORM).out)["findings"]
    effects = [(index, effect["text"]) for index, cause in enumerate(findings) for effect in cause["effects"]]
    roots = sum(finding["caused_by"] is None for finding in findings)
    assert [(finding["caused_by"], finding["text"]) for finding in findings[roots:]] == effects


def test_a_listed_effect_keeps_its_own_severity_advice_and_end() -> None:
    cause = FINDING._replace(kind="server_down", severity="problem", advice="Start it.", ended=None, cluster=1)
    effect = cause._replace(kind="failed_connections", severity="warning", advice="Check its log.", ended=at(50))
    _, listed = flattened(nest_effects([effect, cause]))
    assert listed == effect._replace(caused_by=0)


def test_text_and_html_show_an_effect_only_under_its_cause(tmp_path: Path) -> None:
    (storm,) = (finding for finding in analyze(STORM).findings if finding.kind == "election_storm")
    page = tmp_path / "report.html"
    text = run("report", "--full", "--html", str(page), STORM).out
    for shown in (" ".join(text.split()), page.read_text()):
        assert shown.count(storm.text[:30]) == 1
