"""A go-dqlite cluster of one server in an empty network namespace, to see what it does with a data directory."""

from __future__ import annotations

import os
import re
import subprocess
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, NamedTuple

from tests.support.rig.build import built_go
from tests.support.rig.servers import Server
from tests.support.rig.waiting import wait_for

if TYPE_CHECKING:
    from collections.abc import Iterator

_LOADED = re.compile(r"current_term: ?(\d+) voted_for: ?\d+ start_index: ?(\d+) n_entries: ?(\d+)")
_HANG_CPU_SECONDS = 2


class Started(NamedTuple):
    """The outcome of a start, and the state that the server's own trace reports."""

    outcome: str
    term: int | None = None
    last_index: int | None = None


def _command(folder: Path, libraries: str, *options: str) -> list[str]:
    """`libraries` is a folder with another libdqlite, or empty."""
    isolated = ["unshare", "--net", "sh", "-ec", 'ip link set lo up; exec "$@"', "-"]
    program = ["env", f"LD_LIBRARY_PATH={libraries}", "LIBRAFT_TRACE=1", "LIBDQLITE_TRACE=1", built_go("go_node.go")]
    return [*isolated, *map(str, program), *options, str(folder), "-", "127.0.0.1:9000"]


@contextmanager
def running(folder: Path, snapshots: int, libraries: str = "") -> Iterator[Server]:
    """Run the server on `folder/data`, with a snapshot after so many entries, and kill it at the end."""
    server = Server(_command(folder, libraries, "-snapshots", str(snapshots)), folder)
    (folder / "data").mkdir(parents=True, exist_ok=True)
    try:
        server.start()
        yield server
    finally:
        server.kill()


def copy(data: Path, target: Path) -> Path:
    subprocess.run(["cp", "-a", "--sparse=always", data, target], check=True)
    return target


def start_on_copy(data: Path, libraries: str = "") -> Started:
    with TemporaryDirectory() as scratch:
        folder = Path(scratch)
        copy(data, folder / "data")
        with (
            (folder / "output").open("wb") as output,
            subprocess.Popen(_command(folder, libraries), stdin=subprocess.PIPE, stderr=output) as process,
        ):
            try:
                outcome = wait_for("the outcome of a start", lambda: _outcome(process, folder))
            finally:
                process.kill()
        if outcome != "starts":
            return Started(outcome)
        term, first, count = map(int, _LOADED.search((folder / "output").read_text(errors="replace")).groups())
        return Started(outcome, term, first + count - 1)


def _outcome(process: subprocess.Popen[bytes], folder: Path) -> str | None:
    has_exited = process.poll() is not None
    if (folder / "log").exists():  # go_node.go creates it as soon as the server has started
        return "starts"
    if has_exited:
        return "fails"
    ticks = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    return "hangs" if sum(map(int, ticks)) > _HANG_CPU_SECONDS * os.sysconf("SC_CLK_TCK") else None
