"""Replays what a server does with its data directory when it starts.

Sources: `uv.c`, `uv_segment.c`, `uv_metadata.c` and `start.c` of the releases in `LIBRARIES`, `server.c` of dqlite,
and `app.go` of go-dqlite v1.11.5. Automatic recovery is assumed to be enabled, which is the default since v0.14.0.
Only dqlite is built with assertions by default, so the other libraries accept some invalid logs.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect.disk.directory import LOCK, Log, Span
from raft_dissect.disk.segments import Segment
from raft_dissect.disk.small_files import CLUSTER, INFO, JOIN, MemberFile, Metadata
from raft_dissect.disk.snapshots import META_SUFFIX
from raft_dissect.values import Member

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.disk.directory import Directory
    from raft_dissect.disk.snapshots import Snapshot

Library = Literal["raft", "dqlite", "cowsql"]
LIBRARIES: dict[Library, str] = {"raft": "canonical/raft 0.15", "dqlite": "dqlite 1.18", "cowsql": "cowsql/raft 0.22"}
"""The releases whose behaviour is modelled."""
Outcome = Literal["starts", "fails", "hangs"]
"""`fails` is an error or a crash. `hangs` is an endless busy loop."""

BOOTSTRAP_ID = 3297041220608546238
"""The id of go-dqlite's first server. dqlite treats id 1 in the same way."""
_FIRST_SEGMENT = f"{1:016}-{1:016}"
UNCOMPRESSED = "is not compressed, which is an error unless compression is disabled"


class Failure(NamedTuple):
    """The reason why a server does not start."""

    file: str
    reason: str
    """Completes a sentence about the file."""
    outcome: Outcome = "fails"


class Start(NamedTuple):
    """The result of one attempt to start."""

    failure: Failure | None
    log: Log | None
    """The loaded log; None after a failure."""
    metadata: Metadata
    set_aside: tuple[str, ...]
    """The segments that the server renames to `corrupt-TIME-NAME`, even if it then fails."""
    bootstraps: bool
    """Whether the server finds no term, and therefore tries to create a new cluster."""

    @property
    def outcome(self) -> Outcome:
        return self.failure.outcome if self.failure else "starts"

    @property
    def last_index(self) -> int | None:
        return self.log.last_index if self.log else None


class _StartError(Exception):
    def __init__(self, file: str, reason: str, outcome: Outcome = "fails") -> None:
        self.failure = Failure(file, reason, outcome)


class _CorruptionError(_StartError):
    """RAFT_CORRUPT, after which a server loads the directory a second time."""


def likely_library(directory: Directory) -> Library:
    """The library that most likely runs on a directory."""
    if LOCK in directory.files:
        return "dqlite"
    # Only cowsql/raft writes uncompressed snapshots by default.
    is_uncompressed = any(snapshot.data.state == "uncompressed" for snapshot in directory.snapshots())
    return "cowsql" if is_uncompressed or "incus" in directory.path.split("/") else "raft"


def is_first_server(member: Member | None) -> bool:
    """Whether this server creates a new cluster if its directory has no metadata."""
    return member is not None and member.id in (1, BOOTSTRAP_ID)


def newest_metadata(directory: Directory) -> Metadata:
    return max(directory.having(Metadata).values(), default=Metadata())


def snapshot_damage(directory: Directory, snapshot: Snapshot) -> Failure | None:
    """The file of a snapshot that is damaged, if any."""
    if snapshot.meta.damage:
        return Failure(snapshot.name + META_SUFFIX, snapshot.meta.damage)
    reason = {
        "invalid": "fails LZ4 decompression or its checksum",
        "truncated": "ends inside its LZ4 frame",
        "unterminated": "has a damaged end of its LZ4 frame",
        "foreign": "is neither an LZ4 frame nor a complete dqlite snapshot" if directory.is_dqlite else None,
    }.get(snapshot.data.state)
    return Failure(snapshot.name, reason) if reason else None


def start(directory: Directory, library: Library) -> Start:
    """Predict one start. Unreadable files count as missing, and unverified snapshots as intact."""
    server = _Server(directory, library)
    try:
        log, failure = server.start(), None
    except _StartError as error:
        log, failure = None, error.failure
    return Start(failure, log, server.metadata, tuple(server.set_aside), server.bootstraps)


class _Server:
    def __init__(self, directory: Directory, library: Library) -> None:
        self._directory, self._library = directory, library
        # Loading changes the directory: it closes open segments, and sets corrupt ones aside.
        self._closed = directory.closed_segments()
        self._open = directory.open_segments()
        self.metadata = newest_metadata(directory)
        self.set_aside: list[str] = []
        self.bootstraps = False

    def start(self) -> Log:
        self._check_go_files()
        self._check_metadata()
        own = self._directory.own
        if own is not None and is_first_server(own) and not self.metadata.term:
            self._bootstrap(own)
        log = None
        with suppress(_CorruptionError):
            log = self._load()
        log = log or self._load()
        self._restore(log)
        return log

    def _check_go_files(self) -> None:
        files, own = self._directory.files, self._directory.own
        for name, other in ((INFO, CLUSTER), (CLUSTER, INFO)):
            content = files.get(name)
            if isinstance(content, MemberFile) and content.damage:
                raise _StartError(name, content.damage)
            if name not in files and other in files:
                raise _StartError(name, f"is missing, although {other} exists")
        if JOIN in files and own is not None and own.id == BOOTSTRAP_ID:
            raise _StartError(JOIN, "exists, but the first server of a cluster cannot join one")

    def _check_metadata(self) -> None:
        files = self._directory.having(Metadata)
        for name, metadata in files.items():
            if metadata.damage:
                raise _StartError(name, metadata.damage)
        if self.metadata.version and [metadata.version for metadata in files.values()].count(self.metadata.version) > 1:
            raise _StartError("metadata2", "has the same version as metadata1")

    def _bootstrap(self, own: Member) -> None:
        self.bootstraps, self.metadata = True, Metadata(self.metadata.version + 1, term=1)
        if _FIRST_SEGMENT in self._directory.files:
            raise _StartError("metadata1", "is missing, so the server tries to create a new cluster over its own log")
        segment = Segment(_FIRST_SEGMENT, 1, 1)
        segment.count = segment.intact = 1
        segment.terms.append((0, 1))
        segment.configurations.append((0, (Member(own.address, "voter", own.id),)))
        self._closed.insert(0, Span(1, 1, segment))

    def _load(self) -> Log:
        snapshot = self._load_snapshot()
        closed = _sorted_like_qsort(sorted(self._closed, key=lambda span: (span.first, span.last)))
        if snapshot is not None:
            closed = self._usable(closed, snapshot)
        next_index = 1 if snapshot is None else closed[0].first if closed else snapshot.last_index + 1
        for span in closed:
            self._load_closed(span, next_index, is_last=span is closed[-1])
            next_index = span.last + 1
        spans = closed + self._load_open(next_index)
        if snapshot is not None and spans and spans[-1].last < snapshot.last_index:
            raise _CorruptionError(spans[-1].segment.name, "ends before the newest snapshot")
        return Log(snapshot, spans)

    def _load_snapshot(self) -> Snapshot | None:
        failure = None
        for snapshot in reversed(self._directory.snapshots()):
            failure = self._snapshot_failure(snapshot)
            if failure is None:
                return snapshot
            if self._library != "cowsql" or failure.outcome == "hangs":  # only cowsql tries older snapshots
                break
        if failure is not None:
            raise _StartError(*failure)
        return None

    def _snapshot_failure(self, snapshot: Snapshot) -> Failure | None:
        damage, state = snapshot_damage(self._directory, snapshot), snapshot.data.state
        if snapshot.meta.damage:
            return damage
        if self._library == "dqlite":
            if state == "uncompressed" and LOCK not in self._directory.files:  # another library wrote it
                return Failure(snapshot.name, UNCOMPRESSED)
            return None if state == "unterminated" else damage  # it stops reading when the content is complete
        if damage is not None and state in ("truncated", "unterminated"):
            return damage._replace(outcome="hangs")
        return None if state == "foreign" else damage  # foreign data is loaded, and then rejected by `_restore`

    def _usable(self, closed: list[Span], snapshot: Snapshot) -> list[Span]:
        """The last run of closed segments without a gap. A server ignores the older ones."""
        if not closed or (closed[-1].last < snapshot.last_index and not self._open):
            return []
        begin = max((at for at in range(1, len(closed)) if closed[at - 1].last + 1 != closed[at].first), default=0)
        if closed[begin].first > snapshot.last_index + 1:
            before = closed[begin - 1] if begin else None
            if before is not None and before.last >= closed[begin].first:
                raise _CorruptionError(closed[begin].segment.name, f"overlaps {before.segment.name}")
            expected = max(snapshot.last_index, before.last if before else 0) + 1
            raise _CorruptionError(closed[begin].segment.name, _gap(expected, closed[begin].first))
        return closed[begin:]

    def _load_closed(self, span: Span, expected: int, *, is_last: bool) -> None:
        segment = span.segment
        if self._library == "dqlite" and not 0 < span.first <= span.last:
            raise _StartError(segment.name, "has an impossible range of indexes in its name")
        if span.first != expected:
            reason = _gap(expected, span.first) if span.first > expected else "overlaps the previous segment"
            raise _CorruptionError(segment.name, reason)
        if segment.damage is None or segment.is_open:  # an open segment was truncated when it was closed
            return
        if not segment.damage.is_corruption:
            raise _StartError(segment.name, segment.damage.reason)
        if is_last:
            self._closed.remove(span)
            self.set_aside.append(segment.name)
            self._set_open_segments_aside()
        raise _CorruptionError(segment.name, segment.damage.reason)

    def _load_open(self, next_index: int) -> list[Span]:
        spans = []
        while self._open:
            segment = self._open[0]
            if segment.damage and not segment.damage.is_corruption:
                raise _StartError(segment.name, segment.damage.reason)
            if segment.damage and not segment.damage.offset:
                self._set_open_segments_aside()
                raise _CorruptionError(segment.name, segment.damage.reason)
            del self._open[0]
            if segment.intact:  # the server truncates the file at the damage, and continues with the next one
                spans.append(Span(next_index, next_index + segment.intact - 1, segment))
                self._closed.append(spans[-1])
                next_index += segment.intact
        return spans

    def _set_open_segments_aside(self) -> None:
        self.set_aside += [segment.name for segment in self._open]
        self._open = []

    def _restore(self, log: Log) -> None:
        """Apply the checks that follow the loading."""
        if log.snapshot and log.snapshot.data.state == "foreign":
            if damage := snapshot_damage(self._directory, log.snapshot):
                raise _StartError(*damage)
        elif log.lacks_beginning and self._library == "dqlite":
            raise _StartError(log.spans[0].segment.name, "does not start the log, but no earlier file exists")
        changes = [
            (span.segment.name, members)
            for span in log.spans
            for position, members in span.segment.configurations
            if span.first + position <= span.last
        ]
        if changes and changes[-1][1] is None:
            raise _StartError(changes[-1][0], "has an invalid configuration")
        if self._library == "cowsql" and (index := log.term_decrease()) is not None:
            name = next(span.segment.name for span in log.spans if index <= span.last)
            raise _StartError(name, f"lowers the term at index {index:,}, which aborts a build with assertions")


def _gap(expected: int, first: int) -> str:
    missing = f"entry {expected:,} is" if first == expected + 1 else f"entries {expected:,} to {first - 1:,} are"
    return f"follows a gap ({missing} in no segment or snapshot)" if first > expected else "overlaps another segment"


def _sorted_like_qsort(spans: Sequence[Span]) -> list[Span]:
    """Sort with glibc's merge sort. The libraries' comparison is inconsistent for overlapping segments."""
    if len(spans) < 2:
        return [*spans]
    left, right = _sorted_like_qsort(spans[: len(spans) // 2]), _sorted_like_qsort(spans[len(spans) // 2 :])
    merged = []
    while left and right:
        merged.append((left if right[0].first > left[0].last else right).pop(0))
    return merged + left + right
