"""Every example of docs/recipes.md does what the page shows."""

from __future__ import annotations

import doctest
import re
import shutil
import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from tests.support.captures import truth
from tests.support.drive.command import environment
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from pathlib import Path

PAGE = (ROOT / "docs" / "recipes.md").read_text()
DQLITE_IDS = {str(id_) for id_ in truth("dq1-dqlite-1.18.6")["raft_ids"].values()}
"""As the servers logged them."""


def examples(heading: str, language: str) -> str:
    section = PAGE.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    return "\n".join(re.findall(rf"```{language}\n(.*?)```", section, re.DOTALL))


def assert_session_matches(text: str) -> None:
    shown: list[str] = []
    test = doctest.DocTestParser().get_doctest(text, {}, "recipes.md", "recipes.md", 0)
    results = doctest.DocTestRunner(optionflags=doctest.NORMALIZE_WHITESPACE).run(test, out=shown.append)
    assert results.attempted > 0
    assert results.failed == 0, "".join(shown)


def test_scapy_pairs_requests_with_results(monkeypatch: pytest.MonkeyPatch) -> None:
    """The servers of the capture logged 2 vote requests and 174 AppendEntries, and as many results."""
    monkeypatch.chdir(ROOT)
    assert_session_matches(examples("Pair requests with results", "python"))


def test_pytest_passes_the_healthy_cluster_and_fails_the_broken_one(tmp_path: Path) -> None:
    file = tmp_path / "test_cluster.py"
    file.write_text(examples("Audit a capture in pytest", "python"))
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "--rootdir", tmp_path, file]
    env = environment({"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_ADDOPTS": ""})
    out = subprocess.run(command, cwd=ROOT, env=env, capture_output=True, text=True, check=False).stdout
    assert "1 failed, 1 passed" in out
    assert re.search(r"^E +AssertionError: \S+votes-twice.pcap.xz fails the audit \(EL-\d+", out, re.MULTILINE)
    assert re.search(r"^E +Server 3 voted for both ", out, re.MULTILINE)
    assert "api.py" not in out


def test_data_frames_have_exact_ids(monkeypatch: pytest.MonkeyPatch) -> None:
    for package in ("pyarrow", "pandas", "polars", "duckdb"):
        pytest.importorskip(package)
    monkeypatch.chdir(ROOT)
    session = examples("Data frames", "python")
    assert_session_matches(session)
    assert set(re.findall(r"\d{15,}", session)) == DQLITE_IDS


def shell(script: str, folder: Path) -> subprocess.CompletedProcess[str]:
    """Run commands of the page in a folder that has the captures of the checkout."""
    for name in ("pcaps", "tests"):
        (folder / name).symlink_to(ROOT / name)
    names = 'python() { "$PYTHON" "$@"; }; raft-dissect() { python -m raft_dissect "$@"; }\n'
    command = ["bash", "-o", "pipefail", "-c", names + script]
    env = environment({"PYTHON": sys.executable, "PYTHONWARNINGS": ""})
    return subprocess.run(command, cwd=folder, env=env, capture_output=True, text=True, timeout=120, check=False)


@pytest.mark.skipif(shutil.which("jq") is None, reason="jq is not installed")
def test_parquet_and_jq_have_exact_ids(tmp_path: Path) -> None:
    for package in ("pyarrow", "duckdb"):
        pytest.importorskip(package)
    done = shell(examples("Data frames", "sh"), tmp_path)
    assert (done.stderr, done.returncode) == ("", 0)
    assert set(re.findall(r"\d{15,}", done.stdout)) == DQLITE_IDS
    assert done.stdout.splitlines()[-1] == str(truth("dq1-dqlite-1.18.6")["raft_ids"]["1"])
