"""The probes of `health` in a capture, and whether their targets responded.

A capture sees a packet before the firewall does, so it can show a response that the probe's socket never received.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect.util.bounded import get_or_create, put_last
from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    from collections.abc import Container

    from raft_dissect.values import Endpoint

Response = Literal["data", "reset"]
_PROMPT_NS = 3 * SECOND_NS
"""A probe waits a second longer than this, so its socket gets such a response unless the host drops it."""
_MAX_PER_PAIR = 32
"""Enough for the last rounds, even if all members share one host."""


class CapturedProbe(NamedTuple):
    """One connection of a probe."""

    source_port: int
    port: int
    time_ns: int
    response: Response | None = None
    """What the target sent first, if it did so in time."""


class CapturedProbes:
    """The latest probes between each pair of hosts, oldest first."""

    def __init__(self) -> None:
        self._probes: dict[tuple[str, str], list[CapturedProbe]] = {}

    def note_opened(self, source: Endpoint, target: Endpoint, time_ns: int) -> None:
        """Record a probe's SYN."""
        probes = get_or_create(self._probes, (source.host, target.host), list)
        put_last(probes, CapturedProbe(source.port, target.port, time_ns), _MAX_PER_PAIR)

    def note_sent(self, sender: Endpoint, receiver: Endpoint, sent: Response, time_ns: int) -> bool:
        """Record data or a reset. Return whether that is a response to a probe."""
        probes = self._probes.get((receiver.host, sender.host), [])
        own = [(index, probe) for index, probe in enumerate(probes) if probe[:2] == (receiver.port, sender.port)]
        for index, probe in own:
            if probe.response is None and time_ns - probe.time_ns <= _PROMPT_NS:
                probes[index] = probe._replace(response=sent)
        return bool(own)

    def latest(self, source: str, target: str) -> CapturedProbe | None:
        """Return the last probe from one host to another."""
        return next(reversed(self._probes.get((source, target), ())), None)

    def response(self, targets: Container[str], port: int | None, reported_ns: int) -> Response | None:
        """Return the response to the last probe of a server that may have timed out by `reported_ns`."""
        probes = (probe for (_, host), kept in self._probes.items() if host in targets for probe in kept)
        begun = [probe for probe in probes if probe.port == port and probe.time_ns <= reported_ns - _PROMPT_NS]
        return max(begun, key=lambda probe: probe.time_ns).response if begun else None
