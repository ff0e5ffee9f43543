"""Whether ARP requests and IPv6 neighbour solicitations are answered, and whether the replies take effect."""

from __future__ import annotations

from raft_dissect.util.bounded import put

_MAX_PAIRS = 4096
_REPEATED_NS = range(500_000_000, 3_000_000_000)
"""The time until a request is repeated."""
_REACHABLE_NS = 15_000_000_000
"""Linux trusts a reply that it has accepted for at least this long."""


class NeighbourRequests:
    """The latest requests and replies, by the addresses of the requester and of the target."""

    def __init__(self) -> None:
        self._pending_ns: dict[tuple[str, str], tuple[int, int]] = {}
        """The first and the last request since the last reply."""
        self._replied_ns: dict[tuple[str, str], int] = {}
        self._late_ns: dict[tuple[str, str], int] = {}
        """The last reply that came only after a request was repeated."""
        self._ignored_ns: dict[tuple[str, str], tuple[int, int]] = {}
        """The first and the last reply of the latest series in which each was followed by another request."""

    def note_request(self, requester: str, target: str, time_ns: int) -> None:
        """Record a request."""
        key = requester, target
        put(self._pending_ns, key, (self._pending_ns.get(key, (time_ns, 0))[0], time_ns), _MAX_PAIRS)
        if key in self._replied_ns and time_ns - self._replied_ns[key] in _REPEATED_NS:
            replied_ns = self._replied_ns.pop(key)
            first_ns, last_ns = self._ignored_ns.get(key, (replied_ns, replied_ns))
            first_ns = first_ns if replied_ns - last_ns < _REACHABLE_NS else replied_ns
            put(self._ignored_ns, key, (first_ns, replied_ns), _MAX_PAIRS)

    def note_reply(self, requester: str, target: str, time_ns: int) -> None:
        """Record a reply from `target` to `requester`."""
        if self.is_unanswered(requester, target, 0):
            put(self._late_ns, (requester, target), time_ns, _MAX_PAIRS)
        self._pending_ns.pop((requester, target), None)
        put(self._replied_ns, (requester, target), time_ns, _MAX_PAIRS)

    def is_unanswered(self, requester: str, target: str, since_ns: int) -> bool:
        """Whether a host has repeated a request since `since_ns`, to which no reply was captured."""
        first_ns, last_ns = self._pending_ns.get((requester, target), (0, 0))
        return last_ns >= since_ns and last_ns - first_ns >= _REPEATED_NS.start

    def was_unanswered(self, requester: str, target: str, since_ns: int) -> bool:
        """Whether a host has had to repeat a request since `since_ns`, even if a reply came in the end."""
        return self.is_unanswered(requester, target, since_ns) or self._late_ns.get((requester, target), -1) >= since_ns

    def ignored_by(self, requester: str, since_ns: int, until_ns: int) -> list[str]:
        """Return the addresses that a host kept requesting during a period, although they replied."""
        return [
            target
            for (source, target), (first_ns, last_ns) in self._ignored_ns.items()
            if source == requester and first_ns < last_ns and first_ns <= until_ns and last_ns >= since_ns
        ]
