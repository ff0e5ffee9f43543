"""The requirements of real clusters on the test machine."""

from __future__ import annotations

import shutil
import subprocess
import sys
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable

PROGRAMS = ("ip", "tcpdump", "gcc", "pkg-config")
LIBRARIES = ("raft", "libuv", "dqlite")
DEBIAN_PACKAGES = ("gcc", "libc6-dev", "pkg-config", "iproute2", "iptables", "tcpdump")
"""The packages with the programs. `LIBRARY_PACKAGES` has those with the libraries."""
LIBRARY_PACKAGES = ("libraft-dev", "libuv1-dev", "libdqlite-dev")
GO_PACKAGES = ("golang-go", "golang-github-canonical-go-dqlite-dev")
_GO_DQLITE = Path("/usr/share/gocode/src/github.com/canonical/go-dqlite/app")


@cache
def missing() -> str:
    """Why no cluster can run here, in one line; empty when one can."""
    if sys.platform != "linux":
        return "real clusters need Linux's network namespaces"
    programs = [name for name in PROGRAMS if shutil.which(name) is None]
    if programs:
        return f"not installed: {', '.join(programs)}"
    libraries = [name for name in LIBRARIES if not _has_library(name)]
    if libraries:
        return f"pkg-config does not know: {', '.join(libraries)} (Debian: {' '.join(LIBRARY_PACKAGES)})"
    if not may_make_namespaces():
        return "making network namespaces is not permitted here (it takes root, or CAP_SYS_ADMIN and CAP_NET_ADMIN)"
    return ""


@cache
def missing_for_go() -> str:
    """Why no cluster of go-dqlite can run here; empty when one can."""
    if shutil.which("go") is None or not _GO_DQLITE.exists():
        return f"not installed: go-dqlite (Debian: {' '.join(GO_PACKAGES)})"
    return missing()


@cache
def has_iptables() -> bool:
    """Whether iptables can drop packets. Not every kernel with namespaces supports that."""
    return shutil.which("iptables") is not None and _runs(
        ["unshare", "--net", "iptables", "-A", "INPUT", "-s", "192.0.2.1", "-j", "DROP"]
    )


def _has_library(name: str) -> bool:
    return _runs(["pkg-config", "--exists", name])


def _runs(command: Iterable[str]) -> bool:
    return subprocess.run(list(command), capture_output=True, check=False).returncode == 0


def may_make_namespaces() -> bool:
    return _runs(["unshare", "--net", "--mount", "ip", "link", "add", "type", "bridge"])
