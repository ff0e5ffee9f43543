"""Run one check on many captures: in this process, in a process pool, or on a Dask cluster.

Each function yields a capture's index together with its result, in order of completion. A capture is never split,
because the audit rules need its whole history.
"""

from __future__ import annotations

import os
import signal
import sys
from collections import deque
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

from raft_dissect.capture import UnavailableError
from raft_dissect.checks.rows import Checked, Problem
from raft_dissect.util.installation import install_command

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterator, Sequence
    from concurrent.futures import Future, ProcessPoolExecutor

    Check = Callable[[str], Checked]
    Results = Generator[tuple[int, Checked]]

_KILLED = Checked(problem=Problem("internal", "its worker process died repeatedly; it may have run out of memory"))
_CONNECT_SECONDS = 10


def in_loop(check: Check, paths: Sequence[str]) -> Results:
    yield from enumerate(map(check, paths))


def in_pool(check: Check, paths: Sequence[str], jobs: int) -> Results:
    """Run the check in a process pool. If a worker dies, retry each interrupted capture alone to find the cause."""
    waiting = deque(range(len(paths)))
    while waiting:
        for interrupted in (yield from _until_broken(check, paths, waiting, jobs)):
            if (yield from _until_broken(check, paths, deque([interrupted]), 1)):
                yield interrupted, _KILLED


def _until_broken(
    check: Check, paths: Sequence[str], waiting: deque[int], jobs: int
) -> Generator[tuple[int, Checked], None, list[int]]:
    """Check the captures in `waiting` until none remain or a worker dies. Return the interrupted captures."""
    from concurrent.futures import FIRST_COMPLETED, BrokenExecutor, wait  # imported lazily: `in_loop` does not need it

    running: dict[Future[Checked], int] = {}
    with _pool(min(jobs, len(waiting))) as pool:
        try:
            while waiting or running:
                while waiting and len(running) < 2 * jobs:
                    running[pool.submit(check, paths[waiting[0]])] = waiting[0]
                    waiting.popleft()
                for future in wait(running, return_when=FIRST_COMPLETED).done:
                    yield running[future], future.result()
                    del running[future]
        except BrokenExecutor:
            pass
    return sorted(running.values())


@contextmanager
def _pool(jobs: int) -> Iterator[ProcessPoolExecutor]:
    import multiprocessing  # imported lazily: `in_loop` does not need it
    from concurrent.futures import ProcessPoolExecutor

    # A forked worker needs no imports, and inherits the zipapp's module loader. No other thread is running yet.
    context = multiprocessing.get_context("fork" if sys.platform == "linux" else "spawn")
    with ProcessPoolExecutor(jobs, context, initializer=_prepare_worker) as pool:
        try:
            yield pool
        except BaseException:  # such as Ctrl-C: do not wait for large captures
            for worker in multiprocessing.active_children():
                worker.terminate()
            raise


def _prepare_worker() -> None:
    """Let the main process handle Ctrl-C, and make the worker exit if the main process is killed."""
    from multiprocessing import parent_process  # imported lazily: `in_loop` does not need it
    from threading import Thread

    def exit_with_parent() -> None:
        if (parent := parent_process()) is not None:
            parent.join()
            os._exit(1)

    signal.signal(signal.SIGINT, signal.SIG_IGN)
    Thread(target=exit_with_parent, daemon=True).start()


def on_dask(check: Check, paths: Sequence[str], address: str) -> Results:
    """Run the check on a Dask cluster, whose scheduler retries the tasks of dead workers.

    Raises UnavailableError if the cluster fails. Disables logging permanently, because Dask logs a traceback for each
    failed connection, even while the process exits.
    """
    try:
        from distributed import Client  # an optional package
    except ImportError as error:
        raise UnavailableError("--scheduler", f"requires Dask: {install_command('distributed>=2027.1')}") from error
    import logging

    logging.disable()
    try:
        client = Client(address, timeout=_CONNECT_SECONDS, set_as_default=False)
    except (OSError, ValueError) as error:
        raise UnavailableError(address, f"cannot connect to a Dask scheduler: {error}") from error
    try:
        with client:
            yield from _dask_results(client, check, paths)
    except Exception as error:  # `check` never raises, so the cluster failed
        advice = "Check that the scheduler runs, and that it and all workers have this release of raft_dissect."
        raise UnavailableError(address, f"the Dask cluster failed ({type(error).__name__})", (advice,)) from error


def _dask_results(client: Any, check: Check, paths: Sequence[str]) -> Results:
    from distributed import KilledWorker, as_completed  # an optional package

    futures = client.map(check, list(paths), key="raft-dissect", pure=False)
    positions = {future.key: position for position, future in enumerate(futures)}
    for future in as_completed(futures, loop=client.loop):
        try:
            checked = future.result()
        except KilledWorker:
            checked = _KILLED
        yield positions[future.key], checked
