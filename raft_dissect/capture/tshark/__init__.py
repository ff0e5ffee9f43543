"""Run tshark as a helper process, for the packets that only Wireshark's dissectors can decode."""

from raft_dissect.capture.tshark.process import Answer, TsharkError, TsharkProcess

__all__ = ["Answer", "TsharkError", "TsharkProcess"]
