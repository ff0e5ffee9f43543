"""Read a whole capture for a check, and note whether its files were intact."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from raft_dissect.capture.running_time import RunningTime
from raft_dissect.dissection import Dissection
from raft_dissect.values import Diagnostic

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

    from raft_dissect.dissection import Source
    from raft_dissect.report.audit.words import Audited
    from raft_dissect.values.batches import MessageBatch


def read_all(dissection: Dissection, feed: Callable[[MessageBatch], object]) -> str | None:
    """Feed every batch, and return a description of the first file damage or truncation, if any."""
    damage = None
    for batch in dissection.batches():
        feed(batch)
        for _, event in batch.others:
            if damage is None and isinstance(event, Diagnostic) and event.kind in ("file_damaged", "file_truncated"):
                damage = f"after frame {event.place.frame}: {event.detail}"
                damage = f"{dissection.files[event.place.file]}: {damage}" if len(dissection.files) > 1 else damage
    return damage


def open_for_audit(source: Source, **reading: Any) -> Dissection:
    """Open a capture for `read_audit`. `reading` holds additional arguments for `Dissection`."""
    return Dissection(source, digest_data=True, time=RunningTime(), **reading)


def read_audit(dissection: Dissection, off: Collection[str]) -> tuple[Audited, str | None]:
    """Audit a capture, skipping the rules in `off`. Return the result, and any damage as `read_all` describes it."""
    from raft_dissect.audit.builder import AuditBuilder  # imported lazily: `health` needs no rules
    from raft_dissect.report.audit.words import Audited

    builder = AuditBuilder(off, members=dissection.members)
    damage = read_all(dissection, builder.feed)
    seen = dissection.statistics
    return Audited(builder.verdicts(dissection), dissection.files, seen.packets, seen.first_ns, seen.last_ns), damage
