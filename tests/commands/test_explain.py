"""`explain`: messages lead to troubleshooting steps without a checkout."""

from __future__ import annotations

import re
import shlex

import pytest

from raft_dissect import cli
from raft_dissect.audit import RULES
from raft_dissect.diagnosis.kinds import KINDS as FINDINGS
from raft_dissect.diagnosis.topics import TOPICS
from raft_dissect.disk.results import KINDS as DISK_FINDINGS
from raft_dissect.events.kinds import KINDS as EVENTS
from raft_dissect.events.kinds import LIVE_KINDS
from tests.support.drive.command import run, run_on_terminal
from tests.support.paths import SITUATIONS

NAMES = [*TOPICS, *FINDINGS, *DISK_FINDINGS, *EVENTS, *LIVE_KINDS]


def test_the_command_in_a_report_leads_to_the_log_of_a_crashing_server() -> None:
    report = run("report", str(SITUATIONS / "crash-loop.pcap")).out
    (arguments,) = re.findall(r"Troubleshooting: raft-dissect (.*)", report)
    done = run(*arguments.split())
    assert done.code == 0
    assert done.out.startswith("restart_loop (finding)\n")
    assert "/var/log/incus/incusd.log" in done.out


def test_a_report_with_only_notes_names_no_troubleshooting_steps() -> None:
    report = run("report", "s5-canon-0.18.1.pcap").out
    assert "  note " in report
    assert "Troubleshooting" not in report


def test_the_list_has_every_name() -> None:
    assert re.findall(r"^  (\S+)", run("explain").out, re.MULTILINE) == NAMES


@pytest.mark.parametrize("names", [[], [*NAMES, *(rule.id for rule in RULES)]], ids=["list", "all"])
def test_every_explanation_fits_in_80_columns(names: list[str]) -> None:
    done = run_on_terminal("explain", *names, columns=200, env={"NO_COLOR": "1"})
    assert (done.code, done.err) == (0, "")
    assert [line for line in done.lines if len(line) > 80 or "](" in line or not line.isascii()] == []


def test_a_command_is_not_split_over_two_lines() -> None:
    assert "`sudo prlimit --pid PID --nofile=N:N`" in run("explain", "open-files").out


def test_a_kind_without_a_topic_has_its_meaning() -> None:
    assert run("explain", "begun_midway").lines[0] == "begun_midway (finding)"
    assert len(run("explain", "begun_midway").lines) == 2


def test_a_topic_that_two_names_share_is_printed_once() -> None:
    assert run("explain", "firewall", "partition", "network").out.count("ping -M do") == 1


def test_an_event_has_the_steps_of_its_topic() -> None:
    assert "recover-from-quorum-loss" in run("explain", "quorum_lost").out


def test_case_and_separators_do_not_matter() -> None:
    assert run("explain", "el-02").out.startswith("EL-02 ")
    assert run("explain", "No-Leader").out.startswith("no_leader ")


@pytest.mark.parametrize(
    ("typed", "hint"),
    [
        ("no_laeder", "did you mean no_leader"),
        ("cert", "did you mean certificates"),
        ("database is locked", "locks"),
        ("xyzzy", "`raft-dissect explain` lists the names"),
    ],
)
def test_an_unknown_name_gets_suggestions(typed: str, hint: str) -> None:
    done = run("explain", "logs", typed)
    assert (done.code, done.out) == (2, "")
    assert hint in done.err


def test_the_steps_use_only_options_that_exist() -> None:
    texts = " ".join(step.text for topic in TOPICS.values() for step in topic.steps)
    commands = re.findall(r"`(?:sudo )?raft-dissect (\w+ [^`]+)`", texts)
    assert commands
    parser = cli._parser()
    for command in commands:
        parser.parse_args(shlex.split(command))
