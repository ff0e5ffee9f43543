"""Output files are written atomically, and never overwrite captures or foreign files."""

from __future__ import annotations

import os
import shlex
import subprocess
from typing import TYPE_CHECKING

import pytest

from tests.support.drive.command import COMMAND, environment, run
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from pathlib import Path

FILE = "s1-5n-cowsql-0.22.1.node5.pcap"
OPTIONS = {
    "page": ["report", "--html"],
    "timeline": ["report", "--trace"],
    "SARIF": ["audit", "--sarif"],
    "JUnit": ["audit", "--junit"],
    "states": ["audit", "--trace"],
}
kinds = pytest.mark.parametrize("kind", OPTIONS)


def by_shell(line: str, path: Path) -> subprocess.CompletedProcess[str]:
    """Run a bash command line in which `raft-dissect` and `$path` are defined."""
    line = line.replace("raft-dissect", shlex.join(COMMAND))
    # Under `ulimit -f`, Python would cache truncated bytecode, and fail to import it from then on.
    env = {**environment(), "path": str(path), "PYTHONDONTWRITEBYTECODE": "1"}
    return subprocess.run(["bash", "-c", line], capture_output=True, text=True, cwd=PCAPS, env=env, check=False)


@kinds
def test_only_our_own_outputs_are_overwritten_without_force(kind: str, tmp_path: Path) -> None:
    path = tmp_path / "result"
    path.write_text("three weeks of work")
    done = run(*OPTIONS[kind], str(path), FILE)
    assert (done.code, done.out) == (2, "")
    assert f"{path} exists and was not created by raft-dissect; use --force to overwrite it" in done.err
    assert path.read_text() == "three weeks of work"
    assert run(*OPTIONS[kind], str(path), "--force", FILE).code == 0
    first = path.read_text()
    assert run(*OPTIONS[kind], str(path), FILE).code == 0
    assert path.read_text() == first != "three weeks of work"


def test_only_our_own_csv_files_are_overwritten(tmp_path: Path) -> None:
    for _ in range(2):
        assert run("report", "--csv", str(tmp_path), FILE).code == 0
    (tmp_path / "servers.csv").write_text("name,owner,rack\ndb-1,ops,4\n")
    done = run("report", "--csv", str(tmp_path), FILE)
    assert (done.code, done.out) == (2, "")
    assert "servers.csv exists" in done.err


def test_force_does_not_overwrite_a_capture(tmp_path: Path) -> None:
    path = tmp_path / "copy.pcap"
    path.write_bytes((PCAPS / FILE).read_bytes())
    assert "is a capture" in run("report", "--html", str(path), "--force", FILE).err
    assert path.read_bytes() == (PCAPS / FILE).read_bytes()


@pytest.mark.parametrize("options", [["report", "--html", "x", "--trace"], ["audit", "--sarif", "x", "--junit"]])
def test_two_outputs_cannot_share_a_file(options: list[str], tmp_path: Path) -> None:
    command, first, _, second = options
    done = run(command, first, str(tmp_path / "x"), second, f"{tmp_path}/./x", FILE)
    assert (done.code, done.out) == (2, "")
    assert "two outputs would be written to the same file" in done.err
    assert not [*tmp_path.iterdir()]


@kinds
def test_a_failed_write_keeps_the_old_file(kind: str, tmp_path: Path) -> None:
    """A file size limit of 4 KiB simulates a full disk."""
    path = tmp_path / "result"
    path.write_text("")
    done = by_shell(f"ulimit -f 4; raft-dissect {shlex.join(OPTIONS[kind])} $path {FILE}", path)
    assert done.returncode == 4
    assert done.stderr.splitlines()[-1] == f"raft-dissect: cannot write output: {path}: File too large"
    assert (path.read_text(), os.listdir(tmp_path)) == ("", ["result"])


@kinds
def test_a_file_is_written_even_if_standard_output_is_closed(kind: str, tmp_path: Path) -> None:
    path = tmp_path / "result"
    done = by_shell(f"raft-dissect {shlex.join(OPTIONS[kind])} $path {FILE} | true", path)
    assert (done.returncode, done.stderr) == (0, "")
    assert path.stat().st_size > 1000


def test_a_file_keeps_its_permissions_and_links(tmp_path: Path) -> None:
    path, link = tmp_path / "page.html", tmp_path / "latest.html"
    path.write_text("")
    path.chmod(0o640)
    link.symlink_to(path)
    assert run("report", "--html", str(link), FILE).code == 0
    assert link.is_symlink()
    assert path.stat().st_mode & 0o777 == 0o640
    assert path.read_text().startswith("<!DOCTYPE html>")


@pytest.mark.parametrize("option", ["--version", "--help"])
def test_help_and_version_tolerate_a_closed_output(option: str, tmp_path: Path) -> None:
    for line in (f"raft-dissect {option} | true", f"raft-dissect {option} > /dev/full"):
        done = by_shell(line, tmp_path)
        assert "Traceback" not in done.stderr
        assert "Exception" not in done.stderr
