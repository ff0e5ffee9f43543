"""The one gate for verdicts: it compares successive results of the diagnosis, and emits the differences.

The gate judges nothing. It emits a verdict that has stood for as long as `diagnosis/confirmation.py` requires, once
for each member and outage. A verdict stays open until it has ended, or until its successor has been emitted.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.health import are_back
from raft_dissect.cluster.state.observable import is_blind
from raft_dissect.cluster.state.quorum import quorum
from raft_dissect.diagnosis import confirmation, diagnose_cluster
from raft_dissect.diagnosis.causes import flattened
from raft_dissect.diagnosis.kinds import KINDS, is_ongoing
from raft_dissect.events.kinds import ClusterEvent, VoterCount
from raft_dissect.util.addresses import split
from raft_dissect.util.bounded import put
from raft_dissect.util.units import NEVER_NS, SECOND_NS
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Sequence

    from raft_dissect.cluster.facts import Absence, ClusterFacts, ServerFact, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.diagnosis import Finding
    from raft_dissect.events.certain import Horizon

    _Key = tuple[str, ServerName | None]
    """The kind of a finding or `_MISSING`, and the member; None for a finding about the whole cluster."""

_MISSING = "server_missing"
_NS_PER_FACT = SECOND_NS // 10
"""Each fact adds this much time between diagnoses, because their cost grows with the length of the history."""
_MAX_CLOSED = 1000


class Gate:
    """The verdicts that were emitted about one cluster."""

    def __init__(self) -> None:
        self.due_ns = 0
        """No diagnosis is needed before this time."""
        self.root_causes: Sequence[Finding] = ()
        """The result of the latest diagnosis."""
        self.is_holding = False
        """Whether the latest diagnosis has a finding that awaits confirmation."""
        self.is_returning = False
        """Whether the end of an emitted absence awaits confirmation, or a new file delays the absences."""
        self.hosts: set[ServerName | None] = set()
        """The hosts of the cluster's servers. Unlike ids, they do not repeat in other clusters."""
        self._absences: dict[_Key, Absence] = {}
        self._findings: dict[_Key, Finding] = {}
        self._quorum_lost: Place | None = None
        self._closed: dict[_Key, Place] = {}
        """For each key, the end of its last emitted verdict."""
        self._resolved: dict[_Key, Finding] = {}
        """For each key, the finding whose end was emitted last."""
        self._held: dict[_Key, int] = {}
        """Since when the diagnosis has had a finding that is not open, or has lacked one that is."""

    @property
    def is_pending(self) -> bool:
        """Whether the passage of time alone may confirm or end a finding."""
        return bool(self._held) or any(KINDS[kind].tracks_end for kind, _ in self._findings)

    @property
    def has_outage(self) -> bool:
        """Whether a missing server or a lost quorum has been emitted, and has not ended."""
        return bool(self._absences) or self._quorum_lost is not None

    def follow(self, facts: ClusterFacts, orphans: Sequence[Gate]) -> list[Gate]:
        """Take over the verdicts of clusters that have turned out to be this one, and return the other `orphans`.

        Verdicts about a host are transferred to its member as soon as that is known.
        """
        self.hosts = {name for server in facts.servers for name in (server.name, server.host) if isinstance(name, str)}
        for orphan in (orphan for orphan in orphans if orphan.hosts & self.hosts):
            self._absences, self._findings = orphan._absences | self._absences, orphan._findings | self._findings
            self._closed, self._held = orphan._closed | self._closed, orphan._held | self._held
            self._quorum_lost = self._quorum_lost or orphan._quorum_lost
        self._absences, self._findings = _rekeyed(self._absences, facts), _rekeyed(self._findings, facts)
        self._closed, self._held = _rekeyed(self._closed, facts), _rekeyed(self._held, facts)
        return [orphan for orphan in orphans if not orphan.hosts & self.hosts]

    def outages(self, facts: ClusterFacts, horizon: Horizon, cluster: int) -> Iterator[ClusterEvent]:
        """Yield the servers that went missing or returned since the previous call, and the changes of the quorum."""
        # `peers_down` reports an `isolated` observer, without blaming the peer.
        absences = [absence for absence in facts.absences if absence.evidence != "isolated"]
        is_settled = horizon.is_last or horizon.now_ns >= confirmation.settled_ns(facts)
        confirmed = {absence for absence in absences if is_settled and _is_confirmed(absence, facts, horizon)}
        for absence in absences:
            key: _Key = _MISSING, absence.server
            closed = self._closed.get(key, Place(0, 0))
            is_new = key not in self._absences and (absence.ended is None or absence.begun >= closed)
            if is_new and absence in confirmed and not _is_silent_follower(absence, facts):
                self._absences[key] = absence._replace(
                    begun=max(absence.begun, closed), place=max(absence.place, closed)
                )
                yield ClusterEvent(_MISSING, self._absences[key].place, self._absences[key], cluster)
            if key in self._absences and absence.ended and _is_over(absence, facts, horizon):
                yield from self._back(key, absence.ended, facts, cluster)
        for key in list(self._absences):
            yield from self._withdraw_absence(key, facts, horizon, cluster)
        missing = {(_MISSING, absence.server) for absence in facts.absences if absence.ended is None}
        self.is_returning = not missing.issuperset(self._absences) or (bool(absences) and not is_settled)
        if absences or self._quorum_lost is not None:
            yield from self._quorum(facts, confirmed, Place(horizon.now_ns, 0), cluster)

    def _withdraw_absence(
        self, key: _Key, facts: ClusterFacts, horizon: Horizon, cluster: int
    ) -> Iterator[ClusterEvent]:
        """End an absence that the diagnosis no longer has, once the server is seen to work with a leader."""
        emitted = self._absences[key]
        name = _member(emitted.server, facts)
        seen = facts.last_seen(name)
        is_missing = not all(_is_over(found, facts, horizon) for found in facts.absences if found.server == name)
        is_missing = is_missing or not are_back(facts, [name])
        ended = None if is_missing or seen is None or seen <= emitted.place else emitted.ended or seen
        emitted = self._absences[key] = emitted._replace(server=name, ended=ended)
        if ended is not None and _is_over(emitted, facts, horizon):
            yield from self._back(key, ended, facts, cluster)

    def _back(self, key: _Key, ended: Place, facts: ClusterFacts, cluster: int) -> Iterator[ClusterEvent]:
        if ended > self._absences[key].begun:  # otherwise this is the end of an earlier outage
            absence = self._absences.pop(key)
            absence = absence._replace(server=_member(absence.server, facts), ended=ended)
            self._close(key, ended)
            if not _is_replaced(absence, facts):
                yield ClusterEvent("server_back", ended, absence, cluster)

    def _quorum(
        self, facts: ClusterFacts, confirmed: Collection[Absence], now: Place, cluster: int
    ) -> Iterator[ClusterEvent]:
        members, since = quorum(facts, now), self._quorum_lost
        # A server that is cut off from the leader may still help to elect another one.
        missing = [absence for absence in members.missing if absence.kind not in ("cut_off", "unresponsive")]
        members = members._replace(missing=tuple(found for found in missing if since or found in confirmed))
        count = VoterCount(len(members.voters), members.up, members.needed, tuple(a.server for a in members.missing))
        is_leaderless = any(gap.ended_by == "capture_end" for gap in facts.leaderless)
        if since is None and members.lacking and members.all_vote and members.shows_all and is_leaderless:
            self._quorum_lost = max(absence.place for absence in members.missing)
            yield ClusterEvent("quorum_lost", self._quorum_lost, count, cluster)
        elif since is not None and not members.lacking:
            returns = [end for (kind, _), end in self._closed.items() if kind == _MISSING and end > since]
            # A voter also stops counting as missing if its fault gets another explanation.
            if facts.current_leader or (returns and not _is_any_unwatched(facts)):
                self._quorum_lost = None
                yield ClusterEvent("quorum_back", max(returns, default=now), count, cluster)

    def findings(
        self, facts: ClusterFacts, evidence: Evidence, cluster: int, *, is_last: bool, is_review: bool = False
    ) -> Iterator[ClusterEvent]:
        """Diagnose the cluster, and yield the findings that began or ended. With `is_last`, none is held back.

        `is_review` means that diagnoses are minutes apart. A finding that has ended then counts from its start.
        """
        now = evidence.end
        history = len(facts.elections) + len(facts.configurations) + sum(len(path.events) for path in facts.paths)
        self.due_ns = now.time_ns + max(SECOND_NS, _NS_PER_FACT * history)
        self.root_causes = [cause._replace(cluster=cluster) for cause in diagnose_cluster(facts, evidence)]
        found = [finding for finding in flattened(self.root_causes) if not KINDS[finding.kind].of_capture]
        unsure = [] if is_last else [finding for finding in found if _may_resume(finding, facts, now)]
        current = [finding for finding in found if not _is_continued(finding, facts)]
        withdrawn = [key for key in self._findings if not self._versions(key, current)]
        yield from self._ends(current, unsure)
        roots = [finding for finding in found if finding.caused_by is None and finding.severity != "note"]
        new = sorted((root for root in roots if self._is_new(root, facts)), key=lambda root: root.evidence[:1])
        if is_review:
            self._held |= {_key(root): root.evidence[0].time_ns for root in new if root.ended and root.evidence}
        self._held = {key: self._held.get(key, now.time_ns) for key in (*map(_key, new), *withdrawn)}
        waited = {key: NEVER_NS if is_last else now.time_ns - since_ns for key, since_ns in self._held.items()}
        held = [root for root in new if waited[_key(root)] < confirmation.finding_ns(root, facts) or root in unsure]
        held = new if now.time_ns < confirmation.settled_ns(facts) and not is_last else held
        self.is_holding = bool(held)
        for finding in (finding for finding in new if finding not in held):
            yield from self._begin(finding, now)
        if not is_blind(evidence):  # otherwise a finding may have vanished only because packets were dropped
            successors = [root for root in (*new, *filter(is_ongoing, roots)) if root not in held]
            for key in withdrawn:
                yield from self._withdraw(key, successors, held, facts, is_certain=waited[key] >= facts.timing.hung_ns)

    def _versions(self, key: _Key, found: Sequence[Finding]) -> list[Finding]:
        """Return the current findings that continue an emitted one."""
        return [finding for finding in found if _key(finding) == key and not _precedes(finding, self._findings[key])]

    def _ends(self, found: Sequence[Finding], unsure: Collection[Finding]) -> Iterator[ClusterEvent]:
        """End the emitted findings whose versions have all ended for certain."""
        for key in list(self._findings):
            versions = self._versions(key, found)
            ends = {finding.ended: finding for finding in versions if finding.ended is not None}
            if ends and all(finding.ended and finding not in unsure for finding in versions):
                yield self._end(key, ends[max(ends)], max(ends))

    def _is_new(self, finding: Finding, facts: ClusterFacts) -> bool:
        """Whether a finding has not been emitted yet.

        The end of one that has been can still shift a little, or by a whole TCP backoff without changing its summary.
        """
        key, ended = _key(finding), finding.ended
        closed, resolved = self._closed.get(key), self._resolved.get(key)
        is_near = closed and ended and ended.time_ns <= closed.time_ns + facts.timing.hung_ns
        is_same = resolved and ended and (resolved.summary, resolved.evidence) == (finding.summary, finding.evidence)
        return key not in self._findings and not (is_near or is_same)

    def _begin(self, finding: Finding, now: Place) -> Iterator[ClusterEvent]:
        key = _key(finding)
        self._held.pop(key, None)
        yield ClusterEvent("finding_begun", finding.evidence[0] if finding.evidence else now, finding, finding.cluster)
        self._findings[key] = finding
        if finding.ended is not None:
            yield self._end(key, finding, finding.ended)

    def _withdraw(
        self,
        key: _Key,
        successors: Sequence[Finding],
        held: Sequence[Finding],
        facts: ClusterFacts,
        *,
        is_certain: bool,
    ) -> Iterator[ClusterEvent]:
        """End a finding that the diagnosis no longer has, unless one of the `held` findings may yet replace it."""
        emitted = self._findings[key]
        successor = next((finding for finding in successors if _may_replace(finding, emitted, facts)), None)
        if successor is None and (not is_certain or any(_may_replace(finding, emitted, facts) for finding in held)):
            return
        ended = Place(self._held.pop(key), 0)
        may_continue = successor is not None or not _has_recovered(emitted, facts)
        event = self._end(key, emitted._replace(ended=ended, may_continue=may_continue), ended)
        if successor is not None:
            yield event._replace(superseded_by=successor.kind)
        elif KINDS[emitted.kind].tracks_end:  # any other finding has only left the history
            yield event

    def _end(self, key: _Key, finding: Finding, ended: Place) -> ClusterEvent:
        del self._findings[key]
        self._close(key, ended)
        put(self._resolved, key, finding, _MAX_CLOSED)
        return ClusterEvent("finding_ended", ended, finding._replace(caused_by=None), finding.cluster)

    def _close(self, key: _Key, ended: Place) -> None:
        put(self._closed, key, max(ended, self._closed.pop(key, ended)), _MAX_CLOSED)


def _key(finding: Finding) -> _Key:
    return finding.kind, None if KINDS[finding.kind].of_cluster or not finding.servers else finding.servers[0]


def _is_continued(finding: Finding, facts: ClusterFacts) -> bool:
    """Whether an outage has only turned into another, as when a hung process is killed. It is not resolved then."""
    if KINDS[finding.kind].subject != "absence" or finding.ended is None:
        return False
    ongoing = (absence for absence in facts.absences if absence.is_current)
    return any((absence.server, absence.begun) == (finding.servers[0], finding.ended) for absence in ongoing)


def _may_resume(finding: Finding, facts: ClusterFacts, now: Place) -> bool:
    """Whether a finding ended so recently that its end is not certain."""
    return finding.ended is not None and 0 <= now.time_ns - finding.ended.time_ns < confirmation.end_ns(finding, facts)


def _has_recovered(finding: Finding, facts: ClusterFacts) -> bool:
    """Whether a finding that the diagnosis no longer has is known to be over.

    A fault that makes servers unresponsive is over only when they are back.
    """
    kind = KINDS[finding.kind]
    if kind.subject in ("absence", "link", "peers") or "server_unresponsive" in kind.effects:
        return are_back(facts, finding.servers)
    return not kind.ends_with_leader or are_back(facts, ())


def _precedes(finding: Finding, emitted: Finding) -> bool:
    """Whether a finding ended before an emitted one began, and so describes an earlier fault."""
    return finding.ended is not None and (finding.ended,) < emitted.evidence[:1]


def _may_replace(finding: Finding, emitted: Finding, facts: ClusterFacts) -> bool:
    names = {_member(name, facts) for name in emitted.servers}
    names = names.union(*(found.servers for found in facts.rebindings if names & found.servers))
    return not names or not names.isdisjoint(finding.servers)


def _rekeyed[V](verdicts: dict[_Key, V], facts: ClusterFacts) -> dict[_Key, V]:
    return {(kind, name and _member(name, facts)): value for (kind, name), value in verdicts.items()}


def _member(name: ServerName, facts: ClusterFacts) -> ServerName:
    """Return the present name of a member, which is named by its host until its id is known."""
    if isinstance(name, int) or facts.server(name) or any(absence.server == name for absence in facts.absences):
        return name
    return next((server.name for server in facts.servers if name in (server.host, *_places(server))), name)


def _places(server: ServerFact) -> set[str]:
    return {place for address in server.addresses for place in (address, split(address)[0])}


def _is_confirmed(absence: Absence, facts: ClusterFacts, horizon: Horizon) -> bool:
    ended = absence.ended
    if ended and not horizon.is_last and horizon.now_ns < ended.time_ns + confirmation.hindsight_ns(absence):
        return False
    lasted_ns = horizon.silence(absence.place) if ended is None else ended.time_ns - absence.begun.time_ns
    return lasted_ns >= confirmation.absence_ns(absence, facts)


def _is_over(absence: Absence, facts: ClusterFacts, horizon: Horizon) -> bool:
    """Whether the outage has ended for certain. An absence that follows at once is part of the same outage."""
    if absence.ended is None:
        return False
    certain_ns = absence.ended.time_ns + confirmation.return_ns(absence, facts)
    later = (other for other in facts.absences if other.server == absence.server and other.begun > absence.begun)
    is_due = horizon.is_last or horizon.now_ns >= certain_ns
    return is_due and all(other.begun.time_ns > certain_ns + 1 for other in later)


def _is_any_unwatched(facts: ClusterFacts) -> bool:
    """Whether a server no longer counts as missing only because the capture would not show its return."""
    return any(absence.unwatched and not absence.ended for absence in facts.absences)


def _is_silent_follower(absence: Absence, facts: ClusterFacts) -> bool:
    """Whether the event `follower_silent` reports this absence."""
    shown = (silence.place for silence in facts.silences if silence.follower == absence.server)
    is_readable = absence.kind in ("hung", "unresponsive") and not facts.estimated
    return is_readable and any(absence.overlaps(place, place) for place in shown)


def _is_replaced(absence: Absence, facts: ClusterFacts) -> bool:
    """Whether an outage ended because a different server took over the address."""
    missing = facts.server(absence.server)
    was_at = {absence.server, *(() if missing is None else missing.addresses)}
    newer = (server for server in facts.servers if server.first_seen and server.first_seen > absence.begun)
    return any(server.name != absence.server and was_at & _places(server) for server in newer)
