"""Builds the error for a missing capture permission, with the commands that grant it."""

from __future__ import annotations

import os
import shlex
import sys
from pathlib import Path

from raft_dissect.capture.errors import UnavailableError


def not_permitted(name: str) -> UnavailableError:
    if os.geteuid() == 0:
        problem = "no permission to capture: root lacks the capability CAP_NET_RAW here"
        advice: tuple[str, ...] = ("start the container or the service with it (--cap-add NET_RAW)",)
    else:
        problem = "no permission to capture: it requires the capability CAP_NET_RAW"
        advice = (_sudo(), *_file_capability(), "in a systemd unit: add AmbientCapabilities=CAP_NET_RAW to User=")
    return UnavailableError(name, problem, advice)


def _sudo() -> str:
    command = shlex.join(["sudo", sys.executable or "python3", *sys.orig_argv[1:]])
    return f"for one run, as root, which is dropped once the interface is open: {command}"


def _file_capability() -> tuple[str, ...]:
    """Return commands that grant the capability to a private interpreter.

    Granting it to a shared interpreter would give it to every script.
    """
    interpreter = Path(sys.executable or "/usr/bin/python3").resolve()  # sys.executable may be empty
    source = shlex.quote(str(interpreter))
    if sys.prefix != sys.base_prefix:
        own = _own_interpreter()
        folder, path = own.parent, shlex.quote(str(own))
        copying = f"sudo cp --remove-destination {source} {path} && " if own.is_symlink() else ""
        running = ""
    else:
        folder, path = Path(), "raft-capture/bin/python3"
        copying = f"{source} -m venv --copies --without-pip --system-site-packages raft-capture && "
        running = f" && {shlex.join([path, *sys.orig_argv[1:]])}"
    if os.statvfs(folder).f_flag & os.ST_NOSUID:  # the kernel ignores file capabilities on such mounts
        return ()
    setcap = f"sudo setcap cap_net_raw+eip {path}"
    group = f"sudo chgrp GROUP {path} && sudo chmod 750 {path} && "
    return (
        f"permanently, for every script that {path} runs: {copying}{setcap}{running}",
        f"permanently, for one group only: {copying}{group}{setcap}{running}",
    )


def _own_interpreter() -> Path:
    """Return the virtual environment's own interpreter file, which may be a link to the system interpreter."""
    prefix = Path(sys.prefix).resolve()
    path = Path(sys.executable)
    while path.is_symlink() and (target := path.parent / path.readlink()).parent.resolve().is_relative_to(prefix):
        path = target
    return path
