"""What packets are wrapped in that the stream engine does not know and tshark does."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING

from raft_dissect.streams.segments import decode_segment

if TYPE_CHECKING:
    from collections.abc import Iterable

    from raft_dissect.values.batches import PacketBlock

FEW = 50
"""Packets that tell whether a whole capture is wrapped."""
_WRAPPERS = {
    "ethertype 0x88be": "ERSPAN",
    "ethertype 0x22eb": "ERSPAN",
    "GTP": "GTP",
    "TZSP": "TZSP",
    "link type 9": "PPP",
    "link type 239": "NFLOG",
    "link type 258": "PKTAP",
}
"""By why the engine passes them over. Of link types tshark knows many more."""


def wrappers(reasons: Iterable[str]) -> tuple[str, ...]:
    """The names of those among the reasons for which packets were passed over."""
    found = (_WRAPPERS.get(reason, reason if reason.startswith("link type ") else None) for reason in reasons)
    return tuple(dict.fromkeys(name for name in found if name is not None))


def is_wrapped(block: PacketBlock) -> bool:
    """Whether the first packets of a block are in something that only tshark knows."""
    found = (decode_segment(packet) for packet in islice(block, FEW))
    return bool(wrappers(reason for reason in found if isinstance(reason, str)))
