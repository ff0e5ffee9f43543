"""Scripts in which server 2 goes missing, with the TCP packets that show how."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect import analyze
from tests.support.build.heartbeats import ms
from tests.support.build.packets import ACK, RST, Address, Connection
from tests.support.build.scripts import SPARE, VOTER, Script, address, change
from tests.support.build.tcp_fields import numbered, sent_at
from tests.support.build.transformations import by_time
from tests.support.build.transformations import numbered as in_order

if TYPE_CHECKING:
    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.values import Packet

Timed = tuple[int, bytes]
TO_SERVER_2 = Connection(Address("10.0.0.1", 50000), Address("10.0.0.2", 9001))
"""An extra connection of the leader, beside those of the scripts."""
RETRIES = (0, 200, 600, 1400, 3000, 6200, 12_600)
"""Milliseconds after which Linux transmits an unacknowledged segment (RFC 6298, section 5.5)."""


def facts(script: Script, *others: Timed) -> ClusterFacts:
    """The facts for a script plus other packets, which are given with their times in milliseconds."""
    packets: list[Packet] = in_order(by_time([*script.packets(), *sent_at(*others)]))
    (found,) = analyze(packets, ports=[9001]).clusters
    return found


def missing(found: ClusterFacts) -> list[tuple[object, ...]]:
    """Each absence: server, kind, start and end in milliseconds."""
    return [
        (
            absence.server,
            absence.kind,
            ms(absence.begun.time_ns),
            None if absence.ended is None else ms(absence.ended.time_ns),
        )
        for absence in found.absences
    ]


def refused(*times: int, by: int = 2, to: int = 1) -> list[Timed]:
    """Connection attempts to port 9001 that the other host refuses."""
    found = []
    for number, time in enumerate(times):
        attempt = Connection(Address(f"10.0.0.{to}", 50000 + number), Address(f"10.0.0.{by}", 9001))
        found += [(time, attempt.syn()), (time, attempt.reply(-attempt.server_isn - 1, b"", RST | ACK))]
    return found


def unacknowledged(begin: int, *, times: int = 6) -> list[Timed]:
    """The leader retransmits a segment repeatedly."""
    segment = TO_SERVER_2.data(0, bytes(100))
    return [(begin + wait, numbered(segment, 10 + number)) for number, wait in enumerate(RETRIES[:times])]


def opened(begin: int) -> list[Timed]:
    return [(begin, frame) for frame in TO_SERVER_2.opening()]


def without_server_2(script: Script, first: int, last: int) -> Script:
    """The leader and server 3 continue, and nothing is sent to server 2."""
    for time in range(first, last, 100):
        script.at(time).append(1, 3, 2, (1, 1)).result(3, 1, 2, 1)
    return script


def replaced(script: Script, id_: int, at_ms: int = 9000) -> Script:
    """Server 2 is removed at `at_ms`; a server starts at its address and is made a member."""
    first, second = change(2, {1: VOTER, 3: VOTER}), change(2, {1: VOTER, 3: VOTER, id_: SPARE}, {id_: address(2)})
    script.at(at_ms).append(1, 3, 2, (1, 1), first).result(3, 1, 2, 2)
    script.listen(id_, 2).with_handshakes()
    for follower in (3, id_):
        script.append(1, follower, 2, (2, 2), second).result(follower, 1, 2, 3)
    for time in range(at_ms + 100, at_ms + 3000, 100):
        for follower in (3, id_):
            script.at(time).append(1, follower, 2, (2, 3)).result(follower, 1, 2, 3)
    return script
