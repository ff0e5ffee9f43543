"""The members of a cluster with their roles, as a server reports them or as the user supplies them."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect.util.addresses import split
from raft_dissect.util.reprs import brief, counts

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.values.messages import Endpoint, Place

MemberRole = Literal["voter", "standby", "spare"]


class Member(NamedTuple):
    """One server in a list of members."""

    address: str
    """`host:port` without a scheme; an IPv6 address is in brackets, and the host may be a name."""
    role: MemberRole | None
    """None when the source has no roles."""
    id: int | None = None
    """The Raft server id, if the source provides it."""
    name: str | None = None
    """The member's name in LXD or Incus, if the source provides it."""
    resolved: tuple[str, ...] | None = None
    """The IP addresses of a DNS name: empty if the name does not resolve, and None if it was not looked up."""

    @property
    def hosts(self) -> tuple[str, ...]:
        """The IP addresses that its name has resolved to, or else the host of its address."""
        return self.resolved or (split(self.address)[0],)


class MemberList(NamedTuple):
    """All members of one cluster, from a `Cluster` response of dqlite's client protocol or from the user's file."""

    members: tuple[Member, ...]
    place: Place | None = None
    """The packet that completed the response; None for a list that the user supplied."""
    responder: Endpoint | None = None
    """The server that sent the response; None for a list that the user supplied."""

    def __repr__(self) -> str:
        return brief(self, "responder", **counts(self, "members"))


def member_names(members: Sequence[Member]) -> dict[Member, str]:
    """Return the name of each member that has one: the product's name, or else a DNS name that was looked up."""
    hosts = {member: split(member.address)[0] for member in members}
    members_on = Counter(hosts.values())
    return {
        member: member.name or host
        for member, host in hosts.items()
        if member.name or (member.resolved is not None and members_on[host] == 1)
    }
