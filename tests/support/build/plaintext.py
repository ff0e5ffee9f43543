"""Plaintext that the proxied processes of `rig/proxying.py` exchange."""

from __future__ import annotations

from raft_dissect import wire
from raft_dissect.wire import table
from tests.support.build.vectors import load

HELLO = wire.encode_handshake("dqlite", 7, "10.0.0.7:9001")
HEARTBEAT = next(vector.data for vector in load("raft_message") if vector.name == "ae_heartbeat__c-0.18.0")
HEADER = HEARTBEAT[16:]
LEADER = bytes.fromhex("01000000 00000000 0000000000000000")
"""A dqlite LEADER request, whose body is one unused word."""
SQL = bytes.fromhex("0100000000000000") + LEADER
"""The start of a client connection: the protocol word and that request."""
LARGE = wire.encode_message(
    table.APPEND_ENTRIES,
    {"term": 3, "prev_log_index": 1, "prev_log_term": 3, "leader_commit": 1},
    layout="c-0.18.0",
    entries=[(3, table.COMMAND, bytes(16_000))],
)
