"""The events of `live` for the servers of a test network, by host."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from tests.support.drive.live_process import Line


def host_of(lines: list[Line], server: int | str) -> int:
    """The host of a server, according to the events."""
    addresses = [line["addresses"] for line in lines if line["event"] == "server" and line["name"] == server]
    return int(addresses[-1][-1].split(":")[0].split(".")[-1])


def leaders(lines: list[Line]) -> list[tuple[int, int]]:
    """The host of each leader and its term."""
    return [(host_of(lines, line["leader"]), line["term"]) for line in lines if line["event"] == "leader"]


def restarted(lines: list[Line]) -> list[int]:
    return [host_of(lines, line["server"]) for line in lines if line["event"] == "restart"]


def missed(lines: list[Line]) -> list[int]:
    """The hosts that were down or cut off."""
    return [host_of(lines, line["server"]) for line in lines if line["event"] == "server_missing"]


def refused(lines: list[Line]) -> set[int]:
    """The hosts that refused connections."""
    return {host_of(lines, line["receiver"]) for line in lines if line["event"] == "connection_refused"}


def members(lines: list[Line]) -> set[int]:
    """The hosts of the servers whose ids are known."""
    return {host_of(lines, line["id"]) for line in lines if line["event"] == "server" and line["id"] is not None}
