"""A Python that stays readable after root is dropped, unlike one in root's home directory."""

from __future__ import annotations

import os
import pwd
import shutil
import subprocess
import sys

import pytest

NOBODY = pwd.getpwnam("nobody")


def public_python() -> str | None:
    """A Python of this version that an ordinary user can run; None if there is none."""
    script = f"import os; os.setuid({NOBODY.pw_uid}); print(os.access(os.__file__, os.R_OK))"
    installed = shutil.which(f"python3.{sys.version_info.minor}", path="/usr/bin:/usr/local/bin")
    for python in filter(None, (sys.executable, os.path.realpath(sys.executable), installed)):
        if subprocess.run([python, "-c", script], capture_output=True, text=True, check=False).stdout == "True\n":
            return python
    return None


PUBLIC_PYTHON = public_python() if os.geteuid() == 0 else None
PYTHON = PUBLIC_PYTHON or sys.executable
needs_public_python = pytest.mark.skipif(
    PUBLIC_PYTHON is None, reason="an ordinary user must be able to run this Python"
)
