"""Frames count from 1, as in Wireshark. A time between packets has no frame."""

import re

import pytest

from tests.support.drive.command import run
from tests.support.paths import TEST_DATA

UNPLUGGED = str(TEST_DATA / "reported" / "incus-follower-unplugged.inside.pcapng.xz")
"""The follower's absence begins with a heartbeat that has no frame of its own in the analysis."""


@pytest.mark.parametrize("command", ["report", "events"])
def test_no_json_has_frame_0(command: str) -> None:
    frames = re.findall(r'frame": ?(\w+)', run(command, "--json", UNPLUGGED).out)
    assert "0" not in frames
    assert frames
