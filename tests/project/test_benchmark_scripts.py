"""The benchmark scripts, which CI does not run, at least import."""

from __future__ import annotations

import subprocess
import sys

from tests.support.paths import ROOT

FOLDER = ROOT / "benchmarks"
RUNS_ON_IMPORT = {"count"}


def test_every_script_can_be_imported() -> None:
    """Scripts import their neighbours by bare name, so they need a separate process with their folder on the path."""
    names = sorted({path.stem for path in FOLDER.glob("*.py")} - RUNS_ON_IMPORT)
    script = f"import sys; sys.path.insert(0, {str(FOLDER)!r}); import {', '.join(names)}"
    done = subprocess.run([sys.executable, "-c", script], cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
