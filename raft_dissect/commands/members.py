"""The option `--members`, which supplies the roles and names of a cluster's servers."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.util import addresses

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterator, Mapping, Sequence

    from raft_dissect.values import Member, MemberList


def add_members(command: argparse.ArgumentParser) -> None:
    """Add the option to a command."""
    command.add_argument(
        "--members",
        metavar="FILE",
        help="read server roles and names from go-dqlite's cluster.yaml, or from the saved output of "
        "`lxc cluster list` or `incus cluster list`",
    )


def load_members(options: argparse.Namespace, default: MemberList | None = None) -> MemberList | None:
    """Load the `--members` file, or use `default`, and merge the member names into the `--name` option.

    Raises CaptureError if the file cannot be read or is not a member list.
    """
    found = default
    if options.members is not None:
        from raft_dissect.capture.member_files import read_members  # imported lazily: start-up time

        found = read_members(options.members)
    if found is not None:
        add_names(options, found.members)
    return found


def add_names(options: argparse.Namespace, members: Sequence[Member]) -> None:
    """Merge the members' names into the `--name` option, which takes precedence."""
    options.name = [*_names(members, dict(options.name)), *options.name]


def _names(members: Sequence[Member], named: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yield each member's address and host with its name, except those in `named`, which `--name` has set."""
    from raft_dissect.values.members import member_names  # imported lazily: start-up time

    hosts = {member: (addresses.split(member.address)[0], *(member.resolved or ())) for member in members}
    members_on = Counter(host for each in hosts.values() for host in each)
    for member, name in member_names(members).items():
        # A server whose handshake was not captured is known by its host alone.
        keys = [member.address, *(host for host in hosts[member] if members_on[host] == 1)]
        given = next((named[key] for key in (member.address, *hosts[member]) if key in named), None)
        if given in (None, name):
            yield from ((key, name) for key in keys)
