"""Check the output's claims about clients against what the clients of the drill experienced."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.drills.causes import CONSEQUENCE_KINDS
from tests.drills.evidence import evident_faults
from tests.drills.timeline import SLACK_SECONDS, is_active, moments

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from tests.drills.scene import Json, Scene

_STILL_SECONDS = 10.0
"""How long after a client's last failure the output may report it as failing: a timeout and an idle interval."""


def false_client_claims(scene: Scene, finding: Json, until: float | None = None) -> Iterator[str]:
    """`until` is given for an event. A finding of `report` that has not ended describes the end of the view."""
    for claim in (finding, *finding.get("effects", ())):
        kind = claim["kind"]
        if kind not in CONSEQUENCE_KINDS or not scene.faults or _is_listed(scene, kind):
            continue
        is_open = until is None and not claim.get("ended") and not finding.get("ended")
        end = until or scene.now + SLACK_SECONDS
        begin = max(scene.faults[0].start, scene.now - _STILL_SECONDS if is_open else scene.view.begin)
        members = {member.number for member in scene.truth.members}
        if kind == "writes_failing" and not (_suffered(scene, members, begin, end) or _was_leaderless(scene, begin)):
            yield "writes_failing, although no write failed"
        if kind == "stale_clients":
            former = _former_leaders(scene) & set(scene.servers(claim) or members)
            # The event has the time of the request, and the client's failure is recorded only when it gives up.
            if not former or not _suffered(scene, members - former, begin, scene.now + SLACK_SECONDS):
                yield "stale_clients, although no client waited for a former leader"


def false_writes(scene: Scene, health: Json) -> Iterator[str]:
    """Check `writes_succeed`, which may be null in any view."""
    begin, members = scene.now - _STILL_SECONDS, [member.number for member in scene.truth.members]
    claimed = health.get("writes_succeed")
    is_open = any(is_active(fault, scene.now - SLACK_SECONDS) for fault in evident_faults(scene))
    stops_writes = scene.situation is not None and scene.situation.stops_writes
    has_no_quorum = all(scene.timeline.tolerance(moment) < 0 for moment in moments(begin, scene.now))
    if claimed is True and ((stops_writes and is_open) or has_no_quorum):
        yield "writes succeed"
    if claimed is False and not stops_writes and not scene.is_cut_off:
        may_fail = _suffered(scene, members, begin, scene.now + SLACK_SECONDS) or _was_leaderless(scene, begin)
        if not scene.faults or not may_fail:
            yield "writes fail"


def _is_listed(scene: Scene, kind: str) -> bool:
    situation = scene.situation
    return situation is not None and kind in f"{situation.naming} {situation.consequences}".split()


def _former_leaders(scene: Scene) -> set[int]:
    """The members that led before or during a fault, unless they led throughout."""
    begin, end = scene.faults[0].start - SLACK_SECONDS, scene.view.end
    return set() if scene.timeline.steady_leader(begin, end) else scene.timeline.named_leaders(begin, end)


def _was_leaderless(scene: Scene, begin: float) -> bool:
    """Without a leader every write fails, including the product's own, which the truth does not list."""
    return scene.timeline.was_leaderless(begin, scene.now)


def _suffered(scene: Scene, members: Iterable[int], begin: float, end: float) -> bool:
    """Whether a write of one of these members failed or, for LXD and Incus, a poll, which reads the database."""
    polls_read = not scene.truth.product.startswith("go-")
    return any(
        any(begin <= moment <= end for moment in scene.truth.failed_writes.get(str(member), ()))
        or (polls_read and not scene.timeline.knows_leader(member, begin, min(end, scene.view.end) - SLACK_SECONDS))
        for member in members
    )
