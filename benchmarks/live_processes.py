"""Measure the overhead of `raft-dissect live --process` on a traced server and on other processes."""

from __future__ import annotations

import os
import subprocess
import tempfile
import time
import timeit
from contextlib import contextmanager
from statistics import quantiles
from typing import TYPE_CHECKING, NamedTuple

from live_load import Live

from tests.support.rig.build import built_go
from tests.support.rig.go_dqlite import GoCluster

if TYPE_CHECKING:
    from collections.abc import Iterator

    from readers import Ours

_MEMORY = "/dev/shm"
"""The servers keep their data in memory, because disk latency varies from minute to minute."""
_WARM_UP_SECONDS = 5
"""Warm-up before each run: `live` stores the first messages of a cluster, which is slower than later ones."""
_CALLS, _REPEATS, _ROUNDS = 100, 10_000, 5


class Work(NamedTuple):
    """A client's performance over some seconds."""

    rate: float
    """Statements a second."""
    median_ns: float
    late_ns: float
    """The 99th percentile."""
    share: float
    """CPU use of `live` meanwhile, as a share of one core."""


class Calls(NamedTuple):
    """Nanoseconds of a system call that does nothing, the fastest of many."""

    without: float
    beside: float
    """While another process is traced."""
    followed: float


def statements(form: Ours, pairs: int, seconds: int, rate: int) -> Iterator[tuple[Work, Work]]:
    """Write rows through the leader of three nodes, alternately without and with a `live` that traces it."""
    built_go("go_node.go")  # cached with the other programs
    with _in_memory(), GoCluster(traced=False) as cluster:
        cluster.start()
        leader = cluster.servers[cluster.wait_for_leader()]

        def work(live: Live | None = None) -> Work:
            leader.do(f"pace {rate} {_WARM_UP_SECONDS}")
            begun, cpu = time.monotonic(), live.cpu() if live else 0.0
            took = leader.do(f"pace {rate} {seconds}")["took_ns"]
            lasted, cpu = time.monotonic() - begun, live.cpu() - cpu if live else 0.0
            percentiles = quantiles(took, n=100)
            return Work(len(took) / lasted, percentiles[49], percentiles[98], cpu / lasted)

        def followed() -> Work:
            with _following(form, leader.pid) as live:
                return work(live)

        for number in range(pairs):
            if number % 2:  # alternate the order, so that a gradual slowdown affects both halves equally
                with_live = followed()
                yield work(), with_live
            else:
                yield work(), followed()


def calls(form: Ours) -> Calls:
    """Time a system call while no process, an idle process, or this one is traced."""
    rounds = []
    for _ in range(_ROUNDS):
        without = _fastest()
        with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as idle, _following(form, idle.pid):
            beside = _fastest()
        with _following(form, os.getpid()):
            rounds.append((without, beside, _fastest()))
    return Calls(*map(min, zip(*rounds, strict=True)))


def _fastest() -> float:
    return min(timeit.repeat(os.getppid, number=_CALLS, repeat=_REPEATS)) / _CALLS * 1e9


@contextmanager
def _following(form: Ours, process: int) -> Iterator[Live]:
    live = Live(form, [], "--process", str(process))
    try:
        yield live
        live.finish()
    finally:
        live.kill()


@contextmanager
def _in_memory() -> Iterator[None]:
    """Put temporary folders in memory."""
    before, tempfile.tempdir = tempfile.tempdir, _MEMORY
    try:
        yield
    finally:
        tempfile.tempdir = before
