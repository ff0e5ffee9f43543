"""Estimates a cluster's election timeout from its heartbeats and from how long its servers waited for a leader.

No message carries the timeout, and only this module estimates it. The report uses the most likely value. The audit
rules use the upper bound, so that a wrong estimate cannot produce a false positive.
"""

from __future__ import annotations

from bisect import bisect_left
from heapq import nlargest
from operator import attrgetter
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Sequence

    from raft_dissect.cluster.replication.progress import Progress
    from raft_dissect.cluster.servers.registry import Server

C_RAFT, DQLITE = 1.0, 3.0
"""The default election timeouts in seconds. cowsql has the same default as dqlite."""
_DEFAULTS = {0.1: C_RAFT, 0.5: DQLITE}
"""The default election timeout for each default heartbeat interval."""

MAX_HEARTBEATS = 10
"""Maximum number of heartbeat intervals per election timeout.

C-Raft's defaults have this ratio, as does every timeout that dqlite derives from a network latency. With dqlite's
defaults, the ratio is 6.
"""
_FEWEST_HEARTBEATS = 2
"""Minimum heartbeat intervals per election timeout: a healthy leader can pause for this long."""
_JITTER = 1.15
"""The factor by which a measured interval may differ from the timer's setting."""
_EARLY = 1.06
"""The factor by which a measured interval may fall short of the setting. It is small: timers never fire early."""
_MIN_HEARTBEATS = 5
_IDLE_SHARE = 0.7
"""If heartbeats make up at least this fraction of all requests, most of them are exactly one interval apart."""
_MIN_WAITS = 3
"""Minimum number of observed waits needed to override the estimate from heartbeats.

A single wait can be distorted by a hung server or by packet loss.
"""
_MAX_PAIRS = 4
"""Maximum leader-follower pairs to examine. There can be thousands, and `live` polls ten times a second."""
_STEPS = tuple(0.005 * 1.04**step for step in range(210))
"""Resolution of the intervals between requests, in seconds. Requests less than 5 ms apart were sent in one burst."""
_STEPS_NS = tuple(step * 1e9 for step in _STEPS)


class ElectionTimeout(NamedTuple):
    """An estimate in seconds. A server starts an election after a random time between one and two timeouts."""

    seconds: float
    """The most likely value."""
    at_least: float = 0.0
    at_most: float | None = None
    """None if the capture shows neither heartbeats nor elections."""


DQLITE_DEFAULT = ElectionTimeout(DQLITE, DQLITE, DQLITE)
"""The timeout of a server that is known to use dqlite's defaults."""


class Pace(NamedTuple):
    """Bounds of a leader's heartbeat interval in seconds, derived from the intervals between its requests."""

    at_least: float
    at_most: float | None
    """None if the leader is too busy to send heartbeats."""
    is_regular: bool = False
    """Whether many intervals equal `at_most`, which indicates that a timer produced them."""


def from_heartbeat(seconds: float) -> ElectionTimeout:
    """Estimate the election timeout from a measured heartbeat interval alone: 0.1 s gives 1 s, and 0.5 s gives 3 s."""
    return election_timeout(Pace(seconds, seconds, is_regular=True))


def election_timeout(pace: Pace | None, waits: Sequence[float] = (), *, is_dqlite: bool = False) -> ElectionTimeout:
    """Estimate the election timeout from all evidence.

    `waits` holds the times in seconds that servers waited before requesting votes, in ascending order. `is_dqlite`
    selects the default to use when the evidence fits both dqlite and C-Raft.
    """
    pace = pace or Pace(0.0, None)
    waits = waits[bisect_left(waits, _FEWEST_HEARTBEATS * _STEPS[0]) :]  # a queue releases old messages in one burst
    at_least = _FEWEST_HEARTBEATS * pace.at_least
    at_most = None if pace.at_most is None else MAX_HEARTBEATS * pace.at_most
    candidates = _candidates(pace, is_dqlite)
    seconds = candidates[0]
    if waits and at_most is None:
        at_most = max(waits[len(waits) // 2], MAX_HEARTBEATS * pace.at_least)
    timed = waits[bisect_left(waits, at_least) :]  # shorter waits cannot have come from the election timer
    if len(timed) >= (1 if pace.at_most is None else _MIN_WAITS):
        wait = timed[(len(timed) - 1) // 2]
        fitting = (timeout for timeout in candidates if timeout <= wait <= 2 * _JITTER * timeout)
        # A wait can be arbitrarily long, if the server hung or its request was delayed.
        longest = max(candidates) if len(timed) >= _MIN_WAITS else seconds
        seconds = next(fitting, min(longest, wait / 1.5))
    # Load hides the heartbeat interval. A wait lasts one to two timeouts, so long waits correct a low estimate.
    if pace.at_most is not None and len(timed) >= _MIN_WAITS:
        bound = min(timed[0], MAX_HEARTBEATS * pace.at_most)
        seconds = bound if _JITTER * seconds < timed[-1] / 2 <= bound else seconds
    return ElectionTimeout(seconds, min(at_least, seconds), None if at_most is None else max(at_most, seconds))


def runs_dqlite(servers: Iterable[Server], families: Collection[str]) -> bool:
    """Whether the servers run dqlite or cowsql rather than plain C-Raft.

    The decision is based on the handshakes or, failing that, on the wire format.
    """
    handshakes = {server.handshake for server in servers} - {None}
    return "dqlite" in handshakes if handshakes else "cowsql" in families


def _candidates(pace: Pace, is_dqlite: bool) -> list[float]:
    """Return the timeouts that are consistent with a leader's heartbeat interval, the most likely first."""
    longest = float("inf") if pace.at_most is None else pace.at_most
    defaults = sorted(_DEFAULTS.items(), reverse=is_dqlite)
    fitting = [timeout for heartbeat, timeout in defaults if pace.at_least / _JITTER <= heartbeat <= longest * _EARLY]
    if fitting:
        return fitting
    if pace.is_regular:
        return [MAX_HEARTBEATS * longest]
    if pace.at_least > max(_DEFAULTS):
        return [MAX_HEARTBEATS * pace.at_least]
    return [timeout for _, timeout in defaults]


def pace_of(progresses: Iterable[Progress]) -> Pace | None:
    """Derive bounds on the heartbeat interval from all leaders' requests; None if there are too few requests."""
    pairs = nlargest(_MAX_PAIRS, progresses, key=attrgetter("heartbeats", "requests"))
    paces = [pace for pair in pairs if (pace := _pace(pair)) is not None]
    return max(paces, key=lambda pace: (pace.is_regular, pace.at_most is not None), default=None)


def _heartbeats(progress: Progress, in_bursts: int) -> int:
    """Count the empty requests that the heartbeat timer caused.

    A follower that comes back receives a burst of queued heartbeats. These are counted only up to the number of
    heartbeats that every follower received.
    """
    to_each = [follower.heartbeats for follower in progress.log.followers]
    return max(progress.heartbeats - in_bursts, min(to_each) if len(to_each) > 1 else 0)


def _pace(progress: Progress) -> Pace | None:
    """Derive bounds on the heartbeat interval from the requests to one follower.

    Once per interval, a leader checks whether it has been idle for a full interval. Consecutive requests are therefore
    at most two intervals apart, and each heartbeat follows a pause of at least one interval. Percentiles are used
    instead of the minimum and maximum, because leaders can stall. The longest interval never counts.
    """
    counts = progress.intervals.cumulated(_STEPS_NS).counts
    total = counts[-1]
    if total - counts[0] < _MIN_HEARTBEATS:
        return None

    def step_of_longest(number: float) -> int:
        """Return the index in `_STEPS` of the interval that has rank `number`, counting from the longest."""
        return bisect_left(counts, total - int(number))

    at_least = _STEPS[step_of_longest(max(0.1 * (total - counts[0]), 1))] / 2 / _JITTER
    heartbeats = min(_heartbeats(progress, counts[0]), total - counts[bisect_left(_STEPS, at_least)])
    if heartbeats < _MIN_HEARTBEATS:
        return Pace(at_least, None)
    step = step_of_longest(0.75 * heartbeats)
    equal = counts[min(step + 1, len(counts) - 1)] - counts[max(step - 2, 0)]
    is_regular = equal >= max(_MIN_HEARTBEATS, heartbeats / 2)
    is_exact = is_regular and heartbeats >= _IDLE_SHARE * total
    return Pace(_STEPS[step] if is_exact else at_least, _STEPS[step], is_regular)
