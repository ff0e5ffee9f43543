"""The dissector as a file: where it lies, that it is whole and current, and that nobody else can put another there."""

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
    """A user who has never asked for the script; the folder for temporary files is beside the home."""
    home = tmp_path / "home"
    home.mkdir()
    (tmp_path / "temporary").mkdir()
    monkeypatch.setenv("HOME", str(home))
    monkeypatch.delenv("XDG_CACHE_HOME", raising=False)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "temporary"))
    return home


def test_scripts_of_users_get_the_path_of_the_whole_script(home: Path) -> None:
    found = run("wireshark", "path")
    assert (found.err, found.code) == ("", 0)
    assert found.lines == [str(wireshark.path())] == [str(wireshark.SCRIPT)]
    assert wireshark.path().is_relative_to(home / ".cache" / "raft_dissect")
    assert wireshark.path().read_text() == script()


def test_it_is_written_once_and_again_when_it_is_damaged(home: Path) -> None:
    path = wireshark.path()
    assert path.is_relative_to(home)
    written = path.stat()
    assert wireshark.path().stat() == written
    path.write_text("-- half of it")
    assert wireshark.path().read_text() == script()
    assert [each.name for each in path.parent.iterdir()] == ["craft.lua"]


@pytest.mark.usefixtures("home")
def test_who_asks_at_the_same_time_gets_it_whole() -> None:
    with ThreadPoolExecutor(8) as users:
        assert set(users.map(lambda _: wireshark.path().read_text(), range(20))) == {script()}


def test_the_folder_for_caches_is_the_one_that_the_user_chose(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "mine"))
    assert wireshark.path().is_relative_to(tmp_path / "mine")


def test_without_a_home_that_can_be_written_it_is_a_temporary_file(home: Path) -> None:
    home.rmdir()
    home.write_text("no folder, which not even root can write into")
    assert wireshark.path().is_relative_to(home.parent / "temporary")
    assert wireshark.path().read_text() == script()


def test_a_temporary_folder_that_others_can_write_is_refused(home: Path) -> None:
    home.rmdir()
    home.write_text("no folder")
    wireshark.path().parent.parent.chmod(0o777)
    found = run("wireshark", "path")
    assert (found.out, found.code) == ("", 4)
    assert "writable by other users" in found.err
