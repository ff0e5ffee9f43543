"""Frame numbers, times and lengths agree with tshark."""

from __future__ import annotations

import shutil
import struct
import subprocess
from decimal import Decimal
from typing import TYPE_CHECKING

import pytest

from raft_dissect.values import CaptureProblem, Packet
from tests.support.build.capture_files import (
    SECOND,
    Item,
    block,
    enhanced,
    interface,
    obsolete,
    packet,
    pcap_header,
    pcap_record,
    read,
    section,
)
from tests.support.effort import EVERY, thorough
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path


ALL_CAPTURES = sorted(path for path in (ROOT / "pcaps").iterdir() if path.suffix in {".pcap", ".pcapng"})


def file_header(path: Path) -> bytes:
    with path.open("rb") as file:
        return file.read(24)


# One of each kind: another byte order, time unit, snaplen, link type or format.
KINDS = sorted({file_header(path): path for path in ALL_CAPTURES}.values())
SMALLEST = ROOT / "pcaps" / "odd100-canon-0.9.0.pcap"

needs_tshark = pytest.mark.skipif(shutil.which("tshark") is None, reason="tshark is not installed")

TsharkRow = tuple[int, int, int, int]


def tshark_rows(path: Path) -> list[TsharkRow]:
    """Frame number, time in nanoseconds, wire length and captured length of each packet, from tshark."""
    fields = ["frame.number", "frame.time_epoch", "frame.len", "frame.cap_len"]
    command = ["tshark", "-r", str(path), "-T", "fields", *(word for name in fields for word in ("-e", name))]
    output = subprocess.run(command, capture_output=True, text=True, check=False).stdout
    rows = []
    for line in output.splitlines():
        number, time, length, captured = line.split("\t")
        rows.append((int(number), int(Decimal(time or 0) * SECOND), int(length), int(captured)))
    return rows


def our_rows(items: Sequence[Item]) -> list[TsharkRow]:
    return [
        (item.frame, item.time_ns, item.original_length, len(item.data)) for item in items if isinstance(item, Packet)
    ]


@needs_tshark
@pytest.mark.parametrize("path", KINDS if EVERY else [SMALLEST], ids=lambda path: path.name)
def test_frames_times_and_lengths_match_tshark(path: Path) -> None:
    items = read(path)
    assert items
    assert our_rows(items) == tshark_rows(path)
    assert not [item for item in items if isinstance(item, CaptureProblem)]


@needs_tshark
def test_blocks_that_wireshark_numbers_shift_the_frame_numbers(tmp_path: Path) -> None:
    journal = block(9, b"__REALTIME_TIMESTAMP=1700000000000000\nMESSAGE=hi\n\n")
    custom = [block(number, struct.pack("<I", 32473) + b"anything") for number in (0xBAD, 0x40000BAD)]
    first, *others = (enhanced(bytes(60), ticks) for ticks in range(1, 5))
    path = tmp_path / "mixed.pcapng"
    path.write_bytes(
        section() + interface() + first + b"".join(map(bytes.__add__, [journal, *custom], others, strict=False))
    )
    ours = our_rows(read(path))
    assert [row[0] for row in ours] == [1, 3, 5, 7]
    assert ours == [row for row in tshark_rows(path) if row[0] % 2]


@thorough
@needs_tshark
@pytest.mark.parametrize(
    "file",
    [
        pytest.param(pcap_header(version=(2, 2)) + pcap_record(packet(1))[:8] + b"\xdc\x05\0\0\x3c\0\0\0"
                     + packet(1).data, id="version 2.2"),
        pytest.param(pcap_header(link=0x4400_0001) + pcap_record(packet(1)), id="frame check sequence"),
        pytest.param(section(">") + interface(">", resolution=0x80 | 20)
                     + enhanced(bytes(60), 1_700_000_000 << 20 | 77, ">", original=99), id="2^-20 seconds"),
        pytest.param(section() + interface(offset=1_600_000_000) + enhanced(bytes(60), 100_000_000_000_000),
                     id="time offset"),
        pytest.param(section() + interface(snaplen=50) + block(3, struct.pack("<I", 1500) + bytes(50)),
                     id="simple packet"),
        pytest.param(section() + interface() + obsolete(bytes(60), 1_700_000_000_000_000), id="old packet"),
    ],
)  # fmt: skip
def test_rare_formats_match_tshark(tmp_path: Path, file: bytes) -> None:
    path = tmp_path / "rare"
    path.write_bytes(file)
    rows = our_rows(read(path))
    assert rows
    assert rows == tshark_rows(path)
