"""Facts about missing servers and failed links."""

from typing import Literal, NamedTuple

from raft_dissect.cluster.facts.servers import ServerName
from raft_dissect.values import Place

AbsenceKind = Literal["down", "gone", "hung", "cut_off", "unresponsive"]
AbsenceEvidence = Literal[
    "refused", "closed", "exited", "unacknowledged", "isolated", "campaign", "handshake", "silence"
]
LinkFaultKind = Literal["rejected", "filtered", "blocked", "mtu", "loss", "forgotten"]


class Absence(NamedTuple):
    """A time in which a server was missing.

    `down`: its process does not run. `gone`: its host acknowledges nothing. `hung`: its host acknowledges requests, but
    the server does not respond. `cut_off`: it runs, but a link between it and the leader is blocked. `unresponsive`: it
    does not respond, and the capture cannot tell a failed process from a failed network.
    """

    server: ServerName
    kind: AbsenceKind
    place: Place
    """The first packet that shows it."""
    begun: Place
    """Since when it was missing; its frame is 0 where no packet says so."""
    ended: Place | None
    """When it was back; None if it was not."""
    reached: Place | None = None
    """When what others send arrived again at a server that was `gone`: TCP waits long before it tries again."""
    evidence: AbsenceEvidence = "silence"
    """What shows it. `refused`, `closed`, `exited`: its host refused connections, it closed all its connections, or the
    followed process exited. `isolated`: the capture's host reached no other host either. `campaign`: it asks for votes
    while another server leads. `handshake`: its TLS handshakes with the leader are aborted."""
    unwatched: Place | None = None
    """The last evidence, if the server may have returned after it without the capture showing that."""

    @property
    def seconds(self) -> float | None:
        """None if it was not back."""
        return None if self.ended is None else (self.ended.time_ns - self.begun.time_ns) / 1e9

    def overlaps(self, first: Place, last: Place) -> bool:
        """Whether the server was missing at any moment between two."""
        return self.begun.time_ns <= last.time_ns and (self.ended is None or self.ended.time_ns >= first.time_ns)


class LinkFault(NamedTuple):
    """A time in which packets from one server to another were lost, while the receiver's host was up.

    `rejected`: a firewall answered with ICMP errors. `filtered`: connection attempts got no response. `blocked`: an
    established connection delivered nothing. `mtu`: large segments were lost while small ones arrived. `loss`: segments
    of any size were lost at random, and arrived when retransmitted. `forgotten`: established connections delivered
    nothing while new ones worked.
    """

    sender: ServerName
    receiver: ServerName
    kind: LinkFaultKind
    place: Place
    """The first packet that was lost."""
    last: Place
    ended: Place | None
    """When the link delivered again; None if that was not seen."""
    times: int
    """Failed attempts, or lost segments."""
    size: int | None = None
    """Bytes of payload in the smallest segment that was never acknowledged; None if one without payload was lost."""
    by: str | None = None
    """The host that sent the ICMP errors."""
    loss_rate: float | None = None
    """The share of segments that were lost, from 0 to 1."""
    raft_flows: bool = False
    """Whether established Raft connections kept working, so that only new connections failed."""
