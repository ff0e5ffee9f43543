"""The option `--members`, which supplies the roles and names of a cluster's servers."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.util import addresses

if TYPE_CHECKING:
    import argparse
    from collections.abc import Collection, Iterator, Sequence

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
        options.name = [*_names(found.members, dict(options.name)), *options.name]
    return found


def _names(members: Sequence[Member], named: Collection[str]) -> Iterator[tuple[str, str]]:
    """Yield each member's address and host with its name, except those in `named`, which `--name` has set."""
    hosts = [addresses.split(member.address)[0] for member in members]
    members_on = Counter(hosts)
    for member, host in zip(members, hosts, strict=True):
        if member.name is None or member.address in named or host in named:
            continue
        yield member.address, member.name
        if members_on[host] == 1:  # a server whose handshake was not captured is known by its host alone
            yield host, member.name
