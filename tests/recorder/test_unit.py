"""The systemd unit."""

from __future__ import annotations

from raft_dissect.recorder.unit import USER, unit_text


def test_the_service_waits_for_the_disk_of_its_directory() -> None:
    """Services do not wait for a `nofail` mount by default, and the mount would hide what was recorded before it."""
    unit = unit_text(["raft-dissect", "record"], "/srv/100% raft", USER)
    assert '\nRequiresMountsFor="/srv/100%% raft"\n' in unit.partition("[Service]")[0]
