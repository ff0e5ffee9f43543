"""Check the events that are not findings. They report what packets show at the moment, so they may be provisional."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.drills.blame import false_absence, false_cause
from tests.drills.causes import NETWORK
from tests.drills.timeline import SLACK_SECONDS, moments

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator

    from tests.drills.scene import Json, Scene

_LOOK_GONE = frozenset({"drop", "mtu", "loss"})
"""Faults whose victim may acknowledge nothing for some seconds."""


def latest_cause(scene: Scene, event: Json) -> float:
    """The latest start of a fault that explains an event, whose first packet may precede the fault by a heartbeat."""
    return (event["time_ns"] / 1e9 if event.get("time_ns") else scene.view.end) + SLACK_SECONDS


def false_event(scene: Scene, event: Json) -> Iterator[str]:
    until = latest_cause(scene, event)
    since = until - 2 * SLACK_SECONDS
    match event["event"]:
        case "server_missing":
            is_provisional = event["kind"] == "gone" and scene.sees_wire and _had(scene, event["server"], _LOOK_GONE)
            yield from false_absence(scene, event | {"kind": "unresponsive"} if is_provisional else event, until)
        case "follower_silent" if not _had(scene, event["leader"], NETWORK):  # else its responses are merely lost
            yield from false_absence(scene, {"server": event["follower"], "kind": "unresponsive"}, until)
        case "restart":
            yield from false_cause(scene, "server_restarted", scene.servers({"servers": [event["server"]]}), until)
        case "leader":
            claimed = scene.timeline.member(event["leader"])
            if claimed and claimed not in scene.timeline.named_leaders(since, until + SLACK_SECONDS) | _deposed(scene):
                yield f"leader {claimed}"
        case "quorum_lost" if not scene.is_cut_off:
            if all(scene.timeline.tolerance(moment, ()) >= 0 for moment in moments(since, until)):
                yield "quorum_lost"


def _had(scene: Scene, name: object, kinds: Collection[str]) -> bool:
    return any(fault.kind in kinds for fault in scene.faults_of(scene.timeline.member(name) or 0))


def _deposed(scene: Scene) -> set[int]:
    """Leaders that hung or were cut off: messages of their old term appear later, retransmitted or on resuming."""
    delaying = [fault for fault in scene.faults if fault.kind in NETWORK or fault.kind == "hang"]
    return {
        victim for fault in delaying for victim in fault.victims if victim == scene.timeline.roles(fault.start).leader
    }
