"""Finishes a pending bundle: analyzes its capture, and writes the reports, the events and the final manifest."""

from __future__ import annotations

import errno
import json
import os
from itertools import chain
from typing import TYPE_CHECKING

from raft_dissect.api import events
from raft_dissect.capture.errors import CaptureError
from raft_dissect.capture.member_files import read_members
from raft_dissect.capture.running_time import RunningTime
from raft_dissect.content.writes import SAMPLES
from raft_dissect.dissection import Dissection
from raft_dissect.recorder.bundles import remove_reports
from raft_dissect.recorder.chunks import Extent, read_chunks
from raft_dissect.recorder.directory import create_file, on_disk
from raft_dissect.recorder.manifest import (
    CAPTURE,
    MANIFEST,
    MEMBERS,
    finding_record,
    read_manifest,
    salvaged_manifest,
    time_text,
)
from raft_dissect.report.as_json import report_json
from raft_dissect.report.events.records import EventRecords
from raft_dissect.report.html import Watcher, html_page
from raft_dissect.report.names import names_in
from raft_dissect.report.text.as_text import report_text
from raft_dissect.report.text.terminal import Style
from raft_dissect.report.times import Clock
from raft_dissect.results.builder import ReportBuilder

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from datetime import tzinfo
    from pathlib import Path

    from raft_dissect.recorder.manifest import Manifest

_WIDTH = 120


def finish_bundle(bundle: Path, room: int, zone: tzinfo) -> bool:
    """Write at most `room` bytes of reports into a bundle, in the given time zone. Raises OSError or CaptureError.

    Returns False if nothing is left of the capture. This function changes the working directory, so that the reports
    name their capture without a path.
    """
    os.chdir(bundle)
    remove_reports(bundle)
    extent = _finish_capture() if os.path.exists(CAPTURE) else Extent()
    if not extent.size:
        return False
    manifest = read_manifest(bundle)
    if manifest is None or not manifest.has_valid_options:
        manifest = salvaged_manifest(bundle)
    try:
        read_members(MEMBERS)
    except CaptureError:
        (bundle / MEMBERS).unlink(missing_ok=True)
    manifest.begin, manifest.end, manifest.drops = time_text(extent.first_ns), time_text(extent.last_ns), extent.dropped
    manifest.closed = manifest.closed or manifest.end
    for name, pieces in _contents(manifest, zone):
        room -= _write(bundle / name, pieces, room)
    manifest.files = {path.name: path.stat().st_size for path in sorted(bundle.iterdir()) if path.name != MANIFEST}
    manifest.write(bundle)
    folder = os.open(bundle, os.O_RDONLY)
    os.fsync(folder)  # the rename that publishes the bundle must not reach the disk first
    os.close(folder)
    return True


def _finish_capture() -> Extent:
    """Remove a chunk that a crash left incomplete, and flush the capture to disk."""
    extent = Extent()
    with open(CAPTURE, "r+b") as file:
        for chunk in read_chunks(file.fileno()):
            extent = extent.followed_by(chunk.extent)
        file.truncate(extent.size)
        os.fsync(file.fileno())
    return extent


def _contents(manifest: Manifest, zone: tzinfo) -> Iterator[tuple[str, Iterable[str]]]:
    """Yield the name and the text of each file, and put the report's first finding into the manifest."""
    members, time = MEMBERS if os.path.exists(MEMBERS) else None, RunningTime()
    clock, ports = Clock(zone, time.clock_ns), manifest.ports or ()
    dissection = Dissection(
        [CAPTURE],
        ports=manifest.ports,
        layout=manifest.layout,
        samples=SAMPLES if manifest.content else 0,
        waits=True,
        watch_sealed=True,
        time=time,
        members=None if members is None else read_members(members),
    )
    builder, watcher = ReportBuilder(), Watcher(None, None)
    for batch in dissection.batches():
        builder.feed(batch)
        watcher.feed(batch, dissection.statistics.first_ns or 0)
    report = builder.report(dissection)
    for first in report.findings[:1]:
        since_ns = time.clock_ns(first.evidence[0].time_ns) if first.evidence else None
        manifest.first_finding = finding_record(first, since_ns, names_in(report.all_clusters, manifest.names))
    lines = report_text(report, clock, Style(), _WIDTH, manifest.names, ports=ports)
    yield "report.txt", (f"{line}\n" for line in lines)
    yield "report.json", chain(report_json(report, clock), ["\n"])
    yield "report.html", html_page(report, clock, watcher.watched(report), manifest.names, ports)
    records = EventRecords([CAPTURE], clock)
    found = events(CAPTURE, ports=manifest.ports, layout=manifest.layout, members=members)
    yield "events.jsonl", (f"{json.dumps(records.record(event))}\n" for event in found)


def _write(path: Path, pieces: Iterable[str], room: int) -> int:
    """Write a file of at most `room` bytes, and return its size on disk."""
    size = 0
    with open(create_file(path), "wb") as file:
        for piece in pieces:
            data = piece.encode(errors="backslashreplace")
            size += len(data)
            if on_disk(size) > room:
                raise OSError(errno.ENOSPC, "no room for the reports")
            file.write(data)
        file.flush()
        os.fsync(file.fileno())
    return on_disk(size)
