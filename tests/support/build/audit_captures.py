"""Capture files of synthetic clusters that violate a rule."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.support.build.capture_files import pcap
from tests.support.build.scripts import Script, command

if TYPE_CHECKING:
    from pathlib import Path


def cluster() -> Script:
    """Server 1 is elected in term 2 by both others, and sends them one entry, which both acknowledge."""
    script = Script()
    script.request_vote(1, 2, 2).vote(2, 1, 2, 1).request_vote(1, 3, 2).vote(3, 1, 2, 1)
    script.append(1, 2, 2, (1, 1), command(2)).append(1, 3, 2, (1, 1), command(2))
    return script.result(2, 1, 2, 2).result(3, 1, 2, 2)


def falling_term(times: int = 1) -> Script:
    """Server 2 reaches term 5, and then responds `times` times with term 4. Terms must not decrease (Raft 5.1)."""
    script = cluster().result(2, 1, 5, 0)
    for _ in range(times):
        script.result(2, 1, 4, 0)
    return script


def write(script: Script, folder: Path, name: str = "made.pcap") -> str:
    """Write a script as a capture file, and return its path."""
    path = folder / name
    path.write_bytes(pcap(*script.packets()))
    return str(path)
