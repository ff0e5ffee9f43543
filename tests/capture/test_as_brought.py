"""Captures as users supply them: piped through terminals, archived, converted, split or merged out of order.

Where a conversion is needed, the error names the command, and these tests run it.
"""

from __future__ import annotations

import re
import shutil
import subprocess
import threading
from itertools import cycle
from typing import TYPE_CHECKING

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raft_dissect.api import analyze
from raft_dissect.capture import CaptureError
from raft_dissect.capture.terminal import FromTerminal
from tests.support import captures
from tests.support.build.capture_files import enhanced, interface, packet, pcap, read, section
from tests.support.drive.command import COMMAND, environment, run
from tests.support.effort import few

if TYPE_CHECKING:
    from pathlib import Path

    from raft_dissect.values import Packet

FILE = "s9-canon0.18.1+cowsql0.22.1.pcap"
MESSAGES = 739
"""The number of messages on the wire, according to the servers' logs."""
SOME = captures.packets(FILE)[:60]
IN_THEM = 12
"""The number of messages in these packets, according to tshark."""
CAPTURE = pcap(*SOME)
IN_PCAPNG = section() + interface() + b"".join(enhanced(item.data, item.time_ns // 1000) for item in SOME)
BEFORE = b"""\
dropped privs to tcpdump
tcpdump: listening on eth0, link-type EN10MB (Ethernet), snapshot length 262144 bytes
"""
AFTER = b"^C60 packets captured\n61 packets received by filter\n0 packets dropped by kernel\n"


def by_terminal(data: bytes) -> bytes:
    return data.replace(b"\n", b"\r\n")


@pytest.mark.parametrize(
    "content",
    [
        CAPTURE,
        IN_PCAPNG,
        BEFORE + CAPTURE,
        BEFORE + CAPTURE + AFTER,
        BEFORE + CAPTURE[:4096] + AFTER + CAPTURE[4096:],  # tcpdump flushes its last buffer after its statistics
    ],
    ids=["pcap", "pcapng", "tcpdump's first words", "and its last ones", "before its last packets"],
)
def test_terminal_translation_is_undone(content: bytes, tmp_path: Path) -> None:
    path = tmp_path / "raft.pcap"
    path.write_bytes(by_terminal(content))
    assert read(path) == SOME


class Pieces:
    """A source that returns its bytes in pieces of these sizes, cyclically."""

    def __init__(self, data: bytes, sizes: list[int]) -> None:
        self.rest, self.sizes = data, cycle(sizes)

    def read(self, _: int, /) -> bytes:
        size = next(self.sizes)
        piece, self.rest = self.rest[:size], self.rest[size:]
        return piece


@given(
    parts=st.lists(st.one_of(st.binary(max_size=9), st.sampled_from([b"\r", b"\n", b"\r\n", b"^C12 packets", b"3"]))),
    sizes=st.lists(st.integers(1, 20), min_size=1, max_size=5),
)
@few(100)
def test_terminal_translation_is_undone_for_any_bytes(parts: list[bytes], sizes: list[int]) -> None:
    data = b"".join(parts)
    undone = FromTerminal(Pieces(by_terminal(data), sizes))
    assert b"".join(iter(lambda: undone.read(100), b"")) == data


def test_packets_through_a_terminal_are_not_delayed() -> None:
    """As with `docker exec -t SERVER tcpdump -U -w - | raft-dissect events -`: tcpdump's banner, then packets."""
    pieces = [BEFORE, CAPTURE[:24], *(CAPTURE[at : at + 90] for at in range(24, len(CAPTURE), 90))]
    with subprocess.Popen(
        [*COMMAND, "messages", "--json", "-"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        env=environment(),
        bufsize=0,
    ) as process:
        assert process.stdin is not None
        assert process.stdout is not None
        for piece in pieces:
            process.stdin.write(by_terminal(piece))
        watchdog = threading.Timer(30, process.kill)
        watchdog.start()
        lines = [process.stdout.readline() for _ in range(IN_THEM)]
        watchdog.cancel()
        process.stdin.close()
        assert process.stdout.read() == b""
    assert all(lines)


def test_a_capture_with_lines_of_text_in_it_is_not_changed(tmp_path: Path) -> None:
    """Every line feed in it follows a carriage return, as in HTTP."""
    texts = [packet(number)._replace(data=b"GET /" + b"\r\n" * 8, original_length=21) for number in range(1, 9)]
    texts = [text._replace(time_ns=1_000_000_000_000) for text in texts]
    assert pcap(*texts).count(b"\n") == pcap(*texts).count(b"\r\n") == 64
    path = tmp_path / "http.pcap"
    path.write_bytes(pcap(*texts))
    assert read(path) == texts


# --- Files that need converting ---

MADE = {
    "snoop": "editcap -F snoop good.pcap 'it is.this'",
    "Sniffer": "editcap -F ngsniffer good.pcap 'it is.this'",
    "Network Monitor": "editcap -F netmon2 good.pcap 'it is.this'",
    "5Views, which has no name here": "editcap -F 5views good.pcap 'it is.this'",
    "tar": "tar cf 'it is.this' good.pcap && rm good.pcap",
    "compressed tar": "tar czf 'it is.this' good.pcap && rm good.pcap",
    "base64": "base64 good.pcap > 'it is.this'",
    "base64 of pcapng": "editcap -F pcapng good.pcap x && base64 x > 'it is.this'",
    "hex by xxd": "xxd good.pcap > 'it is.this'",
    "plain hex": "xxd -p good.pcap > 'it is.this'",
    "hex of packets with text beside it": "tshark -r good.pcap -x > 'it is.this'",
    "hex of packets": "tshark -r good.pcap -x | cut -c 1-53 > 'it is.this'",
}
PROGRAMS = ["editcap", "text2pcap", "xxd", "tar"]
needs_programs = pytest.mark.skipif(not all(map(shutil.which, PROGRAMS)), reason=f"needs {', '.join(PROGRAMS)}")


@needs_programs
@pytest.mark.parametrize("make", MADE.values(), ids=list(MADE))
def test_the_suggested_command_produces_a_capture(make: str, tmp_path: Path) -> None:
    (tmp_path / "good.pcap").write_bytes(CAPTURE)
    subprocess.run(make, shell=True, cwd=tmp_path, check=True, capture_output=True)
    before = {*tmp_path.iterdir()}
    with pytest.raises(CaptureError) as caught:
        read(tmp_path / "it is.this")
    command = re.split(r": (?=\w+ )", str(caught.value))[-1]
    subprocess.run(command, shell=True, cwd=tmp_path, check=True, capture_output=True)
    (new,) = {*tmp_path.iterdir()} - before
    assert [item.data for item in read(new) if hasattr(item, "data")] == [item.data for item in SOME]


@pytest.mark.parametrize("content", [CAPTURE, IN_PCAPNG], ids=["pcap", "pcapng"])
def test_a_later_part_of_a_split_file_is_identified(content: bytes, tmp_path: Path) -> None:
    path = tmp_path / "xab"
    path.write_bytes(content[3000:])
    with pytest.raises(CaptureError, match="later part of a capture that was split; join all parts"):
        read(path)


def test_powershell_output_is_identified(tmp_path: Path) -> None:
    path = tmp_path / "raft.pcap"
    path.write_bytes(b"\xff\xfe" + CAPTURE.decode("cp437").encode("utf-16-le"))
    with pytest.raises(CaptureError, match=r"PowerShell.*tcpdump -w FILE"):
        read(path)


# --- Parts in the wrong order ---


@pytest.fixture(scope="module")
def disordered(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A capture whose second half comes first, as when `mergecap -a` joins files in name order."""
    path: Path = tmp_path_factory.mktemp("disordered") / "raft.pcap"
    packets: list[Packet] = captures.packets(FILE)
    path.write_bytes(pcap(*packets[700:], *packets[:700]))
    return path


def test_packets_in_the_wrong_order_cause_no_false_findings(disordered: Path) -> None:
    report = analyze(disordered)
    assert report.capture.packets == len(captures.packets(FILE)) - 700
    assert [diagnostic.kind for diagnostic in report.capture.diagnostics] == ["file_damaged"]
    assert not [finding for finding in report.findings if finding.severity == "problem"]


@pytest.mark.skipif(shutil.which("reordercap") is None, reason="needs reordercap")
def test_the_suggested_command_restores_the_packet_order(disordered: Path) -> None:
    done = run("messages", "--json", str(disordered))
    assert done.code == 3
    command = done.err.rpartition(": ")[2]
    subprocess.run(command, shell=True, check=True, capture_output=True)
    assert len(run("messages", "--json", str(disordered.with_suffix(".pcapng"))).records) == MESSAGES
