"""Detect the format of a capture from its first bytes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.capture.pcap import PcapReader
from raft_dissect.capture.pcap_records import MAGICS as PCAP_MAGICS
from raft_dissect.capture.pcapng import PcapngReader
from raft_dissect.capture.pcapng_blocks import MAGIC as PCAPNG_MAGIC

if TYPE_CHECKING:
    from raft_dissect.capture.records import RecordReader

HEAD_SIZE = 24
"""The number of bytes examined. No capture is shorter, so it is safe to wait for that many on a pipe."""

MAGIC_SIZE = 6
"""Bytes needed to recognize a capture or a compressed file."""


def reader_class(head: bytes) -> type[RecordReader] | None:
    if head[:4] in PCAP_MAGICS:
        return PcapReader
    if head[:4] == PCAPNG_MAGIC:
        return PcapngReader
    return None
