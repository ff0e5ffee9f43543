"""Inputs that once failed still pass, and the targets still run; neither needs atheris."""

from __future__ import annotations

import lzma
from random import Random
from typing import TYPE_CHECKING

import pytest

from tests.fuzz.mutators import CaptureMutator, Frame, encode
from tests.fuzz.targets import TARGETS
from tests.support import captures
from tests.support.paths import TEST_DATA

if TYPE_CHECKING:
    from pathlib import Path

FAILED = sorted((TEST_DATA / "fuzz").glob("*/*.xz"))


@pytest.mark.parametrize("path", FAILED, ids=lambda path: f"{path.parent.name}/{path.stem}")
def test_an_input_that_once_failed(path: Path) -> None:
    TARGETS[path.parent.name].run(lzma.decompress(path.read_bytes()))


@pytest.mark.parametrize("name", TARGETS)
def test_a_target_runs_on_a_mutated_capture(name: str) -> None:
    packets = captures.packets("odd100-canon-0.9.0.pcap")
    original = encode(1, [Frame(packet.time_ns, packet.data, packet.original_length) for packet in packets])
    mutated = CaptureMutator(original, Random(name), lambda data, _: data[::-1]).mutated()
    TARGETS[name].run(mutated)
