"""The time limits of a live `health`. They are needed before the capture starts, so this imports no analysis."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    import argparse

    from raft_dissect.cluster.state.health import HealthState

_MIN_SECONDS = 4.0
"""The minimum capture time: enough for several heartbeats, and for a connection attempt to each missing server."""
_MAX_SECONDS = 12.0
"""Covers two dqlite election timeouts, and enough heartbeats to recognize their pattern in TLS traffic."""
_DOUBT_SECONDS = 45.0
"""The maximum while writes look slow or fail. An idle LXD writes every 10 s, and four slow writes prove a fault."""
_PROBING_SECONDS = 11.5
"""With `--probe`, the watch ends this long after the start of the program, which must answer within 15 s."""
DRAIN_SECONDS = 1.0
"""The rest of the time for `--probe`. It serves either to resolve a doubt or to read late packets."""


class Limits(NamedTuple):
    """The durations of a watch in seconds, and the states that end it."""

    least: float
    most: float
    """It takes precedence over `least`."""
    in_doubt: float
    """Replaces `most` while the state is in doubt, or `needs_long_watch` applies."""
    states: tuple[HealthState, ...]
    """The health states that end the capture once `least` seconds have elapsed."""


def probing_seconds(begun: float) -> float:
    """Return the time that is left to watch. A host that is slow to start the program is also slow to end it."""
    passed = time.monotonic() - begun
    return max(_PROBING_SECONDS - passed - passed / 4, 0)


def limits_for(options: argparse.Namespace, begun: float, *, is_idle: bool) -> Limits:
    """`begun` is the start of the program in monotonic seconds. Setting up takes seconds on an overloaded host."""
    if is_idle:  # only the probes take time
        most = _PROBING_SECONDS if options.seconds or options.wait else probing_seconds(begun)
        return Limits(0, most, most, ("healthy", "degraded", "no_leader", "unknown"))
    if options.seconds:
        return Limits(options.seconds, options.seconds, options.seconds, ())
    if options.wait:
        least = min(_MIN_SECONDS, options.wait)
        most = max(begun + options.wait - time.monotonic(), least)
        return Limits(least, most, most, ("healthy",))
    if options.probe:
        most = probing_seconds(begun)
        return Limits(_MIN_SECONDS, most, most + DRAIN_SECONDS, ("healthy", "degraded", "no_leader"))
    in_doubt = _MAX_SECONDS if options.nagios else _DOUBT_SECONDS  # an agent kills a plugin that exceeds its timeout
    return Limits(_MIN_SECONDS, _MAX_SECONDS, in_doubt, ("healthy", "degraded", "no_leader"))
