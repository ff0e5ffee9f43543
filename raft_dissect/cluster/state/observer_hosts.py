"""What the inspection of a host, or the trace of its process, shows about it as an observer. No witness is needed."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.state.backoff import all_back_ns
from raft_dissect.cluster.state.causes import STOPPED
from raft_dissect.cluster.state.hosts import is_unreachable, singled_out, stalls_its_peers, wrongly_dialled

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import ClusterFacts
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.cluster.state.causes import Episode
    from raft_dissect.values import Place

_BY_KERNEL = STOPPED | {"host unanswered", "link unanswered"}
"""The outcomes that do not depend on whether the observer's process gets to run."""


class ObserverHosts:
    """The faults of the inspected hosts that can make a healthy peer seem to be missing."""

    def __init__(self, facts: ClusterFacts, evidence: Evidence) -> None:
        self._vantage, self._hosts, self._rebound = facts.vantage, facts.hosts, facts.rebindings
        self._evidence = evidence
        self._unreachable = {view.server for view in facts.hosts if is_unreachable(facts, view)}
        self._delayed = {view.server for view in facts.hosts if view.has_slow_link}
        """The inspected servers whose heartbeats may be so late that healthy followers request votes."""
        self._late = {view.server for view in facts.hosts if view.reads_late or stalls_its_peers(facts, view)}
        """The inspected servers that may not read the responses in time. Their kernels still see each packet."""
        self._singled_out = {name for view in facts.hosts for name in singled_out(facts, view)}
        self.misled = {name for view in facts.hosts for name in view.misled}
        self.untested = {name for view in facts.hosts for name in wrongly_dialled(facts, view)}
        self.unsent = {name for view in facts.hosts for name in view.attempts.unsent}
        self._cut_off = [period for view in facts.hosts if view.server == facts.vantage for period in _cut_off(view)]

    def judge(self, episode: Episode, *, is_failing: bool) -> Episode | None:
        """Judge the observer of a silence by its host or its traced process; None if neither decides.

        `is_failing` is whether TCP has failed towards the episode's server.
        """
        name = episode.server
        if self._late - {name} and episode.evidence == "silence" and not episode.attempts & _BY_KERNEL:
            return _with_faulty_observer(episode)
        if episode.ended is not None or episode.attempts & STOPPED:
            return None
        if any(view.server == name and view.is_loop_blocked and view.place >= episode.begun for view in self._hosts):
            return episode._replace(evidence="silence").observing("process unanswered", "observer answered")
        if episode.evidence == "silence" and any(view.server == name and view.attempts.unsent for view in self._hosts):
            # Its own host drops the responses, so their absence says nothing about its process.
            return episode._replace(attempts=episode.attempts - {"raft unanswered"}).observing("observer answered")
        if name in self.unsent and episode.evidence in ("silence", "campaign"):
            return _with_faulty_observer(episode)  # the requests never leave the observer's host
        at_fault = self._unreachable | self._delayed if episode.evidence == "campaign" else self._unreachable
        if at_fault - {name} or (not is_failing and self._has_exited(episode)):
            return _with_faulty_observer(episode)
        if name in self._singled_out and not any(name in found.servers for found in self._rebound):
            shown = "silence" if episode.evidence == "isolated" else episode.evidence
            return episode._replace(evidence=shown).observing("observer answered")
        return None

    def unless_cut_off(self, episode: Episode) -> Episode:
        """Keep the observer a suspect if an outage of its own link, and the backoff after it, cover a whole episode."""
        if not self._cut_off or episode.server == self._vantage or "address rebound" in episode.attempts:
            return episode
        begun_ns = episode.begun.time_ns + self._evidence.timing.pause_ns  # when the next message was due
        until_ns = (episode.ended or self._evidence.end).time_ns
        is_covered = any(first_ns <= begun_ns and until_ns <= last_ns for first_ns, last_ns in self._cut_off)
        return episode._replace(attempts=episode.attempts - {"observer answered"}) if is_covered else episode

    def _has_exited(self, episode: Episode) -> bool:
        """Whether the observer's process exited before a response was overdue, and has not been started again."""
        evidence, observer = self._evidence, self._evidence.vantage
        last = next((event for server, event in reversed(evidence.lifecycle) if server == observer), None)
        if observer is None or observer == episode.server or last is None or last.kind != "exited":
            return False
        exit_ns = last.place.time_ns
        is_back = evidence.process(observer).starts(exit_ns + thresholds.IN_FLIGHT_NS, evidence.end.time_ns)
        return not is_back and abs(exit_ns - episode.begun.time_ns) < evidence.timing.pause_ns


def _with_faulty_observer(episode: Episode) -> Episode:
    return episode._replace(attempts=episode.attempts - {"observer answered"} | {"observer unreachable"})


def _cut_off(view: HostView) -> list[tuple[int, int]]:
    """Return the periods in which a host's link was down, or its connections may still have been in backoff."""
    merged: list[tuple[Place, Place]] = []
    for first, last in view.link_outages:
        is_continued = bool(merged) and first.time_ns <= all_back_ns(*merged[-1])
        merged.append((merged.pop()[0] if is_continued else first, last))
    return [(first.time_ns, all_back_ns(first, last)) for first, last in merged]
