"""Typed tables: `records()`, `--csv` of messages and events, and `--parquet`."""

from __future__ import annotations

import csv
import json
import sys
from collections import Counter
from datetime import datetime
from typing import TYPE_CHECKING, Any

import pytest
from scapy.layers.inet import IP, TCP
from scapy.layers.l2 import Ether

import raft_dissect
from raft_dissect import records
from raft_dissect.layers import AppendEntries, AppendEntriesResult, RaftHandshake
from raft_dissect.report.tables import TABLES
from raft_dissect.report.tabular.facts import fact_schema, fact_table
from raft_dissect.report.times import Clock
from tests.support.captures import FILES, truth
from tests.support.drive.command import one_line, run, run_process
from tests.support.effort import EVERY
from tests.support.paths import PCAPS, SITUATIONS, TEST_DATA

if TYPE_CHECKING:
    from pathlib import Path

RUN = "s5-canon-0.18.1"
FILE = PCAPS / f"{RUN}.pcap"
CLIENTS = TEST_DATA / "clients" / "locked.pcap"
NODES = [f"s1-5n-cowsql-0.22.1.node{number}.pcap" for number in (1, 2)]
VARIED = [
    "s1-snaplen96-canon-0.18.1.pcap",
    "s4-64k-canon-0.9.0.pcap",
    "s9-canon0.18.1+cowsql0.22.1.pcap",
    "dq1-dqlite-1.18.6.pcap",
]
"""Cut messages; the oldest layout with a snapshot; two layouts at once; 64-bit ids and configurations."""
PYTHON_TYPES = {"text": str, "int": int, "uint": int, "float": float, "bool": bool, "time": datetime}


@pytest.fixture
def parquet() -> Any:
    return pytest.importorskip("pyarrow.parquet")


def plain_rows(table: Any) -> list[dict[str, Any]]:
    """The rows of an Arrow table without `time`, which Python cannot hold to the nanosecond."""
    assert table["time"].cast("int64").to_pylist() == table["time_ns"].to_pylist()
    return table.drop_columns("time").to_pylist()


def without_time(rows: Any) -> list[dict[str, Any]]:
    return [{key: value for key, value in row.items() if key != "time"} for row in rows]


def test_messages_are_those_that_an_independent_decoder_found() -> None:
    found = Counter((f"{row['sender_id']}->{row['receiver_id']}", row["message"]) for row in records(FILE, "messages"))
    sent = truth(RUN)["wire"][FILE.name]["messages_per_direction"]
    assert found == {(way, name): count for way, names in sent.items() for name, count in names.items()}


@pytest.mark.parametrize(("table", "where"), [("leaders", {}), ("events", {"event": "leader"})])
def test_leaders_are_those_that_the_servers_logged(table: str, where: dict[str, str]) -> None:
    found = {row["term"]: row["leader"] for row in records(FILE, table) if where.items() <= row.items()}
    assert found == {int(term): str(led[0]["node"]) for term, led in truth(RUN)["leaders_by_term"].items()}


@pytest.mark.parametrize("table", ["messages", "events", "statements", "findings"])
def test_every_record_has_every_column_with_its_type(table: str) -> None:
    found = records(CLIENTS if table == "statements" else PCAPS / "s4-64k-canon-0.18.1.pcap", table)
    rows = list(found)
    assert rows
    assert {tuple(row) for row in rows} == {tuple(found.types)}
    seen = {(name, type(value)) for row in rows for name, value in row.items() if value is not None}
    assert seen <= {(name, PYTHON_TYPES[type_]) for name, type_ in found.types.items()}


@pytest.mark.parametrize(
    "file",
    [*PCAPS.glob("*.pcap"), *SITUATIONS.glob("*.pcap*")]
    if EVERY
    else [PCAPS / "dq4-dqlite-1.18.6.pcap", SITUATIONS / "tls-unplugged.pcap"],
    ids=lambda file: file.name,
)
def test_the_tables_of_the_report_have_their_types(file: Path) -> None:
    report = raft_dissect.analyze(file)
    for name in TABLES:
        schema, rows = fact_table(report, Clock(), name)
        types = [int if type_ == "time" else PYTHON_TYPES[type_] for type_ in schema.values()]
        for row in rows:
            wrong = [
                column
                for column, value, type_ in zip(schema, row, types, strict=True)
                if type(value) not in (type_, type(None))
            ]
            assert wrong == [], name


def test_types_follow_from_the_facts() -> None:
    expected = {"time": "time", "term": "uint", "candidate": "text", "pre_vote": "bool", "granted": "text"}
    assert {**expected, "silent_seconds": "float", "retransmissions": "int"}.items() <= fact_schema("elections").items()
    assert fact_schema("configurations")["server"] == "text"


def test_statements_have_no_content() -> None:
    assert not {"text", "parameters", "first_rows", "message"} & set(records(CLIENTS, "statements").types)


def test_an_unknown_table_is_rejected_with_the_valid_names() -> None:
    with pytest.raises(ValueError, match=r"'message'.*messages, events, statements, findings"):
        records(FILE, "message")


@pytest.mark.parametrize(("command", "key"), [("messages", "message"), ("events", "event")])
def test_csv_has_a_row_for_each_line_of_json(command: str, key: str) -> None:
    options = ("--tz", "+01:00", "--server", "2", FILE.name)
    rows = list(csv.DictReader(run(command, "--csv", *options).lines))
    expected = [
        (record[key], record["time"], str(record.get("term") or ""))
        for record in run(command, "--json", *options).records
    ]
    assert [(row[key], row["time"], row["term"]) for row in rows] == expected
    assert len(rows) > 10


def test_the_details_of_an_event_have_its_other_keys() -> None:
    ended = next(row for row in records(PCAPS / "s1-canon-0.18.1.pcap", "events") if row["event"] == "election_ended")
    details = json.loads(ended["details"])
    assert (ended["candidate"], details["pre_vote"], len(details["requests_str"])) == ("3", False, 2)
    assert "candidate" not in details


@pytest.mark.parametrize(
    "files", [*([file] for file in (FILES if EVERY else VARIED)), NODES], ids=lambda files: files[0]
)
def test_parquet_has_the_same_messages_as_records(files: list[str], parquet: Any, tmp_path: Path) -> None:
    paths = [str(PCAPS / file) for file in files]
    assert run("messages", "--quiet", "--parquet", str(tmp_path), *paths) == ("", "", 0)
    assert plain_rows(parquet.read_table(tmp_path / "messages.parquet")) == without_time(records(paths, "messages"))


@pytest.mark.parametrize("rows", [300, 100_000])
def test_arrow_identifies_servers_at_the_same_message_as_records(rows: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """A handshake names the receiver only for the 1,000 events before it, whatever the size of chunks."""
    pyarrow = pytest.importorskip("pyarrow")
    monkeypatch.setattr("raft_dissect.report.tabular.message_columns._ROWS", rows)
    heartbeats = bytes(RaftHandshake(id=1, address="10.0.0.1:9001")) + bytes(AppendEntries()) * 1200
    result = bytes(RaftHandshake(id=2, address="10.0.0.2:9001") / AppendEntriesResult())
    captured = [*connection(1, 2, heartbeats), *connection(2, 1, result)]
    captured = [raft_dissect.Packet(data, frame * 1000, 1, len(data), frame) for frame, data in enumerate(captured, 1)]
    table = pyarrow.table(records(captured, "messages"))
    assert table["receiver_id"].to_pylist()[:1200] == [None] * 200 + ["2"] * 1000
    assert plain_rows(table) == without_time(records(captured, "messages"))


def connection(sender: int, receiver: int, data: bytes) -> list[bytes]:
    """The frames of a TCP connection that carries some bytes."""
    link = Ether(src="02:00:00:00:00:01", dst="02:00:00:00:00:02") / IP(
        src=f"10.0.0.{sender}", dst=f"10.0.0.{receiver}"
    )
    segments = [TCP(sport=40000, dport=9001, flags="S", seq=0)]
    segments += [
        TCP(sport=40000, dport=9001, seq=1 + at, flags="PA") / data[at : at + 1400] for at in range(0, len(data), 1400)
    ]
    return [bytes(link / segment) for segment in segments]


def test_arrow_continues_after_the_records_that_were_taken() -> None:
    pyarrow = pytest.importorskip("pyarrow")
    found = records(PCAPS / "s1-canon-0.18.1.pcap", "messages")
    next(found)
    assert len(pyarrow.table(found)) == 351


@pytest.mark.parametrize(("command", "table"), [("events", "events"), ("sql", "statements"), ("report", "replication")])
def test_parquet_of_other_commands(command: str, table: str, parquet: Any, tmp_path: Path) -> None:
    assert run(command, "--parquet", str(tmp_path / "new"), str(CLIENTS)).code == 0
    written = parquet.read_table(tmp_path / "new" / f"{table}.parquet").drop_columns("time").to_pylist()
    assert written == without_time(records(CLIENTS, table))
    assert written


def test_parquet_applies_filters(parquet: Any, tmp_path: Path) -> None:
    run("messages", "--type", "TimeoutNow", "--parquet", str(tmp_path), FILE.name)
    assert parquet.read_table(tmp_path / "messages.parquet")["message"].to_pylist() == ["TimeoutNow"] * 4


def test_a_capture_without_raft_gives_an_empty_table_with_the_same_schema(parquet: Any, tmp_path: Path) -> None:
    run("messages", "--parquet", str(tmp_path), FILE.name)
    full = parquet.read_schema(tmp_path / "messages.parquet")
    assert "no Raft" in one_line(run("messages", "--port", "1", "--parquet", str(tmp_path), FILE.name).err)
    empty = parquet.read_table(tmp_path / "messages.parquet")
    assert (len(empty), empty.schema) == (0, full)


def test_a_foreign_parquet_file_is_replaced_only_with_force(parquet: Any, tmp_path: Path) -> None:
    parquet.write_table(pytest.importorskip("pyarrow").table({"mine": [1]}), tmp_path / "events.parquet")
    assert run("events", "--parquet", str(tmp_path), FILE.name).code == 2
    assert run("events", "--force", "--parquet", str(tmp_path), FILE.name).code == 0


@pytest.mark.usefixtures("parquet")
def test_values_that_arrow_cannot_hold_do_not_end_the_export() -> None:
    from raft_dissect.report.tabular.arrow import arrow_array

    assert arrow_array([2**64 - 1, 2**64, None], "uint").to_pylist() == [2**64 - 1, None, None]
    assert arrow_array(["caf\udce9.pcap", None], "text").to_pylist() == ["caf\\udce9.pcap", None]


@pytest.mark.usefixtures("parquet")
def test_the_export_does_not_import_pandas(tmp_path: Path) -> None:
    """Many functions of pyarrow do, which doubles the memory of a small export."""
    done = run_process("messages", "--parquet", str(tmp_path), FILE.name, env={"PYTHONPROFILEIMPORTTIME": "1"})
    assert (done.code, "pyarrow" in done.err, " pandas\n" in done.err) == (0, True, False)


def test_without_pyarrow_the_command_says_how_to_install_it(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setitem(sys.modules, "pyarrow", None)
    done = run("messages", "--parquet", str(tmp_path / "new"), FILE.name)
    assert (done.code, "pyarrow>=27" in one_line(done.err), (tmp_path / "new").exists()) == (4, True, False)
