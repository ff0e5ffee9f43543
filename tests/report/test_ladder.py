"""Text and Mermaid ladders, and the collapsing of repeated heartbeats."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import pytest

from tests.support.build import hostile
from tests.support.build.capture_files import pcap
from tests.support.build.scripts import Script
from tests.support.captures import truth
from tests.support.drive.command import SHOWN, run, run_on_terminal
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from pathlib import Path

FILE = "s9-canon0.18.1+cowsql0.22.1.pcap"
ELECTION = ["--from", "02:47:05.895", "--to", "02:47:06.0387"]
VOTES = ["--type", "RequestVote,RequestVoteResult"]


def arrows(lines: list[str]) -> list[tuple[str, str, str]]:
    """Return the sender, receiver and type of every message, as its arrow shows them."""
    head = next(line for line in lines if line.split()[:2] == ["frame", "time"])
    start = 21
    columns = {start + found.start(): found[0] for found in re.finditer(r"\S+", head[start : head.index(" message")])}
    reported = []
    for line in lines[lines.index(head) + 1 :]:
        drawn = line[start : max(columns) + 1]
        if ">" not in drawn and "<" not in drawn:
            continue
        name = line[max(columns) + 2 :].split()[0]
        stem = re.search(r"-*>|<-*", drawn)
        assert stem is not None
        ends = columns[start + stem.start() - 1], columns[start + stem.end()]
        sender, receiver = ends if stem[0].endswith(">") else ends[::-1]
        reported.append((sender, receiver, name))
    return reported


def test_arrows_go_from_sender_to_receiver() -> None:
    """The reference is `messages --json`, which other tests check against the servers' logs."""
    expected = [
        (str(record["sender_id"]), str(record["receiver_id"]), record["message"])
        for record in run("messages", "--json", *ELECTION, *VOTES, FILE).records
    ]
    done = run("ladder", *ELECTION, *VOTES, FILE)
    assert (done.code, done.err) == (0, "")
    assert arrows(done.lines) == expected
    assert len(expected) > 10


def test_lines_have_frame_time_term_and_summary() -> None:
    """In frame 61 server 3 refuses its vote in term 2 to server 2: the packet's last eight bytes are 0."""
    lines = run("ladder", *ELECTION, FILE).lines
    (line,) = (line for line in lines if line.split()[0] == "61")
    assert line.split()[:2] == ["61", "02:47:06.036"]
    assert line.endswith("RequestVoteResult term 2, refused")
    (line,) = (line for line in lines if line.split()[0] == "13")
    assert line.endswith("RequestVote term 2, last 1/1, pre-vote")


@pytest.mark.parametrize("file", ["s1-canon-0.18.1.pcap", "s7-canon-0.18.1-pv.pcap"])
def test_every_message_is_shown_or_folded(file: str) -> None:
    messages = truth(file.removesuffix(".pcap"))["wire"][file]["messages"]
    folded_lines = run("ladder", "--limit", "0", file).lines
    shown = len(arrows(folded_lines))
    folded = sum(
        int(found) for found in re.findall(r"\.\.\. (\d+) heartbeat", "\n".join(folded_lines).replace(",", ""))
    )
    assert shown + folded == sum(messages.values())
    assert folded > 100
    assert len(arrows(run("ladder", "--limit", "0", "--all", file).lines)) == sum(messages.values())


def test_only_heartbeats_and_their_responses_are_folded() -> None:
    lines = run("ladder", "--limit", "0", FILE).lines
    names = [name for _, _, name in arrows(lines)]
    wire = truth(FILE.removesuffix(".pcap"))["wire"][FILE]["messages"]
    for name in ("RequestVote", "RequestVoteResult", "InstallSnapshot", "TimeoutNow"):
        assert names.count(name) == wire[name]
    records = run("messages", "--json", "--type", "AppendEntries", FILE).records
    with_entries = sum(record["n_entries"] > 0 for record in records)
    assert sum("AppendEntries " in line and " +" in line for line in lines) == with_entries


def test_a_changed_heartbeat_is_shown(tmp_path: Path) -> None:
    """The second of two equal heartbeats is folded, but not one with another log position or term."""
    script = Script()
    for term, last in ((2, 1), (2, 1), (2, 2), (3, 2), (3, 2)):
        script.append(1, 2, term, (2, last)).result(2, 1, term, last)
    script.result(2, 1, 3, 2, rejected=2)
    file = tmp_path / "heartbeats.pcap"
    file.write_bytes(pcap(*script.packets()))
    lines = run("ladder", "--port", "9001", str(file)).lines[1:]
    output = [re.sub(r".*\| ", "", line).replace(", commit 0", "") for line in lines]
    assert output == [
        "AppendEntries term 2, prev 1/2",
        "AppendEntriesResult term 2, ok, last 1",
        "... 2 heartbeats and responses",
        "AppendEntries term 2, prev 2/2",
        "AppendEntriesResult term 2, ok, last 2",
        "AppendEntries term 3, prev 2/2",
        "AppendEntriesResult term 3, ok, last 2",
        "... 2 heartbeats and responses",
        "AppendEntriesResult term 3, rejected 2, last 2",
    ]


def test_a_long_ladder_starts_at_the_most_notable_event() -> None:
    """According to its log, server 1 is stopped at 02:47:18.3. All earlier leader changes were transfers."""
    done = run("ladder", "--limit", "20", FILE)
    assert "02:47:18" in done.lines[1]
    assert "RequestVote term 5" in done.out
    assert "use --from 0 to start at the beginning" in done.err
    assert "RequestVote term 5" in run("ladder", "--limit", "4", FILE).out
    assert run("ladder", "--limit", "0", FILE).lines[1].split()[0] == "13"


def test_the_first_messages_are_shown_and_the_others_counted() -> None:
    total = sum(truth(FILE.removesuffix(".pcap"))["wire"][FILE]["messages"].values())
    lines = run("ladder", "--limit", "20", "--all", "--from", "0", FILE).lines
    assert len(arrows(lines)) == 20
    assert lines[-1].startswith(f"and {total - 20} more messages")


@pytest.mark.parametrize("file", SHOWN)
def test_ladders_fit_a_terminal_of_80_columns(file: str) -> None:
    done = run_on_terminal("ladder", file, env={"NO_COLOR": "1"})
    assert done.code == 0
    assert "\x1b" not in done.out
    assert [line for line in done.lines if len(line) > 80 or line != line.rstrip()] == []


def test_empty_output_is_explained_in_one_line() -> None:
    for options in ([], ["--mermaid"]):
        done = run("ladder", *options, "tls13-cowsql-0.22.1.pcap")
        assert (done.out, done.code) == ("", 0)
        assert "no Raft traffic found" in done.err
        done = run("ladder", *options, "--term", "77", FILE)
        assert (done.out, done.code) == ("", 0)
        assert "none of 739 messages matches the filters" in done.err


@pytest.mark.parametrize("wrong", [["--limit", "-1"], ["--limit", "many"], ["--from", "tomorrow"]])
def test_usage_errors_are_reported(wrong: list[str]) -> None:
    done = run("ladder", *wrong, FILE)
    assert (done.code, done.out) == (2, "")
    assert wrong[1] in done.err.splitlines()[-1]


# Mermaid

STATEMENT = re.compile(
    r"sequenceDiagram|    participant S\d+ as [^#;\n]*(?:#\d+;[^#;\n]*)*|"
    r"    (?:S\d+--?>>S\d+|Note over S\d+(?:,S\d+)?): [^#;\n]*(?:#\d+;[^#;\n]*)*"
)
"""The statements in use, according to Mermaid's documentation of sequence diagrams."""


def test_mermaid_has_the_same_messages() -> None:
    done = run("ladder", "--mermaid", *ELECTION, *VOTES, FILE)
    assert done.lines[0] == "sequenceDiagram"
    assert all(STATEMENT.fullmatch(line) for line in done.lines)
    participants = dict(re.findall(r"participant (S\d+) as (\S+)", done.out))
    reported = [
        (participants[sender], participants[receiver], name)
        for sender, receiver, name in re.findall(r"(S\d+)--?>>(S\d+): (\w+)", done.out)
    ]
    assert reported == arrows(run("ladder", *ELECTION, *VOTES, FILE).lines)
    assert "02:47:06.036442, frame 61" in done.out


def test_mermaid_output_has_only_valid_statements(tmp_path: Path) -> None:
    several = sorted(path.name for path in PCAPS.glob("s1-5n-cowsql-0.22.1.node*.pcap"))
    for files in (["s8-reorder10-canon-0.18.1.pcap"], several, [hostile.write(tmp_path / "hostile.pcap")]):
        for line in run("ladder", "--mermaid", *files).lines:
            assert STATEMENT.fullmatch(line), line
