"""SQL with a secret in every place that can hold one."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from tests.support.build.canaries import Canaries

    Statement = tuple[str, tuple[int | float | str | bytes, ...]]


def writes(secret: Canaries) -> list[Statement]:
    """Statements that succeed, with their parameters. Some tables have rows that look like SQLite's own."""
    wide, pairs, keyed, column = (secret.name(f"{kind} name") for kind in ("table", "table", "table", "column"))
    first_row = secret.integer("row ids in interior pages")
    return [
        (f"CREATE TABLE {wide} (id INTEGER PRIMARY KEY, {column}, b, c, d DEFAULT '{secret.text('default')}')", ()),
        (f"CREATE TABLE {pairs} (k TEXT, n INTEGER CHECK (n <> {secret.integer('check')}))", ()),
        (f"CREATE TABLE {keyed} (k TEXT PRIMARY KEY, n INTEGER) WITHOUT ROWID", ()),
        ("CREATE TABLE lookalike (type, name, tbl_name, rootpage, sql)", ()),
        ("CREATE TABLE counted (id INTEGER PRIMARY KEY AUTOINCREMENT, v UNIQUE)", ()),
        (f"CREATE INDEX {secret.name('index name')} ON {wide} (b) WHERE b <> '{secret.text('partial index')}'", ()),
        (f"CREATE VIEW {secret.name('view name')} AS SELECT '{secret.text('view')}'", ()),
        (
            f"CREATE TRIGGER guard BEFORE DELETE ON {pairs} BEGIN SELECT RAISE(ABORT, '{secret.text('raised')}'); END",
            (),
        ),
        (
            f"INSERT INTO {wide} VALUES (?, ?, ?, ?, ?)",
            (secret.integer("row id"), secret.text("text"), secret.integer("indexed"), secret.real("real"), b""),
        ),
        (f"INSERT INTO {wide} (b, c) VALUES (?, ?)", (secret.blob("blob"), secret.text("overflow") * 700)),
        (f"INSERT INTO {wide} (b) VALUES (?)", (secret.text("overflowing key") * 200,)),
        (
            f"INSERT INTO {wide} (id, b, c, d) VALUES ({secret.integer('literal row id')}, '{secret.text('literal')}', "
            f"x'{secret.blob('blob literal').hex()}', {secret.real('real literal')!r})",
            (),
        ),
        (
            f"WITH RECURSIVE s(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM s WHERE n < 40) INSERT INTO {wide} (id, b) "
            "SELECT ? + n, ? || n FROM s",
            (first_row, secret.text("keys in interior pages") * 12),
        ),
        (f"INSERT INTO {keyed} VALUES (?, ?)", (secret.text("key"), secret.integer("last column of an index"))),
        (f"INSERT INTO {pairs} VALUES (?, ?)", (secret.text("like a sequence"), 1)),
        (f"INSERT INTO {pairs} VALUES (?, ?)", ("sqlite_" + secret.text("like a built-in"), secret.integer("counter"))),
        (
            "INSERT INTO lookalike VALUES ('table', ?, ?, 2, ?)",
            (secret.text("like a table"), secret.text("like its owner"), secret.text("like its SQL")),
        ),
        ("INSERT INTO lookalike VALUES ('view', 'a', 'b', ?, '')", (secret.text("like a root page"),)),
        ("INSERT INTO counted VALUES (?, 1)", (secret.integer("sqlite_sequence"),)),
        (f'UPDATE {wide} SET d = coalesce(NULL, "{secret.text("double quotes")}") WHERE c IS NOT NULL', ()),
        (f'UPDATE {keyed} SET k = "{secret.punctuation("double-quoted punctuation")}"', ()),
        (f"UPDATE {keyed} /* {secret.text('comment')} */ SET n = n -- {secret.punctuation('line comment')}", ()),
        (f"DELETE FROM {wide} WHERE length(c) > 1000", ()),
    ]


def queries(secret: Canaries) -> list[Statement]:
    """Statements that return rows."""
    return [
        ("SELECT * FROM lookalike", ()),
        ("SELECT sql FROM sqlite_master", ()),
        (f"SELECT '{secret.text('column named by a literal')}', {secret.integer('column named by a number')}", ()),
        ("SELECT ?, ?, ?", (secret.text("text in a row"), secret.integer("integer in a row"), secret.blob("in a row"))),
    ]


def failures(secret: Canaries) -> list[Statement]:
    """Statements that SQLite or dqlite may refuse, often with a message that quotes them."""
    return [
        (f"SELECT 1 2 '{secret.text('after a syntax error')}'", ()),
        (f"SELECT 1 AS a 'one\n{secret.text('second line of an error')}'", ()),
        (f"SELECT 'O'{secret.text('after a stray quote')} x'", ()),
        (f"SELECT '{secret.text('unterminated string')}", ()),
        (f"SELECT 1{secret.text('unrecognized token')}", ()),
        (f"INSERT INTO lookalike VALUES ({secret.text('unquoted string')}, 1, 1, 1, 1)", ()),
        (f'SELECT * FROM "{secret.name("quoted name")}", [{secret.name("name in brackets")}]', ()),
        (f"SELECT :{secret.name('named parameter')} FROM missing", ()),
        (f"PRAGMA key = {secret.text('pragma')}", ()),
        (f"PRAGMA user_version = {secret.integer('user version', 31)}", ()),
        (f"CREATE VIRTUAL TABLE v USING nothing({secret.text('module argument')})", ()),
        ("UPDATE lookalike SET name = json_extract('{}', ?)", (secret.text("JSON path"),)),
    ]
