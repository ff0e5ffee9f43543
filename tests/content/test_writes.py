"""The report's "Writes" section: the most written tables, and the most written row."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from itertools import pairwise
from random import Random
from typing import TYPE_CHECKING

import pytest

from raft_dissect.api import analyze
from raft_dissect.content.trees import Trees
from raft_dissect.content.writes import changed_rows
from raft_dissect.dissection import Dissection
from raft_dissect.values import Message
from raft_dissect.wire import MalformedError
from raft_dissect.wire.btree import LEAF_TABLE, Btree, values
from raft_dissect.wire.dqlite import Command, encode_command
from tests.support.build import growth
from tests.support.build.capture_files import pcap
from tests.support.build.content import REPLACED, SNAPSHOT, WHO_WRITES
from tests.support.build.databases import FRAMES, PAGE, Step, pages_of, replicated, steps
from tests.support.drive.command import run

if TYPE_CHECKING:
    from pathlib import Path

    from raft_dissect.cluster.facts import Written

LEASE = "/registry/leases/kube-system/kube-controller-manager"
KINE = (
    "CREATE TABLE kine (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT, value BLOB)",
    "CREATE INDEX kine_name ON kine (name)",
    *(f"INSERT INTO kine (name, value) VALUES ('lease-{n % 3}', zeroblob(90))" for n in range(40)),
)


def section(*options: str) -> str:
    """That section for a cluster in which one lease causes most writes."""
    done = run("report", str(WHO_WRITES), *options)
    return done.out.partition("\nWrites\n")[2].partition("\n\n")[0]


def test_report_names_the_most_written_table() -> None:
    row = section().splitlines()[1].split()
    assert row[:4] == ["test.db", "kine", "38", "100%"]


def test_most_written_row_is_named_if_values_are_requested() -> None:
    assert f"97% of the writes to kine change\n  {LEASE}" in section("--values")


@pytest.mark.parametrize("options", [(), ("--json",), ("--html", "-"), ("--csv", "writes"), ("--trace", "-")])
def test_no_content_is_shown_by_default(options: tuple[str, ...]) -> None:
    assert "registry" not in run("report", str(WHO_WRITES), *options).out
    assert options in [(), ("--trace", "-")] or "kine" in run("report", str(WHO_WRITES), *options).out


def test_writes_are_limited_to_the_requested_period() -> None:
    records = run("messages", "--json", "--type", "AppendEntries", "--from", "02:42:28", SNAPSHOT).records
    commands = {entry["index"] for record in records for entry in record["entries"] if entry["type"] == "command"}
    report = run("report", SNAPSHOT, "--from", "02:42:28").out
    assert f"the first {len(commands)} log entries" in " ".join(report.split())


def written(*commands: bytes) -> dict[tuple[str, str | None], Written]:
    """The report's facts for each table and index that some entries change."""
    (facts,) = analyze(replicated(commands).packets()).clusters
    return {(fact.table or "?", fact.index_name): fact for fact in facts.writes}


def test_index_and_table_are_counted_separately() -> None:
    found = written(*(step.frames() for step in steps(*KINE)))
    assert found["kine", None].entries == len(KINE) - 1  # creating an index on an empty table does not change the table
    assert found["kine", "kine_name"].entries == len(KINE) - 1
    assert found["kine", None].bytes == found["kine", None].pages * PAGE


def test_page_size_may_shrink_between_entries() -> None:
    commands = (Command(FRAMES, "db", 0, 0, 1, size, (2,), (b"\xff" * size,)) for size in (2 * PAGE, PAGE))
    (fact,) = written(*map(encode_command, commands)).values()
    assert (fact.kind, fact.entries, fact.bytes, fact.changed_bytes) == ("other", 2, 3 * PAGE, None)


def test_table_is_named_without_a_schema_by_its_row_ids() -> None:
    found = steps(*KINE)[30:]
    assert not any(1 in step.pages and step.pages[1][100:] != found[0].image[100:PAGE] for step in found)
    later = [step._replace(pages={n: page for n, page in step.pages.items() if n != 1}) for step in found]
    assert written(*(step.frames() for step in later))["kine", None].entries == len(later)


def without_schema(*statements: str, since: int) -> tuple[Written, ...]:
    """The facts for the entries from one statement on, which contain no schema page."""
    later = [step._replace(pages={n: page for n, page in step.pages.items() if n != 1}) for step in steps(*statements)]
    (facts,) = analyze(replicated([step.frames() for step in later[since:]]).packets()).clusters
    return facts.writes


TABLES = (
    "CREATE TABLE images (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT UNIQUE)",
    "CREATE TABLE nodes (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT)",
)


def test_table_named_by_a_single_entry_is_only_likely() -> None:
    found = without_schema(*TABLES, "INSERT INTO images (name) VALUES ('x')", since=2)
    assert {(fact.kind, fact.table, fact.likely_table) for fact in found} == {
        ("table", None, "images"),
        ("index", None, "images"),
        ("table", None, "sqlite_sequence"),
    }


def test_tables_that_get_the_same_row_id_are_not_named() -> None:
    both = "CREATE TRIGGER c AFTER INSERT ON images BEGIN INSERT INTO nodes (name) VALUES (new.name); END"
    found = without_schema(*TABLES, both, "INSERT INTO images (name) VALUES ('x')", since=3)
    assert [(fact.table, fact.likely_table) for fact in found] == [(None, None)] * 4


def test_tables_of_a_running_lxd_are_named() -> None:
    """The expected names come from the schema that the same cluster replicated when it was created."""
    (cluster,) = analyze(REPLACED.with_name("lxd-midway.pcap.xz")).clusters
    named = {fact.page: fact.table or fact.likely_table for fact in cluster.writes}
    assert named.pop(4) == "sqlite_sequence"
    assert named == {11: "config", 12: "config", 84: "nodes", 131: "warnings", 132: "warnings", 133: "warnings"}


def test_entries_of_other_programs_produce_no_section() -> None:
    assert "Writes" not in run("report", "s1-canon-0.18.1.pcap").out


def test_small_entries_do_not_make_a_large_sample() -> None:
    """Each entry takes time regardless of its size, so a report must not examine 100,000 of a million."""
    packets = replicated([bytes(8)] * 300).packets()
    events = Dissection(packets, samples=1 << 20)
    assert sum(bool(event.payload) for event in events if isinstance(event, Message)) == 256


# Values are not names


@pytest.mark.parametrize("options", [(), ("--json",), ("--html", "-"), ("--csv", "writes"), ("--values",)])
def test_a_table_of_a_text_and_an_integer_does_not_name_others(options: tuple[str, ...]) -> None:
    out = run("report", str(REPLACED.with_name("value-as-table.pcap.xz")), *options).out
    assert "test.db" in out
    assert "sqlite_sequence" not in out
    assert ("CANARY" in out) == ("--values" in options)  # as the most written row


def test_arbitrary_names_are_guessed_only_with_values(tmp_path: Path) -> None:
    found = steps(*(statement.replace("kine", "private") for statement in KINE))[30:]
    later = [Step({n: page for n, page in step.pages.items() if n != 1}, b"").frames() for step in found]
    (tmp_path / "made.pcap").write_bytes(pcap(*replicated(later).packets()))
    assert "private" not in run("report", str(tmp_path / "made.pcap")).out
    assert "private" in run("report", str(tmp_path / "made.pcap"), "--values").out


def test_rows_in_a_page_that_the_schema_has_freed_are_not_names() -> None:
    """The long view takes an overflow page, which becomes the root of `notes`."""
    found = steps(
        f"CREATE VIEW v AS SELECT '{'x' * 600}'",
        "DROP VIEW v",
        "CREATE TABLE notes (a, b, c, d, e)",
        "INSERT INTO notes VALUES ('table', 'secret', 'secret', 2, 'CREATE TABLE')",
    )
    assert {table for table, _ in written(*(step.frames() for step in found))} - {"?"} == {"sqlite_schema", "notes"}


def test_rows_in_a_reused_page_are_not_names_when_an_entry_is_missing() -> None:
    tables = [f"t{number}" for number in range(20)]
    found = steps(
        "CREATE TABLE notes (a, b, c, d, e)",
        *(f"CREATE TABLE {table} (v)" for table in tables),
        *(f"DROP TABLE {table}" for table in tables),
        f"INSERT INTO notes SELECT 'table', 'secret', 'secret', value, 'no SQL' FROM json_each('{list(range(400))}')",
    )
    trees = Trees()
    for step in found[:21]:
        trees.put(step.pages)
    trees.put({number: page for number, page in found[-1].pages.items() if number > 2})
    assert "secret" not in {tree.table for tree in trees.roots.values()}


# Pages are reused, and have other shapes


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("dropped-table", {"big": 7, "small": 1}),
        ("without-rowid", {"kv": 4}),
        ("utf16", {"people": 4}),
    ],
)
def test_entries_count_for_the_table_that_their_statement_wrote(name: str, expected: dict[str, int]) -> None:
    (cluster,) = analyze(REPLACED.with_name(f"{name}.pcap.xz")).clusters
    tables = {fact.table: fact.entries for fact in cluster.writes if fact.kind == "table"}
    assert tables == {**expected, "sqlite_schema": tables["sqlite_schema"]}
    assert not any(fact.kind == "index" for fact in cluster.writes)


REUSE = ("CREATE TABLE old (v)", "CREATE TABLE kept (v)", *["INSERT INTO old VALUES (1)"] * 3, "DROP TABLE old")


def test_a_table_that_vacuum_moves_keeps_its_count() -> None:
    found = written(*(step.frames() for step in steps(*REUSE, "VACUUM", "INSERT INTO kept VALUES (1)")))
    assert (found["old", None].entries, found["kept", None].entries) == (5, 3)


def test_writes_to_an_unknown_table_do_not_count_for_the_next_one_at_its_page() -> None:
    *inserts, drop, create = steps(*REUSE, "CREATE TABLE new AS SELECT 1")[2:]
    found = written(*(Step({2: step.pages[2]}, b"").frames() for step in inserts), drop.frames(), create.frames())
    assert found["new", None].entries == 1


@pytest.mark.parametrize("encoding", ["UTF-8", "UTF-16le", "UTF-16be"])
def test_the_most_written_row_of_a_table_without_rowid_is_named(encoding: str, tmp_path: Path) -> None:
    table = "CREATE TABLE kv (k TEXT PRIMARY KEY, v) WITHOUT ROWID"
    rows = "INSERT INTO kv VALUES ('cold', 0), ('hot', 0)", *(f"UPDATE kv SET v = {n} WHERE k = 'hot'" for n in (1, 2))
    found = steps(f"PRAGMA encoding = '{encoding}'", table, *rows)[1:]
    (tmp_path / "made.pcap").write_bytes(pcap(*replicated([step.frames() for step in found]).packets()))
    assert "of the writes to kv change hot" in run("report", str(tmp_path / "made.pcap"), "--values").out


def test_a_page_whose_content_area_starts_with_an_invalid_cell_is_counted() -> None:
    page = bytearray(steps("CREATE TABLE t (k, n)", "INSERT INTO t VALUES ('kine', 1)")[1].pages[2])
    page[5:7], page[-1] = (PAGE - 1).to_bytes(2, "big"), 0x81
    (fact,) = written(Step({2: bytes(page)}, b"").frames()).values()
    assert (fact.kind, fact.entries) == ("table", 1)


def test_cells_that_overlap_are_malformed() -> None:
    page = bytearray(steps("CREATE TABLE t (v)", "INSERT INTO t VALUES (zeroblob(300))")[1].pages[2])
    page[3:5], page[10:12] = (2).to_bytes(2, "big"), page[8:10]
    with pytest.raises(MalformedError):
        list(Btree(bytes(page), 2).cells())


@pytest.mark.parametrize(
    "statements",
    [
        ("INSERT INTO t SELECT 'name' || value, value FROM json_each('{numbers}')", *["UPDATE t SET n = n + 1"] * 2),
        ("INSERT INTO t VALUES (zeroblob(100 * {size}), 1)",),
    ],
    ids=["counters", "overflow chain"],
)
def test_work_is_linear_in_the_size_of_entries(statements: tuple[str, ...]) -> None:
    def work(size: int) -> int:
        found = steps("CREATE TABLE t (k, n)", *(s.format(size=size, numbers=list(range(size))) for s in statements))
        commands = [Step({n: page for n, page in step.pages.items() if n != 1}, b"").frames() for step in found[1:]]
        return growth.steps(lambda: written(*commands))

    work(10)  # imports are not counted
    assert work(1600) < 4.5 * work(400)


# Pages as SQLite itself sees them


@pytest.fixture(scope="module")
def database(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A database with small and large rows, indexes, and reused pages."""
    file = tmp_path_factory.mktemp("writes") / "db"
    chance = Random(1)
    with closing(sqlite3.connect(file)) as connection:
        connection.execute(f"PRAGMA page_size = {PAGE}")
        for table in ("one", "two", "three"):
            connection.execute(f"CREATE TABLE {table} (id INTEGER PRIMARY KEY, name TEXT, size REAL, value BLOB)")
            connection.execute(f"CREATE INDEX {table}_name ON {table} (name)")
        for n in range(600):
            table = chance.choice(("one", "two", "three"))
            row = (f"name {n} é", chance.choice((None, 0.5, n)), chance.randbytes(chance.choice((0, 9, 400, 3000))))
            connection.execute(f"INSERT INTO {table} (name, size, value) VALUES (?, ?, ?)", row)
            if n % 5 == 0:
                connection.execute(f"DELETE FROM {chance.choice(('one', 'two'))} WHERE id % 7 = ?", (n % 7,))
        connection.commit()
    return file


def test_page_ownership_matches_sqlite(database: Path) -> None:
    with closing(sqlite3.connect(database)) as connection:
        try:
            expected = dict(connection.execute("SELECT pageno, name FROM dbstat"))
        except sqlite3.OperationalError as error:
            pytest.skip(f"SQLite has no dbstat here: {error}")
    trees = Trees()
    trees.put(pages_of(database.read_bytes()))
    found = {number: trees.tree(trees.top(number)) for number in expected}
    assert {number: tree and (tree.index_name or tree.table) for number, tree in found.items()} == expected


def test_rows_match_sqlite(database: Path) -> None:
    with closing(sqlite3.connect(database)) as connection:
        rows = connection.execute("SELECT id, name, size FROM one").fetchall()
    pages = pages_of(database.read_bytes())
    trees = Trees()
    found = []
    for number, tree in trees.put(pages).items():
        owner = trees.tree(trees.top(number))
        if tree.kind == LEAF_TABLE and owner is not None and owner.table == "one":
            found += [(cell.key, *list(values(cell.record))[1:3]) for cell in tree.cells()]
    assert sorted(found, key=repr) == sorted(rows, key=repr)


def test_rows_that_moved_to_another_page_count_as_unchanged() -> None:
    found = steps(*KINE[:1], *KINE[2:])
    for before, after in pairwise(found[1:]):
        numbers = [number for number in after.pages if number not in (1, 3)]  # the schema and sqlite_sequence
        old, new = (
            {number: Btree(pages[number], number) for number in numbers if number in pages}
            for pages in (pages_of(before.image), after.pages)
        )
        assert len(changed_rows(old, new)) == 1
