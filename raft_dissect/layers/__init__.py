"""Scapy layers for the C-Raft protocol, built from the wire table: one class per message, handshake and structure."""

from raft_dissect.layers.base import Raft, RaftMessage
from raft_dissect.layers.clients import DqliteRequest, DqliteResponse
from raft_dissect.layers.evidence import from_message
from raft_dissect.layers.messages import (
    AppendEntries,
    AppendEntriesResult,
    InstallSnapshot,
    RequestVote,
    RequestVoteResult,
    ReservedMessage,
    TimeoutNow,
)
from raft_dissect.layers.openings import DqliteClient, DqliteHandshake, RaftHandshake
from raft_dissect.layers.ports import bind, unbind
from raft_dissect.layers.structure import Configuration, Entry, Server
from raft_dissect.layers.writing import extend_writers
from raft_dissect.wire.client_codec import Value

__all__ = [
    "AppendEntries",
    "AppendEntriesResult",
    "Configuration",
    "DqliteClient",
    "DqliteHandshake",
    "DqliteRequest",
    "DqliteResponse",
    "Entry",
    "InstallSnapshot",
    "Raft",
    "RaftHandshake",
    "RaftMessage",
    "RequestVote",
    "RequestVoteResult",
    "ReservedMessage",
    "Server",
    "TimeoutNow",
    "Value",
    "bind",
    "from_message",
    "unbind",
]

extend_writers()
