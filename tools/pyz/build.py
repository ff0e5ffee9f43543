"""Build raft-dissect.pyz: the uncompiled program and prometheus-client in one file, for Python 3.15 or later."""

from __future__ import annotations

import argparse
import shutil
import subprocess
import sys
import tempfile
import zipapp
from importlib.metadata import Distribution, PackageNotFoundError, distribution
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
BUNDLED = "prometheus-client"
_BUILD_FILES = shutil.ignore_patterns("__pycache__", "*.so", "*.pxd", "*.c")


def build(target: Path, pythons: list[str]) -> None:
    """Write the zipapp, with bytecode for each of these interpreters."""
    with tempfile.TemporaryDirectory() as scratch:
        content = Path(scratch, "content")
        shutil.copytree(ROOT / "raft_dissect", content / "raft_dissect", ignore=_BUILD_FILES, copy_function=shutil.copy)
        shutil.copy(ROOT / "LICENSE", content)
        _bundle(_installed(BUNDLED, Path(scratch, "download")), content)
        for python in pythons:
            options = ["-q", "--invalidation-mode", "unchecked-hash", "-s", content]
            subprocess.run([python, "-I", "-m", "compileall", *options, content], check=True)
        shutil.copy(Path(__file__).with_name("start.py"), content / "__main__.py")
        target.parent.mkdir(parents=True, exist_ok=True)
        zipapp.create_archive(content, target, interpreter="/usr/bin/env python3", compressed=True)
    target.chmod(0o755)


def _installed(name: str, folder: Path) -> Distribution:
    """A distribution of this environment, or else the one that pip installs into a folder."""
    try:
        return distribution(name)
    except PackageNotFoundError:
        pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--no-compile"]
        subprocess.run([*pip, "--target", folder, name], check=True)
        return Distribution.at(next(folder.glob("*.dist-info")))


def _bundle(package: Distribution, content: Path) -> None:
    """Copy a pure-Python distribution with its `.dist-info`, which holds its licence and version."""
    files = [file for file in package.files or () if file.suffix != ".pyc"]
    if not any(file.name.startswith("LICENSE") for file in files):  # Debian moves it to /usr/share/doc
        raise SystemExit(f"the installed {BUNDLED} lacks its licence: run this in a virtual environment")
    for file in files:
        (content / file).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(file.locate(), content / file)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--output",
        type=Path,
        default=ROOT / "dist" / "raft-dissect.pyz",
        metavar="FILE",
        help="(default: dist/raft-dissect.pyz)",
    )
    parser.add_argument(
        "--python",
        action="append",
        metavar="PROGRAM",
        help="include bytecode for this Python, for faster start-up on it; repeatable (default: this one)",
    )
    options = parser.parse_args()
    try:
        build(options.output, options.python or [sys.executable])
    except (OSError, subprocess.CalledProcessError) as error:
        raise SystemExit(f"cannot build {options.output}: {error}") from error
    print(options.output)


if __name__ == "__main__":
    main()
