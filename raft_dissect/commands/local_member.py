"""Finds the member on this host, running or not, and starts its inspection for the commands that capture."""

from __future__ import annotations

import errno
import os
import sys
import time
from contextlib import suppress
from itertools import count
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.commands.capturing import detect, import_all
from raft_dissect.commands.exits import usage
from raft_dissect.commands.members import add_names

if TYPE_CHECKING:
    import argparse
    from collections.abc import Sequence

    from raft_dissect.capture.capturing import Capturing
    from raft_dissect.capture.detection import Sources
    from raft_dissect.capture.detection.servers import LocalServer
    from raft_dissect.values import Member, MemberList
    from raft_dissect.values.host import HostFacts

_RETRY_SECONDS = 1.0
_ATTEMPTS = 3
"""In a restart loop, the process can start or exit while it is being detected."""
_RESCAN_SECONDS = 0.3
_FAILED_DISK = "; its disk or file system has failed: check the kernel log, and run `health` on another member"
_EMPTY = (
    "{} is empty; check the service's log, and if a member has lost its data, read `raft-dissect explain membership`"
)


class LocalMember(NamedTuple):
    """What `health` has found on this host. Both fields are None if the options name the sources."""

    running: Sources | None = None
    stopped: str | None = None
    """The Raft directory of a member that is not running."""


def find_member(options: argparse.Namespace, deadline: float) -> LocalMember | None:
    """Find the member to check, and wait for its start until `deadline`, in monotonic seconds.

    Returns None if this host has no trace of a member, and `--local` or `--probe --members` can report on that. Exits
    and raises like `detect`.
    """
    if options.interface or options.process or options.pid or not sys.platform.startswith("linux"):
        return LocalMember(detect(options))
    from raft_dissect.capture.detection.servers import find_servers
    from raft_dissect.capture.processes.finding import KNOWN, name_of

    _require_identity(options.data_dir, f"the server of {options.data_dir}")
    for attempt in count(1):
        scan = find_servers()
        running = [server for server in scan.servers if _is_wanted(server, options)]
        # A process that cannot be inspected may be the server.
        is_blind = any(os.geteuid() != 0 or name_of(pid) in KNOWN for pid in scan.denied)
        if running and (options.data_dir or (len(running) == 1 and not options.port)):
            if (sources := _sources(running[0], options)) is not None:
                return LocalMember(sources)
        elif running or (is_blind and not (options.probe and options.members)):
            return LocalMember(detect(options))
        is_used = _is_used(options.data_dir)
        is_changing = attempt < _ATTEMPTS and (running or is_used)
        if not is_changing and time.monotonic() + _RETRY_SECONDS >= deadline:
            break
        time.sleep(_RESCAN_SECONDS if is_changing else _RETRY_SECONDS)
    if is_used and not is_blind:
        usage(f"the process that uses {options.data_dir} was not recognized as a server; select it with --pid")
    folders = [] if is_blind else _stopped(options)
    if len(folders) > 1:
        usage(f"no Raft server is running; select a data directory with --data-dir: {', '.join(folders)}")
    if folders:
        return LocalMember(stopped=folders[0])
    is_reported = (options.local and not scan.servers) or (options.probe and options.members and not options.local)
    return None if is_reported else _without_member(options, scan.servers)


def _without_member(options: argparse.Namespace, servers: Sequence[LocalServer]) -> LocalMember:
    """Like `detect`, but first exit if a server only looks standalone, or a product has lost its data."""
    from raft_dissect.capture.detection.selection import title
    from raft_dissect.host.stopped import empty_directories

    for server in (server for server in servers if server.is_standalone):
        _require_identity(f"/proc/{server.pid}/root{server.directory}", title(server))
    with suppress(OSError):  # `detect` then suggests sudo
        for folder in () if servers else empty_directories():
            usage(f"no Raft server is running, and {_EMPTY.format(folder)}")
    return LocalMember(detect(options))


def _require_identity(folder: str | None, name: str) -> None:
    """Exit if a member of LXD or Incus has forgotten its id. It then uses id 1, which is the first member's."""
    from raft_dissect.host.log_files import has_forgotten_cluster

    if folder and has_forgotten_cluster(folder):
        usage(
            f"{name} has no members in its local.db, although its Raft log belongs to a cluster; "
            "if that file was lost, read `raft-dissect explain membership`"
        )


def _is_wanted(server: LocalServer, options: argparse.Namespace) -> bool:
    from raft_dissect.host.stopped import uses

    ports = {*server.ports, *(port for _, port in server.member_addresses)}
    is_member = uses(server, options.data_dir) if options.data_dir else not server.is_standalone
    return is_member and not (options.port and ports.isdisjoint(options.port))


def _sources(server: LocalServer, options: argparse.Namespace) -> Sources | None:
    """Like `detect`, for a server that has been found; None if it has exited since."""
    from raft_dissect.capture.detection.sources import sources_of
    from raft_dissect.capture.errors import CaptureError

    try:
        sources = sources_of(server, options.port)
    except CaptureError:
        if os.path.exists(f"/proc/{server.pid}/ns/net"):
            raise
        return None
    options.port = sources.ports
    return sources


def _is_used(folder: str | None) -> bool:
    """Whether a process uses the directory of `--data-dir`."""
    from raft_dissect.disk.host import is_in_use

    return folder is not None and is_in_use(os.path.realpath(folder))


def _stopped(options: argparse.Namespace) -> list[str]:
    from raft_dissect.capture.errors import CaptureError
    from raft_dissect.disk.sources import read_small_files
    from raft_dissect.host.stopped import stopped_directories

    try:
        if options.data_dir is None:
            return stopped_directories(options.port)
        folder = os.path.realpath(options.data_dir)
        directory = read_small_files(folder)
        if directory.own is None:  # the directory of an LXD spare is empty, but has a ../local.db
            directory.require_sound_disk()
            if not os.listdir(folder):
                usage(_EMPTY.format(options.data_dir))
            usage(
                f"{options.data_dir} is not the Raft directory of a member, or its identity is damaged: it needs an "
                "info.yaml, or a ../local.db whose `cluster.https_address` is in `raft_nodes`"
            )
    except OSError as error:
        reason = f"{error.strerror or error}{_FAILED_DISK if error.errno == errno.EIO else ''}"
        raise CaptureError(error.filename or "this host", reason) from None
    return [folder]


def inspect_once(options: argparse.Namespace, detected: Sources | None, members: MemberList | None) -> HostFacts | None:
    """Inspect the detected server, before root is dropped. `members` is the result of `load_members`.

    Without a detected server, the facts are only a member list, so that written files include it: that of the user, or
    else that of the server which `--process` selects.
    """
    from raft_dissect.values.host import HostFacts

    import_all(["raft_dissect.capture.host_records"])  # needed to write the facts, after root is dropped
    if detected is None:
        return HostFacts(members.members) if members else _members_of_traced(options)
    facts = _inspected(detected.server, members.members if members and options.members else None, options.user)
    if facts is not None:
        add_names(options, facts.members)
    return facts


def _members_of_traced(options: argparse.Namespace) -> HostFacts | None:
    """Return the member list of the only server that `--process` selects.

    The other facts are left out, because their verdicts assume that all of the server's packets are captured.
    """
    if not options.process or not sys.platform.startswith("linux"):
        return None
    from raft_dissect.capture.detection.servers import find_servers
    from raft_dissect.capture.processes.finding import selected_processes

    servers = find_servers(selected_processes(options.process)).servers
    facts = _inspected(servers[0], None, options.user) if len(servers) == 1 and not servers[0].is_standalone else None
    return facts and facts.lasting()


def _inspected(server: LocalServer, members: tuple[Member, ...] | None, user: str | None) -> HostFacts | None:
    """Return the facts about a running server; None if they lack its members."""
    from raft_dissect.host.inspection import Target
    from raft_dissect.host.watch import HostWatch

    with HostWatch(Target(server, members=members), user) as watch:
        facts = watch.wait()
    return facts if facts is not None and facts.members else None


def with_inspection(
    capture: Capturing, members: MemberList | None, facts: HostFacts | None
) -> tuple[Capturing, MemberList | None]:
    """Return the capture with the result of `inspect_once`, and the best member list."""
    if facts is None:
        return capture, members
    from raft_dissect.host.capture import InspectedCapture
    from raft_dissect.values import MemberList

    return InspectedCapture(capture, facts), MemberList(facts.members)
