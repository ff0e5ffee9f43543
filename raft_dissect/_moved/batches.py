"""The released name of `raft_dissect.values.batches`."""

from raft_dissect.values.batches import MessageBatch, PacketBlock, PacketColumns

__all__ = ["MessageBatch", "PacketBlock", "PacketColumns"]
