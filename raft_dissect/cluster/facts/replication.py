"""Facts about log replication: entries, snapshots, lag and the tables that were written."""

from collections.abc import Mapping
from typing import Literal, NamedTuple

from raft_dissect.cluster.facts.servers import ServerName
from raft_dissect.util.percentiles import Spread
from raft_dissect.util.reprs import brief
from raft_dissect.values import Place

SnapshotOutcome = Literal["installed", "already_had", "refused", "cut", "unanswered", "in_progress", "unknown"]
BacklogEvidence = Literal["entries", "surplus", "resent", "saturated", "snapshots", "transfer"]


class Snapshot(NamedTuple):
    """One InstallSnapshot message and its outcome."""

    leader: ServerName
    follower: ServerName
    term: int
    last_index: int | None
    last_term: int | None
    bytes: int | None
    """The size of the snapshot; None if its length field was not captured."""
    started: Place
    finished: Place | None
    """The last packet of the message; None if it was not captured."""
    answered: Place | None
    outcome: SnapshotOutcome

    @property
    def seconds(self) -> float | None:
        """The time from the first to the last packet of the message."""
        return None if self.finished is None else (self.finished.time_ns - self.started.time_ns) / 1e9

    @property
    def bytes_per_second(self) -> int | None:
        """The transfer rate; None if the size or the end is unknown."""
        return round(self.bytes / self.seconds) if self.bytes is not None and self.seconds else None


class Lag(NamedTuple):
    """A follower's maximum lag in one interval, measured against the last entry that the leader sent to any server."""

    place: Place
    """The packet at which the lag was largest."""
    entries: int
    bytes: int | None
    """The total size of the missing entries; None if it is unknown."""


class CatchUp(NamedTuple):
    """The recovery of a follower's log, from its first rejected AppendEntries until it is up to date."""

    leader: ServerName
    follower: ServerName
    term: int
    rejections: int
    """The number of rejections while the leader probed for the last matching entry."""
    matched: int | None
    """The index of the last matching entry; None if the follower accepted no request."""
    behind: int | None
    """The number of entries between the last matching entry and the end of the leader's log at that time."""
    snapshot: bool
    """Whether the leader sent a snapshot during the catch-up."""
    seconds: float | None
    """The time from the first rejection until the follower had caught up; None if that was not captured."""
    place: Place
    """The first rejection."""
    finished: Place | None
    unread: bool = False
    """Whether the catch-up may have finished unnoticed, because of undecodable traffic or uncaptured requests."""
    lost: int = 0
    """Entries that the follower had acknowledged earlier and no longer has, although the leader still has them."""


class Truncation(NamedTuple):
    """Entries that a follower had acknowledged, and that its leader then overwrote."""

    follower: ServerName
    leader: ServerName
    term: int
    first_index: int
    """The index of the first overwritten entry."""
    entries: int
    """The number of entries from `first_index` to the known end of the follower's log."""
    place: Place
    """The request that overwrote the entries."""


class Silence(NamedTuple):
    """A period in which a follower did not respond, although its leader kept sending requests."""

    follower: ServerName
    leader: ServerName
    term: int
    seconds: float
    """The time from the first unanswered request to `ended`, or else to the last request."""
    place: Place
    """The request that confirms the silence. It follows the first unanswered request by at least two seconds."""
    ended: Place | None
    """The follower's next message other than a vote request; None if there was none."""
    since_ns: int = 0
    """The start of `seconds`, in nanoseconds since the epoch."""


class ReplicationFact(NamedTuple):
    """Replication statistics for one leader and one follower, summed over all terms."""

    leader: ServerName
    follower: ServerName
    requests: int
    """AppendEntries messages, heartbeats included."""
    heartbeats: int
    """Requests without entries."""
    answered: int
    unanswered: int
    """Requests without a response, although the protocol required one."""
    entries: int
    """The number of entries sent, including resent ones."""
    bytes: int
    """The total data size of the entries sent."""
    again: int
    """The number of resent entries, which had already been sent to this follower."""
    types: Mapping[str, int]
    """Entries by type."""
    sizes: Spread | None
    """Bytes of data per entry."""
    heartbeat_seconds: Spread | None
    """The interval between consecutive AppendEntries messages of one term to this follower."""
    ack_seconds: Spread | None
    """The time from the last packet of a request to the first packet of its response, at the capture point."""
    network_seconds: float | None
    """The network's share of `ack_seconds`: the minimum TCP round-trip time from the capture point to the follower."""
    follower_seconds: Spread | None
    """`ack_seconds` minus `network_seconds`: the follower's processing time, mostly disk writes."""
    store_seconds: Spread | None
    """Like `ack_seconds`, but only for requests with new entries, which the follower persists before it responds."""
    commit_seconds: Spread | None
    """The time from first sending an entry to its commit; None if the two bounds below are too far apart."""
    commit_at_least_seconds: Spread | None
    """Lower bound of the commit latency: the time until the last packet that shows the entry as uncommitted."""
    commit_at_most_seconds: Spread | None
    """Upper bound of the commit latency: the time until a packet shows the commit, possibly the next heartbeat."""
    lag: tuple[Lag, ...]
    """The lag in up to 200 equal intervals, in chronological order. Intervals without messages are omitted."""
    place: Place
    """The first request."""
    last: Place
    behind: Lag | None = None
    """The lag at the end of the capture; set only if an entry had been unacknowledged for at least a second by then."""
    behind_since_ns: int | None = None
    """When the oldest unacknowledged entry was first sent, but no earlier than the first captured request."""
    resent_since: Place | None = None
    """Since when every request has repeated the same entries, although the follower had acknowledged them."""

    @property
    def responded(self) -> bool:
        """Whether any response was captured. A follower that is far behind answers only uncaptured requests."""
        return bool(self.answered or self.lag)

    def __repr__(self) -> str:
        return brief(self, "leader", "follower", "requests", "answered", "entries")


class Backlog(NamedTuple):
    """A follower that is still behind its leader at the end, and so does not count towards fault tolerance.

    If `evidence` is `entries`, the follower's acknowledgements show the lag. The other values are estimates for TLS:

    - `surplus`: it receives much more data than another follower.
    - `resent`: each transfer to it is at least as large as the previous one.
    - `saturated`: its connection has been continuously backlogged.
    - `snapshots`: it is the only follower that is sent one large transfer after another.

    With `transfer`, in any kind of traffic, one long message to it is still in transit, so it sends no responses.
    """

    follower: ServerName
    leader: ServerName
    evidence: BacklogEvidence
    place: Place
    """The first packet that shows the backlog."""
    entries: int | None = None
    """The lag in entries; None for TLS."""
    entries_per_second: float | None = None
    """The trend of the lag, negative while the follower catches up; None if there are too few samples."""
    bytes: int | None = None
    """The size of the missing entries, or, with TLS, the bytes sent to the follower since `place`; None if unknown."""
    usual_bytes: int | None = None
    """Bytes sent to an up-to-date follower in the same period."""
    times: int | None = None
    """The number of transfers."""
    writes: int | None = None
    """Writes that the leader's clients completed since `place`; None if they cannot be read or counted."""

    @property
    def seconds_left(self) -> float | None:
        """The time to catch up if the trend holds; None if the lag is not shrinking, or is unknown."""
        if self.entries is None or self.entries_per_second is None or self.entries_per_second >= 0:
            return None
        return self.entries / -self.entries_per_second


class SlowStores(NamedTuple):
    """A period in which a follower was slow to acknowledge new entries."""

    leader: ServerName
    follower: ServerName
    first: Place
    last: Place
    is_over: bool
    """Whether the follower was fast again afterwards."""
    writes: int
    """The number of slow writes."""
    mean_seconds: float
    """Their mean latency without the network round trip. In encrypted traffic, this is a lower bound."""
    is_repeated: bool = True
    """False if a single stall can have delayed all of them."""
    is_lossy: bool = False
    """Whether the link lost enough segments meanwhile to explain the latency, however fast the follower is."""
    sustained: Place | None = None
    """When there had been too many slow writes for a coincidence. No later event can explain them."""


class CommitStall(NamedTuple):
    """A period in which a leader sent heartbeats, but did not commit the entries that it had appended."""

    leader: ServerName
    log_index: int
    """The first uncommitted entry."""
    begun: Place
    place: Place
    """The first heartbeat that shows the stall."""
    last: Place
    ended: Place | None
    """The next commit, or the end of the leadership; None if the stall continues."""
    acknowledged: tuple[ServerName, ...]
    """The followers that had persisted the entry a heartbeat interval before `last`."""
    awaited: tuple[ServerName, ...]
    """The followers that had responded only with a shorter log."""


class WriteDoubt(NamedTuple):
    """A sign that the latest writes do not go well. One sample suffices, so it does not prove a fault."""

    kind: Literal[
        "slow",
        "unanswered",
        "failing",
        "locked",
        "dropped",
        "incomplete",
        "file_ended",
        "truncated",
        "idle",
        "no_client",
        "behind",
        "loss",
        "contended",
        "seemingly_failing",
        "distant",
        "stalling",
        "queueing",
        "paused",
        "starved",
        "errors",
        "stale",
        "released",
        "busy",
        "waited",
        "snapshots",
        "silent",
        "unheard",
        "uneven",
    ]
    seconds: float
    """How long a write took, how long it has been waiting, or how long writes have been failing.

    With `dropped`, an entry has been waiting for this long, but its acknowledgement may be missing from the capture.
    With `incomplete`, the capture dropped packets at most this long ago. With `file_ended`, one of the
    merged files ended this long ago.
    With `idle`, the log of LXD or Incus has not been written for this long. With `no_client`, `server` has had no
    client connection for this long, while all other members sent statements. With `behind`, `server` has been seen to
    lack many entries for this long. With `loss`, several segments were lost within this time. With `contended`, many
    writes find the database locked, and this is 0. With `distant`, this is the round-trip time that commits wait for.
    With `stalling`, several recent writes were slow, and the slowest took this long; `queueing` is the same for any
    statements. With `paused`, no heartbeat was seen for this long. With `starved`, `server` lacks CPU time.
    With `errors`, statements have been failing with SQL errors for this long. With `stale`, the leader of LXD or Incus
    has stored no heartbeat for this long. With `released`, a lock that is free again was held for this long.
    With `busy`, a sole voter with a high CPU usage has been watched for only this long. With `waited`, a single
    recent statement has waited for this long. With `seemingly_failing`, the responses to an inspected host's encrypted
    statements have had the size of a common failure for this long. With `snapshots`, `server` frequently takes this
    long to write a snapshot, and writes are not known to continue meanwhile. With `uneven`, an encrypted link has been
    saturated, or has carried much more data than another, for at least this long.
    """
    server: ServerName | None = None
    """The server that the doubt is about, unless that is the leader."""
    is_repeated: bool = False
    """Whether the writes were slow, or the follower was behind or silent, in more than a single stall."""


class Written(NamedTuple):
    """The replicated writes to one table or index of a database, within the sampled entries."""

    database: str
    table: str | None
    """The table's name, or the name of the table that the index belongs to; None if unknown."""
    index_name: str | None
    kind: Literal["table", "index", "other"]
    """`other` covers free pages, and overflow pages of unknown rows."""
    page: int
    """The topmost known page of the b-tree. This is the `rootpage`, unless an ancestor page was not captured."""
    entries: int
    """The number of sampled entries that changed the table or index."""
    of_entries: int
    """The sample size. The sample consists of the first captured entries that change a database."""
    pages: int
    bytes: int
    """The total size of the pages."""
    changed_bytes: int | None
    """The bytes that actually changed, estimated from pages with a known earlier version; None without such pages."""
    row: str | None
    """The first text value of the most frequently written row, if values were requested."""
    row_entries: int
    place: Place
    """The first message that writes to the table or index."""
    likely_table: str | None = None
    """The probable name of the table, if the actual name does not appear in the capture."""
