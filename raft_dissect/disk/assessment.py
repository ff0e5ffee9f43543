"""Combines the predictions for one directory: whether the server starts, and which entries survive."""

from __future__ import annotations

from itertools import pairwise
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture.detection.member_lists import LXD_DATABASE
from raft_dissect.disk.directory import Unreadable
from raft_dissect.disk.repair import plan_repair
from raft_dissect.disk.segments import Segment
from raft_dissect.disk.small_files import CLUSTER, INFO, JOIN, METADATA_FILES, MemberFile
from raft_dissect.disk.startup import LIBRARIES, likely_library, snapshot_damage, start

if TYPE_CHECKING:
    from raft_dissect.disk.directory import Directory, Log
    from raft_dissect.disk.segments import Members
    from raft_dissect.disk.snapshots import Snapshot
    from raft_dissect.disk.startup import Library


class Loss(NamedTuple):
    """The stored entries that are not part of a loaded log."""

    segments: tuple[Segment, ...]
    entries: int
    is_exact: bool
    """False if some data is too damaged to count its entries."""


class Assessment:
    """The predictions for one directory."""

    def __init__(self, directory: Directory, library: Library | None) -> None:
        self.directory = directory
        self.library = library or likely_library(directory)
        self.starts = {name: start(directory, name) for name in LIBRARIES}
        self.start = self.starts[self.library]
        self.unreadable = {name: file.reason for name, file in directory.having(Unreadable).items()}
        local = directory.files.get(LXD_DATABASE)
        if isinstance(local, MemberFile) and local.damage:  # only the product knows what it does then
            self.unreadable[LXD_DATABASE] = local.damage
        self.is_judged = not (directory.is_in_use or self.unreadable)
        """Whether the files are complete and at rest, so that damage can be reported."""
        self.plan = plan_repair(directory, self.library) if self.is_judged and self.start.failure else None
        self.stored = directory.stored_log()
        self.log = self.start.log if self.is_judged and self.start.log else self.stored
        """The log to report: the one that the server loads, or else the stored one."""
        self.usable = self._usable_log() if self.is_judged else self.stored
        """The log that this member can contribute to a recovery."""

    def _usable_log(self) -> Log | None:
        if log := self.plan.log if self.plan else self.start.log:
            return log
        # Files that do not hold the log can be restored without losing entries.
        log_files = self.directory.without((INFO, CLUSTER, JOIN, *METADATA_FILES, LXD_DATABASE))
        plan = plan_repair(log_files, self.library)
        return start(log_files, self.library).log or (plan.log if plan else None)

    @property
    def unverified_snapshot(self) -> Snapshot | None:
        """The snapshot that the server would load, if its content could not be verified."""
        snapshot = self.usable.snapshot if self.usable else None
        if snapshot is None or snapshot_damage(self.directory, snapshot):
            return None
        return snapshot if snapshot.data.state in ("unverified", "foreign") else None

    @property
    def will_start(self) -> bool | None:
        if not self.is_judged or (self.start.failure is None and self.unverified_snapshot):
            return None
        return self.start.failure is None

    def loss(self) -> Loss:
        """What the start or the repair loses. Segments that were removed earlier leave no trace."""
        loaded = {span.segment: span.last - span.first + 1 for span in (self.usable.spans if self.usable else ())}
        last_index = self.usable.last_index if self.usable else 0
        lost = {}
        for segment in self.directory.having(Segment).values():
            if segment.first is not None and segment.last is not None:
                count = segment.last - max(segment.first - 1, last_index)
            else:
                count = segment.count - loaded.get(segment, 0)
            if count > 0 or (segment.is_open and segment.has_unparsed_data):
                lost[segment] = count
        entries = max(sum(lost.values()), self.stored.last_index - last_index) if lost else 0  # including gaps
        is_exact = not any(found.is_open and found.has_unparsed_data for found in lost)
        return Loss(tuple(lost), entries, is_exact)

    def recovery_index(self) -> int | None:
        """The index of the last forced configuration, if the log still shows one.

        A recovery writes its entry into a segment of its own. Most libraries give it term 1, so the term decreases.
        Otherwise it is recognized by changing more than Raft allows in one step.
        """
        log = self.usable or self.stored
        alone = {span.first for span in log.spans if span.first == span.last}
        configurations = log.configurations()
        found = {
            after.log_index
            for before, after in pairwise(configurations)
            if after.log_index in alone and _changed_servers(before.members, after.members) > 1
        }
        found |= {log.term_decrease() or 0} & {configuration.log_index for configuration in configurations}
        return max(found, default=None)


def _changed_servers(before: Members, after: Members) -> int:
    return len({member.id for member in set(before) ^ set(after)})
