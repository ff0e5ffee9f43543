"""Emits the report's findings as events: when a finding becomes certain, and when it ends or is superseded."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.drops import is_blind
from raft_dissect.diagnosis import diagnose_cluster
from raft_dissect.diagnosis.causes import flattened
from raft_dissect.diagnosis.kinds import KINDS, is_ongoing
from raft_dissect.events.kinds import ClusterEvent
from raft_dissect.util.bounded import put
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
        self._hosts: set[str] = set()
        """The hosts of the cluster's servers at the last poll."""

    def adopt(self, orphans: Sequence[FindingEvents], facts: ClusterFacts) -> list[FindingEvents]:
        """Take over the findings of the clusters that have turned out to be this one, and return the other `orphans`.

        Otherwise a finding would never end if its cluster became readable, or was merged with another.
        """
        hosts = _hosts_of(facts)
        for orphan in orphans:
            if orphan._hosts & hosts:
                self._pending = orphan._pending | self._pending
                self._open = orphan._open | self._open
                self._closed = orphan._closed | self._closed
        return [orphan for orphan in orphans if not orphan._hosts & hosts]

    @property
    def is_pending(self) -> bool:
        """Whether the passage of time alone may confirm or end a finding."""
        return bool(self._pending) or any(KINDS[finding.kind].tracks_end for finding in self._open.values())

    def poll(self, facts: ClusterFacts, evidence: Evidence, cluster: int, *, is_last: bool) -> Iterator[ClusterEvent]:
        """Yield the findings that began or ended since the previous poll. With `is_last`, no finding is held back."""
        now = evidence.end
        history = len(facts.elections) + len(facts.configurations) + sum(len(path.events) for path in facts.paths)
        self.due_ns = now.time_ns + max(_POLL_NS, _NS_PER_FACT * history)
        self.lasting, self._hosts = diagnose_cluster(facts, evidence), _hosts_of(facts)
        found = [finding for finding in flattened(self.lasting) if not KINDS[finding.kind].of_capture]
        yield from self._resolved(found, facts, cluster)
        roots = [finding for finding in found if finding.caused_by is None and finding.severity != "note"]
        new = [finding for finding in roots if self._is_new(finding, facts)]
        self._pending = {_key(finding): self._pending.get(_key(finding), now.time_ns) for finding in new}
        begun = []
        for finding in sorted(new, key=lambda finding: finding.evidence[:1]):
            if is_last or now.time_ns - self._pending[_key(finding)] >= _wait_ns(finding, facts):
                begun.append(finding)
                yield from self._begin(finding, now, cluster)
        held = [finding for finding in new if self._is_new(finding, facts) and finding not in begun]
        self._pending = {_key(finding): self._pending[_key(finding)] for finding in held}
        if not is_blind(evidence):  # otherwise a finding may have vanished only because packets were dropped
            successors = [*begun, *(finding for finding in roots if is_ongoing(finding) and finding not in held)]
            yield from self._withdrawn(found, successors, held, facts, cluster)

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

    def _end(
        self, key: _Key, finding: Finding, ended: Place, cluster: int, superseded_by: str | None = None
    ) -> ClusterEvent:
        self._open.pop(key, None)
        put(self._closed, key, max(ended.time_ns, self._closed.pop(key, 0)), _MAX_REMEMBERED)
        finding = finding._replace(caused_by=None, cluster=cluster)
        return ClusterEvent("finding_ended", ended, finding, cluster, superseded_by)

    def _resolved(self, found: Sequence[Finding], facts: ClusterFacts, cluster: int) -> Iterator[ClusterEvent]:
        """Yield the end of each open finding that the diagnosis now shows as ended."""
        for key, emitted in list(self._open.items()):
            same = _continuations(key, emitted, found, facts)
            ends = [finding.ended for finding in same if finding.ended is not None]
            if ends and len(ends) == len(same):
                yield self._end(key, same[ends.index(max(ends))], max(ends), cluster)

    def _withdrawn(
        self,
        found: Sequence[Finding],
        successors: Sequence[Finding],
        held: Sequence[Finding],
        facts: ClusterFacts,
        cluster: int,
    ) -> Iterator[ClusterEvent]:
        """Yield the end of each open finding that the diagnosis no longer has.

        `successors` have been emitted, and `held` are not certain yet. A finding stays open until its successor has
        begun, so that a fault never appears to be over in between.
        """
        now = Place((facts.end or Place(0, 0)).time_ns, 0)
        for key, emitted in list(self._open.items()):
            if _continuations(key, emitted, found, facts):
                continue
            successor = next((finding for finding in successors if _may_replace(finding, emitted, facts)), None)
            if successor is not None:
                yield self._end(key, emitted._replace(ended=now), now, cluster, successor.kind)
            elif any(_may_replace(finding, emitted, facts) for finding in held):
                continue
            elif KINDS[emitted.kind].tracks_end:
                yield self._end(key, emitted._replace(ended=now), now, cluster)
            else:
                del self._open[key]  # the finding has been evicted from the history


def _hosts_of(facts: ClusterFacts) -> set[str]:
    """Return the hosts of a cluster's servers. Unlike ids, they do not repeat in other clusters."""
    return {name for server in facts.servers for name in (server.name, server.host) if isinstance(name, str)}


def _continuations(key: _Key, emitted: Finding, found: Sequence[Finding], facts: ClusterFacts) -> list[Finding]:
    """Return the current versions of an emitted finding. One that ended before it began is an earlier fault."""
    same = (finding for finding in found if key in (_key(finding), *_former_keys(finding, facts)))
    return [finding for finding in same if finding.ended is None or (finding.ended,) >= emitted.evidence[:1]]


def _may_replace(finding: Finding, emitted: Finding, facts: ClusterFacts) -> bool:
    """Whether a finding concerns a server of an emitted one, under its present name or its former host name."""
    hosts = (known.host for known in map(facts.server, finding.servers) if known is not None)
    return not {*finding.servers, *hosts}.isdisjoint(emitted.servers) or not emitted.servers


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
