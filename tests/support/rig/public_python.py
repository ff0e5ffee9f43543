"""A Python that stays readable after root is dropped, unlike one in root's home directory."""

from __future__ import annotations

import os
import pwd
import shutil
import subprocess
import sys

import pytest

OLDEST = (3, 10)
"""The oldest Python that the package supports. Its modules are also available there, uncompiled."""
NOBODY = pwd.getpwnam("nobody")


def public_python() -> str | None:
    """A Python that an ordinary user can run, preferably the same version as this one; None if there is none."""
    script = (
        f"import os, sys; os.setuid({NOBODY.pw_uid}); print(os.access(os.__file__, os.R_OK), *sys.version_info[:2])"
    )
    names = (f"python3.{sys.version_info.minor}", "python3")
    for python in (sys.executable, *(shutil.which(name, path="/usr/bin:/usr/local/bin") for name in names)):
        if python is not None:
            found = subprocess.run([python, "-c", script], capture_output=True, text=True, check=False).stdout.split()
            if found[:1] == ["True"] and tuple(map(int, found[1:])) >= OLDEST:
                return python
    return None


PUBLIC_PYTHON = public_python() if os.geteuid() == 0 else None
PYTHON = PUBLIC_PYTHON or sys.executable
needs_public_python = pytest.mark.skipif(
    PUBLIC_PYTHON is None, reason="an ordinary user must be able to run this Python"
)
