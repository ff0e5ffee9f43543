"""Removes database pages and SQL values from packets as they arrive, in one pass and with bounded memory.

Like the `anonymous` package, this package copies only the bytes that it understands, and zeroes all others. Unlike
`anonymous`, it keeps addresses and names. Lengths do not change, so the diagnosis is the same as for the original
packets.
"""

from raft_dissect.recorder.redaction.packets import Redactor

__all__ = ["Redactor"]
