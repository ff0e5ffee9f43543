"""Paths that lose only large packets, as a probe or the kernel of an inspected host shows them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.hosts import voters_of
from raft_dissect.cluster.thresholds import BLOCKED_NS
from raft_dissect.diagnosis.findings import Advice, Description, Finding, Step
from raft_dissect.diagnosis.words import FULL_SIZED_PING, server, servers
from raft_dissect.util.units import SECOND_NS, duration

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.facts.hosts import HostView

_PATH = "the path (VPN, VXLAN, bridge, jumbo frames)"


def black_holes(facts: ClusterFacts, view: HostView) -> Iterator[Finding]:
    """Yield a finding for each direction. Towards a leader, only the clients' requests are large enough to be lost."""
    if mtus := {name: probe.failing_mtu for name, probe in view.probes if probe.failing_mtu}:
        origin = "the probing host" if view.server is None else server(view.server)
        text = Description(f"full-sized packets from {origin} to {servers([*mtus])} are lost", "small ones arrive")
        yield _finding(facts, view, [*mtus], text, f"check whether {_PATH} supports an MTU of {min(mtus.values())}")
    gaps = [gap for gap in view.gaps if gap.is_by_size and gap.peer not in mtus]
    if gaps and view.server is not None:
        peers, waited = [gap.peer for gap in gaps], duration(max(gap.wait_ns for gap in gaps) / SECOND_NS)
        text = Description(
            f"large packets from {servers(peers)} to {server(view.server)} are lost",
            f"its kernel has awaited a segment for up to {waited}, while smaller ones arrive",
        )
        yield _finding(facts, view, peers, text, f"check the MTU of {_PATH}, and of both ends")


def overdue_segment(view: HostView) -> Step | None:
    """Return the doubt about a missing segment. Whatever its connection carries waits behind it."""
    peers = [gap.peer for gap in view.gaps if gap.wait_ns >= BLOCKED_NS]
    if view.server is None or not peers:
        return None
    fault = f"a segment from {servers(peers)} to {server(view.server)} is overdue"
    return Step(fault, "check the path for packet loss, and its MTU; capture for longer")


def _finding(
    facts: ClusterFacts, view: HostView, peers: Sequence[ServerName], text: Description, action: str
) -> Finding:
    """If the paths lead to no voter, they affect only those members."""
    own = () if view.server is None or {*peers}.isdisjoint(voters_of(facts)) else (view.server,)
    advice = Advice(action, f"To find the size that passes, run {FULL_SIZED_PING}.")
    return Finding.of("warning", "mtu_black_hole", text, advice, (*peers, *own), ())
