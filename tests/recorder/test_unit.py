"""The systemd unit."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
from typing import TYPE_CHECKING

import pytest

import raft_dissect
from raft_dissect.capture.interfaces.privileges import wanted_identity
from raft_dissect.cli import main
from raft_dissect.recorder.directory import Directory
from raft_dissect.recorder.ownership import hand_over
from raft_dissect.recorder.unit import USER, unit_text
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA
from tests.support.rig.networks import needs_root

if TYPE_CHECKING:
    from pathlib import Path

OTHER = 4321


def setting(unit: str, name: str) -> list[str]:
    """The words of a setting, as systemd passes them on; none if the unit lacks it."""
    line = next((line for line in unit.splitlines() if line.startswith(f"{name}=")), "")
    return shlex.split(line.partition("=")[2].removeprefix("+").replace("$$", "$").replace("%%", "%"))


def start_as_root(folder: Path) -> None:
    """Do what the service does to its directory before it drops root."""
    subprocess.run(setting(unit_text([], str(folder), "nobody"), "ExecStartPre"), check=True)
    hand_over(Directory(folder), wanted_identity("nobody"), takes_over=True)


def owners(folder: Path) -> dict[str, tuple[int, int]]:
    found = {str(path.relative_to(folder)): path.lstat() for path in (folder, *folder.rglob("*"))}
    return {name: (status.st_uid, status.st_mode & 0o777) for name, status in found.items()}


def test_the_service_waits_for_the_disk_of_its_directory() -> None:
    """Services do not wait for a `nofail` mount by default, and the mount would hide what was recorded before it."""
    unit = unit_text(["raft-dissect", "record"], "/srv/100% raft", USER)
    assert '\nRequiresMountsFor="/srv/100%% raft"\n' in unit.partition("[Service]")[0]


@needs_root
def test_the_service_creates_a_missing_directory_for_its_user(tmp_path: Path) -> None:
    start_as_root(tmp_path / "new" / "100% $raft")
    assert owners(tmp_path / "new" / "100% $raft") == {".": (wanted_identity("nobody").uid, 0o700)}


@needs_root
@pytest.mark.parametrize("owner", [0, OTHER])
@pytest.mark.parametrize("data", ["table.db", "incidents/tickets.csv"])
def test_other_data_keeps_its_owner_and_mode(data: str, owner: int, tmp_path: Path) -> None:
    (tmp_path / data).parent.mkdir(exist_ok=True)
    (tmp_path / data).touch()
    tmp_path.chmod(0o775)
    os.chown(tmp_path, owner, owner)
    before = owners(tmp_path)
    start_as_root(tmp_path)
    after = owners(tmp_path)
    assert after.items() >= before.items()
    assert after.get("ring") == ((wanted_identity("nobody").uid, 0o700) if data == "table.db" else None)


@needs_root
def test_the_service_takes_over_a_manual_recording_but_follows_no_link(tmp_path: Path) -> None:
    folder, outside = shutil.copytree(TEST_DATA / "released" / "recorder", tmp_path / "recorder"), tmp_path / "outside"
    outside.touch()
    folder.chmod(0o700)
    for path in (outside, folder, *folder.rglob("*")):
        os.chown(path, OTHER, OTHER)
    (folder / "ring" / "link").symlink_to(outside)
    start_as_root(folder)
    (folder / "ring" / "link").unlink()
    assert {owner for owner, _ in owners(folder).values()} == {wanted_identity("nobody").uid}
    assert outside.stat().st_uid == OTHER


def test_the_service_works_from_any_working_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    for name in ("notify", "mail.conf", "cluster.yaml", "admin"):
        (tmp_path / name).touch(0o755)
    monkeypatch.chdir(tmp_path)
    main(["record", "unit", "--dir", "here", "--members", "cluster.yaml", "--on-incident", "./notify mail.conf admin"])
    unit = capsys.readouterr().out
    command = setting(unit, "ExecStart")
    assert {f"{tmp_path}/here", f"--members={tmp_path}/cluster.yaml"} < {*command}
    assert f"--on-incident={tmp_path}/notify {tmp_path}/mail.conf admin" in command
    variables = dict(word.split("=", 1) for word in setting(unit, "Environment"))
    script = "import raft_dissect; print(raft_dissect.__file__)"
    found = subprocess.check_output([command[0], "-c", script], cwd="/", env=variables, text=True)
    assert found.strip() == raft_dissect.__file__


@pytest.mark.parametrize(
    ("options", "warning"),
    [
        ("--dir {home}/raft", "cannot enter"),
        ("--dir {home}/hook", "is not a directory"),
        ("--on-incident {home}/hook", "--on-incident: user raft-dissect cannot access"),
        ("--on-incident no-such-program", "is not a program"),
        ("--members no-such.yaml", "is not a file"),
        ("--user no-such-user", "there is no user"),
        ("--metrics :9290", "must read {home}/raft_dissect, but cannot access"),
    ],
)
def test_a_unit_that_cannot_work_causes_a_warning(
    options: str, warning: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The temporary folder is private, like a home directory, and the program is installed in it."""
    run("record", "unit", "--metrics", ":9290")  # imports the modules
    (tmp_path / "hook").touch(0o755)
    (tmp_path / "raft_dissect").mkdir()
    monkeypatch.setattr(raft_dissect, "__path__", [str(tmp_path / "raft_dissect")])
    done = run("record", "unit", *options.format(home=tmp_path).split())
    assert warning.format(home=tmp_path) in done.err
    assert "ExecStart=" in done.out


@needs_root
def test_a_unit_that_can_work_causes_no_warning() -> None:
    assert run("record", "unit", "--dir", "/no-such-folder/raft", "--on-incident", "true").err == ""
