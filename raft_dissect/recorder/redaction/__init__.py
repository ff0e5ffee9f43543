"""Removes database pages and SQL values from packets as they arrive, in one pass and with bounded memory.

Like `anonymous`, it copies only the bytes that it understands, and all others become zero. Unlike it, it keeps
addresses and names. Lengths do not change, so the diagnosis is that of the original packets.
"""

from raft_dissect.recorder.redaction.packets import Redactor

__all__ = ["Redactor"]
