"""Finds the files to move away so that a server starts with the longest possible log."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.disk.small_files import JOIN, METADATA_FILES
from raft_dissect.disk.snapshots import META_SUFFIX
from raft_dissect.disk.startup import snapshot_damage, start

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.disk.directory import Directory, Log, Span
    from raft_dissect.disk.startup import Library

_MAX_SNAPSHOTS = 4
"""The number of intact snapshots to try. A server keeps two."""


class Plan(NamedTuple):
    """The files to move away, and the log that the server then loads."""

    files: tuple[str, ...]
    log: Log


def plan_repair(directory: Directory, library: Library) -> Plan | None:
    """Return the plan that keeps the most entries and moves the fewest files; None if moving files does not help.

    A plan never changes the index of an entry, and never leaves a term that is lower than the log's.
    """
    small: list[str] = []
    while (failure := start(directory.without(small), library).failure) and failure.file in (*METADATA_FILES, JOIN):
        if failure.file in small or failure.file not in directory.files:
            return None
        small.append(failure.file)
    plans = []
    for large in ([], *_candidates(directory)):
        files = (*small, *large)
        result = start(directory.without(files), library)
        log = result.log
        if not files or log is None or result.set_aside or not _is_faithful(directory, log):
            continue
        if not small or small == [JOIN] or result.metadata.term >= log.highest_term:
            plans.append(Plan(files, log))
    return max(plans, key=lambda plan: (plan.log.last_index, -len(plan.files)), default=None)


def _is_faithful(directory: Directory, log: Log) -> bool:
    """Whether a log has members, and consists of stored entries at their original indexes."""
    stored = {span.segment: span.first for span in directory.stored_log().spans}
    is_in_place = all(stored.get(span.segment) == span.first for span in log.spans)
    return bool(log.members) and is_in_place and not log.lacks_beginning


def _candidates(directory: Directory) -> Iterator[list[str]]:
    """For each intact snapshot, and for none, yield the files that are in the way of the longest log after it."""
    snapshots, closed = directory.snapshots(), directory.closed_segments()
    intact = [snapshot for snapshot in snapshots if not snapshot_damage(directory, snapshot)]
    written = [segment for segment in directory.open_segments() if not segment.is_blank]
    first_damaged = next((at for at, segment in enumerate(written) if segment.damage), len(written))
    for base in (*intact[-_MAX_SNAPSHOTS:], None):
        newer = [snapshot.name for snapshot in snapshots if base is None or snapshot > base]
        run = _longest_run(closed, base.last_index if base else 0)
        kept = {span.segment for span in run}
        others = [span for span in closed if span.segment not in kept]
        # A server ignores the segments before a gap, provided that it has a snapshot.
        for moved in ([span for span in others if run and span.last >= run[0].first - 1], others):
            for kept_open in {0, first_damaged, first_damaged + 1}:
                yield [
                    *(name + suffix for name in newer for suffix in ("", META_SUFFIX)),
                    *(span.segment.name for span in moved),
                    *(segment.name for segment in written[kept_open:]),
                ]


def _longest_run(closed: list[Span], snapshot_index: int) -> list[Span]:
    """The intact segments that continue a snapshot furthest, including older ones that adjoin them."""
    by_last: dict[int, tuple[int, Span]] = {}
    """For each index, the start of the longest run that ends there, and the run's last segment."""
    for span in sorted(closed, key=lambda span: span.first):
        if span.segment.damage is None and span.first <= span.last:
            begin = by_last[span.first - 1][0] if span.first - 1 in by_last else span.first
            if span.last not in by_last or begin < by_last[span.last][0]:
                by_last[span.last] = begin, span
    ends = (last for last, (begin, _) in by_last.items() if begin <= snapshot_index + 1 and last >= snapshot_index)
    run, last = [], max(ends, default=None)
    while last is not None and last in by_last:
        run.append(by_last[last][1])
        last = run[-1].first - 1
    return run[::-1]
