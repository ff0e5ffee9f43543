"""Error messages are shown without values. The test messages come from SQLite itself."""

from __future__ import annotations

import sqlite3
from contextlib import closing

import pytest

from raft_dissect.clients import Failure
from raft_dissect.clients.normal import understand

SCHEMA = """
CREATE TABLE t (v UNIQUE, w NOT NULL DEFAULT 0);
INSERT INTO t (v) VALUES ('secret');
CREATE TABLE checked (a CHECK (a <> 7007), b CHECK ('secret' <> b), c CHECK ("secret" <> c));
CREATE TABLE raising (v);
CREATE TRIGGER a BEFORE INSERT ON raising WHEN new.v = 1 BEGIN SELECT RAISE(ABORT, 'secret'); END;
CREATE TRIGGER b BEFORE INSERT ON raising BEGIN SELECT RAISE(FAIL, 'UNIQUE constraint failed: secret.v'); END;
CREATE VIRTUAL TABLE search USING fts5(body);
"""


def _failure(sql: str) -> Failure:
    with closing(sqlite3.connect(":memory:")) as connection:
        connection.executescript(SCHEMA)
        with pytest.raises(sqlite3.Error) as caught:
            connection.execute(sql).fetchall()
    return Failure(caught.value.sqlite_errorcode, str(caught.value), understand(sql).normal)


@pytest.mark.parametrize(
    "sql",
    [
        "INSERT INTO t VALUES ('a' 'line one\nsecret')",
        "INSERT INTO t VALUES ('a' '\": syntax error secret')",
        f"INSERT INTO t VALUES ('a' '{'secret' * 1000}')",
        "INSERT INTO t VALUES ('secret",
        "INSERT INTO t VALUES (secret, 1)",
        "INSERT INTO t VALUES (7007abc, 1)",
        "INSERT INTO checked (a) VALUES (7007)",
        "INSERT INTO checked (b) VALUES ('secret')",
        "INSERT INTO checked (c) VALUES ('secret')",
        "INSERT INTO raising VALUES (1)",
        "INSERT INTO raising VALUES (2)",
        "SELECT 0x7007700770077007700",
        "SELECT json_extract('{}', 'secret')",
        "SELECT * FROM 'secret'",
        "SELECT * FROM search WHERE search MATCH 'secret: x'",
        "SELECT * FROM search WHERE search MATCH '*secret'",
        "PRAGMA encoding = secret(",
        "PRAGMA foreign_key_check(secret)",
        "ATTACH '/no/such/folder/secret' AS other",
        "CREATE VIRTUAL TABLE v USING fts5(a, secret=1)",
        "RELEASE 'secret'",
    ],
    ids=lambda sql: sql[:50],
)
def test_values_in_messages_are_hidden(sql: str) -> None:
    failure = _failure(sql)
    assert "secret" not in failure.text
    assert "7007" not in failure.text


@pytest.mark.parametrize(
    "sql",
    [
        "INSERT INTO t (v) VALUES ('secret')",
        "INSERT INTO t (w) VALUES (NULL)",
        "INSERT INTO t VALUES (1)",
        "INSERT INTO t (nothing_here) VALUES (1)",
        "SELECT t.Typo FROM t",
        'SELECT * FROM "missing"',
        "SELECT frobnicate(1)",
        "SELECT json_extract('x', '$')",
        "CREATE TABLE t (v)",
        "COMMIT",
    ],
)
def test_messages_without_values_are_shown_unchanged(sql: str) -> None:
    failure = _failure(sql)
    assert failure.text == failure.message


def test_a_name_is_hidden_if_the_statement_is_unknown() -> None:
    assert Failure(1, "no such column: secret").text == "no such column: ?"


def test_an_unknown_message_is_replaced_by_the_meaning_of_its_code() -> None:
    assert Failure(13, "secret").text == "database or disk is full (message hidden)"
