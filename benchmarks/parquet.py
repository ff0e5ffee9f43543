"""Compare the export of a million messages to Parquet with `report`, in CPU time and peak memory.

    python benchmarks/parquet.py [--rounds N] [NAME...]

It measures the raft_dissect of this interpreter, which needs pyarrow. The exit code is 1 if an export takes more than
three times as long as `report` plus its own start-up, or 150 MB more than importing pyarrow.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from measure import make

_SCALES = {"small": 20.0, "days": 4.35}
"""The scale at which each capture has a million messages."""
_TINY = Path(__file__).resolve().parents[1] / "pcaps" / "s1-canon-0.18.1.pcap"
_COUNT = "import sys, pyarrow.parquet as pq; print(pq.read_metadata(sys.argv[1]).num_rows)"


class Cost(NamedTuple):
    seconds: float
    megabytes: float


def cost(rounds: int, folder: Path, *arguments: object) -> Cost:
    """The lowest CPU time of several runs of Python, and the peak memory."""
    usages = []
    for _ in range(rounds):
        process = subprocess.Popen([sys.executable, *map(str, arguments)], stdout=subprocess.DEVNULL, cwd=folder)
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        if process.returncode:
            raise SystemExit(f"failed: {arguments}")
        usages.append(usage)
    return Cost(
        min(usage.ru_utime + usage.ru_stime for usage in usages), max(usage.ru_maxrss for usage in usages) * 1024 / 1e6
    )


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("captures", nargs="*", metavar="NAME", help=f"(default: {' '.join(_SCALES)})")
    parser.add_argument("--rounds", type=int, default=3, help="(default: 3)")
    options = parser.parse_args()
    holds = True
    with TemporaryDirectory() as name:
        folder, rounds = Path(name), options.rounds
        subprocess.run([sys.executable, "-m", "raft_dissect", "--version"], cwd=folder, check=True)
        export = ("-m", "raft_dissect", "messages", "--parquet", folder)
        imported, start = cost(rounds, folder, "-c", "import pyarrow"), cost(rounds, folder, *export, _TINY)
        print(f"import pyarrow: {imported.megabytes:.0f} MB; start-up of the export: {start.seconds:.2f} s")
        for capture in (make(kind, _SCALES[kind], folder) for kind in options.captures or _SCALES):
            report = cost(rounds, folder, "-m", "raft_dissect", "report", capture.path)
            parquet, file = cost(rounds, folder, *export, capture.path), folder / "messages.parquet"
            rows = int(subprocess.check_output([sys.executable, "-c", _COUNT, file]))
            ratio, more = (parquet.seconds - start.seconds) / report.seconds, parquet.megabytes - imported.megabytes
            print(
                f"{capture.name}: {rows:,} of {capture.messages:,} messages, "
                f"{file.stat().st_size / rows:.1f} bytes each; "
                f"report {report.seconds:.2f} s; export {parquet.seconds:.2f} s = start-up + {ratio:.1f} x report; "
                f"{parquet.megabytes:.0f} MB = pyarrow + {more:.0f} MB"
            )
            holds &= rows == capture.messages and ratio <= 3 and more <= 150
            capture.path.unlink()
    return 0 if holds else 1


if __name__ == "__main__":
    sys.exit(main())
