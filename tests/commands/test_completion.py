"""Shell completion, tested in each shell, and the man page."""

from __future__ import annotations

import shutil
import subprocess
from typing import TYPE_CHECKING

import pytest

from tests.support.drive.command import run
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from pathlib import Path

LINES = {
    "a command": (["aud"], {"audit"}),
    "an option": (["report", "--ht"], {"--html"}),
    "the words of an option": (["audit", "--fail-on", "n"], {"never", "note"}),
    "the words of a command": (["wireshark", "ins"], {"install"}),
}


def needs(shell: str) -> pytest.MarkDecorator:
    return pytest.mark.skipif(shutil.which(shell) is None, reason=f"{shell} is not installed")


@needs("bash")
@pytest.mark.parametrize("line", LINES)
def test_bash_completes(line: str, tmp_path: Path) -> None:
    words, expected = LINES[line]
    script = tmp_path / "completion"
    script.write_text(run("completion", "bash").out)
    ask = f"source {script}; COMP_WORDS=(raft-dissect {' '.join(words)}); COMP_CWORD={len(words)}; _raft_dissect; "
    done = subprocess.run(["bash", "-c", ask + 'echo "${COMPREPLY[@]}"'], capture_output=True, text=True, check=True)
    assert {*done.stdout.split()} == expected


@needs("fish")
@pytest.mark.parametrize("line", LINES)
def test_fish_completes(line: str, tmp_path: Path) -> None:
    words, expected = LINES[line]
    script = tmp_path / "completion"
    script.write_text(run("completion", "fish").out)
    ask = f"source {script}; complete -C 'raft-dissect {' '.join(words)}'"
    done = subprocess.run(["fish", "--no-config", "-c", ask], capture_output=True, text=True, check=True)
    assert {answer.split("\t")[0] for answer in done.stdout.splitlines()} == expected


@needs("zsh")
def test_zsh_accepts_the_script(tmp_path: Path) -> None:
    script = tmp_path / "_raft-dissect"
    script.write_text(run("completion", "zsh").out)
    done = subprocess.run(["zsh", "-n", script], capture_output=True, text=True, check=True)
    assert done.stderr == ""


@needs("man")
def test_the_man_page_is_valid() -> None:
    page = ROOT / "docs" / "raft-dissect.1"
    done = subprocess.run(["man", "--warnings", "-l", page], capture_output=True, text=True, check=True)
    assert done.stderr == ""
    assert "--fail-on" in done.stdout
