"""The command `sql`: its text, JSON and CSV."""

from __future__ import annotations

import csv
import json
from collections import Counter
from typing import TYPE_CHECKING

import pytest

from raft_dissect.report.clients.text import fitted
from raft_dissect.wire.client_codec import Value, encode_request, encode_response
from raft_dissect.wire.client_table import MAX_BODY
from tests.support.build.capture_files import pcap
from tests.support.build.clients import CLIENTS, DONE, KINDS, LOCKED, LOST, LXD, MORE, Dialogue, stream_messages
from tests.support.drive.command import run, run_on_terminal
from tests.support.rig.dqlite_client import ROWS, ROWS_END, _Body

if TYPE_CHECKING:
    from pathlib import Path

EXECUTING = (5, 6, 8, 9)
"""EXEC, QUERY, EXEC_SQL, QUERY_SQL."""


def _capture(folder: Path, dialogue: Dialogue) -> str:
    path = folder / "clients.pcap"
    path.write_bytes(pcap(*dialogue.packets()))
    return str(path)


def test_a_line_has_client_statement_and_result(tmp_path: Path) -> None:
    dialogue = Dialogue().execute("UPDATE t SET a = 1 WHERE b = 'x'", changed=3)
    dialogue.fail("INSERT INTO t VALUES (1)", 5, "database is locked").fail(
        'SELEC "secret"', 1, 'near "SELEC": syntax error'
    )
    head, *lines = run("sql", _capture(tmp_path, dialogue)).lines
    assert " ".join(head.split()) == "frame time client database tx took longest wait result statement"
    assert [" ".join(line.split()) for line in lines] == [
        "5 22:13:20.005000 10.0.0.1:40000 ? - 1 ms 3 changed UPDATE t SET a = ? WHERE b = ?",
        "7 22:13:20.007000 10.0.0.1:40000 ? - 1 ms locked database is locked: INSERT INTO t VALUES (?)",
        '9 22:13:20.009000 10.0.0.1:40000 ? - 1 ms failed near "?": syntax error: SELEC ?',
    ]


def test_lines_fit_a_terminal() -> None:
    for options in ([], ["--top"]):
        lines = run_on_terminal("sql", LXD, *options, columns=80).lines
        assert len(lines) > 20
        assert max(map(len, lines)) <= 80
        assert any("SELECT ... FROM projects" in line for line in lines)


def test_statements_of_all_kinds_match_the_recorded_outcomes() -> None:
    """The changed rows, failures and transactions were noted when the capture was made."""
    records = run("sql", "--json", KINDS).records
    assert {record["database"] for record in records} == {"test.db"}
    reported = {record["statement"]: record for record in records}
    assert reported["DELETE FROM t"]["changes"] == 6
    assert reported["SELECT count(*) FROM t"]["rows"] == 1
    assert reported["PRAGMA wal_checkpoint"]["code"] == 100
    assert reported["VACUUM"]["outcome"] == "unanswered"  # it crashed the server
    transactions = Counter(record["transaction"] for record in records if record["transaction"])
    assert transactions == {1: 1, 2: 3, 3: 3}
    assert reported["SAVEPOINT a"]["transaction"] == reported["RELEASE a"]["transaction"]


def test_a_lost_leadership_is_an_error() -> None:
    (failed,) = (record for record in run("sql", "--json", LOST).records if record["outcome"] == "failed")
    assert (failed["code"], failed["error"]) == (10506, "leadership lost")


def test_totals_match_the_streams() -> None:
    """The expected totals were counted from the streams with the test rig's own client."""
    requests = [message for asked, _ in stream_messages(LXD, 8443) for message in asked if message.type in EXECUTING]
    rows = 0
    for _, answers in stream_messages(LXD, 8443):
        for type_, _, body in answers:
            if type_ == ROWS:
                columns = _Body(body).u64()
                found: list[tuple[object, ...]] = []
                assert _take(body, found)
                assert columns == len(found[0]) if found else True
                rows += len(found)
    groups = json.loads(run("sql", "--top", "--limit", "0", "--json", LXD).out)
    assert sum(group["count"] for group in groups) == len(requests) == 297
    assert sum(group["rows"] for group in groups) == rows > 100
    assert sum(group["changes"] for group in groups) == sum(
        record["changes"] or 0 for record in run("sql", "--json", LXD).records
    )


def _take(body: bytes, rows: list[tuple[object, ...]]) -> bool:
    from tests.support.rig.dqlite_client import Client

    assert body.endswith(ROWS_END)
    return Client._take_rows(_Body(body), rows)  # type: ignore[arg-type]  # the same values


def test_statements_that_differ_in_their_values_are_one_group(tmp_path: Path) -> None:
    dialogue = Dialogue()
    for number in range(5):
        dialogue.execute(f"INSERT INTO t VALUES ({number}, 'name {number}')")
    path = _capture(tmp_path, dialogue.execute("COMMIT"))
    first, head, group, *_ = run("sql", "--top", path).lines
    assert first == "6 statements, 6 ms in total"
    assert head.split() == ["count", "total", "slowest", "rows", "changed", "statement"]
    assert group.split(None, 7) == ["5", "5", "ms", "1", "ms", "0", "5", "INSERT INTO t VALUES (?, ...)"]


def test_transaction_control_and_unknown_statements_are_listed_after_the_queries() -> None:
    lines = run("sql", "--top", "--limit", "3", LXD).lines
    split = lines.index("Transaction control and unknown statements")
    by_time = [group["statement"] for group in json.loads(run("sql", "--top", "--limit", "0", "--json", LXD).out)]
    assert by_time[0] == "BEGIN"
    queries = [sql for sql in by_time if sql not in ("BEGIN", "COMMIT", "ROLLBACK", None)]
    assert all(map(str.endswith, lines[2:5], queries, strict=False))
    assert lines[5:split] == [f"  and {len(queries) - 3} others; --limit 0 shows all"]
    assert all(
        map(
            str.endswith,
            lines[split + 2 : split + 5],
            ("BEGIN", "COMMIT", "(prepared before the capture)"),
            strict=False,
        )
    )


@pytest.mark.parametrize(
    ("sql", "is_query"),
    [("begin immediate;", False), ("ROLLBACK TO a", False), ("BEGIN; DELETE FROM t; COMMIT", True)],
)
def test_only_pure_transaction_control_is_listed_apart(sql: str, is_query: bool, tmp_path: Path) -> None:
    lines = run("sql", "--top", _capture(tmp_path, Dialogue().execute(sql))).lines
    assert lines[1].startswith("Transaction control") != is_query


def test_a_long_statement_with_a_comparison_is_truncated_at_its_end(tmp_path: Path) -> None:
    sql = "DELETE FROM sessions_of_users WHERE expires > 17 AND user_id IN (SELECT id FROM users WHERE name = 'x')"
    *_, line = run_on_terminal("sql", "--top", _capture(tmp_path, Dialogue().execute(sql)), columns=80).lines
    assert line.endswith(" DELETE FROM sessions_of_users WHERE expires >")


@pytest.mark.parametrize("form", [[], ["--json"], ["--csv"], ["--top"], ["--top", "--json"], ["--top", "--csv"]])
def test_content_is_shown_only_with_values(tmp_path: Path, form: list[str]) -> None:
    dialogue = Dialogue().execute("UPDATE t SET a = 'secret' WHERE b = ?", parameters=(Value(3, "secret"),))
    dialogue.fail("INSERT INTO t VALUES ('secret')", 1, 'no such thing as "secret"')
    path = _capture(tmp_path, dialogue)
    assert "secret" not in run("sql", *form, path).out
    if "--top" not in form:
        assert "secret" in run("sql", *form, "--values", path).out


def test_csv_has_the_keys_of_json_as_columns() -> None:
    records = run("sql", "--json", LXD).records
    rows = list(csv.DictReader(run("sql", "--csv", LXD).lines))
    assert [list(row) for row in rows[:1]] == [list(records[0])]
    assert [row["statement"] for row in rows] == [record["statement"] or "" for record in records]


def test_statements_are_selected_like_messages() -> None:
    every = run("sql", "--json", LXD).records
    middle = every[100]["time"]
    assert run("sql", "--json", "--to", middle, LXD).records == every[:100]
    assert run("sql", "--json", "--server", "10.66.0.11:40020", LXD).records == [
        record for record in every if record["client"] == "10.66.0.11:40020"
    ]


def test_lines_are_in_the_order_of_the_requests() -> None:
    times = [record["time_ns"] for record in run("sql", "--json", LXD).records]
    assert times == sorted(times)


def test_empty_output_is_explained() -> None:
    outcome = run("sql", "s1-canon-0.9.0.pcap")
    assert (outcome.out, outcome.code) == ("", 0)
    assert "no client SQL found in" in outcome.err


def test_an_empty_result_lists_the_available_values() -> None:
    """As tshark lists it: tshark -r locked.pcap -q -z conv,tcp."""
    outcome = run("sql", "--server", "9", LOCKED)
    assert outcome.out == ""
    assert "none of 26 statements matches the filters" in outcome.err
    assert "the capture has clients 10.77.0.254:40826, 10.77.0.254:40842; servers 10.77.0.1:9000" in outcome.err
    late = run("sql", "--top", "--from", "23:00:00", LOCKED).err
    assert "none of 26 statements matches the filters; the capture has packets from 2026-12-20T20:44:" in late


def test_missing_bytes_are_reported(tmp_path: Path) -> None:
    dialogue = Dialogue().execute("BEGIN").execute("INSERT INTO t VALUES (1)").execute("COMMIT").execute("BEGIN")
    del dialogue.frames[6]
    lines = run("sql", _capture(tmp_path, dialogue)).lines
    assert (
        sum("bytes missing on 10.0.0.1:40000 > 10.0.0.2:9001; statements may be missing" in line for line in lines) == 1
    )


@pytest.mark.parametrize("name", ["error-messages", "double-quotes"])
@pytest.mark.parametrize("form", [[], ["--json"], ["--csv"], ["--top"]])
def test_values_in_real_statements_and_error_messages_are_hidden(name: str, form: list[str]) -> None:
    out = run("sql", *form, str(CLIENTS / f"{name}.pcap.xz")).out
    assert "INSERT INTO t" in out
    assert "CANARY" not in out
    assert "7002002" not in out


def test_values_shows_the_message_as_it_was_sent() -> None:
    *_, raised = run("sql", "--json", "--values", str(CLIENTS / "error-messages.pcap.xz")).records
    assert raised["message"] == "CANARY-raised"


def test_the_error_of_a_query_follows_its_column_names() -> None:
    records = run("sql", "--json", str(CLIENTS / "query-fails.pcap.xz")).records
    errors = {record["frame"]: (record["code"], record["error"]) for record in records}
    assert (errors[106], errors[114]) == ((2067, "UNIQUE constraint failed: t.v"), (1, "malformed JSON"))


def _query(sql: str) -> Dialogue:
    return Dialogue().send(encode_request("QUERY_SQL", {"database": 0, "sql": sql}))


def test_malformed_parameters_are_left_out(tmp_path: Path) -> None:
    request = bytearray(encode_request("EXEC_SQL", {"database": 0, "sql": "SELECT ?", "parameters": (Value(1, 7),)}))
    request[-15] = 99  # the type of the parameter
    dialogue = Dialogue().execute("BEGIN").send(bytes(request))
    path = _capture(tmp_path, dialogue.answer(encode_response("FAILURE", {"code": 1, "message": "bind parameters"})))
    assert run("sql", "--values", path).lines[-1].endswith("bind parameters: SELECT ?")
    assert run("sql", "--values", "--json", path).records[-1]["parameters"] == []


def test_non_finite_floats_are_objects(tmp_path: Path) -> None:
    row = tuple(Value(2, float(text)) for text in ("-inf", "nan", "1.5"))
    dialogue = _query("SELECT a, b, c FROM t").answer(
        encode_response("ROWS", {"columns": "abc", "rows": [row], "end": DONE})
    )
    (record,) = run("sql", "--values", "--json", _capture(tmp_path, dialogue)).records
    assert record["first_rows"] == [[{"float": "-Infinity"}, {"float": "NaN"}, 1.5]]


def test_a_request_over_the_size_limit_is_reported(tmp_path: Path) -> None:
    request = encode_request("EXEC_SQL", {"database": 0, "sql": f"INSERT INTO t VALUES ('{'x' * MAX_BODY}')"})
    dialogue = (
        Dialogue().send(request, (60_000,)).answer(encode_response("RESULT", {"last_insert_id": 1, "rows_affected": 1}))
    )
    done = run("sql", "--json", _capture(tmp_path, dialogue.execute("COMMIT")))
    assert f"a client request of {len(request) - 8:,} bytes is over the limit of 16 MiB" in done.err
    found = [(record["statement"], record["truncated"]) for record in done.records]
    assert found == [("INSERT INTO t VALUES (?", True), ("COMMIT", False)]


def test_rows_are_counted_across_a_response_over_the_size_limit(tmp_path: Path) -> None:
    small, large = (Value(1, 1),), (Value(4, bytes(MAX_BODY)),)
    dialogue = _query("SELECT a FROM t")
    dialogue.answer(encode_response("ROWS", {"columns": "a", "rows": [small, large], "end": MORE}), 60_000)
    dialogue.answer(encode_response("ROWS", {"columns": "a", "rows": [small], "end": DONE}))
    done = run("sql", "--json", _capture(tmp_path, dialogue))
    assert "a client response of" in done.err
    assert [record["rows"] for record in done.records] == [3]


def test_many_selects_without_a_table_are_fitted_in_linear_time() -> None:
    """A search for FROM from each SELECT would take minutes."""
    selects = " UNION SELECT ?" * 70_000
    assert fitted(f"SELECT a, b, c FROM t{selects}", 80) == f"SELECT ... FROM t{selects}"
