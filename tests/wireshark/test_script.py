"""The cached script file: its location, its integrity, and protection against other users."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

import pytest

from raft_dissect import wireshark
from raft_dissect.wireshark.generate import script
from tests.support.drive.command import run

if TYPE_CHECKING:
    from pathlib import Path


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """An empty home, with a temporary folder beside it."""
    home = tmp_path / "home"
    home.mkdir()
    (tmp_path / "temporary").mkdir()
    monkeypatch.setenv("HOME", str(home))
    monkeypatch.delenv("XDG_CACHE_HOME", raising=False)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "temporary"))
    return home


def test_path_gives_the_complete_script(home: Path) -> None:
    found = run("wireshark", "path")
    assert (found.err, found.code) == ("", 0)
    assert found.lines == [str(wireshark.path())] == [str(wireshark.SCRIPT)]
    assert wireshark.path().is_relative_to(home / ".cache" / "raft_dissect")
    assert wireshark.path().read_text() == script()


def test_the_script_is_rewritten_only_if_damaged(home: Path) -> None:
    path = wireshark.path()
    assert path.is_relative_to(home)
    written, reused = path.stat(), wireshark.path().stat()
    assert (reused.st_ino, reused.st_mtime_ns) == (written.st_ino, written.st_mtime_ns)
    path.write_text("-- half of it")
    assert wireshark.path().read_text() == script()
    assert [each.name for each in path.parent.iterdir()] == ["craft.lua"]


@pytest.mark.usefixtures("home")
def test_concurrent_callers_get_the_complete_script() -> None:
    with ThreadPoolExecutor(8) as users:
        assert set(users.map(lambda _: wireshark.path().read_text(), range(20))) == {script()}


def test_xdg_cache_home_is_honoured(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "mine"))
    assert wireshark.path().is_relative_to(tmp_path / "mine")


def test_an_unwritable_home_falls_back_to_a_temporary_folder(home: Path) -> None:
    home.rmdir()
    home.write_text("no folder, which not even root can write into")
    assert wireshark.path().is_relative_to(home.parent / "temporary")
    assert wireshark.path().read_text() == script()


def test_a_world_writable_temporary_folder_is_rejected(home: Path) -> None:
    home.rmdir()
    home.write_text("no folder")
    wireshark.path().parent.parent.chmod(0o777)
    found = run("wireshark", "path")
    assert (found.out, found.code) == ("", 4)
    assert "writable by other users" in found.err
