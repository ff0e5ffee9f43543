"""Lists the network devices in the process's network namespace."""

from __future__ import annotations

import fnmatch
import socket
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture.interfaces.netlink import RouteSocket
from raft_dissect.capture.interfaces.ring_scan import LINK_ETHERNET, LINK_RAW, WITH_ETHERNET

if TYPE_CHECKING:
    from collections.abc import Sequence

_LINK_GROUP = 1
"""RTMGRP_LINK of linux/rtnetlink.h."""
_WILDCARDS = frozenset("*?[")
_MESSAGES = 65536


class Device(NamedTuple):
    name: str
    ifindex: int
    """The kernel's index. A recreated device gets a new one."""
    is_up: bool
    link_type: int
    """The LINKTYPE_ number of its packets: Ethernet or raw IP."""


def is_pattern(name: str) -> bool:
    return not _WILDCARDS.isdisjoint(name)


def matches(name: str, patterns: Sequence[str]) -> bool:
    return any(fnmatch.fnmatchcase(name, pattern) for pattern in patterns)


class Devices:
    """Lists the devices of the network namespace in which this object was created. It needs no privileges."""

    def __init__(self) -> None:
        self._socket = RouteSocket()
        self._changes = _open_changes()

    @property
    def changes(self) -> int | None:
        """A file descriptor that becomes readable when a device changes; None if notifications are unavailable."""
        return None if self._changes is None else self._changes.fileno()

    def now(self) -> dict[str, Device]:
        self._forget_changes()
        return {
            link.name: Device(
                link.name, link.ifindex, link.is_up, LINK_ETHERNET if link.hardware in WITH_ETHERNET else LINK_RAW
            )
            for link in self._socket.links()
        }

    def close(self) -> None:
        self._socket.close()
        if self._changes is not None:
            self._changes.close()

    def _forget_changes(self) -> None:
        # recv() raises when the queue is empty, and also after it has overflowed.
        with suppress(OSError):
            while self._changes is not None and self._changes.recv(_MESSAGES):
                pass


def _open_changes() -> socket.socket | None:
    """Open a netlink socket that receives a message for each device change. The messages' content is ignored."""
    try:
        changes = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, socket.NETLINK_ROUTE)
        changes.setblocking(False)
        changes.bind((0, _LINK_GROUP))
    except OSError:
        return None
    return changes
