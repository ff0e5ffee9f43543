"""Decide whether the first findings of `report` name the faults of which a view holds the evidence."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from tests.drills.causes import (
    CAUSES,
    CONSEQUENCE_KINDS,
    EXITS,
    NEED_THE_WIRE,
    NETWORK,
    NO_QUORUM_KINDS,
    UNRESPONSIVE,
)
from tests.drills.evidence import sees_own_exit, shows_lost_quorum

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from tests.drills.scene import Json, Output, Scene
    from tests.drills.truth import Fault

_LAST_SECONDS = 10
_WITH_CAUSES = ("no_leader", "no_quorum")
"""Findings that list the missing servers as their effects."""
_SILENCING = ("unplug", "partition", "blackhole")


def misses(scene: Scene, evident: Sequence[Fault], output: Output) -> Iterator[str]:
    """Yield what should have been named and was not. Each further kind of fault adds one to the first two findings."""
    first = output.alarms[: 1 + len({fault.kind for fault in scene.faults})]
    for kind in dict.fromkeys(fault.kind for fault in evident):
        faults = [fault for fault in evident if fault.kind == kind]
        candidates = output.findings if kind == "restart" else first  # a planned restart may be only a note
        if not any(_names(scene, fault, finding) for fault in faults for finding in candidates):
            yield f"{kind} of {', '.join(str(victim) for fault in faults for victim in fault.victims)}"
    kinds = {part["kind"] for finding in first for part in (finding, *finding["effects"])}
    if not scene.situation and shows_lost_quorum(scene) and kinds.isdisjoint(NO_QUORUM_KINDS):
        yield "the lost quorum"


def _names(scene: Scene, fault: Fault, finding: Json) -> bool:
    if finding["kind"] == "process_exited" and not scene.situation:
        return sees_own_exit(scene, fault)
    accepted, patterns = _accepted(scene, fault)
    effects = [
        effect
        for effect in finding["effects"]
        if finding["kind"] in _WITH_CAUSES or effect["kind"] in CONSEQUENCE_KINDS
    ]
    has_kind = bool(accepted & {finding["kind"], *(effect["kind"] for effect in effects)})
    has_words = finding["kind"] in NO_QUORUM_KINDS and any(re.search(words, finding["text"]) for words in patterns)
    return (has_kind or has_words) and _is_about(scene, fault, finding)


def _is_about(scene: Scene, fault: Fault, finding: Json) -> bool:
    """A victim that is cut off cannot know that the fault is its own."""
    if scene.situation and not scene.situation.names_victim:
        return True
    is_cut_off = scene.view.member in fault.victims and (fault.kind in NETWORK or fault.kind == "hang")
    return is_cut_off or bool(scene.involved(finding) & set(fault.victims))


def _accepted(scene: Scene, fault: Fault) -> tuple[set[str], list[str]]:
    """The kinds and the wordings that name a fault in a view."""
    causes = [CAUSES[fault.kind]]
    is_only_silence = fault.kind == "blackhole" and (fault.mutual or scene.view.member in fault.victims)
    is_either_end = len(scene.truth.members) == 2 and fault.kind in _SILENCING  # no third host decides whose it is
    if is_only_silence or is_either_end or (not scene.sees_wire and fault.kind not in EXITS and not scene.situation):
        causes.append(UNRESPONSIVE)
    kinds = {kind for cause in causes for kind in cause.naming}
    if fault.kind in ("kill", "stop") and fault.end is not None:
        kinds.add("server_restarted")
    view = scene.view
    at_follower = view.member not in (*fault.victims, scene.timeline.steady_leader(view.end - _LAST_SECONDS, view.end))
    if fault.kind == "crashloop" and (at_follower or (not scene.sees_wire and sees_own_exit(scene, fault))):
        kinds |= {"server_down", "server_restarted"}  # such a view holds only the first exit
    if not scene.sees_wire:
        kinds -= NEED_THE_WIRE
    elif is_only_silence:
        kinds.discard("silent_follower")
    return kinds, [cause.words for cause in causes if cause.words]
