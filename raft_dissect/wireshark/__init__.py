"""The Wireshark dissector: locating, installing and removing it, and using it with pyshark."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from raft_dissect.wireshark.errors import (
    DissectorError,
    ForeignScriptError,
    NotLoadedError,
    PysharkMissingError,
    PysharkTooOldError,
    TsharkFailedError,
    TsharkMissingError,
    TsharkTooOldError,
    WiresharkError,
)
from raft_dissect.wireshark.plugin import install, installed_version, plugin_folder, remove
from raft_dissect.wireshark.pyshark_messages import ShownMessage, messages
from raft_dissect.wireshark.pyshark_setup import file_capture, live_capture
from raft_dissect.wireshark.script_file import path

if TYPE_CHECKING:
    from pathlib import Path

    SCRIPT: Path

__all__ = [
    "SCRIPT",
    "DissectorError",
    "ForeignScriptError",
    "NotLoadedError",
    "PysharkMissingError",
    "PysharkTooOldError",
    "ShownMessage",
    "TsharkFailedError",
    "TsharkMissingError",
    "TsharkTooOldError",
    "WiresharkError",
    "file_capture",
    "install",
    "installed_version",
    "live_capture",
    "messages",
    "path",
    "plugin_folder",
    "remove",
]


def __getattr__(name: str) -> Any:
    """Resolve `SCRIPT` lazily, because `path()` creates the file."""
    if name != "SCRIPT":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return path()
