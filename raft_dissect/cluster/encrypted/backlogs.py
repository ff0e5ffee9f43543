"""Detects lagging followers from the volume of encrypted traffic.

A leader sends the same entries to every up-to-date follower, exactly once. A follower is therefore behind if it
receives much more data than another follower, if its connection is permanently backlogged, or if it receives one
snapshot after another.
"""

from __future__ import annotations

from itertools import dropwhile, groupby, islice, pairwise, permutations, takewhile
from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import Backlog
from raft_dissect.observed.life_signs import LifeSigns
from raft_dissect.observed.saturation import LASTING_NS, MIN_TRANSFER_BYTES, BulkTransfer
from raft_dissect.tls.estimates.throughput import MAX_SECONDS
from raft_dissect.util.units import SECOND_NS
from raft_dissect.values import Endpoint, Place

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from raft_dissect.cluster.facts import BacklogEvidence
    from raft_dissect.observed.observations import Observations, ObservedConnection
    from raft_dissect.tls.estimates.links import Burst, EncryptedLink
    from raft_dissect.tls.estimates.throughput import Usage
    from raft_dissect.tls.estimates.traffic import EncryptedTraffic

_STEP = 2
"""Length in seconds of the intervals in which two followers' traffic is compared."""
_MIN_STEPS = 3
"""Number of consecutive intervals for which a difference must persist. An ordinary catch-up finishes sooner."""
_STALL_NS = 4 * SECOND_NS
"""A connection without progress for this long may be blocked."""
_SURPLUS = 2
_MIN_SURPLUS_BYTES = 8 * 1024
"""Minimum excess traffic per interval, equal to two one-page entries.

One entry is not enough, because it may reach two followers in different intervals.
"""
_MIN_RESENDS = 10
_MIN_INCREASES = 4
_FRAMING = 256
"""Maximum size difference, in bytes, between two transfers of the same entries."""
_MAX_SNAPSHOTS = 20
_SNAPSHOT_TIMEOUT_NS = 30 * SECOND_NS
"""C-Raft resends a snapshot that is not acknowledged after this time."""
_MIN_SNAPSHOTS = 2
_MIN_SNAPSHOT_BYTES = 64 * 1024


def backlogs(
    links: Sequence[EncryptedLink], responding: Sequence[EncryptedLink], saturated: Sequence[Backlog], end_ns: int
) -> Iterator[Backlog]:
    """Yield a backlog for each lagging follower of the current leader.

    `links` and `saturated` hold all of the leader's links and saturated transfers. `responding` holds the links whose
    followers are still responding at the end of the capture.
    """
    found = {backlog.follower: backlog for backlog in saturated}
    usual = [link for link in responding if link.receiver.host not in found]
    for link in links:
        others = [other for other in usual if other is not link]
        backlog = (_resent(link, end_ns) or _surplus(link, others, end_ns)) if link in responding else None
        if backlog := backlog or found.get(link.receiver.host) or _snapshots(link, links, end_ns):
            found[backlog.follower] = backlog
    for backlog in found.values():
        yield _compared(backlog, [link for link in usual if link.receiver.host not in found], end_ns)


def uneven_seconds(links: Sequence[EncryptedLink], end_ns: int) -> int:
    """Return for how long a leader's links have shown a backlog that may yet be proven; 0 if they show none."""
    if any(_was_limited(link, end_ns - SECOND_NS, end_ns) for link in links):
        return _STEP
    pairs = (pair for pair in permutations(links, 2) if not _has_caught_up(*pair, end_ns))
    return _STEP * max((len(_latest_surplus(*pair, end_ns)) for pair in pairs), default=0)


def finished(link: EncryptedLink, links: Sequence[EncryptedLink], end_ns: int) -> Iterator[BulkTransfer]:
    """Yield the latest backlogs of a follower that have ended. `links` are all those of its leader."""
    yield from filter(None, (held.saturation.finished for held in link.latest if held.saturation))
    for other in (other for other in links if other is not link):
        yield from islice(_past_surpluses(link, other, end_ns), 1)
    if snapshots := _lone_transfers(link, links, end_ns, is_latest=False):
        first, last = snapshots[-1].first, snapshots[0].last
        yield BulkTransfer(first, last, last.time_ns, sum(burst.bytes for burst in snapshots))


def _past_surpluses(link: EncryptedLink, other: EncryptedLink, end_ns: int) -> Iterator[BulkTransfer]:
    """Yield the periods, latest first, in which a follower got much more data than another that was up to date."""
    if _STEP * link.throughput.peak() < _MIN_SURPLUS_BYTES:
        return  # an idle link has no surplus, and walking its history would dominate a poll
    until_ns = end_ns - end_ns % (_STEP * SECOND_NS)  # the intervals must not shift from one poll to the next
    pairs = zip(link.throughput.back_from(until_ns, _STEP), other.throughput.back_from(until_ns, _STEP), strict=True)
    count, ended = min(link.throughput.intervals_before(until_ns, _STEP), MAX_SECONDS // _STEP), None
    for is_surplus, group in groupby(islice(pairs, count), key=_exceeds):
        steps = [own for own, _ in group]
        first = steps[-1].first
        if is_surplus and len(steps) >= _MIN_STEPS and first and ended and _kept_up(other, first, ended):
            yield BulkTransfer(first, ended, (steps[0].first or first).time_ns, sum(step.bytes for step in steps))
        ended = first


def _kept_up(link: EncryptedLink, first: Place, last: Place) -> bool:
    """Whether a follower responded throughout a period, and its link was not the limit of what it received."""
    if link.reverse is None or _was_limited(link, first.time_ns, last.time_ns):
        return False
    responses = LifeSigns([link.reverse.responses.timeline().joined(_STEP * SECOND_NS)], last.time_ns + _STALL_NS)
    return responses.first_gap(first.time_ns + _STEP * SECOND_NS, last.time_ns - _STEP * SECOND_NS) is None


def _was_limited(link: EncryptedLink, first_ns: int, last_ns: int) -> bool:
    """Whether a link had a backlog for an interval of a period, so that its follower got less than was due."""
    runs = [held.saturation for held in link.latest if held.saturation]
    bulk = ((run.first.time_ns, run.last_ns) for run in (*runs, *(run.finished for run in runs)) if run)
    return any(since <= last_ns and until >= max(first_ns, since + _STEP * SECOND_NS) for since, until in bulk)


def transfers(traffic: EncryptedTraffic, observations: Observations, end_ns: int) -> Iterator[tuple[int, Backlog]]:
    """Yield the port and the backlog of each saturated connection from a leader to a follower."""
    for connection in traffic.saturated():
        run, sender, receiver = connection.saturation, connection.client.host, connection.server
        assert run is not None
        is_flowing = end_ns - run.last_ns < _STALL_NS and run.bytes >= MIN_TRANSFER_BYTES
        is_one_way = connection.served.last_ns < run.first.time_ns + SECOND_NS
        if is_flowing and is_one_way and _is_to_follower(connection, traffic, observations, end_ns):
            yield receiver.port, Backlog(receiver.host, sender, "saturated", run.first, bytes=run.bytes)


def _is_to_follower(
    connection: ObservedConnection, traffic: EncryptedTraffic, observations: Observations, end_ns: int
) -> bool:
    """Whether a saturated connection runs from a leader to a follower.

    A follower does not respond until a long message is complete, but the traffic looks the same when members copy
    images to each other. Without other proof, the sender must therefore listen on the same port as the receiver, and
    must not be a client of another leader.
    """
    sender, (receiver, port) = connection.client.host, connection.server
    if traffic.is_raft(connection) and (receiver, sender) in traffic.links:
        return True
    link = traffic.links.get((sender, receiver))
    has_other = link is not None and not traffic.is_raft(connection) and end_ns - link.last.time_ns <= LASTING_NS
    is_peer = str(Endpoint(sender, port)) in observations.routes
    return is_peer and not has_other and sender != receiver and not _is_client(sender, port, observations)


def _is_client(host: str, port: int, observations: Observations) -> bool:
    """Whether a host has a long-lived connection to this port on another host, and gets responses on it."""
    return any(
        connection.served.last_ns - (connection.accepted or Place(0, 0)).time_ns >= LASTING_NS
        for client, _, route in observations.all_routes()
        if client == host
        for connection in route.open
        if connection.server.port == port and connection.server.host != host and connection.end is None
    )


def _surplus(link: EncryptedLink, others: Sequence[EncryptedLink], end_ns: int) -> Backlog | None:
    """Return a backlog if the follower receives much more data than another one for several intervals in a row."""
    for other in others:
        steps = _latest_surplus(link, other, end_ns)
        if len(steps) >= _MIN_STEPS and not _has_caught_up(link, other, end_ns):
            first = steps[-1].first
            assert first is not None
            if not _was_limited(other, first.time_ns, end_ns):
                return Backlog(link.receiver.host, link.sender, "surplus", first, bytes=sum(s.bytes for s in steps))
    return None


def _latest_surplus(link: EncryptedLink, other: EncryptedLink, end_ns: int) -> list[Usage]:
    pairs = zip(link.throughput.back_from(end_ns, _STEP), other.throughput.back_from(end_ns, _STEP), strict=True)
    return [own for own, _ in takewhile(_exceeds, pairs)]


def _has_caught_up(link: EncryptedLink, other: EncryptedLink, end_ns: int) -> bool:
    """Whether two followers received the same entries in the last second."""
    own, others = (next(each.throughput.back_from(end_ns, 1)).bytes for each in (link, other))
    return own > 0 and abs(own - others) <= _FRAMING


def _exceeds(usages: tuple[Usage, Usage]) -> bool:
    own, other = usages
    return other.bytes > 0 and own.bytes >= max(_SURPLUS * other.bytes, other.bytes + _MIN_SURPLUS_BYTES)


def _resent(link: EncryptedLink, end_ns: int) -> Backlog | None:
    """Return a backlog if every heartbeat resends all previously sent entries along with the new ones."""
    growing: list[Burst] = []
    for burst in link.latest_bursts():
        later_ns = growing[-1].first.time_ns if growing else end_ns
        if later_ns - burst.last.time_ns > SECOND_NS or (growing and burst.bytes > growing[-1].bytes + _FRAMING):
            break
        growing.append(burst)
    increases = sum(later.bytes > earlier.bytes + _FRAMING for later, earlier in pairwise(growing))
    return _of_bursts(link, "resent", growing) if len(growing) >= _MIN_RESENDS and increases >= _MIN_INCREASES else None


def _snapshots(link: EncryptedLink, links: Sequence[EncryptedLink], end_ns: int) -> Backlog | None:
    """Return a backlog if only this follower receives repeated large transfers, and the next one is not overdue."""
    if not (lone := _lone_transfers(link, links, end_ns, is_latest=True)):
        return None
    pause_ns = lone[0].first.time_ns - lone[1].last.time_ns
    is_due = end_ns - lone[0].last.time_ns <= min(2 * pause_ns, _SNAPSHOT_TIMEOUT_NS) + _STALL_NS
    return _of_bursts(link, "snapshots", lone) if is_due else None


def _lone_transfers(
    link: EncryptedLink, links: Sequence[EncryptedLink], end_ns: int, *, is_latest: bool
) -> list[Burst]:
    """Return the last series of large transfers that no other follower needed, latest first.

    With `is_latest`, no ordinary large transfer may have followed it.
    """
    large = [burst for burst in reversed(link.bursts()) if burst.bytes >= _MIN_SNAPSHOT_BYTES][:_MAX_SNAPSHOTS]
    if len(large) < _MIN_SNAPSHOTS:
        return []
    others = [other for other in links if other is not link]
    theirs = [other.bursts() for other in others]
    # A follower that is away is sent nothing, whatever the others need.
    responses = LifeSigns((other.reverse.responses.timeline() for other in others if other.reverse), end_ns)

    def is_lone(burst: Burst) -> bool:
        is_compared = responses.within(burst.first.time_ns - _STALL_NS, burst.last.time_ns) is not None
        return is_compared and not any(_is_alike(burst, other) for other in theirs)

    lone = list(takewhile(is_lone, large if is_latest else dropwhile(lambda burst: not is_lone(burst), large)))
    if len(lone) < _MIN_SNAPSHOTS or lone[0].last.time_ns - lone[-1].first.time_ns < LASTING_NS:
        return []
    return lone if lone[0].first.time_ns - lone[1].last.time_ns <= 2 * _SNAPSHOT_TIMEOUT_NS else []


def _is_alike(burst: Burst, others: Sequence[Burst]) -> bool:
    """Whether another follower received a similar amount at about the same time, as is normal for log entries.

    Packet loss splits that follower's traffic into many bursts, whose total then matches.
    """
    first_ns, last_ns = burst.first.time_ns - LASTING_NS, burst.last.time_ns + LASTING_NS
    sizes = [other.bytes for other in others if other.first.time_ns <= last_ns and first_ns <= other.last.time_ns]
    return 4 * max(sizes, default=0) >= burst.bytes or 2 * sum(sizes) >= burst.bytes


def _of_bursts(link: EncryptedLink, evidence: BacklogEvidence, latest_first: Sequence[Burst]) -> Backlog:
    size = sum(burst.bytes for burst in latest_first)
    return Backlog(
        link.receiver.host, link.sender, evidence, latest_first[-1].first, bytes=size, times=len(latest_first)
    )


def _compared(found: Backlog, others: Iterable[EncryptedLink], end_ns: int) -> Backlog:
    """Add a baseline to the backlog: the least data that any other follower received in the same period."""
    seconds = end_ns // SECOND_NS - found.place.time_ns // SECOND_NS
    usual = min((next(other.throughput.back_from(end_ns, seconds)).bytes for other in others), default=None)
    return found._replace(usual_bytes=usual)
