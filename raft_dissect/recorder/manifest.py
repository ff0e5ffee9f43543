"""The manifest of an incident bundle, and the names of the bundle's files."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, field
from datetime import UTC, datetime
from types import UnionType
from typing import TYPE_CHECKING, Any, TypedDict, Union, get_args, get_origin, get_type_hints

from raft_dissect import __version__
from raft_dissect.recorder.directory import FORMAT, read_json, replace_file
from raft_dissect.util.units import SECOND_NS
from raft_dissect.wire import LAYOUTS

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

    @property
    def has_valid_options(self) -> bool:
        """Whether this release can read a capture with the stored `ports` and `layout`."""
        is_layout = self.layout is None or any(layout.label == self.layout for layout in LAYOUTS)
        return is_layout and all(0 < port < 1 << 16 for port in self.ports or ())

    def write(self, bundle: Path, scratch: Path | None = None) -> None:
        """Replace the bundle's manifest atomically. Raises OSError."""
        replace_file(bundle / MANIFEST, json.dumps(asdict(self), indent=2).encode() + b"\n", scratch)


_TYPES, _FINDING_TYPES = get_type_hints(Manifest), get_type_hints(FindingRecord)


def read_manifest(bundle: Path) -> Manifest | None:
    """Return the manifest; None if it is missing, damaged or in another format. Unknown keys are ignored."""
    found = read_json(bundle / MANIFEST)
    if not isinstance(found, dict):
        return None
    values = {key: found[key] for key in _TYPES if key in found}
    try:
        manifest = Manifest(**values)
        parse_time(manifest.opened)
    except ValueError, TypeError:
        return None
    is_valid = all(_has_type(value, _TYPES[key]) for key, value in values.items())
    return manifest if is_valid and manifest.format == FORMAT else None


def has_later_format(bundle: Path) -> bool:
    """Whether the manifest was written by a release with another format, so that the bundle must not be changed."""
    found = read_json(bundle / MANIFEST)
    return isinstance(found, dict) and type(found.get("format")) is int and found["format"] > FORMAT


def salvaged_manifest(bundle: Path) -> Manifest:
    """Return a manifest for a bundle that has lost its own, from the bundle's name. Raises ValueError."""
    time, kind = bundle.name.split("-")[:2]
    opened = datetime.strptime(time, "%Y%m%dT%H%M%S%z").strftime(_TIME)
    trigger = FindingRecord(kind=kind, severity="warning", text="The manifest was damaged.", servers=[], time=opened)
    return Manifest(trigger=trigger, findings=[trigger], opened=opened)


def _has_type(value: object, hint: Any) -> bool:
    """Whether a JSON value matches a type annotation of `Manifest`."""
    origin, inner = get_origin(hint), get_args(hint)
    if origin in (Union, UnionType):
        return any(_has_type(value, option) for option in inner)
    if isinstance(value, list):
        return origin is list and all(_has_type(item, inner[0]) for item in value)
    if isinstance(value, dict) and hint is FindingRecord:
        return all(key in value and _has_type(value[key], kind) for key, kind in _FINDING_TYPES.items())
    if isinstance(value, dict):
        return origin is dict and all(_has_type(item, inner[1]) for item in value.values())
    return type(value) is hint


def finding_record(finding: Finding, time_ns: int | None, names: ServerNames) -> FindingRecord:
    """Describe a finding. Its text names the servers as the report does, while `servers` holds their ids or hosts."""
    time = None if time_ns is None else time_text(time_ns)
    servers, text = [str(server) for server in finding.servers], names.named(finding.text)
    return FindingRecord(kind=finding.kind, severity=finding.severity, text=text, servers=servers, time=time)


def time_text(time_ns: int) -> str:
    """Format a time according to RFC 3339."""
    return datetime.fromtimestamp(time_ns // SECOND_NS, UTC).strftime(_TIME)


def time_in_name(time_ns: int) -> str:
    """Format a time for use in a file name, such as 20260131T235959Z."""
    return time_text(time_ns).replace("-", "").replace(":", "")


def parse_time(text: str) -> int:
    """Parse a time into nanoseconds since the epoch. Raises ValueError."""
    return int(datetime.strptime(text, _TIME).replace(tzinfo=UTC).timestamp()) * SECOND_NS
