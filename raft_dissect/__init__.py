"""Dissect, analyze and report the RPC traffic between C-Raft servers."""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from raft_dissect import api
    from raft_dissect.api import analyze, assert_audit_passes, data_directories, databases, health, records, statements
    from raft_dissect.capture import CaptureError
    from raft_dissect.dissection import Dissection, messages
    from raft_dissect.report import Report
    from raft_dissect.scapy_session import RaftSession
    from raft_dissect.streams import Engine
    from raft_dissect.values import Diagnostic, Message, Packet

__version__ = "0.2.0"
__path__.append(f"{__path__[0]}/_moved")  # keeps the released module names importable

__all__ = [
    "CaptureError",
    "Diagnostic",
    "Dissection",
    "Engine",
    "Message",
    "Packet",
    "RaftSession",
    "Report",
    "analyze",
    "api",
    "assert_audit_passes",
    "bind",
    "data_directories",
    "databases",
    "health",
    "messages",
    "records",
    "scapy_ext",
    "statements",
    "unbind",
]

_MODULES = {
    "CaptureError": "capture",
    "Diagnostic": "values",
    "Dissection": "dissection",
    "Engine": "streams",
    "Message": "values",
    "Packet": "values",
    "RaftSession": "scapy_session",
    "Report": "report",
    "analyze": "api",
    "assert_audit_passes": "api",
    "data_directories": "api",
    "databases": "api",
    "health": "api",
    "messages": "dissection",
    "records": "api",
    "statements": "api",
}
"""The module that defines each public name. Names are imported on first use, because Scapy is slow to import.

`audit` and `events` are subpackages, and calling them calls `api.audit` and `api.events`.
"""


def __getattr__(name: str) -> Any:
    if name in ("api", "audit", "events"):
        return import_module(f"raft_dissect.{name}")
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    value = getattr(import_module(f"raft_dissect.{_MODULES[name]}"), name)
    globals()[name] = value
    return value


def bind(port: int, *ports: int) -> None:
    """Bind TCP ports to C-Raft in Scapy: their traffic is dissected as C-Raft, and new packets use the first port.

    Raises ValueError for an invalid port.
    """
    from raft_dissect import layers  # imported lazily: it loads Scapy

    layers.bind(port, *ports)


def unbind(port: int, *ports: int) -> None:
    """Undo `bind`. Ports that are not bound are ignored.

    Raises ValueError for an invalid port.
    """
    from raft_dissect import layers  # imported lazily: it loads Scapy

    layers.unbind(port, *ports)


def scapy_ext(ext: Any) -> None:
    """Register the Scapy extension, so that `load_contrib("raft_dissect")` works.

    Scapy calls this function from `conf.exts.load("raft_dissect")`. `ext` is a `scapy.config.ScapyExt`, which has no
    type annotations.
    """
    from pathlib import Path

    ext.config("raft_dissect", __version__)
    shim = Path(__file__).with_name("scapy_contrib.py")
    ext.register("raft_dissect", ext.MODE.CONTRIB, shim, default=False)
