"""The TTL of packets, which shows whether a reset has travelled as far as the other packets from its source address."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.util.bounded import put

if TYPE_CHECKING:
    from collections.abc import Iterable


INITIAL_TTLS = (64, 128, 255)
"""A packet that still has one of these passed no router, so its source MAC address is its sender's."""
_MAX_SOURCES = 4096
_MAX_DELIVERIES = 8


class Delivery(NamedTuple):
    """How a packet reached the capture point."""

    ttl: int
    """The TTL, or the hop limit of IPv6."""
    mac: bytes
    """The MAC address of the last hop; empty if the capture does not show it."""

    @property
    def hops(self) -> int:
        """The number of routers that the packet has passed."""
        return min(initial for initial in INITIAL_TTLS if initial >= self.ttl) - self.ttl


class Deliveries:
    """The ways in which the resets from each port, and some other packets from each host, arrived."""

    def __init__(self) -> None:
        self._resets: dict[tuple[str, int], tuple[Delivery, ...]] = {}
        self._others: dict[str, tuple[Delivery, ...]] = {}

    def note(self, host: str, delivery: Delivery) -> None:
        """Record a packet other than a reset."""
        _add(self._others, host, delivery)

    def note_reset(self, host: str, port: int, delivery: Delivery) -> None:
        """Record a reset. A firewall may forge those of one port, while the host itself resets other connections."""
        _add(self._resets, (host, port), delivery)

    def has_foreign_resets(self, host: str, port: int) -> bool:
        """Whether another machine sent all resets from an address. Parallel paths can differ by a few hops."""
        pairs = [(reset, own) for reset in self._resets.get((host, port), ()) for own in self._others.get(host, ())]
        return bool(pairs) and all(2 * abs(reset.ttl - own.ttl) > own.hops for reset, own in pairs)

    def may_have_gateway_resets(self, host: str, port: int, peers: Iterable[str]) -> bool:
        """Whether the resets from an address passed no router, although they came from the router to some peers.

        That is no proof: a cloud's router decrements the TTL only for distant networks.
        """
        resets = self._resets.get((host, port), ())
        routers = {own.mac for peer in peers for own in self._others.get(peer, ()) if own.mac and own.hops}
        is_from_router = all(reset.mac in routers and not reset.hops for reset in resets)
        return bool(resets) and is_from_router and {*resets}.isdisjoint(self._others.get(host, ()))


def _add[K](known: dict[K, tuple[Delivery, ...]], key: K, delivery: Delivery) -> None:
    earlier = known.get(key, ())
    if delivery not in earlier:
        put(known, key, (*earlier[1 - _MAX_DELIVERIES :], delivery), _MAX_SOURCES)
