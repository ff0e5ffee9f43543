"""Check a cause that the output attributes to a server against the faults that the server had."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.drills.causes import ABSENCE_KINDS, CAUSES, EXITS, LINK_KINDS, NEED_THE_WIRE, NETWORK

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from tests.drills.scene import Json, Scene
    from tests.drills.truth import Fault


def false_cause(scene: Scene, kind: str, servers: Sequence[int], until: float | None = None) -> Iterator[str]:
    """Yield why a finding of this kind about these servers is false, if it is. Later faults do not excuse it."""
    blamed = servers if kind in LINK_KINDS else servers[:1]
    if scene.situation and kind in scene.situation.consequences.split():
        return
    if kind == "process_exited":
        blamed = blamed or [scene.view.member]
    if not blamed or any(kind in _true_kinds(scene, member, until) for member in blamed):
        return
    faults = [fault.kind for member in blamed for fault in scene.faults_of(member, until)]
    yield f"{kind} of {blamed[0]} ({'+'.join(dict.fromkeys(faults)) or 'healthy'})"


def false_in_situation(scene: Scene, finding: Json) -> Iterator[str]:
    """A situation lists every kind that is true of it, so any other warning is false, also about its victim."""
    kind, members = finding["kind"], scene.involved(finding)
    if scene.situation is None or kind in scene.situation.consequences.split():
        return
    if not members or (not scene.situation.names_victim and kind in scene.situation.naming.split()):
        members = set(scene.faults[0].victims)
    if not any(kind in _true_kinds(scene, member, None) for member in members):
        reason = f"not true of {scene.situation.name}" if any(map(scene.faults_of, members)) else "healthy"
        yield f"{kind} of {', '.join(map(str, sorted(members)))} ({reason})"


def false_absence(scene: Scene, absence: Json, until: float | None = None) -> Iterator[str]:
    """Like `false_cause`, for a missing server in `health` or `events`. An unknown `kind` claims no cause."""
    member = scene.timeline.member(absence["server"])
    if member is None:
        return
    lossy = [fault for host in (member, scene.view.member) for fault in scene.faults_of(host, until)]
    if absence["kind"] == "cut_off" and scene.situation and scene.situation.is_on_link:
        absence = absence | {"kind": "unresponsive"}  # true of any fault on a link, without being a partition
    if absence["kind"] != "cut_off" or not any(fault.kind in ("mtu", "loss") for fault in lossy):
        yield from false_cause(scene, ABSENCE_KINDS.get(absence["kind"], "server_unresponsive"), [member], until)


def _true_kinds(scene: Scene, member: int, until: float | None) -> set[str]:
    """The findings that are true of a member, or that its links to the vantage point justify."""
    observer = [fault for fault in scene.faults_of(scene.view.member, until) if fault.kind in NETWORK]
    if scene.knows_own_fault:
        observer = []
    kinds = {kind for fault in scene.faults_of(member, until) + observer for kind in _kinds_of(scene, fault)}
    if member != scene.view.member:
        kinds.discard("process_exited")
        if not scene.sees_wire:
            kinds -= NEED_THE_WIRE
    return kinds


def _kinds_of(scene: Scene, fault: Fault) -> set[str]:
    kinds = {*CAUSES[fault.kind].naming, *CAUSES[fault.kind].symptoms}
    if fault.kind in EXITS and fault.end is not None:
        kinds.add("server_restarted")
    if scene.situation and scene.situation.exits and scene.view.begin < fault.in_effect:
        kinds |= {"server_down", "server_restarted", "process_exited", "connections_lost"}
    if not scene.sees_wire and (not scene.situation or "server_unresponsive" in kinds):
        kinds.add("silent_follower")
    return kinds
