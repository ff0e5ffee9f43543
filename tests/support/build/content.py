"""Captures of replicated databases."""

from __future__ import annotations

from tests.support.paths import TEST_DATA

REPLACED = TEST_DATA / "content/replaced-entry.pcap.xz"
SNAPSHOT = "dq4-dqlite-1.18.6.pcap"
STATEMENTS = (
    "CREATE TABLE t (id INTEGER PRIMARY KEY, v TEXT)",
    "INSERT INTO t (v) VALUES (hex(zeroblob(300)))",
    "INSERT INTO t (v) VALUES (hex(zeroblob(700)))",
    "UPDATE t SET v = 'short' WHERE id = 1",
)


WHO_WRITES = REPLACED.with_name("who-writes.pcap.xz")
