"""A recording gives the same verdict as the live run that wrote it."""

from __future__ import annotations

import gzip
from typing import TYPE_CHECKING

import pytest

import raft_dissect
from raft_dissect.capture import open_capture
from raft_dissect.capture.encoding import section_block
from raft_dissect.capture.writer import NO_ROTATION, CaptureWriter, Rotation
from raft_dissect.live.recording import Recording
from raft_dissect.util.units import SECOND_NS
from raft_dissect.values import TimePassed
from tests.support.drive.command import run
from tests.support.drive.recording import Replayed, items_of, outages, record
from tests.support.paths import SITUATIONS

if TYPE_CHECKING:
    from pathlib import Path


def write(items, folder: Path, ports=None, rotation=NO_ROTATION) -> list[Path]:
    capture = Replayed(items)
    recording = Recording(capture, CaptureWriter(str(folder / "live.pcapng"), capture, rotation, ports))
    recording.close()
    return sorted(folder.iterdir())


def ring(items, folder: Path, ports=None) -> list[Path]:
    record(items, folder, ports=ports)
    return sorted(folder.glob("ring/*.pcapng.gz"))


def pulled_cable() -> list:
    """Five seconds of a healthy cluster, and then no packet for twenty seconds."""
    packets = outages(5)
    return [*packets, *(TimePassed(packets[-1].time_ns + seconds * SECOND_NS) for seconds in range(1, 21))]


@pytest.mark.parametrize("recorder", [write, ring])
def test_a_recording_of_an_interface_includes_the_silence_after_its_last_packet(recorder, tmp_path: Path) -> None:
    items = pulled_cable()
    assert raft_dissect.health(items[:-20]).state == "healthy"
    files = recorder(items, tmp_path)
    assert raft_dissect.analyze(files).capture.last_ns == items[-1].time_ns
    assert raft_dissect.health(files).state == raft_dissect.health(Replayed(items)).state != "healthy"


def test_the_last_file_of_a_rotation_and_an_anonymized_copy_end_with_the_run(tmp_path: Path) -> None:
    items = pulled_cable()
    *_, last = write(items, tmp_path, [9001], Rotation(seconds=2))
    assert run("anonymize", str(last), str(tmp_path / "copy.pcapng")).code == 0
    for file in (last, tmp_path / "copy.pcapng"):
        capture = raft_dissect.analyze(file).capture
        assert (capture.last_ns, capture.ports, capture.diagnosed.get("file_damaged")) == (
            items[-1].time_ns,
            (9001,),
            None,
        )


@pytest.mark.parametrize("recorder", [write, ring])
def test_a_recording_knows_the_raft_port(recorder, tmp_path: Path) -> None:
    """The capture has only refused connections, which show a cluster without a leader only on a known Raft port."""
    alone = SITUATIONS / "one-of-three-alone.pcap"
    files = recorder(list(items_of(alone)), tmp_path, [9000])
    assert raft_dissect.health(alone).state == "unknown"
    assert raft_dissect.health(files).state == "no_leader"
    assert run("health", *map(str, files)).lines == run("health", "--port", "9000", str(alone)).lines
    assert raft_dissect.health(files, ports=[1]).state == "unknown"


@pytest.mark.parametrize(
    ("headers", "expected"),
    [([[9001, 9000], [8443]], [8443, 9000, 9001]), ([[9000], None], None), ([[0]], None), ([[70000]], None)],
)
def test_ports_apply_only_if_every_file_lists_valid_ones(headers, expected, tmp_path: Path) -> None:
    files = [tmp_path / f"{number}.pcapng.gz" for number in range(len(headers))]
    for file, ports in zip(files, headers, strict=True):
        file.write_bytes(gzip.compress(section_block(ports=ports)))
    with open_capture(list(map(str, files))) as capture:
        assert capture.ports == expected
