"""Builds the errors for hosts on which processes cannot be traced, and suggests alternatives."""

from __future__ import annotations

import errno
import os
import platform
import shlex
import sys
from pathlib import Path

from raft_dissect.capture.errors import UnavailableError
from raft_dissect.capture.processes.bpf import CALLS, MissingFeatureError

_HOST = "pid:[4026531836]"
"""The identity of the initial PID namespace, outside all containers."""
_LOCKDOWN = Path("/sys/kernel/security/lockdown")
_INSTEAD = (
    "alternatively, record packets with `live -i IFACE --write FILE`, and `raft-dissect report` estimates the leader"
)


class ProcessesUnavailableError(UnavailableError):
    """Processes cannot be traced here, although packets may still be captured."""

    def __init__(self, name: str, reason: str, *advice: str) -> None:
        super().__init__(name, f"{reason}; {_INSTEAD}", advice)
        self.reason = reason


def check_system(name: str) -> None:
    """Raise UnavailableError if this system cannot trace processes, regardless of permissions.

    The kernel version is not checked, because distributions backport BPF features. Missing features are detected when
    the program is loaded.
    """
    if not sys.platform.startswith("linux"):
        raise ProcessesUnavailableError(name, "--process requires Linux")
    if platform.machine() not in CALLS:
        problem = f"--process requires x86-64 or arm64, but this is {platform.machine()}"
        raise ProcessesUnavailableError(name, problem)
    if os.readlink("/proc/self/ns/pid") != _HOST:
        raise ProcessesUnavailableError(name, "--process must run on the host, not in a container")


def refused(name: str, error: OSError) -> UnavailableError:
    """Convert an OSError from the kernel into an error for the user."""
    if _LOCKDOWN.exists() and "[confidentiality]" in _LOCKDOWN.read_text():
        return ProcessesUnavailableError(name, "kernel lockdown (confidentiality) forbids tracing processes")
    if isinstance(error, MissingFeatureError):
        return ProcessesUnavailableError(name, f"this kernel ({platform.release()}) lacks {error.feature}")
    if error.errno not in (errno.EPERM, errno.EACCES):
        return ProcessesUnavailableError(name, f"this kernel cannot trace processes: {error.strerror}")
    needed = "CAP_BPF, CAP_PERFMON and CAP_SYS_PTRACE"
    if os.geteuid() == 0:
        return ProcessesUnavailableError(name, f"no permission to trace processes: root lacks one of {needed} here")
    command = shlex.join(["sudo", sys.executable or "python3", *sys.orig_argv[1:]])
    advice = f"run it as root, which is dropped once tracing has started: {command}"
    return ProcessesUnavailableError(name, f"no permission to trace processes: it requires {needed}", advice)
