"""Which servers could not be reached, when and by whom, as far as TCP, ARP and ICMP show it."""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import Unreached
from raft_dissect.values import Endpoint, Place

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from raft_dissect.cluster.facts import ServerName, UnreachedKind
    from raft_dissect.values import HostNotice, ProcessEvent, TransportEvent

_OF_ATTEMPTS = ("refused", "unanswered", "unresolved", "unreachable")
"""How it shows that nobody is where somebody is looked for."""
_OF_ERRORS: dict[str, UnreachedKind] = {
    "refused": "refused",
    "timeout": "unanswered",
    "unreachable": "unreachable",
    "prohibited": "unreachable",
}
_MAX_PAIRS = 1000
"""Pairs of a host and an address that it could not reach; a scan of ports makes many."""
MAX_TIMES = 100
"""Times of one pair that are kept, the latest ones."""
_TOGETHER_NS = 10_000_000_000
"""Nanoseconds between two signs of the same kind that belong to one time."""
_ALIVE_NS = 200_000_000
"""Nanoseconds for which what a host had sent before may still be on its way."""


class Reach:
    """Keeps the times in which one host could not reach an address."""

    def __init__(self, has_left: Callable[[str, int | None, int], bool] | None = None) -> None:
        """`has_left` says whether the server that was at a host and port, or on a host, listens elsewhere at a time."""
        self._has_left = has_left
        self._found: dict[tuple[str, str, int | None], list[Unreached]] = {}  # by host, and host and port
        self._heard: dict[tuple[str, str, int | None], tuple[Place, int | None]] = {}
        """When the other host was heard last, as the last sign of the same said, with where that had begun."""
        self._counted: dict[Place, int] = {}
        """How often something was tried, by the first time."""
        self._named: dict[tuple[str, str, int | None], tuple[object, list[Unreached]]] = {}
        """Those that were found as they were given last, behind what that depends on."""

    def event(self, event: TransportEvent) -> None:
        """Take what TCP did."""
        stream, kind, place, last, times, size, heard_ns, back = event
        key = stream.source.host, stream.destination.host, stream.destination.port
        if kind in ("acknowledged", "answered"):
            kept = self._found.get(key, [])
            old = _latest(kept, "unacknowledged" if kind == "acknowledged" else "unanswered")
            if old is not None:
                kept[kept.index(old)] = old._replace(ended=last, back=back or last)
        elif kind == "unheard":
            self._loses_all(stream.destination.host, stream.source.host)
        elif kind in ("refused", "unanswered", "asking", "unacknowledged", "untaken"):
            shows: UnreachedKind = "unanswered" if kind == "asking" else kind
            before, was_heard = self._heard_before(key, place, heard_ns)
            if kind in ("unacknowledged", "asking") and (was_heard is None or before != place):
                was_heard = heard_ns  # those that failed before are the ones that are not told
            alive = kind in ("refused", "untaken") or _is_alive(was_heard, place)
            heard = Place(heard_ns, 0) if heard_ns and heard_ns <= place.time_ns else None
            address = str(stream.destination)
            new = Unreached("", "", shows, address, times, place, last, None, alive, heard, size, None, None)
            self._add(key, new)

    def process(self, event: ProcessEvent) -> None:
        """Take a connection attempt that a followed process saw fail."""
        if event.peer is not None and event.error is not None and event.hosts:
            kind, place, address = _OF_ERRORS[event.error], event.place, str(event.peer)
            failed = Unreached("", "", kind, address, 1, place, place, None, kind == "refused", None, None, None, None)
            self._add((event.hosts[0], *event.peer), failed)

    def _loses_all(self, source: str, host: str) -> None:
        """Not even acknowledgements get from one host to another: what is lost on that way is not lost for its size."""
        for (sender, receiver, _), kept in self._found.items():
            old = _latest(kept, "unacknowledged") if (sender, receiver) == (source, host) else None
            if old is not None and old.ended is None:
                kept[kept.index(old)] = old._replace(size=0)

    def notice(self, notice: HostNotice) -> None:
        """Take what the network said of a host."""
        address = notice.host if notice.port is None else str(Endpoint(notice.host, notice.port))
        by = notice.by if notice.by != notice.asker else None
        kind: UnreachedKind = notice.kind
        key = notice.asker, notice.host, notice.port
        alive = kind == "unresolved" and _is_alive(notice.heard_ns, notice.place)
        unreached = Unreached(
            "", "", kind, address, notice.times, notice.place, notice.last, None, alive, None, None, by, notice.mtu
        )
        self._add(key, unreached)

    def _heard_before(
        self, key: tuple[str, str, int | None], place: Place, heard_ns: int | None
    ) -> tuple[Place, int | None]:
        """Where the last attempt that failed had begun, and when the other host had been heard by then.

        Who is heard while it is back already was not there before: another attempt must have failed after that.
        """
        before = self._heard.pop(key, (place, None))
        self._heard[key] = place, heard_ns
        return before

    def _add(self, key: tuple[str, str, int | None], new: Unreached) -> None:
        kept = self._found.setdefault(key, [])
        # A segment that is sent again, and a request that is repeated, count from the first one on.
        before = self._counted.pop(new.place, 0)
        self._counted[new.place] = new.times
        old = _latest(kept, new.kind)
        if self._has_left is not None and new.kind in _OF_ATTEMPTS and self._has_left(*key[1:], new.last.time_ns):
            new = new._replace(elsewhere=True)
        is_over = old is None or old.ended is not None or old.elsewhere != new.elsewhere
        if old is None or is_over or new.place.time_ns - old.last.time_ns > _TOGETHER_NS:
            kept.append(new)
            del kept[:-MAX_TIMES]
        else:
            times = old.times + new.times - before
            size = old.size if old.size == 0 else new.size
            # An attempt that was given up is reported late, after newer ones.
            joined = new._replace(times=times, place=min(old.place, new.place), last=max(old.last, new.last))
            joined = joined._replace(alive=old.alive or new.alive, heard=old.heard, size=size)
            kept[kept.index(old)] = joined
        if len(self._found) > _MAX_PAIRS:
            del self._found[next(iter(self._found))]
        if len(self._heard) > _MAX_PAIRS:
            del self._heard[next(iter(self._heard))]
        if len(self._counted) > _MAX_PAIRS:
            del self._counted[next(iter(self._counted))]

    def forget(self, before_ns: int) -> None:
        """Forget what was over before a time."""
        for key, kept in list(self._found.items()):
            self._found[key] = [one for one in kept if one.last.time_ns >= before_ns]
            if not self._found[key]:
                del self._found[key]

    def facts(self, server_at: Callable[[str, int | None], ServerName | None]) -> tuple[Unreached, ...]:
        """What is known between servers, in the order of time; `server_at` gives the one at a host and port."""
        before, self._named = self._named, {}
        for key, kept in self._found.items():
            sender, receiver = server_at(key[0], None), server_at(*key[1:])
            if sender is not None and receiver is not None and sender != receiver:
                known, named = (sender, receiver, *kept), before.get(key)
                if named is None or named[0] != known:
                    named = known, [Unreached(sender, receiver, *one[2:]) for one in kept]
                self._named[key] = named
        return tuple(sorted([one for _, signs in self._named.values() for one in signs], key=attrgetter("place")))


def _is_alive(heard_ns: int | None, since: Place) -> bool:
    """Whether a host that was heard at some time had sent that since it could not be reached."""
    return heard_ns is not None and heard_ns > since.time_ns + _ALIVE_NS


def _latest(kept: Sequence[Unreached], kind: UnreachedKind) -> Unreached | None:
    """The last sign of a kind; others may have come since."""
    return next((one for one in reversed(kept) if one.kind == kind), None)
