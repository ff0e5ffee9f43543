"""Runs the flight recorder on packets from a file or a test, without root and faster than real time."""

from __future__ import annotations

import gzip
import json
import math
from datetime import UTC
from typing import TYPE_CHECKING, Any
from unittest.mock import patch

from raft_dissect.capture import open_capture
from raft_dissect.capture.capturing import Capturing, SourceStatistics
from raft_dissect.capture.interfaces.names import InterfaceNames
from raft_dissect.capture.interfaces.ring_scan import RingColumns
from raft_dissect.capture.running_time import RunningTime
from raft_dissect.capture.shutdown import Shutdown
from raft_dissect.dissection import Dissection
from raft_dissect.live.loop import Loop
from raft_dissect.recorder import finisher
from raft_dissect.recorder.directory import Directory
from raft_dissect.recorder.view import Recorder, Settings
from raft_dissect.util.units import SECOND_NS
from raft_dissect.values import CaptureProblem, Packet, ProcessEvent, TimePassed
from raft_dissect.values.batches import PacketBlock
from tests.support.build.scripts import Script

if TYPE_CHECKING:
    from collections.abc import Generator, Iterable, Iterator
    from pathlib import Path

    from raft_dissect.capture.capturing import LiveItem
    from raft_dissect.live.metrics import MetricsView

SETTINGS = Settings(
    keep_ns=600 * SECOND_NS,
    max_size=256 << 20,
    max_incidents=20,
    content=False,
    on_incident=None,
    ports=None,
    layout=None,
    names={},
    members=None,
    zone=UTC,
)
_ETHERNET = 1


class ProcessPacket(Packet):
    """A packet of a process."""

    __slots__ = ()


def items_of(file: Path) -> Iterator[Packet | ProcessEvent | TimePassed]:
    with open_capture([str(file)]) as capture:
        for item in capture.blocks():
            if isinstance(item, PacketBlock):
                yield from (ProcessPacket(*packet) for packet in item) if item.is_from_process else item
            elif isinstance(item, (Packet, ProcessEvent, TimePassed)):
                yield item


class Replayed(Capturing):
    """Items as a live capture would yield them, each packet in a block of its own."""

    def __init__(self, items: Iterable[Any], *, has_process: bool = False) -> None:
        super().__init__(["eth0"], InterfaceNames(), Shutdown())
        self._replayed, self._has_process = items, has_process

    @property
    def link_types(self) -> set[int]:
        return {_ETHERNET}

    @property
    def process_link_type(self) -> int | None:
        return _ETHERNET if self._has_process else None

    def _all_items(self) -> Generator[LiveItem]:
        columns, interface, process = RingColumns(), self.names.number("eth0", 0), self.names.number("node", 0, 1)
        for item in self._replayed:
            if isinstance(item, Packet):
                self.frame += 1
                columns.captured[0], columns.originals[0] = len(item.data), item.original_length
                columns.times[0] = item.time_ns
                columns.interfaces[0] = process if isinstance(item, ProcessPacket) else interface
                yield PacketBlock(columns, 0, 1, item.data, item.link_type, self.frame, 0)
            elif isinstance(item, (ProcessEvent, TimePassed, CaptureProblem)):
                yield item

    def _counted(self) -> list[SourceStatistics]:
        return [SourceStatistics("eth0", self.frame, 0)]

    def _release(self) -> None:
        """There is nothing in the kernel."""


def record(
    items: Iterable[Any],
    folder: Path,
    *,
    has_process: bool = False,
    metrics: MetricsView | None = None,
    **settings: Any,
) -> list[str]:
    """Record items into a directory, with other `Settings` than the default ones. Returns the log."""
    directory, running, log = Directory(folder), RunningTime(), []
    with directory.locked(), patch.object(finisher, "_EXIT_SECONDS", math.inf):  # a busy machine must not matter
        capture = Replayed(items, has_process=has_process)
        recorder = Recorder(capture, directory, SETTINGS._replace(**settings), running, log.append)
        views = [recorder] if metrics is None else [recorder, metrics]
        if metrics is not None:
            metrics.recorder = lambda: recorder.state
        Loop(Dissection(recorder.source, watch_sealed=True, time=running), views, audits=False).run()
    return log


def record_file(file: Path, folder: Path, **settings: Any) -> list[str]:
    items = list(items_of(file))
    return record(items, folder, has_process=any(type(item) is not Packet for item in items), **settings)


def outages(seconds: int, *periods: tuple[int, int, int], start: int = 0) -> list[Packet]:
    """Server 1 leads 2 and 3. Each period is a follower, and the start and end of its outage in seconds."""
    script = Script()
    for time in range(1000 * start, 1000 * seconds, 500):
        script.at(time).append(1, 2, 2, (1, 1)).append(1, 3, 2, (1, 1))
        for follower in (2, 3):
            if not any(follower == server and begin <= time / 1000 < end for server, begin, end in periods):
                script.result(follower, 1, 2, 1)
    return script.packets()


def manifests(folder: Path) -> list[dict[str, Any]]:
    """The manifests of the finished bundles, oldest first."""
    return [json.loads(path.read_bytes()) for path in sorted(folder.glob("incidents/*/manifest.json"))]


def stored_bytes(folder: Path) -> bytes:
    """The content of all files of a recorder, decompressed."""
    files = (path for path in folder.rglob("*") if path.is_file())
    return b"".join(gzip.decompress(path.read_bytes()) if path.suffix == ".gz" else path.read_bytes() for path in files)
