"""Findings about snapshots that are repeated, fail, or are too large."""

from __future__ import annotations

from collections import Counter
from itertools import pairwise
from typing import TYPE_CHECKING

from raft_dissect.diagnosis.findings import Advice, Description, Finding, last_unless_recurring
from raft_dissect.diagnosis.words import SAFE_RESTART, seconds_between, server
from raft_dissect.util.percentiles import median
from raft_dissect.util.units import counted, duration, size
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName, Snapshot

_SLOW_SECONDS = 1.0
_REPEATED = 3
"""Minimum number of snapshots from one leader to one follower that counts as repeated."""
_BURST_SECONDS = 0.05
"""Maximum gap between duplicate snapshots triggered by a burst of rejections.

A real retry waits at least one heartbeat interval.
"""


def _by_pair(facts: ClusterFacts) -> dict[tuple[ServerName, ServerName], list[Snapshot]]:
    """Group the snapshots by leader and follower."""
    pairs: dict[tuple[ServerName, ServerName], list[Snapshot]] = {}
    for snapshot in facts.snapshots:
        pairs.setdefault((snapshot.leader, snapshot.follower), []).append(snapshot)
    return pairs


def _rounds(snapshots: Sequence[Snapshot]) -> list[list[Snapshot]]:
    """Group each snapshot with the duplicates that were sent before the follower could respond."""
    rounds: list[list[Snapshot]] = []
    for snapshot in snapshots:
        if rounds and _is_duplicate(snapshot, rounds[-1][-1]):
            rounds[-1].append(snapshot)
        else:
            rounds.append([snapshot])
    return rounds


def _is_duplicate(snapshot: Snapshot, before: Snapshot) -> bool:
    return (
        (snapshot.term, snapshot.last_index) == (before.term, before.last_index)
        and before.finished is not None
        and 0 <= seconds_between(before.finished, snapshot.started) < _BURST_SECONDS
        and (before.answered is None or before.answered > snapshot.started)
    )


def repeated_snapshots(facts: ClusterFacts) -> Iterator[Finding]:
    """Report followers that were sent snapshots repeatedly."""
    for (leader, follower), snapshots in _by_pair(facts).items():
        if len(snapshots) < _REPEATED:
            continue
        rounds = _rounds(snapshots)
        is_needless = all(snapshot.outcome == "already_had" for snapshot in snapshots)
        is_retried = len(rounds) >= _REPEATED and not is_needless
        if is_retried:
            what, advice = _describe_retries(facts, [copies[0] for copies in rounds])
        else:
            what, advice = (_describe_needless if is_needless else _describe_duplicates)(snapshots[0])
        total = size(sum(snapshot.bytes or 0 for snapshot in snapshots))
        yield Finding.of(
            "warning" if is_retried else "note",
            "repeated_snapshots",
            Description(
                what,
                context=f"Snapshots sent: {len(snapshots)} ({total}), installed: {sum(map(_is_installed, snapshots))}.",
            ),
            advice,
            (follower, leader),
            (snapshot.started for snapshot in snapshots),
            ended=last_unless_recurring([snapshot.started for snapshot in snapshots], facts.end),
        )


def _describe_duplicates(snapshot: Snapshot) -> tuple[str, Advice]:
    """Return the text and the advice for duplicates that were sent in one burst."""
    return (
        f"{server(snapshot.leader)} sent duplicates of a snapshot to {server(snapshot.follower)}",
        Advice(
            "no action is needed: this known defect only wastes bandwidth when a follower returns",
            "Run `raft-dissect audit` for details.",
        ),
    )


def _describe_needless(snapshot: Snapshot) -> tuple[str, Advice]:
    """Return the text and the advice for snapshots whose entries the follower already had."""
    leader = server(snapshot.leader)
    return (
        f"{leader} repeatedly sent snapshots that {server(snapshot.follower)} did not need",
        Advice(f"check the log and the disk of {leader}", "A full disk on the leader can cause this."),
    )


def _describe_retries(facts: ClusterFacts, snapshots: Sequence[Snapshot]) -> tuple[str, Advice]:
    """Return the text and the advice for snapshots that were sent one after the other."""
    leader, follower = snapshots[0].leader, snapshots[0].follower
    took = [
        seconds_between(snapshot.started, snapshot.answered)
        for snapshot in snapshots
        if snapshot.answered and _is_installed(snapshot)
    ]
    pause = median(
        [seconds_between(snapshot.started, following.started) for snapshot, following in pairwise(snapshots)]
    )
    slow = ""
    if took and median(took) > max(pause, _SLOW_SECONDS):
        slow = f"takes {duration(median(took))} to install a snapshot"
    elif _only_snapshots_wait(facts, snapshots):
        waited = seconds_between(snapshots[0].started, snapshots[-1].started)
        slow = f"did not acknowledge a snapshot within {duration(waited)}" if waited > _SLOW_SECONDS else ""
    if slow:
        return (
            f"{server(follower)} {slow}, but the leader ({server(leader)}) resends it after {duration(pause)}",
            Advice(
                f"check the disk of {server(follower)}, or shrink the database",
                "Only an application that uses C-Raft directly can raise the leader's timeout.",
            ),
        )
    return (
        f"{server(leader)} repeatedly sent snapshots to {server(follower)}",
        Advice(
            f"check the log and the disk of {server(follower)}",
            "If it falls behind again while it installs a snapshot, reduce the write load.",
        ),
    )


def _only_snapshots_wait(facts: ClusterFacts, snapshots: Sequence[Snapshot]) -> bool:
    """Whether the follower acknowledges none of these snapshots, but still responds to other requests."""
    last = snapshots[-1]
    return all(snapshot.outcome in ("unanswered", "in_progress") for snapshot in snapshots) and any(
        (rejection.by, rejection.of) == (last.follower, last.leader) and rejection.place > last.started
        for rejection in facts.rejections
    )


def _is_installed(snapshot: Snapshot) -> bool:
    return snapshot.outcome == "installed"


def failed_snapshots(facts: ClusterFacts) -> Iterator[Finding]:
    """Report snapshots that were interrupted, rejected or never acknowledged. Duplicates count once."""
    words = {"cut": "interrupted", "refused": "rejected", "unanswered": "not acknowledged"}
    for (leader, follower), snapshots in _by_pair(facts).items():
        sent = [next(filter(_is_installed, copies), copies[0]) for copies in _rounds(snapshots)]
        failed = [snapshot for snapshot in sent if snapshot.outcome in words]
        if not failed:
            continue
        outcomes = Counter(snapshot.outcome for snapshot in failed)
        how = ", ".join(f"{times} {words[outcome]}" for outcome, times in outcomes.items())
        yield Finding.of(
            "warning",
            "failed_snapshots",
            Description(
                f"{len(failed)} of {counted(len(sent), 'snapshot')} from {server(leader)} to {server(follower)} "
                f"failed ({how})"
            ),
            Advice(f"check the log of {server(follower)} and its connection to {server(leader)} at that time"),
            (follower, leader),
            (snapshot.started for snapshot in failed),
        )


def snapshots_too_large(facts: ClusterFacts) -> Iterator[Finding]:
    """Report interrupted snapshots that may exceed the size limit of the follower's release."""
    releases = {known.name: known.releases for known in facts.servers}
    for (leader, follower), snapshots in _by_pair(facts).items():
        large = [
            snapshot for snapshot in snapshots if snapshot.bytes is not None and snapshot.bytes > table.MAX_RAFT_PAYLOAD
        ]
        cut = [snapshot for snapshot in large if snapshot.outcome == "cut"]
        if not cut or any(snapshot.outcome in ("installed", "already_had") for snapshot in large):
            continue
        if not _may_limit_size(releases.get(follower, "")):
            continue
        yield Finding.of(
            "problem",
            "snapshot_too_large",
            Description(
                f"a snapshot of {size(cut[-1].bytes or 0)} to {server(follower)} was interrupted, and may be too "
                "large to install",
                context=f"Builds of dqlite after v1.17.3 and v1.18.6 accept at most {size(table.MAX_RAFT_PAYLOAD)}.",
            ),
            Advice(
                f"check whether {server(follower)} runs such a build",
                f"If it does, shrink the database, or give it a build with dqlite v1.18.6. {SAFE_RESTART}",
            ),
            (follower, leader),
            (snapshot.started for snapshot in cut),
        )


def _may_limit_size(releases: str) -> bool:
    """Whether one of these releases may limit the snapshot size. An unknown release is assumed to have a limit."""
    return not releases or any(
        release.startswith("dqlite ") and release.endswith("main") for release in releases.split(", ")
    )
