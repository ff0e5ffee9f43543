"""What a tracker is: it says what to call with the messages of each type."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from raft_dissect.cluster.servers.registry import Server
    from raft_dissect.values import Message

    Hook = Callable[[Message, Server, Server], None]
    """Is called with a message, its sender and its receiver."""


class Tracker(Protocol):
    def hooks(self, type_: int) -> Iterable[Hook]:
        """What to call with each message of a type, in this order; it is asked once for each type."""
