"""Measure each speed goal as a ratio of CPU times from one run, and print them as a table.

    python benchmarks/goals.py [--ours LABEL=PYTHON] [--rounds N] [--directory DIRECTORY] [CAPTURE...]

To add a goal, add a line to `GOALS`. The goals are for the compiled build.
"""

from __future__ import annotations

import argparse
import json
import sys
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, NamedTuple

import readers
from measure import Capture, make, side_by_side
from run import machine, write
from tables import table

if TYPE_CHECKING:
    from measure import Measure
    from readers import Ours, Reader

TSHARK, REPORT = "tshark", "report"
_PATIENCE = 300
"""CPU seconds after which a command is stopped."""


class Goal(NamedTuple):
    """How fast some commands must be on one capture."""

    capture: str
    commands: tuple[str, ...]
    versus: str
    """`TSHARK` or `REPORT` on the same capture, or another capture that is read with the same command."""
    ratio: float | None
    """The least speedup over tshark, or the greatest slowdown against anything else; None only measures."""
    scale: float = 3


GOALS = (
    Goal("tls-days", ("report", "health", "events"), "days", 3),
    Goal("tls-days", ("report", "health", "events"), "days", 3, scale=90),
    Goal("tls-appends", ("report", "events"), "appends", None),
    Goal("tls-clients", ("report", "events"), TSHARK, 1),
    *(Goal(name, ("events",), REPORT, 1.3) for name in ("days", "tls-days")),
    Goal("vxlan-days", ("report",), "days", 2),
    Goal("any-days", ("report",), "days", None),
    Goal("process-days", ("report",), "days", None),
    Goal("messy-appends", ("report",), TSHARK, 10, scale=30),
    Goal("gappy", ("report",), TSHARK, 10, scale=30),
    *(Goal(name, ("events", "audit"), TSHARK, 1, scale=30) for name in ("connections", "flaps", "roles")),
    Goal("servers", ("events", "audit"), TSHARK, 1, scale=10),
)


class _Bench:
    """Makes each capture once, and runs the commands of a goal side by side with what they are compared to."""

    def __init__(self, form: Ours, directory: Path, rounds: int) -> None:
        self._form, self._rounds = form, rounds
        self._capture = cache(lambda name, scale: _capture(name, scale, directory / f"{scale:g}"))

    def rows(self, goal: Goal) -> list[tuple[str, ...]]:
        """Return one row for each command of a goal."""
        rows = []
        for command in goal.commands:
            compared = (goal.versus, goal.capture) if goal.versus in (REPORT, TSHARK) else (command, goal.versus)
            pair = self._job(command, goal.capture, goal.scale), self._job(*compared, goal.scale)
            rounds = [side_by_side(pair, _PATIENCE) for _ in range(self._rounds)]
            ours, other = sorted(rounds, key=lambda runs: runs[0].cpu / runs[1].cpu)[len(rounds) // 2]
            packets = f"{self._capture(goal.capture, goal.scale).packets:,}"
            measured = f"{ours.cpu:.2f}", f"{ours.peak / 1e6:.0f}", f"{goal.versus}: {other.cpu:.2f}"
            rows.append((goal.capture, packets, f"`{command}`", *measured, *_verdict(goal, ours, other)))
            print(*rows[-1], sep=" | ", file=sys.stderr)  # a run takes many minutes, and may be interrupted
        return rows

    def _job(self, command: str, name: str, scale: float) -> tuple[Reader, Capture]:
        reader = readers.baseline() if command == TSHARK else readers.our_command(self._form, command)
        return reader, self._capture(name, scale)


def _capture(name: str, scale: float, directory: Path) -> Capture:
    """Generate a capture, or reuse that of an earlier run: a month takes minutes to generate."""
    summary = directory / f"{name}.json"
    if summary.exists():
        known = json.loads(summary.read_text())
        return Capture(**{**known, "path": directory / known["path"]})
    capture = make(name, scale, directory)
    summary.write_text(json.dumps({**capture._asdict(), "path": capture.path.name}))
    return capture


def _verdict(goal: Goal, ours: Measure, other: Measure) -> tuple[str, str]:
    """The ratio, and the goal with whether it is met."""
    is_speedup = goal.versus == TSHARK
    ratio = other.cpu / ours.cpu if is_speedup else ours.cpu / other.cpu
    shown = f"{ratio:.2f} x {'as fast' if is_speedup else 'the time'}" if ours.finished else "stopped"
    if goal.ratio is None:
        return shown, "-"
    is_met = ours.finished and (ratio >= goal.ratio if is_speedup else ratio <= goal.ratio)
    return shown, f"{goal.ratio:g} x{'' if is_met else ', missed'}"


def main() -> None:
    """Measure the goals of the captures that are named, or all."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("captures", nargs="*", metavar="CAPTURE", help="only the goals of these captures")
    parser.add_argument("--ours", default="", metavar="LABEL=PYTHON", help="an installation (default: this checkout)")
    parser.add_argument("--rounds", type=int, default=3, help="the median ratio counts (default: 3)")
    parser.add_argument("--max-scale", type=float, default=30, help="skip larger captures; 90 is a month (default: 30)")
    parser.add_argument("--directory", type=Path, help="keep the captures here, and reuse them in later runs")
    parser.add_argument("--write-docs", action="store_true", help="write the table into the manual")
    options = parser.parse_args()
    if unknown := set(options.captures) - {goal.capture for goal in GOALS}:
        parser.error(f"no goal for {', '.join(sorted(unknown))}")
    try:
        form = readers.ours_of(options.ours)
    except ValueError as error:
        parser.error(str(error))
    goals = [goal for goal in GOALS if goal.capture in (options.captures or [goal.capture])]
    with TemporaryDirectory() as temporary:
        bench = _Bench(form, options.directory or Path(temporary), options.rounds)
        rows = [row for goal in goals if goal.scale <= options.max_scale for row in bench.rows(goal)]
    head = "capture", "packets", "command", "CPU s", "peak MB", "compared with", "ratio", "goal"
    command = f"python benchmarks/goals.py --rounds {options.rounds} --max-scale {options.max_scale:g}"
    command = " ".join([command, "--ours compiled=PYTHON", *options.captures])
    text = f"    {command}\n\n{table(head, rows)}"
    print(f"{machine([form])}\n\n{text}")
    if options.write_docs:
        write("machine", f"{machine([form])}\n")
        write("goals", text)


if __name__ == "__main__":
    main()
