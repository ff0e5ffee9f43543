"""The durations that depend on a cluster's Raft timers.

dqlite derives its timers from the network latency setting: heartbeats every 1.5 latencies, and an election timeout of
15. No duration here is shorter than with the default timers, because a busy host delays a fast cluster just as much.
"""

from functools import lru_cache
from typing import NamedTuple

from raft_dissect.cluster.leadership.timeouts import DQLITE, MAX_HEARTBEATS
from raft_dissect.util.units import SECOND_NS

_DEFAULT_HEARTBEAT_NS = SECOND_NS // 2
SLOWEST = 30.0
"""The election timeout in seconds with a network latency setting of 2 s. Assume it until heartbeats rule it out."""


class Timing(NamedTuple):
    """Durations in nanoseconds. The values for dqlite's default timers are given in parentheses."""

    heartbeat_ns: int
    """The heartbeat interval, which is shorter than the default in a fast cluster (0.5 s)."""
    pause_ns: int
    """A healthy leader is never silent for longer: its requests are at most two intervals apart (1.25 s)."""
    following_ns: int
    """A follower responds at least this often, and a request without a response for this long is unanswered (2 s)."""
    new_request_ns: int
    """A message to a server that has been silent for this long is a new request, not a late response (0.9 s)."""
    hung_ns: int
    """A process counts as hung after this much silence. Shorter stalls are common on an overloaded host (3 s)."""
    campaign_ns: int
    """A running voter without a leader requests votes at least this often (7 s)."""
    reconnect_ns: int
    """A server reconnects to a lost peer within this time. A follower does so only for an election (10 s)."""
    election_ns: int
    """A quorum elects a leader within this time, which allows for two rounds (13 s)."""


@lru_cache(maxsize=64)
def timing(election_timeout_seconds: float) -> Timing:
    """Return the durations for an election timeout, as `leadership/timeouts.py` estimates it from the heartbeats."""
    measured_ns = round(election_timeout_seconds * SECOND_NS / MAX_HEARTBEATS)
    heartbeat_ns = max(measured_ns, _DEFAULT_HEARTBEAT_NS)
    timeout_ns = round(max(election_timeout_seconds, DQLITE) * SECOND_NS)
    return Timing(
        heartbeat_ns=_DEFAULT_HEARTBEAT_NS if election_timeout_seconds == DQLITE else measured_ns,
        pause_ns=heartbeat_ns * 5 // 2,
        following_ns=2 * heartbeat_ns + SECOND_NS,
        new_request_ns=heartbeat_ns * 9 // 5,
        hung_ns=4 * heartbeat_ns + SECOND_NS,
        campaign_ns=2 * timeout_ns + SECOND_NS,
        reconnect_ns=2 * timeout_ns + 4 * SECOND_NS,
        election_ns=4 * timeout_ns + SECOND_NS,
    )
