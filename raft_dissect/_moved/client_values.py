"""The released name of `raft_dissect.values.clients`."""

from raft_dissect.values.clients import ClientClosed, ClientEvent, ClientExchange, ClientGap, ClientMessage

__all__ = ["ClientClosed", "ClientEvent", "ClientExchange", "ClientGap", "ClientMessage"]
