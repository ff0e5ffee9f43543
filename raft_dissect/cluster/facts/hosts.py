"""Facts that come from member lists, from the members' hosts and from probes, tied to the servers of a cluster."""

from collections import Counter
from itertools import groupby
from typing import Literal, NamedTuple

from raft_dissect.cluster.facts.network import Unreached
from raft_dissect.cluster.facts.servers import ServerName
from raft_dissect.cluster.thresholds import BLOCKED_NS
from raft_dissect.util.addresses import is_loopback, split
from raft_dissect.util.units import SECOND_NS
from raft_dissect.values import Member, Place
from raft_dissect.values.host import (
    BURDENED_PERCENT,
    SATURATED_PERCENT,
    HostFacts,
    KernelCounters,
    LogFault,
    PeerDrops,
    Probe,
    ProbeOutcome,
    ServerProcess,
)

YOUNG_SECONDS = 120
"""A term, a process or a connection that is no older may be the trace of an intermittent fault."""
_CONTENDED_PERCENT = 25
"""A thread that waits for a CPU this much of the time may simply not have had its turn to accept."""


class ListedServer(NamedTuple):
    """An entry of the member list, and the server that it denotes."""

    server: ServerName
    member: Member


FailedSession = Literal["closed", "foreign", "stalled"]
"""What an accepted connection got instead of a handshake: a close, a response without TLS, or nothing."""


class Attempts(NamedTuple):
    """The recent connection attempts between an inspected server and its peers, whatever protocol they carry."""

    failing: tuple[ServerName, ...] = ()
    """The peers whose packets to the server's address arrive at its host, but are dropped or rejected."""
    recovered: tuple[tuple[ServerName, Place], ...] = ()
    """The peers whose packets its host ignored in that way for seconds, and when it answered them again."""
    other_host: str | None = None
    """A host that belongs to no member, and to which a peer fails to connect."""
    is_turned_away: bool = False
    """Whether a voter keeps opening connections to LXD or Incus peers, and none of them lasts."""
    refused_outsider: str | None = None
    """If the server listens only on loopback: a host that is no member, and is refused at the same port."""
    blocked_outsider: str | None = None
    """A host that is no member, and whose connections the server's host keeps dropping or rejecting."""
    untrusted_outsider: str | None = None
    """A host that is no member, and whose TLS handshakes are all aborted after a certificate was presented."""
    untrusted_peers: tuple[ServerName, ...] = ()
    """The members whose handshakes with the server fail in that way, in either direction."""
    rejected_locally: tuple[ServerName, ...] = ()
    """The peers to which the server's connections are refused, although no packet of them leaves its host."""
    rejected_until: Place | None = None
    """When those rejections ended, after which a connection to one of these peers succeeded."""
    dropped_locally: tuple[ServerName, ...] = ()
    """The peers for which the server's own host drops its packets, although it has a route and an address."""
    ignored: tuple[ServerName, ...] = ()
    """The peers whose SYN-ACKs, or whose responses to a probe, arrive at the server's host, which drops them."""
    filtered: tuple[ServerName, ...] = ()
    """Those of `failing` whose segments the kernel keeps dropping because of a rule, although some may pass."""
    is_resetting: bool = False
    """Whether its host was still refusing one of `failing` when it was inspected. A listener itself never does."""
    has_refused: bool = False
    """Whether the server's address has refused a peer, if only once, and has not accepted it since."""
    other_source: str | None = None
    """An address other than the server's own from which its host connects to the peers, none of which accepts."""
    other_mac: str | None = None
    """The MAC address to which packets for the server's address are sent, if its host sends from a different one."""
    unresolved: tuple[ServerName, ...] = ()
    """The peers whose ARP replies or neighbour advertisements arrive at the server's host, which ignores them."""
    undelivered: tuple[ServerName, ...] = ()
    """The peers whose sequence numbers show data for the server's port that its host has never acknowledged."""
    uncaptured: tuple[ServerName, ...] = ()
    """The peers whose probes were refused or rejected, although the capture has no SYN of them.

    A local rule does that, and so does a real refusal inside IPsec or on an interface that is not captured.
    """
    is_unresolvable: bool = False
    """Whether the host has the server's address, but leaves the neighbour requests of `failing` for it unanswered."""
    intercepted: tuple[ServerName, ...] = ()
    """The peers that all fail in the same way after accepting a connection, so that a proxy may answer for them."""
    interception: FailedSession = "closed"
    is_self_blocked: bool = False
    """Whether the host drops the handshakes with which it connects to its own server, as the application does."""

    @property
    def unsent(self) -> tuple[ServerName, ...]:
        """The peers for which the server's packets do not leave its host."""
        rejected = () if self.rejected_until else self.rejected_locally
        return tuple(dict.fromkeys((*rejected, *self.dropped_locally)))

    def is_blocked_locally(self, lost: Unreached) -> bool:
        """Whether an attempt to reach a peer failed because of the server's own host.

        A rule that resets a peer's packets also resets its SYN-ACKs, so that the server's own attempts time out.
        """
        peer = lost.receiver
        if lost.kind == "rejected" and lost.by == split(lost.address)[0]:
            return False  # the peer's own host has answered, so this attempt preceded any local rule
        was_rejected = peer in self.rejected_locally and lost.place <= (self.rejected_until or lost.place)
        is_reset = self.is_resetting and peer in self.failing and lost.kind == "unanswered"
        is_filtered = peer in self.filtered and lost.kind in ("unanswered", "unacknowledged")
        return was_rejected or is_reset or is_filtered or peer in (*self.unsent, *self.ignored, *self.unresolved)


class MissingRoutes(NamedTuple):
    """The latest period in which a host could not send any packet to some members."""

    peers: tuple[ServerName, ...] = ()
    lacks_carrier: bool = False
    ended: Place | None = None
    lacked_address: bool = False
    """Whether the cause was that the host lacked its server's address, which is back."""


class PeerGap(NamedTuple):
    """A segment from a peer to an inspected server that is missing, while later ones have arrived."""

    peer: ServerName
    wait_ns: int
    is_by_size: bool
    """Whether random loss is no explanation: it has lasted too long, and no retransmission on the path succeeded."""


class NatFault(NamedTuple):
    """A NAT rule on an inspected host that breaks the connections to a member, which may be the local server."""

    member: ServerName
    target: str
    is_answered: bool
    reached: ServerName | None
    """The member whose address the target is."""
    foreign_source: str | None
    """The source address that the rule sets instead of a new target. The host does not have it."""


DialOutcome = Literal["accepted", "refused"] | None
"""How a peer has answered this host's connection attempts; None if there was no attempt, or no answer."""


class HostView(NamedTuple):
    """A recent inspection of one host."""

    server: ServerName | None
    """The local server; None if there is none, or if it is not identified."""
    facts: HostFacts
    first: Place
    """The start of the capture on this host."""
    place: Place
    probes: tuple[tuple[ServerName, Probe], ...]
    attempts: Attempts = Attempts()
    transfer_from: ServerName | None = None
    """The peer whose long message to the local voter or stand-by is still in transit. Heartbeats queue behind it."""
    disconnected: tuple[ServerName, ...] = ()
    """The servers that closed a connection to the leader in the last few seconds."""
    young_seconds: float | None = None
    """The age of the local server's process, if it is so young that it may be between two restarts of a loop."""
    missing_routes: MissingRoutes = MissingRoutes()
    reopened: tuple[tuple[ServerName, Place], ...] = ()
    """The peers that refused an earlier probe, and since when they have responded."""
    last_denied_ns: tuple[tuple[ServerName, int], ...] = ()
    """For each member, when its last probe that was refused or rejected began."""
    unanswering: tuple[ServerName, ...] = ()
    """The peers that complete TLS handshakes, but leave the first request of each new dqlite client unanswered."""
    awaited: tuple[tuple[ServerName, int], ...] = ()
    """The members whose response to a handshake is overdue, and the nanoseconds since that handshake."""
    long_stalled: tuple[ServerName, ...] = ()
    """Those of `awaited` whose handshake began before the capture."""
    idle_spares: tuple[ServerName, ...] = ()
    """The spares that are connected, but have sent nothing for long. A hung process keeps its connections too."""
    earlier: tuple[HostFacts, ...] = ()
    """The other inspections of the last few seconds, oldest first."""
    statement_waits: tuple[float, ...] = ()
    """The seconds for which this host's recent slow statements waited for a remote leader."""
    seemingly_failing_ns: tuple[int, ...] = ()
    """When a remote server's recent responses to this host's statements had the size of a common failure."""
    unacknowledging: tuple[ServerName, ...] = ()
    """The peers to which a connection of the local server has been retransmitting for seconds, or has just given up."""
    without_port: tuple[ServerName, ...] = ()
    """The members for which the host has no free ephemeral port. They were not probed."""
    slow_peers: tuple[tuple[ServerName, float], ...] = ()
    """The peers to which the host's kernel measures a high round-trip time, and that time in seconds."""
    lossy_peers: tuple[ServerName, ...] = ()
    """The peers to which the host's kernel has retransmitted a large share of its open connections' segments."""
    shadowed: tuple[ServerName, ...] = ()
    """The peers whose addresses this host has too, so that its packets for them never leave it."""
    same_address: tuple[ServerName, ...] = ()
    """The members that have the same address and port as another one, after this host has resolved their names."""
    misresolved: tuple[ServerName, ...] = ()
    """The voters that this host fails to reach by name, while its leader sends from an address that no name has."""
    past_pause: tuple[Place, Place] | None = None
    """When the local process was seen to be paused, and then to run again."""
    back_online: tuple[tuple[ServerName, Place], ...] = ()
    """The members that LXD or Incus had marked offline, and when the mark was gone."""
    last_stalled: tuple[tuple[ServerName, Place], ...] = ()
    """The peers with which a connection has stalled during the check, and the last inspection that showed it."""
    unconnected: tuple[tuple[ServerName, DialOutcome], ...] = ()
    """The peers that have kept no connection with the local server, and opened none, in a check without probes."""
    slow_to_answer: tuple[ServerName, ...] = ()
    """The peers that have behaved like those of `unanswering` for a second, which is too short to be sure."""
    has_exited: bool = False
    """Whether the trace shows that the local process exited after the inspection, which may have met its shutdown."""
    has_started: bool = False
    """Whether the trace shows a process that started after the inspection, and is still running."""
    is_looped: bool = False
    """Whether the local server receives its own Raft messages, because a peer's address leads back to it."""
    gaps: tuple[PeerGap, ...] = ()
    nat_faults: tuple[NatFault, ...] = ()
    still_dialling: tuple[ServerName, ...] = ()
    """The peers whose hosts keep completing TLS handshakes with the local server, while they refuse its connections."""
    drops: tuple[tuple[ServerName, PeerDrops], ...] = ()
    """The segments from and to each member that the host's kernel has dropped in the last few seconds."""
    link_outages: tuple[tuple[Place, Place], ...] = ()
    """The periods between two inspections in which the host had no link to any peer at some time."""
    past_slow_disk: tuple[HostFacts, Place, Place] | None = None
    """The last earlier facts that showed a slow disk, their inspection, and the next one. Only writes show it."""

    @property
    def redirected(self) -> tuple[ServerName, ...]:
        """The peers to which this host's NAT rules break its connections."""
        return tuple(fault.member for fault in self.nat_faults if fault.member != self.server)

    @property
    def misled(self) -> tuple[ServerName, ...]:
        """The peers to which this host's packets may not be addressed, so that a failure says nothing about them."""
        names = *self.shadowed, *self.redirected, *self.same_address, *self.misresolved
        return tuple(name for name in names if name != self.server)

    @property
    def overdue(self) -> tuple[ServerName, ...]:
        """The members that have answered no handshake for longer than a loaded server takes."""
        return tuple(name for name, wait_ns in self.awaited if wait_ns >= BLOCKED_NS)

    @property
    def unrouted(self) -> tuple[ServerName, ...]:
        """The members to which the host cannot send any packet now."""
        return () if self.missing_routes.ended else self.missing_routes.peers

    @property
    def unreachable(self) -> tuple[ServerName, ...]:
        """The members for which no packet leaves the host, because it lacks a route or has their address itself."""
        return (*self.unrouted, *self.shadowed)

    @property
    def has_slow_link(self) -> bool:
        """Whether the paths to several peers are slow, which points at this host rather than at them."""
        return len(self.slow_peers) > 1

    @property
    def is_stopped(self) -> bool:
        """Whether the local server is not running, or hangs in its start."""
        return self.server is not None and (self.facts.process is None or self.facts.blocking_file is not None)

    @property
    def is_paused(self) -> bool:
        """Whether the local server's process exists, but is stopped or frozen."""
        return self.facts.is_paused

    @property
    def admits_nobody(self) -> bool:
        """Whether the local server has no inbound connection, and no file descriptor with which to accept one."""
        process = self.facts.process
        return process is not None and process.is_out_of_files and not process.is_contacted

    @property
    def is_loop_blocked(self) -> bool:
        """Whether dqlite's thread accepts no local connection, although it has descriptors and is not starting."""
        process, is_settled = self.facts.process, self.young_seconds is None
        return is_settled and process is not None and process.is_loop_blocked and not process.is_out_of_files

    @property
    def recent_processes(self) -> tuple[ServerProcess, ...]:
        """The states of the local process in the last few seconds. One good sample does not end a doubt."""
        return tuple(facts.process for facts in (*self.earlier, self.facts) if facts.process is not None)

    @property
    def was_paused(self) -> bool:
        """Whether an earlier inspection of the last few seconds found the local process stopped or frozen."""
        return any(facts.is_paused for facts in self.earlier)

    @property
    def is_often_paused(self) -> bool:
        """Whether the inspections of the last few seconds found the local process paused, running and paused again."""
        runs = groupby(process.is_paused for process in self.recent_processes)
        return sum(is_paused for is_paused, _ in runs) > 1

    @property
    def has_new_term(self) -> bool:
        """Whether the local server has entered a term, other than the first, within `YOUNG_SECONDS`."""
        return self.facts.term > 1 and self.facts.term_seconds is not None and self.facts.term_seconds <= YOUNG_SECONDS

    @property
    def recent_counts(self) -> KernelCounters:
        """The increases of the kernel's counters in the last few seconds."""
        readings = [facts.counters for facts in (*self.earlier, self.facts) if facts.counters is not None]
        return readings[-1].since(readings[0]) if readings else KernelCounters()

    @property
    def slow_appends_ms(self) -> tuple[int, ...]:
        """The recent stalls of the local server's writes to its log."""
        return () if self.facts.process is None else self.facts.process.slow_appends_ms

    @property
    def log_fault(self) -> LogFault | None:
        """What has happened to the log of the running local server."""
        return None if self.facts.process is None else self.facts.process.log_fault

    @property
    def is_starved(self) -> bool:
        """Whether a thread of the local server has been waiting for a CPU most of the time."""
        load = self.facts.process and self.facts.process.load
        return load is not None and load.waiting_percent >= SATURATED_PERCENT

    @property
    def reads_late(self) -> bool:
        """Whether the local server has lately been so short of CPU time that its healthy peers can seem silent."""
        return any(found.load and found.load.waiting_percent >= BURDENED_PERCENT for found in self.recent_processes)

    @property
    def has_stopped_accepting(self) -> bool:
        """Whether the local server leaves its listen queue alone, although it has descriptors and gets CPU time.

        A slow server also leaves a connection waiting for a second, but rarely in two inspections in a row.
        """
        process = self.facts.process
        if process is None or process.load is None or process.is_out_of_files:
            return False
        return (
            all(found.listen_queue for found in self.recent_processes[-1 if self.own_probe else -2 :])
            and self.own_probe != "responded"
            and process.load.waiting_percent < _CONTENDED_PERCENT
        )

    @property
    def own_probe(self) -> ProbeOutcome | None:
        """The outcome of the probe of the local server's address; None if there was none."""
        return next((probe.outcome for name, probe in self.probes if name == self.server), None)

    @property
    def is_listening(self) -> bool:
        """Whether the local server listens on its address. If it listens elsewhere, a refusal rules out a proxy."""
        process = self.facts.process
        is_refused = self.own_probe == "refused" or self.attempts.has_refused
        return process is not None and process.is_listening and not (process.other_listeners and is_refused)

    @property
    def is_on_loopback(self) -> bool:
        """Whether the local server is bound to a loopback address, such as Debian gives to a host's own name."""
        own = self.facts.own
        return own is not None and self.facts.is_bound_to_address and all(map(is_loopback, own.hosts))

    @property
    def accepts_connections(self) -> bool:
        """Whether the local server listens, is not paused, and takes connections from its queue."""
        return self.is_listening and not (self.is_paused or self.has_stopped_accepting)

    @property
    def strangers(self) -> tuple[ServerName, ...]:
        """The members that respond without TLS, or without a certificate from the issuer that most others share.

        dqlite itself never responds to TLS in plaintext, so those responses count for no majority.
        """
        issuers = {name: probe.issuer for name, probe in self.probes if probe.issuer is not None}
        presented = Counter(filter(None, issuers.values()))
        if not presented:
            return ()
        usual, count = presented.most_common(1)[0]
        is_shared = count > max(presented.total() / 2, 1)
        return tuple(name for name, issuer in issuers.items() if not issuer or (is_shared and issuer != usual))

    @property
    def closing(self) -> tuple[ServerName, ...]:
        """The members of an encrypted cluster that closed a probe's connection instead of starting TLS."""
        is_encrypted = any(probe.issuer for _, probe in self.probes)
        return tuple(name for name, probe in self.probes if is_encrypted and probe.is_closed)

    @property
    def is_spare(self) -> bool:
        """Whether the local server is a member that receives no Raft traffic."""
        own = self.facts.own
        return own is not None and own.role == "spare" and own in self.facts.members

    @property
    def is_sole_voter(self) -> bool:
        """Whether the local server is the only voter of its own member list."""
        return [member for member in self.facts.members if member.role == "voter"] == [self.facts.own]

    @property
    def is_outsider(self) -> bool:
        """Whether the local server is missing from its own member list, so that no leader owes it heartbeats."""
        return self.facts.own not in (None, *self.facts.members) and not self.facts.is_unreadable

    def had_no_link(self, place: Place) -> bool:
        """Whether the host may have been without a link to any peer at a packet."""
        return any(first <= place <= last for first, last in self.link_outages)

    def shows_running(self, name: ServerName) -> bool:
        """Whether a server runs on this host, or has responded to its probe."""
        return not self.is_stopped if name == self.server else self.responds(name)

    def responds(self, name: ServerName) -> bool:
        """Whether a probe has reached a member of this cluster."""
        has_responded = any(probed == name and probe.outcome == "responded" for probed, probe in self.probes)
        return has_responded and name not in (*self.strangers, *self.unanswering, *self.closing)

    def distrusts(self, peer: ServerName) -> bool:
        """Whether a peer fails its handshakes, or has a certificate with which it must. It cannot vote then."""
        probes = (probe for name, probe in self.probes if name == peer != self.server)
        return peer in self.attempts.untrusted_peers or any(self.is_expired(p) or self.is_premature(p) for p in probes)

    def is_expired(self, probe: Probe) -> bool:
        """Whether the validity of a probed certificate has ended, by this host's clock."""
        return probe.not_after is not None and self.place.time_ns // SECOND_NS > probe.not_after

    def is_premature(self, probe: Probe) -> bool:
        """Whether the validity of a probed certificate has not begun, by this host's clock."""
        return probe.not_before is not None and self.place.time_ns // SECOND_NS < probe.not_before

    def is_connected_to(self, probe: Probe) -> bool:
        """Whether the local server has a connection to a probed member."""
        return self.facts.process is not None and probe.address in self.facts.process.peers
