"""The command `events`: its text and JSON, checked against the servers' logs."""

from __future__ import annotations

import json
import re
from functools import cache
from typing import TYPE_CHECKING, Any

import pytest

from raft_dissect.events import KINDS
from tests.support import captures
from tests.support.build.capture_files import pcap
from tests.support.drive.command import run
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from pathlib import Path

S2, S5, S6 = "s2-cowsql-0.22.1.pcap", "s5-canon-0.18.1.pcap", "s6-canon-0.18.1.pcap"


@cache
def objects(file: str) -> list[dict[str, Any]]:
    done = run("events", "--json", str(PCAPS / file))
    assert done.code == 0
    return done.records


@pytest.mark.parametrize("file", [S2, S5, S6])
def test_leaders_are_those_that_the_servers_logged(file: str) -> None:
    logged = captures.truth(captures.run_of(file))["leaders_by_term"]
    expected = [(int(term), item["node"]) for term, ones in logged.items() for item in ones]
    reported = [(record["term"], record["leader"]) for record in objects(file) if record["event"] == "leader"]
    assert sorted(reported) == sorted(expected)


def test_every_kind_is_documented_and_names_its_packet() -> None:
    for file in (S2, S5, S6, "s4-64k-canon-0.18.1.pcap", "s1-snaplen96-canon-0.18.1.pcap"):
        for record in objects(file):
            assert record["event"] in KINDS
            assert {"frame", "time", "time_ns", "cluster"} <= record.keys()


def test_a_transfer_has_a_start_and_an_end_event() -> None:
    logged = captures.truth(captures.run_of(S5))["timeout_now_sent"]
    reported = [record for record in objects(S5) if record["event"].startswith("transfer")]
    assert [event["event"] for event in reported].count("transfer_begun") == len(logged)
    begun = {
        (event["leader"], event["target"], event["term"]) for event in reported if event["event"] == "transfer_begun"
    }
    ended = {
        (event["leader"], event["target"], event["term"]) for event in reported if event["event"] == "transfer_ended"
    }
    assert ended <= begun


def test_text_names_servers_and_frames() -> None:
    done = run("events", str(PCAPS / S2))
    lines = done.lines
    assert all(re.fullmatch(r"\d\d:\d\d:\d\d\.\d{3}  .* \(frame \d+\)", line) for line in lines)
    led = [re.search(r"server (\d) is leader in term (\d)", line) for line in lines]
    logged = captures.truth(captures.run_of(S2))["leaders_by_term"]
    assert {(leadership[2], int(leadership[1])) for leadership in led if leadership} == {
        (term, item["node"]) for term, ones in logged.items() for item in ones
    }


def test_an_encrypted_capture_has_estimated_leaders_and_missing_servers() -> None:
    """By the log of the run, 10.77.77.1 was restarted, and took over when the leader on 10.77.77.2 was killed."""
    done = run("events", "--json", str(PCAPS / "tls13-cowsql-0.22.1.pcap"))
    events = [json.loads(line) for line in done.lines]
    assert [event["leader"] for event in events if event["event"] == "leader_estimated"] == ["10.77.77.2", "10.77.77.1"]
    assert [event["server"] for event in events if event["event"] == "server_missing"] == ["10.77.77.1", "10.77.77.2"]


def test_a_capture_without_raft_gets_a_note(tmp_path: Path) -> None:
    file = tmp_path / "empty.pcap"
    file.write_bytes(pcap())
    done = run("events", str(file))
    assert (done.code, done.out) == (0, "")
    assert "no Raft traffic found" in done.err
