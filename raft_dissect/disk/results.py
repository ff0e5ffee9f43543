"""The results of reading data directories, and the kinds of findings."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect.util.reprs import brief, counts

if TYPE_CHECKING:
    from collections.abc import Mapping

    from raft_dissect.diagnosis.findings import Severity
    from raft_dissect.disk.startup import Library, Outcome
    from raft_dissect.values import Member

DiskState = Literal["sound", "damaged", "unknown"]
"""`sound` means that the files show no damage. A removed segment at the end of the log leaves no trace."""


class Kind(NamedTuple):
    """The properties of one kind of finding."""

    severity: Severity
    state: DiskState
    """The state that such a finding implies."""
    meaning: str
    """A one-line description, for `explain`."""
    topics: tuple[str, ...] = ()
    """Names of the troubleshooting topics that `explain` prints for this kind."""


_RECOVERY = ("membership", "quorum")
KINDS = {
    "will_not_start": Kind("problem", "damaged", "a file in the data directory prevents the start", _RECOVERY),
    "drops_entries": Kind("problem", "damaged", "the server starts, but silently drops damaged entries", _RECOVERY),
    "log_incomplete": Kind("problem", "damaged", "the log lacks its beginning, and there is no snapshot", _RECOVERY),
    "new_cluster": Kind("problem", "damaged", "the first server has no data, and creates a new cluster", _RECOVERY),
    "empty_log": Kind("warning", "damaged", "the data directory has no log and no snapshot", _RECOVERY),
    "term_lost": Kind("warning", "damaged", "the stored term and vote are missing or outdated", _RECOVERY),
    "damaged_snapshot": Kind("warning", "damaged", "a snapshot is damaged, but does not prevent the start"),
    "no_known_members": Kind("problem", "damaged", "cluster.yaml is empty, so the application finds no leader"),
    "address_differs": Kind(
        "warning", "damaged", "the server's own address differs from the stored configuration", ("membership",)
    ),
    "member_list_differs": Kind("warning", "sound", "cluster.yaml or local.db differs from the stored configuration"),
    "not_a_member": Kind("warning", "sound", "the stored configuration lacks the server itself", ("membership",)),
    "libraries_differ": Kind("warning", "sound", "another Raft library treats the data directory differently"),
    "recovered": Kind("warning", "sound", "a forced recovery replaced the configuration", ("quorum",)),
    "segments_set_aside": Kind("warning", "sound", "an earlier start excluded damaged segments from the log"),
    "unused_files": Kind("note", "sound", "the server ignores or removes some files when it starts"),
    "no_log_after_snapshot": Kind("note", "sound", "the data directory has a snapshot, but no entries"),
    "no_checksum": Kind("note", "sound", "the newest snapshot is uncompressed, so it has no checksum"),
    "not_verified": Kind("warning", "unknown", "a file cannot be read or verified, so the start cannot be predicted"),
    "server_running": Kind("note", "unknown", "a server is using the data directory, so damage cannot be judged"),
    "different_clusters": Kind("problem", "damaged", "the data directories are from different clusters", _RECOVERY),
    "logs_conflict": Kind("problem", "damaged", "two logs have different entries at one index and term", _RECOVERY),
    "recovery_incomplete": Kind("problem", "damaged", "only some members have a forced configuration", _RECOVERY),
    "logs_diverge": Kind("warning", "sound", "a log ends with entries that the newest log has replaced"),
    "newer_entries_damaged": Kind("warning", "damaged", "a damaged log may have been the newest one", ("quorum",)),
    "voters_not_compared": Kind("note", "sound", "the data directories of some voters were not given", ("quorum",)),
}


class DiskFinding(NamedTuple):
    """One fault in a data directory or between several, or one limitation of the analysis."""

    kind: str
    """One of `KINDS`."""
    text: str
    advice: str = ""
    files: tuple[str, ...] = ()
    """The names of the files concerned. For a finding about several directories, their paths."""

    @property
    def severity(self) -> Severity:
        return KINDS[self.kind].severity

    def __repr__(self) -> str:
        return brief(self, "kind", "text")


class Prediction(NamedTuple):
    """What one library does with a directory."""

    outcome: Outcome
    """`starts`, `fails` (an error or a crash) or `hangs` (an endless busy loop)."""
    file: str | None
    """The file that prevents the start."""
    last_index: int | None
    """The last index after the start; None if the server does not start."""


class StoredSnapshot(NamedTuple):
    """One snapshot in a directory."""

    file: str
    term: int
    last_index: int
    size: int
    """The size of the file in bytes."""
    state: Literal["intact", "damaged", "unverified"]
    interval_entries: int | None
    """The number of entries since the previous snapshot; None for the oldest one."""
    interval: float | None
    """The seconds since the previous snapshot; None if unknown. A reboot between the two can falsify it."""


class Repair(NamedTuple):
    """The files to move out of a directory so that its server starts."""

    files: tuple[str, ...]
    last_index: int
    """The last index after the repair."""
    lost_entries: int
    """A lower bound of the number of entries that the repair loses."""


class DirectoryReport(NamedTuple):
    """The result for one Raft directory.

    If the server will start, the term, the indexes and the members are those that it loads. Otherwise they describe
    what is stored.
    """

    path: str
    """The Raft directory. Inside an archive, the archive's path is its prefix."""
    state: DiskState
    will_start: bool | None
    """Whether the files let a server with `library` start; None if it is running, or a file cannot be verified."""
    running: bool
    library: Library
    libraries: Mapping[Library, Prediction]
    """Empty if `will_start` is None."""
    server: Member | None
    """The server that the directory belongs to, from `info.yaml` or `local.db`."""
    term: int | None
    """The current term; None if the metadata is damaged."""
    voted_for: int | None
    """The id of the server that received this term's vote; 0 if there is none."""
    first_index: int
    last_index: int
    """Less than `first_index` if the log has no entries."""
    last_term: int
    """The term of the last readable entry."""
    configuration_index: int | None
    members: tuple[Member, ...]
    snapshots: tuple[StoredSnapshot, ...]
    """Oldest first."""
    repair: Repair | None
    """None if the server will start, or if moving files does not help."""
    findings: tuple[DiskFinding, ...]
    """Most severe first."""

    def __repr__(self) -> str:
        return brief(self, "path", "state", "will_start", "term", "last_index", **counts(self, "findings"))


class Divergence(NamedTuple):
    """The point from which a log differs from the newest one."""

    path: str
    first_index: int
    """The first index that is known to differ. The logs may differ earlier if a snapshot covers those entries."""


class DiskReport(NamedTuple):
    """The result of `disk`."""

    state: DiskState
    """The worst state of the directories and of the comparison: `damaged`, then `unknown`, then `sound`."""
    directories: tuple[DirectoryReport, ...]
    newest: tuple[str, ...]
    """The paths with the newest log by Raft's rule, after any start or repair. Empty if it cannot be determined."""
    same_cluster: bool | None
    """None unless at least two logs were compared with a clear result."""
    divergences: tuple[Divergence, ...]
    findings: tuple[DiskFinding, ...]
    """The findings of the comparison."""

    def __repr__(self) -> str:
        return brief(self, "state", **counts(self, "directories", "findings"))
