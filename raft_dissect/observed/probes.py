"""The probes of `health` in a capture, and whether their targets responded.

A capture sees a packet before the firewall does, so it can show a response that the probe's socket never received.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.util.bounded import get_or_create, put_last

if TYPE_CHECKING:
    from raft_dissect.values import Endpoint

_MAX_PER_PAIR = 32
"""Enough for the last rounds, even if all members share one host."""


class CapturedProbe(NamedTuple):
    """One connection of a probe."""

    source_port: int
    port: int
    time_ns: int
    is_answered: bool = False
    """Whether the target sent data or a reset."""


class CapturedProbes:
    """The latest probes between each pair of hosts, oldest first."""

    def __init__(self) -> None:
        self._probes: dict[tuple[str, str], list[CapturedProbe]] = {}

    def note_opened(self, source: Endpoint, target: Endpoint, time_ns: int) -> None:
        """Record a probe's SYN."""
        probes = get_or_create(self._probes, (source.host, target.host), list)
        put_last(probes, CapturedProbe(source.port, target.port, time_ns), _MAX_PER_PAIR)

    def note_sent(self, sender: Endpoint, receiver: Endpoint) -> bool:
        """Record data or a reset. Return whether that is a response to a probe."""
        probes = self._probes.get((receiver.host, sender.host), [])
        own = [index for index, probe in enumerate(probes) if probe[:2] == (receiver.port, sender.port)]
        for index in own:
            probes[index] = probes[index]._replace(is_answered=True)
        return bool(own)

    def latest(self, source: str, target: str) -> CapturedProbe | None:
        """Return the last probe from one host to another."""
        return next(reversed(self._probes.get((source, target), ())), None)

    def was_answered(self, target: str, port: int, until_ns: int) -> bool:
        """Whether the last probe of a port that began no later than `until_ns` got a response."""
        probes = (probe for (_, host), kept in self._probes.items() if host == target for probe in kept)
        begun = [(probe.time_ns, probe.is_answered) for probe in probes if probe.port == port]
        return max((found for found in begun if found[0] <= until_ns), default=(0, False))[1]
