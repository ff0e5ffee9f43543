"""The normal form of SQL, which has no values."""

from __future__ import annotations

import pytest

from raft_dissect.clients.normal import MAX_NORMAL, understand
from tests.support.build.growth import steps


@pytest.mark.parametrize(
    ("text", "normal"),
    [
        ("SELECT * FROM t  WHERE a=1\n AND b = 'it''s'", "SELECT * FROM t WHERE a=? AND b = ?"),
        ("SELECT v1 FROM t2 -- secret\nWHERE x = -5.2e-3 /* secret */ ;", "SELECT v1 FROM t2 WHERE x = ?"),
        ("INSERT INTO t VALUES (1, 'a', NULL), (2, x'00FF', TRUE)", "INSERT INTO t VALUES (?, ...), ..."),
        (
            "SELECT a FROM t WHERE b IN (1,2,3) AND c IS NOT NULL",
            "SELECT a FROM t WHERE b IN (?, ...) AND c IS NOT NULL",
        ),
        (
            "UPDATE t SET a = :name WHERE b = ?1 AND c = @c AND d = $d",
            "UPDATE t SET a = ? WHERE b = ? AND c = ? AND d = ?",
        ),
        ("SELECT 0x1F, a.b FROM a", "SELECT ?, a.b FROM a"),
        ("SELECT 'no end", "SELECT ?"),
        ("SELECT 1 /* no end, secret", "SELECT ?"),
        # Double quotes are for names, but SQLite treats an unknown name as a string.
        ('SELECT "a"."b", "c" FROM "d" WHERE "e" = "secret"', 'SELECT "a"."b", ? FROM "d" WHERE ? = ?'),
        ('INSERT INTO "t" ("a", "b") VALUES ("secret", 1)', 'INSERT INTO "t" ("a", "b") VALUES (?, ...)'),
        ('UPDATE t SET "a" = "secret", "b" = 2', 'UPDATE t SET "a" = ?, "b" = ?'),
        ('SELECT a FROM t WHERE b LIKE "secret"', "SELECT a FROM t WHERE b LIKE ?"),
        ("SELECT a, 1, 2, 3, 4, 5 FROM t", "SELECT a, ?, ... FROM t"),
        (
            "INSERT INTO t VALUES (1, 2), (3, 4), (5, 6), (9, a.b)",
            "INSERT INTO t VALUES (?, ...), ..., (?, a.b)",
        ),
        ("SELECT `a 1`, [b 2] FROM t", "SELECT `a 1`, [b 2] FROM t"),
    ],
)
def test_values_are_question_marks(text: str, normal: str) -> None:
    assert understand(text).normal == normal


@pytest.mark.parametrize(
    ("text", "statements", "changes"),
    [
        ("begin immediate", [("BEGIN", "IMMEDIATE")], False),
        ("BEGIN; INSERT INTO t VALUES (';'); COMMIT", [("BEGIN",), ("INSERT", "INTO", "T"), ("COMMIT",)], True),
        ("WITH n AS (SELECT 1) DELETE FROM t", [("WITH", "N", "AS")], True),
        ("ROLLBACK TO a", [("ROLLBACK", "TO", "A")], False),
        ("CREATE TRIGGER x AFTER INSERT ON t BEGIN DELETE FROM u; END", [("CREATE", "TRIGGER", "X")], False),
        (
            "CREATE TRIGGER x AFTER INSERT ON t BEGIN SELECT CASE WHEN 1 THEN 2 END; END; COMMIT",
            [("CREATE", "TRIGGER", "X"), ("COMMIT",)],
            False,
        ),
        ("SELECT [a;commit], replace(b, 1, 2)", [("SELECT", "[A;COMMIT]", ",")], False),
    ],
)
def test_the_kinds_of_statements_are_known(text: str, statements: list[tuple[str, ...]], changes: bool) -> None:
    understood = understand(text)
    assert (list(understood.statements), understood.changes_rows) == (statements, changes)


def test_a_long_list_is_folded_and_a_long_text_is_truncated() -> None:
    rows = ", ".join(f"({number}, 'name {number}')" for number in range(20_000))
    assert understand(f"INSERT INTO t VALUES {rows}; COMMIT").normal == "INSERT INTO t VALUES (?, ...), ...; COMMIT"
    long = understand(f"SELECT {'a' * MAX_NORMAL}; COMMIT")
    assert (len(long.normal), long.normal[-4:], long.statements[-1]) == (MAX_NORMAL, "a...", ("COMMIT",))


@pytest.mark.parametrize(
    "piece", ["'", '"', "/*", "?,", "(?),", "1", "[", "a b ", " ", "--", "x'", '"a",', "-?", "`", ".5", "1e"]
)
def test_hostile_texts_take_linear_time(piece: str) -> None:
    short, long = piece * 300, piece * 1200
    assert steps(lambda: understand(long)) < 5 * steps(lambda: understand(short))
    # `steps` cannot see inside a regular expression. One that backtracks would take minutes for this text.
    understand(piece * (50_000 // len(piece)))
