"""The manifest of an incident bundle, and the names of the bundle's files."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, field, fields
from datetime import datetime, timezone
from typing import TYPE_CHECKING, TypedDict

from raft_dissect import __version__
from raft_dissect.recorder.directory import FORMAT, replace_file
from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    from pathlib import Path

    from raft_dissect.diagnosis import Finding
    from raft_dissect.report.names import ServerNames

MANIFEST, CAPTURE, MEMBERS = "manifest.json", "capture.pcapng.gz", "members.json"
_TIME = "%Y-%m-%dT%H:%M:%SZ"


class FindingRecord(TypedDict):
    kind: str
    severity: str
    text: str
    servers: list[str]
    time: str | None
    """The time at which the finding began."""


@dataclass(kw_only=True)
class Manifest:
    """The keys of `manifest.json`, which docs/compatibility.md describes. Times are in UTC, to the second."""

    format: int = FORMAT
    version: str = __version__
    trigger: FindingRecord
    findings: list[FindingRecord]
    """All findings that began while the incident was open, starting with the trigger."""
    first_finding: FindingRecord | None = None
    """The first finding in the bundle's report."""
    opened: str
    closed: str | None = None
    closed_by: str = "crash"
    repeats: int = 0
    begin: str | None = None
    end: str | None = None
    """The period that the capture covers."""
    truncated: bool = False
    """Whether the capture ends early for lack of space."""
    drops: int = 0
    """Number of packets dropped during the captured period."""
    content: bool = False
    sources: list[str] = field(default_factory=list)
    ports: list[int] | None = None
    layout: str | None = None
    names: dict[str, str] = field(default_factory=dict)
    files: dict[str, int] = field(default_factory=dict)
    """The size in bytes of each file other than the manifest."""

    def write(self, bundle: Path, scratch: Path | None = None) -> None:
        """Replace the bundle's manifest atomically. Raises OSError."""
        replace_file(bundle / MANIFEST, json.dumps(asdict(self), indent=2).encode() + b"\n", scratch)


def read_manifest(bundle: Path) -> Manifest | None:
    """Return the manifest; None if it is missing, damaged or in another format. Unknown keys are ignored."""
    try:
        found = json.loads((bundle / MANIFEST).read_bytes())
        manifest = Manifest(**{key.name: found[key.name] for key in fields(Manifest) if key.name in found})
        parse_time(manifest.opened)
        records = (manifest.trigger, manifest.first_finding or manifest.trigger, *manifest.findings)
        is_valid = all(record.keys() >= FindingRecord.__required_keys__ for record in records)
    except (OSError, ValueError, TypeError, AttributeError):
        return None
    return manifest if is_valid and manifest.format == FORMAT else None


def finding_record(finding: Finding, time_ns: int | None, names: ServerNames) -> FindingRecord:
    """Describe a finding. Its text names the servers as the report does, while `servers` holds their ids or hosts."""
    time = None if time_ns is None else time_text(time_ns)
    servers, text = [str(server) for server in finding.servers], names.shortened(finding.text)
    return FindingRecord(kind=finding.kind, severity=finding.severity, text=text, servers=servers, time=time)


def time_text(time_ns: int) -> str:
    """Format a time according to RFC 3339."""
    return datetime.fromtimestamp(time_ns // SECOND_NS, timezone.utc).strftime(_TIME)


def time_in_name(time_ns: int) -> str:
    """Format a time for use in a file name, such as 20260131T235959Z."""
    return time_text(time_ns).replace("-", "").replace(":", "")


def parse_time(text: str) -> int:
    """Parse a time into nanoseconds since the epoch. Raises ValueError."""
    return int(datetime.strptime(text, _TIME).replace(tzinfo=timezone.utc).timestamp()) * SECOND_NS
