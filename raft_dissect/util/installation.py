"""Helpers that depend on how the program was installed: with pip, pipx or uv, or as a zipapp."""

from __future__ import annotations

import os
import sys


def package_file(path: str) -> bytes:
    """Read a data file of the package, such as `wireshark/lua/head.lua`. Unlike `open`, this works in a zipapp.

    Raises OSError if the file cannot be read.
    """
    from pkgutil import get_data  # imported lazily: most runs read no data file

    data = get_data("raft_dissect", path)
    if data is None:
        raise FileNotFoundError(path)
    return data


def install_command(*requirements: str) -> str:
    """Return the shell command that adds optional packages, such as `textual>=8.2`, to this installation.

    The command lists the packages instead of using an extra, because the name `raft_dissect` on a package index does
    not refer to this project.
    """
    import shlex  # imported lazily: most runs do not need it

    python, packages = shlex.quote(sys.executable or "python3"), shlex.join(requirements)
    if os.path.exists(os.path.join(sys.prefix, "pipx_metadata.json")):
        return f"pipx inject {shlex.quote(os.path.basename(sys.prefix))} {packages}"
    if _is_made_by_uv():  # such an environment has no pip
        return f"uv pip install --python {python} {packages}"
    if is_zipapp() and sys.prefix == sys.base_prefix:  # distributions forbid pip in the system Python
        sudo = "sudo " if "SUDO_UID" in os.environ else ""
        again = f"{sudo}raft-venv/bin/python {shlex.join(sys.orig_argv[1:])}"
        return f"{python} -m venv raft-venv && raft-venv/bin/pip install {packages} && {again}"
    return f"{python} -m pip install {packages}"


def _is_made_by_uv() -> bool:
    try:
        with open(os.path.join(sys.prefix, "pyvenv.cfg"), "rb") as settings:
            return any(line.startswith(b"uv =") for line in settings)
    except OSError:
        return False


def is_zipapp() -> bool:
    """Whether the program runs as raft-dissect.pyz, whose `__main__` installs its own module loader."""
    return type(__spec__.loader).__module__ == "__main__"
