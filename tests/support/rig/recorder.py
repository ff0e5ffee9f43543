"""A recorder process beside a real cluster, and checks of its directory."""

from __future__ import annotations

import gzip
import json
import subprocess
import sys
import tempfile
import threading
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING

from raft_dissect.capture import open_capture
from raft_dissect.values import CaptureProblem
from raft_dissect.values.batches import PacketBlock
from tests.support.drive.command import run
from tests.support.paths import ROOT
from tests.support.rig.go_dqlite import GoCluster
from tests.support.rig.private_proc import seeing_only
from tests.support.rig.servers import ServerError
from tests.support.rig.waiting import wait_for

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

PROGRAM = [sys.executable, "-I", "-m", "raft_dissect"]
"""The installed program. Without -I, the uncompiled checkout in the working directory would shadow it."""
_FILES = {"capture.pcapng.gz", "report.txt", "report.json", "report.html", "events.jsonl"}
_START_SECONDS = 120


@contextmanager
def encrypted_cluster(*options: str) -> Iterator[GoCluster]:
    """Three go-dqlite nodes with TLS. Their data is in memory and they have priority, so that they stay healthy."""
    before, tempfile.tempdir = tempfile.tempdir, "/dev/shm"
    with GoCluster(traced=False) as cluster:
        tempfile.tempdir = before
        cluster.start(*options)
        for server in cluster.servers.values():
            prioritize(server.pid)
        yield cluster


def prioritize(session: int) -> None:
    """Raise the weight of a session against the others."""
    with suppress(FileNotFoundError):
        Path(f"/proc/{session}/autogroup").write_text("-10")


def detecting(pid: int, folder: Path, *options: str) -> list[str]:
    """The command line of a recorder that finds its server by itself, and can see no other."""
    return [*seeing_only(pid), *PROGRAM, "record", "--dir", str(folder), *options]


@contextmanager
def recorder(command: Sequence[str], log: Path) -> Iterator[subprocess.Popen[bytes]]:
    """Start a recorder, and wait until it records. It is killed at the end unless it has exited."""
    with (
        log.open("wb") as output,
        subprocess.Popen(command, stdout=output, stderr=output, cwd=ROOT, start_new_session=True) as process,
    ):
        try:
            prioritize(process.pid)  # on a busy host it would drop packets, and leave its bundles pending
            wait_for("the recorder", lambda: process.poll() is not None or " into " in log.read_text(), _START_SECONDS)
            if process.poll() is not None:
                raise OSError(f"the recorder did not start: {log.read_text()}")
            yield process
        finally:
            process.kill()


def occupied(folder: Path) -> int:
    """Bytes on disk, as `du` counts them."""
    total = 0
    for path in (folder, *folder.rglob("*")):
        with suppress(FileNotFoundError):
            total += path.lstat().st_blocks * 512
    return total


def whole_bundles(folder: Path) -> list[dict]:
    """Return the manifests under `incidents/`. Raises an error unless every bundle is complete."""
    manifests = []
    for bundle in sorted((folder / "incidents").iterdir()):
        manifest = json.loads((bundle / "manifest.json").read_bytes())
        sizes = {path.name: path.stat().st_size for path in bundle.iterdir() if path.name != "manifest.json"}
        assert sizes == manifest["files"], bundle
        assert sizes.keys() >= _FILES, bundle
        assert gzip.decompress((bundle / "capture.pcapng.gz").read_bytes()), bundle
        assert json.loads((bundle / "report.json").read_bytes()), bundle
        assert (bundle / "report.html").read_text().rstrip().endswith("</html>"), bundle
        manifests.append(manifest)
    return manifests


def dumped_packets(folder: Path) -> int:
    """Run `record dump`, and return the number of packets in its files. Raises an error if one is damaged."""
    with tempfile.TemporaryDirectory() as scratch:
        dumped = run("record", "dump", "--dir", str(folder), "--output", f"{scratch}/dump.pcapng")
        assert (dumped.code, dumped.err) == (0, ""), dumped
        packets = 0
        for file in Path(scratch).iterdir():
            with open_capture([str(file)]) as capture:
                for item in capture.blocks():
                    assert not isinstance(item, CaptureProblem) or item.kind == "dropped", item
                    packets += len(item) if isinstance(item, PacketBlock) else 0
        return packets


@contextmanager
def writing(cluster: GoCluster, size: int, pause: float) -> Iterator[None]:
    """Keep overwriting a row with random bytes, at the given size and interval."""
    leader, done = cluster.servers[cluster.wait_for_leader()], threading.Event()

    def write() -> None:
        while not done.wait(pause):
            with suppress(ServerError):
                leader.do(f"sql REPLACE INTO test (rowid, value) VALUES (1, randomblob({size}))")

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()
