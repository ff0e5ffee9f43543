"""What merged files from several members can show. Each has only its member's connections, and only while it lasts.

Invariant: what changes as a file begins or ends is the view, and not the cluster.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Iterable

    from raft_dissect.cluster.facts import Rebinding, ServerName, Unreached
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.cluster.state.causes import Episode


def latest_file_ns(evidence: Evidence) -> int:
    """Return when the last file began, unless it continues a rotation; 0 if all began together.

    Unless another has just ended, a file counts until it has had the time to show what rules out a rotation.
    """
    now_ns, pause_ns = evidence.end.time_ns, evidence.timing.pause_ns
    firsts = sorted(first_ns for first_ns, _ in evidence.files.values())
    young = (first_ns for first_ns in firsts[1:] if first_ns > now_ns - thresholds.BLOCKED_NS)
    lasts = [last_ns for _, last_ns in evidence.files.values()]
    unproven = (ns for ns in young if not any(ns - pause_ns <= last_ns < ns for last_ns in lasts))
    return max(((evidence.file_starts.last_until(now_ns) or Place(0, 0)).time_ns, *unproven))


def is_at_start_of_file(place: Place, evidence: Evidence) -> bool:
    """Whether a packet is among the first of a file that begins after others, and continues none of them."""
    first_ns, _ = evidence.files.get(place.file, (0, 0))
    is_early = place.time_ns - first_ns <= evidence.timing.pause_ns
    return is_early and evidence.file_starts.within(first_ns, first_ns) is not None


def is_at_end_of_file(place: Place, evidence: Evidence) -> bool:
    """Whether a packet is among the last of a file that ends before others, and that none of them continues."""
    cut = end_of_file(place, evidence)
    return cut is not None and cut.time_ns - place.time_ns <= evidence.timing.pause_ns


def end_of_file(place: Place, evidence: Evidence) -> Place | None:
    """Return the first end of a file that may hide the sequel of a packet; None if its file lasts to the end."""
    _, last_ns = evidence.files.get(place.file, (0, 0)) if place.frame else (0, 0)
    return evidence.file_ends.first_from(max(place.time_ns, last_ns))


def is_seen_only_by_peers(name: ServerName, evidence: Evidence) -> bool:
    """Whether several peers of a server are captured, but no two in one file, as they would be in its own.

    A traced server has a file, although deduplication may have left out all its connections.
    """
    if not evidence.files or evidence.is_traced(name):
        return False
    routes = (({client, to} - {name}, route) for client, to, route in evidence.visits if name in (client, to))
    shown = {(file, peer) for peers, route in routes for peer in peers for file in route.files or ()}
    return len({file for file, _ in shown}) == len(shown) and len({peer for _, peer in shown}) > 1


def is_silent_in_a_file(name: ServerName, evidence: Evidence) -> bool:
    """Whether a whole file has no packet from a server's host, and so is not its own. Rotations are exempt."""
    periods = evidence.files.values() if evidence.has_boundaries and evidence.sees_tcp else ()
    return any(not evidence.packets(name).within(*period) for period in periods if period[0] <= evidence.end.time_ns)


def asked_since_ns(episode: Episode, evidence: Evidence) -> int:
    """Return the time from which requests belong to an episode. Those of a file that ended before it do not."""
    since_ns = episode.begun.time_ns - evidence.timing.following_ns
    cut = evidence.file_ends.last_until(episode.begun.time_ns)
    return since_ns if cut is None else max(since_ns, cut.time_ns + 1)


def is_in_all_files(first: Place, last: Place, evidence: Evidence) -> bool:
    """Whether all files cover a period, or enough of it for an election. Otherwise its capture point is unknown."""
    begun, ended = evidence.file_starts.last_until(evidence.end.time_ns), evidence.file_ends.first_from(0)
    covered_ns = min(last, ended or last).time_ns - max(first, begun or first).time_ns
    return covered_ns >= min(last.time_ns - first.time_ns, evidence.timing.election_ns)


def end_of_its_file(episode: Episode, failures: Iterable[Unreached], evidence: Evidence) -> Place | None:
    """Return the end of a file after which an episode has no attempt; None if there is no such file."""
    if not evidence.has_boundaries:
        return None
    until = episode.ended or evidence.end
    due_ns = until.time_ns - evidence.timing.pause_ns * bool(episode.ended)  # later requests belong to the recovery
    failed = (lost.last for lost in failures if lost.receiver == episode.server and lost.place <= until)
    tried = max(episode.place, evidence.raft_to(episode.server).last_until(due_ns) or episode.place, *failed)
    cut = end_of_file(tried, evidence)
    return cut if cut is not None and cut.time_ns <= due_ns else None


def with_unseen_past(rebinding: Rebinding, evidence: Evidence) -> Rebinding:
    """Backdate a rebinding that shows as soon as a file begins. It may have caused what earlier files show."""
    first_ns = rebinding.first.time_ns
    is_older = evidence.file_starts.within(first_ns - thresholds.RETRY_NS, first_ns)
    return rebinding._replace(first=Place(evidence.first_ns, 0)) if is_older else rebinding


def is_outdated(file_end: Place, now: Place) -> bool:
    """Whether a file no longer shows the present state. Captures that are stopped by hand end seconds apart."""
    return now.time_ns - file_end.time_ns >= thresholds.STABLE_NS
