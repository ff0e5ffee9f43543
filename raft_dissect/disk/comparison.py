"""Compares the logs of several members: which is the newest, whether they share a history, and where they diverge."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.disk.findings import listed
from raft_dissect.disk.results import DiskFinding, Divergence
from raft_dissect.disk.small_files import UNCLUSTERED
from raft_dissect.disk.startup import BOOTSTRAP_ID
from raft_dissect.util.units import counted

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.disk.assessment import Assessment
    from raft_dissect.disk.directory import Log

_MIN_RANDOM_ID = 1 << 32
"""go-dqlite generates 64-bit ids, which identify a cluster. LXD counts from 1 in every cluster."""


class Comparison(NamedTuple):
    """See `DiskReport`."""

    newest: tuple[str, ...] = ()
    same_cluster: bool | None = None
    divergences: tuple[Divergence, ...] = ()
    findings: tuple[DiskFinding, ...] = ()


class _Candidate(NamedTuple):
    path: str
    log: Log
    recovery_index: int | None

    @property
    def ends_with_recovery(self) -> bool:
        return self.recovery_index == self.log.last_index

    @property
    def rank(self) -> tuple[int, int, bool]:
        """Raft's rule (section 5.4.1 of the paper). A recovery's entry has no data, so it only breaks a tie."""
        return self.log.highest_term, self.log.last_index - self.ends_with_recovery, self.ends_with_recovery


class _Overlap(NamedTuple):
    """The result of comparing the entries that two logs both have."""

    has_equal_entries: bool
    difference: int | None
    """The first index at which they differ."""
    is_conflict: bool
    """Whether the entries there have the same term, which Raft's Log Matching property rules out."""


def compare(assessments: Sequence[Assessment]) -> Comparison:
    if any(assessment.unreadable for assessment in assessments):
        return Comparison()
    candidates = [
        _Candidate(assessment.directory.path, assessment.usable, assessment.recovery_index())
        for assessment in assessments
        if assessment.usable and assessment.usable.members and assessment.stored.last_index
        if not assessment.usable.lacks_beginning
    ]
    if not candidates:
        return Comparison()
    best = max(candidates, key=lambda candidate: candidate.rank)
    others = [(other, _overlap(best.log, other.log)) for other in candidates if other is not best]
    is_changing = any(assessment.directory.is_in_use for assessment in assessments)
    if is_changing and any(overlap.is_conflict for _, overlap in others):
        return Comparison()  # a segment that was renamed during the read shifts the indexes of the open ones
    verdicts = {other.path: _is_same_cluster(best, other, overlap) for other, overlap in others}
    if foreign := [path for path, verdict in verdicts.items() if verdict is False]:
        finding = DiskFinding(
            "different_clusters",
            f"The log of {best.path} has another history than that of {listed(foreign)}. They belong to different "
            "clusters, a cluster was recreated, or a segment was removed.",
            "Do not start these servers together, and do not choose between them by index.",
            (best.path, *foreign),
        )
        return Comparison(same_cluster=False, findings=(finding,))
    newest = tuple(candidate.path for candidate in candidates if candidate.rank == best.rank)
    differing = [(other, overlap.difference, overlap) for other, overlap in others if overlap.difference is not None]
    findings = [_divergence(best, other, index, overlap.is_conflict) for other, index, overlap in differing]
    if len(assessments) > 1:
        findings += (*_incomplete_recoveries(candidates), *_reservations(assessments, best))
    return Comparison(
        newest=() if any(finding.kind == "logs_conflict" for finding in findings) else newest,
        same_cluster=True if verdicts and all(verdicts.values()) else None,
        divergences=tuple(Divergence(other.path, index) for other, index, _ in differing),
        findings=tuple(findings),
    )


def _overlap(log: Log, other: Log) -> _Overlap:
    has_equal_entries, differences = False, []
    for source in (log, other):
        for index in _comparable_indexes(source):
            ours, theirs = log.entry(index), other.entry(index)
            if ours is None or theirs is None:
                continue
            has_fingerprints = ours[1] is not None and theirs[1] is not None
            if ours[0] != theirs[0] or (has_fingerprints and ours != theirs):
                differences.append((index, ours[0] == theirs[0]))
                break
            has_equal_entries |= has_fingerprints
    return _Overlap(has_equal_entries, *min(differences, default=(None, False)))


def _comparable_indexes(log: Log) -> Iterator[int]:
    """The indexes that have a fingerprint or begin a term, in ascending order, and then the snapshot's."""
    for first, last, segment in log.spans:
        known = len(segment.fingerprints)
        yield from range(first, min(first + known, last + 1))
        yield from (first + position for position, _ in segment.terms if position >= known)
    yield log.snapshot_index


def _is_same_cluster(one: _Candidate, other: _Candidate, overlap: _Overlap) -> bool | None:
    ours, theirs = (
        {(member.id or 0, member.address) for found in log.configurations() for member in found.members}
        for log in (one.log, other.log)
    )
    our_ids, their_ids = (
        {id_ for id_, _ in known if id_ >= _MIN_RANDOM_ID} - {BOOTSTRAP_ID} for known in (ours, theirs)
    )
    if our_ids & their_ids:
        return True
    if overlap.is_conflict and not _follows_recovery(overlap.difference, one, other):
        return False
    if _was_recreated(one.log, other.log) or _was_recreated(other.log, one.log):
        return False
    if any(address != UNCLUSTERED.address for _, address in ours & theirs):
        # A recreated go-dqlite cluster shares its first server with the old one, but no other.
        return True if overlap.has_equal_entries or not (our_ids or their_ids) else None
    # Unrelated servers of one product can start with equal entries, and a recovery can change every address.
    return None if overlap.has_equal_entries or one.recovery_index or other.recovery_index else False


def _was_recreated(log: Log, other: Log) -> bool:
    """Whether a log still has its first configuration, although it has passed a committed change in the other log."""
    first, committed = log.configuration(), other.snapshot.meta.configuration_index if other.snapshot else 0
    return first is not None and first.log_index == 1 and 1 < committed <= min(log.last_index, other.snapshot_index)


def _follows_recovery(index: int | None, *candidates: _Candidate) -> bool:
    return index is not None and any(0 < (candidate.recovery_index or 0) <= index for candidate in candidates)


def _divergence(best: _Candidate, other: _Candidate, index: int, is_conflict: bool) -> DiskFinding:
    paths = (other.path, best.path)
    if other.ends_with_recovery and index == other.recovery_index:
        return DiskFinding(
            "logs_diverge",
            f"The recovery of {other.path} did not use the newest log: {best.path} continues from index {index:,} to "
            f"{best.log.last_index:,}, and those entries may have been committed.",
            f"Do not start {other.path}. Repeat the recovery from {best.path}.",
            paths,
        )
    if _follows_recovery(index, best, other):
        return DiskFinding(
            "logs_conflict",
            f"A recovery split the history at index {index:,}: {other.path} continues to index "
            f"{other.log.last_index:,}, and {best.path} to index {best.log.last_index:,}. Either log can hold "
            "committed entries that the other lacks.",
            "Do not start these servers together. Back up both, and keep the one whose data you need.",
            paths,
        )
    if is_conflict:
        return DiskFinding(
            "logs_conflict",
            f"{other.path} and {best.path} have different entries at index {index:,} in the same term. One of them "
            "has lost a segment, or was recovered earlier.",
            "Do not start these servers together. Compare each with a third member to find the faulty one.",
            paths,
        )
    return DiskFinding(
        "logs_diverge",
        f"The log of {other.path} diverges at index {index:,}. Its last "
        f"{counted(other.log.last_index - index + 1, 'entry')} (up to term {other.log.last_term:,}) will be "
        "overwritten, because a later leader wrote other entries there.",
        f"Do not choose {other.path} as the survivor, even if its log is longer.",
        paths,
    )


def _incomplete_recoveries(candidates: Sequence[_Candidate]) -> Iterator[DiskFinding]:
    recovered = max(candidates, key=lambda candidate: candidate.recovery_index or 0)
    if (index := recovered.recovery_index) is None:
        return
    old = [
        candidate.path
        for candidate in candidates
        if candidate.recovery_index != index
        and (configuration := candidate.log.configuration())
        and configuration.log_index < index
        and configuration.members != recovered.log.members
    ]
    if old:
        yield DiskFinding(
            "recovery_incomplete",
            f"{recovered.path} was recovered at index {index:,}, but the configuration in {listed(old)} is older. If "
            "both sides run, each can elect a leader and accept writes.",
            "Keep the old members stopped. Finish the product's recovery procedure on them, or join them again as new "
            "members.",
            (recovered.path, *old),
        )


def _reservations(assessments: Sequence[Assessment], best: _Candidate) -> Iterator[DiskFinding]:
    """The reasons why a newer log than the best one may exist."""
    for assessment in assessments:
        path, stored, loss = assessment.directory.path, assessment.stored, assessment.loss()
        is_newer = (stored.highest_term, stored.last_index) > best.rank[:2]
        if assessment.is_judged and (stored.lacks_beginning or (loss.segments and (is_newer or not loss.is_exact))):
            yield DiskFinding(
                "newer_entries_damaged",
                f"The damaged log of {path} may have been the newest. It reached at least index "
                f"{stored.last_index:,} in term {stored.highest_term:,}.",
                "Keep a backup of it. A recovery from the newest usable log can lose committed entries.",
                (path,),
            )
    given = {own.id for assessment in assessments if (own := assessment.directory.own)}
    voters = [member for member in best.log.members if member.role == "voter"]
    absent = [voter.address for voter in voters if voter.id not in given]
    unidentified = sum(assessment.directory.own is None for assessment in assessments)
    if len(absent) > unidentified:
        names = "" if unidentified else f": {listed(absent)}"
        yield DiskFinding(
            "voters_not_compared",
            f"The comparison lacks {len(absent) - unidentified} of {counted(len(voters), 'voter')}{names}.",
            "Include every directory that still exists, because it can have a newer log.",
        )
