"""Finds the data directory of a member whose server is not running, and what occupies its port."""

from __future__ import annotations

import os
import time
from contextlib import suppress
from typing import TYPE_CHECKING

from raft_dissect.capture.detection.servers import find_servers
from raft_dissect.capture.processes.finding import WILDCARDS, network_id, tcp_sockets
from raft_dissect.disk.host import is_in_use, local_directories
from raft_dissect.disk.sources import read_small_files
from raft_dissect.util.addresses import canonical, is_place, split

if TYPE_CHECKING:
    from collections.abc import Collection

    from raft_dissect.capture.detection.servers import LocalServer

_EXIT_SECONDS = 1
"""A killed process shows no descriptors, but keeps its sockets until the kernel has released its memory."""


def stopped_directories(ports: Collection[int] | None) -> list[str]:
    """Return the products' Raft directories that belong to a cluster member, and that no process uses.

    With `ports`, the member's address must have one of them. Raises OSError.
    """
    found = []
    for folder in local_directories(with_empty=True):
        own = read_small_files(folder).own
        is_clustered = own is not None and is_place(own.address)
        if own and is_clustered and (not ports or split(own.address)[1] in map(str, ports)) and not is_in_use(folder):
            found.append(folder)
    return found


def is_port_taken(address: str) -> bool:
    """Whether a program that is no Raft server listens at an address. A server may be starting or exiting meanwhile."""
    host, port = split(address)

    def listeners() -> set[int]:
        found = ((inode, ends.local) for inode, ends in tcp_sockets("self").items() if ends.is_listening)
        return {inode for inode, local in found if local[0] in (canonical(host), *WILDCARDS) and str(local[1]) == port}

    if not (before := listeners()):
        return False
    time.sleep(_EXIT_SECONDS)
    servers = (server for server in find_servers().servers if network_id(server.pid) == network_id("self"))
    return all(port not in map(str, server.ports) for server in servers) and not before.isdisjoint(listeners())


def empty_directories() -> list[str]:
    """Return the products' Raft directories that hold no file at all. Raises OSError."""
    return [folder for folder in local_directories(with_empty=True) if not os.listdir(folder)]


def uses(server: LocalServer, folder: str) -> bool:
    """Whether a folder is the Raft directory of a running server."""
    with suppress(OSError):
        return server.directory is not None and os.path.samefile(f"/proc/{server.pid}/root{server.directory}", folder)
    return False
