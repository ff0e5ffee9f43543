"""Who votes in a cluster, who of them is missing, and how many more may fail before nobody can lead."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.util.quorum import majority
from raft_dissect.wire import table

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import Absence, ClusterFacts, ConfigurationFact, ServerName
    from raft_dissect.values import Place

FEW = 3
"""Servers of which dqlite makes all voters."""
_PAIR = 2


class Quorum(NamedTuple):
    """The voters of a cluster at a time."""

    voters: tuple[ServerName, ...]
    is_known: bool
    """Whether a configuration says so; else they are the servers that candidates ask or try to reach, or all."""
    all_vote: bool
    """Whether all of them vote. Up to three servers do, and those whose votes are asked for; more may have standbys."""
    missing: tuple[Absence, ...]
    """Those of them that are missing, the first ones first."""
    others: tuple[ServerName, ...]
    """Standbys and spares, which have no vote."""
    unseen: tuple[ServerName, ...] = ()
    """Voters of which the capture does not show whether they are there."""
    said_to_be_all: bool = False
    """Whether somebody who knows the cluster says that it has no others."""
    behind: tuple[ServerName, ...] = ()
    """Voters that are there, and that their leader still has to bring up to date."""

    @property
    def needed(self) -> int:
        """How many voters make a majority."""
        return majority(len(self.voters))

    @property
    def up(self) -> int:
        """How many voters are there."""
        return len(self.voters) - len(self.missing) - len(self.unseen)

    @property
    def spare(self) -> int:
        """How many more may fail; less than 0 when nobody can lead."""
        return self.up - self.needed

    @property
    def shows_all(self) -> bool:
        """Whether there are no other voters: a capture at a follower shows two servers, however many there are."""
        return self.is_known or self.said_to_be_all or len(self.voters) > _PAIR

    @property
    def may_fail(self) -> int | None:
        """How many more may fail before nothing can be committed: those that are behind are no help in that.

        0 when nobody can lead, None when it is not known who votes or is there.
        """
        is_known = self.all_vote and self.shows_all and not self.unseen
        return max(self.spare - len(self.behind), 0) if is_known else None


def quorum(facts: ClusterFacts, first: Place, last: Place | None = None) -> Quorum:
    """The voters in force at a place, and who of them was missing at any moment from then until another place."""
    configuration = _in_force(facts, first)
    if configuration is not None:
        voters: list[ServerName] = [one.id for one in configuration.servers if one.role == table.VOTER]
        others: list[ServerName] = [one.id for one in configuration.servers if one.role != table.VOTER]
    else:
        voters, others = _seen(facts), []
    missing: dict[ServerName, Absence] = {}
    for absence in facts.absences:
        if absence.server in voters and absence.overlaps(first, last or first):
            missing.setdefault(absence.server, absence)
    asked = {name for one in facts.elections for name in (one.candidate, *one.requests)}
    all_vote = configuration is not None or len(voters) <= FEW or asked.issuperset(voters)
    return Quorum(tuple(voters), configuration is not None, all_vote, tuple(missing.values()), tuple(others))


def _in_force(facts: ClusterFacts, place: Place) -> ConfigurationFact | None:
    known = (one for one in facts.configurations if one.committed is not False and one.place <= place)
    return max(known, key=_index_of, default=None)


def _index_of(configuration: ConfigurationFact) -> int:
    return configuration.conf_index


def _seen(facts: ClusterFacts) -> list[ServerName]:
    """Who takes part as far as it is known: those that speak, and those that they ask for votes or try to reach."""
    speaking = {one.name for one in facts.servers if one.first_seen is not None}
    asked = {name for one in facts.elections for name in one.requests}
    silent = {one.receiver for one in facts.unreached} | {one.follower for one in facts.replication} | asked
    return sorted(speaking, key=str) + sorted(silent - speaking, key=str)[_moved(facts) :]


def _moved(facts: ClusterFacts) -> int:
    """How many of those that are looked for in vain speak elsewhere.

    They ask for votes while another leads, and are sent nothing by that leader.
    """
    served = {one.follower for one in facts.replication} | {one.leader for one in facts.leaders}
    refused = (refusal.reason for one in facts.elections for refusal in one.refused)
    has_leader = bool(facts.leaders) or "has_leader" in refused
    return len({one.candidate for one in facts.elections} - served) if has_leader else 0
