"""Compile the servers of the clusters, once for each version of their sources."""

from __future__ import annotations

import hashlib
import os
import subprocess
import tempfile
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

HERE = Path(__file__).parent
FLAGS = ("-std=gnu11", "-D_GNU_SOURCE", "-O2", "-g", "-Wall", "-Wextra")
GO_ENVIRONMENT = ("GO111MODULE=off", "GOPATH=/usr/share/gocode", "CGO_LDFLAGS_ALLOW=-Wl,-z,now")
"""Settings for building against Debian's Go packages."""


class BuildError(Exception):
    """A server that could not be compiled."""


@cache
def built(source: str, *libraries: str) -> Path:
    """Build a C file of this folder against pkg-config libraries, and return the program.

    Raises BuildError with the compiler's output.
    """
    headers = [path.read_bytes() for path in sorted(HERE.glob("*.h"))]
    libraries_flags = _output("pkg-config", "--cflags", "--libs", *libraries).split()
    versions = _output("pkg-config", "--modversion", *libraries)
    compiler = ["gcc", *FLAGS, "-o"]
    return _program(source, compiler, libraries_flags, headers, versions)


@cache
def built_go(source: str) -> Path:
    """Build a Go file of this folder against Debian's packages, and return the program. Raises BuildError."""
    return _program(source, ["env", *GO_ENVIRONMENT, "go", "build", "-o"], [], _output("go", "version"))


def built_dqlite_shell() -> Path:
    """Build go-dqlite's `dqlite` command from Debian's source package, and return the program. Raises BuildError."""
    return built_go("/usr/share/gocode/src/github.com/canonical/go-dqlite/cmd/dqlite/dqlite.go")


def _program(source: str, compiler: Sequence[str], libraries: Sequence[str], *versions: object) -> Path:
    """Compile a file, unless it is cached for the same versions of all its dependencies."""
    key = hashlib.sha256(repr(((HERE / source).read_bytes(), compiler, libraries, versions)).encode()).hexdigest()[:16]
    program = _folder() / f"{Path(source).stem}-{key}"
    if not program.exists():
        # Build under a temporary name, because another process may be building the same program.
        with tempfile.TemporaryDirectory(dir=program.parent) as folder:
            made = Path(folder) / "program"
            _output(*compiler, str(made), str(HERE / source), *libraries)
            made.replace(program)
    return program


def _folder() -> Path:
    """The cache folder for programs. It must belong to this user, since they are executed."""
    folder = Path(tempfile.gettempdir()) / f"raft_dissect-clusters-{os.getuid()}"
    folder.mkdir(mode=0o700, exist_ok=True)
    status = folder.lstat()
    if status.st_uid != os.getuid() or status.st_mode & 0o022:
        raise BuildError(f"{folder} belongs to another user, or is writable by others")
    return folder


def _output(*command: str) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise BuildError(f"{' '.join(command)}:\n{done.stderr}")
    return done.stdout
