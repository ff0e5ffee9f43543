"""The history of IP-to-MAC address mappings."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.util.bounded import put, trim

if TYPE_CHECKING:
    from raft_dissect.values.messages import Place

_MAX_HOSTS = 4096
_MAX_CLAIMS = 64


class Claim(NamedTuple):
    """A packet that maps an IP address to a new MAC address."""

    place: Place
    mac: str
    is_unsolicited: bool
    """Whether the packet was a request or an announcement rather than a reply.

    Replies are weaker evidence, because a host may reply from each of its interfaces.
    """
    is_reply: bool = False
    """Whether the packet was a reply. If it was neither that nor unsolicited, it was merely sent to that address."""


class HardwareAddresses:
    """The latest claims for each IP address; the addresses that changed least recently are dropped."""

    def __init__(self) -> None:
        self.claims: dict[str, list[Claim]] = {}
        self.confirmed_ns: dict[str, int] = {}
        """When a host last showed by a SYN, ARP or neighbour discovery that it has each address."""
        self.disowned_ns: dict[str, int] = {}
        """When the last holder of each address sent a neighbour request for it, and so no longer had it."""

    def note_unanswered(self, requester: str, target: str, time_ns: int) -> None:
        """Record a neighbour request that went unanswered."""
        if requester in self.claims and self.mac_of(requester) == self.mac_of(target):
            put(self.disowned_ns, target, time_ns, _MAX_HOSTS)

    def note_sent(self, mac: str, target: str) -> None:
        """Record a frame from a MAC address for an IP address. A host sends no frames for its own addresses.

        If the only claim is that frames for the address went to this MAC address, it was merely their next hop.
        """
        known = self.claims.get(target, ())
        if len(known) == 1 and known[0].mac == mac and not known[0].is_unsolicited:
            del self.claims[target]

    def confirm(self, host: str, time_ns: int) -> None:
        """Record a packet that only the holder of an address can send."""
        put(self.confirmed_ns, host, time_ns, _MAX_HOSTS)

    def mac_of(self, host: str) -> str | None:
        """Return the MAC address of the latest claim for an IP address."""
        known = self.claims.get(host)
        return known[-1].mac if known else None

    def siblings(self, host: str) -> list[str]:
        """Return the other addresses with the MAC address that a host on the local link has announced."""
        own = self.claims.get(host)
        if not own or not own[-1].is_unsolicited:  # all hosts behind a router have its MAC address
            return []
        return [other for other, claims in self.claims.items() if other != host and claims[-1].mac == own[-1].mac]

    def note(self, host: str, claim: Claim) -> bool:
        """Record a claim, and return whether the MAC address changed."""
        known = self.claims.get(host, [])
        is_same = bool(known) and known[-1].mac == claim.mac
        if is_same and (known[-1].is_unsolicited or not claim.is_unsolicited):
            return False
        self.claims.pop(host, None)
        self.claims[host] = [*known[1 - _MAX_CLAIMS :], claim]
        trim(self.claims, _MAX_HOSTS)
        return bool(known) and not is_same
