"""The hint for a missing package is a command that suits the current installation."""

from __future__ import annotations

import re
import sys
from typing import TYPE_CHECKING

import pytest

from raft_dissect.util.installation import install_command
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from pathlib import Path


@pytest.mark.parametrize(
    ("files", "command"),
    [
        ({"pyvenv.cfg": "home = /usr/bin\n"}, "'/my env/python' -m pip install"),
        ({"pyvenv.cfg": "home = /usr/bin\nuv = 0.9.0\n"}, "uv pip install --python '/my env/python'"),
        ({"pyvenv.cfg": "uv = 0.9.0\n", "pipx_metadata.json": "{}"}, "pipx inject raft-dissect"),
    ],
    ids=["pip", "uv", "pipx"],
)
def test_the_command_suits_the_installer(
    files: dict[str, str], command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    prefix = tmp_path / "raft-dissect"
    prefix.mkdir()
    for name, content in files.items():
        (prefix / name).write_text(content)
    monkeypatch.setattr(sys, "prefix", str(prefix))
    monkeypatch.setattr(sys, "executable", "/my env/python")
    assert install_command("textual>=8.2", "lz4") == f"{command} 'textual>=8.2' lz4"


def test_nothing_installs_this_project_by_its_name() -> None:
    """It is not published, so a package of that name on an index would belong to someone else."""
    paths = [ROOT / "README.md", *ROOT.glob("docs/**/*.md"), *ROOT.glob("raft_dissect/**/*.py")]
    by_name = re.compile(r"""(pipx?|tool) install( -\S+)* ['"]?raft[-_]dissect""")
    assert [str(path) for path in paths if by_name.search(path.read_text())] == []
