"""The command `databases`: its listing, and the files that it extracts."""

from __future__ import annotations

import sqlite3
import stat
from contextlib import closing
from typing import TYPE_CHECKING

import pytest

from raft_dissect.commands.outputs import write_private
from raft_dissect.streams import payload
from tests.support.build.capture_files import pcap
from tests.support.build.content import REPLACED, STATEMENTS
from tests.support.build.databases import replicated, steps
from tests.support.drive.command import run, run_on_terminal

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from pathlib import Path


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    return tmp_path / "out"


def capture_of(tmp_path: Path, commands: Sequence[bytes], first: int = 1) -> str:
    file = tmp_path / "made.pcap"
    file.write_bytes(pcap(*replicated(commands, first=first).packets()))
    return str(file)


def test_databases_are_listed_and_written(folder: Path) -> None:
    done = run_on_terminal("databases", str(REPLACED), "--extract", str(folder))
    assert (done.code, done.err) == (0, "")
    assert done.out.startswith("Databases at log index 12, committed by ")
    assert " ".join(done.lines[2].split()) == "test.db 8 KiB 2 complete"
    file = folder / "test.db"
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    with closing(sqlite3.connect(file)) as database:
        assert database.execute("PRAGMA integrity_check").fetchall() == [("ok",)]


def test_the_json_record_names_the_extracted_file(folder: Path) -> None:
    (record,) = run("databases", str(REPLACED), "--json", "--extract", str(folder)).records
    assert record["written_to"] == str(folder / "test.db")
    assert (record["database"], record["pages"], record["bytes"], record["whole"]) == ("test.db", 2, 8192, True)


def test_no_file_is_overwritten(folder: Path) -> None:
    folder.mkdir()
    (folder / "test.db").write_text("mine")
    done = run("databases", str(REPLACED), "--extract", str(folder))
    assert done.code == 4
    assert "was not overwritten" in done.err
    assert (folder / "test.db").read_text() == "mine"


def test_incomplete_database_is_listed_and_not_written(tmp_path: Path, folder: Path) -> None:
    found = steps(*STATEMENTS)
    capture = capture_of(tmp_path, [found[2].frames()], first=3)
    done = run("databases", capture, "--extract", str(folder))
    assert done.code == 4
    assert "1 page missing" in done.lines[2]
    assert "Entries 1 to 2 are not fully captured" in done.out
    assert "db was not extracted" in done.err
    assert list(folder.iterdir()) == []


def test_a_database_name_cannot_escape_the_folder(tmp_path: Path, folder: Path) -> None:
    (step,) = steps(STATEMENTS[0])
    capture = capture_of(tmp_path, [step.frames("../../evil"), step.frames("..")])
    assert run("databases", capture, "--extract", str(folder)).code == 0
    assert sorted(file.name for file in folder.iterdir()) == ["%2E%2E", "..%2F..%2Fevil"]


def test_state_at_a_time(tmp_path: Path) -> None:
    found = steps(*STATEMENTS)
    capture = capture_of(tmp_path, [step.frames() for step in found])
    (last,) = run("databases", capture, "--json").records
    (before,) = run("databases", capture, "--json", "--at", "22:13:20.002").records
    assert (last["last_index"], before["last_index"]) == (4, 2)
    assert "no entry is known to be committed by that time" in run("databases", capture, "--at", "22:13:19").err


def test_large_snapshots_are_extracted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(payload, "MAX_KEPT", 1000)
    (record,) = run("databases", "--json", "dq4-dqlite-1.18.6.pcap").records
    assert (record["whole"], record["pages"]) == (True, 184)


def test_a_capture_without_databases_gets_a_note() -> None:
    done = run("databases", "s1-canon-0.18.1.pcap")
    assert (done.code, done.out) == (0, "")
    assert "no databases found" in done.err


def test_no_partial_file_is_left(tmp_path: Path) -> None:
    def parts() -> Iterator[bytes]:
        yield b"half"
        raise OSError("the rest cannot be made")

    with pytest.raises(OSError, match="rest"):
        write_private(str(tmp_path / "file"), parts())
    assert list(tmp_path.iterdir()) == []


def test_deleted_database_is_listed_and_not_written(folder: Path) -> None:
    capture = str(REPLACED.with_name("deleted-database.pcap.xz"))
    done = run("databases", capture, "--extract", str(folder))
    assert (done.code, done.err, done.lines[2].split()) == (0, "", ["gone", "-", "-", "deleted"])
    assert [file.name for file in folder.iterdir()] == ["kept"]
    assert [record["deleted"] for record in run("databases", capture, "--json").records] == [True, False]


def test_an_invalid_file_name_does_not_stop_the_others(tmp_path: Path, folder: Path) -> None:
    (step,) = steps(STATEMENTS[0])
    done = run("databases", capture_of(tmp_path, [step.frames("a" * 300), step.frames("z")]), "--extract", str(folder))
    assert done.code == 4
    assert "aaa" in done.err
    assert "was not extracted: File name too long" in done.err
    assert [file.name for file in folder.iterdir()] == ["z"]
