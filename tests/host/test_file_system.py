"""The restrictions and the disks of a real directory."""

import os
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from raft_dissect.host.file_system import disks_of, with_file_system
from raft_dissect.host.stored_members import from_directory
from raft_dissect.values.host import HostFacts
from tests.support.drive.command import run
from tests.support.rig import storage
from tests.support.skips import needs_clusters


@needs_clusters()
@pytest.mark.parametrize(("attribute", "is_immutable"), [("i", True), ("a", True), ("d", False)])
def test_attributes_that_prevent_renaming_a_segment_are_detected(attribute, is_immutable):
    with TemporaryDirectory() as folder:
        subprocess.run(["chattr", f"+{attribute}", folder], check=True)
        try:
            assert with_file_system(HostFacts(), folder, None).is_immutable == is_immutable
        finally:
            subprocess.run(["chattr", f"-{attribute}", folder], check=True)


def test_a_file_system_without_attributes_has_no_restriction():
    assert not with_file_system(HostFacts(), "/proc", None).is_immutable


@pytest.fixture
def own_disk(tmp_path):
    folder = tmp_path / "data"
    folder.mkdir()
    with storage.small_disk(folder, "ext4"):
        yield folder


@needs_clusters()
def test_a_directory_is_on_the_device_that_findmnt_names(own_disk):
    source = subprocess.check_output(["findmnt", "-no", "SOURCE", own_disk], text=True)
    assert disks_of(str(own_disk), None) == {Path(source.strip()).name}


@pytest.mark.parametrize(("below", "disks"), [(["sda/sda2"], {"dm-0", "sda2", "sda"}), (["sda", "sdb"], {"dm-0"})])
def test_the_errors_of_a_disk_reach_its_volume_unless_that_is_redundant(tmp_path, below, disks):
    for path in ("dm-0/slaves", "sda/sda2", "sdb", "dev/block"):
        (tmp_path / path).mkdir(parents=True)
    device = tmp_path.stat().st_dev
    (tmp_path / f"dev/block/{os.major(device)}:{os.minor(device)}").symlink_to(tmp_path / "dm-0")
    (tmp_path / "sda/sda2/partition").touch()
    for path in below:
        (tmp_path / "dm-0/slaves" / Path(path).name).symlink_to(tmp_path / path)
    assert disks_of(str(tmp_path), None, tmp_path) == disks


@needs_clusters()
def test_a_failed_file_system_is_not_taken_for_damaged_files(own_disk):
    (own_disk / "info.yaml").write_text("Address: 10.0.0.1:9001\nID: 1\nRole: 0\n")
    storage.shut_down(own_disk)
    assert from_directory(str(own_disk)) == HostFacts(is_unreadable=True)
    done = run("health", "--data-dir", str(own_disk))
    assert "its disk or file system has failed" in done.err
