"""The causes of slow and failed statements: their Raft entries, and the holder of the write lock."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import pytest

from raft_dissect.clients import Statement, StatementTracker
from raft_dissect.dissection import Dissection
from raft_dissect.wire import table
from raft_dissect.wire.client_codec import encode_request, encode_response
from tests.support.build.capture_files import pcap
from tests.support.build.client_scripts import FOLLOWERS, LEADER, A, B, sends, timed
from tests.support.build.clients import KINDS, Dialogue
from tests.support.build.packets import Connection, capture
from tests.support.drive.command import run, run_on_terminal

if TYPE_CHECKING:
    from pathlib import Path

    from raft_dissect.values import Packet


def _statements_of(packets: list[Packet]) -> list[Statement]:
    dissection, tracker = Dissection(packets, clients=True), StatementTracker()
    found = [item for batch in dissection.batches() for item in tracker.feed(batch, dissection.take_clients(), None)]
    found += tracker.close(dissection.take_clients())
    return [item for item in found if isinstance(item, Statement)]


@pytest.mark.parametrize(
    ("answered", "waits", "longest"),
    [
        (21, (0.005, 0.015, 0.001), "followers"),  # the first follower completes a quorum with the leader
        (130, (0.005, 0.015, 0.110), "leader"),  # both had it long before
        (61, (0.005, 0.055, 0.001), "followers"),  # the leader has waited for the second one
    ],
)
def test_the_phases_of_a_write_add_up_to_its_latency(answered: int, waits: tuple[float, ...], longest: str) -> None:
    dialogue = Dialogue(connection=Connection(A, LEADER)).execute("INSERT INTO t VALUES (1)")
    *before, asked, answer = dialogue.frames
    entries = [(1, table.COMMAND, bytes(4144))]
    raft = []
    for follower, stored in zip(FOLLOWERS, (20, 60), strict=True):
        fields = {"term": 1, "prev_log_index": 4, "prev_log_term": 1}
        raft += sends(5, LEADER, follower, type_=table.APPEND_ENTRIES, fields=fields, entries=entries)
        done = {"term": 1, "last_log_index": 5}
        raft += sends(stored, follower, LEADER, type_=table.APPEND_ENTRIES_RESULT, fields=done)
    packets = timed(*((0, frame) for frame in before), *raft, (0, asked), (answered, answer))
    (statement,) = _statements_of(packets)
    assert statement.write is not None
    assert (statement.write.entries, statement.write.bytes) == (1, 4144)
    assert statement.waits is not None
    assert statement.waits == pytest.approx(waits)
    assert statement.waits.longest == longest
    assert sum(statement.waits) == pytest.approx(statement.seconds)


def test_a_locked_database_names_the_lock_holder(tmp_path: Path) -> None:
    """A starts writing in its fourth exchange, at 30 ms. B is refused at 201 ms."""
    holder = Dialogue(connection=Connection(A, LEADER)).execute("BEGIN").execute("UPDATE t SET v = 'secret'")
    opened, (begin, begun, update, updated) = holder.frames[:-4], holder.frames[-4:]
    refused = Dialogue(connection=Connection(B, LEADER)).fail("INSERT INTO t VALUES (1)", 5, "database is locked")
    *others, asked, answer = refused.frames
    packets = timed(
        *((0, frame) for frame in (*opened, *others)),
        *((10, begin), (11, begun), (30, update), (31, updated), (200, asked), (201, answer)),
    )
    (failed,) = (statement for statement in _statements_of(packets) if statement.outcome == "failed")
    assert failed.locked_by is not None
    assert str(failed.locked_by.stream.source) == "10.0.0.8:40000"
    assert failed.ended is not None
    assert failed.locked_by.seconds(failed.ended) == pytest.approx(0.171)
    path = tmp_path / "locked.pcap"
    path.write_bytes(pcap(*packets))
    line = run("sql", str(path)).lines[-1]
    assert "database is locked possibly by 10.0.0.8:40000 for 171 ms (tx 1, UPDATE t SET v = ?): INSERT" in line
    narrow = run_on_terminal("sql", str(path), columns=80).lines[-1]
    assert "possibly by *.0.8:40000 for" in narrow
    top = " ".join(run("sql", "--top", str(path)).out.split())
    assert (
        "1 statement found the database locked, possibly by 10.0.0.8:40000, which still held the lock at the end" in top
    )
    (record,) = (record for record in run("sql", "--json", str(path)).records if record["locked_by"])
    assert (record["locked_by"], record["locked_by_transaction"]) == ("10.0.0.8:40000", 1)


def test_a_lock_of_another_database_is_not_blamed() -> None:
    """Each database has its own lock. Its name is known from OPEN."""
    frames: list[bytes] = []
    for client, database in ((A, "one"), (B, "other")):
        dialogue = Dialogue(connection=Connection(client, LEADER))
        dialogue.send(encode_request("OPEN", {"filename": database, "flags": 0, "vfs": ""}))
        dialogue.answer(encode_response("DB", {"database": 0}))
        if client is A:
            dialogue.execute("BEGIN").execute("UPDATE t SET v = 1")
        else:
            dialogue.fail("INSERT INTO t VALUES (1)", 5, "database is locked")
        frames += dialogue.frames
    *_, failed = _statements_of(capture(frames))
    assert (failed.outcome, failed.database, failed.locked_by) == ("failed", "other", None)


def test_a_writer_that_had_already_finished_is_not_blamed() -> None:
    done = Dialogue(connection=Connection(A, LEADER)).execute("UPDATE t SET v = 1")
    refused = Dialogue(connection=Connection(B, LEADER)).fail("INSERT INTO t VALUES (1)", 5, "database is locked")
    *_, failed = _statements_of(capture([*done.frames, *refused.frames]))
    assert (failed.outcome, failed.locked_by) == ("failed", None)


def test_statement_bytes_equal_entry_bytes() -> None:
    """All entries with a command that the leader sent for this client's statements, by index."""
    sizes = {}
    for message in run("messages", "--json", "--type", "AppendEntries", KINDS).records:
        sizes |= {entry["index"]: entry["size"] for entry in message["entries"] if entry["type"] == "command"}
    records = run("sql", "--json", KINDS).records
    written = [record["bytes"] for record in records if record["bytes"]]
    # No client requested the first, which opens the database, and the server exited before it answered the last.
    assert sum(written) <= sum(sizes.values())
    assert set(written) <= {*sizes.values(), 3 * 4144}
    (group, *_) = json.loads(run("sql", "--top", "--json", KINDS).out)
    assert sum(item["bytes"] for item in json.loads(run("sql", "--top", "--json", KINDS).out)) == sum(written)
    assert group["seconds"] > 0


def test_commit_time_is_attributed_to_the_transactions_writes(tmp_path: Path) -> None:
    dialogue = Dialogue().execute("BEGIN").execute("UPDATE t SET v = 1").execute("SELECT 1", 0).execute("COMMIT")
    path = tmp_path / "commit.pcap"
    path.write_bytes(pcap(*dialogue.packets()))
    assert run("sql", str(path)).lines[-1].endswith("COMMIT (open for 7 ms)")
    assert "The longest transaction was open for 7 ms: tx 1 from 10.0.0.1:40000" in run("sql", "--top", str(path)).out
    groups = {
        group["statement"]: group["seconds"] for group in json.loads(run("sql", "--top", "--json", str(path)).out)
    }
    assert groups == {"UPDATE t SET v = ?": 0.002, "BEGIN": 0.001, "SELECT ?": 0.001, "COMMIT": 0.0}


def test_an_index_jump_is_not_iterated_over() -> None:
    """Iterating up to it would never end."""
    raft = []
    for at, index in ((1, 4), (2, 2**60)):
        fields = {"term": 1, "prev_log_index": index, "prev_log_term": 1}
        entries = [(1, table.COMMAND, bytes(8))]
        raft += sends(at, LEADER, FOLLOWERS[0], type_=table.APPEND_ENTRIES, fields=fields, entries=entries)
    done = {"term": 1, "last_log_index": 2**60 + 1}
    raft += sends(3, FOLLOWERS[0], LEADER, type_=table.APPEND_ENTRIES_RESULT, fields=done)
    assert _statements_of(timed(*raft)) == []
