"""Findings about replication: slow catch-up, lost entries, failed writes and truncated logs."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.cluster.state.reinstalled import ignored_rejections, ignored_since
from raft_dissect.diagnosis.findings import MAX_SEPARATE_FINDINGS, Advice, Description, Finding
from raft_dissect.diagnosis.words import SAFE_REJOIN, seconds_between, server
from raft_dissect.util.units import SECOND_NS, counted, duration

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import CatchUp, ClusterFacts, Truncation
    from raft_dissect.values import Place

_CATCH_UP_NS = 5 * SECOND_NS
"""Minimum duration of a reported catch-up."""


def never_caught_up(facts: ClusterFacts) -> Iterator[Finding]:
    """Report followers that rejected entries and caught up slowly or never."""
    requested = {(pair.leader, pair.follower) for pair in facts.replication}
    unfinished = {catch_up.follower: catch_up for catch_up in facts.catch_ups if catch_up.finished is None}
    for catch_up in facts.catch_ups:
        if catch_up.finished is None and catch_up is not unfinished[catch_up.follower]:
            continue  # the next attempt continues this catch-up
        if (catch_up.leader, catch_up.follower) not in requested:
            continue  # the capture has only the rejections, and would not show accepted entries
        stopped = None if catch_up.finished else _leader_stopped(catch_up, facts)
        end = catch_up.finished or stopped or facts.end
        if catch_up.unread or end is None or end.time_ns - catch_up.place.time_ns < _least_ns(catch_up, facts):
            continue
        if facts.is_joining(catch_up.follower, end):
            continue
        took = duration(seconds_between(catch_up.place, end))
        follower = server(catch_up.follower)
        state = f"took {took} to catch up"
        if stopped is not None:
            state = f"had not caught up after {took}, when it lost its leader"
        elif catch_up.finished is None:
            state = f"has still not caught up at the end of the capture, after {took}"
        snapshot = " and was sent a snapshot" if catch_up.snapshot else ""
        behind = f"It was {counted(catch_up.behind, 'entry')} behind." if catch_up.behind else ""
        yield Finding.of(
            "warning" if catch_up.finished or stopped else "problem",
            "slow_catch_up",
            Description(f"{follower} {state}", context=behind).followed_by(
                f"It rejected {counted(catch_up.rejections, 'request')}{snapshot}."
            ),
            Advice(f"compare the leader's write rate with the rate at which {follower} acknowledges entries"),
            (catch_up.follower, catch_up.leader),
            (catch_up.place, *((catch_up.finished,) if catch_up.finished else ())),
            ended=stopped,
        )._replace(may_continue=stopped is not None)


def _leader_stopped(catch_up: CatchUp, facts: ClusterFacts) -> Place | None:
    """Return when the leader of a catch-up stopped, was cut off or was replaced. No later time counts."""
    own = [found for found in facts.leaders if (found.leader, found.term) == (catch_up.leader, catch_up.term)]
    later = [found for found in facts.leaders if found.term >= catch_up.term and found not in own]
    if later and not own:
        return catch_up.place  # the rejections have the follower's term, so they answer a deposed leader
    latest = ((sent.leader, sent.follower, sent.outcome) for sent in facts.snapshots[-1:])
    is_queued = (catch_up.leader, catch_up.follower, "in_progress") in latest  # heartbeats wait behind a snapshot
    ends = [found.last for found in own if found.ended or (found.ended_by != "capture_end" and not is_queued)]
    ends += [found.first for found in later]
    ends += [found.begun for found in facts.absences if found.server == catch_up.leader and found.ended is None]
    return min(ends, default=None)


def _least_ns(catch_up: CatchUp, facts: ClusterFacts) -> int:
    """Return how long a catch-up must take to be reported.

    After a single rejection, the leader may just await its next heartbeat, whose interval a busy cluster hides.
    """
    return _CATCH_UP_NS if catch_up.rejections > 1 else max(_CATCH_UP_NS, facts.slowest_timing.pause_ns)


def lost_entries(facts: ClusterFacts) -> Iterator[Finding]:
    """Report followers that came back having lost acknowledged entries, which may have been committed."""
    for catch_up in facts.catch_ups:
        if catch_up.lost:
            again = (
                "and has not caught up"
                if catch_up.finished is None
                else f"and recovered them after {duration(seconds_between(catch_up.place, catch_up.finished))}"
            )
            yield Finding.of(
                "warning",
                "lost_entries",
                Description(
                    f"{server(catch_up.follower)} came back without {counted(catch_up.lost, 'entry')} that it had "
                    f"acknowledged, {again}",
                    context="If it votes before it has caught up, committed entries can be lost.",
                ),
                Advice(
                    f"check whether {server(catch_up.follower)} was restored from an old backup, or whether its disk "
                    "loses writes",
                    f"Instead of restoring one member from a backup, {SAFE_REJOIN}.",
                ),
                (catch_up.follower, catch_up.leader),
                (catch_up.place,),
                ended=catch_up.finished,
            )


def empty_logs(facts: ClusterFacts) -> Iterator[Finding]:
    """Report followers without a log, to which the leader keeps sending the same entries instead of earlier ones."""
    for name, leader in {found.follower: found.leader for found in facts.catch_ups}.items():
        if own := ignored_rejections(facts, name):
            yield Finding.of(
                severity="problem",
                kind="empty_log",
                description=Description(
                    f"{server(name)} has an empty log, and is not catching up",
                    f"it has rejected index {own[0].rejected:,} {len(own):,} times, but gets no earlier entries",
                    context="A leader ignores a server that has the address of a member, but another id.",
                ),
                advice=Advice(f"check whether {server(name)} was reinstalled", f"If so, {SAFE_REJOIN}."),
                servers=(name, leader),
                evidence=(own[0].place, own[-1].place),
            )


def ignored_followers(facts: ClusterFacts) -> Iterator[Finding]:
    """Report followers whose acknowledgements reach the leader, but do not advance their match index."""
    for pair in facts.replication:
        if pair.resent_since and pair.resent_since == ignored_since(facts, pair.follower):
            name = server(pair.follower)
            yield Finding.of(
                severity="problem",
                kind="ignored_follower",
                description=Description(
                    f"{name} does not count towards the quorum",
                    "the leader keeps resending entries that it has acknowledged",
                    context="A leader ignores a server that has the address of a member, but another id.",
                ),
                advice=Advice(
                    f"check the id of {name} with `sudo raft-dissect disk` there, before you stop another voter",
                    "If the stored id is correct, restart it: a server reads its id only when it starts.",
                ),
                servers=(pair.follower, pair.leader),
                evidence=(pair.resent_since, pair.last),
            )


def failed_writes(facts: ClusterFacts) -> Iterator[Finding]:
    """Report followers that failed to persist entries, and whether they succeeded later."""
    failed = [rejection for rejection in facts.rejections if rejection.reason == "write_failed"]
    for follower, count in Counter(rejection.by for rejection in failed).items():
        last = max(rejection.place for rejection in failed if rejection.by == follower)
        caught_up = (
            catch_up.finished
            for catch_up in facts.catch_ups
            if catch_up.follower == follower and catch_up.finished is not None
        )
        stored = min((place for place in caught_up if place > last), default=None)
        later = "" if stored is None else f", and persisted them {duration(seconds_between(last, stored))} later"
        yield Finding.of(
            "problem" if stored is None else "warning",
            "write_failed",
            Description(f"{server(follower)} failed to persist the entries of {counted(count, 'request')}{later}"),
            Advice(
                f"check whether the disk of {server(follower)} is full, read-only or failing (`df`, `dmesg`, its log)",
                "A server that is shutting down causes this too.",
            ),
            (follower,),
            (rejection.place for rejection in failed if rejection.by == follower),
            ended=stored,
        )


def truncated_logs(facts: ClusterFacts) -> Iterator[Finding]:
    """Report entries that a new leader overwrote. This is normal after a leader change if they were uncommitted."""
    times = Counter(truncation.follower for truncation in facts.truncations)
    for truncation in facts.truncations:
        if times[truncation.follower] <= MAX_SEPARATE_FINDINGS:
            what = (
                f"its log from index {truncation.first_index} ({counted(truncation.entries, 'known entry')}), "
                f"because it conflicted with the leader's ({server(truncation.leader)}, term {truncation.term})"
            )
            yield _truncated(what, [truncation])
    for follower in (name for name, count in times.items() if count > MAX_SEPARATE_FINDINGS):
        truncations = [truncation for truncation in facts.truncations if truncation.follower == follower]
        entries = sum(truncation.entries for truncation in truncations)
        what = f"its log {len(truncations):,} times ({entries:,} known entries), because of conflicts with leaders"
        yield _truncated(what, truncations)


def _truncated(what: str, truncations: Sequence[Truncation]) -> Finding:
    follower = truncations[0].follower
    return Finding.of(
        "note",
        "log_truncated",
        Description(f"{server(follower)} truncated {what}"),
        Advice("no action is needed: Raft overwrites uncommitted entries after a change of leader"),
        (follower, *dict.fromkeys(truncation.leader for truncation in truncations)),
        (truncation.place for truncation in truncations),
    )
