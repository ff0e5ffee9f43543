"""Makes Scapy's capture writers store a session's messages as whole frames.

A writer stores `bytes(packet)`, and offers a layer no hook. Both `bytes()` and iteration must yield the message alone,
as for any other layer, so `write` is wrapped instead. All other packets pass unchanged.
"""

from __future__ import annotations

from functools import wraps
from typing import TYPE_CHECKING, Any

from scapy.supersocket import IterSocket
from scapy.utils import GenericRawPcapWriter

from raft_dissect.layers.base import Raft

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from scapy.packet import Packet


def extend_writers() -> None:
    """Wrap the method behind `wrpcap`, `wrpcapng`, `PcapWriter` and `wireshark`."""
    original = GenericRawPcapWriter.write

    @wraps(original)
    def write(self: GenericRawPcapWriter, pkt: Any) -> None:
        packets: Any = pkt if isinstance(pkt, bytes) else _framed(IterSocket(pkt).iter)
        original(self, packets)

    GenericRawPcapWriter.write = write  # type: ignore[method-assign]  # see the module's docstring


def _framed(packets: Iterable[Packet]) -> Iterator[Packet]:
    for packet in packets:
        if isinstance(packet, Raft) and (envelope := packet.outermost_envelope()) is not None:
            yield from envelope.frames(packet)
        else:
            yield packet
