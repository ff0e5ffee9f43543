"""One view of one recording, with the truth that it is judged against."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from benchmarks.drills.causes import EXITS, NETWORK
from benchmarks.drills.timeline import SLACK_SECONDS, Timeline

if TYPE_CHECKING:
    from collections.abc import Mapping

    from benchmarks.drills.truth import Fault, Truth, View

Json = dict[str, Any]


class Output(NamedTuple):
    """What the program printed for a view."""

    findings: list[Json]
    health: Json
    events: list[Json]
    crashes: tuple[str, ...] = ()

    @property
    def alarms(self) -> list[Json]:
        """The root causes that are not notes. Effects are listed too, but the text report does not lead with them."""
        roots = [finding for finding in self.findings if finding.get("caused_by") is None]
        return [finding for finding in roots if finding["severity"] != "note"]


class Scene:
    def __init__(self, truth: Truth, view: View, last_packet: float | None = None) -> None:
        self.truth = truth
        self.view = view
        self.timeline = Timeline(truth)
        self.faults = [fault for fault in truth.faults if fault.start <= view.end]
        self.sees_wire = view.source != "process"
        self.sees_process = view.source != "wire"
        self.is_cut_off = any(fault.kind in NETWORK for fault in self.faults_of(view.member))
        """Whether the vantage point has had a network fault, so that it cannot know the state of the others."""
        self.now = last_packet or self._end_of_observation()
        """The time that `health` describes. A pcap file does not record how long tcpdump ran after its last packet."""

    def _end_of_observation(self) -> float:
        """`--process PID` alone observes nothing after that process has exited."""
        exits = [fault.in_effect for fault in self.faults_of(self.view.member) if fault.kind in EXITS]
        ends = [moment + SLACK_SECONDS for moment in exits if moment > self.view.begin and not self.sees_wire]
        return min([self.view.end, *ends])

    def faults_of(self, member: int, until: float | None = None) -> list[Fault]:
        """The faults that a member has had, also those that are over."""
        return [fault for fault in self.faults if member in fault.victims and fault.start <= (until or self.view.end)]

    def servers(self, finding: Mapping[str, Any]) -> list[int]:
        return [member for name in finding.get("servers", ()) if (member := self.timeline.member(name))]

    def involved(self, finding: Mapping[str, Any]) -> set[int]:
        """The servers of a finding, and those that its sentence names."""
        return {*self.servers(finding), *self.timeline.mentioned(finding.get("text", ""))}
