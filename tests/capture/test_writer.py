"""Writing live captures: the files contain what was captured, and other tools can read them."""

from __future__ import annotations

import itertools
import os
import resource
import stat
import subprocess
import time
from contextlib import contextmanager
from typing import TYPE_CHECKING

import pytest

from raft_dissect.capture import CaptureError
from raft_dissect.capture.errors import UnavailableError
from raft_dissect.capture.interfaces import open_interfaces
from raft_dissect.capture.writer import CaptureWriter, Rotation
from raft_dissect.values.batches import PacketBlock
from tests.support.build.packets import Connection
from tests.support.drive.written import read, statistics, tshark
from tests.support.effort import EVERY
from tests.support.rig import networks
from tests.support.rig.networks import exchange, ip, needs_root, send, veth
from tests.support.rig.numbered import numbered, numbers, tunnel

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence
    from pathlib import Path

    from raft_dissect.capture.interfaces import LiveCapture
    from raft_dissect.values import Packet

pytestmark = needs_root

SUFFIXES = ["pcapng", "pcap"]
UNLIMITED = Rotation()


@pytest.fixture(autouse=True)
def _namespace() -> Iterator[None]:
    with networks.new_namespace():
        yield


def write_until(
    capture: LiveCapture, writer: CaptureWriter, number: int, after: Callable[[int], object] = lambda _: None
) -> list[Packet]:
    """Capture and write this many packets. `after` is called with the count after each block."""
    packets: list[Packet] = []
    for item in capture.blocks():
        if isinstance(item, PacketBlock):
            packets.extend(item)
            assert writer.write(item) is None
            after(len(packets))
        if len(packets) >= number:
            capture.stop()
    assert writer.close() is None
    return packets


def contents(packets: Sequence[Packet]) -> list[tuple[bytes, int, int, int]]:
    return [(packet.data, packet.time_ns, packet.link_type, packet.original_length) for packet in packets]


def capinfos(path: Path) -> str:
    return subprocess.run(["capinfos", str(path)], capture_output=True, text=True, check=True).stdout


# --- One file ---


@pytest.mark.parametrize(
    ("device", "suffix"),
    [*itertools.product(["lo", "any"], SUFFIXES)] if EVERY else [("lo", "pcapng"), ("any", "pcap")],
)
def test_written_packets_equal_captured_packets(device: str, suffix: str, tmp_path: Path) -> None:
    path = tmp_path / f"live.{suffix}"
    with open_interfaces([device]) as capture:
        writer = CaptureWriter(str(path), capture)
        exchange(300_000)
        send("lo", [Connection().data(1, bytes(size)) for size in range(8)])  # covers every padding size
        send("lo", numbered(3, first=7_000_000))
        packets = write_until(capture, writer, 20)
    assert len(packets) > 20
    assert contents(read(path)) == contents(packets)
    rows = tshark(path, "frame.time_epoch", "frame.len", "frame.cap_len")
    assert [int(moment.replace(".", "")) for moment, _, _ in rows] == [packet.time_ns for packet in packets]
    assert [(int(length), int(captured)) for _, length, captured in rows] == [
        (packet.original_length, len(packet.data)) for packet in packets
    ]


def test_pcapng_names_the_interfaces_and_counts_drops(tmp_path: Path) -> None:
    veth()
    path = tmp_path / "live.pcapng"
    with open_interfaces(["v1", "lo"], ring_size=1) as capture:
        writer = CaptureWriter(str(path), capture)
        send("v0", numbered(7))
        send("lo", numbered(20_000))
        packets = write_until(capture, writer, 1000)
    dropped = 20_007 - len(packets)
    assert dropped > 0
    assert capture.statistics() == [("v1", 7, 0), ("lo", 20_000 - dropped, dropped)]
    rows = tshark(path, "frame.interface_name", "frame.interface_id")
    assert [name for name, _ in rows] == [["v1", "lo"][packet.file] for packet in packets]
    assert "Capture application: raft_dissect" in capinfos(path)
    number = {name: int(interface_id) for name, interface_id in rows}
    assert statistics(path.read_bytes()) == {number["v1"]: (7, 0), number["lo"]: (20_000, dropped)}


def test_interface_name_need_not_be_utf_8(tmp_path: Path) -> None:
    """The kernel accepts any bytes except whitespace, slashes and colons."""
    subprocess.run(["ip", "link", "add", "v0", "type", "veth", "peer", "name", b"v\xff"], check=True)
    subprocess.run(["ip", "link", "set", b"v\xff", "up"], check=True)
    ip("link set v0 up")
    path = tmp_path / "live.pcapng"
    with open_interfaces(["v*"]) as capture:
        writer = CaptureWriter(str(path), capture)
        send("v0", numbered(3))
        write_until(capture, writer, 6)
    assert {name for (name,) in tshark(path, "frame.interface_name")} == {"v0", r"v\xff"}


def test_devices_of_several_link_types_are_in_one_pcapng_file(tmp_path: Path) -> None:
    veth("t0", "t1")
    path = tmp_path / "live.pcapng"
    with tunnel("tun0") as file, open_interfaces(["t*"]) as capture:
        writer = CaptureWriter(str(path), capture)
        for number in range(5):
            send("t0", [Connection().data(number, b"ethernet")])
            os.write(file, Connection().data(number, b"raw")[14:])
        packets = write_until(capture, writer, 15)
    assert contents(read(path)) == contents(packets)
    assert sorted(name for (name,) in tshark(path, "frame.interface_name")) == sorted(["t0", "t1", "tun0"] * 5)


def test_a_pcap_file_takes_only_one_link_type(tmp_path: Path) -> None:
    veth("t0", "t1")
    path = str(tmp_path / "live.pcap")
    with tunnel("tun0"), open_interfaces(["t*"]) as capture, pytest.raises(CaptureError) as raised:
        CaptureWriter(path, capture)
    assert str(raised.value).endswith("a .pcap file has one link type, and the interfaces have several; write .pcapng")


def test_packets_of_a_later_link_type_are_omitted_from_a_pcap_file(tmp_path: Path) -> None:
    veth("t0", "t1")
    path = tmp_path / "live.pcap"
    output: list[str | None] = []
    with open_interfaces(["t*"]) as capture, tunnel("tun0") as file:
        writer = CaptureWriter(str(path), capture)
        packets = 0
        for item in capture.blocks():
            if isinstance(item, PacketBlock):
                output.append(writer.write(item))
                packets += len(item)
            if len(output) > 3:
                capture.stop()
            os.write(file, Connection().data(1, b"raw")[14:])
            send("t0", numbered(1))
        writer.close()
    assert [line for line in output if line is not None] == [
        f"{path}: packets of link type 101 are not written, because .pcap allows only one link type; write .pcapng"
    ]
    assert {packet.link_type for packet in read(path)} == {1}


@pytest.mark.parametrize("suffix", SUFFIXES)
def test_the_file_is_a_valid_capture_at_all_times(suffix: str, tmp_path: Path) -> None:
    path = tmp_path / f"live.{suffix}"
    with open_interfaces(["lo"]) as capture:
        writer = CaptureWriter(str(path), capture)
        assert read(path) == []
        send("lo", numbered(5000))
        seen = []
        write_until(capture, writer, 5000, lambda number: seen.append((number, len(read(path)))))
    assert [number for number, _ in seen] == [written for _, written in seen]
    assert len(seen) > 1


def test_other_users_cannot_read_the_file(tmp_path: Path) -> None:
    path = tmp_path / "live.pcapng"
    with open_interfaces(["lo"]) as capture:
        CaptureWriter(str(path), capture).close()
    assert stat.S_IMODE(path.stat().st_mode) == 0o600


# --- Rotation ---


@pytest.mark.parametrize("suffix", SUFFIXES)
def test_a_rotation_by_size(suffix: str, tmp_path: Path) -> None:
    with open_interfaces(["lo"]) as capture:
        writer = CaptureWriter(str(tmp_path / f"live.{suffix}"), capture, Rotation(size=100_000))
        send("lo", numbered(5000))
        packets = write_until(capture, writer, 5000)
    files = sorted(tmp_path.iterdir())
    assert len(files) >= 5000 * 64 // 100_000
    assert all(file.stat().st_size <= 100_000 + 100 for file in files), "100 bytes of statistics"
    assert all(file.stat().st_size > 99_000 for file in files[:-1])
    assert contents([packet for file in files for packet in read(file)]) == contents(packets)
    moment = time.strftime("%Y%m%dT", time.gmtime(packets[0].time_ns // 10**9))
    assert [file.name[:13] for file in files] == [f"live-{number:07}-" for number in range(1, len(files) + 1)]
    assert files[-1].name.startswith(f"live-{len(files):07}-{moment}")
    assert files[-1].name.endswith(f"Z.{suffix}")
    assert writer.path == files[-1]


def test_a_rotation_by_time(tmp_path: Path) -> None:
    with open_interfaces(["lo"]) as capture:
        writer = CaptureWriter(str(tmp_path / "live.pcapng"), capture, Rotation(seconds=0.05))
        for number in range(30):
            send("lo", numbered(1, first=number))
            time.sleep(0.01)
        packets = write_until(capture, writer, 30)
    parts = [read(file) for file in sorted(tmp_path.iterdir())]
    assert contents([packet for part in parts for packet in part]) == contents(packets)
    for part, following in itertools.pairwise(parts):
        assert part[-1].time_ns - part[0].time_ns < 50_000_000 <= following[0].time_ns - part[0].time_ns


def test_rotation_keeps_the_limit_and_removes_only_its_own_files(tmp_path: Path) -> None:
    other = tmp_path / "live-00001.pcapng"
    other.write_bytes(b"of somebody else")
    with open_interfaces(["lo"]) as capture:
        writer = CaptureWriter(str(tmp_path / "live.pcapng"), capture, Rotation(size=10_000, files=3))
        send("lo", numbered(2000))
        most = [0]
        packets = write_until(capture, writer, 2000, lambda _: most.append(len([*tmp_path.iterdir()])))
    assert max(most) == 1 + 3
    other.unlink()
    kept = [packet for file in sorted(tmp_path.iterdir()) for packet in read(file)]
    assert contents(kept) == contents(packets[-len(kept) :])
    assert len(kept) > 200


def test_an_oversized_packet_gets_a_file_of_its_own(tmp_path: Path) -> None:
    with open_interfaces(["lo"]) as capture:
        writer = CaptureWriter(str(tmp_path / "live.pcap"), capture, Rotation(size=1))
        send("lo", numbered(10))
        packets = write_until(capture, writer, 10)
    assert [numbers(read(file)) for file in sorted(tmp_path.iterdir())] == [[each] for each in numbers(packets)]


# --- Write failures ---


@pytest.mark.parametrize("suffix", SUFFIXES)
def test_a_full_disk_stops_the_writing_but_not_the_capture(suffix: str, tmp_path: Path) -> None:
    mounted = tmp_path / "small"
    mounted.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=200k", "none", str(mounted)], check=True)
    try:
        path = mounted / f"live.{suffix}"
        output, packets = [], 0
        with open_interfaces(["lo"]) as capture:
            writer = CaptureWriter(str(path), capture)
            send("lo", numbered(9000))
            for item in capture.blocks():
                if isinstance(item, PacketBlock):
                    packets += len(item)
                    if line := writer.write(item):
                        output.append(line)
                if packets == 9000:
                    capture.stop()
            assert writer.close() is None
        assert packets == 9000
        assert output == [f"{path}: No space left on device: no more packets are written; the capture continues"]
        assert not writer.is_writing
        assert numbers(read(path)) == list(range(len(read(path))))
    finally:
        subprocess.run(["umount", str(mounted)], check=True)


def test_a_rotation_makes_room_on_a_full_disk_by_removing_its_oldest_file(tmp_path: Path) -> None:
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=2m", "none", str(tmp_path)], check=True)
    try:
        (tmp_path / "other").write_bytes(bytes(800_000))
        output: list[str] = []
        with open_interfaces(["lo"]) as capture:
            writer = CaptureWriter(str(tmp_path / "live.pcap"), capture, Rotation(size=1_500_000, files=1))
            first = writer.path
            send("lo", numbered(20_000))
            for block in blocks(capture, 20_001):
                output += filter(None, [writer.write(block)])
                if block.frame + len(block) > 20_000 and len(output) == 1:
                    time.sleep(2.1)
                    send("lo", numbered(1, first=20_000))
            writer.close()
        assert [line.partition(": ")[0] for line in output] == [str(first), str(writer.path)]
        assert sorted(tmp_path.iterdir()) == [writer.path, tmp_path / "other"]
        assert numbers(read(writer.path)) == [20_000]
    finally:
        subprocess.run(["umount", str(tmp_path)], check=True)


def test_a_disk_that_is_already_full_is_reported_and_no_empty_file_remains(tmp_path: Path) -> None:
    """An empty file would block the name once there is space."""
    path = tmp_path / "live.pcapng"
    with open_interfaces(["lo"]) as capture, largest_file(0), pytest.raises(UnavailableError, match="be written"):
        CaptureWriter(str(path), capture)
    assert not path.exists()


def test_a_file_at_its_size_limit_ends_after_a_complete_packet(tmp_path: Path) -> None:
    path = tmp_path / "live.pcap"
    with open_interfaces(["lo"]) as capture, largest_file(100_000):
        writer = CaptureWriter(str(path), capture)
        send("lo", numbered(5000))
        output = [line for item in blocks(capture, 5000) if (line := writer.write(item))]
    assert output == [f"{path}: File too large: no more packets are written; the capture continues"]
    assert numbers(read(path)) == list(range(len(read(path))))


def blocks(capture: LiveCapture, number: int) -> Iterator[PacketBlock]:
    packets = 0
    for item in capture.blocks():
        if isinstance(item, PacketBlock):
            packets += len(item)
            yield item
        if packets >= number:
            capture.stop()


@contextmanager
def largest_file(size: int) -> Iterator[None]:
    before = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (size, before[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, before)


@pytest.mark.parametrize(
    ("name", "rotation", "message", "kind"),
    [
        ("live.cap", UNLIMITED, "its name must end in .pcapng or .pcap, which selects the format", CaptureError),
        ("there.pcap", UNLIMITED, "it exists, and captures are never overwritten; choose another name", CaptureError),
        ("no/live.pcap", UNLIMITED, "there is no directory", UnavailableError),
        ("live.pcap", Rotation(files=3), "a limit on the number of files requires a size or a time", CaptureError),
    ],
)
def test_an_unwritable_path_is_reported_immediately(
    name: str, rotation: Rotation, message: str, kind: type[CaptureError], tmp_path: Path
) -> None:
    (tmp_path / "there.pcap").write_bytes(b"precious")
    with open_interfaces(["lo"]) as capture, pytest.raises(CaptureError) as raised:
        CaptureWriter(str(tmp_path / name), capture, rotation)
    assert type(raised.value) is kind
    assert str(raised.value).startswith(f"{tmp_path / name}: {message}")
    assert (tmp_path / "there.pcap").read_bytes() == b"precious"
