"""Findings about links that drop all packets, or all large packets: firewalls, partitions and MTU problems."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.thresholds import IN_FLIGHT_NS, LARGE_SEGMENT
from raft_dissect.diagnosis.addresses import with_lost_leader
from raft_dissect.diagnosis.findings import MAX_EVIDENCE, Advice, Description, Effect, Finding, Step, last_end
from raft_dissect.diagnosis.words import (
    FULL_SIZED_PING,
    listed,
    quorum_impact,
    seconds_between,
    server,
    servers,
)
from raft_dissect.util.references import reference
from raft_dissect.util.units import counted, duration, size

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, LinkFault, ServerName
    from raft_dissect.values import Place

_CHECK_HANG = "run `sudo raft-dissect health` {} to see whether its process is hung, then check the firewalls"


def blocked_links(facts: ClusterFacts) -> Iterator[Finding]:
    """Yield one finding for each partition, and one for each server that cannot be reached in one direction."""
    faults = [fault for fault in facts.link_faults if fault.kind not in ("loss", "forgotten")]
    faults = [fault for fault in faults if not any(_rejects_acks(other, fault, facts) for other in faults)]
    mutual = [f for f in faults if f.kind in ("blocked", "filtered") and any(_is_reverse(f, g, facts) for g in faults)]
    partitions = [_partition(facts, together) for together in _concurrent(mutual, facts)]
    yield from (with_lost_leader(facts, finding) for finding in partitions)
    by_receiver: dict[ServerName, list[LinkFault]] = {}
    parted = {name for fault in mutual for name in _isolated(mutual, fault)}
    for fault in faults:
        is_part = fault.kind in ("blocked", "filtered") and not parted.isdisjoint((fault.sender, fault.receiver))
        is_part = is_part and any(_overlap(fault, other, facts) for other in mutual)
        is_after = all(found.ended is not None and found.ended < fault.place for found in partitions)
        if fault not in mutual and (is_after or not is_part):
            by_receiver.setdefault(fault.receiver, []).append(fault)
    for own in by_receiver.values():
        yield with_lost_leader(facts, _one_direction(facts, own))


def exclusions(facts: ClusterFacts, moment: Place | None = None) -> list[LinkFault]:
    """Return the rejections that may be rules against one sender, and show that its own link works.

    These are resets, and ICMP errors from a middlebox or from several receivers. `moment` selects those of an earlier
    time than the end.
    """
    current = [
        fault
        for fault in facts.link_faults
        if fault.by or fault.is_reset
        if (fault.place <= moment <= (fault.ended or moment) if moment else not fault.ended)
    ]
    senders = Counter(sender for sender, _ in {fault[:2] for fault in current if fault.is_by_receiver})
    return [fault for fault in current if fault.is_reset or fault.is_by_middlebox or senders[fault.sender] > 1]


def for_overflow(facts: ClusterFacts, name: ServerName) -> str | None:
    """Return the action for a server whose listen backlog may be full; None if no link fault suggests that."""
    is_possible = any(f.may_be_overflow and f.receiver == name and not f.ended for f in facts.link_faults)
    return _CHECK_HANG.format("there") if is_possible else None


def rejections_on_path(faults: Sequence[LinkFault]) -> Iterator[Step]:
    """Yield a step for each middlebox and sender. Its rule may concern either end, so neither is the subject."""
    on_path = [fault for fault in faults if fault.is_by_middlebox]
    for host, sender in dict.fromkeys((fault.by, fault.sender) for fault in on_path):
        own = [fault for fault in on_path if (fault.by, fault.sender) == (host, sender)]
        link = f"from {server(sender)} to {servers(sorted({fault.receiver for fault in own}, key=str))}"
        yield Step(f"a firewall {_middleboxes(own)} rejects the connections {link}", "allow them there")


def _isolated(mutual: Sequence[LinkFault], fault: LinkFault) -> set[ServerName]:
    """Return the endpoint of a link that lost more peers, or both endpoints if they lost the same number."""
    peers = {name: {f.receiver for f in mutual if f.sender == name} for name in (fault.sender, fault.receiver)}
    most = max(map(len, peers.values()))
    return {name for name, lost in peers.items() if len(lost) == most}


def _is_reverse(fault: LinkFault, other: LinkFault, facts: ClusterFacts) -> bool:
    is_opposite = (other.sender, other.receiver) == (fault.receiver, fault.sender)
    return is_opposite and other.kind in ("blocked", "filtered") and _overlap(fault, other, facts)


def _rejects_acks(firewall: LinkFault, fault: LinkFault, facts: ClusterFacts) -> bool:
    """Whether a firewall rejects the opposite direction, which explains why the segments are not acknowledged."""
    is_opposite = (firewall.sender, firewall.receiver) == (fault.receiver, fault.sender)
    return is_opposite and (firewall.kind, fault.kind) == ("rejected", "blocked") and _overlap(fault, firewall, facts)


def _overlap(fault: LinkFault, other: LinkFault, facts: ClusterFacts) -> bool:
    return fault.place <= _until(other, facts) and other.place <= _until(fault, facts)


def _until(fault: LinkFault, facts: ClusterFacts) -> Place:
    return fault.ended or facts.end or fault.last


def _concurrent(faults: Sequence[LinkFault], facts: ClusterFacts) -> Iterator[list[LinkFault]]:
    """Group faults that all began before any fault in the group ended; `faults` must be in chronological order."""
    together: list[LinkFault] = []
    for fault in faults:
        if together and fault.place > min(_until(other, facts) for other in together):
            yield together
            together = []
        together.append(fault)
    if together:
        yield together


class _Span(NamedTuple):
    """The duration of a fault, as in "for 3 s"."""

    text: str
    is_ongoing: bool

    def verb(self, past: str, perfect: str) -> str:
        return perfect if self.is_ongoing else past


def _span(facts: ClusterFacts, begun: Place, ended: Place | None) -> _Span:
    return _Span(f"for {duration(seconds_between(begun, ended or facts.end or begun))}", ended is None)


def _latest_span(facts: ClusterFacts, faults: Sequence[LinkFault]) -> _Span:
    """Return the duration of the latest outage, without the time in which the links worked after earlier ones."""
    outages, first, until = 1, faults[0].place, _until(faults[0], facts)
    for fault in faults:
        if fault.place > until:
            outages, first = outages + 1, fault.place
        until = max(until, _until(fault, facts))
    span = _span(facts, first, last_end(faults))
    return span._replace(text=f"{span.text} (the latest of {outages} outages)") if outages > 1 else span


def _impact(facts: ClusterFacts, names: Iterable[ServerName], ended: Place | None) -> str:
    """Return the effect of the missing servers on the quorum; empty unless one sentence holds for all of them."""
    impacts = {quorum_impact(facts, name) for name in names if name in facts.still_missing and not ended}
    return impacts.pop() if len(impacts) == 1 else ""


def _partition(facts: ClusterFacts, faults: Sequence[LinkFault]) -> Finding:
    # TCP retransmits late, so the first link that delivers again marks the end.
    ended = min(filter(None, (fault.ended for fault in faults)), default=None)
    pairs = {frozenset((fault.sender, fault.receiver)) for fault in faults}
    names = sorted({name for pair in pairs for name in pair}, key=str)
    sides = sorted(_sides(names, pairs), key=len)
    between = f"{servers(sides[0])} and {servers(sides[1])}" if len(sides) == 2 else f"some of {servers(names)}"
    ordered = tuple(name for side in sides for name in side)
    span = _span(facts, faults[0].place, ended)
    return Finding.of(
        severity="warning",
        kind="partition",
        description=Description(
            "network partition",
            f"no traffic {span.verb('was', 'has been')} delivered between {between} {span.text}, although the "
            f"hosts {span.verb('were', 'are')} up",
            context=_impact(facts, ordered, ended),
        ),
        advice=Advice(f"check the switches, routes, VPN and firewalls between {between}"),
        servers=ordered,
        evidence=dict.fromkeys(fault.place for fault in faults),
        ended=ended,
    )._replace(
        effects=tuple(_retransmissions(facts, faults, ordered)),
        may_continue=ended is not None and all(fault.may_continue for fault in faults if fault.ended),
    )


def _retransmissions(
    facts: ClusterFacts, faults: Sequence[LinkFault], names: tuple[ServerName, ...]
) -> Iterator[Effect]:
    """Yield the retransmissions on a partition's blocked links as one effect, if the capture has any."""
    paths = {(path.sender, path.receiver): path.events for path in facts.paths}
    events = {
        event
        for fault in faults
        for event in paths.get((fault.sender, fault.receiver), ())
        if event.kind == "retransmissions" and fault.place <= event.place and event.last <= _until(fault, facts)
    }
    if events:
        count = counted(sum(event.times for event in events), "retransmission")
        evidence = tuple(sorted(event.place for event in events)[:MAX_EVIDENCE])
        text = f"The partition caused {count} on the blocked links."
        yield Effect("retransmissions", text, names, evidence, ended=max(event.last for event in events))


def _sides(names: Iterable[ServerName], pairs: set[frozenset[ServerName]]) -> list[tuple[ServerName, ...]]:
    """Return the sides of a partition: groups of servers with no known blocked link between them."""
    sides: list[tuple[ServerName, ...]] = []
    for name in names:
        near = [side for side in sides if all(frozenset((name, other)) not in pairs for other in side)][:1]
        sides = [side for side in sides if side not in near]
        sides.append((*(other for side in near for other in side), name))
    return sides


def _one_direction(facts: ClusterFacts, faults: Sequence[LinkFault]) -> Finding:
    """Return one finding for all faults towards a server, with the most specific cause that any of them proves."""
    kinds = {fault.kind for fault in faults}
    kind = next(kind for kind in ("rejected", "filtered", "mtu", "blocked") if kind in kinds)
    proving = [fault for fault in faults if fault.kind == kind]
    receiver, senders = faults[0].receiver, tuple(dict.fromkeys(fault.sender for fault in proving))
    ended = last_end(faults)
    is_translated = kind == "rejected" and not any(map(facts.server, senders))
    source = listed([*map(reference, senders)]) if is_translated else servers(senders)
    link, span = f"from {source} to {server(receiver)}", _latest_span(facts, faults)
    describe = _intermittent if any(fault.is_intermittent for fault in proving) else _DESCRIBED[kind]
    name, text, advice = describe(proving, link, span)
    if receiver == facts.vantage and all(fault.is_unsent for fault in proving):  # the requests do arrive
        advice = Advice(f"check whether {server(receiver)} drops ARP or ICMPv6")
    elif name == "lost_one_way" and (common := _for_common_sender(facts, proving)):
        advice = common
    return Finding.of(
        severity="warning" if name in ("firewall", "partition") else "problem",
        kind=name,
        description=text.followed_by(_impact(facts, (receiver, *senders), ended)),
        advice=advice,
        servers=(receiver, *senders),
        evidence=dict.fromkeys(place for fault in faults for place in (fault.place, fault.last)),
        ended=ended,
    )._replace(may_continue=ended is not None and any(fault.may_continue for fault in faults))


def _for_common_sender(facts: ClusterFacts, faults: Sequence[LinkFault]) -> Advice | None:
    """Return the advice if the only sender's packets to another running server are lost too, so that it is common."""
    fault, *_ = faults
    others = (other for other in facts.link_faults if other.sender == fault.sender and other.kind == "blocked")
    lost = {other.receiver for other in others if _overlap(fault, other, facts)}
    if fault.is_unsent or len(lost) < 2 or any(other.sender != fault.sender for other in faults):
        return None
    name, peers = server(fault.sender), servers(sorted(lost, key=str))
    return Advice(f"check the link and the firewall of {name} first, then the path, then rules against it at {peers}")


def _open_the_port(faults: Sequence[LinkFault]) -> Advice:
    is_on_path = all(fault.is_by_middlebox for fault in faults)
    where = _middleboxes(faults) if is_on_path else "on its host, or on the path to it"
    return Advice(f"open the port of {server(faults[0].receiver)} in the firewall {where}")


def _middleboxes(faults: Sequence[LinkFault]) -> str:
    """Say where the firewalls on the path are, as in "at 10.0.0.254"."""
    hosts = sorted({fault.by or "" for fault in faults})
    return f"at {listed(hosts)}" if all(hosts) else "on the path"


def _rejected(faults: Sequence[LinkFault], link: str, span: _Span) -> tuple[str, Description, Advice]:
    errors = counted(sum(fault.times for fault in faults), "TCP reset" if faults[0].is_reset else "ICMP error")
    sender = f" from {faults[0].by}" if faults[0].by else ""
    text = Description(
        f"a firewall {span.verb('rejected', 'has rejected')} traffic {link} {span.text} ({errors}{sender})"
    )
    return "firewall", text, _open_the_port(faults)


def _intermittent(_: Sequence[LinkFault], link: str, span: _Span) -> tuple[str, Description, Advice]:
    text = Description(
        f"the link {link} {span.verb('failed', 'has failed')} intermittently {span.text}",
        f"it {span.verb('delivered', 'delivers')} packets in between",
    )
    return "partition", text, Advice("check both hosts for a flapping link, and the network between them")


def _filtered(faults: Sequence[LinkFault], link: str, span: _Span) -> tuple[str, Description, Advice]:
    is_proven = any(fault.proves_firewall for fault in faults)
    cause = "a firewall" if is_proven else "a firewall or a partition"
    summary = (
        f"connection attempts {link} {span.verb('got', 'have had')} no response {span.text}, although its "
        f"host {span.verb('was', 'is')} up"
    )
    if not is_proven and all(fault.may_be_overflow for fault in faults):
        doubt = "Its process sent nothing, so a hang with a full listen backlog and a firewall look the same."
        action = _CHECK_HANG.format(f"on {server(faults[0].receiver)}")
        return "server_unresponsive", Description(summary, context=doubt), Advice(action)
    text = Description(summary, f"{cause} {span.verb('dropped', 'drops')} them")
    check = Advice(
        f"check the firewalls and the network {link}", "A hung process with a full listen backlog looks the same."
    )
    return "firewall", text, _open_the_port(faults) if is_proven and span.is_ongoing else check


def _mtu(faults: Sequence[LinkFault], link: str, span: _Span) -> tuple[str, Description, Advice]:
    segments = f"segments of {size(faults[0].size)}" if faults[0].size else "some segments"
    return (
        "large_packets_lost",
        Description(
            f"large packets {link} {span.verb('were', 'have been')} lost {span.text}",
            f"{segments} were never acknowledged, while smaller ones arrived",
        ),
        Advice(
            "check the MTU of the path (VPN, VXLAN, bridge, jumbo frames), then stateful firewalls",
            f"To see whether full-sized packets from {server(faults[0].sender)} pass, run {FULL_SIZED_PING}.",
        ),
    )


def _blocked(faults: Sequence[LinkFault], link: str, span: _Span) -> tuple[str, Description, Advice]:
    fault, unacknowledged = faults[0], f"{span.verb('were not', 'have not been')} acknowledged {span.text}"
    if all(fault.is_unsent for fault in faults):
        ends = servers([*dict.fromkeys(fault.sender for fault in faults), fault.receiver], "or")
        return (
            "lost_one_way",
            Description(
                f"packets {link} {span.verb('could not be sent', 'have not been sent')} {span.text}",
                f"there {span.verb('was', 'is')} no route or MAC address for them",
            ),
            Advice(f"check whether {ends} drops ARP or ICMPv6, and the routes and the link between them"),
        )
    if all(fault.is_size_unknown or (fault.size or 0) >= LARGE_SEGMENT for fault in faults):
        sizes = "Their size is unknown" if any(each.is_size_unknown for each in faults) else "All of them were large"
        return (
            "server_unresponsive",
            Description(
                f"segments {link} {unacknowledged}, although its host kept sending",
                context=f"{sizes}, so a firewall and an MTU problem look the same.",
            ),
            Advice(
                f"check the firewall at {server(fault.receiver)}, and the MTU of the path",
                f"To test the MTU, run {FULL_SIZED_PING}.",
            ),
        )
    return (
        "lost_one_way",
        Description(f"packets {link} {unacknowledged}, although the other direction {span.verb('worked', 'works')}"),
        Advice(
            f"check for a firewall at {server(fault.receiver)}, or on the path, that drops traffic from "
            f"{server(fault.sender)}"
        ),
    )


_DESCRIBED = {"rejected": _rejected, "filtered": _filtered, "mtu": _mtu, "blocked": _blocked}


def packets_too_big(facts: ClusterFacts) -> Iterator[Finding]:
    """Yield the paths for which a router keeps reporting that packets are too large.

    Working path MTU discovery draws an error for each packet of one burst.
    """
    for error in facts.unreached:
        if error.kind == "too_big" and error.last.time_ns - error.place.time_ns >= IN_FLIGHT_NS:
            router = f"router {error.by}" if error.by else "a router"
            limit = error.mtu or "that of the path"
            yield Finding.of(
                severity="warning",
                kind="large_packets_lost",
                description=Description(
                    f"{router} reported {error.times} times that packets from {server(error.sender)} "
                    f"to {server(error.receiver)} are too large",
                    f"the path MTU is {error.mtu} bytes" if error.mtu else "",
                ),
                advice=Advice(f"set the MTU of both hosts to {limit}, or allow ICMP for path MTU discovery"),
                servers=(error.receiver, error.sender),
                evidence=(error.place, error.last),
                ended=error.last,
            )
