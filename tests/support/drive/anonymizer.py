"""Runs the anonymizer on packets or blocks in memory."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from raft_dissect.anonymous import Anonymizer
from raft_dissect.values.batches import PacketBlock
from tests.support.seeding import seed_randomness

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.values import Packet


def anonymized(items: Sequence[Packet | PacketBlock], runs: int = 1) -> list[Packet]:
    """The result of the last of some runs, whose keys are fixed but differ from each other."""
    with pytest.MonkeyPatch.context() as patch:
        seed_randomness(patch)
        for _ in range(runs):
            anonymizer = Anonymizer()
            for item in items:
                anonymizer.scan(item)
            anonymizer.finish()
            rewritten = anonymizer.rewritten(items)
            packets = [packet for item in rewritten for packet in (item if isinstance(item, PacketBlock) else [item])]
        return packets
