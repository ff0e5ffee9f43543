"""Kill the recorder with SIGKILL at random moments, and check its directory after each. Requires root.

    python -m tests.soak.recorder.crashes --kills 100

It records a busy cluster with --content into 8 MiB, so the ring turns within seconds. A follower is down, so each run
that lasts long enough opens an incident. A third of the runs first get SIGTERM, and die while they write its reports.
"""

from __future__ import annotations

import argparse
import json
import random
import signal
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.support.paths import ROOT
from tests.support.rig import recorder

_MAX_SIZE, _MAX_INCIDENTS = 8 << 20, 3


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--kills", type=int, default=100, help="(default: 100)")
    parser.add_argument("--seed", type=int, default=1, help="(default: 1)")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the cluster is removed
    chance, states, largest, bundles = random.Random(options.seed), Counter[str](), 0, set()
    with recorder.encrypted_cluster() as cluster, TemporaryDirectory() as name, recorder.writing(cluster, 40_000, 0.2):
        folder, leader = Path(name), cluster.wait_for_leader()
        cluster.kill(leader % 3 + 1)
        limits = f"--max-size={_MAX_SIZE}", f"--max-incidents={_MAX_INCIDENTS}"
        command = recorder.detecting(cluster.servers[leader].pid, folder, "--content", *limits)
        subprocess.run([*command, "--for=3"], check=True, cwd=ROOT)
        for _ in range(options.kills):
            _forget_repeats(folder)
            _run_and_kill(command, chance)
            largest = max(largest, recorder.occupied(folder))
            manifests = recorder.whole_bundles(folder)
            assert largest <= _MAX_SIZE, largest
            assert len(manifests) <= _MAX_INCIDENTS
            assert recorder.dumped_packets(folder)
            bundles.update((manifest["end"], manifest["closed_by"]) for manifest in manifests)
            states[_state(folder)] += 1
    print(f"{options.kills} kills: {dict(states)}; at most {largest:,} of {_MAX_SIZE:,} bytes; every dump was readable")
    print(f"{len(bundles)} bundles, all whole, closed by {dict(Counter(reason for _, reason in bundles))}")
    return int(not bundles)


def _run_and_kill(command: list[str], chance: random.Random) -> None:
    with subprocess.Popen(command, cwd=ROOT, stderr=subprocess.PIPE, start_new_session=True) as process:
        recorder.prioritize(process.pid)  # or it could still be starting when SIGTERM comes
        if chance.random() < 1 / 3:
            time.sleep(chance.uniform(6, 8))
            process.terminate()
            time.sleep(chance.uniform(0.1, 0.8))
        else:
            time.sleep(chance.uniform(0, chance.choice((2, 9))))
        process.kill()
        log = process.communicate()[1]
    assert process.returncode in (0, -signal.SIGKILL), log
    assert b"stays pending" not in log, log


def _forget_repeats(folder: Path) -> None:
    """Backdate the bundles, or else the lasting fault would be folded into them."""
    for path in folder.glob("*/[0-9]*/manifest.json"):
        path.write_text(json.dumps({**json.loads(path.read_bytes()), "opened": "2000-01-01T00:00:00Z"}))


def _state(folder: Path) -> str:
    """What the kill interrupted."""
    if any(folder.glob("pending/*/report.*")):
        return "reports being written"
    return "bundle pending" if any(folder.glob("pending/*")) else "only the ring"


if __name__ == "__main__":
    sys.exit(main())
