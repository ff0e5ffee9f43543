"""Read back capture files that the program wrote."""

from __future__ import annotations

import struct
import subprocess
from typing import TYPE_CHECKING

from raft_dissect.capture import open_capture
from raft_dissect.values import Packet

if TYPE_CHECKING:
    from pathlib import Path


def read(*paths: Path) -> list[Packet]:
    """The packets of capture files without any damage."""
    with open_capture([str(path) for path in paths]) as capture:
        items = list(capture)
    assert all(isinstance(item, Packet) for item in items)
    return [item for item in items if isinstance(item, Packet)]


def tshark(path: Path, *fields: str) -> list[list[str]]:
    arguments = [argument for field in fields for argument in ("-e", field)]
    command = ["tshark", "-r", str(path), "-T", "fields", *arguments]
    output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    return [line.split("\t") for line in output.splitlines()]


def statistics(data: bytes) -> dict[int, tuple[int, int]]:
    """The received and dropped packet counts from the Interface Statistics Blocks."""
    found = {}
    position = 0
    while position < len(data):
        kind, length = struct.unpack_from("<II", data, position)
        if kind == 5 and not data.startswith((b"dropped", b"recording"), position + 24):
            (interface,) = struct.unpack_from("<I", data, position + 8)
            codes = struct.unpack_from("<H10xH", data, position + 20)
            assert codes == (4, 7), "isb_ifrecv and isb_osdrop"
            received, dropped = struct.unpack_from("<4xQ4xQ", data, position + 20)
            found[interface] = received, dropped
        position += length
    return found
