"""Keeps TLS record headers. Ciphertext is zeroed, because it does not compress and a key log could decrypt it."""

from __future__ import annotations

from raft_dissect.recorder.redaction.parts import Part
from raft_dissect.tls import records


def record(data: bytes, at: int) -> Part | None:
    """The `Parser` of a connection whose start was not seen."""
    header = data[at : at + records.HEADER]
    if len(header) < records.HEADER:
        return Part(header, None) if records.CHANGE_CIPHER_SPEC <= header[0] <= records.HEARTBEAT else None
    return Part(header, records.HEADER + (header[3] << 8 | header[4])) if records.is_record(header) else None


def handshake_record(data: bytes, at: int) -> Part | None:
    """The `Parser` of a new connection. It also keeps certificates and alerts, which show why a handshake failed."""
    part = record(data, at)
    if part is None or part.size is None:
        return part
    if data[at] == records.APPLICATION_DATA:
        return part._replace(then=record)
    kept = data[at : at + part.size]
    return Part(kept, part.size if len(kept) == part.size else None)
