"""Ways that let only some packets through: firewalls, one direction that is cut, packets that are too large."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.absences import freed
from raft_dissect.diagnosis.findings import Finding
from raft_dissect.diagnosis.words import NETWORK_BETWEEN, seconds_between, server, servers
from raft_dissect.util.units import duration, size

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName, Unreached
    from raft_dissect.values import Place

_SHORT_SECONDS = 3.0
"""A loss that is over so soon is no blocked way."""
_LARGE = 1000
"""Bytes of data from which on a segment does not fit through tunnels that take less than Ethernet."""


def firewalls(facts: ClusterFacts) -> Iterator[Finding]:
    """Servers that run, and to which connections are rejected or not answered."""
    for receiver in dict.fromkeys(one.receiver for one in facts.unreached):
        signs = [one for one in facts.unreached if one.receiver == receiver]
        rejected = [one for one in signs if one.kind == "rejected"]
        blocked = rejected or [one for one in signs if one.kind == "unanswered" and one.alive and one.times > 1]
        if not blocked:
            continue
        senders = tuple(dict.fromkeys(one.sender for one in blocked))
        who = f" ({rejected[0].by} says so with ICMP)" if rejected and rejected[0].by else ""
        how = f"are rejected by a firewall{who}" if rejected else "are not answered, though its machine is there"
        yield Finding(
            "warning",
            "firewall",
            f"Connections from {servers(senders)} to {server(receiver)} {how}: {sum(one.times for one in blocked)} "
            f"attempts in {duration(seconds_between(blocked[0].place, max(one.last for one in blocked)))}.",
            f"Open the port of {server(receiver)} in the firewall on its machine, or on the way there.",
            (receiver, *senders),
            tuple(one.place for one in blocked),
        )


def lost_ways(facts: ClusterFacts) -> Iterator[Finding]:
    """Times in which what servers send does not arrive, while the machines are there."""
    lost = [one for one in facts.unreached if one.kind == "unacknowledged" and one.alive and _lasts(one)]
    lost = [one._replace(ended=freed(facts, one, lost)) for one in lost]
    for together in _at_the_same_time(lost):
        pairs = {frozenset((one.sender, one.receiver)) for one in together}
        if len(pairs) == 1 and len({one.sender for one in together}) == 1:
            first = together[0]
            if all((one.size or 0) >= _LARGE for one in together):
                yield _too_large(first)
            elif _goes_on(facts, first):
                yield _one_way(facts, first)
            else:
                yield _parted(facts, together, pairs, are_there=False)
        else:
            yield _parted(facts, together, pairs)


def _goes_on(facts: ClusterFacts, lost: Unreached) -> bool:
    """Whether the receiver of what is lost goes on to speak: then it is there, and only one direction is cut."""
    last = facts.last_seen(lost.receiver)
    return last is not None and seconds_between(lost.place, last) >= _SHORT_SECONDS


def _lasts(one: Unreached) -> bool:
    return seconds_between(one.place, one.ended or one.last) >= _SHORT_SECONDS


def _time(facts: ClusterFacts, begun: Place, ended: Place | None) -> str:
    """How long a way was blocked."""
    time = duration(seconds_between(begun, ended or facts.end or begun))
    return time if ended else f"{time}, up to the end of the capture"


def _at_the_same_time(lost: Iterable[Unreached]) -> Iterator[list[Unreached]]:
    """The ways that were blocked together: what is blocked after one of them is free again is so for another reason."""
    together: list[Unreached] = []
    for one in sorted(lost, key=lambda each: each.place):
        if together and one.place > (_freed(together) or _last_tried(together)):
            yield together
            together = []
        together.append(one)
    if together:
        yield together


def _freed(lost: Iterable[Unreached]) -> Place | None:
    """When the first of some ways was free again; None if none was."""
    return min((one.ended for one in lost if one.ended is not None), default=None)


def _last_tried(lost: Iterable[Unreached]) -> Place:
    return max(one.last for one in lost)


def _parted(
    facts: ClusterFacts, lost: Sequence[Unreached], pairs: set[frozenset[ServerName]], *, are_there: bool = True
) -> Finding:
    """A network that fell apart: between whom nothing passed, or that it was between nearly all."""
    names = [one.name for one in facts.servers if one.first_seen is not None]
    sides = _sides(names, pairs)
    ended = _freed(lost)
    if len(sides) == 2:
        ends = f"between {servers(sides[0])} and {servers(sides[1])}"
    elif len(pairs) == 1:
        ends = f"between {servers(tuple(next(iter(pairs))))}"
    else:
        ends = f"on {len(lost)} ways between {servers(sorted({name for pair in pairs for name in pair}, key=str))}"
    return Finding(
        "warning",
        "partition",
        f"Nothing passed {ends} for {_time(facts, lost[0].place, ended)}"
        f"{', while the machines were there' if are_there else ''}.",
        NETWORK_BETWEEN if are_there else f"Look whether {server(lost[0].receiver)} is there, and at the way to it.",
        tuple(dict.fromkeys(name for one in lost for name in (one.receiver, one.sender))),
        tuple(one.place for one in lost[:10]),
        ended=ended,
    )


def _sides(names: Iterable[ServerName], pairs: set[frozenset[ServerName]]) -> list[tuple[ServerName, ...]]:
    """The groups of servers that could reach one another."""
    sides: list[tuple[ServerName, ...]] = []
    for name in names:
        near = [side for side in sides if any(frozenset((name, other)) not in pairs for other in side)]
        sides = [side for side in sides if side not in near]
        sides.append((*(other for side in near for other in side), name))
    return sides


def _too_large(one: Unreached) -> Finding:
    time = duration(seconds_between(one.place, one.ended or one.last))
    return Finding(
        "problem",
        "large_packets_lost",
        f"Large packets from {server(one.sender)} to {server(one.receiver)} get lost: {size(one.size or 0)} were sent "
        f"{one.times} times in {time} and never acknowledged, while smaller ones arrive.",
        f"Look at the MTU of the way between them (VPN, VXLAN, bridge, jumbo frames): `ping -M do -s 1472 HOST` on "
        f"{server(one.sender)} shows what passes.",
        (one.receiver, one.sender),
        (one.place, one.last),
        ended=one.ended,
    )


def _one_way(facts: ClusterFacts, one: Unreached) -> Finding:
    time = _time(facts, one.place, one.ended)
    return Finding(
        "problem",
        "lost_one_way",
        f"Nothing that {server(one.sender)} sends reaches {server(one.receiver)} for {time}; the other direction "
        "works.",
        f"Look for a firewall at {server(one.receiver)} or on the way there that drops what comes from "
        f"{server(one.sender)}.",
        (one.receiver, one.sender),
        (one.place, one.last),
        ended=one.ended,
    )


def packets_too_big(facts: ClusterFacts) -> Iterator[Finding]:
    """Ways of which a router says that packets are too large for them."""
    for one in facts.unreached:
        if one.kind == "too_big" and one.times > 1:
            yield Finding(
                "warning",
                "large_packets_lost",
                f"{one.by or 'A router'} says {one.times} times that packets from {server(one.sender)} to "
                f"{server(one.receiver)} are too large: at most {one.mtu} bytes pass.",
                "Set the MTU of both machines to that, or let ICMP through, so that they learn of it.",
                (one.receiver, one.sender),
                (one.place, one.last),
            )
