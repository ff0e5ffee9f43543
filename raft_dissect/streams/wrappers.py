"""Detect encapsulations that tshark can unwrap and the stream engine cannot."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING

from raft_dissect.streams.segments import decode_segment

if TYPE_CHECKING:
    from collections.abc import Iterable

    from raft_dissect.values.batches import PacketBlock

SAMPLED_PACKETS = 50
"""Packets examined to decide whether a whole capture is encapsulated."""
_WRAPPERS = {
    "ethertype 0x88be": "ERSPAN",
    "ethertype 0x22eb": "ERSPAN",
    "GTP": "GTP",
    "TZSP": "TZSP",
    "link type 9": "PPP",
    "link type 239": "NFLOG",
    "link type 258": "PKTAP",
}
"""Encapsulation names by the engine's skip reason. tshark also knows many other link types."""


def wrappers(reasons: Iterable[str]) -> tuple[str, ...]:
    """Return the names of the encapsulations among the engine's skip reasons."""
    found = (_WRAPPERS.get(reason, reason if reason.startswith("link type ") else None) for reason in reasons)
    return tuple(dict.fromkeys(name for name in found if name is not None))


def is_wrapped(block: PacketBlock) -> bool:
    """Whether any of the first packets of a block has an encapsulation that needs tshark."""
    found = (decode_segment(packet) for packet in islice(block, SAMPLED_PACKETS))
    return bool(wrappers(reason for reason in found if isinstance(reason, str)))
