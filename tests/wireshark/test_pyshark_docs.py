"""The examples in the pyshark guide produce the output that it shows."""

from __future__ import annotations

import doctest
import re
import subprocess
import sys
from typing import TYPE_CHECKING

from raft_dissect.wireshark import pyshark_setup
from tests.support.drive.command import environment
from tests.support.drive.pysharks import Votes, needs_pyshark, prepared_once
from tests.support.effort import thorough
from tests.support.paths import ROOT
from tests.support.rig.networks import needs_root, new_namespace

if TYPE_CHECKING:
    from pathlib import Path

    import pytest

pytestmark = needs_pyshark

EXAMPLES = re.findall(r"```python\n(.*?)```", (ROOT / "docs" / "pyshark.md").read_text(), re.DOTALL)
SHOWN = [example for example in EXAMPLES if example.startswith(">>>")]


def test_the_examples_print_the_documented_output(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(ROOT)
    monkeypatch.setattr(pyshark_setup, "_prepare", prepared_once)
    test = doctest.DocTestParser().get_doctest("\n".join(SHOWN), {}, "pyshark.md", "pyshark.md", 0)
    output: list[str] = []
    results = doctest.DocTestRunner(optionflags=doctest.NORMALIZE_WHITESPACE).run(test, out=output.append)
    assert results.failed == 0, "".join(output)
    assert results.attempted == 2


@thorough
@needs_root
def test_the_live_example_prints_messages(tmp_path: Path) -> None:
    (live,) = (example for example in EXAMPLES if example not in SHOWN)
    with new_namespace(), Votes():
        run = subprocess.run(
            [sys.executable, "-c", live], capture_output=True, text=True, check=True, cwd=tmp_path, env=environment()
        )
    lines = run.stdout.splitlines()
    assert len(lines) == 10
    assert all(re.fullmatch(r"127\.0\.0\.1:\d+ RequestVote \d+", line) for line in lines)
