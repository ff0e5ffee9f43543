"""`report --html`: when it writes a page, and which messages its ladder shows."""

from __future__ import annotations

import calendar
import re
from typing import TYPE_CHECKING

import pytest

import raft_dissect
from raft_dissect.report.times import Clock
from tests.support.build.capture_files import pcap
from tests.support.build.scripts import Script
from tests.support.drive.command import run
from tests.support.effort import EVERY
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from pathlib import Path

KILLS, SNAPSHOT, PARTITIONS = "s2-cowsql-0.22.1", "s4-64k-canon-0.18.1", "s7-canon-0.18.1-pv"
SECOND = 10**9


def test_the_text_report_is_printed_as_well(tmp_path: Path) -> None:
    page = tmp_path / "page.html"
    with_page = run("report", "--html", str(page), f"{KILLS}.pcap")
    assert (with_page.out, with_page.err, with_page.code) == (run("report", f"{KILLS}.pcap").out, "", 0)
    assert page.read_text().startswith("<!DOCTYPE html>")
    assert run("report", "--html", str(page), f"{SNAPSHOT}.pcap").code == 0  # a page may be replaced
    assert SNAPSHOT in page.read_text()


def test_a_foreign_file_is_not_overwritten(tmp_path: Path) -> None:
    capture = tmp_path / "capture.pcap"
    content = (PCAPS / f"{KILLS}.pcap").read_bytes()
    capture.write_bytes(content)
    outcome = run("report", "--html", str(capture), f"{KILLS}.pcap")
    assert (outcome.code, outcome.out) == (2, "")
    assert str(capture) in outcome.err
    assert capture.read_bytes() == content


def test_an_unwritable_page_is_reported_before_the_capture_is_read(tmp_path: Path) -> None:
    page = tmp_path / "nowhere" / "page.html"
    outcome = run("report", "--html", str(page), f"{KILLS}.pcap")
    assert outcome.code == 4
    assert outcome.err.count("\n") == 1
    assert str(page.parent) in outcome.err
    assert outcome.out == ""


@pytest.mark.parametrize("arguments", [("--ladder-from", "02:21"), ("--html", "x.html", "--ladder-to", "noon")])
def test_invalid_ladder_options_are_usage_errors(arguments: tuple[str, ...]) -> None:
    outcome = run("report", *arguments, f"{KILLS}.pcap")
    assert (outcome.code, outcome.out) == (2, "")


def test_a_page_of_several_files_names_the_file_of_each_frame(tmp_path: Path) -> None:
    page = tmp_path / "page.html"
    files = [f"s1-5n-cowsql-0.22.1.node{number}.pcap" for number in (1, 2)]
    assert run("report", "--html", str(page), *files).code == 0
    titles = re.findall(r'title="Wireshark display filter: ([^"]*)"', page.read_text())
    assert titles
    assert all(re.fullmatch(r"frame\.number == \d+ in \S+\.node[12]\.pcap", title) for title in titles)


# The ladder


def ladder_of(name: str, *options: str, tmp_path: Path) -> str:
    page = tmp_path / "page.html"
    assert run("report", "--html", str(page), *options, f"{name}.pcap").code == 0
    return page.read_text().partition('<section id="ladder">')[2].partition("</section>")[0]


def test_the_interval_of_the_ladder_can_be_chosen(tmp_path: Path) -> None:
    begin = calendar.timegm((2026, 11, 23, 2, 21, 29)) * SECOND
    wanted = [
        message
        for message in raft_dissect.messages(PCAPS / f"{KILLS}.pcap")
        if begin <= message.place.time_ns < begin + SECOND
    ]
    votes = [message.place.frame for message in wanted if message.name.startswith("RequestVote")]
    ladder = ladder_of(KILLS, "--ladder-from", "02:21:29", "--ladder-to", "02:21:30", tmp_path=tmp_path)
    assert f"{len(wanted)} messages from 02:21:29.000000 to 02:21:30.000000" in ladder
    drawn = re.findall(r"<title>RequestVote[^<]*frame\.number == (\d+)</title>", ladder)
    assert sorted(map(int, drawn)) == sorted(votes)


@pytest.mark.parametrize("name", [KILLS, PARTITIONS, "s8-reorder10-canon-0.18.1"] if EVERY else [KILLS])
def test_a_ladder_has_each_message_of_its_interval_once(name: str, tmp_path: Path) -> None:
    """Its times have microseconds, like these captures. It may start between two messages of one packet."""
    found = re.search(r"(\d+) messages from ([\d:.]+) to ([\d:.]+),", ladder_of(name, tmp_path=tmp_path))
    assert found is not None
    clock = Clock()
    times = [clock.time(message.place.time_ns, 6) for message in raft_dissect.messages(PCAPS / f"{name}.pcap")]
    most = sum(found[2] <= time <= found[3] for time in times)
    assert 30 <= most - times.count(found[2]) + 1 <= int(found[1]) <= most


def test_consecutive_elections_share_a_ladder_without_duplicates(tmp_path: Path) -> None:
    """Five rounds, 600 ms apart, each with two requests and two responses."""
    script = Script()
    for round_ in range(5):
        script.at(600 * round_)
        for voter in (2, 3):
            script.request_vote(1, voter, 2 + round_, (1, 1))
        for voter in (2, 3):
            script.vote(voter, 1, 2 + round_, 0)
    capture, page = tmp_path / "rounds.pcap", tmp_path / "page.html"
    capture.write_bytes(pcap(*script.packets()))
    assert run("report", "--html", str(page), str(capture)).code == 0
    ladder = page.read_text().partition('<section id="ladder">')[2].partition("</section>")[0]
    assert "20 messages from" in ladder
    assert len(set(re.findall(r"frame\.number == (\d+)</title>", ladder))) == 20


def test_a_candidate_without_responses_has_its_id_in_the_ladder(tmp_path: Path) -> None:
    """The capture starts after the handshakes, so only its vote requests identify it."""
    script = Script(handshakes=False)
    for term in range(2, 6):
        script.at(1000 * term).request_vote(1, 2, term).request_vote(1, 3, term)
    capture, page = tmp_path / "capture.pcap", tmp_path / "page.html"
    capture.write_bytes(pcap(*script.packets()))
    assert run("report", "--port", "9001", "--html", str(page), str(capture)).code == 0
    heads = re.search(r'<g class="heads">.*?</g>', page.read_text().partition('<section id="ladder">')[2])
    assert heads is not None
    assert re.findall(r">([^<]+)</text>", heads[0])[3:] == ["1", "10.0.0.2", "10.0.0.3"]


def test_an_interval_with_too_many_messages_is_truncated_with_a_note(tmp_path: Path) -> None:
    name = "s7-cowsql-0.22.1-nopv"
    messages = sum(1 for _ in raft_dissect.messages(PCAPS / f"{name}.pcap"))
    ladder = ladder_of(name, "--ladder-from", "00:00", tmp_path=tmp_path)
    assert "2,000 messages from" in ladder
    assert f"{messages - 2000} later messages omitted" in ladder
