"""The full-screen view in a real terminal (tmux): its content, its exit and its requirements."""

from __future__ import annotations

import asyncio
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import time
from contextlib import contextmanager
from functools import lru_cache
from typing import TYPE_CHECKING

import pytest

from raft_dissect.live.screen.needs import what_is_missing
from tests.support import captures
from tests.support.drive.command import environment
from tests.support.drive.screens import shown, within
from tests.support.effort import EVERY, thorough
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

STEADY = "s1-canon-0.18.1.pcap"
SECONDS = 7
needs_tmux = pytest.mark.skipif(shutil.which("tmux") is None, reason="tmux is not installed")


class Terminal:
    """A program in a terminal of its own."""

    def __init__(self, socket: Path) -> None:
        self._tmux = ["tmux", "-u", "-S", str(socket), "-f", "/dev/null"]

    def tmux(self, *arguments: str) -> str:
        run = subprocess.run([*self._tmux, *arguments], capture_output=True, text=True, timeout=30, check=False)
        return run.stdout

    def start(self, command: str, size: tuple[int, int]) -> None:
        width, height = map(str, size)
        shell = f"{command}; echo code $?; sleep 600"
        subprocess.run(
            [*self._tmux, "new-session", "-d", "-x", width, "-y", height, shell],
            env={**environment(), "LC_ALL": "C.UTF-8"},
            cwd=ROOT,
            timeout=30,
            check=True,
        )

    def lines(self, *options: str) -> list[str]:
        return [line.rstrip() for line in self.tmux("capture-pane", "-p", *options).split("\n")[:-1]]

    def wait_for(self, is_there: Callable[[str], object]) -> list[str]:
        """Return the screen's lines once they match and have been stable for a moment."""
        deadline = time.monotonic() + 60
        before: list[str] = []
        while time.monotonic() < deadline:
            lines = self.lines()
            if lines == before and is_there("\n".join(lines)):
                return lines
            before = lines
            time.sleep(0.3)
        raise AssertionError("\n".join(before))

    @property
    def pid(self) -> int:
        """The PID of the program that the terminal's shell started."""
        shell = self.tmux("display-message", "-p", "#{pane_pid}").strip()
        children = subprocess.run(["ps", "-o", "pid=", "--ppid", shell], capture_output=True, text=True, check=True)
        return int(children.stdout.split()[0])


@contextmanager
def terminal(folder: Path, command: str, size: tuple[int, int] = (80, 24)) -> Iterator[Terminal]:
    opened = Terminal(folder / "tmux")
    opened.start(command, size)
    try:
        yield opened
    finally:
        opened.tmux("kill-server")


def program(*arguments: str) -> str:
    return shlex.join([sys.executable, "-m", "tests.support.drive.screens", *arguments])


@lru_cache
def expected(size: tuple[int, int]) -> list[str]:
    """The same view, rendered without a terminal."""

    async def run() -> list[str]:
        packets = captures.packets(STEADY)
        async with shown(packets, within(packets, SECONDS), size=size) as view:
            return view.lines

    return asyncio.run(run())


def is_drawn(text: str) -> bool:
    """Whether the screen shows the final state of the capture."""
    packets = expected((80, 24))[0].split(",")[0]
    return packets in text and "leader 3, term 2" in text and "q quit" in text


@needs_tmux
@pytest.mark.parametrize("size", [(80, 24), *([(120, 40)] if EVERY else [])])
def test_the_screen_renders_intact_and_reads_keys_from_the_terminal(tmp_path: Path, size: tuple[int, int]) -> None:
    """Even if standard input is not the terminal."""
    with terminal(tmp_path, f"echo before; {program(STEADY, str(SECONDS))} </dev/null", size) as opened:
        lines = opened.wait_for(is_drawn)
        assert len(lines) == size[1]
        wanted = expected(size)
        bars = next(number for number, line in enumerate(wanted) if line.startswith("messages/s"))
        assert lines[:bars] + lines[bars + 1 :] == wanted[:bars] + wanted[bars + 1 :]
        # The sparkline uses block characters here, and has the same length.
        assert len(lines[bars]) == len(wanted[bars])
        assert re.search(f"[▁▂▃▄▅▆▇█]{{{SECONDS - 1}}}", lines[bars])
        opened.tmux("send-keys", "?")
        opened.wait_for(lambda text: all(word in text for word in ("quit, and", "filter", "heartbeats", "cluster")))
        opened.tmux("send-keys", "Escape")
        opened.wait_for(is_drawn)
        opened.tmux("send-keys", "q")
        assert_restored(opened, None)


def assert_restored(opened: Terminal, number: int | None) -> None:
    """The terminal shows its earlier content, followed by the final message."""
    lines = opened.wait_for(lambda text: "code" in text)
    packets = within(captures.packets(STEADY), SECONDS)
    assert [line for line in lines if line] == ["before", f"ended with {packets} packets, signal {number}", "code 0"]


@needs_tmux
@pytest.mark.parametrize("number", [signal.SIGTERM, *([signal.SIGINT] if EVERY else [])])
def test_a_signal_restores_the_terminal(tmp_path: Path, number: signal.Signals) -> None:
    with terminal(tmp_path, f"echo before; {program(STEADY, str(SECONDS))}") as opened:
        opened.wait_for(is_drawn)
        os.kill(opened.pid, number)
        assert_restored(opened, int(number))


@needs_tmux
def test_a_terminal_that_goes_away_ends_the_program(tmp_path: Path) -> None:
    with terminal(tmp_path, program(STEADY, str(SECONDS))) as opened:
        opened.wait_for(is_drawn)
        pid = opened.pid
        opened.tmux("kill-server")
        deadline = time.monotonic() + 60
        while time.monotonic() < deadline:
            try:
                os.kill(pid, 0)
            except ProcessLookupError:
                return
            time.sleep(0.2)
        os.kill(pid, signal.SIGKILL)
        pytest.fail("it goes on without a terminal")


@needs_tmux
@thorough
def test_nothing_depends_on_colour(tmp_path: Path) -> None:
    with terminal(tmp_path, f"NO_COLOR=1 {program(STEADY, str(SECONDS))}") as opened:
        lines = opened.wait_for(is_drawn)
        codes = {
            code
            for line in opened.lines("-e")
            for found in re.findall(r"\x1b\[([\d;]*)m", line)
            for code in found.split(";")
        }
        # Only bold, dim, reverse and their resets: no foreground or background colour.
        assert codes <= {"", "0", "1", "2", "7", "22", "27", "39", "49"}
        assert any("LEADER" in line for line in lines)
        assert any("3 term 2" in line for line in lines)


@needs_tmux
@pytest.mark.parametrize(
    ("before", "size", "wording"),
    [
        ("", (70, 20), "requires a terminal of 80x24, but this one is 70x20"),
        ("TERM=dumb", (80, 24), "TERM is dumb"),
        *([("TERM=", (80, 24), "TERM is not set")] if EVERY else []),
    ],
)
def test_an_unsuitable_terminal_is_reported(tmp_path: Path, before: str, size: tuple[int, int], wording: str) -> None:
    with terminal(tmp_path, f"{before} {program(STEADY)}", size) as opened:
        lines = opened.wait_for(lambda text: "code" in text)
        text = " ".join(line.strip() for line in lines if line)
        assert wording in re.sub(r" +", " ", "".join(lines)) or wording in text
        assert "for line output" in text
        assert "code 1" in lines


def test_a_missing_terminal_is_reported() -> None:
    run = subprocess.run(
        [sys.executable, "-m", "tests.support.drive.screens", STEADY],
        capture_output=True,
        text=True,
        stdin=subprocess.DEVNULL,
        env=environment(),
        cwd=ROOT,
        timeout=60,
        check=False,
    )
    assert run.stderr == (
        "--screen requires a terminal on standard output and standard error; omit it for line output\n"
    )
    assert run.returncode == 1


def test_without_textual_it_says_how_to_install_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "textual", None)
    assert "pip install 'textual>=8.2'" in (what_is_missing() or "")


def test_textual_is_imported_only_when_the_view_is_run() -> None:
    code = "import sys, raft_dissect.live.screen; print('textual' in sys.modules, 'rich' in sys.modules)"
    run = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, env=environment(), cwd=ROOT, check=True
    )
    assert run.stdout == "False False\n"


def replay(*arguments: str) -> str:
    return shlex.join([sys.executable, "-m", "raft_dissect", "live", "--screen", *arguments])


@needs_tmux
def test_a_capture_is_replayed_to_its_end(tmp_path: Path) -> None:
    with terminal(tmp_path, replay("--speed", "20", f"pcaps/{STEADY}"), (100, 24)) as opened:
        text = "\n".join(opened.wait_for(lambda text: "ENDED" in text))
        assert f"replay of {STEADY}" in text
        assert "leader 3, term 2" in text
        opened.tmux("send-keys", "q")
        summary = " ".join(opened.wait_for(lambda text: "code" in text))
        assert "352 messages" in summary
        assert "code 0" in summary
