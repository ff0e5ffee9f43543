"""Reading compressed captures: intact, truncated and damaged."""

from __future__ import annotations

import lzma
import random
import struct
import sys
import tracemalloc
import zlib
from compression import zstd
from typing import TYPE_CHECKING

import pytest

from raft_dissect.capture import CaptureError, open_capture
from raft_dissect.values import CaptureProblem, Packet
from tests.support.build.capture_files import (
    COMPRESS,
    ETHERNET,
    FIRST,
    SECOND,
    only_problem,
    packet,
    pcap,
    pcap_pieces,
    random_packets,
    read,
    run_python,
)

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path


compressions = pytest.mark.parametrize("compress", COMPRESS.values(), ids=list(COMPRESS))


@compressions
def test_a_compressed_capture_reads_like_the_plain_one(tmp_path: Path, compress: Callable[[bytes], bytes]) -> None:
    # Highly compressible packets: each compressed piece yields more than one read returns.
    packets = [packet(number, FIRST + number * SECOND, size=1000) for number in range(1, 1201)]
    path = tmp_path / "capture"
    path.write_bytes(compress(pcap(*packets)))
    assert read(path) == packets


@compressions
def test_concatenated_members_are_one_capture(tmp_path: Path, compress: Callable[[bytes], bytes]) -> None:
    packets = random_packets(5)
    pieces = pcap_pieces(packets)
    path = tmp_path / "capture"
    path.write_bytes(compress(b"".join(pieces[:3])) + compress(b"".join(pieces[3:])))
    assert read(path) == packets


@pytest.mark.parametrize("name", ["zstd", "lz4"])
@pytest.mark.parametrize(("magic", "size"), [(0x184D2A50, 4), (0x184D2A5F, 0), (0x184D2A5E, 100_000)])
def test_skippable_frames_are_skipped_wherever_they_are(tmp_path: Path, name: str, magic: int, size: int) -> None:
    """RFC 8878, section 3.1.2. pzstd writes one before each frame, and the seekable format one at the end."""
    packets = random_packets(5)
    pieces = pcap_pieces(packets)
    skipped = struct.pack("<II", magic, size) + bytes(size)
    first, second = (COMPRESS[name](b"".join(part)) for part in (pieces[:3], pieces[3:]))
    path = tmp_path / "capture"
    path.write_bytes(2 * skipped + first + skipped + second + skipped)
    assert read(path) == packets


@compressions
def test_zero_bytes_after_compressed_data_are_padding(tmp_path: Path, compress: Callable[[bytes], bytes]) -> None:
    path = tmp_path / "capture"
    path.write_bytes(compress(pcap(packet(1))) + bytes(512))
    assert read(path) == [packet(1)]


@compressions
def test_a_truncated_compressed_capture_gives_its_packets_and_one_problem(
    tmp_path: Path, compress: Callable[[bytes], bytes]
) -> None:
    packets = random_packets(600)
    whole = compress(pcap(*packets))
    path = tmp_path / "capture"
    for cut in (len(whole) // 2, len(whole) - 1):
        path.write_bytes(whole[:cut])
        items = read(path)
        problem = only_problem(items)
        assert problem.kind == "file_truncated"
        assert f"after {cut} compressed bytes" in problem.detail
        assert items[:-1] == packets[: problem.frame]
        assert problem.frame >= 200 * cut // len(whole)


@compressions
def test_damage_in_compressed_data_ends_the_file_where_it_is_detected(
    tmp_path: Path, compress: Callable[[bytes], bytes]
) -> None:
    packets = random_packets(600)
    whole = bytearray(compress(pcap(*packets)))
    middle = len(whole) // 2
    whole[middle : middle + 40_000] = random.randbytes(40_000)
    path = tmp_path / "capture"
    path.write_bytes(whole)
    items = read(path)
    # Some formats detect damage only at their end, so packets and other damage may precede it.
    problem = items[-1]
    assert isinstance(problem, CaptureProblem)
    assert problem.kind == "file_damaged"
    assert "cannot be decompressed" in problem.detail
    assert "the rest is lost" in problem.detail
    assert items[:100] == packets[:100]


@compressions
def test_reading_resumes_after_damage_inside_a_compressed_capture(
    tmp_path: Path, compress: Callable[[bytes], bytes]
) -> None:
    packets = random_packets(9)
    pieces = pcap_pieces(packets)
    pieces[5] = b"\xff" * len(pieces[5])
    path = tmp_path / "capture"
    path.write_bytes(compress(b"".join(pieces)))
    items = read(path)
    assert [item.data for item in items if isinstance(item, Packet)] == [
        item.data for item in packets if item.frame != 5
    ]
    assert isinstance(items[4], CaptureProblem)
    assert f"resumes at byte {24 + 5 * 1016}" in items[4].detail


@compressions
def test_damage_followed_by_truncation_reports_both(tmp_path: Path, compress: Callable[[bytes], bytes]) -> None:
    path = tmp_path / "capture"
    packets = random_packets(100)
    path.write_bytes(compress(pcap(*packets) + random.randbytes(100_000))[:-1])
    items = read(path)
    assert items[:-2] == packets
    damaged, cut = items[-2:]
    assert isinstance(damaged, CaptureProblem)
    assert isinstance(cut, CaptureProblem)
    assert (damaged.kind, cut.kind) == ("file_damaged", "file_truncated")
    assert "nothing after it could be read" in damaged.detail


@compressions
def test_a_decompression_bomb_does_not_fill_the_memory(tmp_path: Path, compress: Callable[[bytes], bytes]) -> None:
    path = tmp_path / "bomb"
    path.write_bytes(compress(pcap(*[Packet(bytes(250_000), FIRST, ETHERNET, 250_000, 1)] * 40)))
    with open_capture([str(path)]) as capture:
        tracemalloc.start()
        try:
            assert sum(len(item.data) for item in capture if isinstance(item, Packet)) == 10_000_000
            assert tracemalloc.get_traced_memory()[1] < 6_000_000
        finally:
            tracemalloc.stop()


def test_an_xz_file_that_wants_4_gib_of_memory_is_refused(tmp_path: Path) -> None:
    whole = bytearray(lzma.compress(pcap(packet(1))))
    # The block header is bytes 12 to 23: its size, flags, filter LZMA2 (0x21), 1 byte of properties, the
    # dictionary size (40 is 4 GiB), padding, and the CRC-32 of all that.
    assert whole[14:16] == b"\x21\x01"
    whole[16] = 40
    whole[20:24] = struct.pack("<I", zlib.crc32(whole[12:20]))
    path = tmp_path / "hungry.xz"
    path.write_bytes(whole)
    with pytest.raises(CaptureError, match=r"memory limit; decompress the file with `xz -d` first$"):
        read(path)


def test_zstd_windows_are_read_up_to_128_mib_and_refused_with_advice_beyond(tmp_path: Path) -> None:
    for bits in (27, 28):
        stream = zstd.ZstdCompressor(options={zstd.CompressionParameter.window_log: bits})
        (tmp_path / str(bits)).write_bytes(stream.compress(pcap(packet(1))) + stream.flush())
    assert read(tmp_path / "27") == [packet(1)]
    with pytest.raises(CaptureError, match=r"memory limit; decompress the file with `zstd -d` first$"):
        read(tmp_path / "28")


@pytest.mark.parametrize(
    ("name", "package", "advice"), [("lz4", "lz4", "pip install 'lz4>="), ("zstd", "compression", "`zstd -d`")]
)
def test_a_missing_decompressor_is_named_with_a_remedy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, package: str, advice: str
) -> None:
    path = tmp_path / "capture"
    path.write_bytes(COMPRESS[name](pcap(packet(1))))
    monkeypatch.setitem(sys.modules, package, None)
    monkeypatch.setitem(sys.modules, f"{package}.frame", None)
    with pytest.raises(CaptureError) as caught:
        read(path)
    assert advice in str(caught.value)


def test_importing_loads_no_decompressor() -> None:
    script = (
        "import sys, raft_dissect.capture\n"
        "heavy = {'gzip', 'bz2', 'lzma', 'compression.zstd', 'lz4', 'scapy', 'asyncio'}\n"
        "print(sorted(heavy & set(sys.modules)))\n"
    )
    assert run_python(script) == "[]"
