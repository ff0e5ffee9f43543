"""Whether the watched server has a leader, and the voter counts, for alerts.

`health` answers for the whole cluster, and says `unknown` at a member that is cut off, because the others may have a
leader. An alert needs the member's own view, like etcd's `has_leader`: it must fire in that case too.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.state.quorum import Quorum
    from raft_dissect.results.condition import Condition

_ELECTION_TIMEOUTS = 2
"""The randomized timeout is below this multiple of the election timeout. By then, a voter has given its leader up."""
_RETIRED_ELECTIONS = 8
"""A server that lost its leader this many election rounds ago, without any sign of a fault, has become a spare."""
_BLIND_CAUSES = ("unseen_leader", "unreadable", "dropped")
"""The causes of `LeaderUnknown` that mean that the server may be receiving heartbeats that the capture lacks."""


class Availability(NamedTuple):
    """A cluster as the watched server sees it. Unknown values are None."""

    has_leader: bool | None = None
    voters: int | None = None
    voters_up: int | None = None
    may_fail: int | None = None


class AvailabilityTracker:
    """Follows the conditions of one cluster, and remembers what an outage hides."""

    def __init__(self, now_ns: int) -> None:
        self.present = Availability()
        self._leader: ServerName | None = None
        """The last leader; None if none was seen, or if the server no longer needs one."""
        self._watched: ServerName | None = None
        """The server at which the capture is taken. Only its traffic reveals that, so it is remembered."""
        self._waiting_since_ns = now_ns
        """Since when the server has been running without a leader, and the capture has been complete."""
        self._is_disturbed = False
        """Whether there was a sign of a fault since then."""

    def update(self, facts: ClusterFacts, condition: Condition, now_ns: int) -> None:
        """Set `present` to the availability at `now_ns`."""
        self._watched = self._watched if facts.vantage is None else facts.vantage
        has_leader = self._has_leader(facts, condition, now_ns)
        if has_leader and condition.leader is None:
            return  # an election may be in progress
        before, members = self.present, condition.members
        self.present = Availability(has_leader, before.voters)
        if members is None:
            return
        sees_followers = has_leader and condition.leader == self._watched and before.voters_up is not None
        if condition.state != "unknown" or has_leader is False or sees_followers:
            self.present = self._counted(has_leader, condition, members, before)
        elif members.is_known:
            self.present = Availability(has_leader, len(members.voters))

    def _counted(
        self, has_leader: bool | None, condition: Condition, members: Quorum, before: Availability
    ) -> Availability:
        """Count the voters. Where an outage hides their state, the last two values are lower bounds."""
        voters, may_fail = len(members.voters), members.may_fail
        if not (has_leader or members.is_known):
            voters = max(voters, before.voters or 0)
        if may_fail is None and not has_leader:
            may_fail = 0
        elif may_fail is None and before.may_fail is not None:
            may_fail = min(before.may_fail, max(members.surplus_voters, 0))
        is_up = self._watched in members.voters and not self._has_stopped(condition)
        return Availability(has_leader, voters, max(members.up, int(is_up)), may_fail)

    def _has_leader(self, facts: ClusterFacts, condition: Condition, now_ns: int) -> bool | None:
        if condition.leader is not None:
            self._leader = condition.leader
            self._restart_wait(now_ns)
            return True
        if condition.state == "no_leader":
            self._is_disturbed = True
            return False
        if self._has_stopped(condition) or _is_blind(facts, now_ns):
            self._restart_wait(now_ns)
            return None
        self._is_disturbed = self._is_disturbed or self._shows_fault(facts, condition)
        waited_ns = now_ns - self._waiting_since_ns
        timeouts = waited_ns / 1e9 / facts.election_timeout_seconds
        if self._is_disturbed and (timeouts >= _ELECTION_TIMEOUTS or self.present.has_leader is False):
            return False
        if waited_ns >= _RETIRED_ELECTIONS * facts.timing.campaign_ns:
            self._leader = None
        return self.present.has_leader if timeouts < _ELECTION_TIMEOUTS + 1 else None

    def _restart_wait(self, now_ns: int) -> None:
        self._waiting_since_ns, self._is_disturbed = now_ns, False

    def _shows_fault(self, facts: ClusterFacts, condition: Condition) -> bool:
        """Whether the leader's silence is a fault. A leader also sends nothing to a healthy spare."""
        if _has_election(facts, self._waiting_since_ns - facts.timing.campaign_ns):
            return True
        failed = {absence.server for absence in condition.absences}
        failed |= {failure.receiver for failure in facts.unreached if failure.last.time_ns >= self._waiting_since_ns}
        failed |= {name for link in facts.link_faults if link.ended is None for name in (link.sender, link.receiver)}
        if self._leader is not None:
            return self._leader in failed or self._watched in failed
        peers = {server.name for server in facts.servers} - {self._watched}
        return self._watched is not None and (self._watched in failed or (len(peers) > 1 and peers <= failed))

    def _has_stopped(self, condition: Condition) -> bool:
        """Whether the watched server's process is not running, so that the capture cannot show a leader."""
        down = [absence for absence in condition.absences if absence.kind == "down"]
        return any(absence.server == self._watched or absence.evidence == "exited" for absence in down)


def _is_blind(facts: ClusterFacts, now_ns: int) -> bool:
    """Whether the capture may lack the heartbeats. A server that keeps requesting votes receives none."""
    is_incomplete = bool(facts.leader_unknown) and facts.leader_unknown[-1].cause in _BLIND_CAUSES
    return is_incomplete and not _has_election(facts, now_ns - facts.timing.election_ns)


def _has_election(facts: ClusterFacts, since_ns: int) -> bool:
    return any(election.place.time_ns >= since_ns for election in facts.elections)
