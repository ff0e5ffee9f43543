"""Every module imports on this Python. mypy checks neither regular expressions nor base classes."""

from __future__ import annotations

import subprocess
import sys

from tests.support.paths import ROOT

PROGRAM = """
import importlib, sys
for name in sys.argv[1:]:
    try:
        importlib.import_module(name)
    except ModuleNotFoundError as error:
        if error.name.partition(".")[0] in {"raft_dissect", *sys.stdlib_module_names}:
            raise
"""
"""A module may require an optional package."""


def test_every_module_can_be_imported() -> None:
    paths = (path.relative_to(ROOT).with_suffix("") for path in ROOT.glob("raft_dissect/**/*.py"))
    names = [".".join(path.parts).removesuffix(".__init__") for path in paths if path.name != "__main__"]
    assert "raft_dissect.clients.sql" in names
    done = subprocess.run([sys.executable, "-c", PROGRAM, *names], capture_output=True, text=True, cwd=ROOT)
    assert done.returncode == 0, done.stderr
