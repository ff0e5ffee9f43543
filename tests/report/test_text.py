"""The text report: its content for constructed facts, and its layout at several widths."""

from __future__ import annotations

import itertools
import json
import pickle
import shutil
import subprocess

import pytest

from raft_dissect.cluster.facts import (
    Absence,
    ClusterFacts,
    Leaderless,
    Leadership,
    LeaderUnknown,
    Rejection,
    Unreached,
)
from raft_dissect.diagnosis.findings import SEVERITIES, Effect, Finding
from raft_dissect.diagnosis.words import servers
from raft_dissect.report import CaptureFacts, Report
from raft_dissect.report.audit.words import renamed
from raft_dissect.report.names import ServerNames
from raft_dissect.report.text.as_text import report_text
from raft_dissect.report.text.terminal import Style, can_write_blocks, cut, shortened, table, wrapped
from raft_dissect.report.times import Clock
from raft_dissect.util.percentiles import Spread
from raft_dissect.util.references import Text, reference
from raft_dissect.values import Place
from tests.support.build.facts import (
    CAPTURE,
    CATCH_UP,
    ELECTION,
    FINDING,
    NOTHING,
    PATH,
    REPLICATION,
    SERVERS,
    TRUNCATION,
    at,
    milliseconds,
)
from tests.support.drive.command import SHOWN, run, run_on_terminal
from tests.support.paths import PCAPS, SITUATIONS, TEST_DATA


def text(
    facts: ClusterFacts = NOTHING,
    findings: tuple[Finding, ...] = (),
    *,
    width: int | None = 80,
    style: Style | None = None,
    capture: CaptureFacts = CAPTURE,
) -> list[str]:
    """Return the lines of a report, and check their width and that none has trailing blanks."""
    lines = list(report_text(Report(capture, (facts,), findings), Clock(), style or Style(), width))
    assert all(len(line) <= (width or 80) for line in lines)
    assert [line for line in lines if line != line.rstrip()] == []
    return lines


def status_of(facts: ClusterFacts) -> str:
    return text(facts, width=200)[0]


def section(lines: list[str], title: str) -> list[str]:
    """The lines below a title, without the title."""
    begin = lines.index(title) + 1
    return lines[begin : lines.index("", begin) if "" in lines[begin:] else None]


def words(line: str) -> list[str]:
    return line.split()


# Findings


def test_findings_come_first_with_advice_and_frames() -> None:
    lines = text(findings=(FINDING, FINDING._replace(severity="note", evidence=(), text="Short.")))
    printed = " ".join(line.strip() for line in section(lines, "Findings"))
    assert lines.index("Findings") == lines.index("") + 1  # after the status line
    assert printed.startswith("problem  Server 2 was silent for 3.2 s, after which 1 and 3 elected")
    assert "at that time. at 00:00:01.000, frames 11, 12, 13, 14, 15, 16 and 2 more; ongoing note     Short." in printed
    assert lines.index("a.pcap: 100 packets, 4.88 KiB") > len(section(lines, "Findings"))


def test_a_report_without_findings_says_so_in_one_line() -> None:
    assert "No problems found in the capture." in run("report", str(SITUATIONS / "tls-joined-late.pcap")).lines


def test_a_report_without_findings_is_no_all_clear_if_the_leader_is_unknown() -> None:
    status, _, verdict = text(width=200)[:3]
    assert status.startswith("Leader unknown")
    assert verdict.startswith("No problems found, but the capture does not show that the cluster is healthy.")


def test_a_report_without_findings_gives_the_reason_and_the_step_of_health() -> None:
    """LXD member node3 was removed by force, and keeps running."""
    shown = " ".join(run("report", str(TEST_DATA / "services" / "removed-member.pcapng.xz")).out.split())
    assert "server node3 requests votes and gets no heartbeats" in shown
    assert "whether server node3 is still a member" in shown


def test_servers_in_an_unknown_state_are_not_counted_as_down() -> None:
    (capture,) = (TEST_DATA / "drills").glob("19024-*/at6.*")
    assert "0/2 servers up, 2 unknown;" in " ".join(run("report", str(capture)).out.split())


def test_the_first_line_has_the_leader_and_the_fault_tolerance() -> None:
    leaders = (Leadership(2, 1, at(0), at(10), "capture_end"),)
    servers = tuple(SERVERS[0]._replace(name=id_) for id_ in (1, 2, 3))
    facts = NOTHING._replace(servers=servers, leaders=leaders, end=at(10))
    gone = Absence(3, "gone", at(4), at(4), None)
    assert (
        status_of(facts)
        == "Leader: server 1 (term 2, elected before 00:00:00). 3/3 servers up; can tolerate 1 failure."
    )
    silent = (*servers[:2], servers[2]._replace(last_seen=at(3)))
    assert status_of(facts._replace(servers=silent, absences=(gone,))).endswith(
        "2/3 servers up; one more failure loses quorum."
    )
    both = gone, gone._replace(server=2)
    leaderless = facts._replace(leaders=(), leaderless=(Leaderless(at(2), at(10)),), absences=both)
    assert status_of(leaderless) == "No leader since 00:00:02. 1/3 servers up; quorum needs 2."
    assert status_of(leaderless._replace(absences=(gone,))).endswith(
        "2/3 servers up; quorum needs 2 that reach each other."
    )
    elsewhere = facts._replace(leaders=(), leader_unknown=(LeaderUnknown(at(2), at(10), "voter_has_leader"),))
    assert status_of(elsewhere) == (
        "Leader unknown: a voter reports a leader, whose heartbeats are not in the capture. 3/3 servers up; "
        "quorum needs 2."
    )


def test_a_terminal_gets_one_screen_and_a_hint_to_full() -> None:
    report = Report(CAPTURE, (NOTHING,), tuple(FINDING._replace(text=f"Finding {number}.") for number in range(9)))
    lines = list(report_text(report, Clock(), Style(), 80, full=False))
    assert len(lines) <= 24
    assert any("9 findings in total; --full shows each in detail" in line for line in lines)
    assert lines[-1].startswith("--full shows")


def test_short_prints_the_report_of_a_terminal_into_a_pipe() -> None:
    capture = str(SITUATIONS / "two-voters.pcap")
    short, default = run("report", "--short", capture), run("report", capture)
    assert short.lines == run_on_terminal("report", capture, env={"NO_COLOR": "1"}).lines
    assert "Servers" in set(default.lines) - set(short.lines)
    assert run("report", "--short", "--full", capture).code == 2


def test_a_finding_that_does_not_fit_on_the_terminal_gets_one_line() -> None:
    """Leader 10.77.0.2 was suspended, and then its successor."""
    lines = run_on_terminal("report", str(SITUATIONS / "tls-leader-stalls.pcap")).out.splitlines()
    assert len(lines) <= 24
    assert any("leader 10.77.0.3 hung" in line for line in lines)


def test_the_html_page_is_named_only_on_a_terminal(tmp_path) -> None:
    page, capture = tmp_path / "page.html", str(SITUATIONS / "tls-joined-late.pcap")
    assert f"wrote {page}" in run_on_terminal("report", "--html", str(page), capture, columns=300).err
    assert run("report", "--html", str(page), capture).err == ""


def test_only_an_ongoing_finding_is_marked_as_such() -> None:
    recurring = (Effect("restless_leadership", "Leadership changed 3 times.", (), ()),)
    for ended, is_marked in ((None, True), (at(5), False)):
        finding = FINDING._replace(ended=ended, effects=recurring)
        assert ("ongoing" in " ".join(text(findings=(finding,))[2:])) == is_marked


def test_a_terminal_shows_the_symptoms_of_a_finding_if_they_fit() -> None:
    """Server 1 logged failed elections in the terms 3 to 12 while a firewall dropped the leader's packets."""
    assert "Related: Election storm" in run_on_terminal("report", str(SITUATIONS / "firewall-one-way.pcap")).out


def test_symptoms_do_not_push_a_finding_off_the_terminal() -> None:
    symptom = Effect("election_storm", "A symptom.", (), ())
    findings = tuple(FINDING._replace(text=f"Fault {n}.", advice="Act.", effects=(symptom,) * 3) for n in range(3))
    short = "\n".join(report_text(Report(CAPTURE, (NOTHING,), findings), Clock(), Style(), 80, full=False))
    assert "Fault 2." in short
    assert "Related" not in short


@pytest.mark.parametrize(("frames", "ending"), [((0,), ""), ((0, 7), ", frame 7"), ((5, 0, 7), ", frames 5, 7")])
def test_evidence_between_packets_has_a_time_and_no_frame(frames: tuple[int, ...], ending: str) -> None:
    finding = FINDING._replace(evidence=tuple(Place(0, frame) for frame in frames))
    assert f"at 00:00:00.000{ending}; ongoing" in [line.strip() for line in text(findings=(finding,))]


def test_servers_are_named_by_user_name_id_or_host() -> None:
    long = 3297041220608546238
    names = ServerNames({"1": "db-1", "10.0.0.3": "db-3"})
    names.learn([(long, ["10.0.0.2:9000"]), (1, ["10.0.0.1:9000"]), (3, ["10.0.0.3:9000"]), (4, ["10.0.0.4:9000"])])
    assert [names.short(item) for item in (long, 1, 3, 4)] == ["10.0.0.2", "db-1", "db-3", "4"]
    described = Text(f"Server {reference(long)} lost 3 of 4 votes in 1 s; {servers((1, 3, 4))} led on.")
    assert described == f"Server {long} lost 3 of 4 votes in 1 s; servers 1, 3 and 4 led on."
    assert names.named(described) == ("Server 10.0.0.2 lost 3 of 4 votes in 1 s; servers db-1, db-3 and 4 led on.")


def test_servers_on_one_host_are_named_by_address() -> None:
    first, second = 3297041220608546238, 3297041220608546239
    names = ServerNames().learn([(first, ["127.0.0.1:9001"]), (second, ["127.0.0.1:9002"])])
    assert (names.short(first), names.short(second)) == ("127.0.0.1:9001", "127.0.0.1:9002")


def test_a_name_does_not_change_when_the_id_becomes_known() -> None:
    names = ServerNames().learn([("10.0.0.1", ["10.0.0.1"])])
    assert names.short("10.0.0.1") == "10.0.0.1"
    assert names.learn([(3297041220608546238, ["10.0.0.1:9000"])]).short(3297041220608546238) == "10.0.0.1"


def test_two_ids_at_one_address_keep_the_host_in_their_names() -> None:
    old, new = 3297041220608546238, 7373976292989955376
    names = ServerNames().learn([(old, ["10.0.0.1:9000"]), (new, ["10.0.0.1:9000"])])
    assert (names.short(old), names.short(new)) == ("10.0.0.1~6238", "10.0.0.1~5376")


def test_a_long_id_is_replaced_anywhere_in_a_message_of_the_audit() -> None:
    names = ServerNames().learn([(3297041220608546238, ["10.0.0.1:9000"])])
    assert renamed("The voters are 2 and 3297041220608546238.", names) == "The voters are 2 and 10.0.0.1."


def test_a_reference_survives_pickling_and_a_stray_marker_does_no_harm() -> None:
    text = pickle.loads(pickle.dumps(Text(f"`SELECT \ufdd0` failed on server {reference(1)}")))
    assert ServerNames({"1": "db-1"}).named(text) == "`SELECT ` failed on server db-1"


def test_many_findings_are_counted() -> None:
    lines = text(findings=tuple(FINDING._replace(text=f"Finding {number}.") for number in range(30)))
    assert sum("Finding " in line for line in lines) == 12
    assert "  and 18 more; --json and --csv list all" in lines


def test_findings_of_each_severity_have_a_colour() -> None:
    lines = report_text(
        Report(CAPTURE, (NOTHING,), tuple(FINDING._replace(severity=each) for each in SEVERITIES)),
        Clock(),
        Style(colours=True),
        80,
    )
    coloured = [line for line in lines if "Server 2 was" in line]
    assert len({line.split("m")[0] for line in coloured}) == 3


# Elections and leaderless periods


def test_an_election_lists_requests_and_responses() -> None:
    row, *note = section(text(NOTHING._replace(elections=(ELECTION,))), "Elections")[1:]
    assert words(row) == ["00:00:02.000", "3", "7", "vote", "no", "heartbeats", "1", "of", "2", "won", "40"]
    assert " ".join(map(str.strip, note)) == (
        "requested from 1, 2; granted by 1; refused by 2 (log is behind); 1.25 s after the last message from leader 1 "
        "(3 retransmissions)"
    )


def test_refused_votes_are_not_repeated_as_rejections() -> None:
    vote = Rejection("request_vote", 2, 3, 7, "log_behind", None, 9, at(2, 41))
    entries = Rejection("append_entries", 2, 3, 7, "no_such_entry", 12, 9, at(3, 50))
    lines = text(NOTHING._replace(elections=(ELECTION,), rejections=(vote, entries)))
    assert [words(line)[-1] for line in section(lines, "Rejections")[1:]] == ["50"]
    lines = text(NOTHING._replace(rejections=(vote, entries)))
    assert [words(line)[-1] for line in section(lines, "Rejections")[1:]] == ["41", "50"]


def test_voters_without_a_response_are_listed() -> None:
    silent = ELECTION._replace(granted=(), refused=(), unread=(1,), leader=None, silent_seconds=None, outcome="unknown")
    notes = section(text(NOTHING._replace(elections=(silent,))), "Elections")[2:]
    assert (
        " ".join(map(str.strip, notes))
        == "requested from 1, 2; no response from 2; response from 1 only partly captured"
    )


def test_leaderless_periods_have_a_cause_and_an_end() -> None:
    interval = Leaderless(at(3, 30), at(4.5, 44), "connection_lost", "elected", 2)
    (row,) = section(text(NOTHING._replace(leaderless=(interval,))), "Leaderless periods")[1:]
    assert row.split() == ["00:00:03.000", "1.5", "s", "connections", "closed", "2", "election", "30"]


# Replication


def test_replication_shows_lag_over_time() -> None:
    """20 characters for 24 seconds: 0 at first, the maximum after 11 s, and little at the end."""
    lines = text(NOTHING._replace(replication=(REPLICATION,)), style=Style(blocks=True))
    row = section(lines, "Replication")[1]
    spark = "▁" + " " * 8 + "█" + " " * 9 + "▂"
    before, after = row.split("800")
    assert words(before) == ["1", ">", "2", "1,200", "50", "2", "KiB", "85", "B", "7"]
    assert after.strip().removesuffix("5").rstrip() == spark


def test_rates_are_per_second_of_leadership() -> None:
    """It was leader for 4 + 2 of 24 seconds: 1,200 / 6 = 200 entries and 2,048 / 6 = 341 bytes per second."""
    leaders = (
        Leadership(1, 1, at(0), at(4), "new_leader"),
        Leadership(2, 2, at(4), at(22), "new_leader"),
        Leadership(3, 1, at(22), at(30), "capture_end"),
    )
    row = section(text(NOTHING._replace(replication=(REPLICATION,), leaders=leaders)), "Replication")[1]
    assert words(row)[3:9] == ["1,200", "200", "2", "KiB", "341", "B"]
    slow = REPLICATION._replace(entries=3, bytes=300)
    row = section(text(NOTHING._replace(replication=(slow,))), "Replication")[1]
    assert words(row)[3:9] == ["3", "0.125", "300", "B", "12", "B"]  # in 24 seconds


@pytest.mark.parametrize("nanoseconds", [0, 275_000])
def test_a_single_burst_has_no_rate(nanoseconds: int) -> None:
    """1,200 entries in 275 us would give a meaningless 4,363,636 per second."""
    place = REPLICATION.place
    once = REPLICATION._replace(last=place._replace(time_ns=place.time_ns + nanoseconds))
    row = section(text(NOTHING._replace(replication=(once, REPLICATION))), "Replication")[1]
    assert words(row)[3:8] == ["1,200", "-", "2", "KiB", "-"]


def test_uncaptured_data_is_not_shown_as_zero() -> None:
    """With a snaplen of 96 bytes, the headers count the entries, but their data is cut off."""
    lines = run("report", "s1-snaplen96-canon-0.18.1.pcap").lines
    head = words(section(lines, "Replication")[0])
    assert "entries" in head
    assert "data" not in head


def test_heartbeats_show_how_regular_they_are() -> None:
    spread = Spread(499, 0.098, 0.1, 0.102, 0.25, 2.5)
    row = section(text(NOTHING._replace(replication=(REPLICATION._replace(heartbeat_seconds=spread),))), "Heartbeats")
    assert words(row[0]) == ["link", "sent", "empty", "p50", "p95", "p99", "max", "frame"]
    assert words(row[1]) == ["1", ">", "2", "500", "400", "100", "ms", "102", "ms", "250", "ms", "2.5", "s", "5"]


@pytest.mark.skipif(shutil.which("tshark") is None, reason="tshark is not installed")
def test_heartbeat_intervals_match_tshark() -> None:
    """Measured between packets that start with the preamble of AppendEntries (type 1)."""
    file, leader, follower = "noise-canon-0.18.1.pcap", "10.77.77.3", "10.77.77.1"
    sent = f"ip.src == {leader} && ip.dst == {follower} && tcp.dstport == 9001 && tcp.len > 0"
    command = ["tshark", "-n", "-r", str(PCAPS / file), "-Y", sent, "-T", "fields"]
    output = subprocess.run(
        [*command, "-e", "frame.time_epoch", "-e", "tcp.payload"], capture_output=True, text=True, check=True
    ).stdout
    _handshake, *packets = (line.split("\t") for line in output.splitlines())
    times = [float(time) for time, payload in packets if payload.startswith("01")]
    waits = sorted(after - before for before, after in itertools.pairwise(times))
    row = next(line for line in section(run("report", file).lines, "Heartbeats") if line.startswith("  3 > 1 "))
    shown = words(row)
    assert int(shown[3]) == len(times)
    assert shown[6::2] == ["ms"] * 4
    for described, share in zip(shown[5:11:2], (50, 95, 99), strict=True):
        nearest = waits[-(-share * len(waits) // 100) - 1]
        assert float(described) == pytest.approx(1000 * nearest, rel=0.02)
    assert float(shown[11]) == pytest.approx(1000 * waits[-1], rel=0.005)


@pytest.mark.parametrize("host", ["10.177.177.11", "fd00:77::77:1"])
def test_hosts_in_place_of_ids_leave_room_for_all_numbers(host: str) -> None:
    """The sparkline shrinks and is then dropped. Names and numbers stay complete."""
    fact = REPLICATION._replace(leader=f"{host}1", follower=f"{host}2")
    lines = text(NOTHING._replace(replication=(fact,)))
    for title in ("Replication", "Heartbeats"):
        head, row, *_ = section(lines, title)
        assert row.startswith(f"  {host}1 > {host}2 ")
        assert row.endswith(" 5")
        assert len(words(head)) >= 8
    assert "1,200" in section(lines, "Replication")[1]


def test_long_names_in_a_pair_keep_their_ends() -> None:
    names = "rack-7-node-0001.example.org", "rack-7-node-0002.example.net"
    fact = REPLICATION._replace(leader=names[0], follower=names[1])
    for title in ("Replication", "Heartbeats"):
        row = section(text(NOTHING._replace(replication=(fact,)), width=70), title)[1]
        one, other = words(row)[0], words(row)[2]
        assert one.startswith("*")
        assert names[0].endswith(one[1:])
        assert names[1].endswith(other[1:])
        assert min(len(one), len(other)) > 5


def test_an_address_is_shortened_at_a_dot() -> None:
    assert shortened("10.77.0.2", 6) == "*.0.2"


def test_a_number_stays_with_its_unit_or_label() -> None:
    assert wrapped("The leader hung for 3.22 s in the frame 627.", 24, "", "") == [
        "The leader hung for",
        "3.22 s in the frame 627.",
    ]
    assert wrapped("The leader hung at frame 627.", 24, "", "") == ["The leader hung at", "frame 627."]


def test_a_command_is_not_split_across_lines() -> None:
    assert wrapped("Check the path with `ping -M do HOST`.", 30, "", "") == [
        "Check the path with",
        "`ping -M do HOST`.",
    ]


def test_wide_characters_count_as_two_columns() -> None:
    host = "\u6771\u4eac"
    _, *lines = table(["host", "role"], [[host, "voter"], ["ab", "voter"]], Style())
    assert lines == [f"  {host}  voter", "  ab    voter"]
    assert cut(host * 2, 6) == f"{host}>"
    assert max(map(len, wrapped(f"{host} " * 20, 40))) <= 25


def test_a_small_lag_differs_from_zero() -> None:
    assert Style(blocks=True).sparkline([0, 1, 1000, None, 500]) == "▁▂█ ▅"


def test_sparklines_are_ascii_where_the_output_cannot_have_blocks() -> None:
    assert not can_write_blocks("ascii")
    assert not can_write_blocks("latin-1")
    assert not can_write_blocks(None)
    assert can_write_blocks("utf-8")
    lines = text(NOTHING._replace(replication=(REPLICATION,)))
    assert "\n".join(lines).isascii()
    assert "#" in section(lines, "Replication")[1]


def test_latency_has_response_disk_and_commit_times() -> None:
    row = section(text(NOTHING._replace(replication=(REPLICATION,))), "Latency")[1]
    times = ["12", "ms", "250", "ms", "2", "ms", "14", "ms", "250", "ms", "15", "ms"]
    assert words(row) == ["1", ">", "2", "498", "2", *times]


def test_a_commit_shown_only_by_the_next_heartbeat_has_an_upper_bound() -> None:
    late = REPLICATION._replace(commit_seconds=None, commit_at_most_seconds=milliseconds(182, 190))
    row = section(text(NOTHING._replace(replication=(late,))), "Latency")[1]
    assert words(row)[-3:] == ["<", "182", "ms"]


def test_catch_ups_and_truncations_are_listed() -> None:
    unseen = CATCH_UP._replace(seconds=None)
    lines = text(NOTHING._replace(catch_ups=(CATCH_UP, unseen), truncations=(TRUNCATION,)))
    rows = section(lines, "Catch-ups")[1:]
    assert words(rows[0])[1:] == ["1", ">", "2", "7", "13", "104", "88", "snapshot", "750", "ms", "60"]
    assert "not seen" in rows[1]
    (row,) = section(lines, "Log truncations")[1:]
    assert words(row)[1:] == ["1", ">", "2", "7", "107-118", "12", "80"]


def test_of_many_paths_only_those_with_errors_are_shown() -> None:
    calm = PATH._replace(refused=0, resets=0, retransmissions=0)
    failures = (Unreached(PATH.sender, PATH.receiver, "refused", "", 1, *[PATH.place] * 2, None, True, *[None] * 4),)
    few = section(text(NOTHING._replace(paths=(PATH, calm), unreached=failures)), "TCP connections")
    assert sum(" > " in line for line in few) == 2
    assert words(few[1])[3:] == ["3", "1", "2", "10", "(5%)", "400", "us", "9", "ms", "7"]
    many = section(text(NOTHING._replace(paths=(PATH, *[calm] * 9))), "TCP connections")
    assert sum(" > " in line for line in many) == 1
    assert "  and 9 without errors" in many
    calmest = section(text(NOTHING._replace(paths=(calm,) * 10)), "TCP connections")
    assert "  all 10 without errors" in calmest


# Widths


@pytest.mark.parametrize("width", [60, 80, 200])
def test_long_names_and_numbers_fit(width: int) -> None:
    far = SERVERS[0]._replace(name="x" * 150, addresses=("y" * 300,), restarts=(at(1, 10**7), at(2, 10**7)))
    big = REPLICATION._replace(leader=far.name, entries=10**12, bytes=2**60, again=10**9)
    facts = NOTHING._replace(
        servers=(far,),
        leaders=(Leadership(2**63, far.name, at(0, 10**7), at(1), "connection_lost"),),
        elections=(ELECTION._replace(candidate=far.name, term=2**63, requests=tuple(range(10**6, 10**6 + 40))),),
        replication=(big,),
        paths=(PATH._replace(sender=far.name, segments=10**9, retransmissions=10**8),),
    )
    for line in report_text(Report(CAPTURE, (facts,), (FINDING,)), Clock(), Style(), width):
        assert len(line) <= width


def test_numbers_are_dropped_rather_than_truncated() -> None:
    """Names, text and frame need 11, 4 and 5 characters, each number 7, and the marker for dropped columns 2."""
    head = ("who", "first", "because", "second", "third", "frame")
    row = ("server-a > server-b", "1.25 ms", "of no reason", "2.5 MiB", "3.75 ms", "12345")
    right = frozenset({1, 3, 4, 5})
    assert table(head, [row], Style(), right, width=80)[1].split() == " ".join(row).split()
    whole, without_third, without_second = (table(head, [row], Style(), right, width=width) for width in (48, 42, 34))
    assert whole[1] == "  *r-a > *r-b 1.25 ms of > 2.5 MiB 3.75 ms 12345"
    assert without_third == [
        "  who           first bec>  second frame >",
        "  *r-a > *r-b 1.25 ms of > 2.5 MiB 12345",
    ]
    assert without_second == [
        "  who           first bec> frame >",
        "  *r-a > *r-b 1.25 ms of > 12345",
    ]


@pytest.mark.parametrize("file", SHOWN)
def test_report_in_a_pipe_fits_80_columns_too(file: str) -> None:
    done = run("report", file)
    assert done.code == 0
    assert [line for line in done.lines if len(line) > 80] == []


def test_terminals_without_blocks_get_ascii() -> None:
    out = run_on_terminal("report", "s3-cowsql-0.22.1.pcap", env={"PYTHONIOENCODING": "ascii", "NO_COLOR": "1"}).out
    assert out.isascii()


# The leader at a given time


def test_the_leader_at_a_time_matches_the_logs() -> None:
    """Leaders 2, 1, 3, 1, 2 in the terms 2 to 6, as the run is described; the times are those of the JSON report."""
    file = "s5-canon-0.18.1.pcap"
    leaders = json.loads(run("report", "--json", file).out)["clusters"][0]["leaders"]
    for item, expected in zip(leaders, [(2, 2), (3, 1), (4, 3), (5, 1), (6, 2)], strict=True):
        for time in (item["from"], item["to"]):
            found = json.loads(run("report", "--json", "--at", time, file).out)
            assert (found["term"], found["leader"]) == expected
    line = run("report", "--at", leaders[1]["from"], file).out
    assert "server 1 (term 3), from " in line
    assert f"(frame {leaders[1]['frame']})" in line.replace("\n  ", " ")


def test_an_isolated_leader_is_not_shown_beside_its_successor() -> None:
    """Leader 1 of term 5 is cut off and continues alone while 3 leads term 7, as pcaps/README.md says."""
    found = json.loads(run("report", "--json", "--at", "02:41:42", "s3-cowsql-0.22.1.pcap").out)
    assert (found["leader"], found["term"]) == (3, 7)


def test_a_leaderless_time_names_the_previous_and_next_leader() -> None:
    """The leader of term 2 is cut off at 02:41:38. The next leader is in term 5."""
    out = " ".join(run("report", "--at", "02:41:38.9", "s3-cowsql-0.22.1.pcap").out.split())
    assert "none seen; previous leader: server 1 (term 2), until " in out
    assert "next leader: server 1 (term 5), from " in out
    assert json.loads(run("report", "--json", "--at", "02:41:38.9", "s3-cowsql-0.22.1.pcap").out)["leader"] is None


def test_a_time_outside_the_capture_is_reported() -> None:
    done = run("report", "--at", "2020-01-01T00:00", "s3-cowsql-0.22.1.pcap")
    assert "unknown, the capture covers only 2026-11-23 02:41:34 UTC" in " ".join(done.out.split())
    assert done.code == 0


def test_a_server_in_parentheses_after_the_word_leader_gets_its_name() -> None:
    names = ServerNames({"7": "alpha"})
    assert names.named(f"capture on the leader (server {reference(7)})") == "capture on the leader (server alpha)"
