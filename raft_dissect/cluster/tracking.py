"""The interface of trackers, which subscribe to messages by type."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from raft_dissect.cluster.servers.registry import Server
    from raft_dissect.values import Message

    Hook = Callable[[Message, Server, Server], None]
    """A callback that takes a message, its sender and its receiver."""


class Tracker(Protocol):
    def hooks(self, type_: int) -> Iterable[Hook]:
        """Return the callbacks for messages of one type, in call order. This is called once per type."""
