"""Facts about log replication: entries, snapshots, lag and the tables that were written."""

from collections.abc import Mapping
from typing import Literal, NamedTuple

from raft_dissect.cluster.facts.servers import ServerName
from raft_dissect.util.percentiles import Spread
from raft_dissect.values import Place

SnapshotOutcome = Literal["installed", "already_had", "refused", "cut", "unanswered", "in_progress"]
BacklogEvidence = Literal["entries", "surplus", "resent", "saturated", "snapshots"]


class Snapshot(NamedTuple):
    """One InstallSnapshot message and what became of it."""

    leader: ServerName
    follower: ServerName
    term: int
    last_index: int | None
    last_term: int | None
    bytes: int | None
    """Size of the snapshot; None when the part of the message that says so was not captured."""
    started: Place
    finished: Place | None
    """None when its end was never seen."""
    answered: Place | None
    outcome: SnapshotOutcome

    @property
    def seconds(self) -> float | None:
        """From the first to the last packet of the message."""
        return None if self.finished is None else (self.finished.time_ns - self.started.time_ns) / 1e9

    @property
    def bytes_per_second(self) -> int | None:
        """How fast it was sent; None when its size or its end is not known."""
        return round(self.bytes / self.seconds) if self.bytes is not None and self.seconds else None


class Lag(NamedTuple):
    """How far a follower was behind what its leader had sent to anybody, at most, in one interval of the capture."""

    place: Place
    """The packet at which it was furthest behind."""
    entries: int
    bytes: int | None
    """Of those entries; None when their size is not in the capture."""


class CatchUp(NamedTuple):
    """A follower that refused entries, and how its leader brought it up to date."""

    leader: ServerName
    follower: ServerName
    term: int
    rejections: int
    """The steps in which the leader looked for the last entry that both have."""
    matched: int | None
    """Index of that entry; None when none was accepted."""
    behind: int | None
    """Entries from there to the end of the leader's log at that time."""
    snapshot: bool
    """Whether a snapshot was sent on the way."""
    seconds: float | None
    """From the first rejection until the follower had what the leader had; None when that was not seen."""
    place: Place
    """The first rejection."""
    finished: Place | None
    unread: bool = False
    """Whether its end may be where nothing could be read, or in answers to requests that the capture lacks."""
    lost: int = 0
    """Entries that it had acknowledged to anybody, and has no more though the leader still has them."""


class Truncation(NamedTuple):
    """Entries that a follower had acknowledged, and that its leader replaced by others."""

    follower: ServerName
    leader: ServerName
    term: int
    first_index: int
    """The first entry that was replaced."""
    entries: int
    """Up to the last one that the follower was known to have."""
    place: Place
    """The message that replaces it."""


class Silence(NamedTuple):
    """A time in which a follower answered nothing, though its leader went on to send to it."""

    follower: ServerName
    leader: ServerName
    term: int
    seconds: float
    """From the first request without an answer until the follower was heard again, or else to the last request."""
    place: Place
    """The request that shows it, at least two seconds behind the first one without an answer."""
    ended: Place | None
    """The first message of the follower after that; None if there was none."""


class ReplicationFact(NamedTuple):
    """What one server, as leader, replicated to another; all terms together."""

    leader: ServerName
    follower: ServerName
    requests: int
    """AppendEntries messages, heartbeats included."""
    heartbeats: int
    """Those without entries."""
    answered: int
    unanswered: int
    """Requests that got no answer although nothing in the protocol allows to leave them without one."""
    entries: int
    """Entries that were sent, each time that they were sent."""
    bytes: int
    """Their data."""
    again: int
    """Entries that had been sent to this follower before."""
    types: Mapping[str, int]
    """Entries by type."""
    sizes: Spread | None
    """Bytes of data per entry."""
    heartbeat_seconds: Spread | None
    """Between one AppendEntries message to this follower and the next, in the same term."""
    ack_seconds: Spread | None
    """From the last packet of a request to the first packet of its answer, at the place of the capture."""
    network_seconds: float | None
    """The share of the network in that, which is the shortest round trip of TCP from there to the follower and back."""
    follower_seconds: Spread | None
    """What is left of `ack_seconds`: the follower's own time, which is its disk's above all."""
    store_seconds: Spread | None
    """The same as `ack_seconds`, of requests with new entries alone: the follower stores them before it answers."""
    commit_seconds: Spread | None
    """From the first time that the leader sent an entry to anybody until it was committed; None if the bounds below
    leave too much room."""
    commit_at_least_seconds: Spread | None
    """The same until the last packet that shows the entry not yet committed."""
    commit_at_most_seconds: Spread | None
    """The same until the first packet that shows the entry committed, which can be the leader's next heartbeat."""
    lag: tuple[Lag, ...]
    """In the order of time, for at most 200 intervals of equal length; intervals without messages are left out."""
    place: Place
    """The first request."""
    last: Place
    behind: Lag | None = None
    """What the leader had sent to anybody a second before the end, and the follower has not acknowledged."""
    behind_since_ns: int | None = None
    """When the oldest of those entries was sent, or the first request if that was earlier than the capture shows."""


class Backlog(NamedTuple):
    """A follower that is still behind its leader at the end, so that it does not count towards fault tolerance.

    `entries`: its acknowledgements show it. The others are estimates inside TLS. `surplus`: it is sent much more than
    another follower. `resent`: each transfer to it is at least as large as the one before. `saturated`: its connection
    has had a backlog without a pause. `snapshots`: it alone is sent one large transfer after another.
    """

    follower: ServerName
    leader: ServerName
    evidence: BacklogEvidence
    place: Place
    """Since when the capture shows it."""
    entries: int | None = None
    """The lag; None inside TLS."""
    entries_per_second: float | None = None
    """The trend of the lag, which is negative while the follower catches up; None if there is too little to tell."""
    bytes: int | None = None
    """The size of those entries, or inside TLS what it was sent since `place`; None if that is unknown."""
    usual_bytes: int | None = None
    """What a follower that is up to date was sent in the same time."""
    times: int | None = None
    """The number of transfers."""
    writes: int | None = None
    """Writes that the leader's clients completed since `place`; None if they cannot be read or counted."""

    @property
    def seconds_left(self) -> float | None:
        """The time until it has caught up if the trend holds; None if it never does, or that is unknown."""
        if self.entries is None or self.entries_per_second is None or self.entries_per_second >= 0:
            return None
        return self.entries / -self.entries_per_second


class Written(NamedTuple):
    """What leaders replicated of one table or index of a database, in the entries that were looked at."""

    database: str
    table: str | None
    """Its name, or that of the table to which the index belongs; None if the capture does not say."""
    index_name: str | None
    kind: Literal["table", "index", "other"]
    """`other` pages are neither: free ones, or of large values of unknown rows."""
    page: int
    """The topmost page that is known of it, which is its `rootpage` if none above it is missing."""
    entries: int
    """Those that changed it."""
    of_entries: int
    """Those that were looked at: the first ones of the capture that change a database."""
    pages: int
    bytes: int
    """Of the pages."""
    changed_bytes: int | None
    """How many of these were other than before, estimated from the pages that were seen before; None without any."""
    row: str | None
    """The first text in the row that was written most often, where it was asked for."""
    row_entries: int
    place: Place
    """The first message that writes to it."""
    likely_table: str | None = None
    """Where the capture does not name it: the table that this probably is, or that the index probably belongs to."""
