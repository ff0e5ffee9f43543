"""Record many drills in parallel, and retry those that fail."""

from __future__ import annotations

import shutil
import signal
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING

from tests.drills import clock
from tests.drills.go_cluster import SOURCE
from tests.drills.plan import PRODUCTS
from tests.drills.recording import record
from tests.drills.truth import FILE_NAME
from tests.support.rig.build import built_go
from tests.support.rig.servers import ServerError

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from pathlib import Path

    from tests.drills.plan import Plan

_ATTEMPTS = 3
_STAGGER_SECONDS = 4
"""Delay between the starts of the first recordings, because forming a cluster is their most expensive part."""
_MEMORY = "/dev/shm"
"""Where the servers keep their data: one disk for dozens of servers would be a fault of its own."""


def record_all(plans: Sequence[Plan], folder: Path, jobs: int) -> int:
    """Record the plans that the folder does not have yet. Returns the exit code: 1 if a recording is missing."""
    wanted = _ordered([plan for plan in plans if not (folder / plan.name / FILE_NAME).exists()], jobs)
    if any(plan.product.startswith("go-") for plan in wanted):
        built_go(SOURCE)
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: clock.cancelled.set())
    with _scratch_in_memory(), ThreadPoolExecutor(jobs) as threads:
        delays = [position * _STAGGER_SECONDS if position < jobs else 0 for position in range(len(wanted))]
        recorded = list(threads.map(partial(_record_with_retries, folder), wanted, delays))
    missing = [plan.name for plan, succeeded in zip(wanted, recorded, strict=True) if not succeeded]
    print(f"{len(plans) - len(missing)} of {len(plans)} recorded", *(f"; MISSING {name}" for name in missing), sep="")
    return 1 if missing else 0


def _ordered(plans: list[Plan], jobs: int) -> list[Plan]:
    """Start with a round of the most common product. The rest stay mixed, since concurrent LXD clusters cost most."""
    first = [plan for plan in plans if plan.product == PRODUCTS[0]][:jobs]
    return first + [plan for plan in plans if plan not in first]


@contextmanager
def _scratch_in_memory() -> Iterator[None]:
    with tempfile.TemporaryDirectory(prefix="drills-", dir=_MEMORY) as scratch:
        before, tempfile.tempdir = tempfile.tempdir, scratch
        try:
            yield
        finally:
            tempfile.tempdir = before


def _record_with_retries(folder: Path, plan: Plan, delay: float) -> bool:
    failures: list[str] = []
    clock.cancelled.wait(delay)
    while len(failures) < _ATTEMPTS and not clock.cancelled.is_set():
        begun, target = time.monotonic(), folder / plan.name
        target.mkdir(parents=True, exist_ok=True)
        try:
            truth = record(plan, target)
        except (OSError, ServerError, subprocess.SubprocessError, clock.CancelledError) as error:
            shutil.rmtree(target)
            failures.append(f"{type(error).__name__}: {error} {getattr(error, 'stderr', None) or ''}".strip())
            print(f"{plan.name}: attempt {len(failures)} failed: {failures[-1]}", flush=True)
        else:
            truth.failed_attempts = failures
            truth.save(target)
            print(f"{plan.name}: recorded in {time.monotonic() - begun:.0f} s", flush=True)
            return True
    return False
