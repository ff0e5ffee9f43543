"""Whether ARP requests and IPv6 neighbour solicitations are answered, and whether the replies take effect."""

from __future__ import annotations

from raft_dissect.util.bounded import put

_MAX_PAIRS = 4096
_REPEATED_NS = range(500_000_000, 3_000_000_000)
"""The time until a request is repeated. A reply that the requester has accepted lasts for 15 s or more."""


class NeighbourRequests:
    """The latest requests and replies, by the addresses of the requester and of the target."""

    def __init__(self) -> None:
        self._pending_ns: dict[tuple[str, str], tuple[int, int]] = {}
        """The first and the last request since the last reply."""
        self._replied_ns: dict[tuple[str, str], int] = {}
        self._ignored_ns: dict[tuple[str, str], tuple[int, int]] = {}
        """The last two replies after which the request was repeated."""

    def note_request(self, requester: str, target: str, time_ns: int) -> None:
        """Record a request."""
        key = requester, target
        put(self._pending_ns, key, (self._pending_ns.get(key, (time_ns, 0))[0], time_ns), _MAX_PAIRS)
        if key in self._replied_ns and time_ns - self._replied_ns[key] in _REPEATED_NS:
            previous_ns = self._ignored_ns.get(key, (0, 0))[1]
            put(self._ignored_ns, key, (previous_ns, self._replied_ns.pop(key)), _MAX_PAIRS)

    def note_reply(self, requester: str, target: str, time_ns: int) -> None:
        """Record a reply from `target` to `requester`."""
        self._pending_ns.pop((requester, target), None)
        put(self._replied_ns, (requester, target), time_ns, _MAX_PAIRS)

    def is_unanswered(self, requester: str, target: str, since_ns: int) -> bool:
        """Whether a host has repeated a request since `since_ns`, to which no reply was captured."""
        first_ns, last_ns = self._pending_ns.get((requester, target), (0, 0))
        return last_ns >= since_ns and last_ns - first_ns >= _REPEATED_NS.start

    def ignored_by(self, requester: str, since_ns: int) -> list[str]:
        """Return the addresses that a host kept requesting since `since_ns`, although they replied."""
        pairs = (pair for pair, (earlier_ns, _) in self._ignored_ns.items() if earlier_ns >= max(since_ns, 1))
        return [target for source, target in pairs if source == requester]
