"""Describe why the kernel of an inspected host loses packets. `KernelCounters` include traffic other than Raft's."""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.thresholds import MIN_LOSSES, MIN_REFUSALS
from raft_dissect.diagnosis.findings import Step
from raft_dissect.diagnosis.words import listed, server, servers
from raft_dissect.values.host import RULES

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

    from raft_dissect.cluster.facts import ServerName
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.values.host import DropCause, PeerDrops

_NEARLY_FULL_PERCENT = 90
_FAULTS = {
    "interface_errors": Step("counted {:,} errors on its interface", "check its cable, its switch port and its MTU"),
    "bad_checksums": Step(
        "received {:,} TCP segments with a bad checksum", "check the switches, and checksum offloading at both ends"
    ),
    "neighbour_overflows": Step(
        "found its neighbour table full {:,} times", "raise `net.ipv4.neigh.default.gc_thresh3`, and that of IPv6"
    ),
}
"""Maps the fields of `KernelCounters` that do not grow on a sound host to their descriptions."""
_FILTERS = {
    "ipsec_drops": Step("dropped {:,} packets because of IPsec", "check `ip xfrm policy` and `ip xfrm state`"),
    "reverse_path_drops": Step("dropped {:,} packets by reverse path filtering", "check its routes and `rp_filter`"),
}
"""The same for the counters that unwanted traffic also increases."""
_DROPPERS: dict[DropCause, tuple[str, str]] = {
    "firewall": ("the firewall", "find the rule with `nft list ruleset` or `iptables-save -c`"),
    "filter": ("a tc filter", "check `tc filter`, `bpftool net` and any network policy"),
    "cgroup": ("a cgroup filter", "check `IPAddressDeny` in its systemd unit, and `bpftool cgroup tree`"),
    "queue": ("the transmit queue", "check `tc -s qdisc`, and whether its link is saturated"),
}
"""The part of a host that drops segments, and how to examine it."""


class Dropper(NamedTuple):
    """The part of an inspected host that has recently dropped segments."""

    part: str
    action: str
    segments: int
    ends: str
    """As in "from server 2"."""


def dropper(view: HostView, peers: Collection[ServerName]) -> Dropper | None:
    """Return the part that drops most segments from or to some peers; None if none is known to."""
    found = _droppers([(name, drops) for name, drops in view.drops if name in peers], _DROPPERS)
    return max((each for each in found if each.segments >= MIN_REFUSALS), key=attrgetter("segments"), default=None)


def dropped_traffic(view: HostView) -> Step | None:
    """Return the doubt about rules that drop segments of the open connections with voters."""
    voters = {member.address for member in view.facts.members if member.role == "voter"}
    vital = any(drops.address in voters and _is_notable(drops) for _, drops in view.drops)
    return next(_dropped(view, RULES), None) if vital else None


def _is_notable(drops: PeerDrops) -> bool:
    return drops.cause in RULES and not drops.is_handshake and drops.segments >= MIN_LOSSES


def _droppers(found: Sequence[tuple[ServerName, PeerDrops]], causes: Iterable[DropCause]) -> Iterator[Dropper]:
    for cause in causes:
        if own := [(name, drops) for name, drops in found if drops.cause == cause]:
            ways = listed(sorted({"from" if drops.is_inbound else "to" for _, drops in own}))
            peers = servers(sorted({name for name, _ in own}, key=str))
            yield Dropper(*_DROPPERS[cause], sum(drops.segments for _, drops in own), f"{ways} {peers}")


def kernel_faults(view: HostView) -> Iterator[Step]:
    """Yield the causes of loss that are worth a mention even if the cluster works."""
    if view.server is None:
        return
    host = f"the host of {server(view.server)}"
    for name in (name for name in view.shadowed if name not in view.same_address):  # otherwise its name is wrong
        yield Step(
            f"{host} also has the address of {server(name)}, and nothing listens there",
            "check `ip address`, unless both servers run on this host",
        )
    yield from _grown(view, _FAULTS)
    yield from _dropped(view, RULES)
    if view.facts.conntrack_percent >= _NEARLY_FULL_PERCENT:
        yield Step(
            f"the connection tracking table on {host} is {view.facts.conntrack_percent} % full",
            "raise `net.netfilter.nf_conntrack_max`, because a full table drops new connections",
        )


def kernel_filters(view: HostView) -> Iterator[Step]:
    """Yield the causes of loss that matter only if some peer cannot be reached."""
    yield from _grown(view, _FILTERS)
    yield from _dropped(view, [cause for cause in _DROPPERS if cause not in RULES])


def _dropped(view: HostView, causes: Collection[DropCause]) -> Iterator[Step]:
    peers = _droppers([found for found in view.drops if found[0] != view.server], causes)
    own = _droppers([found for found in view.drops if found[0] == view.server], causes)
    named = set()
    for part, action, segments, ends in (*peers, *(found._replace(ends="to its own address") for found in own)):
        if view.server is not None and segments >= MIN_LOSSES and part not in named:
            named.add(part)
            yield Step(f"{part} on {server(view.server)} just dropped {segments:,} packets {ends}", action)


def _grown(view: HostView, steps: Mapping[str, Step]) -> Iterator[Step]:
    counts = view.recent_counts._asdict()
    for field, step in steps.items():
        if view.server is not None and counts[field] >= MIN_LOSSES:
            yield step._replace(fault=f"the host of {server(view.server)} just {step.fault.format(counts[field])}")
