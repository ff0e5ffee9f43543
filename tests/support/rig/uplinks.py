"""Hosts whose address is not on their network card, but on a device above it.

Run as a program, this module forwards a host's packets through UDP, as the daemon of a mesh VPN does.
"""

from __future__ import annotations

import os
import select
import socket
import struct
import sys
from contextlib import suppress
from fcntl import ioctl

CARD = "enp1s0"
"""The interface that is connected to the hub, if the address is on another."""
ON_LINK, OVERLAYS = ("bridge", "macvlan"), ("vxlan", "tun")
"""The kinds of upper devices. The hub is no part of an overlay, and cannot read or route its addresses."""
OVERLAY_BYTES = 50
_UNDERLAY, _VPN_PORT = "10.99.0", 41641
_TUNSETIFF, _TUN_WITHOUT_HEADER = 0x400454CA, 0x1001
_DESTINATION_ENDS = {4: 19, 6: 39}
"""By IP version, the offset of the last byte of the destination, which is the number of the host."""


def upper_device(kind: str, name: str, host: int, mac: str, guest: str) -> list[str]:
    """Return the `ip` commands that create a device on `CARD`. A bridge also has a port in the namespace `guest`."""
    underlay = f"address add {_UNDERLAY}.{host}/24 dev {CARD}"
    lines = {
        "bridge": [
            f"link add {name} address {mac} type bridge stp_state 0 forward_delay 0",
            f"link set {CARD} address {mac} master {name}",
            f"link add vethguest mtu 9000 master {name} up type veth peer name {name} mtu 9000 netns {guest}",
        ],
        "macvlan": [f"link add {name} address {mac} link {CARD} type macvlan mode bridge"],
        "vxlan": [underlay, f"link add {name} address {mac} type vxlan id 77 dstport 4789 group 239.77.0.1 dev {CARD}"],
        "tun": [underlay, f"tuntap add {name} mode tun"],
    }
    return [f"link set {CARD} up", *lines[kind]]


def _forward(name: str) -> None:
    device = os.open("/dev/net/tun", os.O_RDWR)
    ioctl(device, _TUNSETIFF, struct.pack("16sH22x", name.encode(), _TUN_WITHOUT_HEADER))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as peers:
        peers.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 22)
        peers.bind(("", _VPN_PORT))
        while True:
            for ready in select.select([device, peers], [], [])[0]:
                with suppress(OSError, LookupError):  # a link is down, or the frame is no IP packet
                    if ready is peers:
                        os.write(device, peers.recv(1 << 16)[::-1])
                    else:  # reversed, so that a capture of the card cannot read it
                        packet = os.read(device, 1 << 16)
                        host = packet[_DESTINATION_ENDS[packet[0] >> 4]]
                        peers.sendto(packet[::-1], (f"{_UNDERLAY}.{host}", _VPN_PORT))


if __name__ == "__main__":
    _forward(sys.argv[1])
