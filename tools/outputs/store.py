"""The cache of outputs: one folder for each build of the package, and one file for each capture and command."""

from __future__ import annotations

import hashlib
import json
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

ROOT = Path(__file__).resolve().parents[2]
COMMANDS = ("report", "health", "events", "audit")
_CAPTURE_SUFFIXES = {".pcap", ".pcapng"}
_CODE_SUFFIXES = {".py", ".so"}


class Case(NamedTuple):
    """One command on one capture. A relative path starts at the root of the checkout."""

    command: str
    capture: Path

    def file_name(self) -> str:
        """A name that changes with the capture's path and content, since the output depends on both."""
        digest = hashlib.sha256(bytes(self.capture) + (ROOT / self.capture).read_bytes()).hexdigest()
        return f"{self.capture.name}.{digest[:12]}.{self.command}.json"


class Build(NamedTuple):
    """An interpreter, and the folder that contains the `raft_dissect` package to run with it."""

    python: str
    folder: Path

    def fingerprint(self) -> str:
        """A hash of the package's code, so that uncommitted changes share their outputs with the later commit."""
        digest = hashlib.sha256()
        for path in sorted((self.folder / "raft_dissect").rglob("*")):
            if path.suffix in _CODE_SUFFIXES:
                digest.update(bytes(path.relative_to(self.folder)) + path.read_bytes())
        return digest.hexdigest()[:16]


def captures_in(folder: Path) -> list[Path]:
    """The capture files below a folder, compressed or not."""
    found = (path for path in (ROOT / folder).rglob("*") if _CAPTURE_SUFFIXES & set(path.suffixes))
    return sorted(folder / path.relative_to(ROOT / folder) for path in found)


@contextmanager
def build_of(name: str) -> Iterator[Build]:
    """The build that a name stands for: `.` for the working tree, an interpreter's installation, or a commit.

    Raises CalledProcessError if the name is none of these.
    """
    if name == ".":
        yield Build(sys.executable, ROOT)
    elif Path(name).is_file():
        script = "import raft_dissect; print(raft_dissect.__path__[0])"
        package = subprocess.check_output([name, "-I", "-c", script], text=True)
        yield Build(os.path.abspath(name), Path(package.strip()).parent)
    else:
        archive = subprocess.check_output(["git", "archive", name, "raft_dissect"], cwd=ROOT)
        with TemporaryDirectory() as folder:
            subprocess.run(["tar", "-x", "-C", folder], input=archive, check=True)
            yield Build(sys.executable, Path(folder))


def store(build: Build, cases: Sequence[Case], cache: Path, jobs: int) -> dict[Case, Path]:
    """Run the cases that the cache lacks, and return the file of each. Raises CalledProcessError if a worker fails."""
    folder = cache / build.fingerprint()
    folder.mkdir(parents=True, exist_ok=True)
    files = {case: folder / case.file_name() for case in cases}
    work = [
        ([case.command, "--json", str(case.capture)], str(file)) for case, file in files.items() if not file.exists()
    ]
    with ThreadPoolExecutor(jobs) as workers:
        list(workers.map(lambda share: _work(build, share), (work[job::jobs] for job in range(min(jobs, len(work))))))
    return files


def _work(build: Build, work: list[tuple[list[str], str]]) -> None:
    environment = {**os.environ, "PYTHONPATH": str(build.folder), "TZ": "UTC", "COLUMNS": "100"}
    command = [build.python, str(Path(__file__).with_name("worker.py"))]
    subprocess.run(command, input=json.dumps(work), text=True, cwd=ROOT, env=environment, check=True)
