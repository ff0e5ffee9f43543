"""One example of each message of dqlite's client protocol."""

from __future__ import annotations

from typing import Any

from raft_dissect.wire.client_codec import (
    Value,
)
from raft_dissect.wire.client_table import REQUESTS, RESPONSES
from tests.support.build.clients import DONE

TEXT = b"main.db\0"
ID = (7).to_bytes(8, "little")
ZERO, ONE, TWO = bytes(8), (1).to_bytes(8, "little"), (2).to_bytes(8, "little")
SELECT = b"SELECT ?".ljust(16, b"\0")
MESSAGES: list[tuple[str, bytes, dict[str, Any]]] = [
    ("LEADER", ZERO, {}),
    ("CLIENT", ID, {"id": 7}),
    ("OPEN", TEXT + ZERO + ZERO, {"filename": "main.db", "flags": 0, "vfs": ""}),
    ("PREPARE", ZERO + SELECT, {"database": 0, "sql": "SELECT ?"}),
    ("EXEC", ONE, {"database": 1, "statement": 0}),
    ("QUERY", ONE + b"\1\5".ljust(8, b"\0") + ZERO, {"database": 1, "statement": 0, "parameters": (Value(5, None),)}),
    ("FINALIZE", ONE, {"database": 1, "statement": 0}),
    ("EXEC_SQL", ZERO + SELECT, {"database": 0, "sql": "SELECT ?"}),
    (
        "QUERY_SQL",
        ZERO + SELECT + b"\2\1\3".ljust(8, b"\0") + b"\xff" * 8 + TEXT,
        {"database": 0, "sql": "SELECT ?", "parameters": (Value(1, -1), Value(3, "main.db"))},
    ),
    ("INTERRUPT", ONE, {"database": 1}),
    ("ADD", ID + TEXT, {"id": 7, "address": "main.db"}),
    ("PROMOTE_OR_ASSIGN", ID + TWO, {"id": 7, "role": 2}),
    ("PROMOTE_OR_ASSIGN", ID, {"id": 7}),
    ("REMOVE", ID, {"id": 7}),
    ("DUMP", TEXT, {"filename": "main.db"}),
    ("CLUSTER", ONE, {"format": 1}),
    ("TRANSFER", ID, {"id": 7}),
    ("DESCRIBE", ZERO, {"format": 0}),
    ("WEIGHT", ID, {"weight": 7}),
    ("FAILURE", (5).to_bytes(8, "little") + TEXT, {"code": 5, "message": "main.db"}),
    ("FAILURE", TWO + (1002).to_bytes(8, "little") + TEXT, {"stray": 2, "code": 1002, "message": "main.db"}),
    (
        "FAILURE",
        ONE + TEXT + ONE + ID + TWO + b"8 chars." + ZERO,
        {"columns": ("main.db",), "rows": ((Value(1, 7),),), "code": 2, "message": "8 chars."},
    ),
    ("FAILURE", ONE + TEXT + TWO + TEXT, {"columns": ("main.db",), "rows": (), "code": 2, "message": "main.db"}),
    ("SERVER", ID + TEXT, {"id": 7, "address": "main.db"}),
    ("WELCOME", ID, {"heartbeat_timeout": 7}),
    ("SERVERS", ONE + ID + TEXT + TWO, {"servers": ({"id": 7, "address": "main.db", "role": 2},)}),
    ("SERVERS", ONE + ID + TEXT, {"servers": ({"id": 7, "address": "main.db"},)}),
    ("DB", ONE, {"database": 1}),
    ("STMT", ONE + TWO, {"database": 1, "statement": 0, "n_parameters": 2}),
    ("RESULT", ID + ONE, {"last_insert_id": 7, "rows_affected": 1}),
    (
        "ROWS",
        TWO + TEXT + TEXT + b"\x31".ljust(8, b"\0") + ID + TEXT + b"\xff" * 8,
        {"columns": ("main.db", "main.db"), "rows": ((Value(1, 7), Value(3, "main.db")),), "end": DONE},
    ),
    ("EMPTY", ZERO, {}),
    ("FILES", ONE + TEXT + ID + b"content\0", {"files": ({"filename": "main.db", "content": b"content"},)}),
    ("METADATA", ONE + ID, {"failure_domain": 1, "weight": 7}),
]
"""Bodies assembled from the protocol's documentation, with their fields."""
BY_NAME = {message.name: message for message in (*REQUESTS, *RESPONSES)}
