"""IP fragments of a Raft stream."""

from __future__ import annotations

from typing import Any

from scapy.layers import inet, inet6
from scapy.layers.inet import IP
from scapy.layers.inet6 import IPv6, IPv6ExtHdrFragment
from scapy.layers.l2 import Ether

from tests.support.build import golden_streams
from tests.support.build.golden_streams import GoldenStream
from tests.support.build.packets import Address, Connection

FOUR = Connection()
SIX = Connection(Address("fd77:77::1", 40000), Address("fd77:77::2", 9001))
LINK: dict[str, Any] = {"src": "02:00:00:00:00:01", "dst": "02:00:00:00:00:02"}  # without them Scapy asks the network
STREAM = GoldenStream(golden_streams.HANDSHAKES[0], [v for v in golden_streams.USUAL if v.name.endswith("c-0.18.0")])
"""Some 7 KiB in five segments."""
fragment: Any = inet.fragment  # Scapy gives them no types
fragment6: Any = inet6.fragment6


def cut(frame: bytes, number: int, size: int) -> list[bytes]:
    """Fragment a packet as a router would. `number` is the identification, and `size` is in bytes."""
    packet = Ether(frame)
    if IP in packet:
        packet[IP].id = number
        del packet[IP].chksum
        return [bytes(piece) for piece in fragment(packet, fragsize=size)]
    whole = packet[IPv6]
    payload = whole.payload
    whole.remove_payload()
    del whole.plen, whole.nh
    tagged = Ether(**LINK) / whole / IPv6ExtHdrFragment(id=number, nh=6) / payload
    return [bytes(Ether(**LINK) / piece[IPv6]) for piece in fragment6(tagged, size + 56)]
