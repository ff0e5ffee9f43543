"""The reconstructed databases equal those that the servers hold."""

from __future__ import annotations

import sqlite3
import tracemalloc
from contextlib import closing
from functools import partial
from random import Random
from typing import TYPE_CHECKING

import pytest

from raft_dissect.api import databases as databases_of
from raft_dissect.capture import open_capture
from raft_dissect.content import Content, ContentBuilder, Database
from raft_dissect.content.log import Indexes
from raft_dissect.content.payloads import MAX_BUFFERED
from raft_dissect.dissection import Dissection
from raft_dissect.values import Message, Packet
from raft_dissect.wire import dqlite
from tests.support import captures
from tests.support.build import databases, growth
from tests.support.build.content import REPLACED, SNAPSHOT, STATEMENTS
from tests.support.build.databases import CHECKPOINT, FRAMES, UNDO, Step, append, checkpointed, dumps, replicated, steps
from tests.support.build.scripts import Script

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable
    from pathlib import Path


def contents(packets: Iterable[Packet], is_over: Callable[[int], bool] | None = None) -> Content:
    """The replicated content of the only cluster in a capture."""
    builder = ContentBuilder(is_over)
    for batch in Dissection(packets, **builder.reading).batches():
        builder.feed(batch)
    (content,) = builder.contents()
    assert content is not None
    return content


def only(content: Content) -> Database:
    (database,) = content.databases
    return database


def image(content: Content) -> bytes:
    return b"".join(only(content).content())


def packets(path: Path) -> list[Packet]:
    with open_capture([str(path)]) as opened:
        return [item for item in opened if isinstance(item, Packet)]


def appended(packets: Iterable[Packet], name: str = "AppendEntries") -> list[Message]:
    events = Dissection(packets, keep_payload=True)
    return [event for event in events if isinstance(event, Message) and event.name == name]


# Real servers


def test_database_equals_each_servers_dump() -> None:
    found = packets(REPLACED)
    dumped = dumps(found, 9000)
    assert len(dumped) == 6
    own = image(contents(found))
    assert [checkpointed(*dump.values()) for dump in dumped] == [own] * 6


def test_database_equals_the_snapshot_at_the_same_index() -> None:
    found = captures.packets(SNAPSHOT)
    (snapshot,) = appended(found, "InstallSnapshot")
    index = snapshot.fields["last_index"]
    later_ns = min(message.place.time_ns for message in appended(found) if message.fields["leader_commit"] > index)
    content = contents(found, lambda time_ns: time_ns >= later_ns)
    assert snapshot.payload is not None
    (database,) = dqlite.decode_snapshot(snapshot.payload)
    assert (content.last_index, image(content)) == (index, database.main)


def test_snapshot_and_later_entries_are_enough() -> None:
    found = captures.packets(SNAPSHOT)
    (snapshot,) = appended(found, "InstallSnapshot")
    later = contents(found[snapshot.first.frame - 1 :])
    assert (later.missing, image(later)) == (None, image(contents(found)))


def test_traffic_to_one_follower_is_enough() -> None:
    found = captures.packets("dq1-dqlite-1.18.6.pcap")
    everything = contents(found)
    followers = {message.stream.destination.host for message in appended(found)}
    assert len(followers) > 1
    for host in followers:
        address = bytes(map(int, host.split(".")))
        own = [packet for packet in found if address in packet.data[26:34]]
        assert image(contents(own)) == image(everything)


def test_python_api_gives_the_same_databases() -> None:
    (content,) = databases_of(str(REPLACED))
    assert image(content) == image(contents(packets(REPLACED)))


# Formats of all releases


def test_multi_entry_transaction_applies_only_once_committed() -> None:
    first, second, third, fourth = steps(*STATEMENTS)
    commands = [first.frames(transaction=1), second.frames(transaction=2, commits=0), third.frames(transaction=2)]
    assert image(contents(replicated(commands[:2]).packets())) == first.image
    assert image(contents(replicated(commands).packets())) == third.image
    checkpoint = dqlite.encode_command(dqlite.Command(CHECKPOINT, "db"))
    undo = dqlite.encode_command(dqlite.Command(UNDO, tx_id=3))
    commands += [checkpoint, fourth.frames(transaction=3, commits=0), undo]
    assert image(contents(replicated(commands).packets())) == third.image


def test_wal_of_a_snapshot_belongs_to_the_database(tmp_path: Path) -> None:
    file = tmp_path / "db"
    with closing(sqlite3.connect(file, isolation_level=None)) as connection:
        connection.execute("PRAGMA journal_mode = WAL")
        connection.execute(STATEMENTS[0])
        connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")
        for statement in STATEMENTS[1:]:
            connection.execute(statement)
        main, wal = file.read_bytes(), (tmp_path / "db-wal").read_bytes()
    assert wal
    snapshot = dqlite.encode_snapshot([dqlite.Database("db", main, wal)])
    script = Script().send(1, 2, "InstallSnapshot", {"term": 1, "last_index": 9, "last_term": 1}, data=snapshot)
    assert image(contents(script.packets())) == checkpointed(main, wal) != main


# Committed and uncommitted entries


def test_entry_that_a_later_leader_overwrites_is_not_applied() -> None:
    first, second, third, _ = steps(*STATEMENTS)
    script = replicated([first.frames(), second.frames()], commit=1)
    other = steps(STATEMENTS[0], "INSERT INTO t (v) VALUES ('other')")[1]
    append(script, 2, 2, other.frames(), commit=1, term=2, leader=3)
    append(script, 1, 2, commit=2, term=2, leader=3)
    assert image(contents(script.packets())) == other.image
    append(script, 2, 3, third.frames(), commit=3)  # from the old leader, which is unaware of its successor
    assert image(contents(script.packets()[:-1])) == other.image


def test_database_at_a_time_has_only_the_commits_until_then() -> None:
    found = steps(*STATEMENTS)
    script = replicated([step.frames() for step in found])
    times = [event.place.time_ns for event in Dissection(script.packets()) if isinstance(event, Message)]
    for index, step in enumerate(found, 1):
        reported_ns = times[index]  # entry N is committed by the next message
        assert (
            image(contents(script.packets(), lambda time_ns, reported_ns=reported_ns: time_ns > reported_ns))
            == step.image
        )


def test_recreated_cluster_has_its_own_databases() -> None:
    old, new = steps(*STATEMENTS), steps("CREATE TABLE other (v TEXT)", "INSERT INTO other VALUES ('x')")
    script = replicated([step.frames() for step in old]).kill(1).wait(20_000)
    append(script, 2, 1, new[0].frames(), new[1].frames(), commit=1)
    append(script, 2, 3, commit=2)
    assert image(contents(script.packets())) == new[1].image


# Deleted and malformed databases


def _snapshot(script: Script, index: int, *files: dqlite.Database, follower: int = 2) -> Script:
    fields = {"term": 1, "last_index": index, "last_term": 1}
    return script.send(1, follower, "InstallSnapshot", fields, data=dqlite.encode_snapshot(files))


def test_database_that_a_later_snapshot_lacks_is_deleted() -> None:
    (step,) = steps(STATEMENTS[0])
    script = _snapshot(replicated([step.frames("gone")]), 9, dqlite.Database("kept", step.image, b""))
    found = contents(script.packets()).databases
    assert [(database.is_deleted, database.is_whole) for database in found] == [(True, False), (False, True)]


def test_late_snapshot_does_not_undo_later_entries() -> None:
    found = steps(*STATEMENTS)
    script = _snapshot(replicated([found[3].frames()], first=4), 3, dqlite.Database("db", found[2].image, b""))
    assert image(contents(script.packets())) == found[3].image


def test_empty_file_in_a_snapshot_is_not_a_database() -> None:
    (step,) = steps(STATEMENTS[0])
    script = _snapshot(Script(), 9, dqlite.Database("empty", b"", b""), dqlite.Database("db", step.image, b""))
    assert image(contents(script.packets())) == step.image


@pytest.mark.parametrize("size", [0, 2, 513])
def test_file_with_an_invalid_page_size_is_not_a_database(size: int) -> None:
    (step,) = steps(STATEMENTS[0])
    main = step.image[:16] + size.to_bytes(2, "big") + step.image[18:]
    database = only(contents(_snapshot(Script(), 9, dqlite.Database("db", main, b"")).packets()))
    assert (database.is_invalid, database.is_whole, len(database.pages)) == (True, False, 1)


def test_invalid_page_sizes_in_a_wal_or_a_command_write_no_pages() -> None:
    (step,) = steps(STATEMENTS[0])
    wal = bytes(32) + ((1).to_bytes(4, "big") * 2 + bytes(16)) * 10  # frames of 0 bytes that commit page 1
    script = _snapshot(Script(), 9, dqlite.Database("db", step.image, wal))
    assert image(contents(script.packets())) == step.image
    command = dqlite.encode_command(dqlite.Command(FRAMES, "db", 0, 0, 1, 2, (1, 2, 3, 4), (b"ab",) * 4))
    assert contents(replicated([command]).packets()).databases == ()


def test_page_count_of_zero_leaves_the_size_unknown() -> None:
    (step,) = steps(STATEMENTS[0])
    first = step.pages[1][:28] + bytes(4) + step.pages[1][32:]
    database = only(contents(replicated([Step({**step.pages, 1: first}, b"").frames()]).packets()))
    assert (database.n_pages, database.is_whole, database.is_deleted) == (None, False, False)


# Time and memory


@pytest.mark.parametrize("new_terms", [False, True])
def test_uncommitted_entries_take_linear_time(new_terms: bool) -> None:
    def work(count: int) -> int:
        script = Script()
        for index in range(1, count + 1):
            term = index if new_terms else 1
            fields = {"term": term, "prev_log_index": index - 1, "prev_log_term": 1, "leader_commit": 1}
            script.send(1, 2, "AppendEntries", fields, entries=[(1, 1, bytes(8))])
        builder = ContentBuilder()
        batches = Dissection(script.packets(), **builder.reading).batches()
        return sum(growth.steps(partial(builder.feed, batch)) for batch in batches)

    work(2)  # imports are not counted
    assert work(400) < 4.3 * work(100)


def test_pages_are_stored_once_however_often_they_are_sent() -> None:
    _, step = steps(STATEMENTS[0], f"INSERT INTO t (v) VALUES (randomblob({4 * MAX_BUFFERED}))", page_size=4096)
    script = append(Script(), 2, 1, step.frames(), commit=1)
    append(script, 3, 1, step.frames(), commit=1)
    _snapshot(script, 9, dqlite.Database("db", step.image, b""))
    found = script.packets()
    tracemalloc.start()
    try:
        content = contents(found)
        assert tracemalloc.get_traced_memory()[1] < 1.75 * len(step.image)
    finally:
        tracemalloc.stop()
    assert image(content) == step.image


def test_large_entry_is_applied_between_small_ones() -> None:
    found = steps(
        STATEMENTS[0], f"INSERT INTO t (v) VALUES (randomblob({MAX_BUFFERED}))", STATEMENTS[1], page_size=4096
    )
    script = append(Script(), 2, 1, *(step.frames() for step in found), commit=3)
    assert image(contents(script.packets())) == found[-1].image


# Missing entries


def test_database_lacks_pages_that_were_written_before_a_missing_entry() -> None:
    found = steps(*STATEMENTS)
    content = contents(replicated([found[2].frames()], first=3).packets())
    assert content.missing == (1, 2)
    lacking = {number for first, last in only(content).missing for number in range(first, last + 1)}
    assert lacking == set(databases.pages_of(found[2].image)) - set(found[2].pages) != set()
    with pytest.raises(ValueError, match="missing"):
        image(content)


def test_lost_entry_is_recovered_from_a_later_copy_to_another_follower() -> None:
    found = steps(*STATEMENTS)
    script = Script()
    for index in (1, 2, 4):
        append(script, 2, index, found[index - 1].frames(), commit=index - 1)
    assert contents(script.packets()).missing == (3, 3)
    append(script, 3, 3, found[2].frames(), found[3].frames(), commit=4)
    content = contents(script.packets())
    assert (content.missing, image(content)) == (None, found[3].image)


def test_non_dqlite_commands_create_no_database() -> None:
    content = contents(captures.packets("s1-canon-0.18.1.pcap"))
    assert content.databases == ()


@pytest.mark.parametrize("seed", range(20))
def test_missing_indexes_are_those_that_were_not_added(seed: int) -> None:
    chance = Random(seed)
    indexes, added = Indexes(), set()
    for _ in range(12):
        first = chance.randrange(1, 40)
        last = first + chance.randrange(4)
        indexes.add(first, last)
        added.update(range(first, last + 1))
        assert {index for index in range(1, 50) if index in indexes} == added
    for end in range(1, 45):
        gone = [index for index in range(1, end + 1) if index not in added]
        run = next((first for first in reversed(gone) if first - 1 not in gone), None)
        assert indexes.missing(end) == (None if run is None else (run, gone[-1]))
