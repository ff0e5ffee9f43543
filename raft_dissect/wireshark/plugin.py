"""Installs the dissector in Wireshark's personal plugin folder, checks that it loads, and removes it."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from pathlib import Path

from raft_dissect.wireshark.errors import ForeignScriptError, NotLoadedError, TsharkMissingError, TsharkTooOldError
from raft_dissect.wireshark.script_file import NAME, write_whole

OLDEST = (4, 0)
"""The oldest tested release of Wireshark."""
_MARK = "-- raft_dissect: "
"""The text at the start of our script, which identifies it."""
_VERSION = re.compile(r'^local VERSION = "([^"]*)"$', re.MULTILINE)
_FOLDER = "Personal Lua Plugins"
_TIMEOUT = 60
"""Timeout for a tshark query, in seconds."""


def plugin_folder(tshark: str = "tshark") -> Path:
    """Return Wireshark's personal Lua plugin folder, which may not exist yet.

    Raises TsharkMissingError or TsharkTooOldError.
    """
    check_version(tshark)
    for line in _run(tshark, "-G", "folders").stdout.splitlines():
        name, _, folder = line.partition(":")
        if name == _FOLDER and folder.strip():
            return Path(folder.strip())
    raise TsharkMissingError(f"{tshark} was built without Lua: it has no folder for {_FOLDER}")


def installed_version(tshark: str = "tshark") -> str | None:
    """Return the version of the installed dissector, or None. Raises the same errors as `plugin_folder`."""
    return _version_of(plugin_folder(tshark) / NAME)


def install(tshark: str = "tshark") -> Path:
    """Install or replace the dissector, check that tshark loads it, and return its path.

    Raises the same errors as `plugin_folder`. Also raises ForeignScriptError if another script has the same file name,
    NotLoadedError if tshark does not load the dissector, and OSError if the folder is not writable. The installation is
    rolled back before NotLoadedError is raised.
    """
    from raft_dissect.wireshark.generate import script  # imported lazily: start-up time

    target = plugin_folder(tshark) / NAME
    before = target.read_bytes() if target.exists() else None
    if before is not None and _version_of(target) is None:
        raise ForeignScriptError(f"{target} was not created by raft-dissect; move it away first")
    target.parent.mkdir(parents=True, exist_ok=True)
    write_whole(target, script().encode())
    load_error = problem(tshark)
    if load_error is not None:
        if before is None:
            target.unlink()
        else:
            write_whole(target, before)
        raise NotLoadedError(f"{tshark} does not load {target}: {load_error}")
    return target


def remove(tshark: str = "tshark") -> Path | None:
    """Remove the installed dissector and return its path, or None if it was not installed.

    Raises the same errors as `plugin_folder`. Also raises ForeignScriptError if the file is a different script, and
    OSError if the file cannot be removed.
    """
    target = plugin_folder(tshark) / NAME
    if not target.exists():
        return None
    if _version_of(target) is None:
        raise ForeignScriptError(f"{target} was not created by raft-dissect, so it was not removed")
    target.unlink()
    return target


def check_version(tshark: str) -> str:
    """Return tshark's version, such as 4.0.17. Raises TsharkMissingError or TsharkTooOldError."""
    found = re.search(r"\b(\d+)\.(\d+)\.\d+", _run(tshark, "--version").stdout.partition("\n")[0])
    if found is None:
        raise TsharkMissingError(f"{tshark} does not report a version; is it Wireshark's tshark?")
    if (int(found[1]), int(found[2])) < OLDEST:
        raise TsharkTooOldError(f"{tshark} is version {found[0]}; {OLDEST[0]}.{OLDEST[1]} or later is required")
    return found[0]


def problem(tshark: str, *options: str) -> str | None:
    """Return the reason why tshark does not load the dissector with these options, or None if it loads.

    The exit code is not enough, because tshark exits with 0 even if a script is broken. Raises TsharkMissingError.
    """
    run = _run(tshark, "-G", "protocols", *options)
    errors = [line.strip() for line in run.stderr.splitlines() if NAME in line]
    if errors:
        return errors[0]
    if run.returncode:
        return f"`-G protocols` exited with code {run.returncode}"
    if any(line.split("\t")[2:3] == ["craft"] for line in run.stdout.splitlines()):
        return None
    if os.geteuid() == 0:
        return "Lua scripts may be disabled for root; run this as the user who runs Wireshark"
    return "are Lua scripts disabled (enable_lua in init.lua)?"


def _run(tshark: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    if shutil.which(tshark) is None:
        raise TsharkMissingError(f"{tshark} is not installed; on Debian and Ubuntu, install the package tshark")
    try:
        return subprocess.run(
            [tshark, *arguments], capture_output=True, text=True, errors="replace", check=False, timeout=_TIMEOUT
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise TsharkMissingError(f"cannot run {tshark}: {error}") from error


def _version_of(target: Path) -> str | None:
    """Return the version of our script at `target`; None if the file is missing or is a different script."""
    try:
        text = target.read_text(errors="replace")
    except FileNotFoundError:
        return None
    found = _VERSION.search(text)
    return found[1] if found and text.startswith(_MARK) else None
