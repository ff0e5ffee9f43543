"""Run the live `health` of this checkout at a member, as an operator does who logs in after the trouble began."""

from __future__ import annotations

import subprocess
import sys
import time
from typing import TYPE_CHECKING

from tests.drills.truth import View
from tests.drills.watcher import environment
from tests.support.rig.private_proc import seeing_only

if TYPE_CHECKING:
    from pathlib import Path

    from tests.drills.cluster import Cluster

_TIMEOUT_SECONDS = 120
_STATE_CODES = (0, 10, 11, 12)


def check_health(cluster: Cluster, host: int, source: str, scratch: Path) -> View:
    """`source` is `health`, or `probe` to add `--probe`. Raises OSError if the command gives no state."""
    path, pid = scratch / f"at{host}.{source}.late.pcapng", cluster.process(host)
    arguments = ["health", "--quiet", "--write", str(path), "--user", "root", *["--probe"] * (source == "probe")]
    if pid is None:  # a product's usual directory would be found without this
        arguments += ["--data-dir", str(cluster.data(host))]
    command = [*cluster.network.command(host), *seeing_only(*filter(None, [pid])), sys.executable, "-m", "raft_dissect"]
    begin = time.time()
    done = subprocess.run(
        [*command, *arguments],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        env=environment(),
        timeout=_TIMEOUT_SECONDS,
        start_new_session=True,
        check=False,
    )
    if done.returncode not in _STATE_CODES:
        raise OSError(f"health exited with code {done.returncode}: {done.stderr[-2000:]}")
    file, printed = f"{path.name}.gz", done.stdout.strip()
    return View(member=host, source=source, window="late", file=file, begin=begin, end=time.time(), printed=printed)
