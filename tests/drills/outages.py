"""Check that an outage stays reported: it does not end before its fault does, and the final report still has it."""

from __future__ import annotations

from datetime import datetime
from typing import TYPE_CHECKING

from tests.drills.causes import ABSENCE_KINDS, CAUSE_KINDS
from tests.drills.timeline import INTERMITTENT, SLACK_SECONDS, is_active

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.drills.scene import Json, Output, Scene

_RESPONDING = INTERMITTENT | {"snapshot-loop", "catch-up", "slow-link", "endless-promotion"}
"""Faults whose victim really does return from a silence."""


def lost_outages(scene: Scene, output: Output) -> Iterator[str]:
    yield from _vanished(scene, output)
    for event in output.events:
        if event["event"] in ("server_back", "finding_ended") and _is_premature(scene, event, event["time_ns"] / 1e9):
            yield f"events: {_label(scene, event)} ended before the fault"
    lasting = (finding for finding in output.alarms if not finding.get("ended") or finding.get("may_continue"))
    still_named = {member for finding in lasting for member in scene.involved(finding)}
    for finding in output.alarms:
        is_closed = finding.get("ended") and _subject(scene, finding) not in still_named
        if is_closed and _is_premature(scene, finding, _seconds(finding["ended"]["time"])):
            yield f"report: {_label(scene, finding)} ended before the fault"


def _vanished(scene: Scene, output: Output) -> Iterator[str]:
    findings = (finding for finding in output.findings if finding["kind"] != "begun_midway")
    reported = {member for finding in findings for member in scene.involved(finding)}
    for event in (event for event in output.events if event["event"] in ("server_missing", "finding_begun")):
        members = scene.servers(event) if event["kind"] == "peers_down" else [_subject(scene, event)]
        if reported.isdisjoint(members) and any(map(scene.faults_of, members)):
            yield f"report: {_label(scene, event)} vanished"


def _is_premature(scene: Scene, statement: Json, ended: float) -> bool:
    """Whether a statement claims a recovery while the fault lasts."""
    kind = ABSENCE_KINDS.get(statement["kind"], statement["kind"])
    if statement.get("may_continue") or statement.get("superseded_by") or kind not in CAUSE_KINDS:
        return False
    if kind == "server_down" and scene.situation and scene.situation.exits:
        return False  # the situation begins with a restart, from which the process does return
    return any(
        fault.in_effect < ended and is_active(fault, ended + SLACK_SECONDS)
        for fault in scene.faults_of(_subject(scene, statement))
        if fault.kind not in _RESPONDING or kind == "restart_loop"
    )


def _subject(scene: Scene, statement: Json) -> int:
    """The member that a statement is about; 0 if there is none."""
    members = scene.servers({"servers": [statement["server"]]} if "server" in statement else statement)
    return members[0] if members else 0


def _label(scene: Scene, statement: Json) -> str:
    return f"{statement['kind']} of {_subject(scene, statement)}"


def _seconds(time: str) -> float:
    return datetime.fromisoformat(f"{time[:26]}+00:00").timestamp()
