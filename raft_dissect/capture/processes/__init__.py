"""Live capture of encrypted clusters: reads the plaintext that passes through the servers' UNIX sockets."""

from raft_dissect.capture.processes.live import ProcessCapture, open_processes

__all__ = ["ProcessCapture", "open_processes"]
