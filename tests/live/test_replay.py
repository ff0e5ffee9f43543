"""The pace of `live --screen FILE`, and its wrong usage. `test_screen_terminal.py` shows it on a terminal."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from raft_dissect.capture import open_capture
from raft_dissect.dissection import Dissection
from raft_dissect.live.loop import Loop
from raft_dissect.live.replay import Replay
from tests.support.drive.command import one_line, run
from tests.support.paths import PCAPS

FILE = "s1-canon-0.18.1.pcap"


class Waiting:
    """Stands in for the clock and for the event on which a replay waits; it is set after `limit` seconds."""

    def __init__(self, limit: float) -> None:
        self.seconds = 0.0
        self._limit = limit

    def wait(self, seconds: float) -> None:
        self.seconds += 0 if self.is_set() else max(seconds, 0)

    def is_set(self) -> bool:
        return self.seconds >= self._limit


def replayed(monkeypatch: pytest.MonkeyPatch, speed: float, limit: float = 1000) -> tuple[float, int]:
    """Return the seconds that a replay waits, and the packets that it yields."""
    waiting = Waiting(limit)
    monkeypatch.setattr("raft_dissect.live.replay.Event", lambda: waiting)
    monkeypatch.setattr("raft_dissect.live.replay.time", SimpleNamespace(monotonic=lambda: 500 + waiting.seconds))
    source = Replay(open_capture([str(PCAPS / FILE)]), speed)
    last = Loop(Dissection(source), [source]).run()
    return waiting.seconds, last.packets


@pytest.mark.parametrize("speed", [1, 4])
def test_a_replay_takes_as_long_as_its_capture(monkeypatch: pytest.MonkeyPatch, speed: float) -> None:
    with open_capture([str(PCAPS / FILE)]) as capture:
        times = [packet.time_ns for packet in capture]
    seconds, packets = replayed(monkeypatch, speed)
    assert (seconds * speed, packets) == (pytest.approx((times[-1] - times[0]) / 1e9, abs=0.21), len(times))


def test_leaving_the_screen_stops_the_replay(monkeypatch: pytest.MonkeyPatch) -> None:
    assert replayed(monkeypatch, 1, limit=1)[1] < 200


@pytest.mark.parametrize(
    ("arguments", "code", "expected"),
    [
        ((FILE,), 2, "requires --screen"),
        (("--screen", "--write", "out.pcap", FILE), 2, "--write"),
        (("--screen", "missing.pcap"), 3, "no such file"),
        (("--screen", FILE), 4, "terminal"),
    ],
)
def test_invalid_replay_options_are_rejected(arguments: tuple[str, ...], code: int, expected: str) -> None:
    done = run("live", *arguments)
    assert (done.code, expected in one_line(done.err)) == (code, True)
