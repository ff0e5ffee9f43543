"""Counts the messages and bytes between each pair of servers."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import Traffic
from raft_dissect.wire.table import PREAMBLE_LENGTH as _PREAMBLE_LENGTH

if TYPE_CHECKING:
    from raft_dissect.cluster.servers.registry import Server, Servers
    from raft_dissect.values import Message, Place


class Flow:
    __slots__ = ("bytes", "first", "messages")

    def __init__(self, first: Place) -> None:
        self.messages: dict[str, int] = {}
        self.bytes = 0
        self.first = first

    def count(self, name: str, header_length: int, payload_length: int | None) -> None:
        """Count one message of type `name`, and add its size if known."""
        messages = self.messages
        messages[name] = messages.get(name, 0) + 1
        self.bytes += _PREAMBLE_LENGTH + header_length + (payload_length or 0)

    def add(self, name: str, messages: int, size: int) -> None:
        if messages:
            self.messages[name] = self.messages.get(name, 0) + messages
            self.bytes += size


class Flows:
    def __init__(self, servers: Servers) -> None:
        self._servers = servers
        self._flows: dict[tuple[Server, Server], Flow] = {}
        self._uncounted: tuple[object, tuple[Traffic, ...]] = None, ()
        """The cache key and the result of the latest `traffic` call without counts."""

    def of(self, message: Message, sender: Server, receiver: Server) -> Flow:
        """Return the counters for a message's sender and receiver. Callers may hold on to the object."""
        flow = self._flows.get((sender, receiver))
        if flow is None:
            flow = self._flows[sender, receiver] = Flow(message.place)
        return flow

    def __bool__(self) -> bool:
        return bool(self._flows)

    def traffic(self, *, counted: bool = True) -> tuple[Traffic, ...]:
        """Return the traffic, with the servers' current names. If `counted` is false, list only the server pairs."""
        if not counted:
            known = len(self._flows), self._servers.identified
            if known != self._uncounted[0]:
                self._uncounted = known, self._pairs()
            return self._uncounted[1]
        merged: dict[tuple[Server, Server], Traffic] = {}
        for (sender, receiver), flow in self._flows.items():
            key = (sender.resolved, receiver.resolved)
            other = merged.get(key)
            counts = dict(other.messages) if other else {}
            for name, count in flow.messages.items():
                counts[name] = counts.get(name, 0) + count
            size = flow.bytes + (other.bytes if other else 0)
            first = min(flow.first, other.first) if other else flow.first
            merged[key] = Traffic(sender.name, receiver.name, dict(sorted(counts.items())), size, first)
        return tuple(merged.values())

    def _pairs(self) -> tuple[Traffic, ...]:
        return tuple(
            Traffic(sender.name, receiver.name, {}, 0, flow.first) for (sender, receiver), flow in self._flows.items()
        )
