"""The text and the JSON of `disk`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from raft_dissect.disk.results import KINDS
from raft_dissect.disk.small_files import UNCLUSTERED
from raft_dissect.report import SCHEMA
from raft_dissect.report.server_ids import with_id_strings
from raft_dissect.report.text.terminal import SEVERITY_COLOURS, table, wrapped
from raft_dissect.util.escape import visible
from raft_dissect.util.units import counted, duration, size

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.disk.results import DirectoryReport, DiskFinding, DiskReport, StoredSnapshot
    from raft_dissect.report.text.terminal import Style
    from raft_dissect.values import Member

_INDENT = " " * 11
_MAX_ROWS = 20
_CONSEQUENCES = {"drops_entries": "drop entries", "new_cluster": "create a new cluster"}
_STATE_COLOURS = {"sound": "green", "damaged": "red", "unknown": "yellow"}


def disk_record(report: DiskReport) -> dict[str, Any]:
    """Return the JSON object. Its keys are the attributes of the result."""
    return {
        "schema": SCHEMA,
        **report._asdict(),
        "directories": [_directory_record(directory) for directory in report.directories],
        "divergences": [divergence._asdict() for divergence in report.divergences],
        "findings": [_finding_record(finding) for finding in report.findings],
    }


def _directory_record(directory: DirectoryReport) -> dict[str, Any]:
    record = directory._asdict() | {
        "libraries": {name: prediction._asdict() for name, prediction in directory.libraries.items()},
        "server": directory.server and _member_record(directory.server, "name"),
        "members": [_member_record(member, "role") for member in directory.members],
        "snapshots": [snapshot._asdict() for snapshot in directory.snapshots],
        "repair": directory.repair and directory.repair._asdict(),
        "findings": [_finding_record(finding) for finding in directory.findings],
    }
    return with_id_strings(record, "voted_for")


def _member_record(member: Member, extra: str) -> dict[str, Any]:
    return with_id_strings({key: getattr(member, key) for key in ("id", "address", extra)}, "id")


def _finding_record(finding: DiskFinding) -> dict[str, Any]:
    return {"severity": finding.severity, **finding._asdict()}


def disk_text(report: DiskReport, style: Style, width: int | None) -> Iterator[str]:
    """Yield the comparison, if there is one, and then each directory."""
    sections = [_comparison(report, style, width)] if len(report.directories) > 1 else []
    previous = None
    for directory in report.directories:
        sections.append(_directory(directory, previous, style, width))
        previous = directory
    for number, section in enumerate(sections):
        yield from [""] if number else []
        yield from section
    findings = [*report.findings, *(finding for found in report.directories for finding in found.findings)]
    if kinds := dict.fromkeys(finding.kind for finding in findings if KINDS[finding.kind].topics):
        yield ""
        yield from wrapped(f"Troubleshooting: raft-dissect explain {' '.join(kinds)}", width, "")


def _comparison(report: DiskReport, style: Style, width: int | None) -> Iterator[str]:
    newest = ", ".join(report.newest) + (" (equal)" if len(report.newest) > 1 else "")
    cluster = " All logs belong to one cluster." if report.same_cluster else ""
    if report.newest and report.same_cluster is None:
        cluster = " It is unknown whether the logs belong to one cluster."
    for line in wrapped(f"Newest log: {newest or 'not determined'}.{cluster}", width, ""):
        yield style.paint(line, "bold")
    rows = [
        (
            found.path,
            found.server.address if found.server else "-",
            f"{found.last_term:,}",
            f"{found.last_index:,}",
            "running" if found.running else found.state,
        )
        for found in report.directories
    ]
    head = ("directory", "server", "last term", "last index", "state")
    yield from table(head, _without_common_folder(rows), style, frozenset({2, 3}), width=width, has_pairs=False)
    yield from _findings(report.findings, style, width)


def _without_common_folder(rows: Sequence[tuple[str, ...]]) -> list[tuple[str, ...]]:
    """Shorten the paths in the first column, because the table would otherwise cut off the part that differs."""
    paths = [row[0].split("/") for row in rows]
    while all(len(path) > 1 and path[0] == paths[0][0] for path in paths):
        paths = [path[1:] for path in paths]
    return [("/".join(path), *row[1:]) for path, row in zip(paths, rows, strict=True)]


def _verdict(directory: DirectoryReport) -> str:
    if directory.will_start is None:
        return "in use by a running server" if directory.running else "unknown whether the server will start"
    if not directory.will_start:
        return "the server will not start"
    for finding in directory.findings:
        if finding.kind in _CONSEQUENCES:
            return f"the server will start, but {_CONSEQUENCES[finding.kind]}"
    return "the server will start" + (", despite damage" if directory.state == "damaged" else "; no damage found")


def _directory(
    directory: DirectoryReport, previous: DirectoryReport | None, style: Style, width: int | None
) -> Iterator[str]:
    path, verdict = f"{visible(directory.path)}:", _verdict(directory)
    separator = " " if len(path) + len(verdict) < (width or 80) else "\n  "
    yield style.paint(path, "bold") + separator + style.paint(verdict, _STATE_COLOURS[directory.state])
    yield from _findings(directory.findings, style, width)
    yield from [""] if directory.findings else []
    yield from _fact("term", "unknown" if directory.term is None else f"{directory.term:,}", width)
    yield from _fact("log", _log(directory), width)
    for snapshot in directory.snapshots[-_MAX_ROWS:]:
        yield from _fact("snapshot", _snapshot(snapshot), width)
    if directory.configuration_index is None:
        yield from _fact("members", "no configuration is stored", width)
    elif previous is not None and previous.members == directory.members:
        yield from _fact("members", f"as above, from index {directory.configuration_index:,}", width)
    else:
        yield from _fact("members", f"from index {directory.configuration_index:,}", width)
        yield from _members(directory, width)


def _fact(label: str, text: str, width: int | None) -> list[str]:
    return wrapped(text, width, f"  {label:<9}", _INDENT)


def _log(directory: DirectoryReport) -> str:
    if directory.last_index < directory.first_index:
        return "no entries"
    entries = f"entries {directory.first_index:,} to {directory.last_index:,}"
    return f"{entries}; the last is from term {directory.last_term:,}"


def _snapshot(snapshot: StoredSnapshot) -> str:
    text = f"index {snapshot.last_index:,}, {size(snapshot.size)}, {snapshot.state}"
    if snapshot.interval_entries is not None:
        elapsed = f" and {duration(snapshot.interval)}" if snapshot.interval else ""
        text += f"; {counted(snapshot.interval_entries, 'entry')}{elapsed} later"
    return text


def _members(directory: DirectoryReport, width: int | None) -> Iterator[str]:
    shown = directory.members[:_MAX_ROWS]
    column = max((len(member.address) for member in shown), default=0)
    for member in shown:
        own = " (this server)" if directory.server and directory.server.id == member.id else ""
        address = "not clustered:" if member.address == UNCLUSTERED.address else member.address
        yield from wrapped(f"{address:<{min(column, 48)}} {member.role:<7} id {member.id}{own}", width, _INDENT)
    if len(directory.members) > len(shown):
        yield f"{_INDENT}and {len(directory.members) - len(shown):,} more; --json lists all"


def _findings(findings: Sequence[DiskFinding], style: Style, width: int | None) -> Iterator[str]:
    for finding in findings[:_MAX_ROWS]:
        first, *others = _fact(finding.severity, finding.text, width)
        yield first.replace(finding.severity, style.paint(finding.severity, SEVERITY_COLOURS[finding.severity]), 1)
        yield from others
        yield from wrapped(finding.advice, width, _INDENT, _INDENT) if finding.advice else ()
    if len(findings) > _MAX_ROWS:
        yield f"  and {len(findings) - _MAX_ROWS:,} more findings; --json lists all"
