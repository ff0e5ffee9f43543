"""Reading the files of `live --process`: recorded events, and those that the files of release c2e02d6 imply."""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING

import pytest

from raft_dissect import health
from raft_dissect.dissection import Dissection
from raft_dissect.values import Endpoint, Message, ProcessEvent
from tests.support.build import capture_files
from tests.support.build.packets import START, Address, ipv4, tcp
from tests.support.build.plaintext import HEADER, HEARTBEAT
from tests.support.drive.command import run
from tests.support.released import FOLDER

if TYPE_CHECKING:
    from pathlib import Path

SECOND = 1_000_000_000
FIN, SYN, PUSH, ACK = 1, 2, 8, 16
A, B, C = "10.0.0.1", "10.0.0.2", "10.0.0.3"


def interface(name: str) -> bytes:
    options = capture_files.option(2, name.encode()) + capture_files.option(9, b"\x09")
    return capture_files.block(1, struct.pack("<HHI", 101, 0, 0) + options)


def record(seconds: int, comment: str) -> bytes:
    time = divmod(START + seconds * SECOND, 1 << 32)
    return capture_files.block(5, struct.pack("<III", 0, *time) + capture_files.option(1, comment.encode()))


def packet(seconds: int, source: str, destination: str, flags: int = PUSH, *, port: int = 1, process: int = 0) -> bytes:
    data = HEARTBEAT if flags == PUSH else b""
    segment = tcp(Address(source, port), Address(destination, port), 1, 0, flags, data)
    return capture_files.enhanced(ipv4(source, destination, segment), START + seconds * SECOND, interface=process)


def write(path: Path, *blocks: bytes, first: str = "raft_dissect process events") -> Path:
    path.write_bytes(capture_files.section() + interface(first) + b"".join(blocks))
    return path


def events(*paths: Path) -> list[tuple[object, ...]]:
    found = (event for event in Dissection(paths) if isinstance(event, ProcessEvent))
    return [((event.time_ns - START) // SECOND, event.kind, *event.hosts) for event in found]


def test_the_documented_records_are_read(tmp_path: Path) -> None:
    comment = "connect_failed hosts=10.0.0.1,fd00::1 peer=[fd00::2]:9000 error=refused later=field"
    dissection = Dissection(write(tmp_path / "a", record(1, comment), record(9, "recording")))
    (event,) = dissection
    assert event == ProcessEvent(
        "connect_failed", (START + SECOND, 0, 0), (A, "fd00::1"), Endpoint("fd00::2", 9000), "refused"
    )
    assert (dissection.statistics.first_ns, dissection.statistics.last_ns) == (START + SECOND, START + 9 * SECOND)


@pytest.mark.parametrize(("field", "state"), [("", "unknown"), (" followed=1", "no_leader")])
def test_an_only_member_stays_down_only_if_its_restart_would_be_recorded(
    tmp_path: Path, field: str, state: str
) -> None:
    records = record(1, f"attached hosts={A}"), record(5, f"exited hosts={A}{field}"), record(60, "recording")
    members = tmp_path / "cluster.yaml"
    members.write_text(f"- Address: {A}:9000\n  ID: 1\n  Role: 0\n")
    capture = write(tmp_path / "a", *records)
    assert health(capture, members=members).state == state
    assert "quorum_back" not in run("events", "--json", "--members", str(members), str(capture)).out


@pytest.mark.parametrize(
    "comment",
    [
        "",
        "paused hosts=10.0.0.1",
        "exited hosts=\x1b[2J",
        "exited hosts=fe80::1%\x1b[2J",
        "connect_failed",
        "connect_failed peer=10.0.0.2:70000 error=refused",
        "connect_failed peer=10.0.0.2:1 error=other",
    ],
)
def test_an_unknown_or_damaged_record_is_skipped(tmp_path: Path, comment: str) -> None:
    assert events(write(tmp_path / "a", record(1, comment), record(2, "exited"))) == [(2, "exited")]


def test_the_events_of_several_files_are_merged_by_time(tmp_path: Path) -> None:
    one = write(tmp_path / "a", record(2, f"attached hosts={A}"), record(5, f"exited hosts={A}"))
    other = write(tmp_path / "b", record(1, f"attached hosts={B}"), record(7, f"exited hosts={B}"))
    assert events(one, other) == [(1, "attached", B), (2, "attached", A), (5, "exited", A), (7, "exited", B)]


def test_a_truncated_packet_of_a_process_is_skipped_when_files_are_merged(tmp_path: Path) -> None:
    short = capture_files.enhanced(ipv4(A, B, bytes(20))[:24], START)
    files = [write(tmp_path / "a", packet(0, A, B), first="lxd[1]"), write(tmp_path / "b", short, first="lxd[2]")]
    dissection = Dissection(files)
    list(dissection)
    assert dissection.statistics.skipped == {"cut TCP header": 1}


def test_a_file_of_the_first_release_opens_whole() -> None:
    dissection = Dissection(FOLDER / "live-process.pcapng")
    found = list(dissection)
    messages = [event for event in found if isinstance(event, Message)]
    assert [(message.header, message.stream.synthesized) for message in messages] == [(HEADER, True)] * 3
    assert (dissection.statistics.packets, dissection.statistics.gaps) == (8, 0)


@pytest.mark.parametrize(
    ("blocks", "expected"),
    [
        pytest.param([packet(1, A, B), packet(2, B, A)], [], id="one peer"),
        pytest.param([packet(1, B, A), packet(2, A, C), packet(3, A, B)], [(2, "attached", A)], id="two peers"),
        pytest.param([packet(1, B, A, SYN), packet(1, A, B, SYN | ACK)], [(1, "attached", A)], id="accepted"),
        pytest.param([packet(1, B, A, SYN), packet(2, A, B, SYN | ACK)], [(2, "attached", B)], id="connected"),
        pytest.param(
            [packet(1, B, A, FIN), packet(1, B, A, FIN, port=2)], [(1, "attached", B), (1, "exited", B)], id="exit"
        ),
        pytest.param([packet(1, B, A, FIN), packet(2, B, A, FIN, port=2)], [], id="closed one by one"),
        pytest.param([packet(1, A, B), interface("lxd[2]"), packet(2, A, C, process=1)], [], id="two processes"),
    ],
)
def test_a_file_without_records_has_the_events_that_its_packets_prove(
    tmp_path: Path, blocks: list[bytes], expected: list[tuple[object, ...]]
) -> None:
    assert events(write(tmp_path / "a", *blocks, first="lxd[1]")) == expected
