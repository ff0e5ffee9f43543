"""Findings about snapshots that are repeated, fail, or are too large."""

from __future__ import annotations

from collections import Counter
from itertools import pairwise
from typing import TYPE_CHECKING

from raft_dissect.diagnosis.findings import Finding
from raft_dissect.diagnosis.words import capital, seconds_between, server
from raft_dissect.util.percentiles import median
from raft_dissect.util.units import counted, duration, size
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName, Snapshot

_SLOW_SECONDS = 1.0
_REPEATED = 3
"""Snapshots of one leader to one follower from which on they are repeated."""
_AT_ONCE_SECONDS = 0.05
"""Between two snapshots that a leader sends for refusals that came together; a timer waits for a heartbeat at least."""


def _pairs(facts: ClusterFacts) -> dict[tuple[ServerName, ServerName], list[Snapshot]]:
    """All snapshots, by leader and follower."""
    pairs: dict[tuple[ServerName, ServerName], list[Snapshot]] = {}
    for snapshot in facts.snapshots:
        pairs.setdefault((snapshot.leader, snapshot.follower), []).append(snapshot)
    return pairs


def _rounds(snapshots: Sequence[Snapshot]) -> list[list[Snapshot]]:
    """The snapshots to one follower, with the copies of each that were sent at once, before it could be answered."""
    rounds: list[list[Snapshot]] = []
    for one in snapshots:
        if rounds and _is_copy(one, rounds[-1][-1]):
            rounds[-1].append(one)
        else:
            rounds.append([one])
    return rounds


def _is_copy(snapshot: Snapshot, before: Snapshot) -> bool:
    return (
        (snapshot.term, snapshot.last_index) == (before.term, before.last_index)
        and before.finished is not None
        and 0 <= seconds_between(before.finished, snapshot.started) < _AT_ONCE_SECONDS
        and (before.answered is None or before.answered > snapshot.started)
    )


def repeated_snapshots(facts: ClusterFacts) -> Iterator[Finding]:
    """Report followers that were sent snapshots repeatedly."""
    for (leader, follower), snapshots in _pairs(facts).items():
        if len(snapshots) < _REPEATED:
            continue
        rounds = _rounds(snapshots)
        again = len(rounds) >= _REPEATED
        what, advice = _again(facts, [copies[0] for copies in rounds]) if again else _at_once(snapshots[0])
        total = size(sum(snapshot.bytes or 0 for snapshot in snapshots))
        yield Finding(
            "warning" if again else "note",
            "repeated_snapshots",
            f"{what}. Snapshots sent: {len(snapshots)} ({total}), installed: {sum(map(_arrived, snapshots))}.",
            advice,
            (follower, leader),
            tuple(snapshot.started for snapshot in snapshots[:10]),
        )


def _at_once(snapshot: Snapshot) -> tuple[str, str]:
    """Return the text and the advice for duplicates that were sent in one burst."""
    return (
        f"{capital(server(snapshot.leader))} sent duplicates of a snapshot to {server(snapshot.follower)}",
        "No action is needed: this known defect only wastes bandwidth when a follower returns. Run "
        "`raft-dissect audit` for details.",
    )


def _again(facts: ClusterFacts, snapshots: Sequence[Snapshot]) -> tuple[str, str]:
    """Return the text and the advice for snapshots that were sent one after the other."""
    leader, follower = snapshots[0].leader, snapshots[0].follower
    took = [seconds_between(one.started, one.answered) for one in snapshots if one.answered and _arrived(one)]
    pause = median([seconds_between(one.started, next_.started) for one, next_ in pairwise(snapshots)])
    slow = ""
    if took and median(took) > max(pause, _SLOW_SECONDS):
        slow = f"takes {duration(median(took))} to install a snapshot"
    elif _only_snapshots_wait(facts, snapshots):
        waited = seconds_between(snapshots[0].started, snapshots[-1].started)
        slow = f"did not acknowledge a snapshot within {duration(waited)}" if waited > _SLOW_SECONDS else ""
    if slow:
        return (
            f"{capital(server(follower))} {slow}, but the leader ({server(leader)}) resends it after {duration(pause)}",
            f"Check the disk of {server(follower)}, or raise the leader's timeout (raft_set_install_snapshot_timeout).",
        )
    return (
        f"{capital(server(leader))} repeatedly sent snapshots to {server(follower)}",
        f"If {server(follower)} falls behind while it installs a snapshot, keep more trailing log entries. If it never "
        "responds, check its log.",
    )


def _only_snapshots_wait(facts: ClusterFacts, snapshots: Sequence[Snapshot]) -> bool:
    """Whether a follower answers none of these snapshots, and goes on to answer what else it is sent."""
    last = snapshots[-1]
    return all(one.outcome in ("unanswered", "in_progress") for one in snapshots) and any(
        one.by == last.follower and one.of == last.leader and one.place > last.started for one in facts.rejections
    )


def _arrived(snapshot: Snapshot) -> bool:
    return snapshot.outcome == "installed"


def failed_snapshots(facts: ClusterFacts) -> Iterator[Finding]:
    """Snapshots that did not arrive, or were refused or never answered; of copies that were sent at once one counts."""
    words = {"cut": "interrupted", "refused": "rejected", "unanswered": "not acknowledged"}
    for (leader, follower), snapshots in _pairs(facts).items():
        sent = [next(filter(_arrived, copies), copies[0]) for copies in _rounds(snapshots)]
        failed = [snapshot for snapshot in sent if snapshot.outcome in words]
        if not failed:
            continue
        outcomes = Counter(snapshot.outcome for snapshot in failed)
        how = ", ".join(f"{times} {words[outcome]}" for outcome, times in outcomes.items())
        yield Finding(
            "warning",
            "failed_snapshots",
            f"{len(failed)} of {counted(len(sent), 'snapshot')} from {server(leader)} to {server(follower)} failed "
            f"({how}).",
            f"Check the log of {server(follower)} and its connection to {server(leader)} at that time.",
            (follower, leader),
            tuple(snapshot.started for snapshot in failed[:10]),
        )


def snapshots_too_large(facts: ClusterFacts) -> Iterator[Finding]:
    """Followers that may never install what their leader sends them, as their release takes no snapshot so large."""
    releases = {one.name: one.releases for one in facts.servers}
    for (leader, follower), snapshots in _pairs(facts).items():
        large = [one for one in snapshots if one.bytes is not None and one.bytes > table.MOST_PAYLOAD]
        cut = [one for one in large if one.outcome == "cut"]
        if not cut or any(one.outcome in ("installed", "already_had") for one in large):
            continue
        if not _may_refuse(releases.get(follower, "")):
            continue
        yield Finding(
            "problem",
            "snapshot_too_large",
            f"A snapshot of {size(cut[-1].bytes or 0)} to {server(follower)} was interrupted, and may be too large to "
            f"install. Builds of dqlite after v1.17.3 and v1.18.6 accept at most {size(table.MOST_PAYLOAD)}.",
            f"If {server(follower)} runs such a build, shrink the database or run dqlite v1.18.6 there.",
            (follower, leader),
            tuple(one.started for one in cut[:10]),
        )


def _may_refuse(releases: str) -> bool:
    """Whether what a server wrote may be of a release that takes no large snapshots; nothing written says nothing."""
    return not releases or any(one.startswith("dqlite ") and one.endswith("main") for one in releases.split(", "))
