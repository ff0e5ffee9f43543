from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.support.build.directories import extract_cases

if TYPE_CHECKING:
    from pathlib import Path


@pytest.fixture(scope="session")
def cases(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directories that real servers wrote, as CASE/MEMBER. Tests must not change them."""
    folder = tmp_path_factory.mktemp("cases")
    extract_cases(folder)
    return folder


@pytest.fixture(autouse=True)
def _without_other_processes(monkeypatch: pytest.MonkeyPatch) -> None:
    """The search for a running server must not inspect the processes of this machine."""
    monkeypatch.setattr("raft_dissect.disk.host.other_processes", list)
