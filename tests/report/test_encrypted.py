"""The report of clusters inside TLS without keys, and of link faults, in text, JSON and CSV.

tests/data/situations/README.md says what was done in each capture.
"""

from __future__ import annotations

import csv
import json
from typing import TYPE_CHECKING, Any

import pytest

from tests.support.build.capture_files import pcap
from tests.support.build.packets import ACK, RST, Address, Connection
from tests.support.build.tcp_fields import sent_at
from tests.support.drive.command import run
from tests.support.paths import SITUATIONS, TEST_DATA

if TYPE_CHECKING:
    from pathlib import Path

UNPLUGGED, STALLS, TWO_DOWN, FIREWALL = (
    str(SITUATIONS / f"{name}.pcap")
    for name in ("tls-unplugged", "tls-leader-stalls", "tls-two-of-three-down", "firewall-reject")
)


def report(*arguments: str) -> Any:
    return json.loads(run("report", "--json", *arguments).out)


def rows(table: str, file: str) -> list[dict[str, str]]:
    return list(csv.DictReader(run("report", "--csv", table, file).lines))


def test_json_has_the_missing_server_of_an_encrypted_cluster() -> None:
    found = report(UNPLUGGED)
    (cluster,) = found["estimated"]
    assert found["clusters"] == []
    assert (cluster["estimate"], cluster["confirmed"]) == (True, True)
    assert [(leader["leader"], leader["term"]) for leader in cluster["leaders"]] == [("10.77.0.1", None)]
    (absence,) = cluster["absences"]
    assert (absence["server"], absence["kind"], absence["evidence"]) == ("10.77.0.2", "gone", "unacknowledged")
    assert (absence["ended"], absence["unwatched"]) == (None, None)


def test_json_tells_an_outage_whose_end_would_not_show_from_an_ongoing_one() -> None:
    (cluster,) = report(str(TEST_DATA / "reported" / "sole-member-exit.pcapng.xz"))["estimated"]
    (absence,) = cluster["absences"]
    assert (absence["ended"], absence["unwatched"]) == (None, absence["from"])


def test_csv_marks_estimated_rows_and_leaves_out_what_tls_hides() -> None:
    gaps = rows("leaderless", STALLS)
    assert [(gap["estimate"], gap["elections"], round(float(gap["seconds"]))) for gap in gaps] == [("true", "", 3)] * 2
    assert {row["server"] for row in rows("absences", TWO_DOWN)} == {"10.77.0.1", "10.77.0.3"}
    assert rows("elections", STALLS) == []


def test_link_faults_are_in_text_json_and_csv() -> None:
    assert {fault["kind"] for fault in report(FIREWALL)["clusters"][0]["link_faults"]} == {"rejected"}
    assert {(row["kind"], row["estimate"]) for row in rows("link_faults", FIREWALL)} == {("rejected", "false")}
    assert "rejected by a firewall" in run("report", FIREWALL).out.partition("\nLink faults\n")[2]


def test_vantage_is_the_server_at_which_the_capture_was_taken() -> None:
    file = str(SITUATIONS / "watched-follower-killed.pcapng.xz")
    assert report(file)["clusters"][0]["vantage"] == "10.66.0.13"
    assert rows("vantage", file) == [{"cluster": "1", "server": "10.66.0.13", "estimate": "false"}]


def test_server_option_selects_from_an_encrypted_cluster() -> None:
    found = report("--name", "10.77.0.3=gamma", "--server", "gamma", TWO_DOWN)
    assert [absence["server"] for absence in found["estimated"][0]["absences"]] == ["10.77.0.3"]
    assert "has servers 10.77.0.1, 10.77.0.2, 10.77.0.3" in run("report", "--server", "10.9.9.9", TWO_DOWN).err


@pytest.mark.parametrize("command", ["report", "health"])
def test_names_replace_the_hosts_of_an_encrypted_cluster(command: str) -> None:
    text = run(command, "--name", "10.77.0.1:9443=alpha", "--name", "10.77.0.2=beta", UNPLUGGED).out
    assert "server alpha" in text.splitlines()[0]
    assert "erver beta" in text
    assert "10.77.0.1" not in text


def test_member_list_names_the_servers_of_an_encrypted_cluster(tmp_path: Path) -> None:
    members = tmp_path / "members.csv"
    line = "node{0},https://10.77.0.{0}:9443,database,x86_64,default,,ONLINE,Fully operational\n"
    members.write_text("".join(map(line.format, (1, 2, 3))))
    text = run("report", "--members", str(members), UNPLUGGED).out
    assert text.startswith("Probable leader: server node1. 2/3 voters up")
    assert text.partition("\nMissing servers\n")[2].splitlines()[1].split()[0] == "node2"


@pytest.mark.parametrize(("time", "leader"), [("12:53:01", "10.77.0.2"), ("12:53:04", None), ("12:53:08", "10.77.0.3")])
def test_leader_at_a_time_is_estimated(time: str, leader: str | None) -> None:
    found = report("--at", time, STALLS)
    assert (found["leader"], found["term"], found["estimate"]) == (leader, None, True)
    text = run("report", "--at", time, STALLS).out
    assert "estimated" in text
    assert "term" not in text


def test_first_line_agrees_with_health_when_the_port_confirms_a_cluster() -> None:
    arguments = "--port", "9000", str(SITUATIONS / "one-of-three-alone.pcap")
    assert run("health", *arguments).out.startswith("no leader")
    assert run("report", *arguments).out.startswith("No leader")


def test_leaders_are_listed_although_writes_leave_few_heartbeats() -> None:
    """10.77.0.3 stops, and hands its leadership to 10.77.0.1."""
    (capture,) = (TEST_DATA / "drills").glob("1629-*/at2.wire.pcap.gz")
    table = run("report", str(capture)).out.partition("Encrypted traffic: leaders (estimated)\n")[2].splitlines()
    assert [row.split()[0] for row in table[:3]] == ["leader", "10.77.0.3", "10.77.0.1"]
    assert "heartbeat interval: ~50" in table[3]  # dqlite's default is 500 ms


@pytest.mark.parametrize("option", ["--port", "--members"])
def test_refusals_on_the_https_port_concern_a_cluster_only_if_the_user_supplies_that_port(option, tmp_path) -> None:
    timed = []
    for attempt in range(40):
        connection = Connection(Address("10.0.0.1", 40_000 + attempt), Address(f"10.0.0.{2 + attempt % 2}", 443))
        timed += [(500 * attempt, connection.opening()[0]), (500 * attempt + 1, connection.reply(-1, b"", RST | ACK))]
    capture, members = tmp_path / "refused.pcap", tmp_path / "cluster.yaml"
    capture.write_bytes(pcap(*sent_at(*timed)))
    members.write_text("".join(f"- ID: {n}\n  Address: 10.0.0.{n}:443\n  Role: 0\n" for n in (1, 2, 3)))
    assert run("health", str(capture)).out.startswith("unknown: no Raft traffic")
    value = "443" if option == "--port" else str(members)
    assert run("health", str(capture), option, value).out.startswith("no leader")
