"""Reads the facts about the local server from /proc and from its data directory. Needs root; sends nothing."""

from __future__ import annotations

import os
import signal
import time
from collections import deque
from contextlib import closing, contextmanager, suppress
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture.detection.member_lists import LXD_DATABASE, LXD_RAFT_DIRECTORY
from raft_dissect.capture.detection.servers import find_servers, inspect
from raft_dissect.capture.errors import CaptureError
from raft_dissect.capture.interfaces.netlink import RouteSocket
from raft_dissect.capture.processes.finding import KNOWN, WILDCARDS, tcp_sockets
from raft_dissect.disk.analysis import analyze_directories
from raft_dissect.disk.host import programs_of
from raft_dissect.disk.segments import NAME as SEGMENT_NAME
from raft_dissect.disk.small_files import CLUSTER, INFO, JOIN, METADATA_FILES, MemberFile
from raft_dissect.disk.sources import read_directories, read_small_files, skim_directory, stored_configuration
from raft_dissect.disk.startup import likely_library, newest_metadata, start
from raft_dissect.host.connections import gap_wait_ms, handshake_wait_ms, peer_history, silence_ms
from raft_dissect.host.file_system import with_file_system
from raft_dissect.host.kernel_log import killed_after_last_write, killed_before_start
from raft_dissect.host.load import recent_snapshot_bytes, snapshot_times
from raft_dissect.host.log_files import log_fault
from raft_dissect.host.lxd_records import with_lxd_records
from raft_dissect.host.probes import ip_addresses
from raft_dissect.host.process import DiskWrites, disk_writes, inspect_process, require_running, write_latency_ms
from raft_dissect.host.proxy import has_proxy_for
from raft_dissect.host.queues import (
    is_socket_deleted,
    stuck_listen_queue,
    unaccepted_connections,
    unacknowledging_hosts,
    unsent_to,
    usable_sockets,
)
from raft_dissect.host.routes import with_routes
from raft_dissect.host.stopped import is_port_taken
from raft_dissect.util.addresses import canonical, is_loopback, is_place, port_number, split
from raft_dissect.util.units import SECOND_NS
from raft_dissect.values import Endpoint, Member
from raft_dissect.values.host import RECENT_SECONDS, STALLED_MS, HostFacts, ReceiveGap, ServerProcess, StalledHandshake

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from raft_dissect.capture.detection.servers import LocalServer
    from raft_dissect.capture.processes.finding import Ends
    from raft_dissect.disk.directory import Configuration, Directory
    from raft_dissect.values.host import OomKills, PeerHistory

_MAX_CALLERS = 200
_MAX_HISTORIES = 16
_DISK_SAMPLES = 5
"""The latency of the disk is averaged over this many inspections."""


class Target(NamedTuple):
    """What to inspect. Without a server and a folder, only the user's members are resolved and probed."""

    server: LocalServer | None = None
    folder: str | None = None
    """The Raft directory of a server that is not running."""
    members: tuple[Member, ...] | None = None
    """The user's member list, which replaces the stored one."""
    disk_seconds: float = 0
    """How long to check the directory of a server that is not running; 0 for no limit."""

    @property
    def has_api(self) -> bool:
        """Whether the members are LXD or Incus servers."""
        folder = self.folder or (self.server and _folder(self.server))
        return os.path.basename(folder or "") == LXD_RAFT_DIRECTORY


class _TimeLimitError(Exception):
    """Not an OSError, which the readers would report as a fault of a file."""


class _Kills:
    """Reads the kernel log once for each process of a server. The log may have megabytes."""

    def __init__(self) -> None:
        self._pid = 0
        self._found: OomKills | None = None

    def before(self, server: LocalServer, process: ServerProcess) -> OomKills | None:
        if server.pid != self._pid:
            self._pid, self._found = server.pid, killed_before_start(server.pid, server.name, process.started_ns)
        return self._found


def inspections(target: Target) -> Iterator[tuple[HostFacts, LocalServer | None]]:
    """Yield the facts that need no name lookup and the server's process, each time as they are now.

    A server is followed across restarts by its data directory. If it was not running, there is only one inspection.
    """
    server, facts = target.server, _stored_facts(target)
    identity = server and _identity(server)
    starts: dict[int, int] = {}
    samples: deque[DiskWrites] = deque(maxlen=_DISK_SAMPLES)
    kills = _Kills()
    while True:
        if identity is not None and (sample := disk_writes(identity[0])) is not None:
            samples.append(sample)
            facts = facts._replace(write_ms=write_latency_ms(samples))
        if server is not None and facts.process is not None:
            starts[server.pid] = facts.process.started_ns
            facts = facts._replace(oom_kills=kills.before(server, facts.process))
        starts = {pid: at_ns for pid, at_ns in starts.items() if time.time_ns() - at_ns <= RECENT_SECONDS * SECOND_NS}
        yield facts._replace(recent_starts=len(starts)), server and _without_broken_connections(server)
        if target.folder is not None:
            return
        if target.server is not None:
            was_running, server = server is not None, _reinspected(server or target.server, identity)
            if server is not None:
                facts = _stored_facts(target._replace(server=server))
            elif was_running:
                facts = _after_exit(facts._replace(process=None, oom_kills=None), target, identity)


def _after_exit(facts: HostFacts, target: Target, identity: tuple[int, int] | None) -> HostFacts:
    """Check the directory of a server that has just exited, unless only its container had that path."""
    folder = str(target.server and target.server.directory)
    with suppress(OSError):
        status = os.stat(folder)
        if (status.st_dev, status.st_ino) == identity:
            kills = killed_after_last_write(folder, [target.server.name] if target.server else ())
            return _with_damage(facts._replace(oom_kills=kills), folder, target.disk_seconds)
    return facts


def _without_broken_connections(server: LocalServer) -> LocalServer:
    with suppress(OSError):  # it has just exited
        sockets = usable_sockets(server.pid)
        require_running(server.pid)
        return server._replace(sockets=sockets)
    return server


def _reinspected(server: LocalServer, identity: tuple[int, int] | None) -> LocalServer | None:
    with suppress(OSError):
        if (found := inspect(server.pid, is_server=True)) is not None:
            return found._replace(directory=found.directory or server.directory)
    return next((found for found in find_servers().servers if identity and _identity(found) == identity), None)


def _folder(server: LocalServer) -> str | None:
    return None if server.directory is None else f"/proc/{server.pid}/root{server.directory}"


def _identity(server: LocalServer) -> tuple[int, int] | None:
    """The device and the inode of a server's Raft directory. Servers in containers use the same path."""
    with suppress(OSError):
        status = os.stat(_folder(server) or "")
        return status.st_dev, status.st_ino
    return None


def _stored_facts(target: Target) -> HostFacts:
    server = target.server
    folder = target.folder if server is None else _folder(server)
    facts = HostFacts()
    if folder is not None:
        with suppress(OSError):
            facts = _from_directory(folder)
            facts = with_file_system(facts, folder, server)
    if target.members is not None:
        facts = _with_list(facts, target.members)
    if server is not None:
        with suppress(OSError, ValueError, IndexError):  # it has just exited
            facts = facts._replace(process=_process(server.pid, folder, facts, has_api=target.has_api))
            facts = _despite_damage(facts, folder) if folder and target.members is None else facts
    if folder is not None and server is not None and target.has_api and len(facts.members) > 1:
        facts = with_lxd_records(facts, folder)
    if folder is not None and server is None:
        facts = _with_damage(facts, folder, target.disk_seconds)
        facts = facts._replace(
            is_port_taken=facts.own is not None and is_port_taken(facts.own.address),
            oom_kills=killed_after_last_write(folder, programs_of(folder)),
        )
    elif folder is not None and server is not None and not server.sockets:
        facts = facts._replace(blocking_file=_endless_start(folder))
    return facts


def _with_list(facts: HostFacts, members: tuple[Member, ...]) -> HostFacts:
    own = facts.own and (_entry(facts.own, members) or facts.own)
    return facts._replace(members=members, own=own, configuration_index=None)


def _despite_damage(facts: HostFacts, folder: str) -> HostFacts:
    """Prefer the product's member list to an incomplete log, which may lack the latest configurations."""
    is_incomplete = facts.process is not None and facts.process.log_fault == "incomplete"
    listed = _listed(read_small_files(folder)) if is_incomplete else ()
    return _with_list(facts, listed) if listed else facts


def _listed(directory: Directory) -> tuple[Member, ...]:
    return next((file.members for file in directory.having(MemberFile).values() if file.members), ())


def _process(pid: int, folder: str | None, facts: HostFacts, *, has_api: bool) -> ServerProcess:
    process = inspect_process(pid, folder)
    api_peers = [member.address for member in facts.members if has_api and member != facts.own]
    is_stalled = process.is_paused or process.stalled_on  # that explains waiting connections
    waiting = {} if is_stalled else unaccepted_connections(pid)
    return process._replace(
        snapshot_bytes=recent_snapshot_bytes(folder) if folder else 0,
        snapshots=snapshot_times(folder) if folder else None,
        log_fault=log_fault(pid, folder),
        unacknowledging=unacknowledging_hosts(pid),
        unsent=unsent_to(pid),
        unaccepted=sum(waiting.values()),
        is_loop_blocked=any(path.startswith("@") for path in waiting),
        listen_queue=0 if is_stalled or not facts.own else stuck_listen_queue(pid, split(facts.own.address)[1]),
        is_socket_deleted=is_socket_deleted(pid),
        has_proxy=bool(api_peers) and has_proxy_for(pid, filter(is_place, api_peers)),
    )


def with_addresses(facts: HostFacts, server: LocalServer | None) -> HostFacts:
    """Add the facts that need the members' IP addresses. Call this in the server's network namespace."""
    with closing(RouteSocket()) as routes:

        def is_local(host: str) -> bool:
            route = routes.route(host)
            return route is not None and route.is_local

        if (own := _own(facts, server, is_local)) is None:
            return facts
        hosts = [canonical(host) for host in ip_addresses(own)]
        facts = facts._replace(own=own, has_address=any(map(is_local, hosts)) if hosts else None)
        here = _local_members(own, facts.members, is_local)
        if facts.has_address is False:
            facts = facts._replace(address_instead=next((member.address for member in here), None))
        else:
            facts = facts._replace(shadowed=tuple(member.address for member in here if not _has_listener(member)))
        facts = with_routes(facts, routes, [*filter(is_local, hosts)])
        if server is None or facts.process is None:
            return facts
        listeners = [ends.local for ends in server.sockets if ends.is_listening]
        ports = {port for _, port in listeners}
        connections = [ends for ends in server.sockets if not ends.is_listening]
        remote = {ends.remote[0] for ends in connections if not is_local(ends.remote[0])}
    shares_host = any(member != own and {*ip_addresses(member)} & {*hosts} for member in facts.members)
    # An unknown program may be behind a proxy, and a translated address may have another port.
    may_be_translated = bool(ports) and (server.name not in KNOWN or facts.has_address is False)
    callers = [str(Endpoint(*ends.remote)) for ends in connections if ends.local[1] in ports]
    is_covered = any(_served(own, server)) if hosts else split(own.address)[1] in map(str, ports)
    with_others = [ends for ends in connections if ends.remote[0] in remote]
    process = facts.process._replace(
        is_listening=is_covered or may_be_translated,
        other_listeners=() if is_covered else tuple(str(Endpoint(*listener)) for listener in listeners),
        peers=tuple(member.address for member in facts.members if remote & {*map(canonical, ip_addresses(member))}),
        histories=_histories(facts.members, with_others),
        stalled_handshakes=tuple(_stalled_handshakes(facts.members, connections)),
        idle_spares=tuple(_idle_spares(facts.members, connections)),
        gaps=tuple(_gaps(facts.members, with_others)),
        callers=tuple(callers) if len(callers) <= _MAX_CALLERS else (),
        is_contacted=shares_host
        or any(ends.local[1] in ports and ends.remote[0] != ends.local[0] for ends in connections),
    )
    return facts._replace(process=process, is_bound_to_address=any(host in hosts for host, _ in listeners))


def _with_host(member: Member, connections: Sequence[Ends]) -> list[Ends]:
    hosts = {*map(canonical, ip_addresses(member))}
    return [ends for ends in connections if ends.remote[0] in hosts]


def _histories(members: Sequence[Member], connections: Sequence[Ends]) -> tuple[PeerHistory, ...]:
    replicas = [member for member in members if member.role != "spare"][:_MAX_HISTORIES]
    return tuple(filter(None, (peer_history(member.address, _with_host(member, connections)) for member in replicas)))


def _idle_spares(members: Sequence[Member], connections: Sequence[Ends]) -> Iterator[str]:
    spares = (member for member in members if member.role == "spare")
    return (spare.address for spare in spares if silence_ms(_with_host(spare, connections)) >= 1000 * RECENT_SECONDS)


def _gaps(members: Sequence[Member], connections: Sequence[Ends]) -> Iterator[ReceiveGap]:
    gaps = (ReceiveGap(member.address, gap_wait_ms(_with_host(member, connections))) for member in members)
    return (gap for gap in gaps if gap.wait_ms >= STALLED_MS)


def _stalled_handshakes(members: Sequence[Member], connections: Sequence[Ends]) -> Iterator[StalledHandshake]:
    for member in members:
        listeners = {(canonical(host), port_number(member.address)) for host in ip_addresses(member)}
        dialled = [ends for ends in connections if ends.remote in listeners]
        if (wait_ms := handshake_wait_ms(dialled)) >= STALLED_MS:
            yield StalledHandshake(member.address, wait_ms)


def _own(facts: HostFacts, server: LocalServer | None, is_local: Callable[[str], bool]) -> Member | None:
    """Identify the local server by its files, or else by its listening address."""
    if facts.own is not None or server is None:
        return facts.own and (_entry(facts.own, facts.members) or facts.own)
    candidates = {*facts.members}
    if not candidates and facts.process is not None and facts.process.log_fault in ("deleted", "moved"):
        ends = (found.local for found in server.sockets if found.local[0] not in WILDCARDS)
        candidates = {Member(str(Endpoint(*local)), None) for local in ends if not is_loopback(local[0])}
    listening = [member for member in candidates if any(map(is_local, _served(member, server)))]
    return listening[0] if len(listening) == 1 else None


def _local_members(own: Member, members: Sequence[Member], is_local: Callable[[str], bool]) -> Iterator[Member]:
    """Yield the other members whose addresses lead to this host, and to the port of `own`. Every host has loopback."""
    port = split(own.address)[1]
    for member in members:
        hosts = (canonical(host) for host in ip_addresses(member) if not is_loopback(host))
        if {*member.hosts} != {*own.hosts} and split(member.address)[1] == port and any(map(is_local, hosts)):
            yield member


def _has_listener(member: Member) -> bool:
    """Whether a socket in this network namespace is bound to exactly a member's address, as its server's would be."""
    addresses = {(canonical(host), port_number(member.address)) for host in ip_addresses(member)}
    return any(ends.is_listening and ends.local in addresses for ends in tcp_sockets("self").values())


def _served(member: Member, server: LocalServer) -> Iterator[str]:
    """Yield the IP addresses of a member that match one of the server's listening sockets."""
    port = split(member.address)[1]
    bound = {ends.local[0] for ends in server.sockets if ends.is_listening and str(ends.local[1]) == port}
    return (host for host in ip_addresses(member) if canonical(host) in bound or bound & WILDCARDS)


def _entry(wanted: Member, members: Sequence[Member]) -> Member | None:
    """Find a member by its id, or by its address if either id is unknown."""
    for member in members:
        if member.id == wanted.id if member.id and wanted.id else member.address == wanted.address:
            return member
    return None


def _from_directory(folder: str) -> HostFacts:
    is_list_newer = _is_list_newer(folder)  # before it is read, because the server may replace an old list meanwhile
    directory = read_small_files(folder)
    own, term = directory.own, newest_metadata(directory).term
    files, listed = directory.having(MemberFile), _listed(directory)
    if JOIN in directory.files:
        # Only the addresses count. A host that once ran alone has the same id as the cluster's first member.
        seeds = tuple(member._replace(role=None, id=None) for member in listed)
        return HostFacts(seeds, own=own, is_joining=True, term=term)
    facts = _with_members(directory, listed, is_list_newer)._replace(term=term, term_seconds=_term_seconds(folder))
    has_info = INFO in directory.files and not (INFO in files and files[INFO].damage)
    facts = facts._replace(lacks_info=CLUSTER in files and not has_info and LXD_DATABASE not in directory.files)
    if own is not None and facts.own is not None and own.address != facts.own.address and is_place(own.address):
        occupant = next((member for member in facts.members if member.address == own.address), None)
        if occupant is not None:
            return facts._replace(own=occupant, id_of=facts.own.address)
        facts = facts._replace(configured_address=own.address)
    # Only a voter tells a client who leads, and the application needs the leader to update this file.
    voters = [member for member in facts.members if member.role == "voter"]
    usable = {facts.configured_address, *(member.address for member in voters or facts.members)}
    is_unusable = CLUSTER in files and usable.isdisjoint(member.address for member in listed)
    return facts._replace(unusable_file=CLUSTER) if is_unusable else facts


def _term_seconds(folder: str) -> int | None:
    """Return the age of the newer metadata file, which changes only with the term and the vote."""
    times = [os.lstat(os.path.join(folder, name)).st_mtime for name in os.listdir(folder) if name in METADATA_FILES]
    return int(time.time() - max(times)) if times and max(times) <= time.time() else None


def _with_members(directory: Directory, listed: tuple[Member, ...], is_list_newer: bool) -> HostFacts:
    """Read the members, and choose between the Raft log and the product's list (`cluster.yaml` or `local.db`).

    The list lags behind the log by up to 30 s. But a spare or a removed member receives no entries, not even the one
    that demoted it, so only its list is kept up to date.
    """
    folder, own = directory.path, directory.own
    configuration = stored_configuration(folder)
    in_list = own and _entry(own, listed)
    if configuration is None:
        skimmed = skim_directory(folder)
        is_empty = skimmed is not None and not skimmed.stored_log().last_index
        return HostFacts(listed, own=in_list or (own if listed else None), has_empty_log=is_empty)
    logged = tuple(_completed(member, listed) for member in configuration.members)
    in_log = own and _entry(own, logged)
    is_idle = own is not None and all(member.id for member in listed) and (in_list is None or in_list.role == "spare")
    has_voters = any(member.role == "voter" for member in logged)
    if listed and is_idle and has_voters and (in_log is None or in_log.role == "spare" or is_list_newer):
        return HostFacts(listed, own=in_list or own)
    has_new_log = LXD_DATABASE in directory.files and _was_bootstrapped_again(configuration, listed)
    return HostFacts(logged, configuration.log_index, in_log or own, has_new_log=has_new_log)


def _was_bootstrapped_again(configuration: Configuration, listed: Sequence[Member]) -> bool:
    """Whether the log of LXD or Incus begins with a network address. A first start always has the address `1`.

    The name in `local.db` is copied from the cluster database, so a sole member with a name has been repaired.
    """
    is_repaired = len(listed) == 1 and listed[0].name is not None
    is_clustered = any(is_place(member.address) for member in configuration.members)
    return configuration.log_index == 1 and is_clustered and not is_repaired


def _completed(member: Member, listed: Sequence[Member]) -> Member:
    """Add the name from the list, and the address of LXD's first server, which the log has as `1`."""
    entry = _entry(member, listed) or member
    return member._replace(name=entry.name, address=member.address if is_place(member.address) else entry.address)


def _is_list_newer(folder: str) -> bool:
    is_lxd = os.path.basename(folder) == LXD_RAFT_DIRECTORY
    with suppress(OSError):  # there is no list, or the server has just closed a segment
        written_ns = os.lstat(os.path.join(folder, f"../{LXD_DATABASE}" if is_lxd else CLUSTER)).st_mtime_ns
        segments = filter(SEGMENT_NAME.fullmatch, os.listdir(folder))
        return all(os.lstat(os.path.join(folder, name)).st_mtime_ns < written_ns for name in segments)
    return False


@contextmanager
def _time_limit(seconds: float) -> Iterator[None]:
    def interrupt(*_: object) -> None:
        raise _TimeLimitError

    if not seconds:
        yield
        return
    previous = signal.signal(signal.SIGALRM, interrupt)
    signal.setitimer(signal.ITIMER_REAL, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, previous)


def _with_damage(facts: HostFacts, folder: str, seconds: float) -> HostFacts:
    try:
        with _time_limit(seconds):
            report = analyze_directories([folder]).directories[0]
    except CaptureError:
        return facts
    except _TimeLimitError:
        return facts._replace(is_damaged=None)
    facts = facts._replace(is_reconfigured=any(finding.kind == "recovered" for finding in report.findings))
    prediction = report.libraries.get(report.library)
    is_spare = facts.own is not None and facts.own.role == "spare"  # it needs no log
    is_damaged = report.state == "damaged" and not is_spare
    return facts._replace(is_damaged=is_damaged, blocking_file=prediction and prediction.file)


def _endless_start(folder: str) -> str | None:
    """Return the damaged file, if any, that keeps a running server in the busy loop of its start."""
    with suppress(CaptureError):
        directory = read_directories(folder)[0]
        failure = start(directory, likely_library(directory)).failure
        # Only a snapshot can be judged while its server runs, because segments change.
        if failure is not None and failure.outcome == "hangs" and failure.file.startswith("snapshot-"):
            return failure.file
    return None
