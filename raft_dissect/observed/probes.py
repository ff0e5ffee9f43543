"""The probes of `health` in a capture, and whether their targets responded.

A capture sees a packet before the firewall does, so it can show a response that the probe's socket never received.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.util.bounded import get_or_create
from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    from collections.abc import Container

    from raft_dissect.values import Endpoint

_OVERDUE_NS = 3 * SECOND_NS
"""A younger probe has not timed out."""
_MAX_PER_PAIR = 32
"""Enough for the last rounds, even if all members share one host."""


class CapturedProbe(NamedTuple):
    """One connection of a probe."""

    source_port: int
    port: int
    time_ns: int
    answered_ns: int | None = None
    """When the target first sent a reset, or the start of its data."""
    is_ignored: bool = False
    """Whether it was still retransmitting that data a second later."""
    has_data: bool = False


class CapturedProbes:
    """The latest probes between each pair of hosts, oldest first.

    Invariant: the last unanswered probe of a port stays, so that a missing one is known to have sent no SYN.
    """

    def __init__(self) -> None:
        self._probes: dict[tuple[str, str], list[CapturedProbe]] = {}

    def note_opened(self, source: Endpoint, target: Endpoint, time_ns: int) -> None:
        """Record a probe's SYN, or its full-sized segment if the capture lacks the SYN."""
        probes = get_or_create(self._probes, (source.host, target.host), list)
        if len(probes) >= _MAX_PER_PAIR:
            kept = {probe.port: probe for probe in probes[: _MAX_PER_PAIR // 2] if probe.answered_ns is None}
            probes.remove(next((probe for probe in probes if kept.get(probe.port) != probe), probes[0]))
        probes.append(CapturedProbe(source.port, target.port, time_ns))

    def note_sent(self, sender: Endpoint, receiver: Endpoint, time_ns: int, *, is_data: bool) -> None:
        """Record a reset, or the first segment with data, which may be a response to a probe."""
        probes = self._probes.get((receiver.host, sender.host), [])
        for index, probe in enumerate(probes):
            if probe[:2] == (receiver.port, sender.port):
                first_ns = probe.answered_ns or time_ns
                is_ignored = probe.is_ignored or (is_data and time_ns - first_ns >= SECOND_NS)
                has_data = probe.has_data or is_data
                probes[index] = probe._replace(answered_ns=first_ns, is_ignored=is_ignored, has_data=has_data)

    def besides(self, sources: Container[str]) -> CapturedProbes:
        """Return a read-only view without the probes that some hosts have sent."""
        others = CapturedProbes()
        others._probes = {hosts: probes for hosts, probes in self._probes.items() if hosts[0] not in sources}
        return others

    def latest(self, source: str, target: str) -> CapturedProbe | None:
        """Return the last probe from one host to another."""
        return next(reversed(self._probes.get((source, target), ())), None)

    def answered(self, targets: Container[str], port: int | None, reported_ns: int) -> CapturedProbe | None:
        """Return the last probe of a server that may have timed out by `reported_ns`, if it was answered in time."""
        last = self.last_until(targets, port, reported_ns - _OVERDUE_NS)
        return last if last and last.answered_ns and last.answered_ns - last.time_ns <= _OVERDUE_NS else None

    def has_unanswered(self, targets: Container[str], port: int | None, first_ns: int, last_ns: int) -> bool:
        """Whether a probe of a server that began in a period was refused, or got no answer."""
        probes = (probe for (_, host), kept in self._probes.items() if host in targets for probe in kept)
        unanswered = (probe for probe in probes if probe.port == port and probe.answered_ns is None)
        return any(first_ns <= probe.time_ns <= last_ns for probe in unanswered)

    def last_until(self, targets: Container[str], port: int | None, time_ns: int) -> CapturedProbe | None:
        """Return the last probe of a server that had begun by a time."""
        probes = (probe for (_, host), kept in self._probes.items() if host in targets for probe in kept)
        begun = (probe for probe in probes if probe.port == port and probe.time_ns <= time_ns)
        return max(begun, key=lambda probe: probe.time_ns, default=None)
