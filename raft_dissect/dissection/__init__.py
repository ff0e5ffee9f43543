"""From a capture to its messages: opens the source, decrypts it if possible, and runs the stream engine."""

from raft_dissect.dissection.pipeline import Dissection, messages
from raft_dissect.dissection.sources import PacketSource, Path, Source

__all__ = ["Dissection", "PacketSource", "Path", "Source", "messages"]
