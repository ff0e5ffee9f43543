"""The voters of a cluster, which of them are missing, and the remaining fault tolerance."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.util.addresses import is_literal, is_place, split
from raft_dissect.util.quorum import majority
from raft_dissect.util.reprs import brief, counts
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import Absence, ClusterFacts, ConfigurationFact, ServerName
    from raft_dissect.values import Place

USUAL_VOTERS = 3
"""dqlite makes every member a voter in clusters up to this size."""
_PAIR = 2


class Quorum(NamedTuple):
    """The voters of a cluster at a given time."""

    voters: tuple[ServerName, ...]
    is_known: bool
    """Whether a configuration or a member list names the voters. Otherwise `voters` has every server seen."""
    all_vote: bool
    """Whether all of `voters` are known to vote: there are at most three, or all took part in elections."""
    missing: tuple[Absence, ...]
    """The absences of voters, oldest first."""
    others: tuple[ServerName, ...]
    """Standbys and spares, which have no vote."""
    unseen: tuple[ServerName, ...] = ()
    """Voters whose state the capture does not show."""
    declared_complete: bool = False
    """Whether the user stated that the cluster has no other servers."""
    behind: tuple[ServerName, ...] = ()
    """Running voters whose log lags behind the leader's."""
    sees_leader: bool = True
    """False if no leader is visible. The capture then cannot show follower lag, or that the voters can cooperate."""
    only_at_followers: bool = False
    """See `ClusterFacts.only_at_followers`."""

    @property
    def needed(self) -> int:
        """The quorum size: a majority of the voters."""
        return majority(len(self.voters))

    @property
    def up(self) -> int:
        """The number of voters that are known to be up."""
        return len(self.voters) - len(self.missing) - len(self.unseen)

    @property
    def surplus_voters(self) -> int:
        """The number of running voters beyond the quorum size; negative if the quorum is lost."""
        return self.up - self.needed

    @property
    def lacking(self) -> int:
        """How many of the missing voters must return to restore the quorum; 0 in a configuration without voters."""
        return max(self.needed - len(self.voters) + len(self.missing), 0) if self.voters else 0

    @property
    def awaits_promotions(self) -> bool:
        """Whether three or more members have fewer than three voters, which dqlite's products correct if they can."""
        return 0 < len(self.voters) < USUAL_VOTERS <= len(self.voters) + len(self.others)

    @property
    def needs_lagging(self) -> bool:
        """Whether no entry can be committed until a lagging voter has it."""
        return 0 <= self.surplus_voters < len(self.behind)

    @property
    def shows_all(self) -> bool:
        """Whether the capture reveals all voters. A capture at a follower shows only two servers in any cluster."""
        return self.is_known or self.declared_complete or (len(self.voters) > _PAIR and not self.only_at_followers)

    @property
    def may_fail(self) -> int | None:
        """The fault tolerance: how many more voters can fail before commits stop. Lagging voters do not count.

        0 if the quorum is lost; None if the voters or their states are unknown.
        """
        is_known = (
            self.all_vote and self.shows_all and not self.unseen and (self.sees_leader or self.surplus_voters <= 0)
        )
        return max(self.surplus_voters - len(self.behind), 0) if is_known else None

    def may_need(self, count: int) -> bool:
        """Whether the quorum may be lost without so many of `voters`. With unknown roles, any two may be enough."""
        return count > (max(len(self.voters) - self.needed, 0) if self.all_vote else 1)

    def __repr__(self) -> str:
        return brief(self, "voters", "is_known", **counts(self, "missing", "behind"))


class Shortage(NamedTuple):
    """A period in which so many voters were missing at once that there was no quorum, or may have been none.

    The quorum was certainly lost if `members.all_vote`. Otherwise, several servers of unknown role were missing.
    """

    first: Place
    ended: Place | None
    """When enough servers were back; None if the period lasts until the end of the capture."""
    members: Quorum
    """The voters at the start of the period."""


def shortages(facts: ClusterFacts) -> Iterator[Shortage]:
    """Yield the periods in which too many voters were missing, in chronological order."""
    absences = [absence for absence in facts.absences if _costs_a_vote(absence, facts)]
    changes = [(absence.begun, True, absence) for absence in absences]
    changes += [(end, False, absence) for absence in absences if (end := absence.unwatched or absence.ended)]
    by_roles: dict[object, Quorum] = {}
    active: list[Absence] = []
    current = None
    for place, begins, absence in sorted(changes, key=lambda change: (change[0].time_ns, not change[1])):
        active = [*active, absence] if begins else [other for other in active if other is not absence]
        roles = _roles(facts, place)
        members = by_roles[roles] = by_roles.get(roles) or quorum(facts, place)
        if current is None and len(active) <= min(len(members.voters) - members.needed, 1):
            continue  # too few to be a shortage, whichever servers they are
        members = members._replace(missing=tuple({a.server: a for a in active if a.server in members.voters}.values()))
        is_short = members.may_need(len(members.missing))
        if is_short and current is None:
            current = Shortage(place, None, members)
        elif not is_short and current is not None:
            yield current._replace(ended=place)
            current = None
    if current is not None:
        yield current


def _costs_a_vote(absence: Absence, facts: ClusterFacts) -> bool:
    """Whether the leader lacks a missing server. If the observer may be at fault, that holds only when it leads."""
    leader = facts.acting_leader(absence.begun.time_ns) if absence.evidence == "isolated" else None
    return leader is None or facts.vantage in (None, leader.leader)


def possible_successors(facts: ClusterFacts, members: Quorum) -> tuple[ServerName, ...]:
    """Return the non-voters that may have been promoted while the observer was out of contact, and now have a leader.

    That takes two running members besides the observer, because the products keep three voters.
    """
    failed = {name for view in facts.hosts for name, _ in view.probes if not view.responds(name)}
    excluded = {facts.vantage, *(view.server for view in facts.hosts), *facts.still_missing, *failed}
    running = {*members.voters, *members.others} - excluded
    return tuple(name for name in members.others if name in running) if len(running) >= _PAIR else ()


def quorum(facts: ClusterFacts, first: Place, last: Place | None = None) -> Quorum:
    """Return the voters as of `first`, including which of them were missing at any time from `first` to `last`."""
    roles = _roles(facts, first)
    voters, others = roles or (_participants(facts), ())
    shown = (absence for absence in facts.absences if absence.is_shown(first, last or first))
    # While the observer may be at fault, the state of its peers is unknown.
    missing = {found.server: found for found in shown if found.server in voters and found.evidence != "isolated"}
    asked = {name for election in facts.elections for name in (election.candidate, *election.requests)}
    all_vote = roles is not None or len(voters) <= USUAL_VOTERS or asked.issuperset(voters)
    absences, is_known = tuple(missing.values()), roles is not None
    return Quorum(voters, is_known, all_vote, absences, others, only_at_followers=facts.only_at_followers)


def _roles(facts: ClusterFacts, place: Place) -> tuple[tuple[ServerName, ...], tuple[ServerName, ...]] | None:
    """Return the voters and the other members: from a configuration, a `Cluster` response, or the user's list."""
    configuration = facts.configuration_at(place)
    if configuration is not None and not has_unmatched_names(facts, configuration):
        voters = tuple(server.id for server in configuration.servers if server.role == table.VOTER)
        return voters, tuple(server.id for server in configuration.servers if server.role != table.VOTER)
    rosters = [roster for roster in facts.rosters if roster.place is None or roster.place <= place]
    return (rosters[-1].voters, rosters[-1].others) if rosters else None


def has_unmatched_names(facts: ClusterFacts, configuration: ConfigurationFact) -> bool:
    """Whether the members that a configuration lists by DNS name may be the senders that are known only by host."""
    if all(server.id is not None or server.first_seen is None for server in facts.servers):
        return False
    silent = (member.address for member in configuration.servers if facts.last_seen(member.id) is None)
    return any(is_place(address) and not is_literal(split(address)[0]) for address in silent)


def _participants(facts: ClusterFacts) -> tuple[ServerName, ...]:
    """Return the servers that send Raft traffic, followed by the servers that they send to or fail to reach."""
    sending = {server.name for server in facts.servers if server.first_seen is not None}
    addressed = {name for election in facts.elections for name in election.requests}
    addressed |= {absence.server for absence in facts.absences}
    tried = {failure.receiver for failure in facts.unreached}  # missing servers, or a moved server's old address
    addressed |= {pair.follower for pair in facts.replication} - tried
    addressed |= {fault.receiver for fault in facts.link_faults}
    # A rejected source may be NAT, or the second address of a member that is counted already.
    addressed |= {fault.sender for fault in facts.link_faults if fault.kind != "rejected" or facts.server(fault.sender)}
    addressed |= {server.name for server in facts.servers if facts.estimated}
    old = facts.aliases
    return (*sorted(sending - old, key=str), *sorted(addressed - sending - old, key=str))
