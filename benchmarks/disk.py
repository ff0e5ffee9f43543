"""Measure `disk` on a generated data directory, against md5sum over the same files.

python -m benchmarks.disk --gigabytes 1

The goal is at most three times the CPU time of md5sum plus start-up, and 100 MB of memory. Both read from the page
cache. Exits with 1 if a shape misses the goal.
"""

from __future__ import annotations

import argparse
import json
import random
import subprocess
import sys
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from tests.support.build import directories as build

_SEGMENT_BYTES = 8 << 20
_ENTRY_BYTES = 4144
"""A dqlite transaction that changes one page: the smallest entry that is common, and so the slowest per byte."""
_SHAPES = {"one entry per batch": (1, 0), "eight entries per batch": (8, 0), "half in two snapshots": (1, 2)}
"""The entries in a batch, and the number of snapshots."""
_MAX_RATIO, _MAX_BYTES = 3, 100e6
_MEASURE = (
    "import os, sys; _, _, usage = os.wait4(os.posix_spawnp(sys.argv[1], sys.argv[1:], os.environ), 0); "
    "print(usage.ru_utime + usage.ru_stime, usage.ru_maxrss * 1024, file=sys.stderr)"
)
"""Runs in a small process of its own, because a child's peak memory is never less than its parent's."""


def generate(folder: Path, size: int, per_batch: int, snapshots: int) -> int:
    """Write a sound directory of about `size` bytes, and return its last index."""
    chance = random.Random(1)
    build.write(folder, build.member())
    batch = build.batch([(1, 1, chance.randbytes(_ENTRY_BYTES)) for _ in range(per_batch)])
    batches, last = _SEGMENT_BYTES // len(batch), 5
    for _ in range(-(-size // (_SEGMENT_BYTES * (2 if snapshots else 1)))):
        first, last = last + 1, last + batches * per_batch
        (folder / build.name(first, last)).write_bytes(build.FORMAT + batch * batches)
    for number in range(snapshots):
        # Pages that are one third full, so that the snapshot compresses to a third.
        pages = b"".join(chance.randbytes(1365).ljust(4096, b"\0") for _ in range(256))
        content = pages * (3 * size // 2 // snapshots // len(pages))
        build.write(folder, build.snapshot(1, last - number, 1, 2, 3, content=content))
    return last


def measure(*command: object) -> tuple[float, int, bytes]:
    """Return the CPU seconds, the peak memory in bytes, and the output."""
    done = subprocess.run([sys.executable, "-c", _MEASURE, *map(str, command)], capture_output=True, check=True)
    seconds, peak = done.stderr.split()
    return float(seconds), int(peak), done.stdout


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--gigabytes", type=float, default=1, help="size of the directory (default: 1)")
    parser.add_argument("--rounds", type=int, default=3, help="report the median of so many runs (default: 3)")
    options = parser.parse_args()
    disk, misses = (sys.executable, "-m", "raft_dissect", "disk", "--json"), 0
    print("| directory | MB | md5sum, s | disk, s | start-up, s | ratio without start-up | peak MB |")
    print("| --- " * 7 + "|")
    for shape, (per_batch, snapshots) in _SHAPES.items():
        with TemporaryDirectory() as scratch:
            folder, tiny = Path(scratch, "large"), build.write(Path(scratch, "tiny"), build.member())
            last = generate(folder, int(options.gigabytes * 1e9), per_batch, snapshots)
            files = sorted(folder.iterdir())
            rounds = [
                (measure("md5sum", *files), measure(*disk, folder), measure(*disk, tiny)) for _ in range(options.rounds)
            ]
            megabytes = sum(file.stat().st_size for file in files) / 1e6
        (found,) = json.loads(rounds[0][1][2])["directories"]
        assert (found["will_start"], found["last_index"]) == (True, last), found
        reference, total, startup = (median(run[0] for run in runs) for runs in zip(*rounds, strict=True))
        ratio, peak = (total - startup) / reference, max(ours[1] for _, ours, _ in rounds)
        misses += ratio > _MAX_RATIO or peak > _MAX_BYTES
        figures = f"{reference:.2f} | {total:.2f} | {startup:.2f} | {ratio:.2f} | {peak / 1e6:.0f}"
        print(f"| {shape} | {megabytes:.0f} | {figures} |", flush=True)
    return int(misses > 0)


if __name__ == "__main__":
    sys.exit(main())
