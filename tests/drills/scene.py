"""One view of one recording, with the truth that it is judged against."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from tests.drills.causes import CAUSES, EXITS, NETWORK
from tests.drills.situations import SITUATIONS
from tests.drills.timeline import SLACK_SECONDS, Timeline, moments

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from tests.drills.truth import Fault, Truth, View

Json = dict[str, Any]
_LEAST_SECONDS, _LEAST_HEARTBEATS = 10.0, 6
"""How long a fault must be observable: a few connection attempts, and a few heartbeats."""
_BEFORE_SECONDS, _BEFORE_HEARTBEATS = 3.0, 3
"""How much healthy traffic a view needs to show that something stopped."""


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
        self.faults = [fault for fault in truth.faults if fault.start <= view.end and CAUSES[fault.kind].naming]
        """Without the situations that are no fault, such as a port scan."""
        self.situation = next((SITUATIONS[fault.kind] for fault in self.faults if fault.kind in SITUATIONS), None)
        self.sees_wire = view.source != "process"
        self.sees_process = view.source != "wire"
        self.is_cut_off = any(fault.kind in NETWORK for fault in self.faults_of(view.member))
        """Whether the vantage point has had a network fault, so that it cannot know the state of the others."""
        self.knows_own_fault = bool(self.situation and self.is_cut_off and not self.situation.implicates_peers)
        """Whether the vantage point's fault is of a kind that excuses no claim about its healthy peers."""
        self.notice_seconds = max(_LEAST_SECONDS, _LEAST_HEARTBEATS * truth.surroundings.heartbeat_seconds)
        """How long a leader needs to notice a change."""
        self.campaign_seconds = max(self.notice_seconds, 2 * truth.surroundings.election_seconds + SLACK_SECONDS)
        """How long a follower needs, which sends no request until its election timer expires."""
        self.now = last_packet or self._end_of_observation()
        """The time that `health` describes. A pcap file does not record how long tcpdump ran after its last packet."""

    def _end_of_observation(self) -> float:
        """`--process PID` alone observes nothing after that process has exited."""
        exits = [fault.in_effect for fault in self.faults_of(self.view.member) if fault.kind in EXITS]
        ends = [moment + SLACK_SECONDS for moment in exits if moment > self.view.begin and not self.sees_wire]
        return min([self.view.end, *ends])

    def faults_of(self, member: int, until: float | None = None) -> list[Fault]:
        """The faults that a member has had, including those that are over."""
        return [fault for fault in self.faults if member in fault.victims and fault.start <= (until or self.view.end)]

    def sees_start(self, fault: Fault) -> bool:
        before = max(_BEFORE_SECONDS, _BEFORE_HEARTBEATS * self.truth.surroundings.heartbeat_seconds)
        return self.view.begin + before <= fault.start

    def outlasts_campaign(self, fault: Fault) -> bool:
        begin, end = self._overlap(fault)
        return end - begin >= self.campaign_seconds

    def lasts(self, fault: Fault, condition: Callable[[float], bool] = lambda _: True) -> bool:
        """Whether a condition holds for long enough while the fault is in effect and the view captures."""
        holding = [moment for moment in moments(*self._overlap(fault)) if condition(moment)]
        return bool(holding) and max(holding) - min(holding) >= self.notice_seconds

    def _overlap(self, fault: Fault) -> tuple[float, float]:
        return max(self.view.begin, fault.in_effect), min(self.view.end, fault.end or self.view.end)

    def servers(self, finding: Mapping[str, Any]) -> list[int]:
        return [member for name in finding.get("servers", ()) if (member := self.timeline.member(name))]

    def involved(self, finding: Mapping[str, Any]) -> set[int]:
        """The servers of a finding, and those that its sentence names."""
        return {*self.servers(finding), *self.timeline.mentioned(finding.get("text", ""))}
