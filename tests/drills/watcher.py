"""Record one member with the `live --process` of this checkout."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING

from tests.drills import clock
from tests.support.rig.network import EDGE

if TYPE_CHECKING:
    from tests.drills.cluster import Cluster

_CHECKOUT = Path(__file__).parents[2]
_START_SECONDS = 60
_STOP_SECONDS = 60


class Watcher:
    """A `live` process that writes a capture. `source` is `process`, or `process+wire` to add the interface."""

    def __init__(self, cluster: Cluster, host: int, source: str, path: Path, *, reads_clients: bool) -> None:
        self.source = source
        self.path = path
        self._errors = path.with_suffix(".log")
        arguments = ["--process", str(cluster.process(host)), "--write", str(path), "--user", "root"]
        if reads_clients:
            arguments.append("--clients")
        if source == "process+wire":
            arguments += ["-i", EDGE, "--port", str(cluster.port)]
        command = [sys.executable, "-m", "raft_dissect", "live", "--ring-size", "8M", *arguments]
        with self._errors.open("wb") as errors:
            self._process = subprocess.Popen(
                [*cluster.network.command(host), *command],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=errors,
                env=environment(),
                start_new_session=True,
            )

    def await_start(self) -> float:
        """Wait until it captures, and return that time."""
        clock.require("live starts", self._has_started, _START_SECONDS)
        return time.time()

    def interrupt(self) -> None:
        self._process.terminate()

    def finish(self) -> None:
        """Wait until the capture is complete. Raises OSError if `live` failed."""
        if self._process.wait(_STOP_SECONDS) != 0:
            raise OSError(f"live exited with code {self._process.returncode}: {self._errors.read_text()[-2000:]}")

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()

    def _has_started(self) -> bool:
        has_exited = self._process.poll() is not None
        has_started = "capturing on" in self._errors.read_text()
        if has_exited and not has_started:
            raise OSError(f"live did not start: {self._errors.read_text()[-2000:]}")
        return has_started


def environment() -> dict[str, str]:
    """Bytecode is cached in any case: compiling it at each start would take most of the CPU time of a recording."""
    inherited = {name: value for name, value in os.environ.items() if name != "PYTHONDONTWRITEBYTECODE"}
    cache = str(Path(tempfile.gettempdir(), "bytecode"))
    return {**inherited, "PYTHONPATH": str(_CHECKOUT), "PYTHONPYCACHEPREFIX": cache}
