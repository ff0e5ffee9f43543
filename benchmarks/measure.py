"""Run readers on a capture as separate processes, and measure their cost and their results."""

from __future__ import annotations

import json
import os
import resource
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, NamedTuple

from readers import HERE, environment, name_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from readers import Reader


class Capture(NamedTuple):
    """A generated capture."""

    name: str
    scale: float
    path: Path
    size: int
    """Bytes."""
    packets: int
    messages: int
    """Messages that were sent."""
    captured: int
    """Messages of which every byte is in the capture."""


class Measure(NamedTuple):
    """One run of a reader."""

    cpu: float
    """Seconds of user and system time, of the process and those that it waited for."""
    peak: int
    """Peak memory of a single process, in bytes."""
    found: int | None
    """Number of complete messages, if the reader reports it."""
    finished: bool = True
    """Whether it finished within its time limit."""


Measures = dict[str, Measure]
"""By the reader's name in the tables."""


def make(name: str, scale: float, directory: Path) -> Capture:
    """Generate a capture.

    This runs in another process, because a child's reported peak memory is never less than its parent's.
    """
    command = [sys.executable, str(HERE / "captures.py"), "--scale", str(scale), str(directory), name]
    made = json.loads(subprocess.run(command, capture_output=True, text=True, check=True).stdout)
    return Capture(name, scale, Path(made["path"]), made["size"], made["packets"], made["messages"], made["captured"])


def measure(readers: Iterable[Reader], capture: Capture, rounds: int, patience: int) -> Measures:
    """Run every reader once per round, in turn, and keep each reader's fastest round.

    A reader that needs more than `patience` CPU seconds is stopped, and not run again.
    """
    best: Measures = {}
    for _ in range(rounds):
        for reader in readers:
            name = name_of(reader)
            if name in best and not best[name].finished:
                continue
            print(f"{capture.name}, scale {capture.scale:g}: {name}", file=sys.stderr)
            took = _run(reader, capture.path, patience)
            best[name] = min(took, best.get(name, took), key=lambda run: run.cpu)
    return best


def side_by_side(runs: Sequence[tuple[Reader, Capture]], patience: int) -> list[Measure]:
    """Run readers at the same time on one core, so that changes in the machine's speed affect all of them alike."""
    core = {max(os.sched_getaffinity(0))}
    # Affinity belongs to a thread, and the processes that it starts inherit it.
    with ThreadPoolExecutor(len(runs), initializer=os.sched_setaffinity, initargs=(0, core)) as pool:
        started = [pool.submit(_run, reader, capture.path, patience) for reader, capture in runs]
        return [run.result() for run in started]


def _run(reader: Reader, path: Path, patience: int) -> Measure:
    with TemporaryDirectory() as name:
        directory = Path(name)
        output, complaints = directory / "output.txt", directory / "errors.txt"
        with output.open("wb") as out, complaints.open("wb") as errors:
            process = subprocess.Popen(
                reader.command(path.resolve()), stdout=out, stderr=errors, cwd=directory, env=environment(reader.ours)
            )
            resource.prlimit(process.pid, resource.RLIMIT_CPU, (patience, patience + 1))
            _, status, usage = os.wait4(process.pid, 0)
            process.returncode = os.waitstatus_to_exitcode(status)
        cpu = usage.ru_utime + usage.ru_stime
        if process.returncode == -signal.SIGXCPU:
            return Measure(cpu, usage.ru_maxrss * 1024, None, finished=False)
        if process.returncode:
            raise SystemExit(f"{name_of(reader)} failed on {path.name}: {complaints.read_text()[-500:]}")
        return Measure(cpu, usage.ru_maxrss * 1024, reader.found(output))
