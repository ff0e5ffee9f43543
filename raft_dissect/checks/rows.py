"""Summarizes the result of `audit` or `health` for one capture as a flat row. Worker processes run this code."""

from __future__ import annotations

import os
from collections import Counter
from typing import TYPE_CHECKING, Any, Literal, NamedTuple

from raft_dissect.capture import CaptureError, UnavailableError, open_capture
from raft_dissect.capture.running_time import RunningTime
from raft_dissect.checks.reading import open_for_audit, read_all, read_audit
from raft_dissect.dissection import Dissection

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping, Sequence
    from datetime import tzinfo

    from raft_dissect.report.audit.words import FailOn
    from raft_dissect.report.tabular.schema import Schema

AUDIT: Schema = {
    "result": "text",
    **dict.fromkeys(("messages", "violations", "suspects", "warnings", "notes"), "int"),
    "rules": "text",
}
HEALTH: Schema = {
    "state": "text",
    "clusters": "int",
    "leader": "text",
    "term": "uint",
    "may_fail": "int",
    "summary": "text",
}


class Problem(NamedTuple):
    """The reason why a capture was not checked, or was only partly checked."""

    kind: Literal["damaged", "unavailable", "internal"]
    text: str


class Checked(NamedTuple):
    values: Mapping[str, Any] = {}
    """The columns of `AUDIT` or `HEALTH`; empty if nothing could be read."""
    problem: Problem | None = None
    fails: bool = False
    """Whether the audit has a finding at or above the `fail_on` level."""


def check_capture(check: Callable[[Sequence[str]], Checked], path: str) -> Checked:
    """Check a file, or treat a folder's capture files as one capture. Errors are returned in the `problem` field."""
    try:
        files, skipped = _files_in(path) if os.path.isdir(path) else ([path], None)
        checked = check(files)
    except UnavailableError as error:
        return Checked(problem=Problem("unavailable", _describe(error, path)))
    except CaptureError as error:
        return Checked(problem=Problem("damaged", _describe(error, path)))
    except Exception as error:  # keep checking other captures; omit the message, which may quote captured data
        return Checked(
            problem=Problem("internal", f"internal error ({type(error).__name__}); check this capture alone")
        )
    if checked.problem is None and skipped is not None:
        return checked._replace(problem=Problem("damaged", _describe(skipped, path)))
    return checked


def _describe(error: CaptureError, path: str) -> str:
    return error.problem if error.path == path else str(error)


def _files_in(folder: str) -> tuple[list[str], CaptureError | None]:
    """Return the capture files in a folder, without recursing, and the first read error, if any.

    Only files that are named like captures can cause a read error. Other files, such as logs, are ignored. Raises
    CaptureError if the folder contains no capture.
    """
    try:
        paths = sorted(entry.path for entry in os.scandir(folder) if entry.is_file())
    except OSError as error:
        raise CaptureError(folder, error.strerror or "cannot be listed") from error
    files, skipped = [], None
    for path in paths:
        try:
            open_capture([path]).close()
            files.append(path)
        except CaptureError as error:
            if skipped is None and ".pcap" in os.path.basename(path):
                skipped = error
    if not files:
        raise skipped or CaptureError(folder, "this folder has no capture file; subfolders are not searched")
    return files, skipped


def audit_row(files: Sequence[str], *, reading: Mapping[str, Any], off: Collection[str], fail_on: FailOn) -> Checked:
    """Audit one capture, counting repeated findings once. `reading` holds arguments for `Dissection`."""
    from raft_dissect.report.audit.words import LEVELS, fails, level  # `health` does not need it

    dissection = open_for_audit(files, **reading)
    audited, damage = read_audit(dissection, off)
    findings, messages = audited.verdicts.findings, audited.verdicts.messages
    levels = Counter(map(level, findings))
    worst = next((name for name in LEVELS if levels[name] and name != "chat"), None)
    values = {
        "result": worst or ("ok" if messages else "no_raft"),
        "messages": messages,
        **{f"{name}s": levels[name] for name in LEVELS if name != "chat"},
        "rules": sorted({finding.rule.id for finding in findings if level(finding) == worst}),
    }
    return Checked(values, _problem(dissection, damage), fails(findings, fail_on))


def health_row(
    files: Sequence[str], *, reading: Mapping[str, Any], servers: int, zone: tzinfo, names: Mapping[str, str]
) -> Checked:
    """Check one capture and describe its least healthy cluster. `reading` holds arguments for `Dissection`."""
    from raft_dissect.report.health import health_lines, worst  # `audit` does not need it
    from raft_dissect.report.names import names_in
    from raft_dissect.report.times import Clock
    from raft_dissect.results.builder import ReportBuilder
    from raft_dissect.results.condition import conditions

    time, builder = RunningTime(), ReportBuilder()
    dissection = Dissection(files, watch_sealed=True, time=time, **reading)
    damage = read_all(dissection, builder.feed)
    report = builder.report(dissection)
    found = conditions(report, reading["ports"] or (), servers)
    shown = next(condition for condition in found if condition.state == worst(found))
    (line,) = health_lines([shown], Clock(zone, time.clock_ns), names_in(report.all_clusters, names))
    values = {
        "state": shown.state,
        "clusters": len(report.all_clusters),
        "leader": shown.leader,
        "term": shown.term,
        "may_fail": None if shown.members is None else shown.members.may_fail,
        "summary": line,
    }
    return Checked(values, _problem(dissection, damage))


def _problem(dissection: Dissection, damage: str | None) -> Problem | None:
    if damage is not None:
        return Problem("damaged", damage)
    decryption = dissection.decryption
    if decryption is None or not decryption.required:
        return None
    from raft_dissect.tls.notices import no_secret_matches, remarks  # imported lazily: few captures have TLS

    return Problem("unavailable", "; ".join(remarks(decryption))) if no_secret_matches(decryption) else None
