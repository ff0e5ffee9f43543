"""Tables of the report as CSV, read back with a CSV reader."""

from __future__ import annotations

import csv
import io
import json
import os
import shutil
from functools import cache
from typing import TYPE_CHECKING, Any

import pytest

from raft_dissect.cluster import facts
from raft_dissect.report import Report
from raft_dissect.report.as_csv import write_table
from raft_dissect.report.tables import FACTS, TABLES
from raft_dissect.report.times import Clock
from tests.support.build import facts as made
from tests.support.captures import truth
from tests.support.drive.command import run
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from pathlib import Path

FILE, SMALL = "s7-stall-canon-0.18.1.pcap", "odd100-canon-0.9.0.pcap"


def rows(text: str) -> list[dict[str, str]]:
    return list(csv.DictReader(io.StringIO(text)))


@cache
def report(*options: str) -> Any:
    """The report as JSON."""
    return json.loads(run("report", "--json", *options).out)


def table(name: str, *files: str) -> list[dict[str, str]]:
    done = run("report", "--csv", name, *files)
    assert (done.code, done.err) == (0, "")
    return rows(done.out)


def test_a_table_is_printed_by_its_name() -> None:
    found = {(int(row["term"]), int(row["leader"])) for row in table("leaders", "s5-canon-0.18.1.pcap")}
    assert found == {(2, 2), (3, 1), (4, 3), (5, 1), (6, 2)}  # as the description of the capture says


def test_a_leaderless_period_that_lasts_to_the_end_has_no_last_frame() -> None:
    """Frames count from 1, and the capture continues for 77 ms after the last leader is gone."""
    last = table("leaderless", "s2-cowsql-0.22.1.pcap")[-1]
    assert (last["ended_by"], last["last_frame"]) == ("capture_end", "")


@pytest.mark.parametrize("name", ["elections", "term_changes", "rejections", "leaderless", "leaders"])
def test_tables_have_the_items_of_the_json_report(name: str) -> None:
    items = report(FILE)["clusters"][0][name]
    found = table(name, FILE)
    assert [(row["time"], int(row["frame"])) for row in found] == [(item["time"], item["frame"]) for item in items]
    for row, item in zip(found, items, strict=True):
        for key in set(row) & set(item) & {"term", "old", "new", "rejected", "seconds", "candidate", "server"}:
            assert (float(row[key]) if row[key] else None) == item[key]


def test_messages_are_counted_as_on_the_wire() -> None:
    counted: dict[str, int] = {}
    for row in table("traffic", FILE):
        counted[row["message"]] = counted.get(row["message"], 0) + int(row["messages"])
    assert counted == truth(FILE.removesuffix(".pcap"))["wire"][FILE]["messages"]


def test_every_refusal_is_a_row() -> None:
    elections = report(FILE)["clusters"][0]["elections"]
    expected = [
        (item["frame"], refusal["voter"], refusal["reason"]) for item in elections for refusal in item["refused"]
    ]
    assert [(int(row["frame"]), int(row["voter"]), row["reason"]) for row in table("refusals", FILE)] == expected


def test_a_folder_gets_a_file_for_each_table_beside_the_report(tmp_path: Path) -> None:
    printed = {name: run("report", "--csv", name, SMALL).out for name in TABLES}
    shown = run("report", SMALL)
    for folder in (tmp_path, tmp_path / "new"):
        assert run("report", "--csv", str(folder), SMALL) == shown
        assert {path.stem: path.read_text() for path in folder.glob("*.csv")} == printed


def test_an_empty_table_has_its_header() -> None:
    assert run("report", "--csv", "transfers", FILE).out.startswith("cluster,time,frame,leader,target,")


def test_several_files_are_named_in_rows() -> None:
    files = sorted(path.name for path in PCAPS.glob("s1-5n-cowsql-0.22.1.node*.pcap"))
    assert {row["file"] for row in table("leaders", *files)} <= set(files)


def test_endpoints_have_the_usual_format() -> None:
    (row,) = table("diagnostics", "s8-reorder10-canon-0.18.1.pcap")
    assert (row["source"], row["destination"]) == ("10.77.77.3:48974", "10.77.77.1:9001")


def test_constructed_facts_appear_in_their_tables() -> None:
    event = made.PATH._replace(events=())
    facts = made.NOTHING._replace(
        elections=(made.ELECTION,),
        replication=(made.REPLICATION,),
        paths=(event,),
        catch_ups=(made.CATCH_UP._replace(seconds=None, finished=None),),
        truncations=(made.TRUNCATION,),
    )
    report = Report(made.CAPTURE, (facts,), (made.FINDING._replace(text="=1+1"),))
    written = {}
    for name in TABLES:
        file = io.StringIO()
        write_table(report, Clock(), name, file)
        written[name] = rows(file.getvalue())
    (finding,) = written["findings"]
    assert (finding["text"], finding["severity"], finding["frames"]) == ("'=1+1", "problem", "11 12 13 14 15 16 17 18")
    (replication,) = written["replication"]
    assert (replication["ack_seconds_p99"], replication["sizes_p50"]) == ("0.25", "")
    assert [(row["entries"], row["bytes"], row["time"][17:19]) for row in written["lag"]] == [
        ("0", "0", "00"),
        ("800", "", "11"),
        ("100", "", "23"),
    ]
    (catch_up,) = written["catch_ups"]
    assert (catch_up["snapshot"], catch_up["seconds"], catch_up["finished"]) == ("true", "", "")
    assert [row["reason"] for row in written["refusals"]] == ["log_behind"]
    assert [row["round_trip_seconds_p50"] for row in written["paths"]] == ["0.0004"]


# Wrong usage


def test_a_mistyped_table_name_creates_no_folder(tmp_path: Path) -> None:
    done = run("report", "--csv", "elecitons", FILE)
    assert (done.code, done.out) == (2, "")
    assert "elections" in done.err
    assert not (PCAPS / "elecitons").exists()
    done = run("report", "--csv", str(tmp_path / "none" / "none"), FILE)
    assert (done.code, done.out) == (4, "")
    assert "cannot write output" in done.err


def test_only_one_output_may_go_to_standard_output() -> None:
    for options in (["--json"], ["--trace", "-"], ["--at", "02:53:40"]):
        done = run("report", "--csv", "leaders", *options, FILE)
        assert (done.code, done.out) == (2, "")


def test_captures_are_not_overwritten(tmp_path: Path) -> None:
    copy = tmp_path / "copy.pcap"
    shutil.copy(PCAPS / FILE, copy)
    done = run("report", "--trace", str(copy), FILE)
    assert (done.code, done.out) == (2, "")
    assert "is a capture" in done.err
    assert copy.read_bytes() == (PCAPS / FILE).read_bytes()


def test_an_output_that_cannot_be_written_is_named(tmp_path: Path) -> None:
    for path in (tmp_path / "none" / "trace.json", tmp_path):
        done = run("report", "--trace", str(path), SMALL)
        assert done.code == 4
        assert str(tmp_path) in done.err
        assert len(done.err.splitlines()) == 1
    if os.path.exists("/dev/full"):
        assert run("report", "--trace", "/dev/full", SMALL).code == 4


# The table of facts


def test_every_list_of_facts_is_in_the_table() -> None:
    scalars = {"end", "election_timeout_seconds", "election_timeout_bounds", "one_way"}
    for_diagnosis = {"sees_tcp", "estimated", "confirmed", "rosters", "last_commit", "last_write", "client_latencies"}
    for_diagnosis |= {"list_mismatch", "unresolved", "slow_stores", "write_doubt", "hosts", "listed", "rebindings"}
    for_diagnosis |= {"commit_stalls", "from_outside", "long_waits"}
    for_diagnosis |= {"newcomers", "unreadable_configuration", "strangers", "only_at_followers", "latest_file_ns"}
    assert set(facts.ClusterFacts._fields) - scalars - for_diagnosis <= set(FACTS)


def test_the_table_of_facts_names_existing_attributes() -> None:
    for fact in FACTS.values():
        if fact.type:
            kind = getattr(facts, fact.type)
            named = {of.partition(".")[0] for of in fact.keys.values() if isinstance(of, str)}
            assert not [name for name in (fact.place, *named) if not hasattr(kind, name)], fact.type
