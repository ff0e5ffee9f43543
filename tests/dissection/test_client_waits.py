"""The findings for dqlite clients that waited long for a response."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from raft_dissect.api import analyze
from raft_dissect.capture import open_capture
from raft_dissect.dissection import Dissection
from raft_dissect.streams import Engine
from raft_dissect.values import Packet
from raft_dissect.wire import table
from raft_dissect.wire.client_codec import Value, encode_request, encode_response
from tests.support.build.capture_files import pcap
from tests.support.build.client_scripts import FOLLOWERS, LEADER, A, B, sends, timed
from tests.support.build.clients import DONE, LOST, Dialogue
from tests.support.build.packets import Connection
from tests.support.captures import block
from tests.support.drive.command import run
from tests.support.drive.recording import Replayed, items_of

if TYPE_CHECKING:
    Timed = tuple[int, bytes]

ROWS = encode_response("ROWS", {"columns": ("n",), "rows": ((Value(1, 1),),), "end": DONE})


def replicated(sent: int, *stored: int) -> list[Timed]:
    """An entry that the leader sends and its followers acknowledge, at the given milliseconds."""
    frames = []
    fields = {"term": 1, "prev_log_index": 4, "prev_log_term": 1}
    done = {"term": 1, "last_log_index": 5}
    for follower, at in zip(FOLLOWERS, stored, strict=True):
        entries = [(1, table.COMMAND, bytes(4144))]
        frames += sends(sent, LEADER, follower, type_=table.APPEND_ENTRIES, fields=fields, entries=entries)
        frames += sends(at, follower, LEADER, type_=table.APPEND_ENTRIES_RESULT, fields=done)
    return frames


def spread(dialogue: Dialogue, *times: int) -> list[Timed]:
    """Put the last packets of a connection at the given milliseconds, and all others at the start."""
    first = len(dialogue.frames) - len(times)
    return [*((0, frame) for frame in dialogue.frames[:first]), *zip(times, dialogue.frames[first:], strict=True)]


def found(path: Path, *frames: Timed, kind: str = "long_wait") -> str:
    """The report's findings of one kind."""
    path.write_bytes(pcap(*timed(*frames)))
    return " ".join(finding.text for finding in analyze(path).findings if finding.kind == kind)


@pytest.mark.parametrize(
    ("sent", "stored", "answered", "went"),
    [
        (200, (205, 206), 207, "SQLite took 200 ms of that to execute it or earlier statements"),
        (5, (140, 160), 161, "the followers took 155 ms of that to persist it"),
        (5, (20, 60), 130, "the leader took 110 ms of that to persist it"),
    ],
)
def test_finding_names_the_slowest_phase(
    sent: int, stored: tuple[int, int], answered: int, went: str, tmp_path: Path
) -> None:
    dialogue = Dialogue(connection=Connection(A, LEADER)).execute("INSERT INTO t VALUES ('secret')")
    output = found(tmp_path / "a.pcap", *spread(dialogue, 0, answered), *replicated(sent, *stored))
    who = f"Client 10.0.0.8:40000 waited {answered} ms for server 2 to answer"
    assert output == f"{who} `INSERT INTO t VALUES (?)`: {went}."


def test_a_query_waits_only_for_sqlite(tmp_path: Path) -> None:
    query = encode_request("QUERY_SQL", {"database": 0, "sql": "SELECT n FROM t"})
    dialogue = Dialogue(connection=Connection(A, LEADER)).send(query).answer(ROWS)
    output = found(tmp_path / "a.pcap", *spread(dialogue, 100, 600), *replicated(5, 6, 7))
    assert output.endswith("`SELECT n FROM t`: SQLite took that long to execute it or earlier statements.")


def test_concurrent_writer_is_named(tmp_path: Path) -> None:
    """A writes from 30 to 900 ms; B asks at 50 and is answered at 910 ms."""
    holder = Dialogue(connection=Connection(A, LEADER)).execute("BEGIN").execute("UPDATE t SET v = 1").execute("COMMIT")
    waiting = Dialogue(connection=Connection(B, LEADER)).execute("INSERT INTO t VALUES (1)")
    frames = *spread(holder, 10, 11, 30, 31, 899, 900), *spread(waiting, 50, 910)
    assert "meanwhile client 10.0.0.8:40000 was writing for 870 ms" in found(
        tmp_path / "a.pcap", *frames, *replicated(5, 6, 7)
    )


@pytest.mark.parametrize(("refused", "is_reported"), [(250, True), (60, False)])
def test_long_lock_holder_is_reported(refused: int, is_reported: bool, tmp_path: Path) -> None:
    """A writes from 30 ms on; B is refused once."""
    holder = Dialogue(connection=Connection(A, LEADER)).execute("BEGIN").execute("UPDATE t SET v = 1")
    other = Dialogue(connection=Connection(B, LEADER)).fail("INSERT INTO t VALUES (1)", 5, "database is locked")
    frames = *spread(holder, 10, 11, 30, 31), *spread(other, refused - 1, refused), *replicated(5, 6, 7)
    output = found(tmp_path / "a.pcap", *frames, kind="locked_database")
    assert output.startswith("1 statement found the database locked on server 2, such as `INSERT") == is_reported
    assert output.endswith("The longest hold was 220 ms, probably by client 10.0.0.8:40000.") == is_reported


def test_all_statements_that_found_the_database_locked_are_counted(tmp_path: Path) -> None:
    dialogue = Dialogue(connection=Connection(B, LEADER))
    for _ in range(12):
        dialogue.fail("INSERT INTO t VALUES (1)", 5, "database is locked")
    output = found(tmp_path / "a.pcap", *spread(dialogue), *replicated(5, 6, 7), kind="locked_database")
    assert output.startswith("12 statements found the database locked on server 2")
    assert output.endswith("The capture does not show who was writing.")


def test_idle_client_is_not_waiting(tmp_path: Path) -> None:
    dialogue = Dialogue(connection=Connection(A, LEADER)).execute("UPDATE t SET v = 1").execute("UPDATE t SET v = 2")
    assert found(tmp_path / "a.pcap", *spread(dialogue, 10, 11, 5000, 5001), *replicated(5, 6, 7)) == ""


def test_lost_leadership_is_reported() -> None:
    """According to tshark, the request is in frame 500 and the response comes 0.565 s later."""
    (finding,) = (finding for finding in analyze(LOST).findings if finding.kind == "long_wait")
    assert finding.evidence[0].frame == 500
    assert "waited 565 ms for server 1" in finding.text
    assert "then it failed" in finding.text


def test_longest_wait_is_taken_from_the_requested_period(tmp_path: Path) -> None:
    """An earlier wait of 9 s would otherwise hide one of 200 ms."""
    dialogue = Dialogue(connection=Connection(A, LEADER)).execute("UPDATE t SET v = 1").execute("UPDATE t SET w = 2")
    frames = *spread(dialogue, 10, 9010, 9500, 9700), *replicated(5, 6, 7), *replicated(9400, 9401, 9402)
    (tmp_path / "a.pcap").write_bytes(pcap(*timed(*frames)))
    output = " ".join(run("report", "--from", "9.3", str(tmp_path / "a.pcap")).out.split())
    assert "waited 200 ms for server 2 to answer `UPDATE t SET w = ?`" in output


def test_waits_are_detected_in_blocks_and_in_single_packets() -> None:
    with open_capture([LOST]) as opened:
        packets = [item for item in opened if isinstance(item, Packet)]
    one_by_one, in_block = Engine(), Engine()
    for packet in packets:
        one_by_one.feed(packet)
    in_block.feed_block(block(packets))
    first, second = ([(wait.asked, wait.answered) for wait in engine.turns.waits] for engine in (one_by_one, in_block))
    assert first == second
    assert first


@pytest.mark.parametrize(
    ("columns", "code", "message", "locked"), [(5, 1, "malformed JSON", 0), (1, 5, "database is locked", 1)]
)
def test_a_lock_failure_is_detected_by_its_code_not_its_columns(
    columns: int, code: int, message: str, locked: int
) -> None:
    dialogue = Dialogue(connection=Connection(A, LEADER)).execute("BEGIN")
    dialogue.send(encode_request("QUERY_SQL", {"database": 0, "sql": "SELECT 1"}))
    dialogue.answer(
        encode_response("FAILURE", {"columns": "c" * columns, "rows": (), "code": code, "message": message})
    )
    dissection = Dissection(dialogue.packets(), waits=True)
    list(dissection)
    waited = dissection.waited()
    assert sum(waited.locked.values()) == locked
    assert [statement.sql for statement in waited.statements] == ["SELECT 1"] * locked


def test_a_wait_that_spans_many_small_blocks_is_found() -> None:
    """The recorder's files are read in small blocks. According to tshark, one response takes 0.565 s."""
    dissection = Dissection(Replayed(items_of(Path(LOST))), waits=True)
    list(dissection)
    assert 565 in [round(1000 * (statement.seconds or 0)) for statement in dissection.waited().statements]
