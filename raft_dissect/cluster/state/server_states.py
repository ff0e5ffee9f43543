"""What each server of a cluster is doing at a time: its part, its term, how far its log reaches, who it hears."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect.util.addresses import is_place

if TYPE_CHECKING:
    from collections.abc import Iterable

    from raft_dissect.cluster.analysis import Analysis
    from raft_dissect.cluster.facts import ConfigurationFact, ServerName, Traffic
    from raft_dissect.cluster.leadership.leader_term import Reign
    from raft_dissect.cluster.replication.commits import LeaderLog
    from raft_dissect.cluster.replication.progress import Progress
    from raft_dissect.cluster.servers.registry import Server
    from raft_dissect.util.percentiles import Histogram

State = Literal["leader", "follower", "candidate", "unknown"]


class ServerState(NamedTuple):
    name: ServerName
    address: str
    """What it advertises, or else where it was seen."""
    state: State
    """`unknown` when it was not heard for a second and a half, a candidate for ten."""
    role: str | int | None
    """In the configuration in force, such as voter; None when none was seen, or it does not stand in it."""
    term: int | None
    """The highest that it has proven."""
    last_index: int | None
    commit: int | None
    """The last entry that it knows to be committed, as its leader told it."""
    behind: int | None
    """Entries that it lacks of what the leader has sent to anybody; None for the leader, and while unknown."""
    heard_ns: int | None
    """When the leader last sent it something, or of the leader, when it last sent something to anybody."""
    seen_ns: int | None
    """When it was last seen to send anything, or to try to connect to another server."""


class PairState(NamedTuple):
    leader: ServerName
    follower: ServerName
    ack: Histogram
    """Nanoseconds from requests to their answers, of all terms."""


class ClusterState(NamedTuple):
    leader: ServerName | None
    """Who leads as far as is known; None also when it fell silent for longer than a second and a half."""
    term: int | None
    """The highest that anybody has proven."""
    servers: tuple[ServerState, ...]
    pairs: tuple[PairState, ...]
    traffic: tuple[Traffic, ...]
    commits: tuple[tuple[ServerName, Histogram], ...]
    """Per leader: nanoseconds from when it first sent an entry until the last sign that it was not committed yet."""
    number: int = 0
    """In the order in which clusters were seen, from 0; as in what happens in it."""
    parts: frozenset[int] = frozenset([0])
    """Numbers that it keeps wherever it stands, with those of clusters that turned out to be parts of it."""


SILENT_NS = 1_500_000_000
"""Nanoseconds without a message after which it is not known any more what a server is; C-Raft's heartbeat is 100 ms,
dqlite's 500 ms."""
_CAMPAIGN_NS = 10_000_000_000
"""The same for a candidate, which asks again after its election timeout: dqlite's is 6 s at most."""


class Present:
    def __init__(self, trackers: Analysis) -> None:
        self._trackers = trackers

    def state(
        self, progresses: Iterable[Progress], configuration: ConfigurationFact | None, now_ns: int
    ) -> ClusterState | None:
        servers = self._trackers.servers.all()
        if not servers:
            return None
        progresses = list(progresses)
        roles = {} if configuration is None else {one.id: one.role_name for one in configuration.servers}
        logs = {one.log.leader.resolved: one.log for one in progresses}
        end = max(((log.term, log.end) for log in logs.values()), default=(0, -1))[1]
        reign = self._trackers.leaders.latest()
        if reign is not None and now_ns - reign.last_ns > SILENT_NS:
            reign = None
        states = []
        for server in servers:
            if reign is not None and reign.leader.resolved is server:
                state = self._leader(server, reign, logs.get(server))
            else:
                state = self._other(server, end, _latest(server, progresses))
                state = state._replace(state=self._part(server, state.seen_ns or 0, reign, now_ns))
            role = None if server.id is None else roles.get(server.id)
            states.append(state._replace(role=role))
        return ClusterState(
            None if reign is None else reign.leader.name,
            max((one.term for one in states if one.term is not None), default=None),
            tuple(states),
            tuple(PairState(one.leader.name, one.follower.name, one.times) for one in progresses if one.times.samples),
            self._trackers.flows.traffic(),
            tuple((log.leader.name, log.at_least) for log in logs.values() if log.at_least.samples),
        )

    def _leader(self, server: Server, reign: Reign, log: LeaderLog | None) -> ServerState:
        told = None if log is None or log.told < 0 else log.told
        return self._server(server)._replace(state="leader", commit=told, heard_ns=reign.last_ns)

    def _other(self, server: Server, end: int, progress: Progress | None) -> ServerState:
        """What is known of a server that does not lead; `end` is where the log of the last leader ends, or -1."""
        state = self._server(server)
        if progress is not None and progress.sent_ns >= 0:
            state = state._replace(heard_ns=progress.sent_ns)
        if progress is not None and progress.match >= 0:
            told, match = progress.log.told, progress.match
            state = state._replace(last_index=match, commit=min(told, match) if told >= 0 else None)
        if end >= 0 and state.last_index is not None:
            state = state._replace(behind=max(end - state.last_index, 0))
        return state

    def _part(self, server: Server, seen_ns: int, reign: Reign | None, now_ns: int) -> State:
        """What a server is that does not lead; who speaks, and neither asks for votes nor led until now, follows."""
        if self._asks(server, 0 if reign is None else reign.term) and now_ns - seen_ns <= _CAMPAIGN_NS:
            return "candidate"
        speaks = server.last_seen is not None and now_ns - server.last_seen.time_ns <= SILENT_NS
        return "follower" if speaks and self._trackers.leaders.current(server) is None else "unknown"

    def _asks(self, server: Server, term: int) -> bool:
        """Whether a server asked for votes for a later term than this, and neither led it nor went on to another."""
        trackers = self._trackers
        asked = trackers.elections.campaigns(server)
        return asked > term and asked >= trackers.terms.current(server) and not trackers.leaders.leads(server, asked)

    def _server(self, server: Server) -> ServerState:
        """What is known of a server whatever its part is."""
        last, seen, tried = self._trackers.logs.last(server), server.last_seen, self._trackers.paths.tried_ns(server)
        return ServerState(
            server.name,
            next(
                filter(is_place, server.addresses), server.host if is_place(server.host) else server.speaks_from or ""
            ),
            "unknown",
            None,
            self._trackers.terms.current(server) or None,
            None if last is None else last[1],
            None,
            None,
            None,
            tried if seen is None else max(seen.time_ns, tried or 0),
        )


def _latest(follower: Server, progresses: Iterable[Progress]) -> Progress | None:
    """What is known of a follower's log by the leader of the highest term."""
    own = [one for one in progresses if one.follower.resolved is follower]
    return max(own, key=lambda one: one.term, default=None)
