"""The filters of `messages`, `events` and `report`, and the formats of a time."""

from __future__ import annotations

import json
from collections.abc import Callable
from datetime import UTC
from functools import cache
from itertools import pairwise
from typing import Any
from zoneinfo import ZoneInfo

import pytest

from raft_dissect.values.selection import Moment, is_called
from tests.support import captures
from tests.support.drive.command import run

FILE = "s9-canon0.18.1+cowsql0.22.1.pcap"
GAPS = "s8-reorder10-canon-0.18.1.pcap"
Record = dict[str, Any]
Rule = Callable[[Record], bool]
SECOND = 10**9


@cache
def everything(file: str) -> list[Record]:
    return run("messages", "--json", file).records


def between(record: Record, one: int, other: int) -> bool:
    return {record.get("sender_id"), record.get("receiver_id")} == {one, other}


def at_end(record: Record, one: int) -> bool:
    return one in (record.get("sender_id"), record.get("receiver_id"))


# The capture begins at 02:47:05.887 UTC on 2026-11-23, which is 1795402025 seconds after the epoch.
RULES: dict[str, tuple[list[str], Rule]] = {
    "server by id": (["--server", "2"], lambda r: at_end(r, 2)),
    "server by advertised address": (["--server", "10.77.77.2:9001"], lambda r: at_end(r, 2)),
    "server by host": (["--server", "10.77.77.2"], lambda r: at_end(r, 2)),
    "two servers with a comma": (
        ["--server", "2,3", "--peer", "1"],
        lambda r: between(r, 1, 2) or between(r, 1, 3),
    ),
    "server by the name that it is given": (["--name", "2=db-2", "--server", "db-2"], lambda r: at_end(r, 2)),
    "one of two servers": (
        ["--server", "2", "--server", "3", "--peer", "1"],
        lambda r: between(r, 1, 2) or between(r, 1, 3),
    ),
    "server and peer": (["--server", "1", "--peer", "3"], lambda r: between(r, 1, 3)),
    "peer and server": (["--peer", "10.77.77.1", "--server", "3"], lambda r: between(r, 1, 3)),
    "term": (["--term", "3"], lambda r: r["term"] == 3),
    "terms": (["--term", "3-4"], lambda r: r["term"] in (3, 4)),
    "terms from one on": (["--term", "4-"], lambda r: r["term"] >= 4),
    "terms given one by one": (["--term", "2", "--term", "4"], lambda r: r["term"] in (2, 4)),
    "types given one by one": (
        ["--type", "RequestVote", "--type", "TimeoutNow"],
        lambda r: r["message"] in ("RequestVote", "TimeoutNow"),
    ),
    "type": (["--type", "RequestVote"], lambda r: r["message"] == "RequestVote"),
    "types in any case": (
        ["--type", "requestvote,TimeoutNow"],
        lambda r: r["message"] in ("RequestVote", "TimeoutNow"),
    ),
    "from a time of day": (["--from", "02:47:15"], lambda r: r["time_ns"] >= 1795402035 * SECOND),
    "to a date and time": (
        ["--to", "2026-11-23T02:47:15.5"],
        lambda r: r["time_ns"] < 1795402035 * SECOND + SECOND // 2,
    ),
    "seconds since the epoch": (
        ["--from", "1795402030", "--to", "1795402031.25"],
        lambda r: 1795402030 * SECOND <= r["time_ns"] < 1795402031 * SECOND + SECOND // 4,
    ),
    "seconds since the beginning": (["--from", "10"], lambda r: r["time_ns"] >= 1795402035895006000),
    "nanoseconds, as in JSON": (["--to", "1795402035895006000"], lambda r: r["time_ns"] < 1795402035895006000),
    "time of day so far from UTC": (
        ["--tz", "-05:00", "--from", "21:47:15"],
        lambda r: r["time_ns"] >= 1795402035 * SECOND,
    ),
    "time of day in another zone": (
        ["--tz", "Europe/Rome", "--from", "03:47:15"],
        lambda r: r["time_ns"] >= 1795402035 * SECOND,
    ),
    "time with its own zone": (
        ["--tz", "Europe/Rome", "--from", "2026-11-23T02:47:15Z"],
        lambda r: r["time_ns"] >= 1795402035 * SECOND,
    ),
    "all together": (
        [
            "--server",
            "2",
            "--peer",
            "1",
            "--term",
            "2-4",
            "--type",
            "AppendEntries",
            "--from",
            "02:47:08",
            "--to",
            "02:47:16",
        ],
        lambda r: (
            between(r, 1, 2)
            and 2 <= r["term"] <= 4
            and r["message"] == "AppendEntries"
            and 1795402028 * SECOND <= r["time_ns"] < 1795402036 * SECOND
        ),
    ),
}


@pytest.mark.parametrize("rule", RULES)
def test_filters_select_the_matching_messages(rule: str) -> None:
    options, wanted = RULES[rule]
    done = run("messages", "--json", *options, FILE)
    assert (done.code, done.err) == (0, "")
    expected = [(r["frame"], r["stream"], r["offset"]) for r in everything(FILE) if wanted(r)]
    assert [(r["frame"], r["stream"], r["offset"]) for r in done.records] == expected
    assert 0 < len(expected) < len(everything(FILE))


def test_begin_is_inclusive_and_end_exclusive_to_the_nanosecond() -> None:
    times = sorted({record["time_ns"] for record in everything(FILE)})
    begin, end = times[100], times[200]
    options = [
        word for name, ns in (("--from", begin), ("--to", end)) for word in (name, f"{ns // SECOND}.{ns % SECOND:09d}")
    ]
    found = {record["time_ns"] for record in run("messages", "--json", *options, FILE).records}
    assert found == set(times[100:200])


def test_text_selects_the_same_as_json() -> None:
    frames = [str(record["frame"]) for record in everything(FILE) if record["term"] == 3]
    assert [line.split()[0] for line in run("messages", "--term", "3", FILE).lines[1:]] == frames


def test_diagnostics_match_by_type_and_server_but_not_by_term() -> None:
    (found,) = run("messages", "--json", "--type", "unfinished,gap", GAPS).records
    assert found["diagnostic"] == "unfinished"
    assert run("messages", "--json", "--type", "unfinished", "--server", "3", GAPS).records == [found]
    assert run("messages", "--json", "--type", "unfinished", "--server", "2", GAPS).records == []
    assert run("messages", "--json", "--type", "unfinished", "--term", "2", GAPS).records == []


TIMES = "packets from 2026-11-23T02:47:05.895006000Z to 2026-11-23T02:47:23.033699000Z"
NOTHING = {
    "servers 1, 2, 3": ["--server", "99"],
    "terms 2 to 5": ["--term", "77"],
    TIMES: ["--to", "2020-01-01 00:00"],
    "RequestVote, RequestVoteResult, AppendEntries, AppendEntriesResult, TimeoutNow, InstallSnapshot": [
        "--type",
        "gap",
    ],
}


@pytest.mark.parametrize("there", NOTHING)
def test_an_empty_result_lists_the_available_values(there: str) -> None:
    """The servers' logs have 739 messages."""
    wording = f"raft-dissect: none of 739 messages matches the filters; the capture has {there}\n"
    assert run("messages", *NOTHING[there], FILE) == ("", wording, 0)
    assert run("messages", "--json", *NOTHING[there], FILE) == ("", wording, 0)


@pytest.mark.parametrize(
    "name", ["FD77:77:0:0:0:0:0:1", "[fd77:77::1]", "fd77:77::0001", "[FD77:77::1]:9001", "DB-1.example", "~6238"]
)
def test_a_server_is_found_by_any_spelling_of_its_name(name: str) -> None:
    names = {"3297041220608546238", "fd77:77::1", "[fd77:77::1]:9001", "db-1.example"}
    assert is_called(name, names)
    assert not is_called(name, {"1", "fd77:77::2", "[fd77:77::1]:9002", "db-1"})


def test_ports_may_be_several_and_a_range() -> None:
    """All three servers listen on port 9001."""
    count = len(everything(FILE))
    for options, found in ((["--port", "9000", "--port", "9001"], count), (["--port", "9000-9002"], count)):
        assert len(run("messages", "--json", *options, FILE).records) == found
    assert run("messages", "--port", "9002-9004", FILE).err == (
        "raft-dissect: no Raft traffic found on port 9002, 9003, 9004 in 1,462 packets; "
        "omit --port to detect Raft by content\n"
    )


# Reports and events


def test_event_filters_select_a_subset_of_all_events() -> None:
    events = run("events", "--json", FILE).records
    begin, end = 1795402030 * SECOND, 1795402038 * SECOND
    chosen = run("events", "--json", "--from", "02:47:10", "--to", "02:47:18", FILE).records
    assert chosen == [event for event in events if begin <= event["time_ns"] < end]
    assert len(chosen) > 20
    transfers = [event for event in events if event["event"] == "transfer_begun"]
    assert [event["leader"] for event in transfers] == [2, 3]
    of_one = run("events", "--json", "--server", "10.77.77.1", FILE).records
    assert [event for event in of_one if event["event"] == "transfer_begun"] == transfers[1:]


def test_the_report_of_an_interval_has_its_facts() -> None:
    """According to the logs, 2 transfers to 3 at 02:47:08.1, and 3 to 1 at 02:47:10.1. Server 1 stops at 02:47:18."""
    (cluster,) = json.loads(run("report", "--json", "--from", "02:47:10", "--to", "02:47:18", FILE).out)["clusters"]
    assert [(leadership["leader"], leadership["term"]) for leadership in cluster["leaders"]] == [(3, 3), (1, 4)]
    assert [(transfer["leader"], transfer["target"]) for transfer in cluster["transfers"]] == [(3, 1)]
    assert {flow["sender"] for flow in cluster["traffic"]} == {1, 2, 3}
    text = run("report", "--from", "02:47:10", "--to", "02:47:18", FILE).out
    assert text.startswith("Leader: server 1 (term 4, since 02:47:10). 3/3 voters up; can tolerate 1")


def test_the_report_of_a_server_keeps_the_cluster_status() -> None:
    whole, of_one = (json.loads(run("report", "--json", *more, FILE).out) for more in ([], ["--server", "2"]))
    ((all_facts,), (facts,)) = whole["clusters"], of_one["clusters"]
    assert facts["transfers"] == [
        transfer for transfer in all_facts["transfers"] if 2 in (transfer["leader"], transfer["target"])
    ]
    assert facts["elections"] == [
        election for election in all_facts["elections"] if 2 in (election["candidate"], election["leader"])
    ]
    assert run("report", "--server", "2", FILE).lines[0] == run("report", FILE).lines[0]
    assert "no server matches 9; the capture has servers 1, 2, 3" in run("report", "--server", "9", FILE).err


def test_an_empty_event_list_names_the_available_values() -> None:
    assert run("events", "--server", "9", FILE).err.endswith("no server matches 9; the capture has servers 1, 2, 3\n")
    done = run("events", "--from", "05:00", FILE)
    assert (done.out, done.code) == ("", 0)
    assert done.err.endswith("the capture covers 2026-11-23T02:47:05.895006000Z to 2026-11-23T02:47:23.033699000Z\n")


def test_the_parts_of_a_capture_have_all_of_its_messages() -> None:
    """Each message belongs to the time of its last packet."""
    times = [None, "02:47:08.1", "02:47:10.105", "02:47:18.317171", None]
    reports = [
        json.loads(
            run("report", "--json", *(["--from", begin] if begin else []), *(["--to", end] if end else []), FILE).out
        )
        for begin, end in pairwise(times)
    ]
    assert sum(report["capture"]["messages"] for report in reports) == len(everything(FILE))
    assert sum(report["capture"]["packets"] for report in reports) == len(captures.packets(FILE))


@pytest.mark.parametrize("options", [["--from", "05:00"], ["--to", "01:00"]])
def test_an_interval_without_packets_is_reported(options: list[str]) -> None:
    done = run("report", *options, FILE)
    assert "0 packets" in done.out
    assert "no packets between --from and --to; the capture starts at 2026-11-23T02:47:05.8950" in done.err


# Times

BEGIN = 1795402025 * SECOND
"""2026-11-23 02:47:05 UTC."""


@pytest.mark.parametrize(
    ("text", "zone", "expected"),
    [
        ("0", UTC, BEGIN),
        ("3.5", UTC, BEGIN + 3 * SECOND + SECOND // 2),
        ("1795402025000000001", UTC, BEGIN + 1),
        ("2026-11-23 02:47:05 UTC", ZoneInfo("Asia/Tokyo"), BEGIN),
        ("2026-11-23 03:47:05 CET", ZoneInfo("Europe/Rome"), BEGIN),
        ("1795402025", UTC, BEGIN),
        ("1795402025.000000001", UTC, BEGIN + 1),
        ("1795402025.5", UTC, BEGIN + SECOND // 2),
        ("02:47", UTC, BEGIN - 5 * SECOND),
        ("2:47:05", UTC, BEGIN),
        ("02:47:05.123456789", UTC, BEGIN + 123456789),
        ("00:00:00", UTC, BEGIN - (2 * 3600 + 47 * 60 + 5) * SECOND),
        ("2026-11-23T02:47:05", UTC, BEGIN),
        ("2026-11-23 02:47:05.000000007", UTC, BEGIN + 7),
        ("2026-11-23T02:47:05Z", ZoneInfo("Asia/Tokyo"), BEGIN),
        ("2026-11-23T04:47:05+02:00", UTC, BEGIN),
        ("2026-11-23T11:47:05", ZoneInfo("Asia/Tokyo"), BEGIN),
        ("11:47:05", ZoneInfo("Asia/Tokyo"), BEGIN),
    ],
)
def test_times_are_parsed_to_the_nanosecond(text: str, zone: Any, expected: int) -> None:
    assert Moment(text, zone).nanoseconds(BEGIN) == expected


def test_time_of_day_is_right_on_a_day_on_which_clocks_change() -> None:
    """In Rome, 2026-10-25 has 25 hours: 00:30 is 22:30 UTC the day before, 04:00 is 03:00 UTC."""
    begin = 1792881000  # 2026-10-24 22:30:00 UTC
    moment = Moment("04:00", ZoneInfo("Europe/Rome"))
    assert moment.nanoseconds(begin * SECOND) == (begin + 4 * 3600 + 1800) * SECOND


MIDNIGHT = BEGIN - (2 * 3600 + 47 * 60 + 5) * SECOND
HOUR = 3600 * SECOND


@pytest.mark.parametrize(
    ("text", "begin", "last", "expected"),
    [
        ("00:00:02", MIDNIGHT - 10 * SECOND, MIDNIGHT + 8 * SECOND, MIDNIGHT + 2 * SECOND),
        ("23:59:58", MIDNIGHT - 10 * SECOND, MIDNIGHT + 8 * SECOND, MIDNIGHT - 2 * SECOND),
        ("03:00", MIDNIGHT - 12 * HOUR, MIDNIGHT + 12 * HOUR, MIDNIGHT + 3 * HOUR),
        ("03:00", MIDNIGHT + 9 * HOUR, MIDNIGHT + 10 * HOUR, MIDNIGHT + 3 * HOUR),
        ("01:00", MIDNIGHT - 10 * SECOND, None, MIDNIGHT + HOUR),
    ],
    ids=["past midnight", "before midnight", "in a long capture", "before a short one", "in a pipe"],
)
def test_a_time_of_day_is_the_first_one_in_the_capture(text: str, begin: int, last: int | None, expected: int) -> None:
    assert Moment(text, UTC, lambda: last).nanoseconds(begin) == expected


@pytest.mark.parametrize(
    "text", ["", "noon", "24:00", "12:60", "12:30:61", "-5", "1.5.5", "2026-13-01T00:00", "2026-11-23"]
)
def test_an_invalid_time_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match=r"invalid time|month"):
        Moment(text, UTC)


@pytest.mark.parametrize("offset", ["+01:30", "+0130"])
def test_an_offset_may_be_written_with_or_without_a_colon(offset: str) -> None:
    assert Moment(f"1970-01-02T01:30:00{offset}", UTC).nanoseconds(0) == 86_400 * 10**9
