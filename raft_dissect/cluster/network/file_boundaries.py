"""The times at which merged capture files begin or cease to show some connections.

Each member's file shows only that member's connections. When it ends, they fall silent without any fault.

Invariant: a silence that begins with the end of a file is no evidence.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.thresholds import JUST_NOW_NS, RECURRING_NS, USER_TIMEOUT_NS
from raft_dissect.observed.activity import Timeline
from raft_dissect.observed.life_signs import LifeSigns
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping

    from raft_dissect.cluster.facts import ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.observed.observations import Observations


class FileBoundaries(NamedTuple):
    """The boundaries inside a capture. Those between the parts of a rotation are left out."""

    starts: Timeline
    ends: Timeline
    breaks: Timeline
    """The periods that no file covers."""


NONE = FileBoundaries(Timeline(), Timeline(), Timeline())


def file_boundaries(
    files: Mapping[int, tuple[int, int]], end_ns: int, is_rotation: Callable[[int, int], bool]
) -> FileBoundaries:
    """Return the boundaries of files, given the times of their first and last packets so far.

    `is_rotation(earlier, later)` is whether a file continues one that has ended. A file that has been silent for a
    while cannot be told from one that has ended.
    """
    firsts, lasts = sorted(first for first, _ in files.values()), sorted(last for _, last in files.values())
    successors = _successors(files, is_rotation)
    continued, continuing = {files[file][1] for file in successors}, {files[file][0] for file in successors.values()}
    starts = [first for first in firsts if first - firsts[0] > JUST_NOW_NS and first not in continuing]
    ends = [last for last in lasts if end_ns - last > JUST_NOW_NS and last not in continued]
    found = FileBoundaries(Timeline(), Timeline(), Timeline())
    for timeline, times in (found.starts, starts), (found.ends, ends):
        for place in (Place(time_ns, 0) for time_ns in times):
            timeline.add(place, place)
    for last, first in zip(lasts, firsts[1:], strict=False):  # as many files have ended by then as have begun
        if last + 1 < first and last not in continued:
            found.breaks.add(Place(last + 1, 0), Place(first - 1, 0))
    return found


def _successors(files: Mapping[int, tuple[int, int]], is_rotation: Callable[[int, int], bool]) -> dict[int, int]:
    """Map the parts of rotations to their next parts. A file continues at most one other: the last that has ended."""
    found: dict[int, int] = {}
    earlier: list[int] = []
    for file in sorted(files, key=files.__getitem__):
        ended = (other for other in earlier if files[other][1] <= files[file][0])
        latest = max(ended, key=lambda other: files[other][1], default=None)
        if latest is not None and is_rotation(latest, file):
            found[latest] = file
            earlier.remove(latest)
        earlier.append(file)
    return found


def may_be_rotation(
    servers: Collection[ServerName], observations: Observations, evidence: Evidence, earlier: int, later: int
) -> bool:
    """Whether a file may continue one that has ended.

    The gap between them proves nothing, because a rotation during an outage has one too. Bytes that are missing in it,
    another capture point, or a change of the visible servers, do.
    """
    (_, last_ns), (first_ns, _) = observations.files[earlier], observations.files[later]
    if first_ns - last_ns >= RECURRING_NS:
        return False
    if LifeSigns([observations.drops], evidence.end.time_ns).within(last_ns, first_ns):
        return False
    before, after = evidence.capture_points.get(earlier), evidence.capture_points.get(later)
    if before and after and before.isdisjoint(after):
        return False
    return not any(
        _vanishes(name, evidence, last_ns, first_ns) or _appears(name, evidence, first_ns) for name in servers
    )


def _vanishes(name: ServerName, evidence: Evidence, last_ns: int, first_ns: int) -> bool:
    """Whether a server's steady traffic ends with a file, and nobody tries it in the next, as in a real outage."""
    timing, sent = evidence.timing, evidence.raft_from(name)
    steady = sent.sustained_from(last_ns - timing.hung_ns, timing.pause_ns)
    if steady is None or steady.time_ns > last_ns or not sent.within(last_ns - timing.pause_ns, last_ns):
        return False
    signs = sent | evidence.raft_to(name) | evidence.at_port(name, "refused")
    return signs.within(first_ns, first_ns + timing.campaign_ns) is None


def _appears(name: ServerName, evidence: Evidence, first_ns: int) -> bool:
    """Whether a server sends steadily from the start of a file, on a connection that would have timed out if idle."""
    timing, sent = evidence.timing, evidence.raft_from(name)
    steady = sent.sustained_from(first_ns, timing.pause_ns)
    was_seen = sent.within(first_ns - USER_TIMEOUT_NS, first_ns - 1)
    if steady is None or steady.time_ns > first_ns + timing.pause_ns or was_seen:
        return False
    return evidence.at_port(name, "accepted").within(first_ns - timing.pause_ns, steady.time_ns) is None
