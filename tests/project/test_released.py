"""The released interface still exists, so that users' programs keep working (docs/compatibility.md)."""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

import pytest

from raft_dissect import wire
from raft_dissect.capture import open_capture
from raft_dissect.form import describe, module_names
from tests.support.effort import thorough
from tests.support.released import (
    FINDINGS,
    FOLDER,
    SHOWN_BY_ALL_CAPTURES,
    SHOWN_QUICKLY,
    cluster,
    gone,
    quick_surface,
    surface_of_all_captures,
    surface_of_findings,
)

if TYPE_CHECKING:
    from pathlib import Path


@pytest.mark.skipif(describe(module_names()) != "uncompiled", reason="compiled classes do not tell their arguments")
def test_released_surface_still_exists(tmp_path: Path) -> None:
    missing = gone(SHOWN_QUICKLY, quick_surface(tmp_path))
    assert not missing, "released, and gone now:\n" + "\n".join(missing)


def test_every_released_kind_of_finding_is_still_listed(tmp_path: Path) -> None:
    missing = gone(FINDINGS, surface_of_findings(tmp_path))
    assert not missing, "released, and gone now:\n" + "\n".join(missing)


@pytest.mark.parametrize("file", ["imports.txt", "classes.txt"])
def test_every_released_name_imports(file: str) -> None:
    """`imports.txt` has what packages exported. `classes.txt` has the names by which pickles refer to results."""
    names = [line.rsplit(".", 1) for line in (FOLDER / file).read_text().splitlines()]
    assert [f"{module}.{name}" for module, name in names if not hasattr(import_module(module), name)] == []


@pytest.mark.parametrize(
    ("exported", "methods"),
    [
        ("anonymous.Anonymizer", "look"),
        ("cluster.Analysis", "go_on"),
        ("events.Watch", "look heard calm_until"),
        ("live.metrics.MetricsView", "beat"),
        ("live.screen.ScreenView", "beat count_anew"),
        ("streams.Statistics", "begin_anew"),
    ],
)
def test_renamed_methods_keep_their_released_names(exported: str, methods: str) -> None:
    module, name = exported.rsplit(".", 1)
    released = getattr(import_module(f"raft_dissect.{module}"), name)
    assert [method for method in methods.split() if not callable(getattr(released, method, None))] == []


def test_original_wire_names_still_work() -> None:
    assert wire.Server(id=1, address="a:1", role=1).role_name == "voter"
    assert wire.Entry(term=2, type=2, size=8).type_name == "barrier"
    assert wire.printable(b"caf\xc3\xa9\x1b\xff") == "café\\x1b\\xff"


@thorough
def test_output_keys_of_all_captures_still_exist() -> None:
    missing = gone(SHOWN_BY_ALL_CAPTURES, surface_of_all_captures())
    assert not missing, "released, and gone now:\n" + "\n".join(missing)


@pytest.mark.parametrize("name", ["live.pcap", "live.pcapng"])
def test_a_capture_from_the_first_release_opens_completely(name: str) -> None:
    with open_capture([str(FOLDER / name)]) as capture:
        assert list(capture) == cluster()[:50]
