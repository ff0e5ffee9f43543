"""The current Raft state of each server for live views: role, term, log position and last activity."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect.util.addresses import is_place

if TYPE_CHECKING:
    from collections.abc import Iterable

    from raft_dissect.cluster.analysis import Analysis
    from raft_dissect.cluster.facts import ConfigurationFact, ServerName, Traffic
    from raft_dissect.cluster.leadership.leader_term import LeaderTerm
    from raft_dissect.cluster.replication.commits import LeaderLog
    from raft_dissect.cluster.replication.progress import Progress
    from raft_dissect.cluster.servers.registry import Server
    from raft_dissect.cluster.timing import Timing
    from raft_dissect.util.percentiles import Histogram

State = Literal["leader", "follower", "candidate", "unknown"]


class ServerState(NamedTuple):
    name: ServerName
    address: str
    """The advertised address, or else the host on which the server was seen."""
    state: State
    """`unknown` after 1.5 s without a message from the server, or after 10 s for a candidate."""
    role: str | int | None
    """The server's role in the current configuration, such as voter; None if unlisted or no configuration was seen."""
    term: int | None
    """The highest term that the server is known to have reached."""
    last_index: int | None
    commit: int | None
    """The commit index that the server has learned from its leader."""
    behind: int | None
    """The number of entries by which the server trails the leader's log; None for the leader, or if unknown."""
    last_message_ns: int | None
    """The time of the leader's last message to this server; for the leader, of its last message to any follower."""
    seen_ns: int | None
    """The time at which the server last sent a message or tried to connect to another server."""


class PairState(NamedTuple):
    leader: ServerName
    follower: ServerName
    ack: Histogram
    """Acknowledgement latency in nanoseconds, over all terms."""


class ClusterState(NamedTuple):
    leader: ServerName | None
    """The current leader; None if it is unknown, or has been silent for more than 1.5 s."""
    term: int | None
    """The highest term that any server is known to have reached."""
    servers: tuple[ServerState, ...]
    pairs: tuple[PairState, ...]
    traffic: tuple[Traffic, ...]
    commits: tuple[tuple[ServerName, Histogram], ...]
    """For each leader, a lower bound of the commit latency in nanoseconds."""
    number: int = 0
    """The cluster's zero-based index in order of first appearance. Events use the same index."""
    parts: frozenset[int] = frozenset([0])
    """The stable indexes of this cluster and of the clusters that were merged into it."""


SILENT_NS = 1_500_000_000
"""A server's state is unknown after this long without a message, unless the cluster has slow timers."""


class StateReader:
    def __init__(self, trackers: Analysis) -> None:
        self._trackers = trackers

    def state(
        self, progresses: Iterable[Progress], configuration: ConfigurationFact | None, now_ns: int, timing: Timing
    ) -> ClusterState | None:
        servers = self._trackers.servers.all()
        if not servers:
            return None
        progresses = list(progresses)
        roles = {} if configuration is None else {member.id: member.role_name for member in configuration.servers}
        logs = {progress.log.leader.resolved: progress.log for progress in progresses}
        end = max(((log.term, log.end) for log in logs.values()), default=(0, -1))[1]
        leader_term = self._trackers.leaders.latest()
        if leader_term is not None and now_ns - leader_term.last_ns > max(SILENT_NS, timing.pause_ns):
            leader_term = None
        states = []
        for server in servers:
            if leader_term is not None and leader_term.leader.resolved is server:
                state = self._leader(server, leader_term, logs.get(server))
            else:
                state = self._other(server, end, _latest(server, progresses))
                state = state._replace(state=self._part(server, state.seen_ns or 0, leader_term, now_ns, timing))
            role = None if server.id is None else roles.get(server.id)
            states.append(state._replace(role=role))
        return ClusterState(
            None if leader_term is None else leader_term.leader.name,
            max((state.term for state in states if state.term is not None), default=None),
            tuple(states),
            tuple(
                PairState(progress.leader.name, progress.follower.name, progress.times)
                for progress in progresses
                if progress.times.samples
            ),
            self._trackers.flows.traffic(),
            tuple((log.leader.name, log.at_least) for log in logs.values() if log.at_least.samples),
        )

    def _leader(self, server: Server, leader_term: LeaderTerm, log: LeaderLog | None) -> ServerState:
        commit_index = None if log is None or log.commit_index < 0 else log.commit_index
        return self._server(server)._replace(state="leader", commit=commit_index, last_message_ns=leader_term.last_ns)

    def _other(self, server: Server, end: int, progress: Progress | None) -> ServerState:
        """Return the state of a non-leader; `end` is the last log index of the most recent leader, or -1."""
        state = self._server(server)
        if progress is not None and progress.sent_ns >= 0:
            state = state._replace(last_message_ns=progress.sent_ns)
        if progress is not None and progress.match >= 0:
            commit_index, match = progress.log.commit_index, progress.match
            state = state._replace(last_index=match, commit=min(commit_index, match) if commit_index >= 0 else None)
        if end >= 0 and state.last_index is not None:
            state = state._replace(behind=max(end - state.last_index, 0))
        return state

    def _part(self, server: Server, seen_ns: int, leader_term: LeaderTerm | None, now_ns: int, timing: Timing) -> State:
        """Return the Raft state of a non-leader. An active server that is not a candidate counts as a follower."""
        if (
            self._asks(server, 0 if leader_term is None else leader_term.term)
            and now_ns - seen_ns <= timing.reconnect_ns
        ):
            return "candidate"
        is_sending = server.last_seen is not None and now_ns - server.last_seen.time_ns <= max(
            SILENT_NS, timing.pause_ns
        )
        return "follower" if is_sending and self._trackers.leaders.current(server) is None else "unknown"

    def _asks(self, server: Server, term: int) -> bool:
        """Whether a server is campaigning for a term after `term`, and has neither won nor moved on to a later term."""
        trackers = self._trackers
        asked = trackers.elections.campaigns(server)
        return asked > term and asked >= trackers.terms.current(server) and not trackers.leaders.leads(server, asked)

    def _server(self, server: Server) -> ServerState:
        """Return the part of a server's state that does not depend on its role."""
        last, seen, tried = self._trackers.logs.last(server), server.last_seen, self._trackers.paths.tried_ns(server)
        return ServerState(
            server.name,
            next(
                filter(is_place, server.addresses), server.host if is_place(server.host) else server.sending_host or ""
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
    """Return a follower's replication progress under the leader with the highest term."""
    own = [progress for progress in progresses if progress.follower.resolved is follower]
    return max(own, key=lambda progress: progress.term, default=None)
