"""Transactions begin and end where SQLite begins and ends them, also after errors."""

from __future__ import annotations

import sqlite3
from contextlib import closing

import pytest

from raft_dissect import statements
from raft_dissect.wire import table
from tests.support.build.client_scripts import FOLLOWERS, LEADER, A, sends, timed
from tests.support.build.clients import Dialogue
from tests.support.build.packets import Connection

SCHEMA = """
PRAGMA foreign_keys = ON;
CREATE TABLE t (v UNIQUE);
CREATE TABLE strict (v UNIQUE ON CONFLICT ROLLBACK);
CREATE TABLE child (v REFERENCES t (v));
CREATE TRIGGER r BEFORE DELETE ON t BEGIN SELECT RAISE(ROLLBACK, 'no'); END;
INSERT INTO t VALUES (1);
INSERT INTO strict VALUES (1);
"""


def _run(*texts: str) -> tuple[Dialogue, list[bool]]:
    """The exchanges of a client with SQLite's own results, and whether a transaction is open after each."""
    dialogue, is_open = Dialogue(), []
    with closing(sqlite3.connect(":memory:", isolation_level=None)) as connection:
        connection.executescript(SCHEMA)
        for text in texts:
            try:
                for part in text.split(";"):
                    connection.execute(part)
                dialogue.execute(text)
            except sqlite3.Error as error:
                dialogue.fail(text, error.sqlite_errorcode, str(error))
            is_open.append(connection.in_transaction)
    return dialogue, is_open


@pytest.mark.parametrize(
    "texts",
    [
        ("BEGIN", "INSERT OR ROLLBACK INTO t VALUES (1)", "SELECT 1"),
        ("BEGIN", "INSERT OR ROLLBACK INTO child VALUES (2)", "SELECT 1"),
        ("BEGIN", "INSERT OR ROLLBACK INTO missing VALUES (1)", "SELECT 1"),
        ("BEGIN", "INSERT INTO t VALUES (1)", "SELECT 1", "COMMIT"),
        ("BEGIN", "INSERT INTO strict VALUES (1)", "SELECT 1", "COMMIT"),
        ("BEGIN", "DELETE FROM t", "SELECT 1", "ROLLBACK"),
        ("BEGIN", "DELETE FROM t", "SELECT 1", "BEGIN", "COMMIT"),
        ("BEGIN; INSERT INTO t VALUES (1); COMMIT", "SELECT 1", "ROLLBACK"),
        ("BEGIN; SELEC 1", "SELECT 1"),
        ("BEGIN; INSERT OR ROLLBACK INTO t VALUES (1)", "SELECT 1"),
        ("SAVEPOINT a; INSERT INTO t VALUES (1)", "SELECT 1", 'RELEASE "a"', "SELECT 1"),
        ("INSERT INTO t VALUES (1); BEGIN", "SELECT 1"),
        ("BEGIN", "COMMIT; INSERT INTO t VALUES (1)", "SELECT 1"),
        ("BEGIN", "BEGIN; SELECT 1", "COMMIT"),
    ],
    ids=" | ".join,
)
def test_transaction_state_matches_sqlite(texts: tuple[str, ...]) -> None:
    dialogue, is_open = _run(*texts)
    found = list(statements(dialogue.packets()))
    assert [statement.transaction is not None and not statement.ends_transaction for statement in found] == is_open


def test_an_implicit_rollback_ends_the_transaction_at_the_error() -> None:
    dialogue, _ = _run("BEGIN", "INSERT INTO strict VALUES (1)", "SELECT 1", "COMMIT")
    begin, failed, *later = statements(dialogue.packets())
    assert begin.transaction is not None
    assert (begin.transaction.end, begin.transaction.ended) == ("rolled_back", failed.ended)
    assert (begin.transaction.statements, [statement.transaction for statement in later]) == (2, [None, None])


def test_a_replicated_write_reveals_an_implicit_rollback() -> None:
    dialogue = Dialogue(connection=Connection(A, LEADER)).execute("BEGIN").fail("DELETE FROM t", 1811, "no")
    *before, asked, answer = dialogue.execute("INSERT INTO t VALUES (2)").frames
    fields, entries = {"term": 1, "prev_log_index": 4, "prev_log_term": 1}, [(1, table.COMMAND, bytes(4144))]
    raft = sends(55, LEADER, FOLLOWERS[0], type_=table.APPEND_ENTRIES, fields=fields, entries=entries)
    raft += sends(60, FOLLOWERS[0], LEADER, type_=table.APPEND_ENTRIES_RESULT, fields={"term": 1, "last_log_index": 5})
    _, failed, insert = statements(timed(*enumerate(before), *raft, (50, asked), (61, answer)))
    assert (failed.ends_transaction, insert.transaction, insert.write and insert.write.entries) == (True, None, 1)
