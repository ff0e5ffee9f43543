"""The parsed files of one data directory, and the log that they form."""

from __future__ import annotations

import errno
import os
from bisect import bisect_right
from itertools import pairwise
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture.detection.member_lists import LXD_DATABASE
from raft_dissect.disk import snapshots
from raft_dissect.disk.segments import Members, Segment
from raft_dissect.disk.small_files import CLUSTER, INFO, MemberFile, Metadata
from raft_dissect.disk.snapshots import META_SUFFIX, Data, Meta, Snapshot

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence

    from raft_dissect.values import Member

LOCK = "dqlite-lock"
"""Created by the dqlite releases that include their own Raft library, and never removed."""
LXD_DUMP = "db.bin"


class Unreadable(NamedTuple):
    """A file that cannot be judged."""

    reason: str
    """Completes a sentence about the file."""
    is_io_error: bool = False
    """Whether the disk or the file system has failed, rather than the file being of the wrong kind or format."""


Content = Segment | Meta | Data | Metadata | MemberFile | Unreadable | None
"""None stands for a file that matters only by its existence."""


class Configuration(NamedTuple):
    """The members of a cluster, from one entry of the log or from a snapshot. It may be uncommitted."""

    log_index: int
    members: Members


class Directory(NamedTuple):
    """A Raft directory. The `local.db` beside it counts as one of its files."""

    path: str
    files: Mapping[str, Content]
    is_in_use: bool = False
    """Whether a server is running on it. Its files can then be half-written."""

    def having[T](self, type_: type[T]) -> dict[str, T]:
        """The files with one type of content, sorted by name."""
        return {name: content for name in sorted(self.files) if isinstance(content := self.files[name], type_)}

    def require_sound_disk(self) -> None:
        """Raise OSError with EIO if some file could not be read for that reason."""
        if any(file.is_io_error for file in self.having(Unreadable).values()):
            raise OSError(errno.EIO, os.strerror(errno.EIO), self.path)

    def without(self, names: Collection[str]) -> Directory:
        return self._replace(files={name: self.files[name] for name in self.files.keys() - names})

    def snapshots(self) -> list[Snapshot]:
        """The snapshots that a server considers, oldest first: those with both files and some data."""
        found = []
        for name, data in self.having(Data).items():
            meta, match = self.files.get(name + META_SUFFIX), snapshots.NAME.fullmatch(name)
            if match and data.size and isinstance(meta, Meta):
                term, index, time_ms = map(int, match.groups())
                found.append(Snapshot(term=term, last_index=index, time_ms=time_ms, name=name, meta=meta, data=data))
        return sorted(found)

    def closed_segments(self) -> list[Span]:
        """The closed segments with the indexes in their names, sorted by name."""
        return [
            Span(segment.first, segment.last, segment)
            for segment in self.having(Segment).values()
            if segment.first is not None and segment.last is not None
        ]

    def open_segments(self) -> list[Segment]:
        """The open segments, oldest first."""
        found = (segment for segment in self.having(Segment).values() if segment.is_open)
        return sorted(found, key=lambda segment: int(segment.name.removeprefix("open-")))

    @property
    def own(self) -> Member | None:
        """The server that the directory belongs to; None if no file identifies it."""
        return next((file.own for file in self.having(MemberFile).values() if file.own), None)

    @property
    def is_dqlite(self) -> bool:
        """Whether the application is known to be dqlite or cowsql, which determines the format of snapshots."""
        return any(name in self.files for name in (INFO, CLUSTER, LXD_DATABASE, LXD_DUMP, LOCK))

    def stored_log(self) -> Log:
        """The log according to the file names and to whatever is readable, whether or not a server would load it."""
        snapshot = next((found for found in reversed(self.snapshots()) if not found.meta.damage), None)
        spans = sorted(self.closed_segments(), key=lambda span: (span.first, span.last))
        last = max((span.last for span in spans), default=snapshot.last_index if snapshot else 0)
        for segment in self.open_segments():
            if segment.count:
                spans.append(Span(last + 1, last + segment.count, segment))
                last += segment.count
        return Log(snapshot, spans)


class Span(NamedTuple):
    """The indexes that the entries of a segment have in a log."""

    first: int
    last: int
    segment: Segment


class Log:
    """A snapshot and the segments around it, in order."""

    def __init__(self, snapshot: Snapshot | None, spans: Sequence[Span]) -> None:
        self.snapshot, self.spans = snapshot, spans
        self.snapshot_index = snapshot.last_index if snapshot else 0
        self.first_index = spans[0].first if spans else self.snapshot_index + 1
        self.last_index = max([self.snapshot_index, *(span.last for span in spans)])
        self._firsts = [span.first for span in spans]

    @property
    def lacks_beginning(self) -> bool:
        """Whether its entries are numbered from 1 by mistake. The first entry of every log is a configuration."""
        if self.snapshot is not None or not self.spans or self.first_index != 1:
            return False
        segment = self.spans[0].segment
        return segment.intact > 0 and 0 not in dict(segment.configurations)

    def terms(self) -> Iterator[tuple[int, int]]:
        """Yield the index and the term of the first entry of each segment and of each term."""
        for first, last, segment in self.spans:
            yield from ((first + position, term) for position, term in segment.terms if first + position <= last)

    @property
    def last_term(self) -> int:
        """The term of the last readable entry; 0 for an empty log."""
        newest = max(self.terms(), default=(0, 0))
        if self.snapshot and (self.last_index == self.snapshot_index or not newest[0]):
            return self.snapshot.term
        return newest[1]

    @property
    def highest_term(self) -> int:
        """Equal to `last_term`, except after a recovery, which appends an entry of term 1."""
        return max([self.snapshot.term if self.snapshot else 0, *(term for _, term in self.terms())])

    def term_decrease(self) -> int | None:
        """The last index at which the term decreases, which Raft itself never causes."""
        return max((index for (_, before), (index, term) in pairwise(self.terms()) if term < before), default=None)

    def entry(self, index: int) -> tuple[int, int | None] | None:
        """The term of an entry, and its fingerprint if that is known; None if the entry is not available."""
        if self.spans and index >= self.first_index:
            first, last, segment = self.spans[bisect_right(self._firsts, index) - 1]
            position = index - first
            if index <= last and position < segment.intact:
                _, term = segment.terms[bisect_right(segment.terms, position, key=lambda start: start[0]) - 1]
                return term, segment.fingerprints[position] if position < len(segment.fingerprints) else None
        return (self.snapshot.term, None) if self.snapshot and index == self.snapshot_index else None

    def configurations(self) -> list[Configuration]:
        """The valid configurations in the snapshot and the segments, oldest first."""
        found = {self.snapshot.meta.configuration_index: self.snapshot.meta.members} if self.snapshot else {}
        for first, last, segment in self.spans:
            found |= {first + at: members for at, members in segment.configurations if members and first + at <= last}
        return [Configuration(index, found[index]) for index in sorted(found)]

    def configuration(self) -> Configuration | None:
        """The configuration in effect: Raft uses the newest one, committed or not."""
        return next(reversed(self.configurations()), None)

    @property
    def members(self) -> Members:
        configuration = self.configuration()
        return configuration.members if configuration else ()
