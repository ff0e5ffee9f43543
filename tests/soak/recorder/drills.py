"""Run the recorder during drills on encrypted clusters. Each fault must give one bundle, whose first finding is that
of the whole capture, which `live --write` takes beside it. Requires root.

    python -m tests.soak.recorder.drills FOLDER [FAULT ...]
"""

from __future__ import annotations

import argparse
import json
import signal
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from raft_dissect import analyze
from tests.drills import clock, recording
from tests.drills.go_cluster import go_cluster
from tests.drills.lxd_cluster import lxd_cluster
from tests.drills.plan import SCENARIOS, draw
from tests.drills.scheduling import schedule
from tests.drills.situation import Situation
from tests.drills.situations import SITUATIONS
from tests.drills.watcher import Watcher
from tests.support.rig.network import EDGE
from tests.support.rig.recorder import PROGRAM, recorder, whole_bundles
from tests.support.rig.servers import ServerError

if TYPE_CHECKING:
    from collections.abc import Iterator
    from contextlib import ExitStack

    from tests.drills.truth import View

_FAULTS = (*(name for name in SCENARIOS if name != "none"), *(name for name, cls in SITUATIONS.items() if cls.naming))
_WHOLE = "whole.pcapng"
_ATTEMPTS = 2


class _RecordedDrill(recording._Drill):
    """A drill with one `live` and one recorder at the watched member, which write into its scratch folder."""

    def _watch(self, host: int, window: str, undo: ExitStack) -> None:
        if window != "whole":
            return
        cluster, clients = self._cluster, self._situation.reads_clients
        watcher = Watcher(cluster, host, "process+wire", self._scratch / _WHOLE, reads_clients=clients)
        undo.callback(watcher.kill)
        sources = ["--process", str(cluster.process(host)), "-i", EDGE, "--port", str(cluster.port)]
        options = ["--dir", str(self._scratch / "recorder"), "--user", "root", *sources, *["--clients"] * clients]
        command = [*cluster.network.command(host), *PROGRAM, "record", *options]
        self._recorder = undo.enter_context(recorder(command, self._scratch / "recorder.log"))
        schedule(self._recorder.pid)
        self._watchers.append((watcher, window, watcher.await_start()))

    def _stop_watchers(self) -> float:
        self._recorder.terminate()
        end = super()._stop_watchers()
        self._recorder.wait(120)
        return end

    def _wire_views(self, *_: object) -> Iterator[View]:
        for path in self._scratch.glob("all*.pcap"):
            path.unlink()
        yield from ()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path, help="gets one folder for each drill")
    parser.add_argument("faults", nargs="*", default=_FAULTS, metavar="FAULT", help="(default: all)")
    parser.add_argument("--seed", type=int, default=1, help="of the first drill (default: 1)")
    parser.add_argument("--jobs", type=int, default=3, help="drills at a time (default: 3)")
    options = parser.parse_args()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: clock.cancelled.set())
    tempfile.tempdir = "/dev/shm"  # one disk for all servers would be a fault of its own
    seeds = [options.seed + _FAULTS.index(fault) for fault in options.faults]
    with ThreadPoolExecutor(options.jobs) as threads:
        passed = sum(threads.map(partial(_drill, options.folder.absolute()), options.faults, seeds))
    print(f"{passed} of {len(seeds)} faults gave one bundle with the first finding of the whole capture")
    return int(passed < len(seeds))


def _drill(parent: Path, fault: str, seed: int) -> bool:
    products = SITUATIONS[fault].products if fault in SITUATIONS else ("go-tls",)
    plan = draw(seed, scenario=fault, product="go-tls" if "go-tls" in products else products[0])
    if plan.watched == "any" and "leader" in SITUATIONS.get(fault, Situation).watched:
        plan = replace(plan, watched="leader")  # a follower exchanges no Raft traffic with the other followers
    formed = go_cluster if plan.product.startswith("go-") else lxd_cluster
    for attempt in range(_ATTEMPTS):
        folder, situation = parent / f"{plan.name}.{attempt}", SITUATIONS.get(fault, Situation)(plan)
        folder.mkdir(parents=True)
        try:
            with formed(plan, situation) as cluster:
                _RecordedDrill(plan, cluster, situation, folder).run(folder)
        except (OSError, ServerError, subprocess.SubprocessError, clock.CancelledError) as error:
            print(f"{plan.name}: the drill failed: {error}", flush=True)
        else:
            return _judge(folder, is_planned=fault == "rolling")
    return False


def _judge(folder: Path, *, is_planned: bool) -> bool:
    """Findings are the same if their kind and their servers are; durations differ with the end of each capture.

    A planned restart needs no bundle if the whole capture has only notes.
    """
    firsts = [manifest["first_finding"] for manifest in whole_bundles(folder / "recorder")]
    # A restart is a warning while the server is down, and only a note afterwards.
    findings = [finding for finding in analyze(folder / _WHOLE).findings if firsts or finding.severity != "note"]
    expected = [(finding.kind, [str(server) for server in finding.servers]) for finding in findings[:1]]
    found = [first and (first["kind"], first["servers"]) for first in firsts]
    verdict = "FAILED" if found != expected else "ok" if found or is_planned else "NO FINDING"
    print(f"{folder.name}: {verdict}: capture {json.dumps(expected)}, bundles {json.dumps(found)}", flush=True)
    return verdict == "ok"


if __name__ == "__main__":
    sys.exit(main())
