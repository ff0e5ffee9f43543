"""The record that holds all facts about one cluster."""

from operator import attrgetter
from typing import NamedTuple

from raft_dissect.cluster.facts.faults import Absence, LinkFault
from raft_dissect.cluster.facts.hosts import HostView, ListedServer
from raft_dissect.cluster.facts.leadership import (
    Election,
    Leaderless,
    Leadership,
    LeaderUnknown,
    Rejection,
    TermChange,
    Transfer,
    UnseenLeader,
    leader_at,
)
from raft_dissect.cluster.facts.membership import AddressChange, ConfigurationFact, ListMismatch, Roster
from raft_dissect.cluster.facts.network import PathFact, Rebinding, Traffic, Unreached
from raft_dissect.cluster.facts.replication import (
    Backlog,
    CatchUp,
    CommitStall,
    ReplicationFact,
    Silence,
    SlowStores,
    Snapshot,
    Truncation,
    WriteDoubt,
    Written,
)
from raft_dissect.cluster.facts.servers import Incompatibility, ServerFact, ServerName, TwoHosts
from raft_dissect.cluster.leadership.timeouts import C_RAFT
from raft_dissect.cluster.thresholds import STARTING_NS
from raft_dissect.cluster.timing import SLOWEST, Timing, timing
from raft_dissect.util.reprs import brief, counts
from raft_dissect.util.units import NEVER_NS
from raft_dissect.values import Place


class ClusterFacts(NamedTuple):
    """The results of the analysis of one cluster."""

    servers: tuple[ServerFact, ...]
    leaders: tuple[Leadership, ...]
    leaderless: tuple[Leaderless, ...]
    elections: tuple[Election, ...] = ()
    term_changes: tuple[TermChange, ...] = ()
    rejections: tuple[Rejection, ...] = ()
    snapshots: tuple[Snapshot, ...] = ()
    transfers: tuple[Transfer, ...] = ()
    configurations: tuple[ConfigurationFact, ...] = ()
    traffic: tuple[Traffic, ...] = ()
    replication: tuple[ReplicationFact, ...] = ()
    catch_ups: tuple[CatchUp, ...] = ()
    truncations: tuple[Truncation, ...] = ()
    silences: tuple[Silence, ...] = ()
    """Periods in which a follower did not respond to its leader."""
    paths: tuple[PathFact, ...] = ()
    unreached: tuple[Unreached, ...] = ()
    """Failed attempts of one server to reach another."""
    absences: tuple[Absence, ...] = ()
    """Periods in which a server was missing, derived from the failed attempts and the silences."""
    two_hosts: tuple[TwoHosts, ...] = ()
    """Server ids that two hosts used at the same time."""
    incompatible: tuple[Incompatibility, ...] = ()
    """Pairs of servers whose releases cannot decode each other's messages."""
    unseen_leaders: tuple[UnseenLeader, ...] = ()
    """Leaders that are known only from their followers' responses."""
    leader_unknown: tuple[LeaderUnknown, ...] = ()
    """Periods in which the capture cannot show whether there was a leader; these are not in `leaderless`."""
    address_changes: tuple[AddressChange, ...] = ()
    writes: tuple[Written, ...] = ()
    """The replicated writes, by table or index."""
    one_way: bool = False
    """Whether the capture lacks the reverse direction of TCP connections, so that reachability is unknown."""
    end: Place | None = None
    """The last packet of the capture."""
    election_timeout_seconds: float = C_RAFT
    """The estimated election timeout. Servers start an election after one to two timeouts without a leader."""
    election_timeout_bounds: tuple[float, float | None] = (0.0, None)
    """Lower and upper bounds of the election timeout, in seconds.

    The upper bound is None if the capture contains neither heartbeats nor elections.
    """
    link_faults: tuple[LinkFault, ...] = ()
    rosters: tuple[Roster, ...] = ()
    """Member lists, from responses to clients or from the user."""
    backlogs: tuple[Backlog, ...] = ()
    """Followers that are still behind at the end of the capture."""
    vantage: ServerName | None = None
    """The server at which the capture was taken; None if it was taken elsewhere, or if that is unknown."""
    sees_tcp: bool = True
    """False if the capture was made with `--process` and no interface, and so has no ACKs or retransmissions."""
    estimated: bool = False
    """Whether no Raft message could be read, so that servers are named by host and terms are 0."""
    confirmed: bool = True
    """False if failed connection attempts are the only evidence that these hosts form a Raft cluster."""
    last_commit: Place | None = None
    """The time at which the latest committed entry was first sent; only its timestamp is set, not its frame."""
    last_write: Place | None = None
    """The latest committed entry or successful client write; None if client writes have been failing since then."""
    client_latencies: tuple[tuple[ServerName, float], ...] = ()
    """For each server, the median latency in seconds of its clients' latest 1000 commits."""
    unresolved: tuple[Unreached, ...] = ()
    """Unanswered ARP requests and neighbour solicitations of servers, for hosts that are not known to be members."""
    list_mismatch: ListMismatch | None = None
    """What could not be matched between the latest member list and the capture."""
    slow_stores: tuple[SlowStores, ...] = ()
    write_doubt: WriteDoubt | None = None
    """Why the cluster cannot be called healthy, even if no fault is proven."""
    listed: tuple[ListedServer, ...] = ()
    """The entries of the latest usable member list."""
    hosts: tuple[HostView, ...] = ()
    """The members' hosts that were inspected shortly before the end of the capture."""
    rebindings: tuple[Rebinding, ...] = ()
    """The periods in which an address was not known to lead to its server."""
    newcomers: tuple[tuple[ServerName, Place], ...] = ()
    """The servers to which an established leader began to replicate, as after a promotion, with its first request."""
    unreadable_configuration: tuple[int, Place] | None = None
    """The highest log index with a configuration that could not be read, and its packet."""
    commit_stalls: tuple[CommitStall, ...] = ()
    long_waits: tuple[float, ...] = ()
    """The seconds of each long wait for a statement in the current term, during a check of the hosts."""
    from_outside: tuple[Unreached, ...] = ()
    """Repeated, failed attempts to connect to a server, from hosts that are not known to be members."""
    strangers: tuple[ServerName, ...] = ()
    """The hosts that are known not to be members, although a member's host connects to the cluster's port there."""
    only_at_followers: bool = False
    """Whether the files of several followers were merged without their leader's, which alone shows all followers."""
    latest_file_ns: int = 0
    """When the last of several files began, in nanoseconds since the epoch; 0 if they began together or are rotated."""

    @property
    def former_names(self) -> set[ServerName]:
        """The names that denote the former address of a moved server rather than a separate member."""
        return {found.server for found in self.rebindings if found.basis == "raft" and found.successor != found.server}

    @property
    def aliases(self) -> set[ServerName]:
        """The names that must not be counted, because their member also appears under another one."""
        former = self.former_names
        # Even without proof of a fault, a successor is the same host or process.
        return former.union(
            *(found.servers - {found.server} for found in self.rebindings if found.server not in former)
        )

    @property
    def timing(self) -> Timing:
        """The heartbeat interval, and the durations that follow from the cluster's timers."""
        return timing(self.election_timeout_seconds)

    @property
    def slowest_timing(self) -> Timing:
        """The durations for the slowest timers that fit the capture. Writes replace heartbeats, and so hide them."""
        return timing(self.election_timeout_bounds[1] or SLOWEST)

    @property
    def configuration(self) -> ConfigurationFact | None:
        """The last configuration that was not rolled back; None if none was seen, or the last was unreadable."""
        return self.configuration_at(Place(NEVER_NS, 0))

    def configuration_at(self, place: Place) -> ConfigurationFact | None:
        """Like `configuration`, as of a packet."""
        seen = (fact for fact in reversed(self.configurations) if fact.committed is not False and fact.place <= place)
        last, (index, since) = next(seen, None), self.unreadable_configuration or (0, place)
        return None if last is None or (index > last.conf_index and since <= place) else last

    @property
    def may_have_dropped_heartbeats(self) -> bool:
        """Whether no leader is visible at the end only because the capture dropped packets."""
        return any(gap.cause == "dropped" and gap.last == self.end for gap in self.leader_unknown[-1:])

    @property
    def current_leader(self) -> Leadership | None:
        """The leadership that lasts until the end of the capture, if any."""
        return next((found for found in reversed(self.leaders) if found.ended_by == "capture_end"), None)

    @property
    def newest_leader(self) -> Leadership | None:
        """The leadership with the highest term, even if it has ended. Terms are unknown in encrypted traffic."""
        return max(self.leaders, key=attrgetter("term"), default=None)

    @property
    def last_active_leader(self) -> Leadership | None:
        """The leadership with the latest message, even if it has ended or a newer one has replaced it."""
        return max(self.leaders, key=attrgetter("last"), default=None)

    @property
    def still_missing(self) -> set[ServerName]:
        """The servers with an absence that has not ended."""
        return {absence.server for absence in self.absences if absence.ended is None}

    @property
    def lacks_write(self) -> bool:
        """Whether no write was seen, although the traffic is readable."""
        return not (self.last_write or self.estimated)

    def server(self, name: ServerName) -> ServerFact | None:
        """Return the server with this name; None if the cluster has none."""
        for server in self.servers:
            if server.name == name:
                return server
        return None

    def last_seen(self, name: ServerName) -> Place | None:
        """Return the packet of a server's last message; None if the server is unknown or sent no message."""
        server = self.server(name)
        return None if server is None else server.last_seen

    def absences_of(self, name: ServerName, first: Place, last: Place) -> list[Absence]:
        """Return a server's absences that include any time from `first` to `last`."""
        return [absence for absence in self.absences if absence.server == name and absence.overlaps(first, last)]

    def new_host(self, name: ServerName) -> str | None:
        """Return the address to which a server may have moved; None if there is no sign of one."""
        return next((found.new_host for found in self.rebindings if found.server == name and found.new_host), None)

    def is_joining(self, name: ServerName, until: Place) -> bool:
        """Whether a new replica may still have been receiving and persisting the whole database at a given time."""
        return any(new == name and until.time_ns - first.time_ns < STARTING_NS for new, first in self.newcomers)

    def leader_at(self, place: Place) -> Leadership | None:
        """Return the latest leadership whose first and last messages enclose a packet; None if there is none.

        The leader may already have been deposed by the time of that packet.
        """
        return leader_at(self.leaders, place)

    def acting_leader(self, time_ns: int) -> Leadership | None:
        """Return the cluster's leader at the given time (nanoseconds since the Unix epoch); None if it had none.

        Unlike `leader_at`, this method assumes that the last leader remains leader until the capture ends, and that
        there is no leader during a leaderless period. If two leaders overlap, the one with the later term is returned,
        because the other has not yet learned that it was replaced.
        """
        if any(gap.first.time_ns < time_ns < gap.last.time_ns for gap in self.leaderless):
            return None
        begun = (leadership for leadership in self.leaders if leadership.first.time_ns <= time_ns)
        leading = (
            leadership
            for leadership in begun
            if time_ns <= leadership.last.time_ns or leadership.ended_by == "capture_end"
        )
        return max(leading, key=attrgetter("term"), default=None)

    @property
    def releases(self) -> dict[str, list[ServerName]]:
        """The servers, grouped by the range of releases that matches their wire format."""
        releases: dict[str, list[ServerName]] = {}
        for server in self.servers:
            if server.releases:
                releases.setdefault(server.releases, []).append(server.name)
        return releases

    def __repr__(self) -> str:
        return brief(self, "estimated", **counts(self, "servers", "leaders", "elections", "absences"))
