"""An unexpected exception, in any command or thread, ends the run with one line and exit code 70."""

from __future__ import annotations

from contextlib import nullcontext
from functools import partialmethod
from http.client import RemoteDisconnected
from typing import TYPE_CHECKING, NoReturn

import pytest

from raft_dissect.cli import main
from raft_dissect.dissection import Dissection
from raft_dissect.live.loop import Loop
from raft_dissect.live.metrics import MetricsView
from raft_dissect.live.screen import ScreenView, run_screen
from raft_dissect.live.screen.app import ScreenApp
from raft_dissect.report.times import Clock
from tests.support.drive.command import one_line, run
from tests.support.drive.scrapes import ANYWHERE, Scrape
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from pathlib import Path

CAPTURE = str(PCAPS / "odd100-canon-0.9.0.pcap")


def bug(*_: object, **__: object) -> NoReturn:
    raise KeyError("captured-value")


@pytest.mark.parametrize(
    "command", ["messages", "events", "report", "health", "audit", "ladder", "sql", "databases", "anonymize"]
)
def test_a_bug_prints_one_line_without_captured_data(
    command: str, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr("raft_dissect.capture.reader.CaptureFile", bug)
    output = [str(tmp_path / "out.pcap")] if command == "anonymize" else []
    done = run(command, CAPTURE, *output, env={"RAFT_DISSECT_TRACEBACK": ""})
    line = one_line(done.err)
    assert done.code == 70
    assert "internal error (KeyError in raft_dissect.capture.reader:" in line
    assert "RAFT_DISSECT_TRACEBACK=1" in line
    assert "captured-value" not in line


def test_the_environment_variable_adds_the_traceback(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("raft_dissect.capture.reader.CaptureFile", bug)
    monkeypatch.setenv("RAFT_DISSECT_TRACEBACK", "1")
    assert main(["audit", CAPTURE]) == 70
    lines = capsys.readouterr().err.splitlines()
    assert lines[0] == "Traceback (most recent call last):"
    assert lines[-2] == "KeyError: 'captured-value'"


def test_a_bug_in_a_scrape_reaches_the_main_thread(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raft_dissect.live.metrics.endpoint._filled", bug)
    with MetricsView(ANYWHERE) as view:
        with pytest.raises(RemoteDisconnected):
            Scrape(view)
        with pytest.raises(KeyError, match="captured-value"):
            Loop(Dissection(CAPTURE), [view]).run()


@pytest.mark.parametrize("place", ["analysis", "drawing"])
def test_a_bug_behind_the_full_screen_reaches_the_main_thread_unprinted(
    place: str, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(ScreenApp, "run", partialmethod(ScreenApp.run, headless=True))
    monkeypatch.setattr("raft_dissect.live.screen.run.keyboard", nullcontext)
    monkeypatch.setattr(ScreenApp, "_poll", bug if place == "drawing" else ScreenApp._poll)
    view = ScreenView(Clock(None))
    with pytest.raises(KeyError, match="captured-value"):
        run_screen(view, bug if place == "analysis" else Loop(Dissection(CAPTURE), [view]).run, lambda: None)
    assert "captured-value" not in "".join(capfd.readouterr())
