"""What was released is still there, so that users' programs keep working (docs/compatibility.md)."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from raft_dissect.capture import open_capture
from raft_dissect.form import describe, module_names
from tests.support.effort import thorough
from tests.support.released import (
    FOLDER,
    SHOWN_BY_ALL_CAPTURES,
    SHOWN_QUICKLY,
    cluster,
    gone,
    quick_surface,
    surface_of_all_captures,
)

if TYPE_CHECKING:
    from pathlib import Path


@pytest.mark.skipif(describe(module_names()) != "uncompiled", reason="compiled classes do not tell their arguments")
def test_what_was_released_is_still_there(tmp_path: Path) -> None:
    missing = gone(SHOWN_QUICKLY, quick_surface(tmp_path))
    assert not missing, "released, and gone now:\n" + "\n".join(missing)


@thorough
def test_what_outputs_had_for_any_capture_is_still_there() -> None:
    missing = gone(SHOWN_BY_ALL_CAPTURES, surface_of_all_captures())
    assert not missing, "released, and gone now:\n" + "\n".join(missing)


@pytest.mark.parametrize("name", ["live.pcap", "live.pcapng"])
def test_a_capture_that_the_first_release_wrote_opens_whole(name: str) -> None:
    with open_capture([str(FOLDER / name)]) as capture:
        assert list(capture) == cluster()[:50]
