"""Measure the recorder on the leader of a healthy encrypted cluster: idle, then under load. Requires root.

python -m tests.soak.recorder_cost --minutes 60
"""

from __future__ import annotations

import argparse
import os
import signal
import subprocess
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from raft_dissect.recorder.directory import Directory
from raft_dissect.recorder.ring import read_segments
from tests.support.rig.recorder import PROGRAM, detecting, encrypted_cluster, occupied, recorder

if TYPE_CHECKING:
    from collections.abc import Callable

_MAX_IDLE, _MAX_LOADED, _MAX_PRIVATE = 0.01, 0.05, 100e6


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--idle", type=int, default=2, help="idle minutes (default: 2)")
    parser.add_argument("--minutes", type=int, default=5, help="minutes under load (default: 5)")
    parser.add_argument("--rate", type=int, default=50, help="statements a second (default: 50)")
    parser.add_argument("--heartbeat", type=int, default=150, help="milliseconds; dqlite's own is 500 (default: 150)")
    parser.add_argument("--dir", type=Path, help="record here, and keep it (default: a temporary directory)")
    parser.add_argument("options", nargs="*", help="after --: options for `record`")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the cluster is removed
    subprocess.run([*PROGRAM, "--version"], check=True)
    latency = f"-latency={options.heartbeat / 1.5:.0f}ms"
    with TemporaryDirectory() as scratch, encrypted_cluster(latency) as cluster, TemporaryDirectory() as temporary:
        leader, folder, log = (
            cluster.servers[cluster.wait_for_leader()],
            options.dir or Path(temporary),
            Path(scratch, "log"),
        )
        with recorder(detecting(leader.pid, folder, *options.options), log) as process:
            time.sleep(5)
            idle, _ = _phase("idle", options.idle, lambda: time.sleep(60), process.pid, folder)
            load = f"pace {options.rate} 60"
            loaded, private = _phase("load", options.minutes, lambda: leader.do(load, 600), process.pid, folder)
            process.terminate()
            code = process.wait(60)
        bundles = len([*(folder / "incidents").iterdir(), *(folder / "pending").iterdir()])
        print(log.read_text(), end="")
    print(
        f"idle {idle:.2%} of a core; loaded {loaded:.2%}; peak {private / 1e6:.1f} MB; {bundles} bundles; exit {code}"
    )
    return int(idle > _MAX_IDLE or loaded > _MAX_LOADED or private > _MAX_PRIVATE or bundles > 0 or code != 0)


def _phase(name: str, minutes: int, minute: Callable[[], object], pid: int, folder: Path) -> tuple[float, int]:
    """Print each minute; return the share of a core, and the peak of private memory in bytes."""
    first = last = _cpu_seconds(pid), time.monotonic()
    peak = 0
    for number in range(1, minutes + 1):
        minute()
        now, private = (_cpu_seconds(pid), time.monotonic()), _private_bytes(pid)
        share, last, peak = (now[0] - last[0]) / (now[1] - last[1]), now, max(peak, private)
        dropped = sum(segment.extent.dropped for segment in read_segments(Directory(folder)))
        sizes = f"{private / 1e6:.1f} MB private, {occupied(folder) / 1e6:.1f} MB on disk with {dropped} drops"
        print(f"{name} minute {number}: {share:.2%} of a core, {sizes}", flush=True)
    return (last[0] - first[0]) / max(last[1] - first[1], 1), peak


def _cpu_seconds(pid: int) -> float:
    """User and system time, including that of finished children."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")


def _private_bytes(pid: int) -> int:
    """Anonymous memory, resident or swapped out. The kernel's rings are shared mappings, and not part of it."""
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return sum(int(line.split()[1]) << 10 for line in lines if line.startswith(("RssAnon:", "VmSwap:")))


if __name__ == "__main__":
    sys.exit(main())
