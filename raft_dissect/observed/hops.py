"""The TTL of packets, which shows whether a reset has travelled as far as the other packets from its source address."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.util.bounded import put

if TYPE_CHECKING:
    from collections.abc import Iterable

_INITIAL_TTLS = (64, 128, 255)
_MAX_HOSTS = 4096
_MAX_ARRIVALS = 8


class Arrival(NamedTuple):
    """How a packet reached the capture point."""

    ttl: int
    """The TTL, or the hop limit of IPv6."""
    mac: bytes
    """The MAC address of the last hop; empty if the capture does not show it."""

    @property
    def hops(self) -> int:
        """The number of routers that the packet has passed."""
        return min(initial for initial in _INITIAL_TTLS if initial >= self.ttl) - self.ttl


class Arrivals:
    """The ways in which the resets, and some other packets, of each source address arrived."""

    def __init__(self) -> None:
        self._resets: dict[str, tuple[Arrival, ...]] = {}
        self._others: dict[str, tuple[Arrival, ...]] = {}

    def note(self, host: str, arrival: Arrival, *, is_reset: bool) -> None:
        """Record a packet from a host."""
        known = self._resets if is_reset else self._others
        earlier = known.get(host, ())
        if arrival not in earlier:
            put(known, host, (*earlier[1 - _MAX_ARRIVALS :], arrival), _MAX_HOSTS)

    def has_foreign_resets(self, host: str) -> bool:
        """Whether another machine sent all resets from an address. Parallel paths can differ by a few hops."""
        pairs = [(reset, own) for reset in self._resets.get(host, ()) for own in self._others.get(host, ())]
        return bool(pairs) and all(2 * abs(reset.ttl - own.ttl) > own.hops for reset, own in pairs)

    def may_have_gateway_resets(self, host: str, peers: Iterable[str]) -> bool:
        """Whether the resets from an address passed no router, although they came from the router to some peers.

        That is no proof: a cloud's router decrements the TTL only for distant networks.
        """
        resets = self._resets.get(host, ())
        routers = {own.mac for peer in peers for own in self._others.get(peer, ()) if own.mac and own.hops}
        is_from_router = all(reset.mac in routers and not reset.hops for reset in resets)
        return bool(resets) and is_from_router and {*resets}.isdisjoint(self._others.get(host, ()))
