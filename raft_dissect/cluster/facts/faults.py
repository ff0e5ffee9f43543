"""Facts about missing servers and failed links."""

from typing import Literal, NamedTuple

from raft_dissect.cluster.facts.servers import ServerName
from raft_dissect.cluster.thresholds import LARGE_SEGMENT
from raft_dissect.util.reprs import brief
from raft_dissect.values import Place

AbsenceKind = Literal["down", "gone", "hung", "cut_off", "unresponsive"]
AbsenceEvidence = Literal[
    "refused", "closed", "exited", "unacknowledged", "isolated", "campaign", "handshake", "silence", "host", "probe"
]
Cause = Literal[
    "observer_at_fault", "address_changed", "process_down", "not_listening", "process_hung", "host_gone", "link_blocked"
]
LinkFaultKind = Literal["rejected", "filtered", "blocked", "mtu", "loss", "forgotten"]


class Absence(NamedTuple):
    """A period in which a server was missing.

    - `down`: its process is not running.
    - `gone`: its host acknowledges nothing.
    - `hung`: its host acknowledges requests, but the server does not respond.
    - `cut_off`: it is running, but a link between it and the leader is blocked.
    - `unresponsive`: it does not respond, and the capture cannot distinguish a process failure from a network failure.
    """

    server: ServerName
    kind: AbsenceKind
    place: Place
    """The first packet that shows the server to be missing."""
    begun: Place
    """The start of the period. The frame number is 0 if no packet marks the start."""
    ended: Place | None
    """When the server returned; None if it did not."""
    reached: Place | None = None
    """When packets first reached a `gone` server again. TCP backoff can delay this until long after its recovery."""
    evidence: AbsenceEvidence = "silence"
    """How the server was found to be missing.

    - `refused`, `closed`, `exited`: its host refused connections, it closed all its connections, or the traced process
      exited.
    - `isolated`: no other host reached the server that tried, so the fault may be on that side.
    - `campaign`: it requests votes while another server is the leader.
    - `handshake`: its TLS handshakes with the leader are aborted.
    - `host`, `probe`: the inspection of its host, or a connection to it.
    """
    unwatched: Place | None = None
    """The last evidence that the server was missing. Set only if the capture would not show a later return."""
    causes: tuple[Cause, ...] = ()
    """The confirmed cause, or else all causes that the capture does not rule out."""
    vanished: Place | None = None
    """For a server that is `down`: since when its host has been unreachable too, as after a shutdown."""

    @property
    def seconds(self) -> float | None:
        """The duration; None if the server did not return."""
        return None if self.ended is None else (self.ended.time_ns - self.begun.time_ns) / 1e9

    @property
    def is_current(self) -> bool:
        """Whether the server itself is known to be missing at the end of the capture."""
        return not (self.ended or self.unwatched or self.evidence == "isolated")

    @property
    def present_kind(self) -> AbsenceKind:
        """The kind that the latest attempts show: `gone` once the host of a stopped server has vanished."""
        return "gone" if self.vanished else self.kind

    @property
    def is_direct(self) -> bool:
        """Whether a host or a probe shows it. The absence may then be much older than `begun`."""
        return self.evidence in ("host", "probe")

    @property
    def is_vague(self) -> bool:
        """Whether no cause is confirmed, so that a probe can add to it."""
        return self.kind == "unresponsive" and self.causes != ("address_changed",)

    @property
    def is_refused_on_path(self) -> bool:
        """Whether the resets that refuse its connections seem to come from a router, and say nothing about its host."""
        return self.evidence == "refused" and "link_blocked" in self.causes

    def overlaps(self, first: Place, last: Place) -> bool:
        """Whether the server was missing at any time from `first` to `last`."""
        return self.begun.time_ns <= last.time_ns and (self.ended is None or self.ended.time_ns >= first.time_ns)

    def is_shown(self, first: Place, last: Place) -> bool:
        """Like `overlaps`, but without the time after `unwatched`, in which the server may have been back."""
        return self.overlaps(first, last) and (self.unwatched is None or self.unwatched >= first)

    def __repr__(self) -> str:
        return brief(self, "server", "kind", frame=self.place.frame)


class LinkFault(NamedTuple):
    """A period in which packets from one server to another were lost, while the receiver's host was up.

    - `rejected`: a firewall responded with ICMP errors, or with TCP resets although the receiver had a socket.
    - `filtered`: connection attempts got no response.
    - `blocked`: an established connection delivered nothing.
    - `mtu`: large segments were lost while small ones arrived.
    - `loss`: segments of any size were lost at random, and arrived when retransmitted.
    - `forgotten`: established connections delivered nothing while others worked.
    """

    sender: ServerName
    receiver: ServerName
    kind: LinkFaultKind
    place: Place
    """The first packet that was lost."""
    last: Place
    ended: Place | None
    """When the link resumed delivering packets; None if no recovery was captured."""
    times: int
    """The number of failed connection attempts or lost segments."""
    size: int | None = None
    """Payload size in bytes of the smallest segment that was never acknowledged; None if an empty segment was lost."""
    by: str | None = None
    """The host that sent the ICMP errors or the resets. A firewall on the path does not reveal itself in a reset."""
    loss_rate: float | None = None
    """The fraction of segments that were lost, from 0 to 1."""
    raft_flows: bool = False
    """Whether established Raft connections kept working, so that only new connections failed."""
    is_selective: bool = False
    """Whether other connections between the two hosts worked meanwhile, which rules out a partition."""
    is_unsent: bool = False
    """Whether the sender's host lacked a route or a MAC address for the receiver."""
    is_reset: bool = False
    """Whether the firewall rejected the attempts with TCP resets."""
    is_by_receiver: bool = False
    """Whether `by` is the receiver's own host."""
    may_continue: bool = False
    """Whether `ended` is only the last attempt, because the capture would not show a recovery."""
    is_size_unknown: bool = False
    """Whether the lost segments may have been large. A trace does not show the data that its process never read."""
    may_be_overflow: bool = False
    """Whether the receiver's process may have hung long ago, so that its full listen backlog drops the attempts."""
    is_intermittent: bool = False
    """Whether the link worked in between, for the same traffic. It is then neither selective, `mtu` nor `forgotten`."""

    @property
    def proves_firewall(self) -> bool:
        """Whether a partition, which may be at either end, is ruled out."""
        return self.kind == "rejected" or self.is_selective

    @property
    def is_by_middlebox(self) -> bool:
        """Whether a host on the path rejected the attempts."""
        return (self.is_reset or self.by is not None) and not self.is_by_receiver

    @property
    def may_be_mtu(self) -> bool:
        """Whether only large segments are known to be lost, while other packets passed."""
        is_large = (self.size or 0) >= LARGE_SEGMENT
        return self.kind == "mtu" or (self.kind == "blocked" and is_large and self.is_selective)

    @property
    def stops_raft(self) -> bool:
        """Whether Raft messages could not pass while the fault lasted."""
        return self.kind != "loss" and not self.raft_flows
