"""The documentation matches the program: generated parts are current, examples run, and links resolve."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from collections import Counter
from typing import TYPE_CHECKING

import pytest

from raft_dissect.audit import RULES
from tests.support.drive.command import run
from tests.support.effort import EVERY
from tests.support.paths import ROOT
from tools.manual.generate import regenerate
from tools.manual.man_page import PAGE, man_page

if TYPE_CHECKING:
    from pathlib import Path

PAGES = [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md")), ROOT / "pcaps" / "README.md"]


def test_generated_parts_are_current() -> None:
    """The parts that audit all captures are checked only in thorough runs."""
    for page in PAGES:
        text = page.read_text()
        assert regenerate(text, quickly=not EVERY) == text


def test_the_man_page_matches_the_help() -> None:
    assert PAGE.read_text() == man_page()


def test_the_coverage_table_counts_every_rule() -> None:
    page = (ROOT / "docs" / "reference" / "coverage.md").read_text()
    rows = re.findall(r"^\| ([A-Z]+) \| (\d+) \|", page, re.MULTILINE)
    assert {family: int(count) for family, count in rows} == Counter(rule.family for rule in RULES)


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_links_lead_to_files(page: Path) -> None:
    links = re.findall(r"\]\((?!https?:)([^)#]+)", page.read_text())
    assert [link for link in links if not (page.parent / link).exists()] == []


def _anchors(page: Path) -> set[str]:
    """The anchors that GitHub gives the headings of a page."""
    text = re.sub(r"^```.*?^```", "", page.read_text(), flags=re.DOTALL | re.MULTILINE)
    headings = re.findall(r"^#+ (.*)$", text, re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_links_lead_to_headings(page: Path) -> None:
    links = re.findall(r"\]\((?!https?:)([^)#]*)#([^)]+)\)", page.read_text())
    assert [link for link in links if link[1] not in _anchors(page.parent / link[0] if link[0] else page)] == []


@pytest.mark.parametrize("name", ["s4-64k-canon-0.18.1.pcap", "s5-canon-0.18.1.pcapng", "s7-cowsql-0.22.1-nopv.pcap"])
def test_every_key_of_the_json_report_is_described(name: str) -> None:
    report = json.loads(run("report", "--json", name).out)
    page = (ROOT / "docs" / "reference" / "json.md").read_text()
    described = {
        row[1]: set(re.findall(r"\w+", row[2])) for row in re.finditer(r"^\| `(\w+)` \| (.*)$", page, re.MULTILINE)
    }
    evidence = {"frame", "time"}
    assert set(report) <= set(described)
    assert set(report["capture"]) <= described["capture"]
    for key, items in report["clusters"][0].items():
        for item in items if isinstance(items, list) else [{}]:
            assert {name.removesuffix("_str") for name in item} - evidence <= described[key.removesuffix("_str")], key


def test_python_examples_run() -> None:
    examples = re.findall(r"```python\n(.*?)```", (ROOT / "docs" / "python.md").read_text(), re.DOTALL)
    done = subprocess.run(
        [sys.executable, "-c", "".join(examples)], cwd=ROOT, capture_output=True, text=True, check=False
    )
    assert done.stderr == ""
    # The capture's servers logged four transfers by TimeoutNow, and leaders of the terms 2 to 6.
    assert len(re.findall(r"^\d.*'last_log_index'", done.stdout, re.MULTILINE)) == 4
    assert len(re.findall(r"^pushed .*'last_log_index'", done.stdout, re.MULTILINE)) == 4
    assert re.findall(r"^(\d) \d ", done.stdout, re.MULTILINE) == ["2", "3", "4", "5", "6"]


def test_the_manual_has_at_most_40000_words() -> None:
    manual = [page for page in PAGES if page.parent.name != "pcaps"]
    assert sum(len(page.read_text().split()) for page in manual) <= 40_000
