"""Estimate the leaders, heartbeat interval, bursts and silences of one cluster from its encrypted links."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from itertools import accumulate, chain, pairwise
from typing import TYPE_CHECKING

from raft_dissect.observed.activity import PAUSE_NS, Timeline
from raft_dissect.tls.estimates.facts import (
    SealedBurst,
    SealedConnection,
    SealedFacts,
    SealedLeader,
    SealedPeer,
    SealedSilence,
)
from raft_dissect.tls.estimates.links import MAX_PAUSE_NS, lower_quartile
from raft_dissect.util.units import SECOND_NS
from raft_dissect.values import Endpoint

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

    from raft_dissect.tls.estimates.links import Burst, EncryptedLink
    from raft_dissect.values import Place

_MIN_INTERVALS = 10
_INTERVAL_TOLERANCE = 1.15
"""Intervals within this factor count as equal."""
_MIN_COVER = 0.4
"""An interval counts as the usual one only if it covers at least this fraction of the leader's time."""
_UNKNOWN_INTERVAL_NS = SECOND_NS // 2
"""dqlite's default heartbeat interval, used if continuous writes leave no heartbeats to measure."""
_SILENT_INTERVALS = 6
"""The number of missed heartbeats that counts as a silence. dqlite's election timeout is six heartbeat intervals."""
_MIN_SILENCE_NS = SECOND_NS
"""C-Raft's default election timeout. A pause within one connection is recorded only if it exceeds `PAUSE_NS`."""
_MIN_BURST = 16 * 1024
_BURST_MARGIN_NS = 100_000_000


def estimate(links: Sequence[EncryptedLink], first_ns: int, last_ns: int, dropped: int = 0) -> SealedFacts:
    """Summarize the links of one cluster, in a capture that lasts from `first_ns` to `last_ns`."""
    addresses = _addresses(links)
    interval_ns, intervals = heartbeat(links)
    senders = sorted({link.sender for link in links})
    return SealedFacts(
        peers=tuple(_peer(addresses[host], [link for link in links if link.sender == host]) for host in senders),
        heartbeat_seconds=None if interval_ns is None else interval_ns / SECOND_NS,
        heartbeats=intervals,
        leaders=leaders(links, interval_ns),
        bursts=tuple(sorted(_bursts(links, addresses), key=lambda burst: burst.first)),
        silences=_silences(links, addresses, _silent_ns(interval_ns, _MIN_SILENCE_NS)),
        first_ns=first_ns,
        last_ns=last_ns,
        connections=tuple(
            SealedConnection(link.sender, link.receiver, connection.accepted, connection.end and connection.end.place)
            for link in links
            for connection in link.latest
        ),
        dropped_records=dropped,
        ran=tuple(
            (link.sender, first.time_ns, last.time_ns)
            for link in links
            for timeline in link.connections.timelines("held")
            for first, last in timeline.intervals()
        ),
    )


def _addresses(links: Sequence[EncryptedLink]) -> dict[str, Endpoint]:
    """Return each host's listening address. A host with no incoming connections is assumed to use its peers' port."""
    assumed = {link.sender: Endpoint(link.sender, link.receiver.port) for link in links}
    return assumed | {link.receiver.host: link.receiver for link in links}


def _silent_ns(interval_ns: int | None, least_ns: int) -> int:
    return max(_SILENT_INTERVALS * (interval_ns or _UNKNOWN_INTERVAL_NS), least_ns)


def _peer(address: Endpoint, links: Sequence[EncryptedLink]) -> SealedPeer:
    first, last = min(link.first for link in links), max(link.last for link in links)
    opened = sum(link.opened for link in links)
    records, size = sum(link.records for link in links), sum(link.bytes for link in links)
    return SealedPeer(address, records, size, opened, opened - sum(link.proven for link in links), first, last)


def heartbeat(links: Collection[EncryptedLink]) -> tuple[int | None, int]:
    """Return the heartbeat interval in nanoseconds, and the number of intervals that agree with it."""
    measured = sorted(chain.from_iterable(link.heartbeats for link in links))
    usual, count = _usual_interval(links)
    quartile = lower_quartile(measured)
    # A leader that never waits for long enough to send a heartbeat shows only the pace of its requests.
    if quartile is None or (usual is not None and quartile <= usual <= _UNKNOWN_INTERVAL_NS):
        return usual, count
    begin, end = (bisect_left(measured, quartile * _INTERVAL_TOLERANCE**power) for power in (-1, 1))
    return measured[(begin + end) // 2], end - begin


def _usual_interval(links: Iterable[EncryptedLink]) -> tuple[int | None, int]:
    """Return the request interval that covers most of a leader's time, and how often it occurred."""
    intervals = sorted(chain.from_iterable(link.intervals for link in links if link.leading()))
    sums = [0, *accumulate(intervals)]
    best, begin, end, high = 0, 0, 0, 0
    while high < len(intervals):  # visits each group of equal intervals that no other group contains
        low = bisect_left(intervals, float(intervals[high]), key=_longest_equal)
        high = bisect_right(intervals, _longest_equal(intervals[low]))
        if sums[high] - sums[low] > best and high - low >= _MIN_INTERVALS:
            best, begin, end = sums[high] - sums[low], low, high
    if not best or best < _MIN_COVER * sums[-1]:
        return None, 0
    return intervals[(begin + end) // 2], end - begin


def _longest_equal(interval_ns: int) -> float:
    return interval_ns * _INTERVAL_TOLERANCE


def leaders(links: Sequence[EncryptedLink], interval_ns: int | None) -> tuple[SealedLeader, ...]:
    """Return the leadership periods. A server's runs are merged unless a silence or another leader separates them."""
    addresses, silent_ns = _addresses(links), _silent_ns(interval_ns, PAUSE_NS)
    if all(lower_quartile(link.heartbeats) is None for link in links):
        silent_ns = max(silent_ns, MAX_PAUSE_NS)  # nothing rules out slow timers
    runs = sorted(((run, link.sender) for link in links for run in link.leading()), key=lambda item: item[0].first)
    found: list[SealedLeader] = []
    latest: dict[str, int] = {}
    for run, host in runs:
        number = latest.get(host)
        pause_ns = silent_ns if number is None else min(run.first.time_ns - found[number].last.time_ns, run.pause_ns)
        if number is not None and (pause_ns <= 0 or (pause_ns < silent_ns and number == len(found) - 1)):
            last = max(found[number].last, run.last)
            found[number] = found[number]._replace(last=last, heard=last, rounds=found[number].rounds + run.answered)
        else:
            latest[host] = len(found)
            found.append(SealedLeader(addresses[host], run.first, run.last, run.answered, run.last))
    return tuple(found)


def _bursts(links: Sequence[EncryptedLink], addresses: Mapping[str, Endpoint]) -> Iterator[SealedBurst]:
    bursts = {link: link.bursts() for link in links}
    for link, own in bursts.items():
        others = Timeline()
        for other, theirs in bursts.items():
            for burst in theirs if other is not link and other.sender == link.sender else ():
                others.add(burst.first, burst.last)
        for burst in own:
            if burst.bytes >= _MIN_BURST:
                looks_like = "snapshot" if burst.is_one_message and not _coincides(burst, others) else "appends"
                yield SealedBurst(addresses[link.sender], link.receiver, *burst[:4], looks_like)


def _coincides(burst: Burst, others: Timeline) -> bool:
    """Whether another follower received a burst at the same time, as happens when log entries are replicated."""
    following = others.first_from(burst.first.time_ns - _BURST_MARGIN_NS)
    return following is not None and following.time_ns <= burst.last.time_ns + _BURST_MARGIN_NS


def _silences(
    links: Sequence[EncryptedLink], addresses: Mapping[str, Endpoint], silent_ns: int
) -> tuple[SealedSilence, ...]:
    """Return the periods in which all servers were silent, and those in which only one was."""
    of_all = list(_pauses(links, silent_ns))
    shared = set(of_all)
    found = [SealedSilence(None, *pause) for pause in of_all]
    for host, address in addresses.items():
        own = _pauses([link for link in links if link.sender == host], silent_ns)
        found += [SealedSilence(address, *pause) for pause in own if pause not in shared]
    return tuple(sorted(found, key=lambda silence: silence.first))


def _pauses(links: Iterable[EncryptedLink], least_ns: int) -> Iterator[tuple[Place, Place]]:
    sent = Timeline()
    for link in links:
        for timeline in link.connections.timelines("sent"):
            sent.update(timeline)
    for (_, last), (first, _) in pairwise(sent.intervals()):
        if first.time_ns - last.time_ns >= least_ns:
            yield last, first
