"""Finds the network cards below a virtual device. A bridge with guests, or a tunnel, has a carrier without any card."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.capture.interfaces.netlink import Link

_LOOPBACK, _LOWER_UP = 0x8, 0x10000
"""IFF_ bits. The second means that the link has a carrier."""
_ON_PARENT = frozenset({"vlan", "macvlan", "macvtap", "ipvlan", "macsec"})
_TUNNELS = frozenset({"tun", "wireguard", "vxlan", "geneve", "gre", "gretap", "ipip", "sit", "xfrm", "openvswitch"})
"""Their packets may leave through any card."""
_INTERNAL = _TUNNELS | {"bridge", "dummy", "ifb"}
_OF_GUESTS = frozenset({"veth", "tun", "netkit"})


def cards(device: Link, links: Sequence[Link]) -> set[Link]:
    """Return the cards through which a device's packets may leave the host; the device itself if none is known.

    A bond counts as one card, because it survives the failure of a port.
    """
    outward = [link for link in links if not _is_guest(link, device)]
    if device.kind in _ON_PARENT:
        lower = [link for link in links if link.ifindex == device.parent]
    elif device.kind == "bridge":
        lower = [link for link in outward if link.master == device.ifindex]
    elif device.kind in _TUNNELS:
        lower = [link for link in outward if link.is_up and not link.flags & _LOOPBACK and link.kind not in _INTERNAL]
    else:
        return {device}
    others = [link for link in links if link != device]
    return {card for link in lower for card in cards(link, others)} or {device}


def has_carrier(device: Link, links: Sequence[Link]) -> bool:
    """Whether a device has a carrier, and so does one of its cards."""
    return bool(device.flags & _LOWER_UP) and any(card.flags & _LOWER_UP for card in cards(device, links))


def _is_guest(link: Link, device: Link) -> bool:
    """Whether a link leads to a container or a virtual machine. In a container, the uplink is an older veth."""
    return link.kind in _OF_GUESTS and link.ifindex > device.ifindex
