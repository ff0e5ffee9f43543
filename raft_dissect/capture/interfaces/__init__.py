"""Live capture on Linux network interfaces."""

from raft_dissect.capture.capturing import SourceStatistics
from raft_dissect.capture.interfaces.live import LiveCapture, open_interfaces

__all__ = ["LiveCapture", "SourceStatistics", "open_interfaces"]
