"""Checks the requirements for using pyshark, and creates pyshark captures that use the C-Raft dissector."""

from __future__ import annotations

import os
import re
import shutil
from typing import TYPE_CHECKING, Any, NamedTuple

from raft_dissect.util.installation import install_command
from raft_dissect.wireshark.errors import (
    NotLoadedError,
    PysharkMissingError,
    PysharkTooOldError,
    TsharkMissingError,
)
from raft_dissect.wireshark.plugin import check_version, installed_version, problem
from raft_dissect.wireshark.script_file import path

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence

    from raft_dissect.wireshark.pyshark_captures import RaftFileCapture, RaftLiveCapture

OLDEST_PYSHARK = (0, 6)
"""The oldest tested release of pyshark."""
_INSTALL = install_command("pyshark>=0.6")
_LUA_ERRORS = '(_ws.lua.error && _ws.expert.message contains "craft.lua")'
"""Added to every display filter, so that a dissector error cannot drop a packet silently."""
_REFUSED = {
    "use_json": "pyshark's JSON mode keeps only one message per frame",
    "use_ek": "pyshark's EK mode does not support the fields of Lua dissectors",
    "include_raw": "it requires pyshark's JSON mode, which keeps only one message per frame",
    "only_summaries": "summaries contain no messages",
    "capture_filter": "use bpf_filter",
    "eventloop": "these captures use no event loop",
    "tshark_path": "use tshark",
}
"""The unsupported pyshark options, each with the reason why it is unsupported."""


class InstalledTshark(NamedTuple):
    """The tshark installation that captures use."""

    path: str
    version: str

    def dumpcap(self) -> str:
        """Return the dumpcap next to this tshark, or else the one in PATH. Raises TsharkMissingError."""
        found = shutil.which("dumpcap", path=os.path.dirname(self.path)) or shutil.which("dumpcap")
        if found is None:
            raise TsharkMissingError("dumpcap is not installed; on Debian and Ubuntu it comes with tshark")
        return found


def file_capture(
    path: str | os.PathLike[str],
    *,
    ports: Collection[int] = (),
    tls_ports: Collection[int] = (),
    tls_keys: str | os.PathLike[str] | None = None,
    display_filter: str | None = "craft",
    tshark: str = "tshark",
    **options: Any,
) -> RaftFileCapture:
    """Return a pyshark.FileCapture with the C-Raft dissector, for use in a `with` statement.

    `ports` and `tls_ports` are the servers' plaintext and TLS ports; they are needed only if detection by content
    fails. `tls_keys` is a key log file. `display_filter` selects packets, and None selects all. `options` are passed to
    pyshark.FileCapture, with `keep_packets` off by default. Nothing is read until iteration starts.

    Raises PysharkMissingError, PysharkTooOldError, TsharkMissingError, TsharkTooOldError, NotLoadedError or
    FileNotFoundError. Raises ValueError for an invalid port, or for an option that would lose messages. Iteration
    raises DissectorError if the dissector fails, and TsharkFailedError if tshark fails. For a truncated file, all
    complete packets are yielded before the error is raised.
    """
    found, loading = _prepare(tshark)
    prepared = _options(loading, _preferences(ports, tls_ports, tls_keys), display_filter, options)
    from raft_dissect.wireshark.pyshark_captures import RaftFileCapture  # it imports pyshark, which is slow

    return RaftFileCapture(found, path, {"keep_packets": False, **prepared})


def live_capture(
    interface: str | Sequence[str],
    *,
    ports: Collection[int] = (),
    tls_ports: Collection[int] = (),
    tls_keys: str | os.PathLike[str] | None = None,
    bpf_filter: str | None = None,
    display_filter: str | None = "craft",
    monitor_mode: bool = False,
    tshark: str = "tshark",
    **options: Any,
) -> RaftLiveCapture:
    """Return a pyshark.LiveCapture with the C-Raft dissector, for use in a `with` statement.

    `bpf_filter` is a libpcap capture filter, and `monitor_mode` applies to Wi-Fi interfaces. The other arguments and
    the errors are the same as for `file_capture`. If the interface is unusable, iteration raises TsharkFailedError.
    """
    found, loading = _prepare(tshark)
    found.dumpcap()
    prepared = _options(loading, _preferences(ports, tls_ports, tls_keys), display_filter, options)
    from raft_dissect.wireshark.pyshark_captures import RaftLiveCapture  # it imports pyshark, which is slow

    interfaces = [interface] if isinstance(interface, str) else list(interface)
    return RaftLiveCapture(found, interfaces, bpf_filter, monitor_mode, prepared)


def _prepare(tshark: str) -> tuple[InstalledTshark, list[str]]:
    """Check the requirements. Return the tshark to use, and its arguments for loading the dissector."""
    _check_pyshark()
    version = check_version(tshark)
    path = shutil.which(tshark)
    assert path is not None  # tshark has just run
    return InstalledTshark(path, version), _loading(tshark)


def _check_pyshark() -> None:
    from importlib.metadata import PackageNotFoundError, version  # imported lazily: slow

    try:
        found = version("pyshark")
        import pyshark  # noqa: F401 - only checks that it can be imported
    except (PackageNotFoundError, ImportError) as error:
        raise PysharkMissingError(_missing(error)) from error
    if tuple(map(int, re.findall(r"\d+", found)[:2])) < OLDEST_PYSHARK:
        oldest = ".".join(map(str, OLDEST_PYSHARK))
        raise PysharkTooOldError(f"pyshark is version {found}; {oldest} or later is required: {_INSTALL}")


def _missing(error: Exception) -> str:
    if isinstance(error, ModuleNotFoundError) and error.name != "pyshark":
        return f"pyshark requires {error.name}, which is not installed: {_INSTALL}"
    return f"pyshark is not installed: {_INSTALL}"


def _loading(tshark: str) -> list[str]:
    """Return tshark's arguments for loading the dissector; empty if this version is installed as a plugin."""
    script = path()
    given = ["-X", f"lua_script:{script}"]
    load_error = problem(tshark, *given)
    if load_error is None:
        return given
    from raft_dissect import __version__  # avoids a circular import

    if installed_version(tshark) == __version__ and problem(tshark) is None:
        return []
    raise NotLoadedError(f"{tshark} does not load {script}: {load_error}")


def _preferences(
    ports: Collection[int], tls_ports: Collection[int], tls_keys: str | os.PathLike[str] | None
) -> dict[str, str]:
    preferences = {"craft.heuristic": "TRUE"}
    for name, numbers in (("craft.tcp_ports", ports), ("craft.tls_ports", tls_ports)):
        if not all(0 < number < 65536 for number in numbers):
            raise ValueError(f"TCP ports must be 1 to 65535, not {sorted(numbers)}")
        if numbers:
            preferences[name] = ",".join(map(str, sorted(numbers)))
    if tls_keys is not None:
        if not os.path.isfile(tls_keys):  # tshark would ignore it silently
            problem = "the key log is not a regular file" if os.path.exists(tls_keys) else "no such key log file"
            raise FileNotFoundError(f"{problem}: {os.fspath(tls_keys)}")
        preferences["tls.keylog_file"] = os.path.abspath(tls_keys)
    return preferences


def _options(
    loading: Sequence[str], preferences: Mapping[str, str], display_filter: str | None, options: dict[str, Any]
) -> dict[str, Any]:
    """Return the keyword arguments for pyshark's capture classes."""
    for name, reason in _REFUSED.items():
        if options.get(name):
            raise ValueError(f"{name} is not supported: {reason}")
    given = options.get("custom_parameters") or []
    flat = [each for pair in given.items() for each in pair] if isinstance(given, dict) else list(given)
    return {
        **options,
        "display_filter": f"({display_filter}) || {_LUA_ERRORS}" if display_filter else None,
        "override_prefs": {**preferences, **(options.get("override_prefs") or {})},
        "custom_parameters": [*loading, *flat],
    }
