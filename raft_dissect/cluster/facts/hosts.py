"""Facts that come from member lists, from the members' hosts and from probes, tied to the servers of a cluster."""

from typing import NamedTuple

from raft_dissect.cluster.facts.servers import ServerName
from raft_dissect.values import Member, Place
from raft_dissect.values.host import HostFacts, Probe


class ListedServer(NamedTuple):
    """An entry of the member list, and the server that it denotes."""

    server: ServerName
    member: Member


class HostView(NamedTuple):
    """A recent inspection of one host."""

    server: ServerName | None
    """The local server; None if there is none, or if it is not identified."""
    facts: HostFacts
    first: Place
    """The start of the capture on this host."""
    place: Place
    probes: tuple[tuple[ServerName, Probe], ...]

    @property
    def is_stopped(self) -> bool:
        """Whether the local server is not running, or hangs in its start."""
        return self.server is not None and (self.facts.process is None or self.facts.blocking_file is not None)

    @property
    def is_paused(self) -> bool:
        """Whether the local server's process exists, but is stopped or frozen."""
        return self.facts.process is not None and self.facts.process.is_paused

    @property
    def is_spare(self) -> bool:
        """Whether the local server is a member that receives no Raft traffic."""
        own = self.facts.own
        return own is not None and own.role == "spare" and own in self.facts.members

    def shows_running(self, name: ServerName) -> bool:
        """Whether a server runs on this host, or has responded to its probe."""
        is_local = name == self.server and not self.is_stopped
        return is_local or any(probed == name and probe.outcome == "responded" for probed, probe in self.probes)

    def is_connected_to(self, probe: Probe) -> bool:
        """Whether the local server has a connection to a probed member."""
        return self.facts.process is not None and probe.address in self.facts.process.peers
