"""The output of `record list`: the contents of the ring, and the bundles."""

from __future__ import annotations

from dataclasses import asdict
from itertools import pairwise
from typing import TYPE_CHECKING, Any

from raft_dissect.recorder.bundles import bundles_in
from raft_dissect.recorder.directory import FORMAT
from raft_dissect.recorder.manifest import read_manifest, time_text
from raft_dissect.recorder.ring import read_segments
from raft_dissect.util.escape import escaped
from raft_dissect.util.units import SECOND_NS, counted, duration, size

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from raft_dissect.recorder.directory import Directory


def listing(directory: Directory) -> dict[str, Any]:
    """The JSON of `record list`. Raises OSError."""
    segments = read_segments(directory)
    filled = [segment for segment in segments if segment.extent.size]
    extents = [segment.extent for segment in filled]
    ring = {
        "begin": time_text(extents[0].first_ns) if extents else None,
        "end": time_text(extents[-1].last_ns) if extents else None,
        "seconds": round(sum(extent.span_ns for extent in extents) / SECOND_NS, 3),
        "bytes": sum(segment.occupied for segment in segments),
        "runs": len(filled) - sum(first.is_continued_by(second) for first, second in pairwise(filled)),
    }
    incidents, pending = ([*map(_bundle, bundles_in(folder))] for folder in (directory.incidents, directory.pending))
    return {"format": FORMAT, "ring": ring, "incidents": incidents, "pending": pending}


def _bundle(path: Path) -> dict[str, Any]:
    manifest = read_manifest(path)
    return {"path": str(path), "manifest": manifest and asdict(manifest)}


def listing_lines(found: dict[str, Any]) -> Iterator[str]:
    """Format the listing as human-readable lines."""
    ring = found["ring"]
    if ring["begin"] is None:
        yield "Ring: empty"
    else:
        gaps = f", {counted(ring['runs'] - 1, 'gap')}" if ring["runs"] > 1 else ""
        yield f"Ring: {duration(ring['seconds'])} from {ring['begin']} to {ring['end']}, {size(ring['bytes'])}{gaps}"
    yield f"Incidents: {len(found['incidents']) or 'none'}"
    for bundle in found["incidents"]:
        yield from _bundle_lines(bundle)
    if found["pending"]:
        yield f"Open, or awaiting their reports: {len(found['pending'])}"
    for bundle in found["pending"]:
        yield from _bundle_lines(bundle)


def _bundle_lines(bundle: dict[str, Any]) -> Iterator[str]:
    manifest = bundle["manifest"]
    if manifest is None:
        yield f"  {escaped(bundle['path'])} (unreadable manifest)"
        return
    finding = manifest["first_finding"] or manifest["trigger"]
    yield f"  {escaped(bundle['path'])}" + (
        f" ({counted(manifest['repeats'], 'repeat')})" if manifest["repeats"] else ""
    )
    yield escaped(f"    {finding['severity']}: {finding['text']}")
