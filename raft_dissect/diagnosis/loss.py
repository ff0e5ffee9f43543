"""Findings about random packet loss and retransmissions: one for each host or link, with the rate."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.cluster.state.losses import lossless_peers
from raft_dissect.cluster.thresholds import MEASURABLE_LOSSES
from raft_dissect.diagnosis.findings import Advice, Description, Finding, last_end
from raft_dissect.diagnosis.words import seconds_between, server, servers
from raft_dissect.util.units import counted, duration

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, LinkFault, PathFact, ServerName

_MIN_RETRANSMISSIONS = 10
_MIN_RETRANSMISSION_RATE = 0.01
"""The fraction of a path's segments at which retransmissions are worth a note. TCP's throughput already suffers."""
_MEASURABLE_RATE = 0.5
"""Beyond this, TCP sends so few segments that their share says little about the path."""


def packet_loss(facts: ClusterFacts) -> Iterator[Finding]:
    """Yield a warning for each lossy link or host, and a note for each other path with frequent retransmissions."""
    yield from _lossy_links(facts)
    # These faults cause retransmissions themselves. A stopped process does not, because its host responds with RST.
    explained = {absence.server for absence in facts.absences if absence.kind != "down"}
    explained.update(end for fault in facts.link_faults for end in (fault.sender, fault.receiver))
    for path in facts.paths:
        least = max(_MIN_RETRANSMISSIONS, _MIN_RETRANSMISSION_RATE * path.segments)
        if path.retransmissions >= least and explained.isdisjoint((path.sender, path.receiver)):
            yield _retransmissions(path)


def _retransmissions(path: PathFact) -> Finding:
    events = [event for event in path.events if event.kind == "retransmissions"]
    percent = 100 * path.retransmissions / max(path.segments, path.retransmissions)
    return Finding.of(
        severity="note",
        kind="retransmissions",
        description=Description(
            f"{path.retransmissions:,} of {counted(path.segments, 'segment')} from {server(path.sender)} to "
            f"{server(path.receiver)} were retransmitted ({percent:.0f} %)"
        ),
        advice=Advice("if writes are slow, check the interfaces of both hosts for errors and drops with `ip -s link`"),
        servers=(path.sender, path.receiver),
        evidence=(event.place for event in events),
        ended=events[-1].last if events else path.place,
    )


def _lossy_links(facts: ClusterFacts) -> Iterator[Finding]:
    """Yield a finding for each lossy link. Links that share a host are merged into one finding about that host."""
    faults = [fault for fault in facts.link_faults if fault.kind == "loss"]
    while faults:
        links = {frozenset((fault.sender, fault.receiver)) for fault in faults}
        ends = [end for fault in faults for end in (fault.receiver, fault.sender)]
        name = max(ends, key=Counter(end for link in links for end in link).__getitem__)
        own = [fault for fault in faults if name in (fault.sender, fault.receiver)]
        faults = [fault for fault in faults if fault not in own]
        yield _finding(facts, name, own)


def _summary(faults: Sequence[LinkFault], where: str) -> str:
    """State the extent of the loss: as a rate if there are enough losses to measure one, and otherwise as a count."""
    lost = sum(fault.times for fault in faults)
    if lost < MEASURABLE_LOSSES:
        seconds = seconds_between(min(fault.place for fault in faults), max(fault.last for fault in faults))
        return f"packet loss {where} ({lost} times in {duration(seconds)})"
    rate = lost / sum(fault.times / (fault.loss_rate or 1) for fault in faults)
    loss = "heavy packet loss" if rate > _MEASURABLE_RATE else f"packet loss of about {100 * rate:.0f} %"
    return f"{loss} {where}"


def _finding(facts: ClusterFacts, name: ServerName, faults: Sequence[LinkFault]) -> Finding:
    peers = tuple(dict.fromkeys(end for fault in faults for end in (fault.sender, fault.receiver) if end != name))
    lost = sum(fault.times for fault in faults)
    if len(peers) > 1 and (lossless := lossless_peers(facts, name)):
        where = f"between {server(name)} and {servers(sorted(peers, key=str))}, but not {servers(lossless, 'or')}"
        check = "the path that the lossy links share, such as an uplink or a link between sites,"
    elif len(peers) > 1:
        where = f"at {server(name)}, on its links to {servers(peers)}"
        check = f"the interface of {server(name)} and the path that those links share"
    else:
        where, check = f"between {servers((name, *peers))}", "the interfaces of both hosts and the path between them"
    return Finding.of(
        severity="warning",
        kind="retransmissions",
        description=Description(
            _summary(faults, where),
            f"{counted(lost, 'segment')} arrived only when retransmitted",
        ),
        advice=Advice(f"check {check} for errors and drops, for example with `ip -s link`"),
        servers=(name, *peers),
        evidence=dict.fromkeys(place for fault in faults for place in (fault.place, fault.last)),
        ended=last_end(faults),
    )
