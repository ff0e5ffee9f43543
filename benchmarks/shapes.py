"""Captures of realistic clusters: paced by heartbeats, lasting for days, and with faults."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

from traffic import LAYOUT, Flow, handshake, host_of

from raft_dissect import wire
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterator

    Timed = Iterator[tuple[int, bytes, int]]
    """Microseconds since the capture began, a packet, and the number of messages that end in it."""

_SECOND = 1_000_000
_HEARTBEAT = 500_000
"""Microseconds between two heartbeats of dqlite."""
_MESSAGE = 20
"""Microseconds between two messages of a burst."""
_DAY = 86_400 * _SECOND
_FIRST_PORT, _PORTS = 20_000, 40_000


class _Peers:
    """Servers that can each become leader, and that connect on demand."""

    def __init__(self, servers: int = 3) -> None:
        self.servers = range(1, servers + 1)
        self.now = 0
        self._flows: dict[tuple[int, int], Flow] = {}
        self._sent: deque[tuple[Flow, bytes]] = deque(maxlen=2 * (servers - 1))
        """The latest messages: as many as one heartbeat and its responses take."""
        self._opened = 0
        self._leader = 1
        self._term = 1
        self._index = 1
        self._last_term = 1
        self.entry = table.COMMAND, b"command!"
        """Type and data of the entries that are sent."""

    def send(self, sender: int, receiver: int, kind: int, fields: dict[str, int], entries: int = 0) -> Timed:
        """Send one message, and advance the time."""
        flow = self._flows.get((sender, receiver))
        if flow is None:
            port = _FIRST_PORT + self._opened % _PORTS
            flow = Flow(host_of(sender), host_of(receiver), port, 1_000_000 + 1000 * self._opened)
            self._flows[sender, receiver] = flow
            self._opened += 1
            yield from (
                (self.now, packet, 0) for packet in (flow.syn(), flow.syn_ack(), flow.packet(handshake(sender)))
            )
        content = [(self._term, *self.entry)] * entries
        data = wire.encode_message(kind, fields, layout=LAYOUT, entries=content)
        for start in range(0, len(data), 1448):
            yield self.now, flow.packet(data[start : start + 1448]), start + 1448 >= len(data)
        self.now += _MESSAGE
        self._sent.append((flow, data))

    def beat(self, entries: int = 0) -> Timed:
        """The leader sends every follower the next entries or a heartbeat, and they respond."""
        before = {"prev_log_index": self._index, "prev_log_term": self._last_term, "leader_commit": self._index}
        others = [server for server in self.servers if server != self._leader]
        for follower in others:
            yield from self.send(self._leader, follower, table.APPEND_ENTRIES, {"term": self._term, **before}, entries)
        self._index += entries
        self._last_term = self._term if entries else self._last_term
        for follower in others:
            result = {"term": self._term, "last_log_index": self._index}
            yield from self.send(follower, self._leader, table.APPEND_ENTRIES_RESULT, result)

    def idle(self, until: float) -> Timed:
        """Heartbeats up to a time. They are all alike, so they are encoded only once: a month has 20 million."""
        yield from self.beat()
        self.now += _HEARTBEAT
        while self.now < until:
            for flow, data in self._sent:
                yield self.now, flow.packet(data), 1
                self.now += _MESSAGE
            self.now += _HEARTBEAT

    def elect(self, candidate: int) -> Timed:
        """A server requests votes from all others, wins, and leads."""
        self._term += 1
        self._leader = candidate
        others = [server for server in self.servers if server != candidate]
        asked = {"candidate_id": candidate, "last_log_index": self._index, "last_log_term": self._last_term}
        for voter in others:
            yield from self.send(candidate, voter, table.REQUEST_VOTE, {"term": self._term, **asked})
        for voter in others:
            yield from self.send(voter, candidate, table.REQUEST_VOTE_RESULT, {"term": self._term, "vote_granted": 1})
        yield from self.beat(1)

    def lose(self, one: int, other: int) -> Timed:
        """The connection from one server to another is reset."""
        yield self.now, self._flows.pop((one, other)).packet(b"", 4), 0


def days(count: float) -> Timed:
    """Nothing but heartbeats."""
    peers = _Peers()
    yield from peers.elect(1)
    yield from peers.idle(count * _DAY)


def storm(elections: int) -> Timed:
    """A rapid series of leaders, each for a second."""
    peers = _Peers()
    for number in range(elections):
        yield from peers.elect(number % 3 + 1)
        yield from peers.beat()
        peers.now += _SECOND


def connections(count: int) -> Timed:
    """A follower loses its connections to and from the leader every two seconds."""
    peers = _Peers()
    yield from peers.elect(1)
    for _ in range(count // 2):
        for _ in range(4):
            yield from peers.beat()
            peers.now += _HEARTBEAT
        yield from peers.lose(1, 2)
        yield from peers.lose(2, 1)


def flaps(count: int) -> Timed:
    """A leader loses all its connections every six seconds, and a second later another one is elected."""
    peers = _Peers()
    for number in range(count):
        leader = number % 3 + 1
        yield from peers.elect(leader)
        for _ in range(10):
            yield from peers.beat()
            peers.now += _HEARTBEAT
        for other in peers.servers:
            if other != leader:
                yield from peers.lose(leader, other)
                yield from peers.lose(other, leader)
        peers.now += _SECOND


def roles(count: int) -> Timed:
    """The third server is demoted and promoted repeatedly, once a second."""
    peers = _Peers()
    yield from peers.elect(1)
    for number in range(count):
        now = table.VOTER, table.VOTER, table.VOTER if number % 2 else table.STANDBY
        members = [wire.ConfigurationServer(id_, f"10.0.0.{id_}:9001", role) for id_, role in enumerate(now, 1)]
        peers.entry = table.CHANGE, wire.encode_configuration(members)
        for brought in (1, 0):
            yield from peers.beat(brought)
            peers.now += _HEARTBEAT


def entries(each: int) -> Timed:
    """Twenty messages to each follower, with `each` entries per message."""
    peers = _Peers()
    yield from peers.elect(1)
    for _ in range(20):
        yield from peers.beat(each)
        peers.now += _HEARTBEAT


def servers(count: int) -> Timed:
    """A cluster of `count` voters, each of which leads once."""
    peers = _Peers(count)
    for server in peers.servers:
        yield from peers.elect(server)
        peers.now += _SECOND
