"""Fuzz the parsers and commands with atheris for a given CPU time, one target after the other.

    python -m tests.fuzz 3600                  all targets, one CPU hour in total
    python -m tests.fuzz 300 sql sql_text      two targets
    python -m tests.fuzz 600 --sanitizers      the compiled build under ASan and UBSan

Each run of a target appends a row to FOLDER/ledger.csv. Failing inputs are saved with their tracebacks in
FOLDER/failures/, and the exit code is 1 while there are any.
"""

from __future__ import annotations

import argparse
import csv
import os
import re
import resource
import signal
import subprocess
import sys
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

from tests.fuzz import sanitizers
from tests.fuzz.targets import PURE_PYTHON, TARGETS
from tests.support.paths import ROOT

_ADDRESS_SPACE = 2 << 30


class LedgerRow(NamedTuple):
    ended: str
    target: str
    build: str
    cpu_seconds: float
    """User and system time of the fuzzing process, including its start-up."""
    executions: int
    edges: int
    """Covered edges of the control flow graph: libFuzzer's `cov`."""
    features: int


def write_seeds(name: str, folder: Path) -> None:
    seeds = folder / "seeds" / name
    if not seeds.exists():
        inputs = list(TARGETS[name].seeds())
        seeds.mkdir(parents=True)
        for number, data in enumerate(inputs):
            (seeds / str(number)).write_bytes(data)


def _limit_memory() -> None:
    resource.setrlimit(resource.RLIMIT_AS, (_ADDRESS_SPACE, _ADDRESS_SPACE))


def _last_number(pattern: str, log: str) -> int:
    return int(["0", *re.findall(pattern, log)][-1])


def fuzz(name: str, cpu_seconds: float, folder: Path, *, sanitized: bool) -> tuple[LedgerRow, bool]:
    """Fuzz one target; also return whether SIGINT or SIGTERM ended it early."""
    for part in (f"corpus/{name}", "failures", "logs"):
        (folder / part).mkdir(parents=True, exist_ok=True)
    build = "sanitizers" if sanitized else "uncompiled"
    log_path = folder / "logs" / f"{name}-{build}.log"
    command = [sys.executable, "-m", "tests.fuzz.worker", name, str(cpu_seconds), str(folder), build]
    if sanitized:
        setting = {"env": sanitizers.environment(folder / "build", custom_mutator=TARGETS[name].mutates_packets)}
    else:
        setting = {"preexec_fn": _limit_memory}
    with log_path.open("wb") as log_file:
        worker = subprocess.Popen(command, cwd=ROOT, stdout=log_file, stderr=log_file, **setting)
    try:
        _, _, usage = os.wait4(worker.pid, 0)
        interrupted = False
    except KeyboardInterrupt:
        os.kill(worker.pid, signal.SIGTERM)
        _, _, usage = os.wait4(worker.pid, 0)
        interrupted = True
    log = log_path.read_text(errors="replace")
    row = LedgerRow(
        ended=datetime.now(UTC).isoformat(timespec="seconds"),
        target=name,
        build=build,
        cpu_seconds=round(usage.ru_utime + usage.ru_stime, 1),
        executions=_last_number(r"number_of_executed_units: (\d+)", log),
        edges=_last_number(r" cov: (\d+)", log),
        features=_last_number(r" ft: (\d+)", log),
    )
    if not row.executions and not interrupted:
        raise SystemExit(f"{name}: the fuzzer did not run, see {log_path}")
    if "INITED" not in log:
        print(f"{name}: ended before all seeds had run, so nothing was mutated", flush=True)
    return row, interrupted


def append_to_ledger(row: LedgerRow, path: Path) -> None:
    with path.open("a", newline="") as file:
        csv.writer(file).writerows([row] if file.tell() else [row._fields, row])


def main() -> int:
    parser = argparse.ArgumentParser(
        "python -m tests.fuzz", None, __doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("cpu_seconds", type=float, help="CPU time for all targets together, excluding start-up")
    parser.add_argument("targets", nargs="*", help=f"default: all, which are {', '.join(TARGETS)}")
    parser.add_argument("--folder", type=Path, default=ROOT / ".fuzz", help="for corpora and results (default: .fuzz)")
    parser.add_argument("--sanitizers", action="store_true", help="fuzz FOLDER/build, which is compiled if missing")
    options = parser.parse_intermixed_args()
    names = options.targets or [name for name in TARGETS if not (options.sanitizers and name in PURE_PYTHON)]
    folder = options.folder.resolve()
    if unknown := set(names) - set(TARGETS):
        parser.error(f"unknown targets: {', '.join(sorted(unknown))}")
    if options.sanitizers:
        sanitizers.build(folder / "build")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    share = options.cpu_seconds / sum(TARGETS[name].weight for name in names)
    for name in names:
        write_seeds(name, folder)
        row, interrupted = fuzz(name, share * TARGETS[name].weight, folder, sanitized=options.sanitizers)
        append_to_ledger(row, folder / "ledger.csv")
        print(f"{name}: {row.cpu_seconds} CPU s, {row.executions:,} executions, {row.edges:,} edges", flush=True)
        if interrupted:
            break
    failures = sorted(path for path in (folder / "failures").rglob("*") if path.is_file() and path.suffix != ".txt")
    for path in failures:
        print(f"failed: {path}")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
