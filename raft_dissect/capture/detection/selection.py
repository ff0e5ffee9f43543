"""Selects one of the local servers, or tells the user how to select one."""

from __future__ import annotations

import os
from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.capture.detection.servers import inspect
from raft_dissect.capture.errors import CaptureError, UnavailableError
from raft_dissect.capture.processes.finding import KNOWN, WILDCARDS, name_of
from raft_dissect.util.escape import escaped

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from raft_dissect.capture.detection.servers import LocalServer, Scan

_EXPLICIT = (
    "--pid PID       a server that was not recognized; find it with `ss -tlnp`",
    "-i IFACE        the packets on an interface, of servers on any host",
    "--process NAME  a server that will start later",
)


class SelectionError(Exception):
    """No server matches, or more than one does; `str()` is a one-line message for the user."""

    def __init__(self, problem: str, choices: Sequence[str]) -> None:
        super().__init__(problem)
        self.choices = choices
        """Options to add to the command line, each with its explanation."""


def select_server(scan: Scan, pid: int | None, ports: Collection[int] | None) -> LocalServer:
    """Return the process `pid`, or else the only clustered server. With `ports`, the server must listen on one.

    Raises SelectionError if there is no unique server, UnavailableError if inspecting the server is not permitted, and
    CaptureError for an invalid `pid`.
    """
    if pid is not None:
        return _given(pid)
    clustered = [server for server in scan.servers if not server.is_standalone]
    matching = [server for server in clustered if not ports or not set(ports).isdisjoint(server.ports)]
    if len(matching) == 1:
        return matching[0]
    if matching:
        raise SelectionError(f"found {len(matching)} servers; select one with --port or --pid", _choices(matching))
    if hidden := next((denied for denied in scan.denied if name_of(denied) in KNOWN), None):
        raise _denied(hidden)
    if clustered:
        raise SelectionError("no server listens on that port; select one with --port or --pid", _choices(clustered))
    reasons = [f"{title(server)} is not clustered" for server in scan.servers]
    if scan.denied and os.geteuid() != 0:
        reasons.append("the processes of other users are visible only with sudo")
    why = f" ({'; '.join(reasons)})" if reasons else ""
    advice = f"{'' if reasons else 'start it, or '}use --pid, -i or --process"
    if scan.servers:
        advice = f"if it was a member, read `raft-dissect explain membership`; otherwise {advice}"
    raise SelectionError(f"no running Raft server found on this host{why}; {advice}", _EXPLICIT)


def title(server: LocalServer) -> str:
    """A server's name and PID."""
    return f"{server.name} (PID {server.pid})"


def _given(pid: int) -> LocalServer:
    try:
        server = inspect(pid, is_server=True)
    except PermissionError as error:
        raise _denied(pid) from error
    except OSError as error:
        raise CaptureError(str(pid), "there is no such process") from error
    if server is None:
        raise CaptureError(str(pid), f"{name_of(pid)} listens on no TCP port, so it is not a server")
    if server.is_standalone:
        raise CaptureError(str(pid), f"{server.name} is not clustered, so it has no Raft traffic")
    return server


def _denied(pid: int) -> UnavailableError:
    action = "run this command with sudo" if os.geteuid() != 0 else "root lacks CAP_SYS_PTRACE here; use -i IFACE"
    return UnavailableError(f"{name_of(pid)} (PID {pid})", f"no permission to inspect this process; {action}")


def _choices(servers: Sequence[LocalServer]) -> list[str]:
    """Suggest options that select each server. A unique port is preferred: unlike a PID, it survives a restart."""
    users = Counter(port for server in servers for port in server.ports)
    lines = []
    for server in servers:
        option = next((f"--port {port}" for port in server.ports if users[port] == 1 and server.member_addresses), None)
        hosts = sorted({ends.local[0] for ends in server.sockets if ends.local[1] in server.ports} - WILDCARDS)
        where = f"{' at ' * bool(hosts)}{', '.join(hosts)}, port {', '.join(map(str, server.ports))}"
        lines.append(escaped(f"{option or f'--pid {server.pid}':14}  {title(server)}{where}"))
    return lines
