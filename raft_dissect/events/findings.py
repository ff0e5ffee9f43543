"""Emits the report's findings as events: once when a finding becomes certain, and again when it ends."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.drops import is_blind
from raft_dissect.diagnosis import diagnose_cluster
from raft_dissect.diagnosis.causes import flattened
from raft_dissect.diagnosis.kinds import KINDS
from raft_dissect.events.kinds import ClusterEvent
from raft_dissect.util.bounded import trim
from raft_dissect.util.units import SECOND_NS
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName, Unreached
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.diagnosis import Finding

    _Key = tuple[str, frozenset[ServerName]]

_CERTAIN_NS = 3 * SECOND_NS
"""How long a finding must persist to be emitted. The next retransmission or vote request may change the diagnosis."""
_RECONNECTS_NS = 10 * SECOND_NS
"""How long a partition must persist to be emitted, if only established connections have failed.

A firewall that has lost their state looks the same until a new connection succeeds.
"""
_POLL_NS = SECOND_NS
_NS_PER_FACT = SECOND_NS // 10
"""Each fact adds this much time between polls, because the cost of a poll grows with the length of the history."""
_MAX_REMEMBERED = 1000


class FindingEvents:
    """Remembers which findings of one cluster were emitted."""

    def __init__(self) -> None:
        self.due_ns = 0
        """No poll is needed before this time."""
        self._pending: dict[_Key, int] = {}
        """For each finding that is not yet certain, the time at which it first appeared."""
        self._open: dict[_Key, Finding] = {}
        self._closed: dict[_Key, int] = {}
        """For each key, the time at which its last emitted finding ended."""
        self.lasting: Sequence[Finding] = ()
        """The root causes at the last poll."""

    @property
    def is_pending(self) -> bool:
        """Whether the passage of time alone may confirm or end a finding."""
        return bool(self._pending) or any(KINDS[finding.kind].tracks_end for finding in self._open.values())

    def poll(self, facts: ClusterFacts, evidence: Evidence, cluster: int, *, is_last: bool) -> Iterator[ClusterEvent]:
        """Yield the findings that began or ended since the previous poll. With `is_last`, no finding is held back."""
        now = evidence.end
        history = len(facts.elections) + len(facts.configurations) + sum(len(path.events) for path in facts.paths)
        self.due_ns = now.time_ns + max(_POLL_NS, _NS_PER_FACT * history)
        self.lasting = diagnose_cluster(facts, evidence)
        found = [finding for finding in flattened(self.lasting) if not KINDS[finding.kind].of_capture]
        yield from self._ended(found, facts, evidence, cluster)
        new = [
            finding
            for finding in found
            if finding.caused_by is None and finding.severity != "note" and self._is_new(finding, facts)
        ]
        self._pending = {_key(finding): self._pending.get(_key(finding), now.time_ns) for finding in new}
        for finding in sorted(new, key=lambda finding: finding.evidence[:1]):
            if is_last or now.time_ns - self._pending[_key(finding)] >= _wait_ns(finding, facts):
                yield from self._begin(finding, now, cluster)
        for key in (*self._open, *(_key(finding) for finding in new if not self._is_new(finding, facts))):
            self._pending.pop(key, None)

    def _is_new(self, finding: Finding, facts: ClusterFacts) -> bool:
        keys = [_key(finding), *_former_keys(finding, facts)]
        if any(key in self._open for key in keys):
            return False
        closed_ns = max((self._closed[key] for key in keys if key in self._closed), default=None)
        return closed_ns is None or finding.ended is None or finding.ended.time_ns > closed_ns + _CERTAIN_NS

    def _begin(self, finding: Finding, now: Place, cluster: int) -> Iterator[ClusterEvent]:
        finding = finding._replace(cluster=cluster)
        yield ClusterEvent("finding_begun", finding.evidence[0] if finding.evidence else now, finding, cluster)
        if finding.ended is None:
            self._open[_key(finding)] = finding
        else:
            yield self._end(_key(finding), finding, finding.ended, cluster)

    def _end(self, key: _Key, finding: Finding, ended: Place, cluster: int) -> ClusterEvent:
        self._open.pop(key, None)
        self._closed[key] = max(ended.time_ns, self._closed.pop(key, 0))
        trim(self._closed, _MAX_REMEMBERED)
        return ClusterEvent("finding_ended", ended, finding._replace(caused_by=None, cluster=cluster), cluster)

    def _ended(
        self, found: Sequence[Finding], facts: ClusterFacts, evidence: Evidence, cluster: int
    ) -> Iterator[ClusterEvent]:
        now = evidence.end
        for key, emitted in list(self._open.items()):
            same = [finding for finding in found if key in (_key(finding), *_former_keys(finding, facts))]
            if any(finding.ended is None for finding in same):
                continue
            subjects = set(emitted.servers) if emitted.kind == "partition" else key[1]
            last = max(same, key=lambda finding: finding.ended or now, default=None)
            if last is not None and last.ended is not None:
                yield self._end(key, last, last.ended, cluster)
            elif is_blind(evidence):
                continue  # the finding may have vanished only because packets were dropped
            elif not KINDS[emitted.kind].tracks_end:
                del self._open[key]  # the finding has been evicted from the history
            elif not any(finding.ended is None and subjects & set(finding.servers) for finding in found):
                # A better explanation replaces a finding silently. Without one, the fault is over.
                yield self._end(key, emitted._replace(ended=now), Place(now.time_ns, 0), cluster)


def _wait_ns(finding: Finding, facts: ClusterFacts) -> float:
    """Return how long a finding must persist before it is emitted."""
    if finding.kind == "server_gone":
        # A server behind a firewall looks unreachable until it asks for votes, after two election timeouts at most.
        return max(_CERTAIN_NS, 2e9 * facts.election_timeout_seconds)
    if finding.kind == "partition" and not any(_is_attempt(failure, finding) for failure in facts.unreached):
        return _RECONNECTS_NS
    return KINDS[finding.kind].hold_seconds * SECOND_NS


def _is_attempt(failure: Unreached, finding: Finding) -> bool:
    """Whether a failure is an ongoing attempt to open a connection between two servers of a finding."""
    is_between = failure.sender in finding.servers and failure.receiver in finding.servers
    return is_between and failure.kind != "unacknowledged" and failure.ended is None


def _key(finding: Finding) -> _Key:
    """Return a key that identifies a finding for as long as the finding lasts."""
    return finding.kind, frozenset(() if KINDS[finding.kind].of_cluster else finding.servers[:1])


def _former_keys(finding: Finding, facts: ClusterFacts) -> Iterator[_Key]:
    """Yield the key that a finding had before its server's id was known."""
    server = facts.server(finding.servers[0]) if finding.servers else None
    if server is not None and server.host is not None:
        yield finding.kind, frozenset([server.host])
