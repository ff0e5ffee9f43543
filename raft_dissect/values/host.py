"""What a member's host shows about its server, and how the other members respond to probes."""

from __future__ import annotations

from itertools import takewhile
from math import inf
from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect.util.reprs import brief, counts
from raft_dissect.values.members import Member  # noqa: TC001 - `capture/host_records.py` evaluates the annotations

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from raft_dissect.values.messages import Place

PROBE_MSS = 613
"""The maximum segment size in the SYN of a probe, by which every capture recognizes the connection and ignores it.

It is small, so that a path that loses large packets does not make a peer look hung.
"""
PROBE_WINDOW = 1189
"""The receive window in the SYN of a probe that tests the path MTU, and therefore has the usual segment size."""
PROBE_PADDING = "x" * 99
"""The application protocol that fills the ClientHello of the full-sized probe. No server selects it."""
RECENT_SECONDS = 30
BURDENED_PERCENT = 50
"""A thread that runs, or waits for a CPU, this much of the time can explain a server's delays."""
SATURATED_PERCENT = 80
SLOW_WRITE_MS = 500
"""A host's disk is slow if its writes keep taking this long."""
HEARTBEAT_ROUND_SECONDS = 20
"""The longest time between two writes of LXD or Incus with default settings. A round of heartbeats starts every 10 s,
and ends with a write after a random delay."""
STALLED_MS = 1000
"""A connection that has awaited retransmissions for this long has had an outage, or heavy packet loss."""
JOINING = 1
"""The `state` of a member of LXD or Incus that has not joined yet."""
_MAX_EARLIER = 16
"""Inspections are about two seconds apart."""
_MAX_OUTAGES = 300
"""Enough for the ten minutes that a live analysis retains."""

ProbeOutcome = Literal["responded", "refused", "stalled", "rejected", "unreachable", "timeout", "no_port"]
"""
- `responded`: a process answered the TLS handshake, or closed the connection as a server without TLS does.
- `refused`: the host reset the connection attempt. `stalled`: it accepted the connection, but nothing was sent.
- `rejected`: an ICMP error refused the attempt, as firewalls do.
- `unreachable`: there is no route, or neighbour discovery failed.
- `timeout`: nothing answered, or the handshake lost packets and did not finish.
- `no_port`: nothing was sent, because the probing host has no free ephemeral port for that address.
"""
AioFault = Literal["unsupported", "exhausted"]
LogFault = Literal["deleted", "moved", "incomplete", "truncated"]
"""
- `deleted`: an open segment has no file. `moved`: the path of its directory leads elsewhere, or nowhere.
- `incomplete`: a file that the next start needs is missing or damaged.
- `truncated`: a start within the last day excluded damaged segments, and all that follow them.
"""
DropCause = Literal["firewall", "filter", "cgroup", "queue"]
"""
- `firewall`: netfilter, including its connection tracking.
- `filter`: a tc filter, such as the eBPF program of a network policy.
- `cgroup`: a filter on the socket or on its cgroup, such as systemd's `IPAddressDeny`.
- `queue`: an interface's queueing discipline.
"""
RULES: tuple[DropCause, ...] = ("firewall", "filter", "cgroup")
"""A sound host drops no member's segments for these causes. TCP does fill a queue, to find the bandwidth."""
Resource = Literal["CPU", "memory", "I/O"]


class Probe(NamedTuple):
    """The result of one connection to a member's address."""

    address: str
    outcome: ProbeOutcome
    not_before: int | None = None
    """The start of the certificate's validity in seconds since the epoch; None if no certificate was presented."""
    not_after: int | None = None
    issuer: int | None = None
    """The same positive number for all certificates of one round that have the same issuer; 0 if the response was not
    TLS, and None if it is unknown."""
    api_status: int | None = None
    """The HTTP status of the public API of LXD or Incus; 0 if only the HTTP server responded, and None if unknown."""
    clock_offset: int | None = None
    """The least number of seconds by which the HTTP server's date was ahead of this host's clock, or behind it."""
    is_closed: bool = False
    """Whether the connection was closed without any data, as by a proxy without a backend, or a server without TLS."""
    failing_mtu: int | None = None
    """The MTU of this host's route in bytes, if a second connection showed that the path drops full-sized segments."""
    denied_ns: int | None = None
    """When an attempt that was refused or rejected began, in nanoseconds since the epoch."""

    @property
    def is_api_unavailable(self) -> bool:
        """Whether the daemon serves no requests. While it starts, it blocks them or responds with status 503."""
        return self.api_status in (0, 503)


class NodeRecord(NamedTuple):
    """A member's row in the `nodes` table of LXD or Incus."""

    address: str
    schema: int
    extensions: int
    """The number of its API extensions."""
    offline_seconds: int = 0
    """The time since it last responded to the leader's API heartbeats, if it has missed the last two rounds."""

    @property
    def version(self) -> tuple[int, int]:
        """The values that the members compare before they serve requests."""
        return self.schema, self.extensions


class Load(NamedTuple):
    """What a server's process did in the last few seconds."""

    running_percent: int = 0
    """The CPU usage of its busiest thread."""
    waiting_percent: int = 0
    """The largest share of the time that one thread spent waiting for a CPU."""
    major_faults: int = 0
    """Its page faults per second that needed the disk."""


class SnapshotTimes(NamedTuple):
    """The timing of a server's last two snapshots, from the timestamps of their files."""

    write_ms: int
    """The time that the faster one took to write."""
    interval_ms: int
    """The time between their starts."""
    age_ms: int
    """The time since the newer one was started."""


class OomKills(NamedTuple):
    """The OOM killer ended a server's last process, and perhaps others in the hour before that."""

    times: int
    span_seconds: int
    """The time from the first kill to the last."""
    resident_bytes: int
    """The anonymous memory of the last victim."""
    at_cgroup_limit: bool
    """Whether a cgroup had reached its limit. Otherwise the host had no memory left."""


class PeerHistory(NamedTuple):
    """The kernel's totals for the open connections between a server and another member's host."""

    address: str
    quiet_ms: int
    """The longest time for which one direction of a connection has carried no data.

    A Raft connection has data in one direction only, so none is older than this.
    """
    segments: int
    """The data segments that were sent, including retransmissions."""
    retransmissions: int
    """Without those that only a delay caused, if the peer has reported them."""
    round_trip_ms: int = 0
    """The smoothed round-trip time of the busiest connection that has just sent data; 0 if there is none."""
    stalls: int = 0
    """How often the worst connection has had to recover from a retransmission timeout; 0 before Linux 6.7."""
    stalled_ms: int = 0
    """The total duration of those recoveries, each from its first timeout until all data was acknowledged."""


class StalledHandshake(NamedTuple):
    """A TLS handshake whose ClientHello a member's host has acknowledged. go-dqlite waits for the response forever."""

    address: str
    wait_ms: int
    """The time since the ClientHello, in which no connection to that address has received data."""


class LostSource(NamedTuple):
    """A connection to a member with data that can never be acknowledged, because its source address is gone."""

    address: str
    source: str
    """The IP address that the host had when the connection was opened."""


class ReceiveGap(NamedTuple):
    """A segment from a member's host that has not arrived, although later ones have, and ACKs still do."""

    address: str
    wait_ms: int
    """The time since the connection last received data in order. It may have been idle for part of that time."""


class Redirection(NamedTuple):
    """Where this host's NAT rules lead the connections to a member: its own to a peer, or the peers' to its server."""

    address: str
    target: str
    is_local: bool
    """Whether the target is an address of this host."""
    is_answered: bool
    idle_seconds: int
    """The age of the latest such connection's last packet."""
    foreign_source: str | None = None
    """The address that the responses go to, if the rules change only the source, and to one that this host lacks."""


class PeerDrops(NamedTuple):
    """The TCP segments from or to a member that this host's kernel has dropped since the first inspection.

    The member may be the local server, to which its own application connects.
    """

    address: str
    cause: DropCause
    is_inbound: bool
    is_at_own_port: bool
    """Whether they belong to connections that the member opened. Otherwise this host opened them."""
    is_handshake: bool
    """Whether they have the SYN flag."""
    segments: int


class KernelCounters(NamedTuple):
    """The kernel's totals for the network card below a server's address, and for its network namespace."""

    ifindex: int = 0
    carrier_losses: int = 0
    interface_errors: int = 0
    bad_checksums: int = 0
    """The TCP segments that arrived corrupted."""
    ipsec_drops: int = 0
    reverse_path_drops: int = 0
    neighbour_overflows: int = 0
    """How often the ARP or IPv6 neighbour table was full. Only the host's own namespace shows this."""

    def since(self, old: KernelCounters) -> KernelCounters:
        """Return the increases since an earlier reading; all 0 if that was of another interface."""
        increases = (max(now - then, 0) for now, then in zip(self, old, strict=True))
        return KernelCounters(*increases) if self.ifindex == old.ifindex else KernelCounters()


class ServerProcess(NamedTuple):
    """The state of a running server."""

    started_ns: int
    is_listening: bool = True
    other_listeners: tuple[str, ...] = ()
    """Its listening addresses, if none of them covers its member address. A proxy may forward to one of them."""
    is_paused: bool = False
    """Whether a signal, a debugger or the cgroup freezer has stopped it."""
    peers: tuple[str, ...] = ()
    """The addresses of the members with which it has a TCP connection in either direction."""
    is_contacted: bool = True
    """Whether it has accepted a connection from another host that is still open."""
    callers: tuple[str, ...] = ()
    """The remote ends of the connections that it has accepted; empty if there are too many to list."""
    open_files: int = 0
    max_open_files: int | None = None
    stalled_on: tuple[Resource, ...] = ()
    """The resources for which its whole cgroup waited during most of the last ten seconds, or a thread for two."""
    slow_appends_ms: tuple[int, ...] = ()
    """Lower bounds for the recent system calls that blocked for long while they wrote its log, oldest first."""
    load: Load | None = None
    """None until it has been measured for a second."""
    snapshot_bytes: int = 0
    """The size of the snapshot that it wrote in the last `RECENT_SECONDS`, or is still writing."""
    log_fault: LogFault | None = None
    unacknowledging: tuple[str, ...] = ()
    """The hosts to which one of its connections has been retransmitting for seconds."""
    unaccepted: int = 0
    """The connections that have been waiting at its UNIX sockets for a second."""
    is_socket_deleted: bool = False
    """Whether the file of the UNIX socket at which it serves its local clients is gone."""
    has_proxy: bool = False
    """Whether it is LXD or Incus, and its environment has an HTTPS proxy that applies to another member."""
    listen_queue: int = 0
    """The connections in the queue of a TCP listener from which it has accepted none for a second."""
    snapshots: SnapshotTimes | None = None
    histories: tuple[PeerHistory, ...] = ()
    """For the first few peers that may replicate the log."""
    is_loop_blocked: bool = False
    """Whether some of `unaccepted` wait at an abstract socket, which dqlite's own event loop serves."""
    unsent: tuple[str, ...] = ()
    """The remote ends of its connections whose packets the kernel has repeatedly failed to hand to an interface."""
    stalled_handshakes: tuple[StalledHandshake, ...] = ()
    """The oldest one for each member, if it has waited for a second."""
    idle_spares: tuple[str, ...] = ()
    """The addresses of the spares among `peers` from which no open connection has had data for `RECENT_SECONDS`."""
    gaps: tuple[ReceiveGap, ...] = ()
    """The oldest one for each member, if it has waited for a second."""
    restarts_ns: tuple[int, ...] = ()
    """When it and its recent predecessors started, as far as its log shows; without the member's very first start."""
    lost_sources: tuple[LostSource, ...] = ()

    @property
    def is_out_of_files(self) -> bool:
        """Whether it cannot accept a connection, which takes a TCP socket and a pair of UNIX sockets."""
        return self.max_open_files is not None and self.max_open_files - self.open_files < 3


class HostFacts(NamedTuple):
    """One inspection of a host. A field that could not be read has its default."""

    members: tuple[Member, ...] = ()
    """The members according to the best source, with the addresses that their DNS names resolve to on this host."""
    configuration_index: int | None = None
    """The log index of the stored configuration, if that is the source of `members`."""
    own: Member | None = None
    """The local server. It is one of `members` unless it was removed; None if it is absent or not identified."""
    process: ServerProcess | None = None
    """None if the local server is not running."""
    configured_address: str | None = None
    """The address in the server's own settings, if `members` has a different one for its id."""
    is_joining: bool = False
    """Whether the server has not joined yet. `members` then has only the addresses that it tries to join."""
    unusable_file: str | None = None
    """The member file that keeps the application from finding the leader."""
    recent_starts: int = 0
    """The number of the server's processes that were seen, and that started in the last `RECENT_SECONDS`."""
    term: int = 0
    has_address: bool | None = None
    """Whether the address of `own` belongs to this host. Behind NAT, a working server lacks it."""
    is_bound_to_address: bool = False
    """Whether the server listens on exactly that address, which rules out NAT."""
    free_bytes: int | None = None
    """The space that the server can use in the file system of its data directory; 0 if no inode is free."""
    is_read_only: bool = False
    write_ms: int | None = None
    """The mean latency of the recent writes to that file system's device, whichever process issued them."""
    is_damaged: bool | None = False
    """Whether the data directory of a server that is not running is damaged; None if the check took too long."""
    blocking_file: str | None = None
    """The file that prevents the start."""
    log_idle_seconds: int | None = None
    """For a running member of a cluster of LXD or Incus: the time since the last write to its Raft log."""
    records: tuple[NodeRecord, ...] = ()
    """For such a member: the latest rows of `nodes` in that log."""
    probes: tuple[Probe, ...] | None = None
    """None if the members were not probed."""
    aio_fault: AioFault | None = None
    """Why the kernel provides no context for asynchronous I/O, with which a server writes its log."""
    unrouted: tuple[str, ...] = ()
    """The addresses of the members to which the host has no route, or only one through a link without a carrier."""
    lacks_carrier: bool = False
    """Whether all of `unrouted` have a route, but through a link without a carrier."""
    id_of: str | None = None
    """The address of another member whose id the local server has, as after a copy of that member's directory."""
    is_reconfigured: bool = False
    """Whether the log of a server that is not running shows a forced recovery."""
    is_loopback_down: bool = False
    heartbeat_overdue_seconds: int = 0
    """The age of the newest heartbeat in `records` by this host's clock, if two rounds are missing."""
    term_seconds: int | None = None
    """The time since the server last stored a term or a vote."""
    is_immutable: bool = False
    """Whether the data directory has the immutable or append-only attribute, so that no segment can be closed."""
    address_instead: str | None = None
    """Another member's address that leads to this host, while that of `own` does not."""
    diverted: tuple[str, ...] = ()
    """The addresses of the members that the host sends to on a link that lacks the address of `own`.

    A route through a gateway counts on any link, but only for a member that is also a neighbour.
    """
    static_neighbours: tuple[str, ...] = ()
    """The addresses of the members for which the host has a permanent ARP or IPv6 neighbour entry."""
    sharing_mac: tuple[str, ...] = ()
    """The addresses of the members that resolve to the same MAC address as another member, or to this host's own."""
    counters: KernelCounters | None = None
    conntrack_percent: int = 0
    """How full the connection tracking table of the server's network namespace is."""
    shadowed: tuple[str, ...] = ()
    """The addresses of the other members that this host has as well as its own, and at which nothing listens."""
    silent_gateway: str | None = None
    """A router on the path to some member that has not answered the host's ARP or IPv6 neighbour requests."""
    is_port_taken: bool = False
    """Whether a program that is no Raft server listens at the address of the local server, which is not running."""
    lacks_info: bool = False
    """Whether go-dqlite's `info.yaml` is missing or damaged. Only a start reads it."""
    oom_kills: OomKills | None = None
    """For a running server, they ended its predecessors."""
    redirections: tuple[Redirection, ...] = ()
    macs: tuple[int, ...] = ()
    """The MAC addresses of the devices that have the address of `own`, or a route to a member; as 48-bit numbers."""
    has_new_log: bool = False
    """Whether LXD or Incus bootstrapped its log while it was already clustered, and its database lacks it since."""
    has_empty_log: bool = False
    """Whether the directory holds neither an entry nor a snapshot. That is normal only for a spare."""
    drops: tuple[PeerDrops, ...] = ()
    is_duplicate: bool = False
    """Whether the kernel has disabled the IPv6 address of `own`, because another host claimed it."""
    is_unreadable: bool = False
    """Whether reading the data directory fails with I/O errors. `members` then has no roles, and may be incomplete."""
    write_errors: int = 0
    """The failed writes to the data directory's disk that the kernel has logged: in the last minute, or for a stopped
    server since its last write."""

    @property
    def has_lost_directory(self) -> bool:
        """Whether the member files may be out of reach, because their directory is deleted, hidden or unreadable."""
        return self.is_unreadable or (self.process is not None and self.process.log_fault in ("deleted", "moved"))

    @property
    def is_cut_off(self) -> bool:
        """Whether the host has no route, or no carrier, to any other member."""
        return 0 < len(self.unrouted) >= len(self.members) - 1

    @property
    def has_default_timers(self) -> bool:
        """Whether the log shows LXD or Incus, neither of which has a setting for Raft's timers."""
        return self.log_idle_seconds is not None

    @property
    def is_paused(self) -> bool:
        """Whether the local server's process exists, but is stopped or frozen."""
        return self.process is not None and self.process.is_paused

    @property
    def has_slow_disk(self) -> bool:
        """Whether several recent writes to the log blocked, or the device is slow on average. One stall is no proof."""
        has_stalls = self.process is not None and len(self.process.slow_appends_ms) > 1
        return has_stalls or (self.write_ms or 0) >= SLOW_WRITE_MS

    def lasting(self) -> HostFacts:
        """Return only the member list, which a long recording repeats in each file."""
        return HostFacts(self.members, self.configuration_index)

    def __repr__(self) -> str:
        return brief(self, "own", "term", "is_damaged", **counts(self, "members"))


class Inspection(NamedTuple):
    """The latest facts about one host in a capture."""

    facts: HostFacts
    first: Place
    """The first inspection of this host, which marks the start of the capture there."""
    place: Place
    restored: tuple[HostFacts, Place] | None = None
    """If routes or the own address were missing earlier: the last facts that showed it, and when they were back."""
    reopened: tuple[tuple[str, Place], ...] = ()
    """The addresses that refused an earlier probe, and when they first responded after their last refusal."""
    earlier: tuple[tuple[HostFacts, Place], ...] = ()
    """The preceding inspections, oldest first. An intermittent fault may be absent from the latest one."""
    refusing: frozenset[str] = frozenset()
    """The addresses that refused an earlier probe, and have not responded since."""
    pause: tuple[Place, Place] | None = None
    """The last pause of the local process that has ended: the inspections that first showed it, and its end."""
    back_online: tuple[tuple[str, Place], ...] = ()
    """The members that LXD or Incus had marked offline, by address, and when the mark was gone."""
    last_denied_ns: tuple[tuple[str, int], ...] = ()
    """For each address, the latest `denied_ns` of the earlier probes."""
    last_stalled: tuple[tuple[str, Place], ...] = ()
    """For each address, the latest inspection whose `stalled_ms` exceeded that of the previous one by `STALLED_MS`."""
    link_outages: tuple[tuple[Place, Place], ...] = ()
    """The latest periods, each from one inspection to the next, in which the host was cut off at some time."""
    slow_disk: tuple[HostFacts, Place, Place] | None = None
    """The last facts that showed a slow disk, their inspection, and the next one."""

    def followed_by(self, facts: HostFacts, place: Place) -> Inspection:
        """Return the next inspection of the same host."""
        is_readdressed = self.facts.has_address is False and facts.has_address
        restored = (
            (self.facts, place) if is_readdressed or (self.facts.unrouted and not facts.unrouted) else self.restored
        )
        refused = self.refusing | {probe.address for probe in self.facts.probes or () if probe.outcome == "refused"}
        back = {p.address: place for p in facts.probes or () if p.outcome == "responded" and p.address in refused}
        reopened = tuple((dict(self.reopened) | back).items())
        denied = {probe.address: probe.denied_ns for probe in self.facts.probes or () if probe.denied_ns}
        earlier = (*self.earlier, (self.facts, self.place))[-_MAX_EARLIER:]
        paused = [at for _, at in takewhile(lambda found: found[0].is_paused, reversed(earlier))]
        pause = (paused[-1], place) if paused and not facts.is_paused else self.pause
        outage = [(self.place, place)] if _was_cut_off(self.facts, facts) else []
        if not facts.records:  # other writes have displaced the last heartbeat from the end of the log
            facts = facts._replace(heartbeat_overdue_seconds=self.facts.heartbeat_overdue_seconds)
        return self._replace(
            facts=facts,
            place=place,
            restored=restored,
            reopened=reopened,
            earlier=earlier,
            refusing=refused.difference(back),
            pause=pause,
            last_denied_ns=tuple((dict(self.last_denied_ns) | denied).items()),
            last_stalled=tuple((dict(self.last_stalled) | dict.fromkeys(_stalled(self.facts, facts), place)).items()),
            back_online=tuple((dict(self.back_online) | dict.fromkeys(_back_online(earlier, facts), place)).items()),
            link_outages=(*self.link_outages, *outage)[-_MAX_OUTAGES:],
            slow_disk=(self.facts, self.place, place) if self.facts.has_slow_disk else self.slow_disk,
        )


def _was_cut_off(before: HostFacts, after: HostFacts) -> bool:
    """Whether a host had no link to any member at one of two inspections, or lost its carrier in between."""
    has_lost_carrier = before.counters and after.counters and after.counters.since(before.counters).carrier_losses
    return bool(has_lost_carrier) or before.is_cut_off or after.is_cut_off


def _stalled(before: HostFacts, after: HostFacts) -> list[str]:
    """Return the members with which a connection has stalled between two inspections."""
    if before.process is None or after.process is None:
        return []
    limits = {history.address: history.stalled_ms + STALLED_MS for history in before.process.histories}
    return [found.address for found in after.process.histories if found.stalled_ms >= limits.get(found.address, inf)]


def _back_online(earlier: Sequence[tuple[HostFacts, Place]], facts: HostFacts) -> list[str]:
    """Return the members that are online in the latest rows of `nodes`, but were offline in the rows before."""
    before = next((found.records for found, _ in reversed(earlier) if found.records), ())
    offline = {record.address for record in before if record.offline_seconds}
    return [record.address for record in facts.records if record.address in offline and not record.offline_seconds]


def newest_members(inspections: Iterable[Inspection]) -> tuple[Member, ...]:
    """Return the members according to the host with the newest configuration; none if no host knows any."""
    informed = (inspection for inspection in inspections if inspection.facts.members)
    newest = max(informed, key=lambda found: (found.facts.configuration_index or 0, found.place), default=None)
    return () if newest is None else newest.facts.members
