"""Tracks when one server could not reach another, according to TCP, ARP and ICMP."""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import Unreached
from raft_dissect.cluster.thresholds import MIN_REFUSALS
from raft_dissect.util.bounded import trim
from raft_dissect.values import Endpoint, Place

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from raft_dissect.cluster.facts import ServerName, UnreachedKind
    from raft_dissect.values import HostNotice, ProcessEvent, TransportEvent

_OF_ATTEMPTS = ("refused", "unanswered", "unresolved", "unreachable")
"""The failure kinds that suggest that no server is running at the address."""
_OF_ERRORS: dict[str, UnreachedKind] = {
    "refused": "refused",
    "timeout": "unanswered",
    "unreachable": "unreachable",
    "prohibited": "unreachable",
}
_MAX_PAIRS = 1000
"""Maximum tracked pairs of source host and unreachable address. A port scan creates many."""
MAX_TIMES = 100
"""Maximum periods of failure per pair. The oldest are dropped."""
_TOGETHER_NS = 10_000_000_000
"""Failures of the same kind that are at most this far apart belong to one period."""
_PERSISTENT = 6
"""Two rounds of neighbour requests. A single round may come from any program that tried once."""
_ALIVE_NS = 200_000_000
"""Packets that a host sent before it failed may still arrive for this long."""


class Reachability:
    """The periods in which a host could not reach an address."""

    def __init__(self, has_left: Callable[[str, int | None, int], bool] | None = None) -> None:
        """`has_left(host, port, time_ns)` is true if the server that was at that address has moved by that time."""
        self._has_left = has_left
        # By source host, destination host and port.
        self._found: dict[tuple[str, str, int | None], list[Unreached]] = {}
        self._last_seen: dict[tuple[str, str, int | None], tuple[Place, int | None]] = {}
        """For each pair: the start of the latest failure, and when the destination had last sent a packet."""
        self._counted: dict[Place, int] = {}
        """The number of attempts counted so far, keyed by the packet of the first attempt."""
        self._named: dict[tuple[str, str, int | None], tuple[object, list[Unreached]]] = {}
        """For each pair, the cache key and the failures with server names from the latest `facts` call."""

    def event(self, event: TransportEvent) -> None:
        """Record a TCP event."""
        stream, kind, place, last, times, size, last_seen_ns, back = event
        key = stream.source.host, stream.destination.host, stream.destination.port
        if kind in ("acknowledged", "answered"):
            kept = self._found.get(key, [])
            old = _latest(kept, "unacknowledged" if kind == "acknowledged" else "unanswered")
            if old is not None:
                kept[kept.index(old)] = old._replace(ended=last, back=back or last)
        elif kind == "unheard":
            self._loses_all(stream.destination.host, stream.source.host)
        elif kind == "asking" and stream.opening is not None and stream.opening.answered < last:
            # The SYNs do arrive. It is the opposite direction that loses the SYN-ACKs.
            source, first = stream.source.host, stream.opening.answered
            lost = Unreached("", "", "unacknowledged", source, times, first, last, None, True, None, 0, None, None)
            self._add((stream.destination.host, source, None), lost)
        elif kind in ("refused", "unanswered", "asking", "unacknowledged", "untaken"):
            failure_kind: UnreachedKind = "unanswered" if kind == "asking" else kind
            before, was_seen_ns = self._previous_attempt(key, place, last_seen_ns)
            if kind in ("unacknowledged", "asking") and (was_seen_ns is None or before != place):
                was_seen_ns = last_seen_ns  # earlier failed attempts are not reported
            alive = kind in ("refused", "untaken") or _is_alive(was_seen_ns, place)
            last_seen = Place(last_seen_ns, 0) if last_seen_ns and last_seen_ns <= place.time_ns else None
            address = str(stream.destination)
            new = Unreached("", "", failure_kind, address, times, place, last, None, alive, last_seen, size, None, None)
            self._add(key, new)

    def process(self, event: ProcessEvent) -> None:
        """Record a failed connection attempt of a traced process."""
        if event.peer is not None and event.error is not None and event.source:
            kind, place, address = _OF_ERRORS[event.error], event.place, str(event.peer)
            failed = Unreached("", "", kind, address, 1, place, place, None, kind == "refused", None, None, None, None)
            self._add((event.source, *event.peer), failed._replace(traced=1, is_prohibited=event.error == "prohibited"))

    def _loses_all(self, source: str, host: str) -> None:
        """Record that even bare ACKs from `source` to `host` are lost, which rules out an MTU problem."""
        for (sender, receiver, _), kept in self._found.items():
            old = _latest(kept, "unacknowledged") if (sender, receiver) == (source, host) else None
            if old is not None and old.ended is None:
                kept[kept.index(old)] = old._replace(size=0)

    def notice(self, notice: HostNotice) -> None:
        """Record an ICMP error or an unanswered ARP request."""
        address = notice.host if notice.port is None else str(Endpoint(notice.host, notice.port))
        by = notice.by if notice.by != notice.asker else None
        kind: UnreachedKind = notice.kind
        key = notice.asker, notice.host, notice.port
        alive = kind == "unresolved" and _is_alive(notice.heard_ns, notice.place)
        unreached = Unreached(
            "", "", kind, address, notice.times, notice.place, notice.last, None, alive, None, None, by, notice.mtu
        )
        self._add(key, unreached._replace(is_expired=notice.is_expired))

    def _previous_attempt(
        self, key: tuple[str, str, int | None], place: Place, last_seen_ns: int | None
    ) -> tuple[Place, int | None]:
        """Record a failed connection attempt, and return the record of the previous attempt.

        A record holds the start of the attempt and the time at which the destination had last sent a packet. A packet
        from a host that has just come back does not prove that the host was up during the outage. Such a packet counts
        only if another attempt fails afterwards.
        """
        before = self._last_seen.pop(key, (place, None))
        self._last_seen[key] = place, last_seen_ns
        return before

    def _add(self, key: tuple[str, str, int | None], new: Unreached) -> None:
        kept = self._found.setdefault(key, [])
        # Retransmissions and repeated requests are reported as running totals since the first one.
        before = self._counted.pop(new.place, 0)
        self._counted[new.place] = new.times
        old = _latest(kept, new.kind)
        if self._has_left is not None and new.kind in _OF_ATTEMPTS and self._has_left(*key[1:], new.last.time_ns):
            new = new._replace(elsewhere=True)
        is_over = old is None or old.ended is not None or old.elsewhere != new.elsewhere
        if old is None or is_over or new.place.time_ns - old.last.time_ns > _TOGETHER_NS:
            kept.append(new._replace(captured=new.times - new.traced))
            del kept[:-MAX_TIMES]
        else:
            captured, traced = old.captured + (0 if new.traced else new.times - before), old.traced + new.traced
            new = new._replace(times=max(captured, traced), captured=captured, traced=traced)
            size = old.size if old.size == 0 else new.size
            # An abandoned attempt is reported late, after newer ones.
            joined = new._replace(place=min(old.place, new.place), last=max(old.last, new.last))
            # Several connections can retransmit at once, and then all their segments are still in flight.
            until_ns = joined.last.time_ns - _ALIVE_NS
            earlier = (place for place in (old.previous, old.last, new.place) if place and place.time_ns < until_ns)
            previous = max(earlier, default=None)
            joined = joined._replace(alive=old.alive or new.alive, heard=old.heard, size=size, previous=previous)
            error = new if new.by else old  # a system call does not show the ICMP error
            kept[kept.index(old)] = joined._replace(by=error.by, is_expired=error.is_expired)
        trim(self._found, _MAX_PAIRS)
        trim(self._last_seen, _MAX_PAIRS)
        trim(self._counted, _MAX_PAIRS)

    def forget(self, before_ns: int) -> None:
        """Drop the periods that ended before `before_ns`."""
        for key, kept in list(self._found.items()):
            self._found[key] = [failure for failure in kept if failure.last.time_ns >= before_ns]
            if not self._found[key]:
                del self._found[key]

    def facts(self, server_at: Callable[[str, int | None], ServerName | None]) -> tuple[Unreached, ...]:
        """Return the failures between servers in chronological order.

        `server_at` returns the name of the server at a given host and port. A server's attempts to reach itself count
        only if they are neighbour requests, which show that it has lost its address.
        """
        before, self._named = self._named, {}
        for key, kept in self._found.items():
            sender, receiver = server_at(key[0], None), server_at(*key[1:])
            is_neighbour_request = key[2] is None and key[0] != key[1]
            if sender is not None and receiver is not None and (sender != receiver or is_neighbour_request):
                known, named = (sender, receiver, *kept), before.get(key)
                if named is None or named[0] != known:
                    own = (failure for failure in kept if not _is_rejection(failure, kept))
                    named = known, [Unreached(sender, receiver, *failure[2:]) for failure in own]
                self._named[key] = named
        return tuple(
            sorted([failure for _, signs in self._named.values() for failure in signs], key=attrgetter("place"))
        )

    def by_address(self) -> tuple[Unreached, ...]:
        """Like `facts`, for all hosts: the sender is a host, and the receiver an address."""
        return self.facts(lambda host, port: host if port is None else str(Endpoint(host, port)))

    def unresolved(self, server_at: Callable[[str, int | None], ServerName | None]) -> tuple[Unreached, ...]:
        """Return the persistent, unanswered neighbour requests of servers for hosts that are not known as servers."""
        return tuple(
            failure._replace(sender=sender, receiver=host)
            for (source, host, port), kept in self._found.items()
            if port is None
            for failure in [failure for failure in kept if failure.kind != "unacknowledged"][-1:]
            if failure.times >= _PERSISTENT and (sender := server_at(source, None)) and server_at(host, None) is None
        )

    def from_outside(self, server_at: Callable[[str, int | None], ServerName | None]) -> tuple[Unreached, ...]:
        """Return the persistent, unanswered SYNs at the servers' ports, from hosts that are not known as servers."""
        return tuple(
            failure._replace(sender=source, receiver=name)
            for (source, host, port), kept in self._found.items()
            for failure in kept
            if failure.kind in ("unanswered", "rejected") and failure.times >= _PERSISTENT and not failure.ended
            if server_at(source, None) is None and (name := server_at(host, port)) is not None
        )

    def rejected_by(
        self, name: ServerName, server_at: Callable[[str, int | None], ServerName | None]
    ) -> list[Unreached]:
        """Return the repeated rejections of hosts that are not known as servers, at one server's port."""
        return [
            failure._replace(sender=source, receiver=name)
            for (source, host, port), kept in self._found.items()
            for failure in kept
            if failure.kind == "rejected" and failure.times >= MIN_REFUSALS
            if server_at(source, None) is None and server_at(host, port) == name
        ]


def _is_rejection(failure: Unreached, others: Sequence[Unreached]) -> bool:
    """Whether a refusal is only a system call's view of ICMP "port unreachable", the default of iptables' REJECT."""
    if failure.kind != "refused" or failure.captured:
        return False
    first_ns, last_ns = failure.place.time_ns - _ALIVE_NS, failure.last.time_ns + _ALIVE_NS
    rejections = (other for other in others if other.kind == "rejected")
    return any(other.place.time_ns <= last_ns and other.last.time_ns >= first_ns for other in rejections)


def _is_alive(last_seen_ns: int | None, since: Place) -> bool:
    """Whether a packet captured at `last_seen_ns` must have been sent after the failure began."""
    return last_seen_ns is not None and last_seen_ns > since.time_ns + _ALIVE_NS


def _latest(kept: Sequence[Unreached], kind: UnreachedKind) -> Unreached | None:
    """Return the latest failure of one kind."""
    return next((failure for failure in reversed(kept) if failure.kind == kind), None)
