"""The SQL tokenizer separates names from everything that may be a value."""

from __future__ import annotations

import tracemalloc
from random import Random

import pytest

from raft_dissect.clients.sql import TokenKind, mask_literals, tokenize


def _public(text: str) -> str:
    return " ".join(text[token.start : token.end] for token in tokenize(text) if not token.is_private)


def test_tokens_have_their_span_and_kind() -> None:
    text = "select a, [b c] /* d */ FROM \"t\" WHERE x>=-1.5e-3 AND y = x'00' || 'it''s' -- e"
    assert [(text[start:end], kind.value) for kind, start, end in tokenize(text)] == [
        *[("select", "keyword"), ("a", "name"), (",", "operator"), ("[b c]", "name"), ("/* d */", "comment")],
        *[("FROM", "keyword"), ('"t"', "name"), ("WHERE", "keyword"), ("x", "name"), (">=", "operator")],
        *[("-", "operator"), ("1.5e-3", "value"), ("AND", "keyword"), ("y", "name"), ("=", "operator")],
        *[("x'00'", "value"), ("||", "operator"), ("'it''s'", "value"), ("-- e", "comment")],
    ]


@pytest.mark.parametrize(
    "text",
    [
        'UPDATE t SET a=coalesce(a,"secret")',
        'UPDATE t SET a=max(a,"secret"=b)',
        'UPDATE t SET a=1 RETURNING a, "secret"=a',
        'INSERT INTO t(a) SELECT "secret"',
        'INSERT INTO t(a) VALUES("secret")',
        'SELECT a FROM t WHERE "secret"=a',
        'SELECT DISTINCT "secret", instr(a,"secret") FROM t ORDER BY "secret"',
        'SELECT a IS NOT DISTINCT FROM "secret" FROM t',
        'SELECT * FROM json_each("secret")',
        'CREATE TABLE t(a DEFAULT "secret", b DEFAULT secret, c DEFAULT [secret], d CHECK(d IN ("secret","secret")))',
        'CREATE TABLE t(a, b AS ("secret"))',
        'CREATE INDEX i ON t(a) WHERE a <> "secret"',
        "CREATE TRIGGER r BEFORE INSERT ON t BEGIN SELECT RAISE(ABORT, secret); END",
        "CREATE VIRTUAL TABLE v USING m(password=secret)",
        'VACUUM INTO "secret"',
        "ATTACH secret AS other KEY secret",
        "PRAGMA key=secret",
        "EXPLAIN PRAGMA main.key(secret)",
        "PRAGMA key secret",
        "PRAGMA key=a;secret",
        "SELECT $a(secret), :secret",
        "INSERT INTO t VALUES (1, 2), (3, secret)",
        "INSERT INTO t VALUES ('O'secret', 'D'secret')",
        "UPDATE t SET a = 'the dogs' in secret'",
        "UPDATE t SET a = 'it\\'s secret'",
        'UPDATE t SET a = "he said "secret" twice"',
        "UPDATE t SET a = \u2018secret\u2019",
        "UPDATE t SET a = 550e84ab-secret",
        "UPDATE t SET a = {secret}",
        "SELECT 1\0secret",
        'SELECT a FROM "secret',
        "SELECT [secret",
        "SELECT 1 /* secret",
    ],
)
def test_anything_that_may_be_a_value_is_private(text: str) -> None:
    assert "secret" not in _public(text)


@pytest.mark.parametrize(
    "text",
    [
        'SELECT "n"."n", `n`, [n], n(n) AS "n" FROM "n" JOIN "n" USING ("n")',
        'INSERT OR IGNORE INTO "n"."n" ("n", "n") VALUES (n(1), n.n) ON CONFLICT (n) DO UPDATE SET "n" = 1, "n" = 2',
        'UPDATE OR FAIL "n" SET "n" = (SELECT n FROM n), "n" = n',
        'CREATE TABLE IF NOT EXISTS "n" ("n" n DEFAULT 1 UNIQUE ON CONFLICT FAIL, n, "n" n(10), "n")',
        "INSERT INTO t VALUES ((SELECT n FROM n WHERE n = 1))",
        "PRAGMA n.n = 1; SELECT n",
    ],
)
def test_an_unambiguous_name_is_a_name(text: str) -> None:
    names = [text[token.start : token.end] for token in tokenize(text) if token.kind is TokenKind.NAME]
    assert "".join(names).count("n") == text.count("n")


@pytest.mark.parametrize("piece", ["''", '""', "*", "x"])
@pytest.mark.parametrize("start", ["'", '"', "/*"])
def test_a_long_token_takes_no_memory(start: str, piece: str) -> None:
    text = start + piece * 50_000
    tracemalloc.start()
    try:
        assert len(list(tokenize(text))) == 1
        assert tracemalloc.get_traced_memory()[1] < 20_000
    finally:
        tracemalloc.stop()


def test_masking_literals_changes_no_public_token() -> None:
    pieces = [
        *"'\"`[]()-/*,.;=$:?xe1 \n",
        "--",
        "/*",
        "*/",
        "'s'",
        " 25",
        "1.5",
        "SELECT ",
        "VALUES",
        "PRAGMA ",
        "FROM ",
    ]
    chance = Random(1)
    for _ in range(5000):
        text = "".join(chance.choices(pieces, k=chance.randrange(1, 12)))
        assert _public(mask_literals(text)) == _public(text), text
