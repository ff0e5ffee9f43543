"""Compare the CPU time of `anonymize` with that of `report`. Exits with 1 if it is more than ten times as high.

python benchmarks/anonymize.py                   # generated captures of about 100,000 packets
python benchmarks/anonymize.py --scale 10 days
python benchmarks/anonymize.py capture.pcap
"""

from __future__ import annotations

import argparse
import resource
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from captures import _write
from measure import make
from sql_cost import workload

from raft_dissect.wire.client_codec import Value, encode_request

_SCALES = {
    "days": 0.434,
    "small": 1,
    "appends": 1,
    "tls-days": 0.434,
    "tls-appends": 1,
    "process-days": 0.434,
    "vxlan-days": 0.434,
    "messy": 5,
    "sql": 1,
}
"""The scale at which each capture has about 100,000 packets."""
_INSERT = "INSERT OR REPLACE INTO model (key, value) VALUES (?, ?)"
_GOAL = 10


def _generate(name: str, scale: float, folder: Path) -> Path:
    if name != "sql":
        return make(name, scale, folder).path
    # Nothing but client traffic, in which no request repeats. `report` hardly decodes it, so this is the worst case.
    requests = tuple(
        encode_request(
            "EXEC_SQL", {"database": 0, "sql": _INSERT, "parameters": (Value(3, f"key{row}"), Value(1, row))}
        )
        for row in range(int(33_000 * scale))
    )
    _write(folder / "sql.pcap", workload(requests, len(requests)))
    return folder / "sql.pcap"


def _cpu_seconds(*arguments: str | Path) -> float:
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run([sys.executable, "-m", "raft_dissect", *arguments], stdout=subprocess.DEVNULL, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def _compare(capture: Path, out: Path, rounds: int) -> float:
    """Print the fastest round of both commands, and return their ratio."""
    report = anonymize = float("inf")
    for _ in range(rounds):
        report = min(report, _cpu_seconds("report", capture))
        anonymize = min(anonymize, _cpu_seconds("anonymize", capture, out))
        out.unlink()
    print(f"{capture.stem:24} report {report:6.2f} s  anonymize {anonymize:6.2f} s  {anonymize / report:5.1f} times")
    return anonymize / report


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("captures", nargs="*", default=_SCALES, help=f"files, or any of {', '.join(_SCALES)}")
    parser.add_argument("--scale", type=float, default=1, help="multiplies the generated packets (default: 1)")
    parser.add_argument("--rounds", type=int, default=3, help="(default: 3)")
    options = parser.parse_args()
    subprocess.run([sys.executable, "-m", "raft_dissect", "--version"], check=True)
    worst = 0.0
    for name in options.captures:
        with TemporaryDirectory() as folder:
            capture = _generate(name, _SCALES[name] * options.scale, Path(folder)) if name in _SCALES else Path(name)
            worst = max(worst, _compare(capture, Path(folder, "anonymized.pcapng"), options.rounds))
    return int(worst > _GOAL)


if __name__ == "__main__":
    sys.exit(main())
