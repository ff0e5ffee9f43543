"""Reads data directories, and builds the report."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from raft_dissect.capture.borrowed import BinaryFile, BorrowedFile, is_binary_file
from raft_dissect.capture.errors import CaptureError, UnavailableError
from raft_dissect.diagnosis.findings import SEVERITIES
from raft_dissect.disk.assessment import Assessment
from raft_dissect.disk.comparison import Comparison, compare
from raft_dissect.disk.findings import directory_findings
from raft_dissect.disk.host import local_directories
from raft_dissect.disk.results import KINDS, DirectoryReport, DiskReport, Prediction, Repair, StoredSnapshot
from raft_dissect.disk.small_files import METADATA_FILES, Metadata
from raft_dissect.disk.sources import read_directories
from raft_dissect.disk.startup import LIBRARIES, newest_metadata, snapshot_damage

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from raft_dissect.disk.results import DiskFinding, DiskState
    from raft_dissect.disk.startup import Library


def analyze_directories(
    paths: Sequence[str | os.PathLike[str] | BinaryFile], library: Library | None = None
) -> DiskReport:
    """See `api.data_directories`."""
    if library is not None and library not in LIBRARIES:
        raise ValueError(f"library must be one of {', '.join(LIBRARIES)}")
    sources = _named(paths or _local_directories())
    found = (directory for name, archive in sources.items() for directory in read_directories(name, archive))
    directories = {os.path.normpath(directory.path): directory for directory in found}
    assessments = [Assessment(directory, library) for directory in directories.values()]
    # The products on one host are separate clusters.
    comparison = compare(assessments) if paths or len(assessments) == 1 else Comparison()
    reports = tuple(map(_report, assessments))
    return DiskReport(
        state=_worst([_state(comparison.findings), *(report.state for report in reports)]),
        directories=reports,
        newest=comparison.newest,
        same_cluster=comparison.same_cluster,
        divergences=comparison.divergences,
        findings=_by_severity(comparison.findings),
    )


def _named(paths: Iterable[str | os.PathLike[str] | BinaryFile]) -> dict[str, BorrowedFile | None]:
    """Return each distinct path, and each open archive under a name of its own."""
    sources: dict[str, BorrowedFile | None] = {}
    for number, path in enumerate(paths, 1):
        if is_binary_file(path):
            archive = BorrowedFile(path)
            sources[f"{archive.name} {number}" if archive.name in sources else archive.name] = archive
        else:
            sources[os.fspath(path)] = None
    return sources


def _local_directories() -> list[str]:
    try:
        paths = local_directories()
    except PermissionError as error:
        raise UnavailableError(error.filename, "permission denied; run the command with sudo") from None
    if not paths:
        hint = "" if os.geteuid() == 0 else ", or run the command with sudo"
        raise CaptureError("this host", f"no data directory found; pass its path{hint}")
    return paths


def _by_severity(findings: Iterable[DiskFinding]) -> tuple[DiskFinding, ...]:
    return tuple(sorted(findings, key=lambda finding: SEVERITIES.index(finding.severity)))


def _state(findings: Iterable[DiskFinding]) -> DiskState:
    return _worst([KINDS[finding.kind].state for finding in findings])


def _worst(states: Sequence[DiskState]) -> DiskState:
    return "damaged" if "damaged" in states else "unknown" if "unknown" in states else "sound"


def _report(assessment: Assessment) -> DirectoryReport:
    directory, log, plan = assessment.directory, assessment.log, assessment.plan
    findings, configuration = _by_severity(directory_findings(assessment)), log.configuration()
    metadata = assessment.start.metadata if assessment.will_start else newest_metadata(directory)
    is_damaged = any(file.damage for file in directory.having(Metadata).values())
    has_term = not is_damaged and assessment.unreadable.keys().isdisjoint(METADATA_FILES)
    predictions = {
        library: Prediction(start.outcome, start.failure and start.failure.file, start.last_index)
        for library, start in assessment.starts.items()
    }
    return DirectoryReport(
        path=directory.path,
        state="unknown" if directory.is_in_use else _state(findings),
        will_start=assessment.will_start,
        running=directory.is_in_use,
        library=assessment.library,
        libraries={} if assessment.will_start is None else predictions,
        server=directory.own and directory.own._replace(role=None),
        term=metadata.term if has_term else None,
        voted_for=metadata.voted_for if has_term else None,
        first_index=log.first_index,
        last_index=log.last_index,
        last_term=log.last_term,
        configuration_index=configuration.log_index if configuration else None,
        members=log.members,
        snapshots=tuple(_snapshots(assessment)),
        repair=Repair(plan.files, plan.log.last_index, assessment.loss().entries) if plan else None,
        findings=findings,
    )


def _snapshots(assessment: Assessment) -> Iterator[StoredSnapshot]:
    previous = None
    for snapshot in assessment.directory.snapshots():
        damage = snapshot_damage(assessment.directory, snapshot)
        is_intact = snapshot.data.state == "intact" and not damage
        elapsed_ms = snapshot.time_ms - previous.time_ms if previous else 0
        yield StoredSnapshot(
            file=snapshot.name,
            term=snapshot.term,
            last_index=snapshot.last_index,
            size=snapshot.data.size,
            state="intact" if is_intact else "damaged" if damage and assessment.is_judged else "unverified",
            interval_entries=snapshot.last_index - previous.last_index if previous else None,
            interval=elapsed_ms / 1000 if elapsed_ms > 0 else None,
        )
        previous = snapshot
