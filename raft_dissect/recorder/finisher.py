"""Finishes pending bundles one at a time in a child process, so the recorder neither blocks nor grows in memory."""

from __future__ import annotations

import ctypes
import errno
import gc
import os
import signal
import time
import warnings
from collections import deque
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple, NoReturn

from raft_dissect.recorder.bundles import bundles_in, remove_reports
from raft_dissect.recorder.manifest import CAPTURE, has_later_format
from raft_dissect.recorder.reports import finish_bundle

if TYPE_CHECKING:
    from collections.abc import Callable
    from datetime import tzinfo
    from pathlib import Path

    from raft_dissect.recorder.bundles import Bundles

_PR_SET_PDEATHSIG = 1
_NO_ROOM, _FAILED, _LOST = 1, 2, 3
_RETRY_SECONDS = 60.0
"""Retry delay after running out of disk space; it doubles each time. Other failures are retried at the next start."""
_QUICK_SIZE = 1 << 20
"""Size in bytes of a capture whose reports take a second or two of CPU time."""
_EXIT_SECONDS = 20.0


class _Job(NamedTuple):
    name: str
    pid: int


class Finisher:
    """Finishes bundles in a child process. Call `poll` regularly.

    The child is forked rather than executed, because the program's file may be unreadable without root.
    """

    def __init__(
        self, bundles: Bundles, room: int, zone: tzinfo, log: Callable[[str], object], published: Callable[[Path], None]
    ) -> None:
        """`room` bounds the reports of one bundle, in bytes. Bundles that earlier runs left pending are queued."""
        self._bundles, self._room, self._zone = bundles, room, zone
        self._log, self._published = log, published
        self._queue = deque(bundle.name for bundle in bundles_in(bundles.directory.pending))
        self._job: _Job | None = None
        self._postponed: list[str] = []
        self._retry_at, self._retry_seconds = 0.0, _RETRY_SECONDS

    def add(self, name: str) -> None:
        self._queue.append(name)

    def poll(self) -> None:
        """Publish a finished bundle, and start on the next one."""
        if self._job is not None:
            pid, status = os.waitpid(self._job.pid, os.WNOHANG)
            if not pid:
                return
            name, self._job = self._job.name, None
            self._finished(name, os.waitstatus_to_exitcode(status))
        if self._postponed and time.monotonic() >= self._retry_at:
            self._queue.extend(self._postponed)
            self._postponed.clear()
        while self._queue and self._job is None:
            self._start(self._queue.popleft())

    def close(self, *, waits: bool) -> None:
        """Finish small bundles if `waits` is set. Larger bundles stay pending, so that the recorder exits on time."""
        deadline = time.monotonic() + _EXIT_SECONDS if waits else 0
        self._queue = deque(name for name in self._queue if waits and self._is_quick(name))
        self._postponed.clear()
        try:
            self.poll()
            while self._job is not None and self._is_quick(self._job.name) and time.monotonic() < deadline:
                time.sleep(0.02)
                self.poll()
        finally:
            if self._job is not None:
                os.kill(self._job.pid, signal.SIGKILL)
                os.waitpid(self._job.pid, 0)
                self._discard_reports(self._job.name)
                self._job = None
        with suppress(OSError):
            for bundle in bundles_in(self._bundles.directory.pending):
                self._log(f"{bundle} has its capture, and gets its reports at the next start")

    def _is_quick(self, name: str) -> bool:
        with suppress(OSError):
            return (self._bundles.path(name) / CAPTURE).stat().st_size <= _QUICK_SIZE
        return True

    def _start(self, name: str) -> None:
        bundle, parent = self._bundles.directory.pending / name, os.getpid()
        if not os.path.exists(bundle) or has_later_format(bundle):
            return  # it was deleted to free space, or is left to the release that wrote it
        try:
            room = min(self._room, self._bundles.directory.space().usable)
            with warnings.catch_warnings():
                warnings.simplefilter("ignore", DeprecationWarning)  # the child uses no lock of the other threads
                pid = os.fork()
        except OSError as error:
            self._postpone(name, str(error.strerror))
            return
        if not pid:
            _child(bundle, parent, room, self._zone)
        self._job = _Job(name, pid)
        self._bundles.in_use.add(name)

    def _finished(self, name: str, code: int) -> None:
        if code:
            self._discard_reports(name)
        if code == _LOST or not self._bundles.exists(name):
            with suppress(OSError):
                self._bundles.remove(name)
            self._log(f"incident {name} is lost: its capture is empty or was removed")
        elif code == _NO_ROOM:
            self._postpone(name, "no room for its reports")
        elif code:
            self._log(f"{self._bundles.path(name)} stays pending: its reports failed; try `raft-dissect report` on it")
        else:
            try:
                self._published(self._bundles.publish(name))
                self._retry_seconds = _RETRY_SECONDS
            except OSError as error:
                self._discard_reports(name)
                self._postpone(name, str(error.strerror))
        self._bundles.in_use.discard(name)

    def _discard_reports(self, name: str) -> None:
        with suppress(OSError):
            remove_reports(self._bundles.directory.pending / name)

    def _postpone(self, name: str, reason: str) -> None:
        self._log(f"{self._bundles.path(name)} stays pending: {reason}")
        if not self._postponed:
            self._retry_at = time.monotonic() + self._retry_seconds
            self._retry_seconds *= 2
        self._postponed.append(name)


def _child(bundle: Path, parent: int, room: int, zone: tzinfo) -> NoReturn:
    """Run the child process. It holds neither the lock nor the capture's descriptors, and dies with the recorder."""
    code = _FAILED
    try:
        gc.freeze()  # a collection would copy every inherited page
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, signal.SIG_IGN)  # signals reach the whole process group; the parent handles them
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
        os.closerange(3, os.sysconf("SC_OPEN_MAX"))
        if os.getppid() == parent:
            code = 0 if finish_bundle(bundle, room, zone) else _LOST
    except OSError as error:
        code = _NO_ROOM if error.errno in (errno.ENOSPC, errno.EDQUOT) else _FAILED
    finally:
        os._exit(code)
