"""Decide from the truth and the vantage point alone whether a view holds the evidence of a fault."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.drills.causes import EXITS, NETWORK
from tests.drills.timeline import moments

if TYPE_CHECKING:
    from tests.drills.scene import Scene
    from tests.drills.truth import Fault

_NEED_TRAFFIC = frozenset({"hang", "loss", "mtu", "stop", "blackhole"})
"""Faults that go unnoticed, or do no harm, once the victim is a spare. Other victims keep failing to be reconnected."""
_SEEN_BY_VICTIM = frozenset({"drop", "reject", "partition", "blackhole"})


def evident_faults(scene: Scene) -> list[Fault]:
    return [fault for fault in scene.faults if _is_evident(scene, fault)]


def sees_own_exit(scene: Scene, fault: Fault) -> bool:
    """Whether the fault ends the process that `--process` watches."""
    view = scene.view
    return scene.sees_process and fault.kind in EXITS and view.member in fault.victims and view.begin < fault.start


def shows_health(scene: Scene) -> bool:
    """Whether a view of a healthy cluster proves that: only a leader exchanges messages with every replica."""
    roles = scene.timeline.roles(scene.view.end)
    has_traffic = len(roles.voters) + len(roles.standbys) > 1
    return has_traffic and scene.timeline.steady_leader(scene.view.begin, scene.view.end) == scene.view.member


def shows_lost_quorum(scene: Scene) -> bool:
    """Whether the vantage point is a running voter of a cluster that ends without a quorum."""
    member, end = scene.view.member, scene.view.end
    is_running = all(fault.kind in NETWORK for fault in scene.faults_of(member))
    return scene.timeline.tolerance(end) < 0 and is_running and member in scene.timeline.roles(end).voters


def _is_evident(scene: Scene, fault: Fault) -> bool:
    if scene.situation:
        return scene.situation.is_evident(scene, fault)
    if sees_own_exit(scene, fault):
        return True
    if not _leaves_traces(scene, fault):
        return False
    if scene.view.member in fault.victims:
        return _is_evident_at_victim(scene, fault)
    if _is_blinded(scene, fault):
        return False
    if fault.kind == "restart":
        return scene.sees_start(fault) and (_led_at_start(scene, fault) or _leads_throughout(scene, fault))
    return _is_evident_at_peer(scene, fault)


def _leaves_traces(scene: Scene, fault: Fault) -> bool:
    for members in (fault.victims, [scene.view.member]):
        if not any(_was_replica(scene, member, fault) for member in members):
            return False  # a spare neither sends nor receives Raft messages
    if fault.kind == "loss" and not scene.sees_wire:
        return False  # TCP hides it from the process
    if fault.mutual and scene.sees_wire and not scene.sees_start(fault):
        return False  # no packet is sent, so there is only the moment at which the traffic stops
    return fault.kind == "restart" or scene.lasts(fault)


def _was_replica(scene: Scene, member: int, fault: Fault) -> bool:
    """Whether a member had a role when a fault began, or was promoted to replace its victim and then led."""
    timeline = scene.timeline
    return timeline.is_replica(member, fault.start) or timeline.leader(scene.view.end) == member


def _is_blinded(scene: Scene, fault: Fault) -> bool:
    """Whether another fault keeps the vantage point from observing this one."""
    own = [other for other in scene.faults_of(scene.view.member) if other.kind != "loss"]
    if fault.kind == "restart":
        return scene.sees_process and any(scene.view.begin < other.start < fault.start for other in own)
    return bool(own)


def _is_evident_at_victim(scene: Scene, fault: Fault) -> bool:
    """A victim that runs and has a link notices that it is cut off, if it has anything to send."""
    member = scene.view.member
    if fault.kind not in _SEEN_BY_VICTIM or not scene.outlasts_campaign(fault):
        return False
    if fault.mutual and not scene.sees_process:
        return False  # nothing is sent or received, so the capture merely seems to end
    if fault.kind == "blackhole" or not scene.sees_wire:
        return scene.sees_start(fault) and member in scene.timeline.roles(fault.start).voters
    return scene.timeline.tolerance(scene.view.end) >= 0 or shows_lost_quorum(scene)


def _is_evident_at_peer(scene: Scene, fault: Fault) -> bool:
    """The leader sends to every replica, a candidate to every voter, and every replica receives from the leader."""
    timeline, member = scene.timeline, scene.view.member
    if timeline.tolerance(scene.view.end) < 0:
        is_voter = bool(set(fault.victims) & set(timeline.roles(scene.view.end).voters))
        return shows_lost_quorum(scene) and is_voter and scene.outlasts_campaign(fault)
    needs_traffic = fault.kind in _NEED_TRAFFIC or not scene.sees_wire

    def is_addressed(moment: float) -> bool:
        return not needs_traffic or any(timeline.is_replica(victim, moment) for victim in fault.victims)

    if scene.sees_start(fault) and _led_at_start(scene, fault) and scene.outlasts_campaign(fault):
        return fault.kind != "stop" or scene.lasts(fault, is_addressed)
    return scene.lasts(fault, lambda moment: timeline.leader(moment) == member and is_addressed(moment))


def _led_at_start(scene: Scene, fault: Fault) -> bool:
    return scene.timeline.roles(fault.start).leader in fault.victims


def _leads_throughout(scene: Scene, fault: Fault) -> bool:
    during = moments(fault.start, fault.end or scene.view.end)
    return all(scene.timeline.leader(moment) == scene.view.member for moment in during)
