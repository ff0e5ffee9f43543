"""The state of each member, and the evidence for it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect.cluster.state.health import follows, is_behind
from raft_dissect.cluster.state.hosts import is_sending
from raft_dissect.util.addresses import is_place
from raft_dissect.wire import table

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import AbsenceKind, ClusterFacts, ServerName
    from raft_dissect.cluster.state.health import Health

State = Literal[
    "leader", "follower", "lagging", "running", "down", "hung", "unreachable", "cut_off", "unresponsive", "unknown"
]
"""`running`: the process runs, but is not seen to follow a leader."""
Source = Literal["traffic", "estimate", "host", "probe"]
"""`traffic`: Raft messages or TCP. `estimate`: the pattern of encrypted traffic. `host`: the local inspection."""

_ABSENT: dict[AbsenceKind, State] = {
    "down": "down",
    "gone": "unreachable",
    "hung": "hung",
    "cut_off": "cut_off",
    "unresponsive": "unresponsive",
}


class MemberState(NamedTuple):
    """One row of the member table. None means unknown."""

    server: ServerName
    address: str | None
    id: int | None
    role: str | None
    state: State
    source: Source | None


def member_states(facts: ClusterFacts, found: Health) -> tuple[MemberState, ...]:
    """Return the members, voters first, followed by any inspected server that is no longer a member."""
    inspected = (view.server for view in facts.hosts if view.server is not None)
    names = dict.fromkeys((*found.members.voters, *found.members.others, *inspected))
    entries = {view.server: view.facts.own for view in facts.hosts} | dict(facts.listed)
    rows = []
    for name in names:
        server, entry = facts.server(name), entries.get(name)
        addresses = [*([entry.address] if entry else []), *(reversed(server.addresses) if server else ())]
        id_ = name if isinstance(name, int) else entry and entry.id
        address = next(filter(is_place, addresses), None)
        rows.append(MemberState(name, address, id_, _role(facts, found, name), *_state(facts, found, name)))
    return tuple(rows)


def _role(facts: ClusterFacts, found: Health, name: ServerName) -> str | None:
    if name in found.members.voters:
        return "voter" if found.members.is_known else None
    configured = () if facts.configuration is None else facts.configuration.servers
    roles = [table.ROLES.get(server.role) for server in configured if server.id == name]
    roles += [member.role for listed, member in facts.listed if listed == name and member.role != "voter"]
    return roles[0] if roles else None


def _state(facts: ClusterFacts, found: Health, name: ServerName) -> tuple[State, Source | None]:
    raft: Source = "estimate" if facts.estimated else "traffic"
    leader = found.leader
    runs_here = any(view.server == name and view.facts.process is not None for view in facts.hosts)
    if leader is not None and leader.leader == name:
        is_deduced = bool(facts.hosts) and facts.last_seen(name) is None
        return "leader", ("host" if runs_here else "probe") if is_deduced else raft
    for absence in reversed(facts.absences):
        if absence.server == name and not (absence.ended or absence.unwatched):
            is_unreached = absence.evidence == "probe" and "link_blocked" in absence.causes
            state = "unreachable" if is_unreached else _ABSENT[absence.present_kind]
            return state, absence.evidence if absence.evidence in ("host", "probe") else "traffic"
    if leader is not None and is_behind(facts, name, leader):
        return "lagging", raft
    if leader is not None and follows(facts, name, leader):
        return "follower", raft
    if any(view.shows_running(name) for view in facts.hosts):
        return "running", "host" if runs_here else "probe"
    if is_sending(facts, name) or (
        leader is None and name in found.members.voters and name not in found.members.unseen
    ):
        return "running", raft
    outcomes = {probe.outcome for view in facts.hosts for probed, probe in view.probes if probed == name}
    return (
        ("unresponsive" if outcomes & {"refused", "responded"} else "unreachable", "probe")
        if outcomes
        else ("unknown", None)
    )
