"""Counters of the stream engine."""

from __future__ import annotations

from collections import Counter

from raft_dissect.util.reprs import brief


class Statistics:
    """Counts of what an engine has processed, which show how much of the traffic was understood."""

    __slots__ = (
        "bytes",
        "cut_packets",
        "first_ns",
        "gaps",
        "last_ns",
        "malformed",
        "packets",
        "raft_ports",
        "skipped",
        "streams",
        "tls_ports",
        "unfinished",
    )

    def __init__(self) -> None:
        self.packets = 0
        self.bytes = 0
        """Captured bytes."""
        self.cut_packets = 0
        """Packets truncated by the snaplen."""
        self.first_ns: int | None = None
        self.last_ns: int | None = None
        self.gaps = 0
        self.malformed = 0
        self.unfinished = 0
        self.skipped: Counter[str] = Counter()
        """Packets that are not TCP or could not be parsed, by reason."""
        self.streams: Counter[str] = Counter()
        """Connections with payload, by protocol: raft, dqlite_client, http, tls, unknown."""
        self.tls_ports: Counter[int] = Counter()
        """TLS connections by destination port."""
        self.raft_ports: set[int] = set()
        """The destination ports of Raft connections."""

    def __repr__(self) -> str:
        return brief(self, "packets", "bytes", "gaps", "malformed")

    def reset(self) -> None:
        """Reset all counters."""
        self.packets = self.bytes = self.cut_packets = self.gaps = self.malformed = self.unfinished = 0
        self.first_ns = self.last_ns = None
        for counted in (self.skipped, self.streams, self.tls_ports, self.raft_ports):
            counted.clear()

    # Released name.
    begin_anew = reset
