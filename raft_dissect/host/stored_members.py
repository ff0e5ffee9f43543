"""Reads the members and the identity of a server from its data directory, and compares the files that hold them."""

from __future__ import annotations

import errno
import os
import time
from contextlib import suppress
from typing import TYPE_CHECKING

from raft_dissect.capture.detection.member_lists import LXD_DATABASE, LXD_RAFT_DIRECTORY
from raft_dissect.disk.segments import NAME as SEGMENT_NAME
from raft_dissect.disk.small_files import CLUSTER, INFO, JOIN, METADATA_FILES, MemberFile
from raft_dissect.disk.sources import read_small_files, skim_directory, stored_configuration
from raft_dissect.disk.startup import newest_metadata
from raft_dissect.util.addresses import is_place
from raft_dissect.values.host import HostFacts

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.disk.directory import Configuration, Directory
    from raft_dissect.values import Member


def from_directory(folder: str) -> HostFacts:
    """Return the members, the local server and its term according to a Raft directory. Raises OSError."""
    try:
        return _from_files(folder)
    except OSError as error:
        if error.errno != errno.EIO:
            raise
        return _despite_io_errors(folder)


def _despite_io_errors(folder: str) -> HostFacts:
    """Return the addresses that are still readable. The server cannot update its list, so the roles may be outdated."""
    with suppress(OSError):
        directory = read_small_files(folder)
        listed = tuple(member._replace(role=None) for member in _listed(directory))
        own = directory.own and (entry_of(directory.own, listed) or directory.own._replace(role=None))
        return HostFacts(listed, own=own, is_unreadable=True)
    return HostFacts(is_unreadable=True)


def _from_files(folder: str) -> HostFacts:
    is_list_newer = _is_list_newer(folder)  # before it is read, because the server may replace an old list meanwhile
    directory = read_small_files(folder)
    directory.require_sound_disk()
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


def with_list(facts: HostFacts, members: tuple[Member, ...]) -> HostFacts:
    """Replace the stored members with those of another list."""
    own = facts.own and (entry_of(facts.own, members) or facts.own)
    return facts._replace(members=members, own=own, configuration_index=None)


def despite_damage(facts: HostFacts, folder: str) -> HostFacts:
    """Prefer the product's member list to an incomplete log, which may lack the latest configurations."""
    is_incomplete = facts.process is not None and facts.process.log_fault == "incomplete"
    listed = _listed(read_small_files(folder)) if is_incomplete else ()
    return with_list(facts, listed) if listed else facts


def _listed(directory: Directory) -> tuple[Member, ...]:
    return next((file.members for file in directory.having(MemberFile).values() if file.members), ())


def entry_of(wanted: Member, members: Sequence[Member]) -> Member | None:
    """Find a member by its id, or by its address if either id is unknown."""
    for member in members:
        if member.id == wanted.id if member.id and wanted.id else member.address == wanted.address:
            return member
    return None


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
    in_list = own and entry_of(own, listed)
    if configuration is None:
        skimmed = skim_directory(folder)
        is_empty = skimmed is not None and not skimmed.stored_log().last_index
        return HostFacts(listed, own=in_list or (own if listed else None), has_empty_log=is_empty)
    logged = tuple(_completed(member, listed) for member in configuration.members)
    in_log = own and entry_of(own, logged)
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
    entry = entry_of(member, listed) or member
    return member._replace(name=entry.name, address=member.address if is_place(member.address) else entry.address)


def _is_list_newer(folder: str) -> bool:
    is_lxd = os.path.basename(folder) == LXD_RAFT_DIRECTORY
    with suppress(OSError):  # there is no list, or the server has just closed a segment
        written_ns = os.lstat(os.path.join(folder, f"../{LXD_DATABASE}" if is_lxd else CLUSTER)).st_mtime_ns
        segments = filter(SEGMENT_NAME.fullmatch, os.listdir(folder))
        return all(os.lstat(os.path.join(folder, name)).st_mtime_ns < written_ns for name in segments)
    return False
