"""Error messages of SQLite and dqlite: the fixed words of the common ones are kept, and the rest is a filler."""

from __future__ import annotations

from raft_dissect.wire.client_table import FAILURES

_TEMPLATES = """CHECK constraint failed: *
FOREIGN KEY constraint failed
NOT NULL constraint failed: *
UNIQUE constraint failed: *
a configuration change is already in progress
cannot commit - no transaction is active
cannot rollback - no transaction is active
cannot start a transaction within a transaction
database disk image is malformed
database or disk is full
database table is locked
datatype mismatch
disk I/O error
incomplete input
index * already exists
near "*": syntax error
no database opened
no such column: *
no such function: *
no such table: *
nonempty statement tail
out of memory
rows yielded when none expected for EXEC request
server ID already in use
server ID is not valid
server address already in use
server has lost leadership
server is not the leader
table * already exists
unrecognized token: "*\""""
"""`*` stands for any text."""
_PARTS = [template.encode().partition(b"*") for template in (*_TEMPLATES.splitlines(), *FAILURES.values())]


def error_message(text: bytes) -> bytes:
    """Return a message of the same length."""
    for prefix, wildcard, suffix in _PARTS:
        variable = len(text) - len(prefix) - len(suffix)
        if (variable > 0 if wildcard else variable == 0) and text.startswith(prefix) and text.endswith(suffix):
            return prefix + b"x" * variable + suffix
    return b"x" * len(text)
