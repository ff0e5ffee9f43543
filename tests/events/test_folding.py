"""Text output folds repetitions: a long storm stays readable, and lasting losses are still shown."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import Leadership
from raft_dissect.dissection import Dissection
from raft_dissect.events import ClusterEvent
from raft_dissect.live.loop import Loop
from raft_dissect.live.screen.view import ScreenView
from raft_dissect.report.events.text import EventText
from raft_dissect.report.text.terminal import Style
from raft_dissect.report.times import Clock
from raft_dissect.values import Place
from tests.support.build.capture_files import pcap
from tests.support.build.storms import storm
from tests.support.drive.command import run

if TYPE_CHECKING:
    from pathlib import Path

SECOND = 1_000_000_000
NOON = 12 * 3600 * SECOND


class Reader:
    """Reads the event lines while the capture continues."""

    def __init__(self) -> None:
        self.text = EventText(Clock(), Style(), None)
        self.lines: list[str] = []
        self.frame = 0

    def event(self, kind: str, seconds: float, leader: int, term: int) -> None:
        self.frame += 1
        place = Place(NOON + round(seconds * SECOND), self.frame)
        fact = Leadership(term, leader, place, place, "new_leader")
        self.lines += self.text.folded([ClusterEvent(kind, place, fact)])

    def storm(self, seconds: int) -> None:
        """Each second, a different server becomes leader."""
        for second in range(seconds):
            self.wait(second)
            self.event("leader", second, 1 + second % 2, second + 1)
            if second:
                self.event("leader_ended", second, 2 - second % 2, second)

    def wait(self, seconds: float) -> None:
        self.lines += self.text.passed(NOON + round(seconds * SECOND))


def test_a_storm_is_shown_in_full_at_first_and_then_as_counts() -> None:
    reader = Reader()
    reader.storm(3600)
    assert reader.lines[0] == "12:00:00.000  server 1 is leader in term 1 (frame 1)"
    counts = [line for line in reader.lines if "more events in" in line]
    assert len(reader.lines) - len(counts) == 4 * 20
    assert counts[1] == (
        "12:02:40.000  120 more events in the last minute: 60 `leader`, 60 `leader_ended` (frames 200 to 319)"
    )
    assert "1,200 more events in the last 10 minutes" in counts[-1]
    assert len(counts) == 10 + 4


def test_a_lasting_loss_of_the_leader_is_shown_after_ten_seconds_and_so_is_its_successor() -> None:
    reader = Reader()
    reader.storm(300)
    del reader.lines[:]
    reader.event("leader_ended", 300, 2, 300)
    reader.wait(309)
    assert reader.lines == []
    reader.wait(310)
    assert reader.lines == ["12:05:00.000  server 2 is no longer leader in term 300: new leader (frame 600)"]
    reader.event("leader", 320, 1, 301)
    assert reader.lines[1:] == ["12:05:20.000  server 1 is leader in term 301 (frame 601)"]


def test_json_has_every_event_of_a_storm_and_text_a_fifth_of_the_lines(tmp_path: Path) -> None:
    capture = tmp_path / "storm.pcap"
    capture.write_bytes(pcap(*storm(300).packets()))
    records = run("events", "--json", str(capture)).records
    lines = run("events", str(capture)).lines
    assert [record["term"] for record in records if record["event"] == "leader"] == list(range(2, 302))
    assert len(lines) < len(records) / 5
    counted = sum(int(line.split()[1].replace(",", "")) for line in lines if "more events in the last minute" in line)
    assert counted + sum("more events in the last minute" not in line for line in lines) == len(records)


def test_the_full_screen_counts_repetitions_as_well() -> None:
    view = ScreenView()
    Loop(Dissection(storm(100).packets(), digest_data=True), [view]).run()
    texts = [event.text for event in view.picture.events]
    assert sum(bool(re.match(r"server \d is leader", text)) for text in texts) == 3 * 20
    assert sum("No leader for" in text for text in texts) == 20
    assert "more events in the last minute" in texts[-1]
