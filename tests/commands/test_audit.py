"""The command `audit`: findings, exit codes, rule selection and rule descriptions."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from raft_dissect.audit import REASONS, RULES
from raft_dissect.cli import main
from tests.support.build.audit_captures import cluster, falling_term, write
from tests.support.build.scripts import Script
from tests.support.captures import BROKEN
from tests.support.drive.command import one_line, run, run_on_terminal
from tests.support.drive.following import following
from tests.support.effort import EVERY
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from raft_dissect.audit import Rule
    from tests.support.drive.command import Outcome

HEALTHY = "s1-5n-cowsql-0.22.1.node3.pcap"
TLS = "tls13-cowsql-0.22.1.pcap"
FAIL_ON = ("error", "warning", "note", "never")
DOCS = ROOT / "docs"
UNSURE = Script(handshakes=False).request_vote(2, 1, 5).result(2, 1, 4, 2).request_vote(1, 2, 6)
"""Server 2 sends term 5 and then term 4. Only its own vote request identifies it."""


def frames(file: str, server: int) -> list[int]:
    """The frames of a server's results, as `messages` numbers them."""
    records = run("messages", "--json", file).records
    return [r["frame"] for r in records if r["message"] == "AppendEntriesResult" and r["sender_id"] == server]


def words(outcome: Outcome) -> str:
    """The output without line breaks."""
    return " ".join(outcome.out.split())


# Findings


def test_a_violation_shows_its_rule_servers_time_and_both_frames(tmp_path: Path) -> None:
    file = write(falling_term(), tmp_path)
    done = run("audit", file)
    _, before, after = frames(file, 2)
    assert (done.code, done.err) == (1, "")
    assert done.lines[0] == "Findings"
    assert re.fullmatch(r"  violation +MON-01 Term decreased", done.lines[1])
    assert "Server 2 sent term 4 after term 5" in words(done)
    assert f"at 22:13:20.009, frames {before}, {after} " in words(done)
    assert done.lines[-1].startswith("Found 1 violation. ")


def test_repeats_are_counted_with_the_last_frame(tmp_path: Path) -> None:
    file = write(falling_term(times=3), tmp_path)
    done = run("audit", file)
    _, before, first, _, last = frames(file, 2)
    assert f"frames {before}, {first}; 3 times, last at 22:13:20.011, frame {last}" in words(done)
    assert done.lines[-1].startswith("Found 1 violation. ")


def test_the_root_cause_is_listed_above_its_consequences() -> None:
    """A leader commits without a majority; later leaders lack those entries and replace them (see `BROKEN`)."""
    done = run("audit", str(BROKEN / "commits-what-is-lost.pcap.xz"))
    assert re.fullmatch(r"  violation +CM-02 Commit without a majority", done.lines[1])
    root, _, followed = words(done).partition("Consequences:")
    assert "frames 756, 845; 21 times" in root
    assert re.match(r" - EL-12 \(violation\): .* frame 956 - LM-04 \(violation\): ", followed)


def test_leaked_memory_is_reported_before_the_measurements() -> None:
    done = run("audit", "s1-canon-0.18.1.pcap")
    assert "Findings" not in done.lines
    assert done.lines.index("Unused bytes") < done.lines.index("Measurements")


def test_every_rule_names_its_fault() -> None:
    assert len({rule.fault for rule in RULES if rule.fault}) == len(RULES)


def test_the_rule_ids_are_listed_only_on_request() -> None:
    assert "ENC-01" not in run("audit", HEALTHY).out
    assert "ENC-01" in run("audit", "--full", HEALTHY).out


def test_measurements_are_not_listed_as_rules_that_failed() -> None:
    done = run("audit", "--full", "--only", "LIVE-06", "s1-canon-0.18.1.pcap")
    assert done.lines[1].split() == ["info", "LIVE-06", "Commit", "latency"]
    assert "  measured:" in done.lines
    assert "with findings" not in done.out


def test_a_rule_is_explained_with_the_harm_that_it_prevents() -> None:
    assert "impact Writes are confirmed to clients but lost" in words(run("audit", "--explain", "CM-02"))


def test_a_clean_audit_counts_the_checks_and_names_what_a_follower_cannot_show() -> None:
    done = run("audit", HEALTHY)
    messages = sum("message" in record for record in run("messages", "--json", HEALTHY).records)
    assert (done.code, done.err) == (0, "")
    assert "Findings" not in done.lines
    assert re.search(
        rf"Nothing found\. Evaluated \d+ of {len(RULES)} rules on {messages:,} messages \([\d,]+ checks\)\. "
        r"Not checked: election safety \(EL-11\) and commit by majority \(CM-02\), because the voters are unknown",
        words(done),
    )


def test_a_violation_by_an_uncertainly_identified_server_is_only_a_suspect(tmp_path: Path) -> None:
    """Without handshakes, only the candidate's own vote requests identify it."""
    done = run("audit", "--only", "MON-01", write(UNSURE, tmp_path))
    assert done.code == 0
    assert re.match(r"  suspect +MON-01 ", done.lines[1])


def test_a_capture_given_twice_is_one_cluster_with_one_finding(tmp_path: Path) -> None:
    """Both files have the same servers, so the finding must not be repeated."""
    file = write(falling_term(), tmp_path)
    *findings, summary = run("audit", "--json", file, file).records
    assert [finding["rule"] for finding in findings] == ["MON-01"]
    assert findings[0]["file"] == file
    assert (summary["clusters"], summary["files"]) == (1, [file, file])


# JSON


def test_json_findings_match_the_documentation(tmp_path: Path) -> None:
    file = write(falling_term(times=2), tmp_path)
    finding, summary = run("audit", "--json", file).records
    _, before, first, last = frames(file, 2)
    assert (finding["rule"], finding["severity"], finding["verdict"]) == ("MON-01", "error", "violation")
    assert (finding["frame"], finding["frames"], finding["last_frame"]) == (first, [before, first], last)
    assert [evidence["frame"] for evidence in finding["evidence"]] == [before, first]
    assert finding["time"] == "2023-11-14T22:13:20.009000000Z"
    assert finding["time_ns"] == 1_700_000_000_009_000_000
    assert (finding["server"], finding["peer"], finding["term"], finding["index"]) == (2, 1, 4, None)
    assert (finding["count"], finding["cluster"]) == (2, 0)
    (tally,) = (rule for rule in summary["rules"] if rule["rule"] == "MON-01")
    assert (tally["violations"], tally["suspects"], tally["observations"]) == (2, 0, 0)
    page = (DOCS / "reference" / "json.md").read_text()
    section = page[page.index("## `audit --json`") : page.index("## Words")]
    described = set(re.findall(r"\w+", section))
    assert set(finding) | set(summary) | set(summary["rules"][0]) <= described


def test_json_skip_reasons_match_the_documentation() -> None:
    page = (DOCS / "reference" / "json.md").read_text()
    (row,) = re.findall(r"^\| reasons in `not_evaluated` \| (.*) \|$", page, re.MULTILINE)
    assert re.findall(r"`(\w+)`", row) == list(REASONS)


def test_times_are_in_the_requested_zone(tmp_path: Path) -> None:
    file = write(falling_term(), tmp_path)
    assert "at 23:13:20.009, " in run("audit", "--tz", "Europe/Rome", file).out
    finding, _ = run("audit", "--json", "--tz", "Europe/Rome", file).records
    assert finding["time"] == "2023-11-14T23:13:20.009000000+01:00"


# Exit codes


def test_a_violation_fails_at_every_level_except_never(tmp_path: Path) -> None:
    file = write(falling_term(), tmp_path)
    codes = {fail_on: run("audit", "--fail-on", fail_on, file).code for fail_on in FAIL_ON}
    assert codes == {"error": 1, "warning": 1, "note": 1, "never": 0}


def test_a_suspect_fails_only_at_the_levels_warning_and_note(tmp_path: Path) -> None:
    file = write(UNSURE, tmp_path)
    codes = {fail_on: run("audit", "--only", "MON-01", "--fail-on", fail_on, file).code for fail_on in FAIL_ON}
    assert codes == {"error": 0, "warning": 1, "note": 1, "never": 0}


def damaged(file: str) -> str:
    """The capture with half a record at its end."""
    path = Path(file)
    path.write_bytes(path.read_bytes() + bytes(7))
    return file


def test_a_damaged_capture_is_audited_up_to_the_damage(tmp_path: Path) -> None:
    done = run("audit", damaged(write(cluster(), tmp_path)))
    assert done.code == 3
    assert "Nothing found" in done.out
    assert "after frame " in one_line(done.err)


def test_a_violation_takes_precedence_over_damage_in_the_exit_code(tmp_path: Path) -> None:
    file = damaged(write(falling_term(), tmp_path))
    done = run("audit", file)
    assert done.code == 1
    assert "after frame " in one_line(done.err)
    assert run("audit", "--fail-on", "never", file).code == 3


def test_a_capture_without_raft_succeeds_with_one_line_of_output() -> None:
    done = run("audit", TLS)
    assert (done.code, done.out) == (0, "")
    assert "no Raft traffic found" in one_line(done.err)
    (summary,) = run("audit", "--json", TLS).records
    assert summary["messages"] == 0
    assert {rule["held"] for rule in summary["rules"]} == {0}


def test_require_raft_fails_without_raft_traffic() -> None:
    assert run("audit", "--require-raft", TLS).code == 1
    assert run("audit", "--require-raft", HEALTHY).code == 0


def test_missing_file_is_named() -> None:
    done = run("audit", "nowhere.pcap")
    assert (done.code, done.out) == (3, "")
    assert "nowhere.pcap" in one_line(done.err)


WRONG = {
    "no file": ([], "needs a FILE"),
    "no such rule": (["--off", "XX-99", HEALTHY], "XX-99"),
    "no such rule among others": (["--only", "MON-01,MON-99", HEALTHY], "MON-99"),
    "an empty rule": (["--off", "MON-01,", HEALTHY], "unknown rule ''"),
    "no rule left": (["--only", "MON", "--off", "MON", HEALTHY], "no rule"),
    "no such rule to explain": (["--explain", "EL-99"], "EL-99"),
    "a group to explain": (["--explain", "MON"], "MON-01"),
    "two results": (["--json", "--sarif", "-", HEALTHY], "standard output"),
    "two files as results": (["--junit", "-", "--sarif", "-", HEALTHY], "standard output"),
    "the capture as output": (["--sarif", HEALTHY, HEALTHY], "never overwritten"),
    "the capture as trace": (["--trace", HEALTHY, HEALTHY], "never overwritten"),
    "two files to follow": (["--follow", HEALTHY, TLS], "--follow"),
}


@pytest.mark.parametrize("case", WRONG)
def test_a_usage_error_is_one_clear_line(case: str) -> None:
    arguments, word = WRONG[case]
    done = run("audit", *arguments)
    assert (done.code, done.out) == (2, "")
    assert word in one_line(done.err)


def test_output_that_cannot_be_written_is_named(tmp_path: Path) -> None:
    for option in ("--sarif", "--junit", "--trace"):
        done = run("audit", option, str(tmp_path / "nowhere" / "file"), HEALTHY)
        assert done.code == 4
        assert "nowhere" in one_line(done.err)


# Rule selection


def asked(*options: str) -> list[str]:
    *_, summary = run("audit", "--json", *options, HEALTHY).records
    return [rule["rule"] for rule in summary["rules"]]


def test_rules_are_chosen_by_id_and_group() -> None:
    every = [rule.id for rule in RULES]
    of_group = [id_ for id_ in every if id_.startswith("MON-")]
    assert asked() == every
    assert asked("--only", "mon-02,MON-01") == ["MON-01", "MON-02"]
    assert asked("--only", "MON") == of_group
    assert asked("--only", "MON", "--off", "MON-02", "--off", "MON-03") == [
        id_ for id_ in of_group if id_ not in ("MON-02", "MON-03")
    ]
    assert asked("--off", of_group[0]) == [id_ for id_ in every if id_ != of_group[0]]


def test_a_disabled_rule_finds_nothing(tmp_path: Path) -> None:
    done = run("audit", "--only", "MON", "--off", "MON-01", write(falling_term(), tmp_path))
    assert done.code == 0
    assert "MON-01" not in done.out


def test_rules_lists_every_rule() -> None:
    done = run("audit", "--rules")
    assert (done.code, done.err) == (0, "")
    rows = {line.split()[0]: line for line in done.lines if line.startswith("  ")}
    assert [id_ for id_ in rows if id_ != "rule"] == [rule.id for rule in RULES]
    for rule in RULES:
        assert rule.title in rows[rule.id]
        assert rule.severity in rows[rule.id]
    assert [record["rule"] for record in run("audit", "--rules", "--json").records] == [rule.id for rule in RULES]


@pytest.mark.parametrize("rule", RULES, ids=lambda rule: rule.id)
def test_explain_describes_every_rule_in_full(rule: Rule, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["audit", "--explain", rule.id.lower()]) == 0
    out, err = capsys.readouterr()
    assert err == ""
    assert max(map(len, out.splitlines())) <= 80
    for text in (rule.id, rule.title, rule.statement, rule.source, rule.needs, rule.avoids, rule.example):
        assert " ".join(text.split()) in " ".join(out.split())


@pytest.mark.parametrize("output", [(), ("--junit", "-"), ("--sarif", "-")], ids=["text", "junit", "sarif"])
def test_findings_use_the_given_server_name(output: tuple[str, ...], tmp_path: Path) -> None:
    file = write(falling_term(), tmp_path)
    assert "Server db2 sent term 4" in words(run("audit", file, "--name", "2=db2", *output))


def test_explain_names_the_known_defects() -> None:
    assert "B19: a demoted or removed leader does not step down" in words(run("audit", "--explain", "MEM-04"))
    (record,) = run("audit", "--explain", "MEM-04", "--json").records
    assert record["statement"] == next(rule.statement for rule in RULES if rule.id == "MEM-04")
    assert [defect["id"] for defect in record["defects"]] == ["B19"]


def test_every_rule_is_in_the_reference() -> None:
    page = (DOCS / "reference" / "rules.md").read_text()
    assert re.findall(r"^### (\S+) ", page, re.MULTILINE) == [rule.id for rule in RULES]


# On a terminal


@pytest.mark.parametrize("columns", [40, 80, 200] if EVERY else [40])
def test_text_fits_the_terminal(columns: int, tmp_path: Path) -> None:
    file = write(falling_term(times=3), tmp_path)
    calls: list[tuple[str, ...]] = [(file,), (HEALTHY,), ("--rules",), ("--explain", "MON-01")]
    for arguments in calls:
        done = run_on_terminal("audit", *arguments, columns=columns, env={"NO_COLOR": "1"})
        assert done.lines
        assert [line for line in done.lines if len(line) > columns or line != line.rstrip()] == []


def test_colours_are_for_terminals_only(tmp_path: Path) -> None:
    file = write(falling_term(), tmp_path)
    assert "\x1b[31mviolation" in run_on_terminal("audit", file).out
    assert "\x1b" not in run("audit", file).out


# Output files


def test_output_files_are_written_in_addition_to_the_text(tmp_path: Path) -> None:
    file = write(falling_term(), tmp_path)
    names = {option: tmp_path / f"out.{option}" for option in ("sarif", "junit", "trace")}
    done = run("audit", file, *(word for option, path in names.items() for word in (f"--{option}", str(path))))
    assert (done.code, done.out) == (1, run("audit", file).out)
    for option, path in names.items():
        assert path.read_text() == run("audit", file, f"--{option}", "-").out
    assert json.loads(names["sarif"].read_text())["version"] == "2.1.0"
    assert names["junit"].read_text().startswith("<?xml")


# Following a growing file


def test_findings_are_printed_as_soon_as_they_are_detected(tmp_path: Path) -> None:
    """The capture continues long after the finding, which is printed while the file is still being followed."""
    script = falling_term().at(60_000).result(2, 1, 4, 0)
    whole = Path(write(script, tmp_path)).read_bytes()
    path = tmp_path / "growing.pcap"
    path.write_bytes(whole)
    with following("audit", "--follow", "--json", "--no-progress", str(path)) as process:
        assert process.stdout is not None
        first = json.loads(process.stdout.readline())
        path.unlink()
        again, summary = map(json.loads, process.stdout)
        assert process.wait() == 1
    assert (first["rule"], first["count"], first["frame"]) == ("MON-01", 1, again["frame"])
    assert (again["count"], again["fingerprint"]) == (2, first["fingerprint"])
    assert summary["summary"] is True


def test_followed_text_ends_with_the_counts_of_repeated_findings(tmp_path: Path) -> None:
    path = Path(write(falling_term(times=3), tmp_path))
    with following("audit", "--follow", "--no-progress", str(path)) as process:
        assert process.stdout is not None
        lines = [process.stdout.readline()]
        path.unlink()
        lines += process.stdout.readlines()
    assert "violation" in lines[0]
    assert sum("Server 2 sent term 4" in line for line in lines) == 1
    assert "occurred 3 times" in " ".join(" ".join(lines).split())
    assert lines[-1].startswith("Found 1 violation. ")
