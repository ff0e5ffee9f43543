"""Record onto a tmpfs that is smaller than --max-size, then fill it, then free it again. Requires root.

python -m tests.soak.recorder.full_disk
"""

from __future__ import annotations

import shutil
import signal
import sys
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.support.rig import recorder, storage
from tests.support.rig.waiting import wait_for


def main() -> int:
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the cluster is removed
    with ExitStack() as stack:
        cluster = stack.enter_context(recorder.encrypted_cluster())
        scratch = Path(stack.enter_context(TemporaryDirectory()))
        disk, log, leader = scratch / "disk", scratch / "log", cluster.wait_for_leader()
        scratch.chmod(0o755)
        disk.mkdir()
        stack.enter_context(storage.small_disk(disk, "tmpfs"))
        folder, follower = disk / "recorder", leader % 3 + 1
        command = recorder.detecting(cluster.servers[leader].pid, folder, "--content")
        process = stack.enter_context(recorder.recorder(command, log))
        stack.callback(lambda: print(log.read_text(), end=""))

        def logged(text: str) -> None:
            wait_for(text, lambda: text in log.read_text(), 120)

        with recorder.writing(cluster, 100_000, 0.1):
            free = min(_free_after_a_moment(disk) for _ in range(400))
            wait_for("the ring to turn", lambda: not any(folder.glob("ring/0000000001-*")), 300)
            free = min(free, *(_free_after_a_moment(disk) for _ in range(50)))
        print(f"alone: at least {free:,} of {shutil.disk_usage(disk).total:,} bytes stayed free")
        assert free >= shutil.disk_usage(disk).total // 20
        cluster.kill(follower)
        logged("raft-dissect: incident 2")
        _fill(disk / "filler")
        logged("recording paused")
        cluster.servers[follower].start()
        logged("stays pending")
        print(
            f"full: {len(recorder.whole_bundles(folder))} bundles, dump of {recorder.dumped_packets(folder):,} packets"
        )
        (disk / "filler").unlink()
        logged("recording resumed")
        logged("wrote")
        process.terminate()
        assert process.wait(60) == 0
        print(
            f"freed: {len(recorder.whole_bundles(folder))} bundles, dump of {recorder.dumped_packets(folder):,} packets"
        )
    return 0


def _free_after_a_moment(disk: Path) -> int:
    time.sleep(0.1)
    return shutil.disk_usage(disk).free


def _fill(path: Path) -> None:
    with path.open("wb", buffering=0) as file, suppress(OSError):
        while True:
            file.write(bytes(4096))


if __name__ == "__main__":
    sys.exit(main())
