"""Statements that dqlite queues behind the write lock of another connection."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from raft_dissect import statements
from tests.support.build.client_scripts import LEADER, A, B, timed
from tests.support.build.clients import CLIENTS, Dialogue
from tests.support.build.packets import Address, Connection
from tests.support.drive.command import run

if TYPE_CHECKING:
    from raft_dissect.clients import Statement

WAITS = str(CLIENTS / "waits-for-lock.pcap.xz")
"""Two nodes of dqlite with a busy timeout. One client keeps a transaction open for 1.5 s while another one updates."""
C = Address("10.0.0.7", 40000)


def _client(address: Address, *script: tuple[str, int, int]) -> list[tuple[int, bytes]]:
    """A client's statements, each with the milliseconds of its request and its response."""
    dialogue = Dialogue(connection=Connection(address, LEADER))
    times = [0] * len(dialogue.frames)
    for sql, asked, answered in script:
        dialogue.execute(sql)
        times += (asked, answered)
    return list(zip(times, dialogue.frames, strict=True))


def _of(address: Address, *frames: tuple[int, bytes]) -> Statement:
    return next(found for found in statements(timed(*frames)) if found.stream.source.host == address.host)


def test_a_queued_writer_names_the_transaction_that_it_waited_for() -> None:
    (record,) = (record for record in run("sql", "--json", WAITS).records if record["locked_by"])
    assert (record["frame"], record["locked_by"], record["locked_by_transaction"]) == (104, "127.0.0.99:52857", 1)
    assert record["lock_wait_seconds"] == pytest.approx(1.53, abs=0.01)
    assert "1.53 s lock" in run("sql", WAITS).out


def test_top_does_not_blame_sqlite_for_a_lock_wait() -> None:
    out = " ".join(run("sql", "--top", WAITS).out.split())
    assert "1.53 s waiting for the write lock" in out
    assert "for SQLite" not in out


HOLDER = _client(A, ("BEGIN IMMEDIATE", 1, 2), ("COMMIT", 100, 101))


def test_a_writer_in_a_queue_holds_the_lock_only_after_its_own_wait() -> None:
    second = _client(B, ("BEGIN IMMEDIATE", 10, 102), ("COMMIT", 130, 131))
    third = _of(C, *HOLDER, *second, *_client(C, ("DELETE FROM t", 20, 135)))
    assert third.locked_by is not None
    assert (third.locked_by.stream.source.host, third.lock_wait_seconds) == (A.host, pytest.approx(0.111))


@pytest.mark.parametrize(
    "statement",
    [("SELECT 1", 10, 105), ("DELETE FROM t", 10, 50), ("DELETE FROM t", 90, 500)],
    ids=["a reader", "done before the release", "mostly after the release"],
)
def test_a_slow_statement_is_not_always_a_lock_wait(statement: tuple[str, int, int]) -> None:
    assert _of(B, *HOLDER, *_client(B, statement)).locked_by is None
