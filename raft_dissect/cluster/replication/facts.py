"""Builds the replication facts from the trackers' state, with the servers' current names."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import Lag, ReplicationFact, Truncation
from raft_dissect.cluster.replication.lags import merged
from raft_dissect.cluster.tail import tail_since
from raft_dissect.util.percentiles import Histogram, Spread
from raft_dissect.values import Place
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from raft_dissect.cluster.facts import CatchUp, ServerName
    from raft_dissect.cluster.replication.catchups import CatchUpState
    from raft_dissect.cluster.replication.progress import Overwrite, Progress
    from raft_dissect.cluster.servers.registry import Server
    from raft_dissect.values import Diagnostic

_NS = 1e9
_LATE_NS = 1_000_000_000
"""A follower counts as behind once an entry has been unacknowledged for this long."""


def loses_messages(diagnostic: Diagnostic) -> bool:
    """Whether a diagnostic implies that messages may be missing from its stream."""
    if diagnostic.kind == "gap":
        return diagnostic.gap is None or diagnostic.gap.cost in ("framing", "unframed")
    malformed = diagnostic.malformed
    if malformed is not None:
        return malformed.part in ("preamble", "header")  # other malformed messages are still delivered
    return diagnostic.kind == "limit"


def replicated(
    progresses: Sequence[Progress], end: Place, round_trips: Mapping[tuple[ServerName, ServerName], float] | None = None
) -> tuple[ReplicationFact, ...]:
    """Return the statistics for each leader-follower pair in capture order.

    `round_trips` holds the minimum round-trip times in seconds.
    """
    pairs: dict[tuple[Server, Server], list[Progress]] = {}
    for progress in progresses:
        if progress.requests:
            pairs.setdefault((progress.leader.resolved, progress.follower.resolved), []).append(progress)
    first_ns = min((progress.first_ns for parts in pairs.values() for progress in parts), default=end.time_ns)
    trips = round_trips or {}
    commits = _Commits()
    facts = [
        _fact(parts, commits, first_ns, end.time_ns, trips.get((leader.name, follower.name)))
        for (leader, follower), parts in pairs.items()
    ]
    return tuple(sorted(facts, key=lambda fact: fact.place))


def lags_without_requests(
    progresses: Iterable[Progress], end: Place
) -> Iterator[tuple[ServerName, ServerName, tuple[Lag, ...]]]:
    """Yield (leader, follower, lag) for pairs of which only the responses were decodable.

    This happens, for example, after a request that is never completed.
    """
    for progress in progresses:
        if not progress.requests and (progress.unrequested or progress.catch_ups):
            firsts = (
                *(first for first, _ in progress.unrequested.values()),
                *(own.place for own in progress.catch_ups),
            )
            first_ns = min(firsts).time_ns
            lags = merged([progress.lags], first_ns, end.time_ns)
            yield progress.leader.resolved.name, progress.follower.resolved.name, lags


def catch_ups(progresses: Iterable[Progress], since_ns: int | None = None) -> tuple[CatchUp, ...]:
    """Return the catch-ups in capture order; with `since_ns`, only the recent ones."""
    found = (
        catch_up.fact() if progress.requests else catch_up.fact()._replace(unread=True)
        for progress in progresses
        if progress.catch_ups
        for catch_up in tail_since(progress.catch_ups, _time_of, since_ns)
    )
    return tuple(sorted(found, key=lambda catch_up: catch_up.place))


def truncations(progresses: Iterable[Progress], since_ns: int | None = None) -> tuple[Truncation, ...]:
    """Return the overwrites of followers' logs in capture order; with `since_ns`, only the recent ones."""
    found = (
        Truncation(r.follower.name, r.leader.name, r.term, r.first_index, r.entries, r.place)
        for progress in progresses
        if progress.replaced
        for r in tail_since(progress.replaced, _time_of, since_ns)
    )
    return tuple(sorted(found, key=lambda truncation: truncation.place))


def _time_of(item: CatchUpState | Overwrite) -> int:
    return item.place.time_ns


class _Commits:
    """Caches each leader's commit latency, which is the same for all its followers."""

    def __init__(self) -> None:
        self._known: dict[tuple[int, ...], tuple[Spread | None, Spread | None, Spread | None]] = {}

    def of(self, parts: Sequence[Progress]) -> tuple[Spread | None, Spread | None, Spread | None]:
        """Return the commit latency as (estimate, lower bound, upper bound)."""
        logs = {id(part.log): part.log for part in parts}
        known = self._known.get(tuple(logs))
        if known is None:
            least = _spread(log.at_least for log in logs.values())
            most = _spread(log.at_most for log in logs.values())
            between = None if least is None or most is None else _between(least, most)
            known = self._known[tuple(logs)] = between, least, most
        return known


def _fact(
    parts: Sequence[Progress], commits: _Commits, first_ns: int, end_ns: int, network: float | None
) -> ReplicationFact:
    leader, follower = parts[0].leader, parts[0].follower
    latest = max(parts, key=lambda part: part.last_ns)
    behind = _behind(latest, end_ns)
    lags = merged((part.lags for part in parts), first_ns, end_ns)
    ack = _spread(part.times for part in parts)
    return ReplicationFact(
        leader.name,
        follower.name,
        sum(part.requests for part in parts),
        sum(part.heartbeats for part in parts),
        sum(part.answered for part in parts),
        sum(part.unanswered(end_ns) for part in parts),
        sum(part.entries for part in parts),
        sum(part.bytes for part in parts),
        sum(part.again for part in parts),
        _types(parts),
        _spread((part.sizes for part in parts), 1.0),
        _spread(part.intervals for part in parts),
        ack,
        network,
        ack.less(network) if ack is not None and network is not None else None,
        _spread(part.stores for part in parts),
        *commits.of(parts),
        lags,
        min(Place(part.first_ns, part.first_frame, part.first_file) for part in parts),
        max(Place(part.last_ns, part.last_frame, part.last_file) for part in parts),
        behind,
        behind and max(latest.log.first_sent_ns(latest.match + 1) or _up_to_date_ns(lags), latest.first_ns),
        latest.resent_since,
    )


def _up_to_date_ns(lags: Sequence[Lag]) -> int:
    """Return when a follower last had every entry, or 0. An entry whose request was not captured is no older."""
    return next((lag.place.time_ns for lag in reversed(lags) if lag.entries <= 0), 0)


def _behind(part: Progress, end_ns: int) -> Lag | None:
    """Return a follower's final lag; None if the missing entries were sent too recently to be acknowledged."""
    log, match = part.log, part.match
    if match < 0 or log.term != part.term or log.end <= match or end_ns - log.first_sent_ns(match + 1) < _LATE_NS:
        return None
    return Lag(Place(part.last_ns, part.last_frame, part.last_file), log.end - match, log.bytes_after(match))


def _between(least: Spread, most: Spread) -> Spread | None:
    """Return the midpoint of two bounds; None if the error could exceed both 20 % and half a millisecond."""
    bounds = list(zip(least[1:], most[1:], strict=True))
    if any(high - low > max(low / 2, 0.001) for low, high in bounds):
        return None
    return Spread(least.samples, *((low + high) / 2 for low, high in bounds))


def _spread(histograms: Iterable[Histogram], unit: float = _NS) -> Spread | None:
    together = Histogram()
    for histogram in histograms:
        together.merge(histogram)
    return together.spread(unit)


def _types(parts: Iterable[Progress]) -> dict[str, int]:
    """Count the entries by type name, or by number if the type is unknown."""
    types: dict[str, int] = {}
    for part in parts:
        for kind, count in {table.COMMAND: part.commands, **part.other_types}.items():
            if count:
                name = str(table.ENTRY_TYPES.get(kind, kind))
                types[name] = types.get(name, 0) + count
    return dict(sorted(types.items()))
